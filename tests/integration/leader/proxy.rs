//! A proxy that delivers every request, and loses responses on demand.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

/// Starts a proxy for `server`, and returns its address. It asks `loses` before it passes on any part of a response.
/// Its threads end with the test's process.
pub fn start(server: SocketAddr, loses: impl Fn() -> bool + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let loses = loses.clone();
            thread::spawn(move || connect(&client, server, loses));
        }
    });
    address
}

fn connect(client: &TcpStream, server: SocketAddr, loses: impl Fn() -> bool) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    thread::scope(|scope| {
        scope.spawn(|| copy(client, &server, || false));
        copy(&server, client, loses);
    });
    Ok(())
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, loses: impl Fn() -> bool) {
    let mut buffer = [0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        if !loses() && to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
