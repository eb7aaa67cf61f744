//! The options of a database, with every default resolved.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use syncline_base::buffers::Buffers;
use syncline_base::change::{Clock, SystemClock};
use syncline_base::max_delete::MaxDelete;
use syncline_base::net::Peers;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::Rules;
use syncline_protocol::order::placement::{PlacedId, key_of};
use syncline_store::ServerPlace;
use syncline_store::disk::{Disk, NativeDisk};
use syncline_store::disk_watch::MAX_RESERVE_BYTES;
use syncline_store::sqlite::ResultQuota;
use syncline_transport::queue::{Broker, Topic, TopicKind};

/// In the data directory: the folders of the databases that were created at run time.
pub(crate) const PLACED_FOLDER: &str = "databases";

/// A node's role for a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The one node that writes.
    Writer,
    /// A node that follows the shared backing database.
    Reader,
}

impl Role {
    /// `writer` or `reader`.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Writer => "writer",
            Role::Reader => "reader",
        }
    }
}

/// Where the backing database is.
#[derive(Debug, Clone)]
pub enum BackingPlace {
    /// A SQLite file, for the processes of one machine.
    File(PathBuf),
    /// A database on a server.
    Server(Arc<dyn ServerPlace>),
}

impl BackingPlace {
    /// The file, if it is one.
    pub fn file(&self) -> Option<&Path> {
        match self {
            BackingPlace::File(path) => Some(path),
            BackingPlace::Server(_) => None,
        }
    }
}

impl fmt::Display for BackingPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BackingPlace::File(path) => write!(f, "{}", path.display()),
            BackingPlace::Server(place) => write!(f, "{place}"),
        }
    }
}

/// Where the copy that serves SQL lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkingCopy {
    /// On disk: where the backing database is a file, a writer's is that file. Any other lies in the data
    /// directory.
    Disk,
    /// In memory, loaded from the backing database at start.
    Memory,
}

/// What to do about a restored database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnRestore {
    /// Stop writing and wait for `syncline resolve`.
    Stop,
    /// Take what was restored as the truth, in a new epoch.
    Adopt,
}

/// When a database switches to format 2, which replicates hidden rowids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FormatUpgrade {
    /// When its schema depends on them.
    #[default]
    Auto,
    /// At once.
    Now,
    /// Not yet, and its log is not compressed either. What has begun stays.
    Never,
}

/// How interactive write transactions share the writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TransactionMode {
    /// One at a time, except those that begin with `BEGIN CONCURRENT`. Once it has written, no other makes it fail.
    #[default]
    Serial,
    /// Side by side. One fails with `SQLITE_BUSY_SNAPSHOT` if an answer that it has got no longer holds.
    Concurrent,
}

/// When a full check rebuilds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FullMode {
    /// Recount and compare first; rebuild if different.
    Compare,
    /// Always rebuild.
    Always,
}

/// How a follower gets its commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Ship {
    /// As soon as the source has them.
    #[default]
    Stream,
    /// At this interval.
    Pull(Duration),
    /// As a stream, over a connection that the source dials.
    Push,
    /// From [`Replication::queue`]. Only snapshots, and what the queue lacks, come from a node.
    Queue,
}

/// What happens to a write that too few followers confirm in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OnTimeout {
    /// It fails with `OUTCOME_UNKNOWN`, which names its receipt.
    #[default]
    Unknown,
    /// It succeeds at `disk`, and so do later writes until enough followers have caught up.
    Degrade,
}

/// Replication between nodes with disks of their own.
#[derive(Debug, Clone, Default)]
pub struct Replication {
    /// The preset `leader`: [`Role::Writer`] is the leader, [`Role::Reader`] a follower, and no file is shared.
    pub own_disk: bool,
    /// The nodes to follow (`http(s)://host:port`): the first that has a way to the leader.
    pub follow: Vec<String>,
    /// How this node gets commits while it follows.
    pub ship: Ship,
    /// Followers with [`Ship::Push`], which this node dials.
    pub push_to: Vec<String>,
    /// What happens to a write that too few followers confirm in time.
    pub on_timeout: OnTimeout,
    /// When promoted, keep the former leader's acknowledge level instead of this node's own.
    pub inherit_acknowledge: bool,
    /// The preset `readers` was asked for by name, so a recorded leader becomes its writer again.
    #[doc(hidden)]
    pub returns_to_readers: bool,
    /// While this node leads, it publishes its commits to this queue.
    pub queue: Option<Arc<dyn Broker>>,
    /// An idle leader publishes a heartbeat to that queue so often. Less than a second counts as one.
    pub heartbeat: Duration,
    /// Further nodes that may get this node's token when the queue names their addresses.
    pub trusted_nodes: Vec<String>,
    /// The preset `writers`: the queue carries the transactions of all writers instead.
    pub writers: Option<WritersOptions>,
    /// The preset `mirror`: while this node leads, its commits come from an application's file. Needs `own_disk`.
    pub mirror: Option<MirrorOptions>,
}

