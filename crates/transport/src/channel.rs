//! Two WebSockets from a node of a cluster to another, which carry the calls of all their databases.
//!
//! ```text
//! request    id u64 │ recipient │ 0 │ payload        the recipient is a database, or a part of the node
//! cancel     id u64
//! response   id u64 │ 0 │ payload     or     id u64 │ 1 │ the error's message
//! ```
//!
//! Fetches have a [`Lane`] of their own, so that beats and votes never wait behind commits. The manager's beats keep one
//! connection busy, and pings the other. If no byte arrives for a lease, the connection is dropped and every call on it
//! fails, so a follower may wait for news without a heartbeat of its own. The next call connects again.
//!
//! Left out: bulk data, which would delay other databases. Snapshots and large commits take a `link` of their own.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, SinkExt, StreamExt};
use syncline_base::error::Result;
use syncline_base::net::forward::outcome_unknown;
use syncline_base::net::http_client::websocket::{self, PeerSocket};
use syncline_base::net::{Peers, spawn};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::message::{LARGEST_REQUEST, LARGEST_RESPONSE, refused, unreachable};

const PATH: &str = "/v1/cluster/channel";

/// Calls that a node works on for one connection. Each database that follows it has one open.
const MOST_CALLS: usize = 1 << 16;

const PINGS_PER_LEASE: u32 = 5;

/// A connection for fetches is closed after so many pings without a call.
const IDLE_PINGS: u32 = 50;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Small messages.
    Control,
    /// Fetches, whose responses have commits.
    Data,
}

type Responder = oneshot::Sender<Result<Bytes>>;

/// A request with its responder, or a cancellation. The queue of these is bounded by the callers, which all wait.
type Outgoing = (u64, Option<(Bytes, Responder)>);

/// This node's connections to the others; clones share them.
#[derive(Clone)]
pub struct Channels {
    peers: Peers,
    pub lease: Duration,
    connections: Arc<Mutex<HashMap<(String, Lane), Connection>>>,
}

struct Connection {
    queue: mpsc::UnboundedSender<Outgoing>,
    ponged: watch::Receiver<Option<Instant>>,
}

/// The task that owns a connection.
struct Dialer {
    url: String,
    lane: Lane,
    lease: Duration,
    calls: mpsc::UnboundedReceiver<Outgoing>,
    /// When the last answered ping was sent.
    ponged: watch::Sender<Option<Instant>>,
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
        Channels { peers, lease, connections: Arc::default() }
    }

    /// Makes a call that is safe to repeat. After `PEER_UNREACHABLE`, the other node may or may not have received it.
    pub async fn call(
        &self,
        url: &str,
        lane: Lane,
        recipient: &str,
        payload: &[u8],
        within: Duration,
    ) -> Result<Bytes> {
        let answered = self.send(url, lane, recipient, payload, within).await;
        answered.map_err(|why| unreachable(url, why))?
    }

    /// Passes an operator's command on. If the command may have arrived and no response came, its outcome is unknown.
    pub async fn forward(
        &self,
        url: &str,
        recipient: &str,
        payload: &[u8],
        within: Duration,
    ) -> Result<Bytes> {
        let answered = self.send(url, Lane::Control, recipient, payload, within).await;
        answered.map_err(|why| {
            outcome_unknown(url, why).hint("`syncline cluster status` shows whether it took effect")
        })?
    }

    /// The outer error says why a call that may have been sent got no response.
    async fn send(
        &self,
        url: &str,
        lane: Lane,
        recipient: &str,
        payload: &[u8],
        within: Duration,
    ) -> Result<Result<Bytes>, &'static str> {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        let id = CALLS.fetch_add(1, Ordering::Relaxed);
        let queue = self.queue(url, lane);
        let (responder, response) = oneshot::channel();
        let request = [&id.to_be_bytes()[..], recipient.as_bytes(), &[0], payload].concat();
        let _ = queue.send((id, Some((request.into(), responder))));
        let mut cancel = CancelOnDrop(id, Some(queue));
        let response = timeout(within, response).await.map_err(|_| "no answer in time")?;
        cancel.1.take();
        response.map_err(|_| "the connection broke or fell silent")
    }

    /// Every response to a fetch that the node at `url` had sent by this moment has arrived.
    pub fn drained_at(&self, url: &str) -> Option<Instant> {
        let connections = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        *connections.get(&(url.to_owned(), Lane::Data))?.ponged.borrow()
    }

    fn queue(&self, url: &str, lane: Lane) -> mpsc::UnboundedSender<Outgoing> {
        let mut connections = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        let start = || {
            let (queue, calls) = mpsc::unbounded_channel();
            let (pongs, ponged) = watch::channel(None);
            let dialer =
                Dialer { url: url.to_owned(), lane, lease: self.lease, calls, ponged: pongs };
            spawn(dialer.connect_on_demand(self.peers.clone()));
            Connection { queue, ponged }
        };
        connections.entry((url.to_owned(), lane)).or_insert_with(start).queue.clone()
    }
}

