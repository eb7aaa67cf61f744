//! A TCP proxy on loopback that counts the bytes of both directions.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// A proxy that runs until this process ends.
#[derive(Clone)]
pub struct Proxy {
    bytes: Arc<AtomicU64>,
    target: Arc<Mutex<SocketAddr>>,
}

impl Proxy {
    /// Forwards each connection of `listener` to `target`.
    pub fn start(listener: TcpListener, target: SocketAddr) -> Self {
        let proxy = Proxy { bytes: Arc::default(), target: Arc::new(Mutex::new(target)) };
        let accepting = proxy.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // The client sees a failure as a closed connection.
                let _ = accepting.connect(client);
            }
        });
        proxy
    }

    /// Forwards later connections to another address.
    pub fn redirect(&self, target: SocketAddr) {
        *self.target.lock().expect("no one panics with it") = target;
    }

    /// The bytes since the last call.
    pub fn take(&self) -> u64 {
        self.bytes.swap(0, Ordering::Relaxed)
    }

    fn connect(&self, client: TcpStream) -> io::Result<()> {
        let target = *self.target.lock().expect("no one panics with it");
        let server = TcpStream::connect(target)?;
        for (from, to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
            to.set_nodelay(true)?;
            let proxy = self.clone();
            std::thread::spawn(move || proxy.forward(from, to));
        }
        Ok(())
    }

    fn forward(&self, mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
        let mut chunk = [0; 65536];
        while let Ok(n @ 1..) = from.read(&mut chunk) {
            self.bytes.fetch_add(n as u64, Ordering::Relaxed);
            to.write_all(&chunk[..n])?;
        }
        to.shutdown(Shutdown::Write)
    }
}
