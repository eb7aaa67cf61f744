//! Statements with request headers, and answers with their receipts.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::{Value as Json, json};

/// A client gives up on a silent node after this time.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The answer to a statement that succeeded.
#[derive(Debug)]
pub struct Answer {
    head: String,
    rows: Vec<Json>,
}

impl Answer {
    pub fn receipt(&self) -> &str {
        let receipt = self.head.lines().find_map(|line| line.strip_prefix("syncline-receipt: "));
        receipt.unwrap_or_else(|| panic!("no receipt: {}", self.head))
    }

    /// The first column of each row.
    pub fn numbers(&self) -> Vec<u64> {
        self.rows.iter().map(|row| row[0]["value"].as_str().unwrap().parse().unwrap()).collect()
    }
}

/// A statement that was sent.
pub struct Pending(io::Result<TcpStream>);

impl Pending {
    pub fn answer(self) -> Result<Answer, String> {
        let text = self.0.and_then(io::read_to_string).map_err(|error| error.to_string())?;
        let (head, body) = text.split_once("\r\n\r\n").ok_or("the answer was cut off")?;
        let json: Json = serde_json::from_str(body).map_err(|error| format!("{error}: {text}"))?;
        let rows = json["results"][0]["response"]["result"]["rows"].as_array().ok_or(body)?;
        Ok(Answer { head: head.into(), rows: rows.clone() })
    }
}

/// Sends a statement without waiting for its answer. Each header is a whole line.
pub fn send(node: SocketAddr, sql: &str, headers: &[&str]) -> Pending {
    send_to(node, "", sql, headers)
}

fn send_to(node: SocketAddr, path: &str, sql: &str, headers: &[&str]) -> Pending {
    let requests = json!([{"type": "execute", "stmt": {"sql": sql}}, {"type": "close"}]);
    let body = json!({"requests": requests}).to_string();
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    // HTTP/1.0, so that a long answer is not chunked.
    let request = format!(
        "POST {path}/v2/pipeline HTTP/1.0\r\nhost: {node}\r\n{headers}\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    Pending(TcpStream::connect_timeout(&node, TIMEOUT).and_then(|mut stream| {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        Ok(stream)
    }))
}

pub fn run(node: SocketAddr, sql: &str, headers: &[&str]) -> Result<Answer, String> {
    send(node, sql, headers).answer()
}

/// The same for a database that is not the default one.
pub fn run_on(
    node: SocketAddr,
    database: &str,
    sql: &str,
    headers: &[&str],
) -> Result<Answer, String> {
    send_to(node, &format!("/{database}"), sql, headers).answer()
}
