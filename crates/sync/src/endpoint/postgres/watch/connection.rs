//! A blocking connection in PostgreSQL's wire protocol. The driver cannot open one in replication mode.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use postgres_protocol::message::frontend;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::postgres::{PostgresPlace, ServerAddress, socket_path, untrusted};
use syncline_base::{codes, net};
use tokio_postgres::config::SslMode;

use crate::endpoint::postgres::failure::lost;

/// The longest that [`Connection::poll`] blocks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The rest of a longer message is discarded. A row can have a gigabyte, and its key usually comes first.
const MAX_MESSAGE_BYTES: usize = 8 << 20;
const READ_BYTES: usize = 64 << 10;
const NO_POOLER: &str = "connect to the server directly, not through a pooler";

trait Socket: Read + Write + Send {}

impl<T: Read + Write + Send> Socket for T {}

pub(super) struct Frame {
    pub tag: u8,
    pub body: BytesMut,
    /// Whether `body` is only the beginning of the message.
    pub is_cut: bool,
}

/// Splits received bytes into messages.
#[derive(Default)]
pub(super) struct Frames {
    buffer: BytesMut,
    /// The bytes of a cut message that are still to be discarded.
    excess: usize,
}

impl Frames {
    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub fn take(&mut self) -> Result<Option<Frame>> {
        let discarded = self.excess.min(self.buffer.len());
        self.buffer.advance(discarded);
        self.excess -= discarded;
        let Some(&[tag, length @ ..]) = self.buffer.first_chunk::<5>() else { return Ok(None) };
        let length = (u32::from_be_bytes(length) as usize).checked_sub(4).ok_or_else(unexpected)?;
        let kept = length.min(MAX_MESSAGE_BYTES);
        if self.buffer.len() < 5 + kept {
            return Ok(None);
        }
        self.buffer.advance(5);
        self.excess = length - kept;
        Ok(Some(Frame { tag, body: self.buffer.split_to(kept), is_cut: kept < length }))
    }
}

pub(super) struct Connection {
    socket: Box<dyn Socket>,
    frames: Frames,
    scratch: Vec<u8>,
    timeout: Duration,
    /// Whether the server has begun to send its log.
    is_streaming: bool,
    /// When the last bytes arrived.
    pub received_at: Instant,
    /// The server's certificate, if the connection is encrypted.
    pub certificate: Option<Vec<u8>>,
}

impl Connection {
    /// Connects to each of the URL's addresses in turn.
    pub fn candidates(place: &PostgresPlace) -> impl Iterator<Item = Result<Connection>> {
        (0..place.config().get_hosts().len()).flat_map(|index| Connection::to_host(place, index))
    }

    fn to_host(
        place: &PostgresPlace,
        index: usize,
    ) -> Box<dyn Iterator<Item = Result<Connection>> + '_> {
        let connect = |address| match address {
            ServerAddress::Tcp { name, address } => Connection::over_tcp(place, &name, address),
            ServerAddress::Unix { folder, port } => UnixStream::connect(socket_path(&folder, port))
                .and_then(|socket| Connection::over_unix(place, socket))
                .map_err(lost),
        };
        match net::run_blocking(ServerAddress::resolve(place, index)) {
            Ok(addresses) => Box::new(addresses.into_iter().map(connect)),
            Err(error) => Box::new(std::iter::once(Err(lost(error)))),
        }
    }

    fn over_unix(place: &PostgresPlace, socket: UnixStream) -> io::Result<Connection> {
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        socket.set_write_timeout(Some(place.limit()))?;
        Ok(Connection::new(place, Box::new(socket), None))
    }

    fn over_tcp(place: &PostgresPlace, name: &str, address: SocketAddr) -> Result<Connection> {
        let mut socket = dial(address, place.connect_limit()).map_err(lost)?;
        let tls = negotiate_tls(place, name, &mut socket)?;
        socket.set_read_timeout(Some(POLL_INTERVAL)).map_err(lost)?;
        let Some(tls) = tls else { return Ok(Connection::new(place, Box::new(socket), None)) };
        let certificate = tls.peer_certificates().and_then(|chain| Some(chain.first()?.to_vec()));
        Ok(Connection::new(place, Box::new(StreamOwned::new(tls, socket)), certificate))
    }

    fn new(place: &PostgresPlace, socket: Box<dyn Socket>, certificate: Option<Vec<u8>>) -> Self {
        let scratch = vec![0; READ_BYTES];
        Connection {
            socket,
            frames: Frames::default(),
            scratch,
            timeout: place.limit(),
            is_streaming: false,
            received_at: Instant::now(),
            certificate,
        }
    }

    pub fn send(&mut self, encode: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> Result<()> {
        let mut bytes = BytesMut::new();
        encode(&mut bytes).map_err(lost)?;
        self.socket.write_all(&bytes).and_then(|()| self.socket.flush()).map_err(lost)
    }

    /// Returns the next message, or else waits briefly for more bytes.
    pub fn poll(&mut self) -> Result<Option<Frame>> {
        let frame = self.take()?;
        if frame.is_none() {
            self.fill()?;
        }
        Ok(frame)
    }

    /// Returns the next message, if it has arrived.
    pub fn take(&mut self) -> Result<Option<Frame>> {
        match self.frames.take()? {
            Some(frame) if frame.tag == b'E' => Err(server_error(&frame.body, self.is_streaming)),
            frame => {
                self.is_streaming |= frame.as_ref().is_some_and(|frame| frame.tag == b'W');
                Ok(frame)
            }
        }
    }

    /// Waits briefly for more bytes.
    pub fn fill(&mut self) -> Result<()> {
        match self.socket.read(&mut self.scratch) {
            Ok(0) => return Err(lost("the server closed the replication connection")),
            Ok(count) => {
                self.frames.feed(&self.scratch[..count]);
                self.received_at = Instant::now();
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(lost(error)),
        }
        Ok(())
    }

    /// Skips messages until one has this tag, and returns its body.
    pub fn receive(&mut self, tag: u8) -> Result<BytesMut> {
        let started = Instant::now();
        while started.elapsed() < self.timeout {
            if let Some(frame) = self.poll()?.filter(|frame| frame.tag == tag) {
                return Ok(frame.body);
            }
        }
        Err(lost(format_args!("no answer came within {:?}", self.timeout)))
    }

    /// Runs a query that returns a single value.
    pub fn value(&mut self, sql: &str) -> Result<String> {
        self.send(|out| frontend::query(sql, out))?;
        let row = self.receive(b'D')?;
        self.receive(b'Z')?;
        // The number of columns and the value's length come first.
        Ok(String::from_utf8_lossy(row.get(6..).ok_or_else(unexpected)?).into_owned())
    }
}

impl Drop for Connection {
    /// Says goodbye, so that the server logs no broken connection.
    fn drop(&mut self) {
        let _ = self.send(|out| {
            frontend::terminate(out);
            Ok(())
        });
    }
}

fn dial(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, timeout)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    Ok(socket)
}

