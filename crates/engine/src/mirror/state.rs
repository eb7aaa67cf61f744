//! What the mirror's thread shares with the other threads of its database.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::thread::Thread;
use std::time::Duration;

use syncline_base::change::{Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::SqliteStore;
use syncline_store::sqlite::watch::{LargeUpdates, Openers, Progress, SourceStamp};
use tokio::sync::oneshot;

use super::guard::Guard;
use super::published::Published;
use crate::options::{MirrorOptions, Role};
use crate::state::commit_kind::{CommitKind, not_writers};
use crate::state::freshness::Freshness;
use crate::state::task::closing;
use crate::state::write_rules::WriteRules;
use crate::state::{Shared, lock};

/// Each of these also brings the copy up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Command {
    CatchUp,
    Recount,
    /// Also compares the indexes that the copies may compute differently.
    Finish,
    /// Accepts a file that the guard would refuse.
    KeepSource,
    /// Builds the copy anew.
    Fill,
    /// Finds out who has the source open. Any other thread could drop the mirror's locks by looking.
    Probe,
}

pub(super) struct Request {
    pub command: Command,
    /// Gets a line for each table that a recount has found to differ.
    pub reply: oneshot::Sender<Result<Vec<String>>>,
}

#[derive(Default)]
pub(super) struct MirrorView {
    pub is_open: bool,
    pub lease_error: Option<String>,
    /// What the last probe found.
    pub openers: Option<Openers>,
    /// A round has completed since this node last began to lead. The counters also cover its earlier epochs.
    pub has_read_source: bool,
    /// The bytes that were read before this node last began to lead.
    pub read_earlier: u64,
    pub rounds: u64,
    pub fills: u64,
    pub scans: BTreeMap<&'static str, u64>,
    pub busy: Duration,
    pub wal_bytes: u64,
    /// The part of them that waits for a checkpoint.
    pub wal_backlog: u64,
    /// Names with reasons.
    pub inexact: Vec<(String, String)>,
    pub excluded: Vec<String>,
    /// By table.
    pub large_values: Vec<(String, LargeUpdates)>,
    /// Why the last round failed.
    pub problem: Option<Error>,
    /// What the last recount found.
    pub differences: Vec<String>,
    /// The command of `run` has had time to create its tables, and the file has none.
    pub lacks_tables: bool,
    /// What happened when the command of `run` replaced its file by one that lacks most rows, and the next step.
    pub lost_rows: Option<(String, String)>,
}

#[derive(Default)]
pub(super) struct MirrorState {
    pub view: Mutex<MirrorView>,
    /// None while no thread would answer them.
    pub requests: Mutex<Option<Vec<Request>>>,
    /// The thread that answers them.
    pub thread: Mutex<Option<Thread>>,
    pub published: Published,
    /// The working copy with its thread. Its type stands above this module.
    pub attached: Mutex<Option<Box<dyn Any + Send>>>,
    /// When the copy last equalled the source.
    pub freshness: Freshness,
    pub progress: Arc<Progress>,
    pub guard: Mutex<Guard>,
    /// The source as it was last seen after the mirror's thread had ended.
    pub former_source: Mutex<Option<SourceStamp>>,
    /// The source was written to since then.
    pub has_stray_writes: AtomicBool,
}

pub(super) fn options_of(shared: &Shared) -> &MirrorOptions {
    shared.options.replication.mirror.as_ref().expect("the database has a source")
}

impl MirrorState {
    pub fn of(shared: &Shared) -> &MirrorState {
        let rules: &dyn Any = &*shared.write_rules;
        rules.downcast_ref().expect("the database has a source")
    }

    /// None unless this node mirrors a source now. A follower keeps its source for a promotion.
    pub fn if_leading(shared: &Shared) -> Option<&MirrorState> {
        let mirrors = shared.write_rules.has_source() && shared.role() == Role::Writer;
        mirrors.then(|| MirrorState::of(shared)).filter(|state| !state.is_detached())
    }

    /// Whether the file is a working copy that nothing reads now. The copy then lacks nothing.
    pub fn is_detached(&self) -> bool {
        self.published.is_on() && lock(&self.requests).is_none()
    }

    pub async fn ask(&self, command: Command) -> Result<Vec<String>> {
        let (reply, answer) = oneshot::channel();
        match lock(&self.requests).as_mut() {
            Some(requests) => {
                // During a long round, only the callers that still wait take up room.
                requests.retain(|request| !request.reply.is_closed());
                requests.push(Request { command, reply });
            }
            None => return Err(closing()),
        }
        lock(&self.thread).iter().for_each(Thread::unpark);
        answer.await.map_err(|_| closing())?
    }
}

impl WriteRules for MirrorState {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn admit(&self, kind: CommitKind) -> Result<()> {
        let (message, hint) = match kind {
            CommitKind::MirrorRound | CommitKind::Repair | CommitKind::FormatSwitch => {
                return Ok(());
            }
            CommitKind::Restore if self.published.is_on() => return Ok(()),
            CommitKind::Client
            | CommitKind::Vacuum
            | CommitKind::Lock
            | CommitKind::LockExpiry
            | CommitKind::Spanning
            | CommitKind::Replay
            | CommitKind::Restore => (
                "this database is the mirror of an application's file, so it is read-only",
                "write through the application",
            ),
            CommitKind::Adopt => (
                "a mirror cannot adopt the rows of its copy, because the copy must match the source",
                "`syncline verify --repair` rebuilds the copy from the source",
            ),
            CommitKind::Merge | CommitKind::MergeDecision => return Err(not_writers()),
        };
        Err(Error::invalid(codes::MIRROR_READ_ONLY, message).hint(hint))
    }

    fn reads_log_after(&self, _: &mut SqliteStore) -> Result<Option<Version>> {
        Ok(None)
    }

    fn has_source(&self) -> bool {
        true
    }

    fn source_lag(&self, now: Timestamp) -> Duration {
        if self.is_detached() { Duration::ZERO } else { self.freshness.age(now) }
    }

    fn stamp_unit(&self, _: CommitKind, shared: &Shared, _: &mut SqliteStore) -> Result<Timestamp> {
        Ok(shared.now())
    }

    fn needs_savepoint(&self, _: CommitKind) -> bool {
        false
    }

    fn joins_rebuilds(&self) -> bool {
        false
    }

    fn tracks_reads(&self) -> bool {
        false
    }

    fn has_shared_log(&self) -> bool {
        false
    }
}
