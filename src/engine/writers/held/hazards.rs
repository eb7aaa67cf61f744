//! Tells whoever reads an entry what its replay would do wrong. A resolution can make the same mistakes.

use serde::Serialize;

use super::replay::{ensure_no_migration, is_about_entry, kind_and_hint};
use crate::engine::database::Database;
use crate::error::Result;
use crate::net::timer;
use crate::protocol::merge::hazard::Hazard;
use crate::protocol::merge::replay::Planner;
use crate::store::sqlite::SqliteStore;

#[derive(Serialize)]
pub(crate) struct ShownHazard {
    kind: &'static str,
    pub(super) reason: String,
    /// The entry's values may reach a row that its writer did not see.
    #[serde(skip)]
    pub(super) needs_review: bool,
}

impl ShownHazard {
    fn of(Hazard { kind, message, .. }: Hazard) -> ShownHazard {
        ShownHazard {
            kind: kind_and_hint(kind).0,
            reason: message,
            needs_review: kind.needs_force(),
        }
    }

    fn unchecked(why: &str) -> ShownHazard {
        let reason = format!("its keys may belong to other rows now, which was not checked: {why}");
        ShownHazard { kind: "unchecked", reason, needs_review: true }
    }
}

impl Database {
    /// Only a working writer can plan a replay. Any other node still shows the entry, and says that it is unchecked.
    pub(crate) async fn held_hazards(&self, id: i64) -> Vec<ShownHazard> {
        let planned = async {
            self.ensure_merge_entry(id)?;
            let task = self.write_queue()?.deferred_task(move |leader| {
                // The planner must find the clients' latest commits in the outbox.
                leader.merging(|_, _| Ok(()))?;
                leader.merging(|_, store| Ok(plan_hazards(store, id)))?
            });
            task.get().await
        };
        tokio::select! {
            planned = planned => planned.unwrap_or_else(|it| vec![ShownHazard::unchecked(it.message())]),
            _ = timer(self.options().limits.busy_timeout) => vec![ShownHazard::unchecked("the writer is busy")],
        }
    }
}

fn plan_hazards(store: &mut SqliteStore, id: i64) -> Result<Vec<ShownHazard>> {
    let planner = Planner::load(store)?;
    match ensure_no_migration(store, id).and_then(|()| planner.plan(store, id, &[])) {
        Ok(Some(plan)) => Ok(plan.hazards.into_iter().map(ShownHazard::of).collect()),
        Ok(None) => Ok(vec![ShownHazard::unchecked("a decision about it is under way")]),
        Err(error) if is_about_entry(&error) => Ok(vec![ShownHazard {
            kind: "refused",
            reason: error.message().into(),
            needs_review: true,
        }]),
        Err(error) => Err(error),
    }
}
