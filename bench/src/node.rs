//! Processes that a benchmark starts, and plain requests to them.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use crate::{Result, Settings};

/// A process that is stopped when it goes out of scope.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Process {
    /// Asks it to end in order, and waits.
    pub fn terminate(mut self) -> Result<()> {
        // SAFETY: signals a child of ours that was not waited for yet, so its id is still its own.
        unsafe { libc::kill(self.0.id() as i32, libc::SIGTERM) };
        self.0.wait()?;
        Ok(())
    }

    /// Sends a signal.
    pub fn signal(&self, signal: i32) {
        // SAFETY: as in `terminate`.
        unsafe { libc::kill(self.0.id() as i32, signal) };
    }

    /// Seconds of processor time that it has used.
    pub fn processor_time(&self) -> Result<f64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.0.id()))?;
        let user_and_system =
            stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
        Ok(user_and_system.map(str::parse::<f64>).sum::<Result<f64, _>>()? / 100.0)
    }

    /// A figure of `/proc/PID/status`, in MiB.
    pub fn memory(&self, field: &str) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
        Ok(kib.ok_or_else(|| format!("no {field}"))? / 1024.0)
    }
}

/// A running server.
pub struct Node {
    /// Its process.
    pub process: Process,
    /// Where clients reach it.
    pub address: SocketAddr,
    /// Where operators do.
    pub admin: SocketAddr,
}

impl Node {
    /// Starts `syncline serve` as a writer on `dir`, or as `config` says, and waits until it serves.
    pub fn start(settings: &Settings, dir: &Path, config: Option<&str>) -> Result<Self> {
        let node = Node::spawn(settings, dir, config)?;
        wait_for(node.address, "/ready", Duration::from_secs(60))?;
        Ok(node)
    }

    /// As `start`, but does not wait.
    pub fn spawn(settings: &Settings, dir: &Path, config: Option<&str>) -> Result<Self> {
        Node::spawn_at(free_address()?, settings, dir, config)
    }

    /// As `spawn`, for a node whose address others know already.
    pub fn spawn_at(
        address: SocketAddr,
        settings: &Settings,
        dir: &Path,
        config: Option<&str>,
    ) -> Result<Self> {
        let (admin, peer) = (free_address()?, free_address()?);
        let mut command = Command::new(&settings.syncline);
        command.arg("serve");
        if let Some(config) = config {
            let file = dir.join("syncline.toml");
            std::fs::write(&file, config)?;
            command.arg("-c").arg(file);
        }
        command.arg("--data-dir").arg(dir).arg("--listen").arg(address.to_string());
        command.arg("--admin-listen").arg(admin.to_string());
        command.arg("--peer-listen").arg(peer.to_string());
        let log = std::fs::File::create(dir.join("log"))?;
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
        let child = child.map_err(|e| format!("{:?}: {e}", settings.syncline))?;
        Ok(Node { process: Process(child), address, admin })
    }

    /// Everything it measures of itself.
    pub fn metrics(&self) -> Result<String> {
        exchange(self.admin, get(self.admin, "/metrics").as_bytes())
    }

    /// Runs SQL statements in one pipeline, each in a transaction of its own; the answer's body.
    pub fn sql(&self, statements: &[&str]) -> Result<String> {
        let execute = |sql: &&str| format!(r#"{{"type":"execute","stmt":{{"sql":"{sql}"}}}}"#);
        let requests: Vec<String> = statements.iter().map(execute).collect();
        let body =
            format!(r#"{{"baton":null,"requests":[{},{{"type":"close"}}]}}"#, requests.join(","));
        let request = format!(
            "POST /v2/pipeline HTTP/1.1\r\nhost: {}\r\ncontent-type: application/json\r\n\
             connection: close\r\ncontent-length: {}\r\n\r\n{body}",
            self.address,
            body.len()
        );
        let answer = exchange(self.address, request.as_bytes())?;
        match answer.contains("\"type\":\"error\"") {
            true => Err(format!("{statements:?}: {answer}").into()),
            false => Ok(answer),
        }
    }
}

/// A free address. The kernel's own choice could be returned twice, or go to an outgoing connection before the server
/// binds it, so ports are taken in turn from below the kernel's range.
pub fn free_address() -> Result<SocketAddr> {
    const FIRST: u16 = 20_000;
    const COUNT: u16 = 8_192;
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    for _ in 0..COUNT {
        let port = FIRST + TAKEN.fetch_add(1, Ordering::Relaxed) % COUNT;
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            return Ok(listener.local_addr()?);
        }
    }
    Err("no port is free".into())
}

/// Sends one request and reads the body of its answer.
pub fn exchange(address: SocketAddr, request: &[u8]) -> Result<String> {
    Ok(exchange_on(&mut TcpStream::connect(address)?, request)?.1)
}

/// Sends one request on an open connection, and returns the head and the body of its answer.
pub fn exchange_on(stream: &mut TcpStream, request: &[u8]) -> Result<(String, String)> {
    stream.write_all(request)?;
    let (mut answer, mut chunk) = (Vec::new(), [0; 16384]);
    let whole = loop {
        let n = stream.read(&mut chunk)?;
        answer.extend_from_slice(&chunk[..n]);
        match crate::load::whole_length(&answer)? {
            Some(whole) if answer.len() >= whole => break whole,
            _ if n == 0 => return Err("the answer was cut off".into()),
            _ => {}
        }
    };
    let text = String::from_utf8(answer[..whole].to_vec())?;
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    match head.starts_with("HTTP/1.1 200") || head.starts_with("HTTP/1.1 201") {
        true => Ok((head.to_owned(), body.to_owned())),
        false => Err(text.into()),
    }
}

/// The text of a GET request.
pub fn get(address: SocketAddr, path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n")
}

/// Repeats `check` until it returns true. The pauses add about 1 % to the time that this takes.
pub fn wait_until(
    what: &str,
    within: Duration,
    mut check: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let started = Instant::now();
    loop {
        match check() {
            Ok(true) => return Ok(()),
            last if started.elapsed() > within => {
                return Err(format!("timed out waiting for {what}: {last:?}").into());
            }
            _ => std::thread::sleep(Duration::from_millis(2).max(started.elapsed() / 100)),
        }
    }
}

/// Waits until `GET path` answers 200; how long that took.
pub fn wait_for(address: SocketAddr, path: &str, within: Duration) -> Result<Duration> {
    let started = Instant::now();
    let request = get(address, path);
    loop {
        match exchange(address, request.as_bytes()) {
            Ok(_) => return Ok(started.elapsed()),
            Err(error) if started.elapsed() > within => {
                return Err(format!("{address}{path}: {error}").into());
            }
            Err(_) => std::thread::sleep(Duration::from_millis(2)),
        }
    }
}
