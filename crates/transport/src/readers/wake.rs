//! Waking a reader: one stream of positions from the writer, and one report a second back.
//!
//! ```text
//! GET  /v1/databases/DB/wake?node=NAME     {"position":"7.1042.…"}⏎ at once, at every move, every second
//! POST /v1/databases/DB/readers            {"node":"NAME","position":"7.1041.…","undone":"6.1043.…","signature":"…","proof":"…","on_disk":true}
//! ```
//!
//! Only a flush, a read and a call on a dedicated thread lie between the writer's commit and the reader's poll. Both
//! requests use HTTP/1.0, so the stream is plain lines without chunk framing. They carry this node's token, if it has
//! one, and use TLS if the writer's address says so.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;
use syncline_base::backoff::Backoff;
use syncline_base::change::capability::Capabilities;
use syncline_base::change::{Position, hex};
use syncline_base::net::Peers;
use syncline_base::net::http::Target;
use syncline_base::net::http_client::{self, ConnectionThread, HttpClient, HttpResponse, Timeout};

/// The first wait after the stream broke; it doubles from there.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// A stream that misses this many heartbeats counts as broken.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const REPORT_EVERY: Duration = Duration::from_secs(1);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the warnings about a refused token.
const WARN_EVERY: Duration = Duration::from_secs(60);
const MAX_LINE: usize = 4096;

/// The writer to listen to, and this node's identity.
#[derive(Clone)]
pub struct Waker {
    /// Asked before each connection for the writer's address (`http://host:port`): it may become
    /// known only later, and it changes with the writer.
    pub writer: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    /// The database.
    pub database: String,
    /// This node's name.
    pub node: String,
    /// This node's token and trust roots.
    pub peers: Peers,
}

/// A reader's report to the writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Report {
    /// The copy's position.
    pub position: Position,
    /// Its position before it last undid commits: it may have followed a restore before the writer noticed it.
    pub undone: Option<Position>,
    /// Shows that the report is about this database.
    pub signature: Option<Signature>,
    /// Shows that the sender reads the backing database of the current writer.
    pub proof: Option<Signature>,
    /// Whether the copy outlives its process.
    pub on_disk: bool,
}

/// A signature of a [`Report`].
pub type Signature = [u8; 32];

/// Keeps a stream to the writer; dropping it ends both of its threads.
#[derive(Debug)]
pub struct WakeStream {
    _threads: [ConnectionThread; 2],
}

/// Calls `wake` with each position from the writer, and sends `report` once a second, until the guard is dropped. A
/// stream that breaks or cannot be opened is retried after 50 ms to 5 s. Each retry calls `wake` without a position,
/// because the writer may have changed.
///
/// Each report names the reader's own `address`. Neither function may wait for the guard to be dropped.
pub fn wake_stream(
    address: Option<String>,
    waker: Waker,
    wake: impl Fn(Option<Position>) + Send + 'static,
    report: impl Fn() -> Report + Send + 'static,
) -> io::Result<WakeStream> {
    let listening = ConnectionThread::spawn("wake", waker.clone().listen(wake))?;
    let reporting = ConnectionThread::spawn("report", waker.report(address, report))?;
    Ok(WakeStream { _threads: [listening, reporting] })
}

#[derive(Deserialize)]
struct WakeLine<'a> {
    position: &'a str,
}

