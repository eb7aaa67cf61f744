//! Tells whoever reads an entry what its replay would do wrong. A resolution can make the same mistakes.

use serde::Serialize;
use syncline_base::error::Result;
use syncline_base::net::timer;
use syncline_protocol::merge::hazard::Hazard;
use syncline_protocol::merge::replay::{Planner, Superseded};
use syncline_store::sqlite::SqliteStore;

use super::list::is_undone;
use super::replay::{ensure_no_migration, is_about_entry};
use crate::database::Database;

#[derive(Serialize)]
pub struct ShownHazard {
    kind: &'static str,
    pub(super) reason: String,
    /// The entry's values may reach a row that its writer did not see.
    #[serde(rename = "needs_force")]
    pub(super) needs_review: bool,
}

impl ShownHazard {
    fn of(Hazard { kind, message, .. }: Hazard) -> ShownHazard {
        ShownHazard {
            kind: kind.name_and_hint().0,
            reason: message,
            needs_review: kind.needs_force(),
        }
    }
}

/// What a replay would do if it ran now.
pub struct ReplayPreview {
    pub hazards: Vec<ShownHazard>,
    pub(super) superseded: Vec<Superseded>,
}

impl ReplayPreview {
    fn without_plan(kind: &'static str, reason: String) -> ReplayPreview {
        let hazards = vec![ShownHazard { kind, reason, needs_review: true }];
        ReplayPreview { hazards, superseded: Vec::new() }
    }

    fn unchecked(why: &str) -> ReplayPreview {
        let reason = format!(
            "the transaction's keys may belong to other rows now, which was not checked: {why}"
        );
        ReplayPreview::without_plan("unchecked", reason)
    }
}

impl Database {
    /// Only a working writer can plan the replay of a rejected transaction. Any other node still shows the entry, and
    /// says that it is unchecked.
    pub async fn preview_replay(&self, id: i64) -> ReplayPreview {
        if is_undone(id) {
            let previewed = self.blocking(move |it| it.preview_undone(id)).await;
            return previewed.unwrap_or_else(|it| ReplayPreview::unchecked(it.message()));
        }
        let planned = async {
            self.ensure_many_writers()?;
            let task = self.write_queue()?.deferred_task(move |leader| {
                // The planner must find the clients' latest commits in the outbox.
                leader.merging(|_, _| Ok(()))?;
                leader.merging(|_, store| Ok(preview(store, id)))?
            });
            task.get().await
        };
        tokio::select! {
            planned = planned => planned.unwrap_or_else(|it| ReplayPreview::unchecked(it.message())),
            _ = timer(self.options().limits.busy_timeout) => ReplayPreview::unchecked("the writer is busy"),
        }
    }

    /// No hazard of an undone commit is accepted without force. Blocks on storage.
    fn preview_undone(&self, id: i64) -> Result<ReplayPreview> {
        let show = |hazard| ShownHazard { needs_review: true, ..ShownHazard::of(hazard) };
        let hazards = self.undone_hazards(id)?.into_iter().map(show).collect();
        Ok(ReplayPreview { hazards, superseded: Vec::new() })
    }
}

fn preview(store: &mut SqliteStore, id: i64) -> Result<ReplayPreview> {
    let planner = Planner::load(store)?;
    match ensure_no_migration(store, id).and_then(|()| planner.plan(store, id, &[])) {
        Ok(Some(plan)) => Ok(ReplayPreview {
            hazards: plan.hazards.into_iter().map(ShownHazard::of).collect(),
            superseded: plan.superseded,
        }),
        Ok(None) => Ok(ReplayPreview::unchecked("a decision about the entry is under way")),
        Err(error) if is_about_entry(&error) => {
            Ok(ReplayPreview::without_plan("refused", error.message().into()))
        }
        Err(error) => Err(error),
    }
}
