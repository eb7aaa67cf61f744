//! Where requests go: one start of the command at this node, or another node that leads.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use syncline_base::change::member::Contact;
use syncline_base::lock;
use syncline_base::net::Peers;
use syncline_base::net::http::HttpSocket;
use syncline_base::net::http_client::websocket;
use syncline_engine::Gate;
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::held::{Cut, HeldStream};
use super::request_body::RequestBody;
use crate::http::connection::ServerStage;

/// A server that closes an idle connection just as a request is sent leaves that request's outcome unknown.
const MAX_IDLE: Duration = Duration::from_secs(1);
/// The head of a request or a response must fit.
pub(super) const BUFFER_BYTES: usize = 128 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) enum Target {
    Application { gate: Gate, ports: Vec<u16> },
    Leader { leader: Contact, peers: Peers },
}

struct Connection {
    /// The index of the published port.
    port: usize,
    sender: SendRequest<RequestBody>,
    cut: Arc<Cut>,
}

pub(super) struct Upstream {
    target: Target,
    stage: watch::Sender<ServerStage>,
    /// Each with the time of its last use, the latest last.
    idle: Mutex<Vec<(Connection, Instant)>>,
    /// How many connections are lent, or are being opened.
    running: AtomicUsize,
    /// WebSockets and event streams, which never end by themselves.
    streams: Mutex<Vec<Weak<Cut>>>,
}

/// A connection, for as long as one request runs on it.
pub(super) struct Lent {
    pub upstream: Arc<Upstream>,
    /// None only while it is being opened.
    connection: Option<Connection>,
}

impl Upstream {
    pub fn start(target: Target) -> Arc<Upstream> {
        let upstream = Arc::new(Upstream {
            target,
            stage: watch::Sender::new(ServerStage::Serving),
            idle: Mutex::default(),
            running: AtomicUsize::new(0),
            streams: Mutex::default(),
        });
        // An idle connection occupies a server that has only one thread.
        let weak = Arc::downgrade(&upstream);
        tokio::spawn(async move {
            while weak.upgrade().inspect(|it| it.close_expired()).is_some() {
                tokio::time::sleep(MAX_IDLE / 4).await;
            }
        });
        upstream
    }

    fn close_expired(&self) {
        let mut idle = lock(&self.idle);
        let expired = idle.partition_point(|(_, since)| since.elapsed() > MAX_IDLE);
        idle.drain(..expired);
    }

    /// None for this node's own command.
    pub fn leader(&self) -> Option<&Contact> {
        match &self.target {
            Target::Application { .. } => None,
            Target::Leader { leader, .. } => Some(leader),
        }
    }

    fn is_serving(&self) -> bool {
        *self.stage.borrow() == ServerStage::Serving
    }

    pub fn is_busy(&self) -> bool {
        self.running.load(Ordering::SeqCst) > 0
    }

    /// Lends no more connections.
    pub fn drain(&self) {
        self.stage.send_replace(ServerStage::Draining);
        lock(&self.idle).clear();
        self.close_streams();
    }

    pub fn close_streams(&self) {
        lock(&self.streams).drain(..).filter_map(|it| it.upgrade()).for_each(|it| it.cut());
    }

    /// Breaks all connections. Their held bytes are lost.
    pub fn end(&self) {
        self.stage.send_replace(ServerStage::Ended);
    }

    /// Also resolves once the upstream has been dropped.
    pub fn ended(&self) -> impl Future<Output = ()> + use<> {
        let mut stage = self.stage.subscribe();
        async move { drop(stage.wait_for(|stage| *stage == ServerStage::Ended).await) }
    }

    /// Fails with the reason. Nothing was sent then.
    pub async fn lend(self: Arc<Self>, port: usize) -> Result<Lent, String> {
        // Counted before the look at the stage, so that a drain misses no request.
        self.running.fetch_add(1, Ordering::SeqCst);
        let mut lent = Lent { upstream: self, connection: None };
        if !lent.upstream.is_serving() {
            return Err("the application is stopping".into());
        }
        lent.connection = Some(match lent.upstream.take_idle(port) {
            Some(connection) => connection,
            None => {
                let opened =
                    tokio::time::timeout(CONNECT_TIMEOUT, Box::pin(lent.upstream.open(port))).await;
                opened.map_err(|_| "connecting has timed out")??
            }
        });
        Ok(lent)
    }

    fn take_idle(&self, port: usize) -> Option<Connection> {
        self.close_expired();
        let mut idle = lock(&self.idle);
        let newest = idle.iter().rposition(|(it, _)| it.port == port && it.sender.is_ready())?;
        Some(idle.remove(newest).0)
    }

    async fn open(&self, port: usize) -> Result<Connection, String> {
        let (socket, gate): (Box<dyn HttpSocket>, _) = match &self.target {
            Target::Application { gate, ports } => {
                let connected = TcpStream::connect((Ipv4Addr::LOCALHOST, ports[port])).await;
                let socket = connected
                    .map_err(|error| format!("the application's port {}: {error}", ports[port]))?;
                let _ = socket.set_nodelay(true);
                (Box::new(socket), Some(gate.clone()))
            }
            Target::Leader { leader, peers } => {
                let opened =
                    websocket::tunnel(&leader.url, &format!("/v1/cluster/tunnel/{port}"), peers)
                        .await;
                (opened.map_err(|error| format!("the leader {}: {error}", leader.name))?, None)
            }
        };
        let cut = Arc::new(Cut::default());
        let stream = TokioIo::new(HeldStream::new(socket, gate, cut.clone()));
        let handshake = http1::Builder::new().max_buf_size(BUFFER_BYTES).handshake(stream).await;
        let (sender, driver) = handshake.map_err(|error| error.to_string())?;
        let ended = self.ended();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = ended => {}
                _ = driver.with_upgrades() => {}
            }
        });
        Ok(Connection { port, sender, cut })
    }
}

impl Lent {
    fn connection(&self) -> &Connection {
        self.connection.as_ref().expect("it is open")
    }

    pub fn sender(&mut self) -> &mut SendRequest<RequestBody> {
        &mut self.connection.as_mut().expect("it is open").sender
    }

    /// Lets a drain close this connection instead of waiting for it.
    pub fn mark_as_stream(&self) {
        let mut streams = lock(&self.upstream.streams);
        if streams.len() == streams.capacity() {
            streams.retain(|it| it.strong_count() > 0);
        }
        streams.push(Arc::downgrade(&self.connection().cut));
        drop(streams);
        if !self.upstream.is_serving() {
            self.upstream.close_streams();
        }
    }

    pub fn is_cut(&self) -> bool {
        self.connection().cut.is_cut()
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take()
            && !connection.sender.is_closed()
            && !connection.cut.is_cut()
            && self.upstream.is_serving()
        {
            lock(&self.upstream.idle).push((connection, Instant::now()));
        }
        self.upstream.running.fetch_sub(1, Ordering::SeqCst);
    }
}