impl Waker {
    async fn listen(self, mut wake: impl FnMut(Option<Position>)) {
        let client = HttpClient::new(self.peers.clone());
        let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
        let mut warned = None;
        loop {
            let Err(error) = self.listen_once(&client, &mut wake, &mut backoff).await;
            if should_warn(&error, &mut warned, Instant::now()) {
                tracing::warn!(
                    database = self.database,
                    ?error,
                    "the writer refuses this node's token: the node gets no wake-ups and polls every check_every; \
                     see auth.node_token"
                );
            }
            tracing::debug!(node = self.node, ?error, "the wake-up stream broke");
            wake(None);
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    /// Reads one stream until it breaks. Each position resets the backoff.
    async fn listen_once(
        &self,
        client: &HttpClient,
        wake: &mut impl FnMut(Option<Position>),
        backoff: &mut Backoff,
    ) -> io::Result<Infallible> {
        let path = format!("wake?node={}", self.node);
        let mut response =
            self.send(client, Method::GET, &path, Bytes::new(), IDLE_TIMEOUT).await?;
        while let Some(line) = response.line(MAX_LINE).await.map_err(io::Error::other)? {
            let parsed: WakeLine<'_> = serde_json::from_slice(&line)?;
            wake(Some(parsed.position.parse().map_err(io::Error::other)?));
            backoff.reset();
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    async fn report(self, address: Option<String>, report: impl Fn() -> Report) {
        let client = HttpClient::new(self.peers.clone());
        loop {
            let Report { position, undone, signature, proof, on_disk } = report();
            let mut body =
                serde_json::json!({ "node": self.node, "position": position.to_string() });
            body["capabilities"] = serde_json::json!(Capabilities::OWN);
            if let Some(address) = &address {
                body["address"] = address.as_str().into();
            }
            if on_disk {
                body["on_disk"] = true.into();
            }
            if let Some(undone) = undone {
                body["undone"] = undone.to_string().into();
            }
            if let Some(signature) = signature {
                body["signature"] = hex::text(&signature).into();
            }
            if let Some(proof) = proof {
                body["proof"] = hex::text(&proof).into();
            }
            let body = body.to_string().into();
            if let Err(error) =
                self.send(&client, Method::POST, "readers", body, REPORT_TIMEOUT).await
            {
                tracing::debug!(node = self.node, %error, "the position was not reported");
            }
            tokio::time::sleep(REPORT_EVERY).await;
        }
    }

    /// Sends a request to the current writer. Any status but success is an error.
    async fn send(
        &self,
        client: &HttpClient,
        method: Method,
        path: &str,
        body: Bytes,
        idle: Duration,
    ) -> io::Result<HttpResponse> {
        let writer = (self.writer)().ok_or_else(|| io::Error::other("no writer is known"))?;
        let target =
            Target::read(&writer).map_err(|why| io::Error::other(format!("{writer}: {why}")))?;
        let url = format!("{}/v1/databases/{}/{path}", target.origin(), self.database);
        let mut request = http_client::request(method, &url, self.peers.token(), body)
            .map_err(io::Error::other)?;
        *request.version_mut() = hyper::Version::HTTP_10;
        let response = client.send(request, Timeout::Idle(idle)).await.map_err(io::Error::other)?;
        let kind = match response.status.as_u16() {
            200..300 => return Ok(response),
            // Repeated wrong tokens are answered with 429.
            401 | 403 | 429 => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        Err(io::Error::new(kind, format!("the writer answered {}", response.status)))
    }
}

/// Whether the token was refused and the last warning is over a minute old.
fn should_warn(error: &io::Error, warned: &mut Option<Instant>, now: Instant) -> bool {
    let is_recent = warned.is_some_and(|warned| now.duration_since(warned) < WARN_EVERY);
    let warns = error.kind() == io::ErrorKind::PermissionDenied && !is_recent;
    if warns {
        *warned = Some(now);
    }
    warns
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::sync::mpsc;
    use std::thread;
    use syncline_base::change::{Chain, Epoch, Version};

    fn at(version: u64) -> Position {
        let (epoch, version) = (Epoch(7), Version(version));
        Position { epoch, version, chain: Chain(u128::from(version.0)), ..Position::default() }
    }

    fn stands(version: u64) -> Report {
        Report { position: at(version), ..Report::default() }
    }

    fn waker(url: String) -> Waker {
        let writer = Arc::new(move || Some(url.clone()));
        let peers = Peers::new(Some("secret-token".into()), None);
        Waker { writer, database: "main".into(), node: "r1".into(), peers }
    }

    /// A writer that answers each request with what `answer` makes of its number and head, and
    /// tells of it.
    fn writer(
        answer: impl Fn(usize, &str) -> String + Send + 'static,
    ) -> (Waker, mpsc::Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (heard, requests) = mpsc::channel();
        thread::spawn(move || {
            let mut streams = 0;
            for socket in listener.incoming() {
                let mut socket = socket.unwrap();
                let mut bytes = vec![0; 4096];
                let n = socket.read(&mut bytes).unwrap();
                let request = String::from_utf8_lossy(&bytes[..n]).into_owned();
                streams += usize::from(request.starts_with("GET"));
                let _ = socket.write_all(answer(streams, &request).as_bytes());
                if heard.send(request).is_err() {
                    return;
                }
            }
        });
        (waker(url), requests)
    }

    const OK: &str = "HTTP/1.0 200 OK\r\ncontent-type: x\r\n\r\n";
    const SOON: Duration = Duration::from_secs(20);

    #[test]
    fn a_broken_stream_is_opened_again_and_loses_nothing_but_time() {
        // The first stream is refused, the second breaks inside a line, the third goes on.
        let (waker, _requests) =
            writer(|stream, request| match (request.starts_with("GET"), stream) {
                (false, _) => OK.into(),
                (true, 1) => "HTTP/1.0 421 Misdirected Request\r\n\r\n".into(),
                (true, 2) => format!("{OK}{{\"position\":\"{}\"}}\n{{\"posi", at(1)),
                (true, _) => {
                    format!("{OK}{{\"position\":\"{}\"}}\n{{\"position\":\"{}\"}}\n", at(2), at(3))
                }
            });
        let (woken, positions) = mpsc::channel();
        let guard =
            wake_stream(None, waker, move |p| woken.send(p).unwrap_or(()), || stands(0)).unwrap();
        // Each break is a reason to look, too.
        let expected = [None, Some(at(1)), None, Some(at(2)), Some(at(3)), None];
        for woken in expected {
            assert_eq!(positions.recv_timeout(SOON).unwrap(), woken);
        }
        drop(guard);
        // The thread that held the sender ends: nothing keeps calling.
        while positions.recv_timeout(SOON).is_ok() {}
        assert_eq!(positions.recv_timeout(SOON), Err(mpsc::RecvTimeoutError::Disconnected));
    }

    #[test]
    fn the_position_is_reported() {
        let (waker, requests) = writer(|_, _| OK.into());
        let report = || Report { undone: Some(at(43)), signature: Some([0xab; 32]), ..stands(41) };
        let _guard = wake_stream(None, waker, |_| {}, report).unwrap();
        let report = std::iter::from_fn(|| requests.recv_timeout(SOON).ok())
            .find(|request| request.starts_with("POST"))
            .unwrap();
        assert!(report.starts_with("POST /v1/databases/main/readers HTTP/1.0\r\nhost: 127.0.0.1:"));
        assert!(report.contains("\r\nauthorization: Bearer secret-token\r\n"), "{report}");
        let body: serde_json::Value =
            serde_json::from_str(report.split("\r\n\r\n").nth(1).unwrap()).unwrap();
        let (position, undone) = (at(41).to_string(), at(43).to_string());
        let signature = "ab".repeat(32);
        let expected = serde_json::json!({"node": "r1", "position": position, "undone": undone, "signature": signature, "capabilities": Capabilities::OWN});
        assert_eq!(body, expected);
    }

    #[test]
    fn dropping_the_guard_reaches_a_thread_that_waits_for_a_line() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let waker = waker(format!("http://{}", listener.local_addr().unwrap()));
        let (woken, positions) = mpsc::channel::<Option<Position>>();
        let guard =
            wake_stream(None, waker, move |p| woken.send(p).unwrap_or(()), || stands(0)).unwrap();
        let _open = listener.accept().unwrap();
        drop(guard);
        let ended = positions.recv_timeout(IDLE_TIMEOUT / 2);
        assert_eq!(ended, Err(mpsc::RecvTimeoutError::Disconnected));
    }

    /// The outcome of a request that the writer answers with `text`.
    fn read(text: &str) -> io::Result<()> {
        let text = text.to_owned();
        let (waker, _requests) = writer(move |_, _| text.clone());
        let client = HttpClient::new(Peers::default());
        let sent = waker.send(&client, Method::GET, "wake", Bytes::new(), SOON);
        syncline_base::net::wait(SOON, sent).unwrap().map(drop)
    }

    #[test]
    fn what_is_no_head_is_refused() {
        assert!(read("HTTP/1.0 200 OK\r\na: b\r\n\r\nrest").is_ok());
        for wrong in
            ["", "HTTP/1.0 200 OK\r\na: b", "HTTP/1.0 503 x\r\n\r\n", "220 mail ready\r\n\r\n"]
        {
            assert!(read(wrong).is_err(), "{wrong}");
        }
        assert!(read(&format!("HTTP/1.0 200 OK\r\na: {}\r\n\r\n", "x".repeat(2 << 20))).is_err());
    }

    #[test]
    fn a_token_that_is_refused_is_said_once_a_minute() {
        let (mut warned, start) = (None, Instant::now());
        let mut warns = |status: &str, seconds: u64| {
            let head = format!("HTTP/1.0 {status}\r\n\r\n");
            let error = read(&head).unwrap_err();
            should_warn(&error, &mut warned, start + Duration::from_secs(seconds))
        };
        assert!(!warns("503 Service Unavailable", 0) && !warns("421 Misdirected Request", 0));
        assert!(warns("401 Unauthorized", 1));
        assert!(!warns("401 Unauthorized", 2) && !warns("429 Too Many Requests", 60));
        assert!(warns("429 Too Many Requests", 61) && !warns("403 Forbidden", 62));
    }
}
