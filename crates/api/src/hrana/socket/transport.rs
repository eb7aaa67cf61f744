//! WebSocket framing: whole messages in, fragmented responses out.
//!
//! A response leaves in frames of [`CHUNK_BYTES`] bytes: the frames' buffer keeps the size it once grew to, and there
//! may be thousands of connections. For the same reason a large message is held until the next one is read:
//! only a buffer that is still shared is given up rather than used again.

use std::collections::VecDeque;
use std::future::poll_fn;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use syncline_base::buffers::Share;
use syncline_base::codes;
use syncline_base::error::Error;
use tokio::io::AsyncReadExt;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::frame::{CloseFrame, Frame};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error as WireError, Message, Utf8Bytes};

use super::meter::{MessageLimits, MessageMeter};
use crate::node::Node;

const CHUNK_BYTES: usize = 32 << 10;
/// Queued output at which the connection takes on no more work until it has flushed.
const FLUSH_BYTES: usize = 256 << 10;
/// Bytes that are read at once: what an idle connection keeps.
const READ: usize = 4 << 10;
/// Enough for a `hello` with a token.
const MAX_UNAUTHENTICATED_BYTES: usize = 16 << 10;
/// Bytes of a ping or a pong beside what it carries: its head, and the mask.
const CONTROL: usize = 6;

pub(super) enum Received {
    /// A message, and its share of the node's buffers.
    Text(Utf8Bytes, Share),
    /// A ping or a pong.
    Keepalive,
    /// The connection must close; without a reason if the client is gone.
    End(Option<CloseReason>),
}

#[derive(Debug, Clone)]
pub(super) struct CloseReason {
    pub code: CloseCode,
    /// At most 123 bytes are sent.
    pub reason: String,
}

impl CloseReason {
    pub fn new(code: CloseCode, reason: impl Into<String>) -> CloseReason {
        CloseReason { code, reason: reason.into() }
    }

    pub fn of(error: &Error) -> CloseReason {
        let code = match error.code() {
            codes::BODY_TIMEOUT => CloseCode::Policy,
            codes::BODY_TOO_LARGE => CloseCode::Size,
            _ => CloseCode::Again,
        };
        CloseReason::new(code, format!("{}: {}", error.code(), error.message()))
    }

    fn frame(mut self) -> CloseFrame {
        while self.reason.len() > 123 {
            self.reason.pop();
        }
        CloseFrame { code: self.code, reason: self.reason.into() }
    }
}

pub(super) struct Transport {
    socket: WebSocketStream<MessageMeter<TokioIo<Upgraded>>>,
    outgoing: VecDeque<Message>,
    /// Bytes queued since the last flush.
    queued: usize,
    /// Some output may still be buffered.
    unflushed: bool,
    large: Option<Utf8Bytes>,
}

impl Transport {
    /// The server's end of `upgraded`.
    pub async fn new(upgraded: Upgraded, node: &Node) -> Transport {
        let limits = &node.limits;
        let config = WebSocketConfig::default()
            .read_buffer_size(READ)
            .write_buffer_size(CHUNK_BYTES)
            .max_message_size(Some(limits.body))
            .max_frame_size(Some(limits.body));
        let (buffers, timeout) = (&node.limits.buffers, limits.body_timeout);
        let metered = MessageLimits::around(
            TokioIo::new(upgraded),
            buffers,
            timeout,
            MAX_UNAUTHENTICATED_BYTES,
        );
        let socket = WebSocketStream::from_raw_socket(metered, Role::Server, Some(config)).await;
        Transport { socket, outgoing: VecDeque::new(), queued: 0, unflushed: false, large: None }
    }

    /// Raises the message limit once the client has authenticated.
    pub fn trust(&mut self, most: usize) {
        self.socket.get_mut().guard.allow(most);
    }

    pub async fn receive(&mut self) -> Received {
        let message = poll_fn(|context| {
            let polled = self.socket.poll_next_unpin(context);
            self.large = None;
            polled
        });
        match message.await {
            Some(Ok(Message::Text(text))) => {
                let share = self.socket.get_mut().guard.finished();
                self.large = share.is_large().then(|| text.clone());
                Received::Text(text, share)
            }
            Some(Ok(Message::Ping(bytes) | Message::Pong(bytes))) => {
                self.socket.get_mut().guard.discount_control(bytes.len() + CONTROL);
                self.unflushed = true;
                Received::Keepalive
            }
            Some(Ok(Message::Binary(_))) => Received::End(Some(CloseReason::new(
                CloseCode::Unsupported,
                "this protocol uses JSON text messages; binary messages are not supported",
            ))),
            Some(Ok(_)) | None => Received::End(None),
            Some(Err(error)) => Received::End(close_reason(&error)),
        }
    }

    /// Queues a text message.
    pub fn send(&mut self, mut text: Bytes) {
        self.queued += text.len();
        let mut kind = Data::Text;
        while text.len() > CHUNK_BYTES {
            let chunk = Frame::message(text.split_to(CHUNK_BYTES), OpCode::Data(kind), false);
            self.outgoing.push_back(Message::Frame(chunk));
            kind = Data::Continue;
        }
        self.outgoing.push_back(Message::Frame(Frame::message(text, OpCode::Data(kind), true)));
        self.unflushed = true;
    }

    /// Queues a ping.
    pub fn ping(&mut self) {
        self.outgoing.push_back(Message::Ping(Bytes::new()));
        self.unflushed = true;
    }

    pub fn has_room(&self) -> bool {
        self.queued < FLUSH_BYTES
    }

    pub fn is_unflushed(&self) -> bool {
        self.unflushed
    }

    /// Sends the queued messages; fails if the client is gone. Cancel-safe.
    pub async fn flush(&mut self) -> Result<(), ()> {
        while !self.outgoing.is_empty() {
            poll_fn(|context| self.socket.poll_ready_unpin(context)).await.map_err(drop)?;
            let Some(message) = self.outgoing.pop_front() else { break };
            self.socket.start_send_unpin(message).map_err(drop)?;
        }
        self.socket.flush().await.map_err(drop)?;
        (self.queued, self.unflushed) = (0, false);
        Ok(())
    }

    /// Sends the close frame and waits for the client's.
    pub async fn close(mut self, close_reason: CloseReason) {
        if self.socket.close(Some(close_reason.frame())).await.is_ok() {
            while let Some(Ok(_)) = self.socket.next().await {}
            // Closing with unread input resets the connection, which could lose the close frame.
            let (stream, mut waste) = (self.socket.get_mut(), [0; 4 << 10]);
            while stream.read(&mut waste).await.is_ok_and(|n| n > 0) {
                drop(stream.guard.finished());
            }
        }
    }
}

fn close_reason(error: &WireError) -> Option<CloseReason> {
    match error {
        WireError::Capacity(error) => {
            Some(CloseReason::new(CloseCode::Size, format!("BODY_TOO_LARGE: {error}")))
        }
        WireError::Utf8(_) => Some(CloseReason::new(CloseCode::Invalid, "the text is not UTF-8")),
        WireError::Protocol(error) => {
            Some(CloseReason::new(CloseCode::Protocol, error.to_string()))
        }
        WireError::Io(error) => {
            error.get_ref().and_then(|e| e.downcast_ref::<Error>()).map(CloseReason::of)
        }
        _ => None,
    }
}
