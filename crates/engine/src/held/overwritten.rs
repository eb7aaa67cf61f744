//! Lets a replay insist on what its operator has seen.
//!
//! A replay may carry the hashes of its preview, and computes them again in its own transaction:
//!
//! | hash of | must be the same |
//! | --- | --- |
//! | the entry's writes, with the current values that they replace | always. Other columns and sums may change, because a merge keeps them |
//! | the same with the whole current rows | for an undone commit, and under force, which lets a write reach whichever row has its key |
//! | the hazards | always, so that force overrules only those that the operator has read |

use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::merge::hazard::{Hazard, HazardKind};
use syncline_protocol::merge::message::WriterBatch;
use syncline_protocol::merge::{Rule, state};
use syncline_store::sqlite::RowLookup;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::list::is_undone;
use super::rows::{HeldRow, add_groups, assigned_columns, each_row};
use crate::database::Database;
use crate::writers::merging::collect::rules;

#[derive(Clone, Copy)]
pub struct RowHashes {
    pub(super) overwritten: u64,
    pub(super) whole: u64,
}

#[derive(Clone, Copy)]
pub struct PreviewHash {
    pub(super) rows: RowHashes,
    pub(super) hazards: u64,
}

impl PreviewHash {
    pub fn to_text(self) -> String {
        format!("{:x}-{:x}-{:x}", self.rows.overwritten, self.rows.whole, self.hazards)
    }

    pub fn parse(text: &str) -> Option<PreviewHash> {
        let hashes: Option<Vec<_>> =
            text.split('-').map(|it| u64::from_str_radix(it, 16).ok()).collect();
        let [overwritten, whole, hazards] = hashes?[..] else { return None };
        Some(PreviewHash { rows: RowHashes { overwritten, whole }, hazards })
    }

    /// Force must not overrule a hazard that has arisen since the operator looked.
    pub(super) fn ensure_same_hazards<'a>(
        self,
        hazards: impl IntoIterator<Item = &'a Hazard>,
    ) -> Result<()> {
        if hash_of_hazards(hazards) == self.hazards {
            Ok(())
        } else {
            Err(changed("a warning about the replay"))
        }
    }
}

/// A lacking value does not count, because the replay may supply it.
pub(super) fn hash_of_hazards<'a>(hazards: impl IntoIterator<Item = &'a Hazard>) -> u64 {
    let counted = hazards.into_iter().filter(|hazard| hazard.kind != HazardKind::LacksValue);
    xxh3_64(&state::encode(&Vec::from_iter(counted.map(|hazard| &hazard.message))))
}

impl Database {
    /// Visits the writes of a held transaction, and returns their part of the preview's hash. All current rows come
    /// from one snapshot. Blocks on storage.
    pub fn each_held_row(
        &self,
        id: i64,
        each: impl FnMut(&HeldRow<'_>) -> Result<()>,
    ) -> Result<RowHashes> {
        let mut batch = self.held_changes(id)?.batch;
        if !is_undone(id) && self.shared().merge_state().is_some() {
            add_groups(&mut batch, rules(self.shared()));
        }
        self.with_reader(|reader| reader.with_lookup(|lookup| preview_rows(lookup, &batch, each)))
    }
}

fn preview_rows(
    lookup: &mut RowLookup<'_>,
    batch: &WriterBatch,
    mut each: impl FnMut(&HeldRow<'_>) -> Result<()>,
) -> Result<RowHashes> {
    let (mut replaced, mut whole) = (Xxh3::new(), Xxh3::new());
    each_row(lookup, batch, |row| {
        // The id of an undone commit is reused, so the writes themselves count too.
        let write = (&row.header.name, row.old, row.new);
        replaced.update(&state::encode(&(write, overwritten(row))));
        whole.update(&state::encode(&(write, &row.current)));
        each(row)
    })?;
    Ok(RowHashes { overwritten: replaced.digest(), whole: whole.digest() })
}

pub(super) fn ensure_same_values(
    lookup: &mut RowLookup<'_>,
    batch: &WriterBatch,
    overwritten: u64,
) -> Result<()> {
    let is_same = preview_rows(lookup, batch, |_| Ok(()))?.overwritten == overwritten;
    if is_same { Ok(()) } else { Err(changed("a value that the replay would overwrite")) }
}

pub(super) fn ensure_same_whole_rows(
    lookup: &mut RowLookup<'_>,
    batch: &WriterBatch,
    whole: u64,
) -> Result<()> {
    let is_same = preview_rows(lookup, batch, |_| Ok(()))?.whole == whole;
    if is_same { Ok(()) } else { Err(changed("a row that the replay would write")) }
}

fn changed(what: &str) -> Error {
    Error::new(
        Kind::Conflict,
        codes::REPLAY_CONFLICT,
        format!("{what} has changed since the preview"),
    )
    .hint("nothing was changed; look at the current rows, and decide again")
}

/// None for an insert, which replaces nothing, and for a row that is gone.
fn overwritten<'a>(row: &'a HeldRow<'_>) -> Option<Vec<&'a Value>> {
    let (layout, old, current) = (row.layout.as_ref()?, row.old?, row.current.as_ref()?);
    let (assigned, key) = (row.new.map(|new| assigned_columns(row, old, new)), row.key());
    // Later writes of a row that moves to another key find no current row there, so all of its values count here.
    let Some(assigned) = assigned.filter(|all| all.iter().all(|(_, it)| !key.contains(it))) else {
        return Some(current.iter().collect());
    };
    let mut values = Vec::new();
    for (_, column) in assigned {
        if *row.header.rule(column) != Rule::Sum {
            let place = layout.columns.iter().position(|it| it == column);
            values.extend(place.map(|place| &current[place]));
        }
    }
    Some(values)
}
