//! The health check of a node on this machine, for a container's probe.
//!
//! The probe does not know whether the node uses TLS, and the node's certificate does not name the loopback address. So
//! it tries both protocols and accepts any certificate, but only on loopback.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use rustls::{ClientConnection, StreamOwned};
use syncline_base::net::Address;
use syncline_base::net::verification::{Verification, client_config};

use super::{Asked, Endpoint, Failure, ReadyScope, Result, read, read_reasons};

const LARGEST_RESPONSE: u64 = 1 << 20;

pub struct LocalProbe {
    address: SocketAddr,
    token: Option<String>,
    timeout: Duration,
}

impl LocalProbe {
    pub fn new(
        endpoint: &Endpoint,
        token: Option<String>,
        timeout: Duration,
    ) -> Result<LocalProbe> {
        match Address::new(&endpoint.base).hosts.parse::<SocketAddr>() {
            Ok(address) if address.ip().is_loopback() => Ok(LocalProbe { address, token, timeout }),
            _ => Err(Failure::Address {
                url: endpoint.base.clone(),
                why: "--local takes a loopback address, such as http://127.0.0.1:8080".into(),
            }),
        }
    }

    /// Like [`Client::health`](super::Client::health), but it blocks.
    pub fn health(&self) -> Result<()> {
        let (status, body) = self.get("/health")?;
        read::<serde_json::Value>(&self.url("/health"), status, &body).map(drop)
    }

    /// Like [`Client::unready_in`](super::Client::unready_in), but it blocks.
    pub fn unready(&self, asked: &Asked, scope: ReadyScope<'_>) -> Result<Vec<String>> {
        let path = format!("/ready?{}", asked.query(scope));
        let (status, body) = self.get(&path)?;
        read_reasons(&self.url(&path), status, &body)
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    fn get(&self, path: &str) -> Result<(StatusCode, Vec<u8>)> {
        let plain = self.connect().and_then(|socket| self.exchange(socket, path));
        let response = plain.or_else(|_| self.exchange(self.connect_with_tls()?, path));
        response.map_err(|error| Failure::Unreachable {
            url: self.url(path),
            why: error.to_string(),
            perhaps_done: false,
        })
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let socket = TcpStream::connect_timeout(&self.address, self.timeout)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        Ok(socket)
    }

    fn connect_with_tls(&self) -> io::Result<impl Read + Write> {
        let config = client_config(Verification::Nothing, None, None).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::new(config), self.address.ip().into());
        Ok(StreamOwned::new(tls.map_err(io::Error::other)?, self.connect()?))
    }

    /// Under HTTP/1.0 the body has no chunks, and ends with the connection.
    fn exchange(
        &self,
        mut socket: impl Read + Write,
        path: &str,
    ) -> io::Result<(StatusCode, Vec<u8>)> {
        let mut request = format!("GET {path} HTTP/1.0\r\nhost: {}\r\n", self.address);
        if let Some(token) = &self.token {
            request += &format!("authorization: Bearer {token}\r\n");
        }
        socket.write_all(format!("{request}\r\n").as_bytes())?;
        let mut response = String::new();
        socket.take(LARGEST_RESPONSE).read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status = status.ok_or_else(|| io::Error::other("the answer is not HTTP"))?;
        Ok((status, body.into()))
    }
}
