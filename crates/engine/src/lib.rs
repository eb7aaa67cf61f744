//! One node's databases. Each preset is a folder, above the folders that all presets use.
//!
//! A folder names only those below it (`tests/integration/project/layers.rs` checks that):
//!
//! ```text
//!            cluster               `quorum`: the manager, elections, and all databases of a node
//!          application             `syncline run`, and its gate
//!       roles     inspect          put the presets together: opening and changing roles; health and status
//!          local_only              which acknowledged writes exist only here; a clean stop
//!        backup    held            under every preset: the leader's side of backups and restores; held entries
//!   relay   writers   mirror       `relay`; `writers`; `mirror`
//! readers   leader   coordination  `readers`; `leader`, on which the four above build; locks, spanning transactions
//! ───────────────────────────────
//!            database              the handle: sessions, waiting for followers, history; the look-up by name
//!     read    write   follow       the read pool; group commit; polling an upstream
//!            replica               one copy for every role: catch up, rebuild, hold, recount, trim
//!             state                what a database's threads share
//!         sql     options          programs and sessions; what a database is opened with
//! ```
//!
//! The folders below the line do not ask which preset runs. They call these traits:
//!
//! | trait | decides |
//! | --- | --- |
//! | `write::leader::Leader` | whether this node may write, and how a commit becomes durable |
//! | `follow::follower::Upstream` | where a follower gets its commits |
//! | `database::preset::Election` | when a write is on enough nodes, by `protocol::acknowledge::decision` |
//! | `database::preset::WriteOrder`, `state::write_rules::WriteRules` | what many writers add to a write; what a mirror has in its place |
//!
//! # Threads and tasks
//!
//! SQLite runs on threads of its own, but for statements of under a millisecond. Threads' names begin with `syncline-`.
//!
//! | thread | runs at | does | starts in |
//! | --- | --- | --- | --- |
//! | `writer-NAME` | a leader | all writes, in groups; owns the replica | `write/write_queue.rs` |
//! | `follower-NAME` | a follower | polls the upstream and applies; owns the replica | `follow/thread.rs` |
//! | `reader` | every node | reads, up to `read_connections` at once | `read/pool.rs` |
//! | `recount` | every node | recounts the stored rows | `write/recounter.rs`, `follow/follower.rs` |
//! | `checkpointer` | the writer of `readers` | checkpoints, the mark, trimming | `readers/checkpointer.rs` |
//! | `checkpoint` | a copy in the data directory | one checkpoint, then it ends | `syncline_store::sqlite::checkpoint` |
//! | `liaison` | a node outside a cluster | looks for a later leader; acks past a chain | `leader/threads.rs` |
//! | `push` | a node with `push_to` | answers a follower that cannot dial | `leader/threads.rs` |
//! | `introduce` | a node with a queue and a token | learns the addresses that it may dial | `leader/introductions.rs` |
//! | `forward`, `reports` | a node of a relay | publishes the log; reads or sends reports | `relay/threads.rs` |
//! | `collect`, `publish`, `merge` | one of many writers | fills, sends and reads the shared log | `writers/mod.rs` |
//! | `mirror` | a mirror | watches the application's file, and starts rounds | `mirror/thread.rs` |
//! | `backup`, `snapshot`, `scan` | a leader with a backup | stores new commits; takes snapshots, merges and expires; looks for damage | `backup/thread.rs`, `syncline_backup`, `backup/scan.rs` |
//! | `uplink` | a single `run` with a published port | stores the commits for which answers wait | `backup/uplink.rs` |
//! | `idle` | a cluster's node, once | lets idle databases sleep | `cluster/node.rs` |
//!
//! | task | runs at | does | starts in |
//! | --- | --- | --- | --- |
//! | the supervisor, and a candidacy for each database | a cluster's node, once | holds elections | `cluster/node.rs`, `cluster/supervisor.rs` |
//! | the voter, the record of its settings, and a heartbeat to each node | a cluster's node, once | keeps the manager | `cluster/node.rs`, `cluster/manager/presence.rs` |
//! | the tender, the mover, and the adoption of copies | a cluster's node, once | opens, closes and moves placed copies | `cluster/placed/mod.rs` |
//! | a watch for each sleeping follower | a cluster's node | wakes it | `cluster/sleep.rs` |
//! | recovery | a server, once | finishes prepared transactions | `coordination/spanning/recover.rs` |
//!
//! A promotion hands the replica from the follower's thread to a writer's, and a demotion hands it back.

