//! Tells whoever reads an entry what its replay would do, and what it would do wrong. A resolution can make the same
//! mistakes.

use serde::Serialize;
use syncline_base::change::Value;
use syncline_base::error::Result;
use syncline_base::net::timer;
use syncline_protocol::merge::hazard::Hazard;
use syncline_protocol::merge::replay::{Planner, RowsAfter, Superseded};
use syncline_protocol::merge::stamps::identity_key;
use syncline_store::sqlite::SqliteStore;

use super::list::is_undone;
use super::overwritten::{PreviewHash, RowHashes, hash_of_hazards};
use super::replay::{ensure_no_migration, is_about_entry};
use super::rows::HeldRow;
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
    after: RowsAfter,
    hazards_hash: u64,
}

impl ReplayPreview {
    /// What a replay may carry. `rows` comes from [`Database::each_held_row`].
    pub fn hash(&self, rows: RowHashes) -> PreviewHash {
        PreviewHash { rows, hazards: self.hazards_hash }
    }

    /// The row of this write after the whole replay, with the present columns. None if that is unknown, and an inner
    /// None if no row is left.
    pub fn result_of(&self, row: &HeldRow<'_>) -> Option<Option<&[Value]>> {
        Some(self.after.rows.get(self.after.keys.get(&row.operation)?)?.as_deref())
    }

    fn without_plan(kind: &'static str, reason: String) -> ReplayPreview {
        let hazards = vec![ShownHazard { kind, reason, needs_review: true }];
        ReplayPreview {
            hazards,
            superseded: Vec::new(),
            after: RowsAfter::default(),
            hazards_hash: 0,
        }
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
        let hazards = self.undone_hazards(id)?;
        let hazards_hash = hash_of_hazards(&hazards);
        let hazards = hazards.into_iter().map(show).collect();
        let batch = self.held_changes(id)?.batch;
        let (mut after, mut is_known) = (RowsAfter::default(), true);
        self.each_row_of(&batch, |row| {
            is_known = is_known && add_undone_write(&mut after, row).is_some();
            Ok(())
        })?;
        let after = if is_known { after } else { RowsAfter::default() };
        Ok(ReplayPreview { hazards, superseded: Vec::new(), after, hazards_hash })
    }
}

/// An update of an undone commit sets the columns that it changed. None for a write that does not fit, which makes the
/// whole replay fail.
fn add_undone_write(after: &mut RowsAfter, row: &HeldRow<'_>) -> Option<()> {
    let layout = row.layout.as_ref().filter(|it| it.columns == row.header.columns)?;
    let key_of = |values: &[Value]| identity_key(&layout.identities[0], values);
    let mut key = key_of(row.old.or(row.new)?)?;
    let current = after.rows.insert(key.clone(), None).unwrap_or_else(|| row.current.clone());
    let written = match (row.old, row.new, current) {
        (None, Some(new), None) => Some(new.to_vec()),
        (Some(_), None, Some(_)) => None,
        (Some(old), Some(new), Some(mut values)) => {
            for i in (0..values.len()).filter(|i| old[*i] != new[*i]) {
                values[i] = new[i].clone();
            }
            key = key_of(&values)?;
            Some(values)
        }
        _ => return None,
    };
    after.rows.insert(key.clone(), written);
    after.keys.insert(row.operation, key);
    Some(())
}

fn preview(store: &mut SqliteStore, id: i64) -> Result<ReplayPreview> {
    let planner = Planner::load(store)?;
    match ensure_no_migration(store, id).and_then(|()| planner.plan(store, id, &[])) {
        Ok(Some(plan)) => Ok(ReplayPreview {
            hazards_hash: hash_of_hazards(&plan.hazards),
            hazards: plan.hazards.into_iter().map(ShownHazard::of).collect(),
            superseded: plan.superseded,
            after: plan.after,
        }),
        Ok(None) => Ok(ReplayPreview::unchecked("a decision about the entry is under way")),
        Err(error) if is_about_entry(&error) => {
            Ok(ReplayPreview::without_plan("refused", error.message().into()))
        }
        Err(error) => Err(error),
    }
}
