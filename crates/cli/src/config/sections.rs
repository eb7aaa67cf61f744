//! The resolved form of each section of the configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use syncline_api::HttpLimits;
use syncline_engine::{self as engine, BackingPlace, FullMode, OnRestore, Role, WorkingCopy};
use syncline_protocol::acknowledge::Level;
use syncline_transport::queue::Broker;

/// The `[node]` section.
#[derive(Debug, Clone)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Where it keeps its own files.
    pub data_dir: PathBuf,
    /// For clients.
    pub listen: ListenAddress,
    /// For operators.
    pub admin_listen: ListenAddress,
    /// Whether `admin_listen` is the default, which may move to a free port when it is taken.
    pub admin_may_move: bool,
    /// For other nodes.
    pub peer_listen: ListenAddress,
    /// The URL at which others reach `listen`, if configured.
    pub advertise: Option<String>,
    /// Further accepted values of the `Host` header.
    pub hosts: Vec<String>,
    /// Origins whose pages may use it.
    pub origins: Vec<String>,
    /// The audit log file.
    pub audit_log: Option<PathBuf>,
    /// Whether it stores queues.
    pub host_queues: bool,
    /// Its rack or availability zone; empty if it has none.
    pub zone: String,
    /// Whether it may get copies of placed databases.
    pub takes_copies: bool,
}

/// The `[cluster]` section.
#[derive(Debug, Clone)]
pub struct ClusterSection {
    /// The addresses of the first voters, by name.
    pub members: BTreeMap<String, String>,
    /// A node of a running cluster, or several, separated by commas.
    pub join: Option<String>,
    /// After so long without a confirmed leader, another is chosen.
    pub lease: Duration,
    /// After so long, a silent node's placed copies go to others.
    pub replace_after: Duration,
}

/// The `[template]` section: the settings of databases that are created at run time.
#[derive(Debug, Clone)]
pub struct Template {
    /// How many there may be.
    pub limit: usize,
    /// How many nodes have each.
    pub copies: usize,
    /// When a write is acknowledged.
    pub acknowledge: Level,
    /// How interactive write transactions share the writer.
    pub transactions: engine::TransactionMode,
    /// Whether a new session enforces foreign keys.
    pub foreign_keys: bool,
    /// `latest` or `any`.
    pub read: String,
    /// Read connections.
    pub read_connections: usize,
    /// After so long without a request, its copies close.
    pub close_after: Duration,
    /// Beyond so many in use at a node, they close sooner.
    pub keep_open: usize,
    /// How long a dropped one can be brought back.
    pub keep_dropped: Duration,
    /// How long the log is kept.
    pub keep_for: Duration,
    /// How large it may grow.
    pub keep_size: u64,
    /// The bytes of tables and indexes past which growth is refused.
    pub max_size: Option<u64>,
    /// `[backup]`, if it names a place.
    pub backup: Option<engine::BackupOptions>,
}

/// Where TLS is terminated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tls {
    /// No TLS.
    Off,
    /// A proxy in front.
    External,
    /// This process, with what these files hold.
    Files {
        /// The certificate chain.
        cert: PathBuf,
        /// Its private key.
        key: PathBuf,
    },
}

/// How clients authenticate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Auth {
    /// No authentication.
    None,
    /// Tokens whose hashes are in this file.
    Tokens(PathBuf),
    /// Signed tokens.
    Jwt {
        /// The one algorithm.
        algorithm: String,
        /// The verification key.
        key: Secret,
        /// The required `aud` claim, if any.
        audience: Option<String>,
    },
}

/// A string that `Debug` hides.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// The `[limits]` section.
#[derive(Debug, Clone)]
pub struct Limits {
    /// What the servers enforce.
    pub http: HttpLimits,
    /// What the engine enforces.
    pub engine: engine::Limits,
}

/// A listen address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenAddress {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// Zero: any free one.
    pub port: u16,
}