/// The mirror of a SQLite file that another process writes.
#[derive(Debug, Clone, PartialEq)]
pub struct MirrorOptions {
    /// The file, which must be in WAL mode. Nothing else in this process may open it.
    pub source: PathBuf,
    /// The tables to leave out.
    pub exclude: Vec<String>,
    /// The least time between two rounds.
    pub every: Duration,
    /// How long the file stays open after the last other process has closed it.
    pub linger: Duration,
    /// How much of all rows the first round after opening the file may delete without an operator's decision.
    pub max_delete: MaxDelete,
}

impl MirrorOptions {
    /// The mirror of all tables of `source`, with every default.
    pub fn of(source: impl Into<PathBuf>) -> Self {
        MirrorOptions {
            source: source.into(),
            exclude: Vec::new(),
            every: Duration::from_millis(10),
            linger: Duration::from_secs(1),
            max_delete: MaxDelete::Percent(20.0),
        }
    }
}

/// One of many writers.
#[derive(Debug, Clone, Default)]
pub struct WritersOptions {
    /// Its name among them. Default: the node's; at a node that starts as a follower, that of the writer it follows.
    pub name: Option<String>,
    /// The only writer that may change the schema; none if each may.
    pub schema_writer: Option<String>,
    /// What happens to a column that two writers have written.
    pub rules: Rules,
}

/// Limits on what one client may use.
#[derive(Debug, Clone)]
pub struct Limits {
    /// A statement may run this long.
    pub statement: Duration,
    /// Bytes that a client's statement may allocate.
    pub statement_memory: usize,
    /// Schema steps and imports may run this long.
    pub schema_statement: Duration,
    /// A transaction may be idle this long.
    pub idle_transaction: Duration,
    /// … and this long while others wait for the writer.
    pub contended_idle_transaction: Duration,
    /// Whether you have chosen that time yourself, which any other value than the default implies. If not, it is only the
    /// minimum: the transaction may be idle until a second before a waiting write would time out.
    pub explicit_contended_idle: bool,
    /// A transaction may last this long.
    pub total_transaction: Duration,
    /// How long a write waits for the writer.
    pub busy_timeout: Duration,
    /// Bytes of one answer.
    pub response_bytes: usize,
    /// Rows of one answer.
    pub response_rows: usize,
    /// Memory that large results share, with each other and with whatever else the node counts there.
    pub buffers: Buffers,
    /// Bytes of one commit.
    pub commit_bytes: u64,
    /// Writes that may wait; one more is refused with `WRITER_BUSY`.
    pub queue: usize,
}

/// How long a request waits for a cluster to have a leader. That outlasts a failover whose first attempt fails.
pub fn leader_wait(lease: Duration) -> Duration {
    lease.saturating_mul(5)
}

const DEFAULT_CONTENDED_IDLE: Duration = Duration::from_secs(1);

impl Limits {
    pub(crate) fn has_explicit_contended_idle(&self) -> bool {
        self.explicit_contended_idle || self.contended_idle_transaction != DEFAULT_CONTENDED_IDLE
    }

    /// The time limit of a statement whose session has `chosen` one, or has not.
    pub(crate) fn statement_time(&self, chosen: Option<Duration>) -> Duration {
        chosen.map_or(self.statement, |time| time.min(self.schema_statement.max(self.statement)))
    }

    /// Room for the rows of one answer.
    pub(crate) fn room(&self) -> ResultQuota {
        self.room_for(usize::MAX)
    }

    /// The same, for no more than so many bytes.
    pub(crate) fn room_for(&self, bytes: usize) -> ResultQuota {
        ResultQuota::new(self.response_rows, self.response_bytes.min(bytes), &self.buffers)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            statement: Duration::from_secs(5),
            schema_statement: Duration::from_secs(600),
            idle_transaction: Duration::from_secs(10),
            contended_idle_transaction: DEFAULT_CONTENDED_IDLE,
            explicit_contended_idle: false,
            statement_memory: 1 << 30,
            total_transaction: Duration::from_secs(30),
            busy_timeout: Duration::from_secs(5),
            response_bytes: 10 << 20,
            response_rows: 100_000,
            buffers: Buffers::default(),
            commit_bytes: 4 << 30,
            queue: 10_000,
        }
    }
}

