//! The protocol's packets on a blocking socket. A packet can have a gigabyte, so it is read as a stream.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mysql_async::ServerError;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use syncline_base::net::stop;

use super::input::Input;

/// A frame of this size is followed by another frame of the same packet.
const FULL_FRAME: usize = 0xff_ffff;
const BUFFER_BYTES: usize = 64 << 10;
const MAX_REPLY_BYTES: u64 = 64 << 10;
/// The server sends heartbeats, so it is silent only while it loads a large event.
const MAX_SILENCE: Duration = Duration::from_secs(18);
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) const OK: u8 = 0;
const ERROR: u8 = 0xff;

trait Transport: Read + Write + Send {}

impl<T: Read + Write + Send> Transport for T {}

/// A connection. As a [`Read`], it yields the rest of the current packet.
pub(super) struct Packets {
    socket: TcpStream,
    transport: BufReader<Box<dyn Transport>>,
    next_sequence: u8,
    left_in_frame: usize,
    has_next_frame: bool,
    /// A failed read fails every later one, so a decoder cannot mistake a lost connection for a damaged event.
    failure: Option<ErrorKind>,
}

impl Packets {
    pub fn connect(host: &str, port: u16, limit: Duration) -> io::Result<Packets> {
        let mut connected = Err(ErrorKind::AddrNotAvailable.into());
        for address in (host, port).to_socket_addrs()? {
            connected =
                connected.or_else(|_: io::Error| TcpStream::connect_timeout(&address, limit));
        }
        let socket = connected?;
        socket.set_nodelay(true)?;
        socket.set_write_timeout(Some(limit))?;
        Ok(Packets {
            transport: BufReader::with_capacity(BUFFER_BYTES, Box::new(socket.try_clone()?)),
            socket,
            next_sequence: 0,
            left_in_frame: 0,
            has_next_frame: false,
            failure: None,
        })
    }

    /// Switches to TLS, and discards any plain text that was received ahead.
    pub fn encrypt(&mut self, config: ClientConfig, host: &str) -> io::Result<()> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let mut tls = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
        self.socket.set_read_timeout(Some(MAX_SILENCE))?;
        tls.complete_io(&mut self.socket)?;
        let stream = StreamOwned::new(tls, self.socket.try_clone()?);
        self.transport = BufReader::with_capacity(BUFFER_BYTES, Box::new(stream));
        Ok(())
    }

    /// Sends the first packet of a new exchange.
    pub fn command(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        self.next_sequence = 0;
        self.send(&parts.concat())
    }

    pub fn send(&mut self, body: &[u8]) -> io::Result<()> {
        if body.len() >= FULL_FRAME {
            return Err(io::Error::other("the request is too large"));
        }
        let mut header = (body.len() as u32).to_le_bytes();
        header[3] = self.next_sequence;
        self.next_sequence = self.next_sequence.wrapping_add(1);
        self.transport.get_mut().write_all(&[&header[..], body].concat())?;
        self.transport.get_mut().flush()
    }

    /// Begins the next packet, and returns its first byte, or the server's error.
    pub fn begin(&mut self) -> mysql_async::Result<u8> {
        self.skip_rest()?;
        self.has_next_frame = true;
        let mut first = [0];
        self.read_exact(&mut first)?;
        if first[0] == ERROR {
            return Err(mysql_async::Error::Server(
                server_error(&self.rest()?).ok_or_else(unexpected)?,
            ));
        }
        Ok(first[0])
    }

    /// Reads a short packet.
    pub fn receive(&mut self) -> mysql_async::Result<Vec<u8>> {
        Ok([vec![self.begin()?], self.rest()?].concat())
    }

    fn rest(&mut self) -> io::Result<Vec<u8>> {
        let mut rest = Vec::new();
        self.by_ref().take(MAX_REPLY_BYTES).read_to_end(&mut rest)?;
        Ok(rest)
    }

    pub fn skip_rest(&mut self) -> io::Result<()> {
        if self.read(&mut [0])? > 0 {
            io::copy(self, &mut io::sink())?;
        }
        Ok(())
    }

    /// Waits at most `limit` for a byte.
    pub fn is_readable(&mut self, limit: Duration) -> io::Result<bool> {
        if !self.transport.buffer().is_empty() {
            return Ok(true);
        }
        self.socket.set_read_timeout(Some(limit.max(Duration::from_micros(1))))?;
        match self.transport.fill_buf() {
            Ok([]) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => Ok(true),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Reads at least one byte, regardless of frames.
    fn read_some(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.transport.buffer().is_empty() {
            let began = Instant::now();
            loop {
                if stop::is_overdue() || began.elapsed() > MAX_SILENCE {
                    return Err(ErrorKind::TimedOut.into());
                }
                if self.is_readable(STOP_CHECK_INTERVAL)? {
                    break;
                }
            }
        }
        self.transport.read(buffer)
    }

    fn read_payload(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left_in_frame == 0 && self.has_next_frame {
            let mut header = [0; 4];
            let mut filled = 0;
            while filled < header.len() {
                filled += self.read_some(&mut header[filled..])?;
            }
            self.next_sequence = header[3].wrapping_add(1);
            self.left_in_frame = u32::from_le_bytes(header) as usize & FULL_FRAME;
            self.has_next_frame = self.left_in_frame == FULL_FRAME;
        }
        let wanted = buffer.len().min(self.left_in_frame);
        if wanted == 0 {
            return Ok(0);
        }
        let count = self.read_some(&mut buffer[..wanted])?;
        self.left_in_frame -= count;
        Ok(count)
    }
}

impl Read for Packets {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(kind) = self.failure {
            return Err(kind.into());
        }
        self.read_payload(buffer).inspect_err(|error| self.failure = Some(error.kind()))
    }
}

fn server_error(body: &[u8]) -> Option<ServerError> {
    let mut input = Input(body);
    let code = input.integer(2)? as u16;
    let state = if input.0.starts_with(b"#") { &input.bytes(6)?[1..] } else { &b"HY000"[..] };
    Some(ServerError {
        code,
        state: String::from_utf8_lossy(state).into_owned(),
        message: String::from_utf8_lossy(input.0).into_owned(),
    })
}

pub(super) fn unexpected() -> io::Error {
    io::Error::other("the server sent an unexpected packet")
}
