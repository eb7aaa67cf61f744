//! The transactions that lost in a merge. Writers that agree hold the same, under the same ids.

use std::collections::HashSet;

use crate::change::layout::ROWID;
use crate::change::{Position, Timestamp, Value, Version};
use crate::codes;
use crate::engine::database::Database;
use crate::engine::database::held::{Held, step_in_words, unknown, value_in_words};
use crate::engine::options::Role;
use crate::engine::write::replay::{replay_conflict, unsafe_drop};
use crate::error::{Error, Result};
use crate::protocol::merge::message::{Evidence, Operation, TableHeader, WriterBatch};
use crate::protocol::merge::migration::add_evidence_for_steps;
use crate::protocol::merge::stamps::row_key;
use crate::protocol::merge::state::{self, DISCARDED, REJECTED, Rejected};
use crate::protocol::merge::tables::refusal;
use crate::store::sqlite::SqliteStore;

impl Database {
    /// The one with this id, or all; each with so many lines of detail.
    pub(in crate::engine) fn rejected(&self, id: Option<i64>, lines: usize) -> Result<Vec<Held>> {
        let describe = |(id, Rejected { reason, batch, .. })| Held {
            id,
            at: Timestamp(batch.transactions[0].at),
            reason: format!("conflict: written at {}; {reason}", batch.writer),
            position: Position {
                version: Version(batch.transactions[0].id.version),
                ..Position::default()
            },
            changes: batch.operations().count() as u64,
            detail: batch
                .operations()
                .take(lines)
                .map(|operation| in_words(&batch, operation))
                .collect(),
        };
        let mut all: Vec<_> = self.merge_rows(REJECTED, id)?.into_iter().map(describe).collect();
        all.sort_by_key(|held| held.at);
        Ok(all)
    }

    /// A decision removes its entry at once, so a repeated command must wait for the outcome of the first one.
    async fn ensure_undecided(&self, id: i64) -> Result<()> {
        let is_decided = move |database: &Database| -> Result<bool> {
            Ok(database.rejected(Some(id), 0)?.is_empty()
                && !database.merge_rows::<bool>(DISCARDED, Some(id))?.is_empty())
        };
        if self.role() != Role::Writer || !self.blocking(move |it| is_decided(it)).await? {
            return Ok(());
        }
        self.confirm_unchanged(self.position()).await?;
        // The entry is back if the decision has lost a conflict.
        if !self.blocking(move |it| is_decided(it)).await? {
            return Ok(());
        }
        Err(Error::invalid(codes::HELD_UNKNOWN, format!("{id} was already replayed or discarded"))
            .hint("check the rows before you write them again; `syncline held list` shows what is left"))
    }

    pub(in crate::engine) async fn discard_rejected(&self, id: i64) -> Result<()> {
        self.ensure_undecided(id).await?;
        self.ensure_verdicts_are_shared().await?;
        self.decide(move |store| {
            find(store, id).map(|_| (WriterBatch::default(), vec![Operation::Discard(id)]))
        })
        .await
        .map(drop)
    }

    /// It is merged as a new write, on the rows as they are now.
    pub(in crate::engine) async fn replay_rejected(&self, id: i64) -> Result<Position> {
        self.ensure_undecided(id).await?;
        self.ensure_verdicts_are_shared().await?;
        let replayed = self.decide(move |store| {
            let Rejected { mut batch, .. } = find(store, id)?;
            // A held replay still discards its original, so that only one of the two can take effect.
            let held = batch.transactions.remove(0);
            let mut operations = held.operations;
            let mut of_steps = Evidence::default();
            add_evidence_for_steps(store, &operations, &mut of_steps)?;
            let has_rows = operations.iter().any(|it| matches!(it, Operation::Row { .. }));
            if of_steps.schema.is_some() || (has_rows && !of_steps.tables.is_empty()) {
                return Err(refusal("it is a migration, and would copy rows as they were then")
                    .hint("run the migration again, and discard this one"));
            }
            for (table, digest) in &of_steps.tables {
                if held.evidence.tables.get(table) != Some(digest) {
                    return Err(unsafe_drop(
                        table,
                        "its writer may not have seen the current rows",
                    ));
                }
            }
            rebase(store, &batch, &mut operations)?;
            operations.push(Operation::Discard(id));
            Ok((batch, operations))
        });
        replayed.await.map_err(|error| match error.code() {
            codes::MERGE_REFUSED | codes::SQLITE_CONSTRAINT => replay_conflict(error),
            _ => error,
        })
    }
}

/// Fits the first write to each row to what is there now. An update whose row is gone inserts the row as its writer had
/// it. A delete removes the row as it is, or nothing.
fn rebase(
    store: &mut SqliteStore,
    batch: &WriterBatch,
    operations: &mut [Operation],
) -> Result<()> {
    let mut met = HashSet::new();
    for operation in operations {
        let Operation::Row { table, before, after } = operation else { continue };
        let header = &batch.tables[*table];
        let (Some(layout), Some(image)) =
            (store.layout(&header.name)?, before.as_ref().or(after.as_ref()))
        else {
            continue;
        };
        let key = layout.key_of(&header.align(&layout, image, &[]));
        let is_first = met.insert(row_key(&layout.name, &key));
        met.extend(
            after
                .as_ref()
                .map(|row| row_key(&layout.name, &layout.key_of(&header.align(&layout, row, &[])))),
        );
        if !is_first {
            continue;
        }
        match (store.find_row(&layout.name, &key)?, before.as_mut()) {
            (None, _) => *before = None,
            (Some(current), Some(deleted)) if after.is_none() => {
                for (column, value) in layout.columns.iter().zip(current) {
                    if let Some(seen) =
                        header.place_of(column).and_then(|place| deleted.get_mut(place))
                    {
                        *seen = value;
                    }
                }
            }
            (Some(_), _) => {}
        }
    }
    Ok(())
}

fn find(store: &mut SqliteStore, id: i64) -> Result<Rejected> {
    state::load(store, REJECTED, id as u64)?.ok_or_else(|| unknown(id))
}

fn in_words(batch: &WriterBatch, operation: &Operation) -> String {
    match operation {
        Operation::Row { table, before, after } => {
            row_in_words(&batch.tables[*table], before.as_deref(), after.as_deref())
        }
        Operation::Schema(step) => step_in_words(step),
        Operation::Setting { name, after, .. } => format!("{name} = {after}"),
        Operation::Discard(id) => format!("discard held {id}"),
        Operation::Decide(id) => format!("resolve conflict {id}"),
    }
}

/// Each value with its column. An update shows both values where it changed one.
fn row_in_words(table: &TableHeader, before: Option<&[Value]>, after: Option<&[Value]>) -> String {
    let verb = match (before, after) {
        (None, _) => "insert into",
        (_, None) => "delete from",
        _ => "update",
    };
    let first = before.or(after).unwrap_or_default();
    let last = after.or(before).unwrap_or_default();
    let mut cells = Vec::new();
    for (column, (old, new)) in table.columns.iter().zip(first.iter().zip(last)) {
        if column == ROWID {
            continue;
        }
        let mut cell = format!("{column} = {}", value_in_words(old.as_ref()));
        if old != new {
            cell += &format!(" -> {}", value_in_words(new.as_ref()));
        }
        cells.push(cell);
    }
    format!("{verb} {}: {}", table.name, cells.join(", "))
}
