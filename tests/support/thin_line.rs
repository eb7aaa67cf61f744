//! A link of 256 kbit/s each way, with a round trip of 300 ms. All its connections share it.
//!
//! The benchmarks use this file too, so it depends on no other module of the tests.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

pub const BYTES_A_SECOND: u32 = 32_000;
const ONE_WAY: Duration = Duration::from_millis(150);
const TO_SERVER: usize = 0;
const TO_CLIENT: usize = 1;

pub struct ThinLine {
    pub port: u16,
    /// Until it is set, the line is as fast as the machine.
    pub is_thin: AtomicBool,
    /// When each direction has sent all that it has taken.
    free_at: [Mutex<Instant>; 2],
    /// The bytes delivered in both directions.
    pub bytes: AtomicU64,
    /// How often the server has begun to send after it received something.
    pub round_trips: AtomicU64,
    /// If you put a buffer here, the line appends everything that it delivers to clients.
    pub recording: Mutex<Option<Vec<u8>>>,
    connections: Mutex<Vec<Weak<Connection>>>,
}

struct Connection {
    client: TcpStream,
    server: TcpStream,
    awaits_response: AtomicBool,
    is_broken: AtomicBool,
}

/// Who notices that a connection has broken.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Noticed {
    ByBothEnds,
    /// The server's end stays open and silent until the next break, as when a router restarts.
    ByClientOnly,
}

fn sleep_until(time: Instant) {
    thread::sleep(time.saturating_duration_since(Instant::now()));
}

impl ThinLine {
    /// Its threads end with the test's process.
    pub fn to(server: SocketAddr) -> Arc<ThinLine> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let line = Arc::new(ThinLine {
            port: listener.local_addr().unwrap().port(),
            is_thin: false.into(),
            free_at: [(); 2].map(|()| Mutex::new(Instant::now())),
            bytes: 0.into(),
            round_trips: 0.into(),
            recording: Mutex::default(),
            connections: Mutex::default(),
        });
        let shared = line.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(server) else { continue };
                let line = shared.clone();
                let connection = line.register(client, server);
                thread::spawn(move || {
                    thread::scope(|scope| {
                        scope.spawn(|| line.carry(&connection, TO_SERVER));
                        line.carry(&connection, TO_CLIENT);
                    })
                });
            }
        });
        line
    }

    fn register(&self, client: TcpStream, server: TcpStream) -> Arc<Connection> {
        let connection = Arc::new(Connection {
            client,
            server,
            awaits_response: false.into(),
            is_broken: false.into(),
        });
        let mut connections = self.connections.lock().unwrap();
        connections.retain(|earlier| earlier.strong_count() > 0);
        connections.push(Arc::downgrade(&connection));
        connection
    }

    /// Breaks all open connections, and drops the bytes that are in flight. New connections work at once.
    pub fn break_connections(&self, noticed: Noticed) {
        for connection in self.connections.lock().unwrap().iter().filter_map(Weak::upgrade) {
            let was_broken = connection.is_broken.swap(true, Ordering::SeqCst);
            let _ = connection.client.shutdown(Shutdown::Both);
            if was_broken || noticed == Noticed::ByBothEnds {
                let _ = connection.server.shutdown(Shutdown::Both);
            }
        }
    }

    fn carry(&self, connection: &Connection, direction: usize) {
        let (mut from, mut to) = match direction {
            TO_SERVER => (&connection.client, &connection.server),
            _ => (&connection.server, &connection.client),
        };
        let is_broken = || connection.is_broken.load(Ordering::SeqCst);
        to.set_nodelay(true).unwrap();
        let (send, in_flight) = mpsc::sync_channel::<(Instant, Vec<u8>)>(64);
        thread::scope(|scope| {
            scope.spawn(move || {
                for (arrival, packet) in in_flight {
                    sleep_until(arrival);
                    if is_broken() {
                        break;
                    }
                    self.count(connection, &packet, direction);
                    if to.write_all(&packet).is_err() {
                        break;
                    }
                }
                if !is_broken() {
                    let _ = to.shutdown(Shutdown::Both);
                }
            });
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = from.read(&mut buffer) {
                let arrival = self.transmit(length, direction);
                if send.send((arrival, buffer[..length].to_vec())).is_err() {
                    break;
                }
            }
            drop(send);
        });
    }

    fn count(&self, connection: &Connection, packet: &[u8], direction: usize) {
        self.bytes.fetch_add(packet.len() as u64, Ordering::SeqCst);
        let was_awaited = connection.awaits_response.swap(direction == TO_SERVER, Ordering::SeqCst);
        if direction == TO_CLIENT {
            self.round_trips.fetch_add(was_awaited.into(), Ordering::SeqCst);
            if let Some(recording) = &mut *self.recording.lock().unwrap() {
                recording.extend_from_slice(packet);
            }
        }
    }

    /// Waits for the packet's turn, and returns when it will arrive.
    fn transmit(&self, length: usize, direction: usize) -> Instant {
        if !self.is_thin.load(Ordering::SeqCst) {
            return Instant::now();
        }
        let mut free_at = self.free_at[direction].lock().unwrap();
        let begins = Instant::now().max(*free_at);
        let ends = begins + Duration::from_secs(length as u64) / BYTES_A_SECOND;
        *free_at = ends;
        drop(free_at);
        sleep_until(begins);
        ends + ONE_WAY
    }
}