/// A continuous backup, which runs while this node leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupOptions {
    /// A folder, `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or `az://CONTAINER/PATH`.
    pub to: String,
    /// How far it may be behind.
    pub every: Duration,
    /// How long a moment can be restored.
    pub keep_for: Duration,
    /// The file with the key that encrypts it.
    pub key_file: Option<PathBuf>,
    /// Whether a database of which no copy exists starts from the backup.
    pub restore_if_empty: bool,
}

/// A backup that is only read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreSource {
    /// A folder or a bucket, written like [`BackupOptions::to`].
    pub location: String,
    /// The file with the key that decrypts it.
    pub key_file: Option<PathBuf>,
}

/// Everything a database is opened with.
#[derive(Clone)]
pub struct DatabaseOptions {
    /// Its name.
    pub name: String,
    /// The id of a database that was created at run time. Its files then have a folder of their own.
    #[doc(hidden)]
    pub placed_id: Option<u64>,
    /// The node's name.
    pub node: String,
    /// The node's data directory: marks, held things of a fenced writer, readers' disk copies.
    pub data_dir: PathBuf,
    /// Where others reach this node (`http(s)://host:port`).
    pub advertise: String,
    /// The role in which the node starts.
    pub role: Role,
    /// The backing database.
    pub backing: BackingPlace,
    /// Where the copy that serves SQL lives.
    pub working_copy: WorkingCopy,
    /// A fixed name for that copy, under which other programs may read it. Needs [`Replication::own_disk`].
    pub copy_file: Option<PathBuf>,
    /// Where a reader forwards writes; none: the live holder's advertised address.
    pub writer: Option<String>,
    /// When "done" is said.
    pub acknowledge: Level,
    /// How interactive write transactions share the writer.
    pub transactions: TransactionMode,
    /// Whether a new session enforces foreign keys.
    pub foreign_keys: bool,
    /// Whether you have chosen `foreign_keys` yourself. If not, a DROP TABLE changes rows of other
    /// tables only after the session has run `PRAGMA foreign_keys = ON`.
    pub explicit_foreign_keys: bool,
    /// Whether reads that ask for nothing are `latest` ones. Only for a member of a cluster.
    #[doc(hidden)]
    pub reads_latest: bool,
    /// Under `memory`: how long a commit may wait for its sync.
    pub flush_every: Duration,
    /// How often a reader polls the backing database when nothing wakes it.
    pub check_every: Duration,
    /// How often a copy recounts itself.
    pub full_every: Duration,
    /// Whether a full check always rebuilds.
    pub full: FullMode,
    /// What to do about a restored database.
    pub on_restore: OnRestore,
    /// When format 2 begins.
    pub format_upgrade: FormatUpgrade,
    /// How long the log is kept.
    pub log_keep_for: Duration,
    /// Whether you have chosen `log_keep_for`, although it has its default. If not, a `copy_file` keeps only the
    /// commits that somebody lacks.
    pub explicit_log_keep_for: bool,
    /// How large the log may grow.
    pub log_keep_size: u64,
    /// The bytes of tables and indexes past which growth is refused.
    pub max_size: Option<u64>,
    /// How long a reader that was not seen holds the log back.
    pub reader_expiry: Duration,
    /// How long a writer's lease lasts.
    pub lease: Duration,
    /// Take the epoch although another holder seems alive.
    pub take_over: bool,
    /// Read connections (and threads).
    pub readers: usize,
    /// A write-ahead log beyond so many bytes is checkpointed.
    pub checkpoint_at: u64,
    /// How old the mark outside the database may get; checkpoints are looked for five times as often.
    pub mark_every: Duration,
    /// Followers and whom to follow.
    pub replication: Replication,
    /// Its continuous backup.
    pub backup: Option<BackupOptions>,
    /// The backup from which the database starts if no copy of it exists.
    pub restore_from: Option<RestoreSource>,
    /// Limits on clients.
    pub limits: Limits,
    /// This node's token for other nodes, and the certificates that it trusts.
    pub peers: Peers,
    /// Files and the VFS.
    #[doc(hidden)]
    pub disk: Arc<dyn Disk>,
    /// Time.
    #[doc(hidden)]
    pub clock: Arc<dyn Clock>,
}

const DEFAULT_LOG_KEEP_FOR: Duration = Duration::from_secs(24 * 3600);

