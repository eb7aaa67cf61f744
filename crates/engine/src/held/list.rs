//! Reads the entries, and describes them in words.

use std::collections::{BTreeMap, BTreeSet};

use syncline_base::change::layout::{ROWID, is_system_table};
use syncline_base::change::{Position, Timestamp, Value, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::backlog::{self, Listed};
use syncline_protocol::merge::key_use::Layouts;
use syncline_protocol::merge::message::{Operation, TableHeader, WriterBatch};
use syncline_protocol::merge::state::{self, FIRST_REJECTED, REJECTED, Rejected, WRITERS};
use syncline_store::sqlite::ReadConnection;

use crate::database::Database;
use crate::database::held::{DETAIL, Held, step_in_words, unknown, value_in_words};
use crate::write::key_history::{MAX_EXAMINED_BYTES, read_changes};
use crate::write::outline::Outline;
use crate::writers::confirmation::scan_state;

/// A held commit or transaction, with its place among the others.
pub struct ListedEntry {
    pub held: Held,
    /// None for a commit that this copy has undone.
    pub writer: Option<String>,
    pub tables: BTreeSet<String>,
    /// The entry whose conflict caused this one, and the held entries that this one needs. Only a list computes them.
    pub group: i64,
    pub builds_on: Vec<i64>,
}

/// What an entry wrote.
pub(super) struct EntryChanges {
    pub id: i64,
    /// The writer of a rejected transaction, or the position of an undone commit.
    pub origin: String,
    pub reason: String,
    pub batch: WriterBatch,
    /// Why `batch` does not have all of its rows.
    omission: Option<&'static str>,
}

impl EntryChanges {
    /// A resolution cannot repeat anything but the user's rows, so all else would vanish with the entry.
    pub fn ensure_resolvable(&self) -> Result<()> {
        let Some(omission) = self.omission else { return ensure_only_rows(self.id, &self.batch) };
        let message = format!("{} {omission}, so no statements can replace it", self.id);
        Err(Error::invalid(codes::REQUEST_INVALID, message)
            .hint("check `syncline held show`, make the changes that you need with SQL, and discard this entry"))
    }
}

pub(super) fn ensure_only_rows(id: i64, batch: &WriterBatch) -> Result<()> {
    if !batch.operations().any(|it| matches!(it, Operation::Schema(_) | Operation::Setting { .. }))
    {
        return Ok(());
    }
    let message = format!("{id} is a migration, and a resolution can only write rows");
    Err(Error::invalid(codes::REQUEST_INVALID, message).hint(
        "`syncline held show` lists its steps; run the migration again, and discard this entry",
    ))
}

pub(super) fn is_undone(id: i64) -> bool {
    id < FIRST_REJECTED
}

/// A commit that is too large to examine has no changes.
pub(super) fn undone_changes(bodies: &[Vec<u8>], layouts: &mut Layouts<'_>) -> Result<WriterBatch> {
    let body = if is_too_large(bodies) { Vec::new() } else { bodies.concat() };
    read_changes(&body, layouts, |_| true)
}

pub(super) fn is_too_large(bodies: &[Vec<u8>]) -> bool {
    bodies.iter().map(Vec::len).sum::<usize>() > MAX_EXAMINED_BYTES
}

impl Database {
    /// In the order for a replay. Blocks on storage.
    pub fn held_entries(&self) -> Result<Vec<ListedEntry>> {
        self.discard_merged()?;
        let mut entries = self.list_undone()?;
        entries.extend(self.list_rejected()?);
        Ok(entries)
    }

    /// With its changes in words. Blocks on storage.
    pub fn held_entry(&self, id: i64) -> Result<ListedEntry> {
        if !is_undone(id) {
            return Ok(describe(id, self.find_rejected(id)?, DETAIL));
        }
        let (held, tables) = (self.show_held_commit(id)?, tables_of(&self.held_changes(id)?.batch));
        Ok(ListedEntry { held, writer: None, tables, group: id, builds_on: Vec::new() })
    }

    /// Blocks on storage.
    pub(super) fn held_changes(&self, id: i64) -> Result<EntryChanges> {
        if !is_undone(id) {
            let Rejected { reason, batch, .. } = self.find_rejected(id)?;
            return Ok(EntryChanges {
                id,
                origin: batch.writer.clone(),
                reason,
                batch,
                omission: None,
            });
        }
        let (held, bodies) = self.held_one(id)?;
        let batch = self.with_reader(|reader| {
            reader.with_lookup(|lookup| undone_changes(&bodies, &mut |table| lookup.layout(table)))
        })?;
        let omission = if is_too_large(&bodies) {
            Some("is too large to examine")
        } else if Outline::of(&bodies.concat())?.touched.iter().any(|it| is_system_table(it)) {
            Some("writes Syncline's own tables")
        } else {
            None
        };
        let origin = held.commit.position().to_string();
        Ok(EntryChanges { id, origin, reason: held.reason, batch, omission })
    }

    fn list_rejected(&self) -> Result<Vec<ListedEntry>> {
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

    fn find_rejected(&self, id: i64) -> Result<Rejected> {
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
    let tables = tables_of(&batch);
    ListedEntry { held, writer: Some(batch.writer), tables, group: id, builds_on: Vec::new() }
}

pub(super) fn tables_of(batch: &WriterBatch) -> BTreeSet<String> {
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
    tables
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