impl Dialer {
    async fn connect_on_demand(mut self, peers: Peers) {
        while let Some(first) = self.calls.recv().await {
            if first.1.is_none() {
                continue;
            }
            match websocket::connect(&self.url, PATH, &peers, LARGEST_RESPONSE, self.lease).await {
                Ok(socket) => self.exchange(socket, first).await,
                Err(why) => {
                    let later = std::iter::from_fn(|| self.calls.try_recv().ok());
                    for (_, responder) in
                        std::iter::once(first).chain(later).filter_map(|(_, call)| call)
                    {
                        let _ = responder.send(Err(unreachable(&self.url, &why)));
                    }
                }
            }
        }
    }

    /// Runs one connection to its end. It keeps reading while it writes, so the two nodes cannot block each other.
    async fn exchange(&mut self, socket: PeerSocket, first: Outgoing) {
        let Dialer { url, lane, lease, calls, ponged } = self;
        let (mut sink, mut stream) = socket.split();
        let opened = Instant::now();
        let pending = Mutex::new(HashMap::<u64, Responder>::new());
        let pending = || pending.lock().unwrap_or_else(PoisonError::into_inner);
        let register = |(id, call): Outgoing| match call {
            Some((request, responder)) => {
                pending().insert(id, responder);
                Message::Binary(request)
            }
            None => {
                pending().remove(&id);
                Message::binary(id.to_be_bytes().to_vec())
            }
        };
        let send = async {
            let mut pings = interval(*lease / PINGS_PER_LEASE);
            pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut idle_pings = 0;
            let mut message = register(first);
            while sink.send(message).await.is_ok() {
                message = tokio::select! {
                    call = calls.recv() => {
                        let Some(call) = call else { return };
                        idle_pings = 0;
                        register(call)
                    }
                    _ = pings.tick(), if *lane == Lane::Data => {
                        idle_pings += u32::from(pending().is_empty());
                        if idle_pings > IDLE_PINGS {
                            return;
                        }
                        let sent = opened.elapsed().as_micros() as u64;
                        Message::Ping(sent.to_be_bytes().to_vec().into())
                    }
                };
            }
        };
        let receive = async {
            while let Some(Ok(message)) = stream.next().await {
                if let Message::Pong(payload) = &message
                    && let Ok(sent) = payload.clone().try_get_u64()
                {
                    ponged.send_replace(Some(
                        opened + Duration::from_micros(sent).min(opened.elapsed()),
                    ));
                } else if let Message::Binary(mut response) = message
                    && let (Ok(id), Ok(has_failed)) =
                        (response.try_get_u64(), response.try_get_u8())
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
}

/// Answers the calls on an upgraded connection, all at the same time, until it ends or is silent for `silence`.
pub async fn serve<F: Future<Output = Result<Bytes>>>(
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
                // The server's write timeout ends this if the other node takes nothing.
                socket.send(response(id, result)).await.ok()?;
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

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use syncline_base::codes;

    /// The node receives a command and stops before it responds. A second command cannot reach it.
    #[tokio::test]
    async fn a_command_has_an_unknown_outcome_only_if_it_may_have_arrived() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            tokio_tungstenite::accept_async(stream).await.unwrap().next().await;
            while listener.accept().await.is_ok() {}
        });
        let limit = Duration::from_secs(60);
        let channels = Channels::new(Peers::default(), limit);
        for code in [codes::OUTCOME_UNKNOWN, codes::PEER_UNREACHABLE] {
            let error = channels.forward(&url, "/node", b"promote", limit).await.unwrap_err();
            assert_eq!(error.code(), code);
        }
    }
}
