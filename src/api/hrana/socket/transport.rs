//! The socket under a conversation: whole messages in, answers out in pieces.
//!
//! An answer leaves in frames of [`PIECE`] bytes: the frames' buffer keeps the size it once grew to, and there
//! may be thousands of connections. For the same reason a large message is held until the next one is read:
//! only a buffer that is still shared is given up rather than used again.

use std::collections::VecDeque;
use std::future::poll_fn;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncReadExt;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::frame::{CloseFrame, Frame};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error as WireError, Message, Utf8Bytes};

use super::meter::Meter;
use crate::api::node::Node;
use crate::buffers::Share;
use crate::error::Error;

/// Bytes of a frame of an answer.
const PIECE: usize = 32 << 10;
/// Bytes that are read at once: what an idle connection keeps.
const READ: usize = 4 << 10;
/// Bytes of a message of somebody who has not shown a token: a `hello` that does it is smaller.
const FROM_ANYBODY: usize = 16 << 10;
/// Bytes of a ping or a pong beside what it carries: its head, and the mask.
const CONTROL: usize = 6;

/// What came in.
pub(super) enum Heard {
    /// A message, and its share of the node's buffers.
    Text(Utf8Bytes, Share),
    /// A sign of life.
    Life,
    /// The end, and what to say about it; nothing, if nobody listens.
    End(Option<Farewell>),
}

/// The last thing that is said.
#[derive(Debug, Clone)]
pub(super) struct Farewell {
    /// Why, as the protocol has it.
    pub code: CloseCode,
    /// Why, in words: at most 123 bytes.
    pub reason: String,
}

impl Farewell {
    /// Says `code` and a sentence.
    pub fn new(code: CloseCode, reason: impl Into<String>) -> Farewell {
        Farewell { code, reason: reason.into() }
    }

    /// Says what went wrong.
    fn of(error: &Error) -> Farewell {
        let code = match error.code() {
            "BODY_TIMEOUT" => CloseCode::Policy,
            "BODY_TOO_LARGE" => CloseCode::Size,
            _ => CloseCode::Again,
        };
        Farewell::new(code, format!("{}: {}", error.code(), error.message()))
    }

    fn frame(mut self) -> CloseFrame {
        while self.reason.len() > 123 {
            self.reason.pop();
        }
        CloseFrame { code: self.code, reason: self.reason.into() }
    }
}

/// A WebSocket.
pub(super) struct Wire {
    socket: WebSocketStream<Meter<TokioIo<Upgraded>>>,
    outgoing: VecDeque<Message>,
    /// Something was said and may not have left.
    unflushed: bool,
    large: Option<Utf8Bytes>,
}

impl Wire {
    /// The server's end of `upgraded`.
    pub async fn new(upgraded: Upgraded, node: &Node) -> Wire {
        let limits = &node.limits;
        let config = WebSocketConfig::default()
            .read_buffer_size(READ)
            .write_buffer_size(PIECE)
            .max_message_size(Some(limits.body))
            .max_frame_size(Some(limits.body));
        let metered = Meter::new(TokioIo::new(upgraded), &node.limits.buffers, limits.body_timeout);
        let metered = metered.at_most(FROM_ANYBODY);
        let socket = WebSocketStream::from_raw_socket(metered, Role::Server, Some(config)).await;
        Wire { socket, outgoing: VecDeque::new(), unflushed: false, large: None }
    }

    /// Messages may be so large from now on: it is known who sends them.
    pub fn trust(&mut self, most: usize) {
        self.socket.get_mut().allow(most);
    }

    /// The next thing that comes in.
    pub async fn hear(&mut self) -> Heard {
        let message = poll_fn(|context| {
            let polled = self.socket.poll_next_unpin(context);
            self.large = None;
            polled
        });
        match message.await {
            Some(Ok(Message::Text(text))) => {
                let share = self.socket.get_mut().finished();
                self.large = share.is_large().then(|| text.clone());
                Heard::Text(text, share)
            }
            Some(Ok(Message::Ping(bytes) | Message::Pong(bytes))) => {
                self.socket.get_mut().aside(bytes.len() + CONTROL);
                self.unflushed = true;
                Heard::Life
            }
            Some(Ok(Message::Binary(_))) => Heard::End(Some(Farewell::new(
                CloseCode::Unsupported,
                "this protocol is of JSON texts; binary messages are another one",
            ))),
            Some(Ok(_)) | None => Heard::End(None),
            Some(Err(error)) => Heard::End(farewell(&error)),
        }
    }

    /// Will say `text`.
    pub fn say(&mut self, mut text: Bytes) {
        let mut kind = Data::Text;
        while text.len() > PIECE {
            let piece = Frame::message(text.split_to(PIECE), OpCode::Data(kind), false);
            self.outgoing.push_back(Message::Frame(piece));
            kind = Data::Continue;
        }
        self.outgoing.push_back(Message::Frame(Frame::message(text, OpCode::Data(kind), true)));
        self.unflushed = true;
    }

    /// Will ask whether anybody is there.
    pub fn ping(&mut self) {
        self.outgoing.push_back(Message::Ping(Bytes::new()));
        self.unflushed = true;
    }

    /// Whether there is something to flush.
    pub fn is_unflushed(&self) -> bool {
        self.unflushed
    }

    /// Sends what is to be said; fails if nobody listens. May be dropped on the way and called again.
    pub async fn flush(&mut self) -> Result<(), ()> {
        while !self.outgoing.is_empty() {
            poll_fn(|context| self.socket.poll_ready_unpin(context)).await.map_err(drop)?;
            let Some(message) = self.outgoing.pop_front() else { break };
            self.socket.start_send_unpin(message).map_err(drop)?;
        }
        self.socket.flush().await.map_err(drop)?;
        self.unflushed = false;
        Ok(())
    }

    /// Ends it: says `farewell` and waits until the other side says so, too.
    pub async fn close(mut self, farewell: Farewell) {
        if self.socket.close(Some(farewell.frame())).await.is_ok() {
            while let Some(Ok(_)) = self.socket.next().await {}
            // What is not read when a socket closes takes our last words with it.
            let (stream, mut waste) = (self.socket.get_mut(), [0; 4 << 10]);
            while stream.read(&mut waste).await.is_ok_and(|n| n > 0) {
                drop(stream.finished());
            }
        }
    }
}

fn farewell(error: &WireError) -> Option<Farewell> {
    match error {
        WireError::Capacity(error) => {
            Some(Farewell::new(CloseCode::Size, format!("BODY_TOO_LARGE: {error}")))
        }
        WireError::Utf8(_) => Some(Farewell::new(CloseCode::Invalid, "the text is no UTF-8")),
        WireError::Protocol(error) => Some(Farewell::new(CloseCode::Protocol, error.to_string())),
        WireError::Io(error) => {
            error.get_ref().and_then(|e| e.downcast_ref::<Error>()).map(Farewell::of)
        }
        _ => None,
    }
}
