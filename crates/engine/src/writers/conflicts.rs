//! The conflicts of columns under the rule `versions`, whether it was chosen or not.

use std::collections::HashSet;

use syncline_base::change::{Position, Timestamp, Value, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::message::{Operation, WriterBatch, name_hash};
use syncline_protocol::merge::progress::{PROGRESS_KEY, Progress};
use syncline_protocol::merge::state::{CONFLICTS, CellConflict, CellVersion, WRITERS};

use super::merging::collect::rules;
use crate::database::Database;

/// A column that writers wrote without having seen each other's value.
#[derive(Debug, Clone, PartialEq)]
pub struct Conflict {
    /// The same at every writer.
    pub id: i64,
    /// Its table.
    pub table: String,
    /// The primary key of its row.
    pub key: Vec<Value>,
    /// Its name.
    pub column: String,
    /// The first one shows in the table.
    pub versions: Vec<ConflictVersion>,
}

/// One writer's value in a [`Conflict`].
#[derive(Debug, Clone, PartialEq)]
pub struct ConflictVersion {
    /// `earlier` for a value from before the horizon.
    pub writer: String,
    /// When it was written; none before the horizon.
    pub at: Option<Timestamp>,
    /// What was written.
    pub value: Value,
}

/// How a [`Conflict`] is decided.
#[derive(Debug, Clone, PartialEq)]
pub enum Resolution {
    /// The version of this writer.
    Take(String),
    /// Any value.
    Value(Value),
}

impl Database {
    /// Up to 10,000 conflicts that wait for a decision, and then as many of those that expire. Blocks on storage.
    pub fn conflicts(&self) -> Result<Vec<Conflict>> {
        self.read_conflicts(None)
    }

    /// One of them. Blocks on storage.
    pub fn conflict(&self, id: i64) -> Result<Conflict> {
        // A negative number is a key of the table, but no id.
        let found = if id < 0 { None } else { self.read_conflicts(Some(id))?.pop() };
        found.ok_or_else(|| unknown(format_args!("the id {id}")))
    }

    fn read_conflicts(&self, id: Option<i64>) -> Result<Vec<Conflict>> {
        let (_, progress): (_, Progress) =
            self.merge_rows(WRITERS, Some(PROGRESS_KEY as i64))?.pop().unwrap_or_default();
        let version = |CellVersion { stamp, value, .. }| ConflictVersion {
            writer: progress
                .writers
                .keys()
                .find(|name| name_hash(name) == stamp.writer)
                .map_or("earlier", String::as_str)
                .into(),
            at: (stamp.at > 0).then_some(Timestamp(stamp.at)),
            value,
        };
        let conflict = |(id, CellConflict { table, key, column, shown, others })| Conflict {
            id,
            table,
            key,
            column,
            versions: [shown].into_iter().chain(others).map(version).collect(),
        };
        let mut rows = self.merge_rows(CONFLICTS, id)?;
        let chosen: HashSet<i64> = rows.iter().map(|(id, _)| *id).collect();
        let keys = id.map_or(i64::MIN..=-1, |id| !id..=!id);
        let expiring = self.merge_rows_in(CONFLICTS, keys)?.into_iter().map(|(key, it)| (!key, it));
        // A column can have both after its rule was chosen.
        rows.extend(expiring.filter(|(id, _)| !chosen.contains(id)));
        Ok(rows.into_iter().map(conflict).collect())
    }

    /// How many conflicts wait for a decision, rather than expire. Blocks on storage.
    pub(crate) fn lasting_conflicts(&self) -> Result<u64> {
        let sql = format!("SELECT count(*) FROM {CONFLICTS} WHERE key >= 0");
        self.with_reader(|reader| {
            let mut count = 0;
            reader.query(&sql, &[], |row| {
                if let ValueRef::Integer(rows) = row.get(0)? {
                    count = rows as u64;
                }
                Ok(())
            })?;
            Ok(count)
        })
    }

    /// Writes the chosen value, without firing triggers, and waits until the stream has confirmed that.
    pub async fn resolve_conflict(&self, id: i64, resolution: Resolution) -> Result<Position> {
        let (shared, Conflict { table, key, column, versions, .. }) =
            (self.shared().clone(), self.blocking(move |it| it.conflict(id)).await?);
        let shown = versions[0].clone();
        let value = match resolution {
            Resolution::Value(value) => value,
            Resolution::Take(writer) => {
                versions
                    .into_iter()
                    .find(|it| it.writer == writer)
                    .ok_or_else(|| unknown(format_args!("this id and a value of {writer}")))?
                    .value
            }
        };
        self.decide(move |store| {
            let (mut batch, mut operations) = (WriterBatch::default(), vec![Operation::Decide(id)]);
            if let Some(layout) = store.layout(&table)?
                && let Some(place) = layout.columns.iter().position(|name| *name == column)
                && layout.key.len() == key.len()
                && let Some(before) = store.get_row(&table, &key)?
                && before[place] == shown.value
            {
                let after = [&before[..place], &[value], &before[place + 1..]].concat();
                operations.push(Operation::Row {
                    table: batch.declare(&table, &layout.columns, rules(&shared)),
                    before: Some(before),
                    after: Some(after),
                });
            } else if value != shown.value {
                // A conflict keeps its names through a migration, and they may now mean another table or column.
                return Err(cell_is_gone(&table, &column, &shown.writer));
            }
            Ok((batch, operations))
        })
        .await
    }
}

fn cell_is_gone(table: &str, column: &str, shown_writer: &str) -> Error {
    let message = format!(
        "{table}.{column} no longer has the value of this conflict: it was renamed, dropped or changed"
    );
    Error::invalid(codes::CONFLICT_UNKNOWN, message).hint(format!(
        "nothing was written; set the value with SQL, and close the conflict by taking the value of {shown_writer}"
    ))
}

fn unknown(what: std::fmt::Arguments<'_>) -> Error {
    Error::invalid(codes::CONFLICT_UNKNOWN, format!("there is no conflict with {what}"))
        .hint("`syncline conflicts list` shows the open conflicts")
}
