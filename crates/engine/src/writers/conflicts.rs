//! The conflicts of columns under the rule `versions`, whether it was chosen or not.

use std::collections::HashSet;

use syncline_base::change::{Position, Timestamp, Value, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::message::{Operation, WriterBatch, name_hash};
use syncline_protocol::merge::progress::{PROGRESS_KEY, Progress};
use syncline_protocol::merge::state::{CONFLICTS, CellConflict, CellVersion, WRITERS, conflict_id};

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

    /// The open conflicts of the columns that are merged together with that of `conflict`. Blocks on storage.
    fn conflicts_beside(
        &self,
        Conflict { table, key, column, .. }: &Conflict,
    ) -> Result<Vec<Conflict>> {
        let layout =
            self.with_reader(|reader| reader.with_lookup(|lookup| lookup.layout(table)))?;
        let groups =
            rules(self.shared()).groups(table, layout.as_ref().map_or(&[], |it| &it.columns));
        let group = groups.into_iter().filter(|group| group.contains(column)).flatten();
        let mut beside = Vec::new();
        for other in group.filter(|other| other != column) {
            beside.extend(self.read_conflicts(Some(conflict_id(table, key, &other)))?);
        }
        Ok(beside)
    }

    /// Writes the chosen value, without firing triggers, and waits until the stream has confirmed that. Taking a writer's
    /// version also takes that writer's versions of the columns in the same `together` group.
    pub async fn resolve_conflict(&self, id: i64, resolution: Resolution) -> Result<Position> {
        let shared = self.shared().clone();
        let conflict = self.blocking(move |it| it.conflict(id)).await?;
        let (table, key) = (conflict.table.clone(), conflict.key.clone());
        let choices = match resolution {
            Resolution::Value(value) => vec![(conflict, value)],
            Resolution::Take(writer) => {
                let own = conflict.clone();
                let beside = self.blocking(move |it| it.conflicts_beside(&own)).await?;
                let take = |conflict: Conflict| {
                    let value =
                        conflict.versions.iter().find(|it| it.writer == writer)?.value.clone();
                    Some((conflict, value))
                };
                let taken = take(conflict)
                    .ok_or_else(|| unknown(format_args!("this id and a value of {writer}")))?;
                [taken].into_iter().chain(beside.into_iter().filter_map(take)).collect()
            }
        };
        self.decide(move |store| {
            let layout = store.layout(&table)?.filter(|layout| layout.key.len() == key.len());
            let before = if layout.is_some() { store.get_row(&table, &key)? } else { None };
            let mut after = None;
            let (mut batch, mut operations) = (WriterBatch::default(), Vec::new());
            for (Conflict { id, column, versions, .. }, value) in choices {
                operations.push(Operation::Decide(id));
                if let (Some(layout), Some(before)) = (&layout, &before)
                    && let Some(place) = layout.columns.iter().position(|name| *name == column)
                    && before[place] == versions[0].value
                {
                    after.get_or_insert_with(|| before.clone())[place] = value;
                } else if value != versions[0].value {
                    // A conflict keeps its names through a migration, and they may now mean another table or column.
                    return Err(cell_is_gone(&table, &column, &versions[0].writer));
                }
            }
            if let Some(layout) = layout.filter(|_| after.is_some()) {
                let table = batch.declare(&table, &layout.columns, rules(&shared));
                operations.push(Operation::Row { table, before, after });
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
