//! How a mirror differs from other leaders, as the shared code sees it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use syncline_base::background::Background;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::timer;
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::ReadConnection;

use super::state::{Command, MirrorState, options_of};
use super::thread::{self, Writer};
use super::{deposed, provenance, status};
use crate::database::Database;
use crate::database::preset::{Demand, WriteOrder};
use crate::database::verdict::Verdict;
use crate::sql::program::ClassifiedProgram;
use crate::state::Shared;
use crate::state::write_rules::WriteRules;
use crate::write::write_queue::WriteQueue;

/// The application's own commits give the order.
pub(crate) struct BySource;

impl WriteOrder for BySource {
    fn new_rules(&self) -> Box<dyn WriteRules> {
        Box::<MirrorState>::default()
    }

    fn start_source(&self, shared: &Arc<Shared>, queue: &WriteQueue) -> Result<Option<Background>> {
        // A working copy is read only once it is attached.
        if MirrorState::of(shared).published.is_on() {
            return Ok(None);
        }
        thread::start(shared.clone(), Writer::OfEpoch(queue.clone()), None).map(Some)
    }

    fn catch_up_with_source<'a>(
        &self,
        shared: &'a Shared,
        within: Duration,
    ) -> Option<BoxFuture<'a, Result<()>>> {
        if MirrorState::of(shared).is_detached() {
            return None;
        }
        let behind = || {
            Error::new(Kind::Behind, codes::STALE, "the mirror is still reading its source")
                .hint("try again; `syncline status` shows the mirror's progress")
        };
        Some(Box::pin(async move {
            tokio::select! {
                answer = MirrorState::of(shared).ask(Command::CatchUp) => answer.map(drop),
                () = timer(within) => Err(behind()),
            }
        }))
    }

    fn stop_application<'a>(&self, shared: &'a Shared) -> Option<BoxFuture<'a, Box<dyn Send>>> {
        let published = &MirrorState::of(shared).published;
        let stopped = async move { Box::new(published.stop_command().await) as Box<dyn Send> };
        published.is_on().then(|| stopped.boxed())
    }

    fn ensure_source_exists(&self, shared: &Shared) -> Result<()> {
        let source = &options_of(shared).source;
        if source.exists() {
            return Ok(());
        }
        let message = format!("this node would mirror {}, which does not exist", source.display());
        Err(Error::invalid(codes::SOURCE_MISSING, message)
            .hint("nothing has changed; first write that file with `syncline export`"))
    }

    fn take_over_source(&self, shared: &Shared) -> Result<()> {
        provenance::take_over(&shared.options)
    }

    fn judge_source(&self, shared: &Shared, verdict: &mut Verdict) {
        status::judge(shared, verdict);
        deposed::judge(shared, verdict);
        MirrorState::of(shared).published.judge(verdict);
    }

    fn begin_leading(&self, _: &Shared, _: &WriteQueue) {}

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
