//! The AUTOINCREMENT counters in `sqlite_sequence`. No hook reports them, so they are compared before and after a unit.
//! They are in no digest, but a promoted copy must continue where its source stopped.
//!
//! Clients may write it. What SQLite itself would not write there (two rows for one table, a text for
//! the number) is refused: it would mean something else on a copy.

use crate::change::ValueRef;
use crate::codes;
use crate::error::{Error, Result};
use crate::store::sqlite::raw::{Db, RawStatement};

/// The writer runs this after every insert into an AUTOINCREMENT table, so it avoids SQLite's sorter.
const READ: &str = "SELECT name, seq, typeof(name) = 'text' AND typeof(seq) = 'integer' \
    FROM main.sqlite_sequence";
const EXISTS: &str = "SELECT 1 FROM main.sqlite_schema WHERE name = 'sqlite_sequence'";

/// Each is prepared on first use. A writer reads the counters again after every rollback.
#[derive(Default)]
pub(crate) struct SequenceStatements {
    exists: Option<RawStatement>,
    read: Option<RawStatement>,
}

impl SequenceStatements {
    /// None while the database has no `sqlite_sequence`.
    fn reader(&mut self, db: Db) -> Result<Option<&mut RawStatement>> {
        if self.read.is_none() {
            let exists = match &mut self.exists {
                Some(prepared) => prepared,
                empty => empty.insert(db.prepare(EXISTS)?),
            };
            let mut is_found = false;
            exists.rows(&[], |_| {
                is_found = true;
                Ok(())
            })?;
            if is_found {
                self.read = Some(db.prepare(READ)?);
            }
        }
        Ok(self.read.as_mut())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Sequences {
    /// Sorted by table name.
    pub entries: Vec<(String, i64)>,
    /// There were duplicate names or values of the wrong type.
    irregular: bool,
}

/// A table, its entry before, its entry after.
type SequenceChange<'a> = (&'a str, Option<i64>, Option<i64>);

impl Sequences {
    pub fn read(db: Db) -> Result<Sequences> {
        Sequences::read_by(&mut SequenceStatements::default(), db)
    }

    pub fn read_by(statements: &mut SequenceStatements, db: Db) -> Result<Sequences> {
        let mut found = Sequences::default();
        let Some(stmt) = statements.reader(db)? else { return Ok(found) };
        stmt.rows(&[], |row| {
            found.irregular |= row.i64(2) == 0;
            found.entries.push((row.text(0)?.to_owned(), row.i64(1)));
            Ok(())
        })?;
        // Of several rows with one name, SQLite uses the first.
        let rows = found.entries.len();
        found.entries.sort_by(|(one, _), (other, _)| one.cmp(other));
        found.entries.dedup_by(|(one, _), (other, _)| one == other);
        found.irregular |= found.entries.len() < rows;
        Ok(found)
    }

    pub fn get(&self, name: &str) -> Option<i64> {
        let found = self.entries.binary_search_by(|(known, _)| known.as_str().cmp(name));
        found.ok().map(|i| self.entries[i].1)
    }

    /// The entries that differ in `new`, plus those of the tables in `also`. Fails if a client wrote an irregular
    /// entry.
    ///
    /// A copy advances its own counters when it inserts. So it needs an entry even where a client or a failed statement
    /// left the writer's counter unchanged.
    pub fn changes<'a>(
        &'a self,
        new: &'a Sequences,
        also: &[&'a str],
    ) -> Result<Vec<SequenceChange<'a>>> {
        if new.irregular && !self.irregular {
            let message = "sqlite_sequence must have one row for a table, a name and an integer";
            return Err(Error::invalid(codes::SEQUENCE_INVALID, message)
                .hint("UPDATE the row that is there, or DELETE it first"));
        }
        let mut names: Vec<&str> =
            self.entries.iter().chain(&new.entries).map(|(name, _)| name.as_str()).collect();
        names.extend(also);
        names.sort_unstable();
        names.dedup();
        let both = names.into_iter().map(|name| (name, self.get(name), new.get(name)));
        Ok(both.filter(|(name, old, new)| old != new || also.contains(name)).collect())
    }
}

pub(crate) fn set(db: Db, table: &str, seq: Option<i64>) -> Result<()> {
    if !exists(db)? {
        match seq {
            // SQLite creates `sqlite_sequence` with the first AUTOINCREMENT table, but clients may write any name to
            // it.
            Some(_) => db.execute_batch(
                "CREATE TABLE _syncline_counts (id INTEGER PRIMARY KEY AUTOINCREMENT); \
                 DROP TABLE _syncline_counts",
            )?,
            None => return Ok(()),
        }
    }
    let name = ValueRef::Text(table);
    db.execute("DELETE FROM main.sqlite_sequence WHERE name = ?1", &[name])?;
    match seq {
        Some(seq) => {
            let sql = "INSERT INTO main.sqlite_sequence (name, seq) VALUES (?1, ?2)";
            db.execute(sql, &[name, ValueRef::Integer(seq)])
        }
        None => Ok(()),
    }
}

/// Runs `work`, which restores rows of an AUTOINCREMENT table, and preserves the counter. A client may have set it
/// below those rows' ids.
pub(crate) fn preserving<T>(db: Db, table: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let before = entry(db, table)?;
    let done = work()?;
    if entry(db, table)? != before {
        set(db, table, before)?;
    }
    Ok(done)
}

fn entry(db: Db, table: &str) -> Result<Option<i64>> {
    let sql = "SELECT seq FROM main.sqlite_sequence WHERE name = ?1";
    db.query_i64(sql, &[ValueRef::Text(table)])
}

pub(crate) fn clear(db: Db) -> Result<()> {
    if exists(db)? { db.execute_batch("DELETE FROM main.sqlite_sequence") } else { Ok(()) }
}

pub(crate) fn exists(db: Db) -> Result<bool> {
    Ok(db.query_i64(EXISTS, &[])?.is_some())
}
