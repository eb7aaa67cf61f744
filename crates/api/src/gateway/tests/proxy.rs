//! A proxy that counts what it passes on, and may change or cut it.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// What is done to the bytes of one direction of each connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Harm {
    None,
    /// One bit of the byte at this place is turned.
    Turn(u64),
    /// The line is cut before this byte.
    Cut(u64),
    /// Nothing passes from this byte on, but the connection stays open.
    Stall(u64),
}

/// The harm on the way to the server and back.
struct Schedule {
    next: [Harm; 2],
    later: [Harm; 2],
}

/// Passes connections on.
pub(super) struct Proxy {
    address: SocketAddr,
    bytes: Arc<AtomicU64>,
    harm: Arc<Mutex<Schedule>>,
    closes: Arc<AtomicBool>,
    is_stopped: Arc<AtomicBool>,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        // Wakes the listening thread.
        drop(TcpStream::connect(self.address));
    }
}

impl Proxy {
    pub fn before(server: SocketAddr) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let bytes = Arc::<AtomicU64>::default();
        let harm = Arc::new(Mutex::new(Schedule { next: [Harm::None; 2], later: [Harm::None; 2] }));
        let closes = Arc::<AtomicBool>::default();
        let is_stopped = Arc::<AtomicBool>::default();
        let proxy = Proxy {
            address,
            bytes: bytes.clone(),
            harm: harm.clone(),
            closes: closes.clone(),
            is_stopped: is_stopped.clone(),
        };
        std::thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !is_stopped.load(Ordering::SeqCst)) {
                let client = client.unwrap();
                let Ok(server) = TcpStream::connect(server) else { return };
                let schedule = &mut *harm.lock().unwrap();
                let [there, back] = std::mem::replace(&mut schedule.next, schedule.later);
                pass(&client, &server, there, &bytes, closes.clone());
                pass(&server, &client, back, &bytes, Arc::default());
            }
        });
        proxy
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn harm(&self, there: Harm, back: Harm) {
        *self.harm.lock().unwrap() = Schedule { next: [there, back], later: [there, back] };
    }

    /// Harms only the next connection.
    pub fn harm_once(&self, there: Harm, back: Harm) {
        self.harm.lock().unwrap().next = [there, back];
    }

    /// Closes the connection on which the next request arrives, as if the server had closed it a moment before.
    pub fn close_at_next_request(&self) {
        self.closes.store(true, Ordering::SeqCst);
    }

    /// Bytes so far, both ways.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst)
    }
}

fn pass(
    from: &TcpStream,
    to: &TcpStream,
    harm: Harm,
    count: &Arc<AtomicU64>,
    closes: Arc<AtomicBool>,
) {
    let (mut from, mut to, count) =
        (from.try_clone().unwrap(), to.try_clone().unwrap(), count.clone());
    std::thread::spawn(move || {
        let _ = to.set_nodelay(true);
        let mut buffer = [0; 16 << 10];
        let mut at = 0;
        while let Ok(read @ 1..) = from.read(&mut buffer) {
            if closes.swap(false, Ordering::SeqCst) {
                break;
            }
            let within = |place: u64| place.checked_sub(at).filter(|i| *i < read as u64);
            let mut length = read;
            match harm {
                Harm::Turn(place) => {
                    within(place).into_iter().for_each(|i| buffer[i as usize] ^= 1)
                }
                Harm::Cut(place) => within(place).into_iter().for_each(|i| length = i as usize),
                Harm::Stall(place) => length = read.min(place.saturating_sub(at) as usize),
                Harm::None => {}
            }
            at += read as u64;
            count.fetch_add(length as u64, Ordering::SeqCst);
            if to.write_all(&buffer[..length]).is_err()
                || (length < read && matches!(harm, Harm::Cut(_)))
            {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
        let _ = from.shutdown(Shutdown::Both);
    });
}
