//! The tables of two-phase commit: `syncline_prepared` at a participant, `syncline_decisions` at the decider.
//!
//! A database prepares one transaction at a time. A later one that is acknowledged proves that the earlier is finished,
//! so the decider keeps one row for each participant and epoch.

use serde::{Deserialize, Serialize};
use syncline_base::change::layout::{DECISIONS, PREPARED};
use syncline_base::change::{Timestamp, Value};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::SqliteStore;

use crate::replica::Replica;

/// Names a prepared part by the commit that stored it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedId {
    pub database: String,
    pub(crate) tag: i64,
    pub(crate) version: i64,
}

pub struct PreparedRow {
    pub(crate) id: PreparedId,
    pub(crate) decider: String,
    pub(crate) at: Timestamp,
}

impl PreparedRow {
    pub(crate) const SELECT: &str =
        "SELECT version, tag, participant, decider, at FROM syncline_prepared";

    pub(crate) fn of(row: &[Value]) -> Option<PreparedRow> {
        use Value::{Integer, Text};
        let [Integer(version), Integer(tag), Text(database), Text(decider), Integer(at), ..] = row
        else {
            return None;
        };
        Some(PreparedRow {
            id: PreparedId { database: database.clone(), tag: *tag, version: *version },
            decider: decider.clone(),
            at: Timestamp(*at as u64),
        })
    }
}

pub(crate) fn is_prepared(store: &SqliteStore) -> bool {
    store.row_count(PREPARED) > 0
}

/// The error of a write that a prepared part blocks.
pub(super) fn awaits_decision() -> Error {
    Error::retry(
        codes::SQLITE_BUSY,
        "database is locked: it waits for the decision of a spanning transaction",
    )
    .hint("try again; `syncline status` shows the transaction")
}

/// Must be the only unit of its group.
pub(crate) fn prepare(
    Replica { shared, store, .. }: &mut Replica,
    decider: &str,
    body: Vec<u8>,
) -> Result<PreparedId> {
    use Value::{Blob, Integer, Text};
    store.ensure_table(PREPARED, "version INTEGER PRIMARY KEY, tag INTEGER, participant TEXT, decider TEXT, at INTEGER, body BLOB")?;
    let (tag, version) = (shared.epoch_tag().0 as i64, store.position().version.next().0 as i64);
    let database = shared.options.name.clone();
    let row = [
        Integer(version),
        Integer(tag),
        Text(database.clone()),
        Text(decider.into()),
        Integer(shared.now().0 as i64),
        Blob(body),
    ];
    store.put_row(PREPARED, None, Some(&row)).map(|()| PreparedId { database, tag, version })
}

pub(crate) fn find(store: &mut SqliteStore, id: &PreparedId) -> Result<Option<Vec<Value>>> {
    let stored = if is_prepared(store) {
        store.get_row(PREPARED, &[Value::Integer(id.version)])?
    } else {
        None
    };
    Ok(stored.filter(|row| PreparedRow::of(row).is_some_and(|row| row.id == *id)))
}

/// Does nothing if the part is finished already.
pub(crate) fn finish(store: &mut SqliteStore, id: &PreparedId, commit: bool) -> Result<()> {
    let Some(row) = find(store, id)? else { return Ok(()) };
    if let (Some(Value::Blob(body)), true) = (row.last(), commit) {
        store.redo_unit(body)?;
    }
    store.put_row(PREPARED, Some(&row), None)
}

/// Records `commit` unless there is a decision, and returns the one that stands. It always writes, so that
/// acknowledging this commit also covers an earlier decision that followers may lack.
pub(crate) fn decide(store: &mut SqliteStore, id: &PreparedId, commit: bool) -> Result<bool> {
    use Value::{Integer, Text};
    store.ensure_table(DECISIONS, "participant TEXT, tag INTEGER, version INTEGER, committed INTEGER, asked INTEGER, PRIMARY KEY (participant, tag)")?;
    let key = [Text(id.database.clone()), Integer(id.tag)];
    let stored = store.get_row(DECISIONS, &key)?;
    let (committed, asked) = match stored.as_deref() {
        Some([_, _, Integer(version), Integer(committed), Integer(asked)])
            if *version == id.version =>
        {
            (*committed == 1, asked + 1)
        }
        // Only an abort can have finished the part before its own decision came.
        Some([_, _, Integer(version), ..]) if *version > id.version && commit => return Ok(false),
        Some([_, _, Integer(version), ..]) if *version > id.version => {
            return Err(Error::diverged(codes::DECISION_FORGOTTEN, format!("{} had finished the transaction {}, but has since returned to an earlier state", id.database, id.version))
                .hint("look at the other databases, then `syncline end transaction` with --commit or --abort"));
        }
        _ => (commit, 0),
    };
    let row = [&key[..], &[id.version, committed.into(), asked].map(Integer)].concat();
    store.put_row(DECISIONS, stored.as_deref(), Some(&row)).map(|()| committed)
}
