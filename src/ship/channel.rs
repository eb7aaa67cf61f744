//! One WebSocket from a node of a cluster to another, which carries the calls of all their databases.
//!
//! ```text
//! request    id u64 │ recipient │ 0 │ payload        the recipient is a database, or a part of the node
//! cancel     id u64
//! response   id u64 │ 0 │ payload     or     id u64 │ 1 │ the error's message
//! ```
//!
//! The manager's beats keep the connection busy. If nothing arrives for a lease, it is dropped and every call on it
//! fails, so a follower may wait for news without a heartbeat of its own. The next call connects again.
//!
//! Left out: bulk data, which would delay the beats. Snapshots and long stretches of log take a `link` of their own.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, SinkExt, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::message::{LARGEST_REQUEST, LARGEST_RESPONSE, refused, unreachable};
use crate::dial::{Peers, spawn};
use crate::error::Result;
use crate::peer::websocket::{self, PeerSocket};

const PATH: &str = "/v1/cluster/channel";

/// Calls that a node works on for one connection. Each database that follows it has one open.
const MOST_CALLS: usize = 1 << 16;

type Responder = oneshot::Sender<Result<Bytes>>;

/// A request with its responder, or a cancellation. The queue of these is bounded by the callers, which all wait.
type Outgoing = (u64, Option<(Bytes, Responder)>);

/// This node's connections to the others; clones share them.
#[derive(Clone)]
pub(crate) struct Channels {
    peers: Peers,
    pub lease: Duration,
    queues: Arc<Mutex<HashMap<String, mpsc::UnboundedSender<Outgoing>>>>,
}

/// Cancels a call whose caller has stopped waiting.
struct CancelOnDrop(u64, Option<mpsc::UnboundedSender<Outgoing>>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(queue) = &self.1 {
            let _ = queue.send((self.0, None));
        }
    }
}

impl Channels {
    pub fn new(peers: Peers, lease: Duration) -> Channels {
        Channels { peers, lease, queues: Arc::default() }
    }

    pub async fn call(
        &self,
        url: &str,
        recipient: &str,
        payload: &[u8],
        within: Duration,
    ) -> Result<Bytes> {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        let (id, queue) = (CALLS.fetch_add(1, Ordering::Relaxed), self.queue(url));
        let (responder, response) = oneshot::channel();
        let request = [&id.to_be_bytes()[..], recipient.as_bytes(), &[0], payload].concat();
        let _ = queue.send((id, Some((request.into(), responder))));
        let mut cancel = CancelOnDrop(id, Some(queue));
        let response =
            timeout(within, response).await.map_err(|_| unreachable(url, "no answer in time"))?;
        cancel.1.take();
        response.map_err(|_| unreachable(url, "the connection broke or fell silent"))?
    }

    fn queue(&self, url: &str) -> mpsc::UnboundedSender<Outgoing> {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let start = || {
            let (queue, calls) = mpsc::unbounded_channel();
            spawn(connect_on_demand(url.to_owned(), self.peers.clone(), self.lease, calls));
            queue
        };
        queues.entry(url.to_owned()).or_insert_with(start).clone()
    }
}

async fn connect_on_demand(
    url: String,
    peers: Peers,
    lease: Duration,
    mut calls: mpsc::UnboundedReceiver<Outgoing>,
) {
    while let Some(first) = calls.recv().await {
        if first.1.is_none() {
            continue;
        }
        match websocket::connect(&url, PATH, &peers, LARGEST_RESPONSE, lease).await {
            Ok(socket) => exchange(&url, socket, lease, first, &mut calls).await,
            Err(why) => {
                let waiting =
                    std::iter::once(first).chain(std::iter::from_fn(|| calls.try_recv().ok()));
                for (_, responder) in waiting.filter_map(|(_, call)| call) {
                    let _ = responder.send(Err(unreachable(&url, &why)));
                }
            }
        }
    }
}

/// Runs one connection to its end. It keeps reading while it writes, so the two nodes cannot block each other.
async fn exchange(
    url: &str,
    socket: PeerSocket,
    lease: Duration,
    first: Outgoing,
    calls: &mut mpsc::UnboundedReceiver<Outgoing>,
) {
    let ((mut sink, mut stream), pending) =
        (socket.split(), Mutex::new(HashMap::<u64, Responder>::new()));
    let pending = || pending.lock().unwrap_or_else(PoisonError::into_inner);
    let send = async {
        let mut next = Some(first);
        while let Some((id, call)) = next {
            let message = match call {
                Some((request, responder)) => {
                    pending().insert(id, responder);
                    request
                }
                None => {
                    pending().remove(&id);
                    Bytes::copy_from_slice(&id.to_be_bytes())
                }
            };
            if sink.send(Message::Binary(message)).await.is_err() {
                return;
            }
            next = calls.recv().await;
        }
    };
    let receive = async {
        while let Ok(Some(Ok(message))) = timeout(lease, stream.next()).await {
            if let Message::Binary(mut response) = message
                && let (Ok(id), Ok(has_failed)) = (response.try_get_u64(), response.try_get_u8())
                && let Some(responder) = pending().remove(&id)
            {
                let _ = responder.send(match has_failed {
                    0 => Ok(response),
                    _ => Err(refused(url, String::from_utf8_lossy(&response))),
                });
            }
        }
    };
    tokio::select! {
        () = send => {}
        () = receive => {}
    }
}

/// Answers the calls on an upgraded connection, all at the same time, until it ends or is silent for `silence`.
pub(crate) async fn serve<F: Future<Output = Result<Bytes>>>(
    connection: impl AsyncRead + AsyncWrite + Unpin,
    silence: Duration,
    answer: impl Fn(String, Bytes) -> F,
) -> Option<()> {
    let mut socket = WebSocketStream::from_raw_socket(
        connection,
        Role::Server,
        Some(websocket::config(LARGEST_REQUEST)),
    )
    .await;
    let (mut running, mut cancels) = (FuturesUnordered::new(), HashMap::<u64, AbortHandle>::new());
    while running.len() < MOST_CALLS {
        tokio::select! {
            message = timeout(silence, socket.next()) => {
                let Message::Binary(mut request) = message.ok()??.ok()? else { continue };
                let id = request.try_get_u64().ok()?;
                if let Some(end) = request.iter().position(|byte| *byte == 0) {
                    let recipient = String::from_utf8_lossy(&request[..end]).into_owned();
                    let call = answer(recipient, request.slice(end + 1..));
                    let (call, cancel) = abortable(call.map(move |result| (id, result)));
                    running.push(call);
                    cancels.insert(id, cancel);
                } else if let Some(cancel) = cancels.remove(&id) {
                    cancel.abort();
                }
            }
            Some(ended) = running.next() => {
                let Ok((id, result)) = ended else { continue };
                cancels.remove(&id);
                timeout(silence, socket.send(response(id, result))).await.ok()?.ok()?;
            }
        }
    }
    None
}

fn response(id: u64, result: Result<Bytes>) -> Message {
    let has_failed = u8::from(result.is_err());
    let payload = result.unwrap_or_else(|error| error.message().to_owned().into());
    Message::binary([&id.to_be_bytes()[..], &[has_failed], &payload].concat())
}