mod application;
mod backup;
pub mod cluster;
mod coordination;
mod database;
mod follow;
mod held;
mod inspect;
mod leader;
mod local_only;
mod mirror;
mod options;
mod read;
mod readers;
mod relay;
mod replica;
mod roles;
mod sql;
mod state;
mod write;
mod writers;

pub use application::{Application, Gate, Launch, back_up_file};
pub use backup::shutdown::flush_backups;
pub use backup::status::BackupStatus;
pub use cluster::{
    Cluster, ClusterDatabase, ClusterMember, ClusterNode, ClusterOptions, ClusterStatus,
    DatabaseEntry, PlacedSummary,
};
pub use cluster::{ClusterApplication, Lead};
pub use cluster::{
    ClusterCommand, ClusterReport, CreateRequest, FillSource, ListQuery, LocalCopies, Placed,
    PlacedHandle, PlacedOptions, RecoveryPlan, StrandedDatabase,
};
pub use cluster::{ListedToken, TokenId, TokenList};
pub use coordination::locks::{Lock, LockOutcome};
pub use coordination::spanning::{Coordinator, TransactionPart};
pub use coordination::spanning::{Phase, PhaseRequest, Requester, ensure_awaits};
pub use database::compact::Compaction;
pub use database::history::SnapshotItem;
pub use database::lookup::{Databases, Location, PlacedFinder, RemoteCopy, WantedCopy};
pub use database::metrics_snapshot::{MetricsSnapshot, ResourceUsage};
pub use database::session::Resumption;
pub use database::session::{RequestOptions, Session};
pub use database::verdict::{Finding, Grade, Verdict};
pub use database::verify::VerifyMode;
pub use database::{Database, Keep};
pub use held::bulk::BulkReport;
pub use held::commands::ReplayRequest;
pub use held::list::ListedEntry;
pub use held::overwritten::PreviewHash;
pub use held::replay::SuppliedValues;
pub use held::rows::HeldRow;
pub use held::submission::{Operator, Submission};
pub use inspect::peers::{CopyFacts, KnownPeer};
pub use inspect::status::{PreparedTransaction, Status};
pub use leader::status::{FollowerStatus, ReplicationStatus};
pub use local_only::stop::{finish_writes, publish_last_writes};
pub use mirror::published::ApplicationStatus;
pub use mirror::status::{InexactObject, LargeValues, MirrorStatus};
pub use options::{
    BackingPlace, BackupOptions, DatabaseOptions, FormatUpgrade, FullMode, Limits, MirrorOptions,
    OnRestore, OnTimeout, Replication, RestoreSource, Role, Ship, TransactionMode, WorkingCopy,
    WritersOptions, leader_wait,
};
pub use read::handle::ReadHandle;
pub use read::pool::READ_FILES;
pub use read::row_stream::Sink;
pub use read::slots::OpenTransactions;
pub use relay::backing_origin::backing_log;
pub use relay::forwarder::{LogForwarder, ReportReader};
pub use relay::heartbeat::Heartbeat;
pub use relay::origin::{LogOrigin, NodeOrigin};
pub use relay::status::{DestinationStatus, QueueStatus};
pub use roles::admits;
pub use sql::fence::{Fence, LockToken};
pub use sql::lost::{Assumed, begins_again, is_open_after, only_nests, session_lost};
pub use sql::program::{Condition, Outcome, Program, Step, StepOutcome};
pub use sql::read_options::{ReadOptions, duration};
pub use sql::rights::{Caller, Rights};
pub use sql::stream_state::StreamState;
pub use state::commit_kind::CommitKind;
pub use state::commit_times::Times;
pub use state::health::State;
pub use state::registry::ReaderStatus;
pub use state::subscriber::Subscriber;
pub use state::task::{Presence, client_gone, no_thread};
pub use syncline_protocol::acknowledge::receipt::ReceiptState;
pub use syncline_store::sqlite::{
    Arguments, Description, ResultColumn, Row, Statement, StatementResult,
};
pub use write::replay::Recheck;
pub use writers::confirmation::Confirmation;
pub use writers::conflicts::{Conflict, ConflictVersion, Resolution};
pub use writers::status::{WriterStatus, WritersStatus};
