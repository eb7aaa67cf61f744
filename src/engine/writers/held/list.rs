//! Reads the held transactions, and describes them in words.

use std::collections::{BTreeMap, BTreeSet};

use crate::change::layout::ROWID;
use crate::change::{Position, Timestamp, Value, Version};
use crate::engine::database::Database;
use crate::engine::database::held::{DETAIL, Held, step_in_words, unknown, value_in_words};
use crate::engine::writers::confirmation::scan_state;
use crate::error::Result;
use crate::protocol::merge::backlog::{self, Listed};
use crate::protocol::merge::message::{Operation, TableHeader, WriterBatch};
use crate::protocol::merge::state::{self, REJECTED, Rejected, WRITERS};
use crate::store::sqlite::ReadConnection;

/// A held commit or transaction, with its place among the others.
pub(crate) struct ListedEntry {
    pub held: Held,
    /// None for a commit that this copy has undone.
    pub writer: Option<String>,
    pub tables: BTreeSet<String>,
    /// The entry whose conflict caused this one, and the held entries that this one needs. Only a list computes them.
    pub group: i64,
    pub builds_on: Vec<i64>,
}

impl From<Held> for ListedEntry {
    fn from(held: Held) -> ListedEntry {
        let group = held.id;
        ListedEntry { held, writer: None, tables: BTreeSet::new(), group, builds_on: Vec::new() }
    }
}

impl Database {
    /// All of them, in the order for a replay. Blocks on storage.
    pub(in crate::engine) fn list_rejected(&self) -> Result<Vec<ListedEntry>> {
        let mut snapshot = self.shared().serving.snapshot()?;
        let mut entries = BTreeMap::new();
        scan_state(&mut snapshot, REJECTED, None, None, |id, value| {
            entries.insert(id, describe(id, state::decode(value)?, 0));
            Ok(())
        })?;
        let order = backlog::arrange(entries.keys().copied(), |key| read_note(&mut snapshot, key))?;
        let place = |Listed { id, group, builds_on }| ListedEntry {
            group,
            builds_on,
            ..entries.remove(&id).expect("each is listed once")
        };
        Ok(order.into_iter().map(place).collect())
    }

    /// The order of [`list_rejected`](Self::list_rejected). Blocks on storage.
    pub(super) fn backlog(&self) -> Result<Vec<Listed>> {
        let mut snapshot = self.shared().serving.snapshot()?;
        let mut ids = BTreeSet::new();
        scan_state(&mut snapshot, REJECTED, None, None, |id, _| {
            ids.insert(id);
            Ok(())
        })?;
        backlog::arrange(ids, |key| read_note(&mut snapshot, key))
    }

    /// With its changes in words. Blocks on storage.
    pub(in crate::engine) fn show_rejected(&self, id: i64) -> Result<ListedEntry> {
        Ok(describe(id, self.find_rejected(id)?, DETAIL))
    }

    /// Blocks on storage.
    pub(super) fn find_rejected(&self, id: i64) -> Result<Rejected> {
        let found = self.merge_rows(REJECTED, Some(id))?.pop();
        found.map(|(_, rejected)| rejected).ok_or_else(|| unknown(id))
    }

    /// Blocks on storage.
    pub(super) fn is_rejected(&self, id: i64) -> Result<bool> {
        Ok(!self.merge_rows::<()>(REJECTED, Some(id))?.is_empty())
    }
}

fn read_note(snapshot: &mut ReadConnection, key: i64) -> Result<Option<Vec<u8>>> {
    let mut note = None;
    scan_state(snapshot, WRITERS, Some(key), None, |_, value| {
        note = Some(value.to_vec());
        Ok(())
    })?;
    Ok(note)
}

/// Describes an entry, with at most `lines` of its changes.
fn describe(id: i64, Rejected { reason, batch, .. }: Rejected, lines: usize) -> ListedEntry {
    let transaction = &batch.transactions[0];
    let held = Held {
        id,
        at: Timestamp(transaction.at),
        reason: format!("conflict: written at {}; {reason}", batch.writer),
        position: Position { version: Version(transaction.id.version), ..Position::default() },
        changes: transaction.operations.len() as u64,
        detail: batch.operations().take(lines).map(|it| in_words(&batch, it)).collect(),
    };
    let mut tables = BTreeSet::new();
    for operation in batch.operations() {
        if let Operation::Row { table, .. } = operation {
            tables.insert(batch.tables[*table].name.clone());
        } else if let Some(step) = operation.step() {
            for table in step.tables() {
                tables.insert(table.to_string());
            }
        }
    }
    ListedEntry { writer: Some(batch.writer), tables, ..held.into() }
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
