//! Stands in for a node that receives a forwarded request, and gives no usable response.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// After each of these responses, the request may or may not have run.
pub const UNKNOWN_OUTCOMES: [&str; 5] = [
    "",
    "HTTP/1.0 200 OK\r\ncontent-length: 100\r\n\r\n{",
    "HTTP/1.0 502 Bad Gateway\r\n\r\n<html>",
    "HTTP/1.0 503 Service Unavailable\r\n\r\nupstream reset before headers",
    concat!(
        "HTTP/1.0 503 Service Unavailable\r\n\r\n",
        r#"{"error":{"code":"OUTCOME_UNKNOWN","message":"m","hint":"h","retry":"unknown"}}"#
    ),
];

/// The request has not begun.
pub const NOT_READY: &str = concat!(
    "HTTP/1.0 503 Service Unavailable\r\n\r\n",
    r#"{"error":{"code":"NOT_READY","message":"m","hint":"h","retry":"yes"}}"#
);

pub struct BrokenNode {
    pub url: String,
    script: Arc<Mutex<Script>>,
}

#[derive(Default)]
struct Script {
    request: String,
    responses: Vec<&'static str>,
    received: usize,
}

impl BrokenNode {
    /// Its threads end with the test's process.
    pub fn start() -> BrokenNode {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let script = Arc::<Mutex<Script>>::default();
        let node = BrokenNode { url, script: script.clone() };
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let script = script.clone();
                std::thread::spawn(move || respond(&socket, &script));
            }
        });
        node
    }

    /// Gives these responses, in order, to the next requests that begin with `request`. Others get none.
    pub fn expect(&self, request: &str, responses: &[&'static str]) {
        *self.script.lock().unwrap() =
            Script { request: request.into(), responses: responses.into(), received: 0 };
    }

    /// How often the expected request has arrived.
    pub fn received(&self) -> usize {
        self.script.lock().unwrap().received
    }
}

fn respond(mut socket: &TcpStream, script: &Mutex<Script>) -> std::io::Result<()> {
    let mut reader = BufReader::new(socket);
    let mut head = String::new();
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;

    let mut script = script.lock().unwrap();
    if !head.starts_with(&script.request) {
        return Ok(());
    }
    let response = script.responses.get(script.received).copied().unwrap_or_default();
    script.received += 1;
    socket.write_all(response.as_bytes())
}
