//! What many writers change in the code that all presets share.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use syncline_base::background::Background;
use syncline_base::change::{Position, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::timer;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::outbox::OwnCursor;
use syncline_protocol::merge::state::WRITERS;
use syncline_store::sqlite::{ReadConnection, SqliteStore};

use super::merging::collect::stamp_unit;
use super::state::MergeState;
use crate::database::Database;
use crate::database::preset::{Demand, WriteOrder};
use crate::database::verdict::Verdict;
use crate::options::Role;
use crate::sql::program::ClassifiedProgram;
use crate::state::Shared;
use crate::state::commit_kind::{CommitKind, not_mirror};
use crate::state::write_rules::WriteRules;
use crate::write::write_queue::WriteQueue;

/// So long the first requests wait for a writer that is starting.
const START_TIMEOUT: Duration = Duration::from_secs(2);

impl Shared {
    /// None unless this is one of many writers, or its follower.
    pub(crate) fn merge_state(&self) -> Option<&MergeState> {
        let rules: &dyn Any = &*self.write_rules;
        rules.downcast_ref()
    }
}

/// Whether the rows that such a commit has written are sent to the other writers as a transaction.
fn publishes_rows(kind: CommitKind) -> bool {
    match kind {
        CommitKind::Client | CommitKind::Replay | CommitKind::Restore => true,
        // A decision submits its own transaction.
        CommitKind::MergeDecision => false,
        CommitKind::Vacuum | CommitKind::Repair | CommitKind::Merge => false,
        // These are not admitted.
        CommitKind::Lock
        | CommitKind::LockExpiry
        | CommitKind::Spanning
        | CommitKind::Adopt
        | CommitKind::FormatSwitch
        | CommitKind::MirrorRound => false,
    }
}

impl WriteRules for MergeState {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn admit(&self, kind: CommitKind) -> Result<()> {
        let (message, hint) = match kind {
            CommitKind::Client
            | CommitKind::Vacuum
            | CommitKind::Replay
            | CommitKind::Restore
            | CommitKind::Repair
            | CommitKind::Merge
            | CommitKind::MergeDecision => return Ok(()),
            // These need one order that is final at once.
            CommitKind::Lock | CommitKind::LockExpiry | CommitKind::Spanning => (
                "locks and spanning transactions need a database with one writer",
                "use a database of the preset readers, leader, quorum or relay",
            ),
            // The commit would recreate whole tables, without the old rows that a merge compares.
            CommitKind::Adopt => (
                "one of many writers cannot adopt rows, because the others could not merge them",
                "nothing was changed; note the changed rows, undo them with `syncline verify --repair`, and write them again with SQL",
            ),
            CommitKind::FormatSwitch => (
                "many writers do not share hidden rowids",
                "give each table an INTEGER PRIMARY KEY",
            ),
            CommitKind::MirrorRound => return Err(not_mirror()),
        };
        Err(Error::invalid(codes::WRITERS_REFUSED, message).hint(hint))
    }

    fn stamp_unit(
        &self,
        kind: CommitKind,
        shared: &Shared,
        store: &mut SqliteStore,
    ) -> Result<Timestamp> {
        if publishes_rows(kind) {
            return stamp_unit(shared, store);
        }
        let wall = shared.now();
        if kind == CommitKind::MergeDecision {
            self.ensure_may_write(wall)?;
            self.wake.notify_one();
            return Ok(self.stamp(wall));
        }
        Ok(wall)
    }

    fn needs_savepoint(&self, kind: CommitKind) -> bool {
        publishes_rows(kind)
    }

    fn joins_rebuilds(&self) -> bool {
        true
    }

    fn tracks_reads(&self) -> bool {
        true
    }

    fn has_shared_log(&self) -> bool {
        true
    }

    /// Until a client's commit is in the outbox, only the log can give it to the other writers.
    fn reads_log_after(&self, store: &mut SqliteStore) -> Result<Option<Version>> {
        let cursor = if store.layout(WRITERS)?.is_some() { OwnCursor::load(store)? } else { None };
        Ok(Some(Version(cursor.map_or(0, |it| it.collected))))
    }

    fn has_source(&self) -> bool {
        false
    }

    fn source_lag(&self, _: Timestamp) -> Duration {
        Duration::ZERO
    }
}

/// A write has its final place once its writer has read it back from the shared log.
pub(crate) struct ManyWriters;

fn state_of(shared: &Shared) -> &MergeState {
    shared.merge_state().expect("`new_rules` has made it")
}

/// Here the level `all` means the shared log, not all followers.
fn asks_for_shared_log(database: &Database, demand: Demand) -> bool {
    database.level_of(demand) == Level::All
}

impl WriteOrder for ManyWriters {
    fn new_rules(&self) -> Box<dyn WriteRules> {
        Box::<MergeState>::default()
    }

    fn begin_leading(&self, shared: &Shared, queue: &WriteQueue) {
        state_of(shared).is_starting.send_replace(true);
        queue.task(|leader| leader.start_merging());
    }

    fn wait_until_started<'a>(&self, shared: &'a Shared) -> Option<BoxFuture<'a, ()>> {
        let state = state_of(shared);
        if !*state.is_starting.borrow() {
            return None;
        }
        Some(Box::pin(wait_for_stream(state)))
    }

    fn demand_on_followers(&self, database: &Database, demand: Demand) -> Option<Demand> {
        if !asks_for_shared_log(database, demand) {
            return Some(demand);
        }
        let has_followers =
            !database.shared().membership.state().file.record.roster.followers.is_empty();
        has_followers.then_some(Demand { level: None, ..demand })
    }

    fn wait_until_sequenced<'a>(
        &self,
        database: &'a Database,
        receipt: Position,
        demand: Demand,
    ) -> Option<BoxFuture<'a, Result<()>>> {
        if !asks_for_shared_log(database, demand) {
            return None;
        }
        let within = demand.timeout.unwrap_or(database.options().limits.busy_timeout);
        Some(Box::pin(database.wait_until_confirmed(receipt, within)))
    }

    fn level_reached(&self, database: &Database, receipt: Position) -> Option<Level> {
        let is_sequenced = receipt.version <= *state_of(database.shared()).confirmed.borrow();
        (is_sequenced && database.has_won(receipt).unwrap_or(false)).then_some(Level::All)
    }

    fn prepare_migration<'a>(
        &self,
        database: &'a Database,
        program: &'a ClassifiedProgram,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(database.prepare_migration(program))
    }

    fn wait_for_barrier<'a>(
        &self,
        database: &'a Database,
        receipt: Position,
        timeout: Option<Duration>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(database.wait_for_barrier(receipt, timeout))
    }

    /// A write that this history lacks may well be in the shared log, and must not be called undone.
    fn ensure_missing_is_undone(&self, receipt: Position) -> Result<()> {
        let message = format!(
            "{receipt} is another writer's receipt, or from before a restore or failover of this one"
        );
        Err(Error::invalid(codes::RECEIPT_FOREIGN, message)
            .hint("send the receipt to the writer that issued it, or check for the rows"))
    }

    /// A copy comes without the log, so all clients' commits must be in the outbox first.
    fn snapshot_for_peer(&self, database: &Database) -> Result<ReadConnection> {
        if database.role() != Role::Writer {
            return database.shared().serving.snapshot();
        }
        let task = database.write_queue()?.deferred_task(|leader| {
            leader.merging(|_, _| Ok(()))?;
            leader.shared().serving.snapshot()
        });
        task.wait()
    }

    fn start_source(&self, _: &Arc<Shared>, _: &WriteQueue) -> Result<Option<Background>> {
        Ok(None)
    }

    fn catch_up_with_source<'a>(
        &self,
        _: &'a Shared,
        _: Duration,
    ) -> Option<BoxFuture<'a, Result<()>>> {
        None
    }

    fn stop_application<'a>(&self, _: &'a Shared) -> Option<BoxFuture<'a, Box<dyn Send>>> {
        None
    }

    fn ensure_source_exists(&self, _: &Shared) -> Result<()> {
        Ok(())
    }

    fn take_over_source(&self, _: &Shared) -> Result<()> {
        Ok(())
    }

    fn judge_source(&self, _: &Shared, _: &mut Verdict) {}
}

/// A writer that starts first reads the stream, if that is quick. After a restore it would otherwise generate keys that
/// it has published before, and it has not compared its clock yet.
async fn wait_for_stream(merge_state: &MergeState) {
    let mut is_starting = merge_state.is_starting.subscribe();
    tokio::select! {
        _ = is_starting.wait_for(|it| !it) => {}
        () = timer(START_TIMEOUT) => {}
    }
    merge_state.is_starting.send_replace(false);
}
