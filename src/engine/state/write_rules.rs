//! What a preset demands of each transaction. The writer's thread and the read pool follow these rules.

use std::any::Any;
use std::time::Duration;

use super::Shared;
use crate::change::Timestamp;
use crate::error::Result;
use crate::store::sqlite::SqliteStore;

/// [`OneWriter`], `writers::MergeState` or `mirror::MirrorState`. The last two also hold their preset's state.
pub(crate) trait WriteRules: Any + Send + Sync {
    /// Prepares a client's open unit for its commit, and returns its time. After an error the unit must be undone.
    fn stamp_unit(&self, shared: &Shared, _store: &mut SqliteStore) -> Result<Timestamp> {
        Ok(shared.now())
    }

    /// Whether [`stamp_unit`](Self::stamp_unit) may undo a unit that changes the schema, which then needs a savepoint.
    fn needs_savepoints(&self) -> bool {
        false
    }

    /// Whether the statements that rebuild a table run as one transaction, even if the client has begun none.
    fn joins_rebuilds(&self) -> bool {
        false
    }

    /// Whether a transaction that has only read so far notes which tables it has read.
    fn tracks_reads(&self) -> bool {
        false
    }

    /// Whether locks and spanning transactions are possible. They rest on one order that is final at once.
    fn allows_coordination(&self) -> bool {
        true
    }

    /// Whether the commits of this database also lie in a log that others share, from which a leader gets back what
    /// its own disk has lost. Leaders of unrelated histories are then no rivals.
    fn has_shared_log(&self) -> bool {
        false
    }

    /// Whether a leader's commits come from a database that an application writes.
    fn has_source(&self) -> bool {
        false
    }

    /// How far a leader may be behind that database.
    fn source_lag(&self, _now: Timestamp) -> Duration {
        Duration::ZERO
    }

    /// Fails if clients and operators may not write at all.
    fn ensure_writable(&self) -> Result<()> {
        Ok(())
    }

    /// Whether another writer may still run release 0.2.0.
    fn has_older_writers(&self) -> bool {
        false
    }
}

/// The rules of all presets but `writers` and `mirror`.
pub(crate) struct OneWriter;

impl WriteRules for OneWriter {}
