//! The transactions that lost in a merge. All writers hold the same, under the same ids.

use std::collections::HashSet;

use super::Database;
use super::held::{Held, step_in_words, unknown, value_in_words};
use crate::change::{Position, Timestamp, Value, Version};
use crate::engine::write::repair::replay_conflict;
use crate::error::Result;
use crate::merge::message::{Operation, TableHeader, WriterBatch};
use crate::merge::state::{self, REJECTED, Rejected};
use crate::store::sqlite::SqliteStore;

impl Database {
    /// The one with this id, or all; each with so many lines of detail.
    pub(super) fn rejected(&self, id: Option<i64>, lines: usize) -> Result<Vec<Held>> {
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
        let mut all: Vec<_> = self.merge_state(REJECTED, id)?.into_iter().map(describe).collect();
        all.sort_by_key(|held| held.at);
        Ok(all)
    }

    pub(super) async fn discard_rejected(&self, id: i64) -> Result<()> {
        self.decide(move |store| {
            find(store, id).map(|_| (WriterBatch::default(), vec![Operation::Discard(id)]))
        })
        .await
        .map(drop)
    }

    /// It is merged as a new write. An update whose row is gone inserts the row as its writer had it.
    pub(super) async fn replay_rejected(&self, id: i64) -> Result<Position> {
        let replayed = self.decide(move |store| {
            let Rejected { mut batch, is_whole, .. } = find(store, id)?;
            let (mut operations, mut restored) =
                (batch.transactions.remove(0).operations, HashSet::new());
            operations.retain(|operation| !matches!(operation, Operation::Discard(_)));
            for operation in operations.iter_mut().filter(|_| !is_whole) {
                if let Operation::Row { table, before, after: Some(after) } = operation
                    && let Some(layout) = store.layout(&batch.tables[*table].name)?
                {
                    let row = (
                        *table,
                        layout.key_of(&batch.tables[*table].align(
                            &layout,
                            before.as_ref().unwrap_or(after),
                            &[],
                        )),
                    );
                    if restored.insert(state::encode(&row))
                        && store.get_row(&layout.name, &row.1)?.is_none()
                    {
                        *before = None;
                    }
                }
            }
            operations.push(Operation::Discard(id));
            Ok((batch, operations))
        });
        replayed.await.map_err(|error| match error.code() {
            "MERGE_REFUSED" | "SQLITE_CONSTRAINT" => replay_conflict(error),
            _ => error,
        })
    }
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
        let mut cell = format!("{column} = {}", value_in_words(old.as_ref()));
        if old != new {
            cell += &format!(" -> {}", value_in_words(new.as_ref()));
        }
        cells.push(cell);
    }
    format!("{verb} {}: {}", table.name, cells.join(", "))
}
