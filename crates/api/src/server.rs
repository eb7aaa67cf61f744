//! Building the server, and shutting it down.
//!
//! ```text
//! Serving ──shutdown──▶ Draining ──all answered, or `drain` is over──▶ Ended
//!            listeners close; streams of changes end;          streams are dropped:
//!            accepted requests are answered                    their transactions roll back
//! ```

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use hyper::header::HeaderValue;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Peers;
use syncline_engine::{
    Cluster, Coordinator, Database, Databases, PlacedHandle, flush_backups, publish_last_writes,
};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, watch};

use super::accept::accept;
use super::admin::history::Histories;
use super::auth::audit::Audit;
use super::auth::guard::{Logins, RequestGuard};
use super::budget::Budget;
use super::feed::FeedPermits;
use super::forward::Forwarder;
use super::gateway::Gateway;
use super::hrana::Streams;
use super::http::connection::{Connections, ServerStage};
use super::http::limits::HttpLimits;
use super::http::routes::Listener;
use super::http::tls::Tls;
use super::metrics;
use super::names::check_name;
use super::node::Node;
use super::publish::Proxy;

/// Snapshots that are sent at a time: each holds a read transaction.
const SNAPSHOTS: usize = 4;

/// Everything a node serves over HTTP.
pub struct Server {
    node: String,
    advertise: String,
    behind_proxy: bool,
    data_dir: Option<std::path::PathBuf>,
    databases: HashMap<String, Database>,
    default: Option<String>,
    is_default_implied: bool,
    limits: HttpLimits,
    hosts: Vec<String>,
    origins: Vec<String>,
    opening: bool,
    hosts_queues: bool,
    gateway: Option<Gateway>,
    tls: Option<Tls>,
    logins: Logins,
    peers: Peers,
    peer_listener: Option<TcpListener>,
    cluster: Option<Cluster>,
    proxy: Option<Proxy>,
    placed: PlacedHandle,
    audit: Audit,
}

impl Server {
    /// A server of the node `node`, which others reach at `advertise` (`http(s)://host:port`).
    pub fn new(node: impl Into<String>, advertise: impl Into<String>) -> Self {
        Server {
            node: node.into(),
            advertise: advertise.into(),
            behind_proxy: false,
            data_dir: None,
            databases: HashMap::new(),
            default: None,
            is_default_implied: false,
            limits: HttpLimits::default(),
            hosts: Vec::new(),
            origins: Vec::new(),
            opening: false,
            hosts_queues: true,
            gateway: None,
            tls: None,
            logins: Logins::None,
            peers: Peers::default(),
            peer_listener: None,
            cluster: None,
            proxy: None,
            placed: PlacedHandle::default(),
            audit: Audit::default(),
        }
    }

    /// Where others reach it.
    pub fn advertised(&self) -> &str {
        &self.advertise
    }

    /// Serves only liveness and "not ready", for the time while the databases are being opened. Each response closes
    /// its connection, so that no client stays connected to this server.
    pub fn opening(mut self) -> Self {
        self.opening = true;
        self
    }

    /// Serves `database` under its name.
    pub fn database(mut self, database: Database) -> Result<Self> {
        let name = database.options().name.clone();
        check_name(&name)?;
        match self.databases.insert(name.clone(), database) {
            None => Ok(self),
            Some(_) => Err(Error::invalid(
                codes::DATABASE_TWICE,
                format!("two databases are called {name:?}"),
            )),
        }
    }

    /// Serves the database `name` at the root too.
    pub fn default_database(mut self, name: impl Into<String>) -> Self {
        self.default = Some(name.into());
        self
    }

    /// Says whether the default database is one that nobody has chosen. Then SQL must name it while placed databases exist.
    pub fn default_is_implied(mut self, is_implied: bool) -> Self {
        self.is_default_implied = is_implied;
        self
    }