impl DatabaseOptions {
    /// Whoever may read a `copy_file` can read deleted rows in its log, so that keeps only what somebody lacks.
    pub(crate) fn keeps_short_log(&self) -> bool {
        let is_chosen = self.explicit_log_keep_for || self.log_keep_for != DEFAULT_LOG_KEEP_FOR;
        self.copy_file.is_some() && !is_chosen
    }

    pub(crate) fn compresses_log(&self) -> bool {
        self.format_upgrade != FormatUpgrade::Never
    }

    /// The bytes that the WAL of a copy in the data directory may take. The disk's reserve has the same size.
    pub(crate) fn wal_room(&self) -> u64 {
        self.checkpoint_at.clamp(8 << 20, MAX_RESERVE_BYTES)
    }

    /// A writer named `main` on the SQLite file `backing`, with every default.
    pub fn writer(backing: impl Into<PathBuf>) -> Self {
        let backing = backing.into();
        let data_dir = backing.parent().map(PathBuf::from).unwrap_or_default();
        DatabaseOptions {
            name: "main".into(),
            placed_id: None,
            node: "a".into(),
            data_dir,
            advertise: String::new(),
            role: Role::Writer,
            backing: BackingPlace::File(backing),
            working_copy: WorkingCopy::Disk,
            copy_file: None,
            writer: None,
            acknowledge: Level::Disk,
            transactions: TransactionMode::Serial,
            foreign_keys: true,
            explicit_foreign_keys: false,
            reads_latest: false,
            flush_every: Duration::from_millis(100),
            check_every: Duration::from_secs(40),
            full_every: Duration::from_secs(300),
            full: FullMode::Compare,
            on_restore: OnRestore::Stop,
            format_upgrade: FormatUpgrade::Auto,
            log_keep_for: DEFAULT_LOG_KEEP_FOR,
            explicit_log_keep_for: false,
            log_keep_size: 10 << 30,
            max_size: None,
            reader_expiry: Duration::from_secs(3600),
            lease: Duration::from_secs(10),
            take_over: false,
            readers: 4,
            checkpoint_at: 32 << 20,
            mark_every: Duration::from_secs(1),
            replication: Replication::default(),
            backup: None,
            restore_from: None,
            limits: Limits::default(),
            peers: Peers::default(),
            disk: Arc::new(NativeDisk),
            clock: Arc::new(SystemClock),
        }
    }

    /// A leader in `data_dir` that waits for one follower. Set `advertise` to where its server listens.
    pub fn leader(data_dir: impl Into<PathBuf>) -> Self {
        let replication = Replication { own_disk: true, ..Replication::default() };
        DatabaseOptions {
            replication,
            acknowledge: Level::Followers(1),
            ..DatabaseOptions::writer(data_dir.into().join("main.db"))
        }
    }

    /// A follower in `data_dir` of the node at `url`.
    pub fn follower(data_dir: impl Into<PathBuf>, url: impl Into<String>) -> Self {
        let mut options =
            DatabaseOptions { role: Role::Reader, ..DatabaseOptions::leader(data_dir) };
        options.replication.follow.push(url.into());
        options
    }

    pub(crate) fn topic(&self, kind: TopicKind) -> Topic {
        Topic {
            database: self.name.clone(),
            kind,
            node: self.node.clone(),
            keep_for: self.log_keep_for,
            peers: self.peers.clone(),
        }
    }

    /// What other nodes and the manager call it: its name, or `NAME@ID` if it was created at run time.
    #[doc(hidden)]
    pub fn key(&self) -> String {
        self.placed_id.map_or_else(|| self.name.clone(), |id| key_of(&self.name, PlacedId(id)))
    }

    /// Where its files are.
    pub(crate) fn folder(&self) -> PathBuf {
        match self.placed_id {
            Some(_) => self.data_dir.join(PLACED_FOLDER).join(self.key()),
            None => self.data_dir.clone(),
        }
    }

    /// The file `NAME.suffix` in its folder.
    #[doc(hidden)]
    pub fn data_file(&self, suffix: &str) -> PathBuf {
        self.folder().join(format!("{}.{suffix}", self.name))
    }

    /// The label `database` of its metrics. Thousands of placed databases share one, which is no name.
    pub(crate) fn metrics_label(&self) -> &str {
        if self.placed_id.is_some() { "*" } else { &self.name }
    }

    /// A reader of the SQLite file `backing` with its copy in memory, with every default.
    pub fn reader(backing: impl Into<PathBuf>, data_dir: impl Into<PathBuf>) -> Self {
        DatabaseOptions {
            role: Role::Reader,
            working_copy: WorkingCopy::Memory,
            data_dir: data_dir.into(),
            ..DatabaseOptions::writer(backing)
        }
    }
}
