//! Where the presets differ, as the shared code sees it. `roles` puts a [`Preset`] together when a database opens.
//!
//! | preset | [`Election`] | [`WriteOrder`] | upstream |
//! | --- | --- | --- | --- |
//! | `readers`, `leader` | `leader::ByHand` | [`OneWriter`] | a node |
//! | `quorum` | `cluster::ByManager` | [`OneWriter`] | a node |
//! | `relay` | `leader::ByHand` | [`OneWriter`] | a queue |
//! | `writers` | either | `writers::ManyWriters` | a node |
//! | `mirror` | either | `mirror::BySource` | a node or a queue |
//!
//! A reader of a backing database has that as its upstream. A database can change between `readers` and `leader` while
//! it runs, so whether its disk is its own is part of its state.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use syncline_base::background::Background;
use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::decision::{Decision, Evidence};
use syncline_store::sqlite::ReadConnection;

use super::Database;
use super::verdict::Verdict;
use crate::follow::follower::Upstream;
use crate::sql::program::ClassifiedProgram;
use crate::state::Shared;
use crate::state::membership::MemberState;
use crate::state::write_rules::{OneWriter, WriteRules};
use crate::write::write_queue::WriteQueue;

#[derive(Clone, Copy)]
pub(crate) struct Preset {
    pub election: &'static dyn Election,
    pub order: &'static dyn WriteOrder,
    /// Where a follower with a disk of its own gets its commits.
    pub upstream: fn(&Arc<Shared>) -> Box<dyn Upstream>,
}

/// What a client asks of the followers.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    /// None for the database's level, which alone may degrade.
    pub level: Option<Level>,
    /// Without one, the client waits for as long as the followers make progress.
    pub timeout: Option<Duration>,
}

/// A client that waits for followers, and what they have acknowledged so far.
pub(crate) struct AckWait<'a> {
    pub evidence: Evidence<'a>,
    /// Its answer wrote nothing, so only this leader's own followers can vouch for it.
    pub is_read: bool,
    pub demand: Demand,
    /// The level that it asks for, or else the database's.
    pub level: Level,
    pub may_degrade: bool,
}

/// Who chooses the leader. That also decides when a write is on enough nodes.
pub(crate) trait Election: Sync {
    /// Whether it fixes the members of an epoch, without which there is no majority.
    fn has_quorum(&self) -> bool;

    /// Whether a write at this level waits for [`decide`](Self::decide) after its own fsync.
    fn must_wait(&self, level: Level) -> bool;

    /// Is this write on enough nodes?
    fn decide(&self, shared: &Shared, state: &MemberState, wait: &AckWait<'_>) -> Decision;

    /// Whether requests must wait, because this leader may have been replaced.
    fn holds_requests_back(&self, shared: &Shared) -> bool;

    /// False while this copy follows an epoch that is only being tried: what it has undone for that may come back.
    fn is_history_final(&self, shared: &Shared) -> bool;

    /// Whether an idle leader may give up its threads.
    fn lets_sleep(&self) -> bool;

    /// Adds what it knows to be wrong.
    fn judge(&self, state: &MemberState, verdict: &mut Verdict);
}

/// When a write has its final place. No method has a default, so that no preset inherits an answer unnoticed.
pub(crate) trait WriteOrder: Sync {
    fn new_rules(&self) -> Box<dyn WriteRules>;

    /// Called before a new leader's first client.
    fn begin_leading(&self, shared: &Shared, queue: &WriteQueue);

    /// Starts the thread that reads an application's database, for as long as this node leads.
    fn start_source(&self, shared: &Arc<Shared>, queue: &WriteQueue) -> Result<Option<Background>>;

    /// Resolves once the copy has all that the application has committed by now.
    fn catch_up_with_source<'a>(
        &self,
        shared: &'a Shared,
        within: Duration,
    ) -> Option<BoxFuture<'a, Result<()>>>;

    /// Stops an application that this process runs behind a published port. None starts until the result is dropped.
    fn stop_application<'a>(&self, shared: &'a Shared) -> Option<BoxFuture<'a, Box<dyn Send>>>;

    /// Fails if this follower could not read an application's database as the leader.
    fn ensure_source_exists(&self, shared: &Shared) -> Result<()>;

    /// Called before a follower leads.
    fn take_over_source(&self, shared: &Shared) -> Result<()>;

    /// Adds what is wrong with the application's database.
    fn judge_source(&self, shared: &Shared, verdict: &mut Verdict);

    /// What a request waits for before it is admitted.
    fn wait_until_started<'a>(&self, shared: &'a Shared) -> Option<BoxFuture<'a, ()>>;

    /// The part of a client's demand that followers meet.
    fn demand_on_followers(&self, database: &Database, demand: Demand) -> Option<Demand>;

    /// The rest of that demand.
    fn wait_until_sequenced<'a>(
        &self,
        database: &'a Database,
        receipt: Position,
        demand: Demand,
    ) -> Option<BoxFuture<'a, Result<()>>>;

    /// The level that a write has reached in another way than through followers.
    fn level_reached(&self, database: &Database, receipt: Position) -> Option<Level>;

    /// Called before a program that changes the schema. Resolves to whether its commit is a barrier.
    fn prepare_migration<'a>(
        &self,
        database: &'a Database,
        program: &'a ClassifiedProgram,
    ) -> BoxFuture<'a, Result<bool>>;

    /// Resolves once a barrier has its final place, and fails if it has lost it.
    fn wait_for_barrier<'a>(
        &self,
        database: &'a Database,
        receipt: Position,
        timeout: Option<Duration>,
    ) -> BoxFuture<'a, Result<()>>;

    /// For a receipt that this history lacks: fails if the write may stand nevertheless.
    fn ensure_missing_is_undone(&self, receipt: Position) -> Result<()>;

    /// The state that another node gets as its copy. Blocks on storage.
    fn snapshot_for_peer(&self, database: &Database) -> Result<ReadConnection>;
}

/// With one writer, the commit itself gives a write its final place.
impl WriteOrder for OneWriter {
    fn new_rules(&self) -> Box<dyn WriteRules> {
        Box::new(OneWriter)
    }

    fn begin_leading(&self, _: &Shared, _: &WriteQueue) {}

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

    fn wait_until_started<'a>(&self, _: &'a Shared) -> Option<BoxFuture<'a, ()>> {
        None
    }

    fn demand_on_followers(&self, _: &Database, demand: Demand) -> Option<Demand> {
        Some(demand)
    }

    fn wait_until_sequenced<'a>(
        &self,
        _: &'a Database,
        _: Position,
        _: Demand,
    ) -> Option<BoxFuture<'a, Result<()>>> {
        None
    }

    fn level_reached(&self, _: &Database, _: Position) -> Option<Level> {
        None
    }

    fn prepare_migration<'a>(
        &self,
        _: &'a Database,
        _: &'a ClassifiedProgram,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async { Ok(false) })
    }

    fn wait_for_barrier<'a>(
        &self,
        _: &'a Database,
        _: Position,
        _: Option<Duration>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn ensure_missing_is_undone(&self, _: Position) -> Result<()> {
        Ok(())
    }

    fn snapshot_for_peer(&self, database: &Database) -> Result<ReadConnection> {
        database.shared().serving.snapshot()
    }
}