    /// Other limits than the default ones.
    pub fn limits(mut self, limits: HttpLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Whether other nodes may keep their queues here. By default they may.
    pub fn host_queues(mut self, is_allowed: bool) -> Self {
        self.hosts_queues = is_allowed;
        self
    }

    /// Serves an endpoint to `diff` and `sync`.
    pub fn gateway(mut self, gateway: Gateway) -> Self {
        self.gateway = Some(gateway);
        self
    }

    /// Terminates TLS on both listeners.
    pub fn tls(mut self, tls: Option<Tls>) -> Self {
        self.tls = tls;
        self
    }

    /// Says that a proxy in front may terminate TLS. Its clients are not sent to a plain or a loopback address.
    pub fn behind_proxy(mut self, behind_proxy: bool) -> Self {
        self.behind_proxy = behind_proxy;
        self
    }

    /// Names the folder whose disk the node reports. The default is that of one of its databases.
    pub fn data_dir(mut self, data_dir: &std::path::Path) -> Self {
        self.data_dir = Some(data_dir.into());
        self
    }

    /// Sets how callers authenticate.
    pub fn logins(mut self, logins: Logins) -> Self {
        self.logins = logins;
        self
    }

    /// Sets the credentials and trust roots for connections to other nodes.
    pub fn peers(mut self, peers: Peers) -> Self {
        self.peers = peers;
        self
    }

    /// Also answers other nodes on this listener, and nothing else there.
    pub fn peer_listener(mut self, listener: Option<TcpListener>) -> Self {
        self.peer_listener = listener;
        self
    }

    /// Answers the other nodes of this cluster. At shutdown, the databases that this node leads are handed over first.
    pub fn cluster(mut self, cluster: Option<Cluster>) -> Self {
        self.placed = cluster.as_ref().map(PlacedHandle::of).unwrap_or_default();
        self.cluster = cluster;
        self
    }

    /// Lets other nodes reach these published ports, and is ready only while they pass requests on.
    #[doc(hidden)]
    pub fn proxy(mut self, proxy: Option<Proxy>) -> Self {
        self.proxy = proxy;
        self
    }

    /// Lets a node without a cluster have databases that are created at run time.
    pub fn placed(mut self, placed: PlacedHandle) -> Self {
        self.placed = placed;
        self
    }

    /// Sets the audit log.
    pub fn audit(mut self, audit: Audit) -> Self {
        self.audit = audit;
        self
    }

    /// Also answers to these names in `Host`.
    pub fn hosts(mut self, hosts: Vec<String>) -> Self {
        self.hosts = hosts;
        self
    }

    /// Lets in web pages of these origins.
    pub fn origins(mut self, origins: Vec<String>) -> Self {
        self.origins = origins;
        self
    }

    fn into_node(self, stage: watch::Receiver<ServerStage>, hides_rows: bool) -> Result<Node> {
        let name = HeaderValue::from_str(&self.node).map_err(|_| {
            Error::invalid(
                codes::NODE_NAME_INVALID,
                format!("a node cannot be called {:?}", self.node),
            )
            .hint("use letters, digits, `_`, `-` and `.`")
        })?;
        let default = match &self.default {
            Some(default) => {
                Some(self.databases.get(default).ok_or_else(|| unknown_default(default))?.clone())
            }
            None => None,
        };
        let budget = Budget::new(&self.limits, self.databases.len());
        let as_endpoint =
            |(name, database): (&String, _)| (name.clone(), Arc::new(Gateway::of(database)));
        let guard = RequestGuard::new(&self.advertise, &self.hosts, &self.origins)
            .accepts_site_tokens(self.gateway.is_some())
            .hides_rows(hides_rows);
        let placed = Box::new(self.placed.clone());
        let databases = Arc::new(Databases::new(self.databases.values().cloned(), Some(placed)));
        Ok(Node {
            endpoints: self.databases.iter().map(as_endpoint).collect(),
            histories: Histories::of(&self.databases),
            guard: Arc::new(
                guard.logins(self.logins, self.audit.clone()).placed(self.placed.clone()),
            ),
            advertise: self.advertise.trim_end_matches('/').to_owned(),
            addresses: Vec::new(),
            started: std::time::Instant::now(),
            data_dir: self
                .data_dir
                .or_else(|| Some(self.databases.values().next()?.options().data_dir.clone())),
            behind_proxy: self.behind_proxy,
            peers: self.peers.clone(),
            coordinator: Coordinator::start_with(databases.clone()),
            placed: self.placed,
            placed_endpoints: Default::default(),
            databases,
            default,
            is_default_implied: self.is_default_implied,
            opening: self.opening,
            connections: Connections::new(budget.sockets()),
            budget,
            streams: Arc::new(Streams::new(&self.limits)),
            uploads: Default::default(),
            pauses: Default::default(),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS)),
            feeds: FeedPermits::default(),
            forwarder: Forwarder::new(name.clone(), self.peers, self.limits.buffers.clone()),
            gateway: self.gateway.map(Arc::new),
            cluster: self.cluster,
            proxy: self.proxy,
            queues: Default::default(),
            hosts_queues: self.hosts_queues,
            audit: self.audit,
            tls: self.tls,
            name,
            limits: self.limits,
            stage,
        })
    }

    /// Serves clients on `listen` and operators on `admin` until `shutdown` resolves and what was
    /// accepted is answered. The databases stay open: closing them is the caller's.
    pub async fn serve(
        self,
        listen: TcpListener,
        admin: Option<TcpListener>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<()> {
        self.serve_on(Some(listen), admin, shutdown).await
    }

    /// Like [`serve`](Self::serve), for a node that may have no client address. If it has only an admin address and no
    /// logins, callers may only monitor it: nobody has asked it to serve rows.
    pub async fn serve_on(
        mut self,
        listen: Option<TcpListener>,
        admin: Option<TcpListener>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<()> {
        let (stage, watched) = watch::channel(ServerStage::Serving);
        let _watchdog =
            syncline_base::runtime::start_watchdog().map_err(syncline_engine::no_thread)?;
        metrics::record_metrics();
        // Every task that answers holds a sender: when all are gone, everything was answered.
        let (answering, mut answered) = mpsc::channel::<Infallible>(1);
        let (drain, peers) = (self.limits.drain, self.peer_listener.take());
        let hides_rows = listen.is_none() && peers.is_none();
        let listeners =
            [(listen, Listener::Clients), (admin, Listener::Operators), (peers, Listener::Peers)];
        let addresses = listeners.iter().filter_map(|(socket, listener)| {
            Some((*listener, socket.as_ref()?.local_addr().ok()?))
        });
        let node = self.into_node(watched, hides_rows)?;
        let node = Arc::new(Node { addresses: addresses.collect(), ..node });
        super::findings::share_with_cluster(&node);
        for (socket, listener) in listeners {
            let Some(socket) = socket else { continue };
            tokio::spawn(accept(socket, listener, node.clone(), answering.clone()));
        }
        tokio::spawn(super::cluster::audit_voters(node.clone()));
        tokio::spawn(node.clone().run_maintenance());
        drop(answering);
        tokio::select! {
            () = shutdown => {}
            () = metrics::fold() => {}
        }

        flush_backups(&node.databases.open()).await;
        if let Some(cluster) = &node.cluster {
            let _ = tokio::time::timeout(drain, cluster.hand_over_all()).await;
        }
        let open = node.databases.open();
        futures_util::future::join_all(open.iter().map(Database::drain_writes)).await;
        publish_last_writes(&open, drain).await;
        stage.send_replace(ServerStage::Draining);
        node.connections.notify_all();
        if tokio::time::timeout(drain, answered.recv()).await.is_err() {
            tracing::warn!("some requests were not answered within {drain:?} of the shutdown");
        }
        stage.send_replace(ServerStage::Ended);
        node.connections.notify_all();
        node.streams.clear();
        open.iter().for_each(|database| database.set_draining(false));
        node.gateways().iter().for_each(|gateway| gateway.clear());
        let _ = tokio::time::timeout(drain, answered.recv()).await;
        node.queues.close().await;
        Ok(())
    }
}

fn unknown_default(name: &str) -> Error {
    Error::invalid(codes::DATABASE_UNKNOWN, format!("the default database {name:?} is not served"))
}