fn negotiate_tls(
    place: &PostgresPlace,
    name: &str,
    socket: &mut TcpStream,
) -> Result<Option<ClientConnection>> {
    let mode = place.config().get_ssl_mode();
    if mode == SslMode::Disable {
        return Ok(None);
    }
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).map_err(lost)?;
    // Exactly one byte, so that no plaintext can pass for a part of the encrypted session.
    let mut answer = [0];
    socket.read_exact(&mut answer).map_err(lost)?;
    match &answer {
        b"S" => {}
        b"N" if mode == SslMode::Prefer => return Ok(None),
        _ => return Err(lost("the server does not offer TLS")),
    }
    let name = ServerName::try_from(name.to_owned()).map_err(untrusted)?;
    let mut tls = ClientConnection::new(Arc::new(place.tls_config()?), name).map_err(untrusted)?;
    while tls.is_handshaking() {
        tls.complete_io(socket).map_err(|error| match error.kind() {
            ErrorKind::InvalidData => untrusted(error),
            _ => lost(error),
        })?;
    }
    Ok(Some(tls))
}

pub(super) fn unexpected() -> Error {
    lost("the server's message does not follow the replication protocol")
}

pub(super) fn login_refused(what: impl Into<String>) -> Error {
    Error::new(Kind::Forbidden, codes::ENDPOINT_LOGIN, what)
        .hint("check user and password in the URL, and pg_hba.conf on the server")
}

/// Never returns `ENDPOINT_BUSY`, because the connection does not survive an error.
fn server_error(body: &[u8], is_streaming: bool) -> Error {
    let field = |tag: u8| {
        let value = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[tag]));
        String::from_utf8_lossy(value.unwrap_or_default())
    };
    let state = field(b'C');
    let text = format!("PostgreSQL cannot send its log: {} ({state})", field(b'M'));
    let refusal = Error::invalid(codes::LOG_UNAVAILABLE, &text);
    let failure = Error::unavailable(codes::ENDPOINT_UNABLE, &text);
    match &*state {
        "28000" | "28P01" => login_refused(text),
        "58P01" | "42501" if text.contains("test_decoding") => refusal
            .hint("create a publication and name it with --publication, which needs no plugin"),
        "42501" => refusal.hint("give the user in the URL the attribute REPLICATION"),
        "08P01" if text.contains("startup parameter") => refusal.hint(NO_POOLER),
        "42601" => refusal.hint(NO_POOLER),
        // A value that is too large or not in the encoding, an internal error, or a publication that was missing.
        _ if is_streaming
            && (state == "42704"
                || ["22", "54", "XX"].iter().any(|class| state.starts_with(class))) =>
        {
            Error::retry(codes::LOG_UNDECODABLE, &text)
                .hint("sync replaces its slot, and compares the tables")
        }
        "53300" | "53400" => failure.hint("raise max_wal_senders and max_replication_slots"),
        "55P03" => failure.hint("a new slot waits for open transactions: see pg_stat_activity"),
        _ => failure.hint("see the server's log if this lasts"),
    }
}
