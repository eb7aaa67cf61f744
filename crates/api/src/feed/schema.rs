//! What columns a table had at a commit.
//!
//! Commits carry values by position, without column names. A feed may start under an older schema, which is found by
//! undoing the schema steps since then; from there the feed follows the steps. Columns are read from a scratch
//! database that runs the table's CREATE statement, so no SQL is parsed here.

use std::collections::HashMap;
use std::sync::Arc;

use syncline_base::change::{
    BodyReader, Change, Decoder, Object, ObjectKind, Position, SchemaStep, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::Database;

use super::FeedPermits;

/// Commits are scanned for schema steps in chunks of this many bytes.
const SCAN: usize = 1 << 20;

/// The stored columns of a table, and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FeedColumns {
    /// Names, in the order of a row's values.
    pub names: Vec<String>,
    /// Places of the key's columns among them, in key order.
    pub key: Vec<usize>,
    /// There is a key, and it cannot be NULL. The feed then shows it, even if commits address rows by their rowid.
    pub has_usable_key: bool,
}

/// The tables as they were at some commit.
#[derive(Debug)]
pub(super) struct FeedSchema {
    /// CREATE statements by table.
    tables: HashMap<String, String>,
    known: HashMap<String, Option<Arc<FeedColumns>>>,
}

impl FeedSchema {
    /// The tables among `objects`.
    pub fn new(objects: &[Object]) -> FeedSchema {
        let mut schema = FeedSchema { tables: HashMap::new(), known: HashMap::new() };
        for object in objects {
            schema.put(object);
        }
        schema
    }

    /// The tables of `database` as they were at `after`, and the names of all tables and views that have existed since.
    pub async fn at(
        permits: &FeedPermits,
        database: &Database,
        after: Position,
    ) -> Result<(FeedSchema, Vec<String>)> {
        let of = database.clone();
        let (now, objects) = permits.take(move || of.schema()).await?;
        let (mut at, mut steps) = (after, Vec::new());
        while at.version < now.version {
            let of = database.clone();
            let scanned = permits.take(move || steps_after(&of, at, now.version)).await?;
            let Some((last, more)) = scanned else { break };
            steps.extend(more);
            at = last;
        }
        let mut schema = FeedSchema::new(&objects);
        let mut names: Vec<String> = objects.into_iter().map(|object| object.table).collect();
        for step in steps.iter().rev() {
            schema.undo(step);
            match step {
                SchemaStep::Create(_) => {}
                SchemaStep::Drop(object) => names.push(object.table.clone()),
                SchemaStep::Alter { objects, .. } => {
                    names.extend(objects.iter().map(|(before, _)| before.table.clone()))
                }
            }
        }
        Ok((schema, names))
    }

    pub fn follow(&mut self, step: &SchemaStep) {
        match step {
            SchemaStep::Create(object) => self.put(object),
            SchemaStep::Drop(object) => self.remove(object),
            SchemaStep::Alter { objects, .. } => {
                objects.iter().for_each(|(before, _)| self.remove(before));
                objects.iter().for_each(|(_, after)| self.put(after));
            }
        }
    }

    fn undo(&mut self, step: &SchemaStep) {
        match step {
            SchemaStep::Create(object) => self.remove(object),
            SchemaStep::Drop(object) => self.put(object),
            SchemaStep::Alter { objects, .. } => {
                objects.iter().for_each(|(_, after)| self.remove(after));
                objects.iter().for_each(|(before, _)| self.put(before));
            }
        }
    }

    fn put(&mut self, object: &Object) {
        if object.kind == ObjectKind::Table {
            self.known.remove(&object.name);
            self.tables.insert(object.name.clone(), object.sql.clone());
        }
    }

    fn remove(&mut self, object: &Object) {
        if object.kind == ObjectKind::Table {
            self.known.remove(&object.name);
            self.tables.remove(&object.name);
        }
    }

    /// The columns of `table`; none if its rows do not say, or it is not there.
    pub fn columns(&mut self, table: &str) -> Option<Arc<FeedColumns>> {
        if let Some(known) = self.known.get(table) {
            return known.clone();
        }
        let read = self.tables.get(table).and_then(|sql| read_columns(table, sql).ok());
        let read = read.map(Arc::new);
        self.known.insert(table.to_owned(), read.clone());
        read
    }
}