impl ListenAddress {
    /// Reads `HOST:PORT`; an IPv6 address stands in brackets.
    pub(crate) fn parse(text: &str) -> Option<ListenAddress> {
        let (host, port) = text.rsplit_once(':')?;
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = bare.unwrap_or(host);
        let plain = bare.is_some() || !host.contains(':');
        let valid = plain && !host.is_empty() && !host.contains(['/', ' ', '@']);
        valid.then_some(())?;
        Some(ListenAddress { host: host.into(), port: port.parse().ok()? })
    }

    /// Whether only this machine can reach it.
    pub fn is_loopback(&self) -> bool {
        let ip = self.host.parse::<std::net::IpAddr>();
        ip.map_or(self.host == "localhost", |ip| ip.is_loopback())
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// A `[databases.NAME]`  section.
#[derive(Debug, Clone)]
pub struct Database {
    /// Its name.
    pub name: String,
    /// Whether it is the one at the root of `listen`.
    pub default: bool,
    /// This node's role.
    pub role: Role,
    /// The backing database.
    pub backing: BackingPlace,
    /// Where the copy that serves SQL lives.
    pub working_copy: WorkingCopy,
    /// The fixed name of that copy, if configured.
    pub copy_file: Option<PathBuf>,
    /// Where a reader forwards writes, if configured.
    pub writer: Option<String>,
    /// When a write is acknowledged.
    pub acknowledge: Level,
    /// Under `memory`: how long a commit may wait for its sync.
    pub flush_every: Duration,
    /// How often a reader polls the backing database.
    pub check_every: Duration,
    /// How often a copy recounts.
    pub full_every: Duration,
    /// Whether a full check always rebuilds.
    pub full: FullMode,
    /// What to do about a restore.
    pub on_restore: OnRestore,
    /// How long the log is kept.
    pub keep_for: Duration,
    /// How large it may grow.
    pub keep_size: u64,
    /// The bytes of tables and indexes past which growth is refused.
    pub max_size: Option<u64>,
    /// How long a silent reader holds it back.
    pub reader_expiry: Duration,
    /// The duration of the writer's lease.
    pub lease: Duration,
    /// Read connections.
    pub read_connections: usize,
    /// Whether its preset is another than `readers`.
    pub own_disk: bool,
    /// Whether a cluster chooses its leader.
    pub managed: bool,
    /// Whether its preset is `mirror`. A follower may have that without a source.
    pub mirrored: bool,
    /// Whether `preset` is more than the default.
    pub names_preset: bool,
    /// The nodes to follow.
    pub follow: Vec<String>,
    /// How a follower gets its commits.
    pub ship: engine::Ship,
    /// The followers that this node dials.
    pub push_to: Vec<String>,
    /// What happens to a write that too few followers confirm in time.
    pub on_timeout: engine::OnTimeout,
    /// Whether `acknowledge` is only the default.
    pub inherit_acknowledge: bool,
    /// Its queue.
    pub queue: Option<Arc<dyn Broker>>,
    /// How often an idle leader publishes to it.
    pub heartbeat: Duration,
    /// Further nodes whose addresses count when the queue names them.
    pub trusted_nodes: Vec<String>,
    /// `[merge]`, under the preset `writers`.
    pub writers: Option<engine::WritersOptions>,
    /// `[mirror]`, if it names a source.
    pub mirror: Option<engine::MirrorOptions>,
    /// When format 2 begins.
    pub format_upgrade: engine::FormatUpgrade,
    /// How interactive write transactions share the writer.
    pub transactions: engine::TransactionMode,
    /// Whether a new session enforces foreign keys.
    pub foreign_keys: bool,
    /// `latest` or `any`.
    pub read: String,
    /// `[backup]`, if it names a place.
    pub backup: Option<engine::BackupOptions>,
    /// `backup.restore_from`, with its key file.
    pub restore_from: Option<engine::RestoreSource>,
}
