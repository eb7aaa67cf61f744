//! The resolved form of each section of the configuration.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::acknowledge::Level;
use crate::api::HttpLimits;
use crate::engine::{self, BackingPlace, FullMode, OnRestore, Role, WorkingCopy};

/// This process.
#[derive(Debug, Clone)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Where it keeps its own files.
    pub data_dir: PathBuf,
    /// For clients.
    pub listen: Address,
    /// For operators.
    pub admin_listen: Address,
    /// Nobody asked for that address: a free port does, too.
    pub admin_may_move: bool,
    /// For other nodes.
    pub peer_listen: Address,
    /// How others reach `listen`, if somebody wrote it.
    pub advertise: Option<String>,
    /// Further names it answers to.
    pub hosts: Vec<String>,
    /// Origins whose pages may use it.
    pub origins: Vec<String>,
    /// Where it writes down who did what that matters.
    pub audit_log: Option<PathBuf>,
}

/// Who ends TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tls {
    /// Nobody.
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

/// Who may connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Auth {
    /// Everyone who reaches the address.
    None,
    /// Whoever has a token whose hash is in this file.
    Tokens(PathBuf),
    /// Whoever has a token that is signed so.
    Jwt {
        /// The one algorithm.
        algorithm: String,
        /// What checks it.
        key: Secret,
        /// For whom a token must be, if that is looked at.
        audience: Option<String>,
    },
}

/// A text that is never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// What one client may use.
#[derive(Debug, Clone)]
pub struct Limits {
    /// What the servers enforce.
    pub http: HttpLimits,
    /// What the engine enforces.
    pub engine: engine::Limits,
}

/// A place to listen at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// Zero: any free one.
    pub port: u16,
}

impl Address {
    /// Reads `HOST:PORT`; an IPv6 address stands in brackets.
    pub fn parse(text: &str) -> Option<Address> {
        let (host, port) = text.rsplit_once(':')?;
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = bare.unwrap_or(host);
        let plain = bare.is_some() || !host.contains(':');
        let valid = plain && !host.is_empty() && !host.contains(['/', ' ', '@']);
        valid.then_some(())?;
        Some(Address { host: host.into(), port: port.parse().ok()? })
    }

    /// Whether only this machine can reach it.
    pub fn is_loopback(&self) -> bool {
        let ip = self.host.parse::<std::net::IpAddr>();
        ip.map_or(self.host == "localhost", |ip| ip.is_loopback())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// A database under preset `readers`, as meant.
#[derive(Debug, Clone)]
pub struct Database {
    /// Its name.
    pub name: String,
    /// Whether it is the one at the root of `listen`.
    pub default: bool,
    /// What this node is to it.
    pub role: Role,
    /// The backing database.
    pub backing: BackingPlace,
    /// Where the copy that serves SQL lives.
    pub working_copy: WorkingCopy,
    /// Where a reader forwards writes, if somebody wrote it.
    pub writer: Option<String>,
    /// When "done" is said.
    pub acknowledge: Level,
    /// Under `memory`: how long a commit may wait for its sync.
    pub flush_every: Duration,
    /// How often a reader looks by itself.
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
    /// How long a silent reader holds it back.
    pub reader_expiry: Duration,
    /// How long a silent writer keeps its place.
    pub lease: Duration,
    /// Read connections.
    pub read_connections: usize,
}