/// The schema steps of the next commits up to version `until`, and where the last of these stands; none if there is
/// no commit. Blocks on storage.
fn steps_after(
    database: &Database,
    at: Position,
    until: Version,
) -> Result<Option<(Position, Vec<SchemaStep>)>> {
    let commits = database.changes_after(at, SCAN)?;
    let mut steps = Vec::new();
    for commit in commits.iter().filter(|commit| commit.version() <= until) {
        let mut reader = BodyReader::default();
        database.commit_body(commit, &mut |part| {
            let mut decoder = Decoder(part);
            while let Some(change) = reader.next(&mut decoder)? {
                if let Change::Schema(step) = change {
                    steps.push(step);
                }
            }
            Ok(())
        })?;
    }
    Ok(commits.last().map(|last| (last.position(), steps)))
}

/// Lets SQLite itself say what columns `sql` makes.
fn read_columns(table: &str, sql: &str) -> Result<FeedColumns> {
    let failed = |error: rusqlite::Error| {
        Error::new(
            Kind::Corrupt,
            codes::SCHEMA_UNREADABLE,
            format!("table {table:?} cannot be read"),
        )
        .source(error)
    };
    let scratch = syncline_store::sqlite::in_memory()?;
    // One statement: a second one is an error.
    scratch.execute(sql, []).map_err(failed)?;
    let mut columns = scratch
        .prepare("SELECT name, pk, hidden, \"notnull\" FROM pragma_table_xinfo(?1)")
        .map_err(failed)?;
    let rows = columns
        .query_map([table], |row| {
            Ok((row.get(0)?, row.get::<_, i64>(1)?, row.get::<_, i64>(2)?, row.get::<_, bool>(3)?))
        })
        .map_err(failed)?;
    let mut names: Vec<String> = Vec::new();
    let mut key = Vec::new();
    let mut is_nullable = false;
    for row in rows {
        let (name, place, hidden, is_not_null) = row.map_err(failed)?;
        // Generated and hidden columns are neither stored nor shipped.
        if hidden != 0 {
            continue;
        }
        if place > 0 {
            key.push((place, names.len()));
            is_nullable |= !is_not_null;
        }
        names.push(name);
    }
    key.sort_unstable();
    let has_usable_key = !key.is_empty() && !is_nullable;
    Ok(FeedColumns { names, key: key.into_iter().map(|(_, at)| at).collect(), has_usable_key })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, sql: &str) -> Object {
        Object { kind: ObjectKind::Table, name: name.into(), table: name.into(), sql: sql.into() }
    }

    #[test]
    fn columns_are_those_that_are_stored() {
        let sql = r#"CREATE TABLE "a b"(x, y AS (x+1), z TEXT, "q""" INT,
                     PRIMARY KEY(z, x), FOREIGN KEY(x) REFERENCES not_there(y)) WITHOUT ROWID"#;
        let columns = FeedSchema::new(&[table("a b", sql)]).columns("a b").unwrap();
        assert_eq!(columns.names, ["x", "z", "q\""]);
        assert_eq!(columns.key, [1, 0]);
    }

    #[test]
    fn steps_are_followed_and_taken_back() {
        let first = table("t", "CREATE TABLE t(id INTEGER PRIMARY KEY, a)");
        let added = table("t", "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)");
        let renamed = table("u", "CREATE TABLE \"u\"(id INTEGER PRIMARY KEY, a, b)");
        let alter = |before: &Object, after: &Object| SchemaStep::Alter {
            objects: vec![(before.clone(), after.clone())],
            dropped_column: None,
        };
        let steps = [
            SchemaStep::Create(first.clone()),
            alter(&first, &added),
            alter(&added, &renamed),
            SchemaStep::Drop(renamed.clone()),
        ];
        let mut schema = FeedSchema::new(&[]);
        let names =
            |schema: &mut FeedSchema, table: &str| schema.columns(table).map(|c| c.names.len());
        for (step, t, u) in
            [(0, Some(2), None), (1, Some(3), None), (2, None, Some(3)), (3, None, None)]
        {
            schema.follow(&steps[step]);
            assert_eq!((names(&mut schema, "t"), names(&mut schema, "u")), (t, u), "after {step}");
        }
        for (step, t, u) in
            [(3, None, Some(3)), (2, Some(3), None), (1, Some(2), None), (0, None, None)]
        {
            schema.undo(&steps[step]);
            assert_eq!((names(&mut schema, "t"), names(&mut schema, "u")), (t, u), "before {step}");
        }
    }

    #[test]
    fn a_table_that_cannot_be_read_has_no_names() {
        let mut schema = FeedSchema::new(&[table("t", "CREATE TABLE t(a CHECK (nonsense(a)))")]);
        assert_eq!(schema.columns("t").map(|c| c.names.clone()), None);
        assert_eq!(schema.columns("gone"), None);
    }
}
