//! What a preset demands of each transaction. The writer's thread and the read pool follow these rules.

use std::any::Any;
use std::time::Duration;

use syncline_base::change::{Timestamp, Version};
use syncline_base::error::Result;
use syncline_store::sqlite::SqliteStore;

use super::Shared;
use super::commit_kind::{CommitKind, not_mirror, not_writers};

/// [`OneWriter`], `writers::MergeState` or `mirror::MirrorState`. The last two also hold their preset's state.
///
/// No method has a default, so that a new rule does not compile until every preset has answered it.
pub(crate) trait WriteRules: Any + Send + Sync {
    /// Fails if this preset never makes such a commit. Implement it as a `match` without a wildcard.
    fn admit(&self, kind: CommitKind) -> Result<()>;

    /// Prepares an admitted, open unit for its commit, and returns its time. After an error the unit must be undone.
    fn stamp_unit(
        &self,
        kind: CommitKind,
        shared: &Shared,
        store: &mut SqliteStore,
    ) -> Result<Timestamp>;

    /// Whether [`stamp_unit`](Self::stamp_unit) may undo a unit that changes the schema, which then needs a savepoint.
    fn needs_savepoint(&self, kind: CommitKind) -> bool;

    /// Whether the statements that rebuild a table run as one transaction, even if the client has begun none.
    fn joins_rebuilds(&self) -> bool;

    /// Whether a transaction that has only read so far notes which tables it has read.
    fn tracks_reads(&self) -> bool;

    /// Whether the commits of this database also lie in a log that others share, from which a leader gets back what
    /// its own disk has lost. Leaders of unrelated histories are then no rivals.
    fn has_shared_log(&self) -> bool;

    /// The version after which a leader with this copy would still read its own log, if it would. Call it between groups.
    fn reads_log_after(&self, store: &mut SqliteStore) -> Result<Option<Version>>;

    /// Whether a leader's commits come from a database that an application writes.
    fn has_source(&self) -> bool;

    /// How far a leader may be behind that database.
    fn source_lag(&self, now: Timestamp) -> Duration;
}

/// The rules of all presets but `writers` and `mirror`.
pub(crate) struct OneWriter;

impl WriteRules for OneWriter {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn admit(&self, kind: CommitKind) -> Result<()> {
        match kind {
            CommitKind::Client
            | CommitKind::Vacuum
            | CommitKind::Lock
            | CommitKind::LockExpiry
            | CommitKind::Spanning
            | CommitKind::Replay
            | CommitKind::Restore
            | CommitKind::Adopt
            | CommitKind::Repair
            | CommitKind::FormatSwitch => Ok(()),
            CommitKind::MirrorRound => Err(not_mirror()),
            CommitKind::Merge | CommitKind::MergeDecision => Err(not_writers()),
        }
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

    fn reads_log_after(&self, _: &mut SqliteStore) -> Result<Option<Version>> {
        Ok(None)
    }

    fn has_source(&self) -> bool {
        false
    }

    fn source_lag(&self, _: Timestamp) -> Duration {
        Duration::ZERO
    }
}
