//! The AUTOINCREMENT counters in `sqlite_sequence`. No hook reports them, so they are compared before and after a unit.
//! They are in no digest, but a promoted copy must continue where its source stopped.
//!
//! Clients may write it. What SQLite itself would not write there (two rows for one table, a text for
//! the number) is refused: it would mean something else on a copy.

use std::collections::{BTreeSet, HashMap};

use syncline_base::change::ValueRef;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::sqlite::raw::{Db, RawStatement};

const READ: &str = "SELECT name, seq, typeof(name) = 'text' AND typeof(seq) = 'integer' \
    FROM main.sqlite_sequence";
const INSERT: &str = "INSERT INTO main.sqlite_sequence (name, seq) VALUES (?1, ?2)";
const EXISTS: &str = "SELECT 1 FROM main.sqlite_schema WHERE name = 'sqlite_sequence'";

/// Each is prepared on first use. A writer reads the counters again after every rollback.
#[derive(Default)]
pub(crate) struct SequenceStatements {
    exists: Option<RawStatement>,
    read: Option<RawStatement>,
    get: Option<RawStatement>,
    update: Option<RawStatement>,
    /// Where each table's counter was last found. The table has no index.
    rowids: HashMap<String, i64>,
}

fn prepared<'a>(
    kept: &'a mut Option<RawStatement>,
    db: Db,
    sql: &str,
) -> Result<&'a mut RawStatement> {
    match kept {
        Some(prepared) => Ok(prepared),
        empty => Ok(empty.insert(db.prepare(sql)?)),
    }
}

impl SequenceStatements {
    /// None while the database has no `sqlite_sequence`.
    fn reader(&mut self, db: Db) -> Result<Option<&mut RawStatement>> {
        if self.read.is_none() {
            let exists = prepared(&mut self.exists, db, EXISTS)?;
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

    /// One table's counter. `sqlite_sequence` must exist.
    pub fn get(&mut self, db: Db, table: &str) -> Result<Option<i64>> {
        const GET: &str = "SELECT seq FROM main.sqlite_sequence WHERE rowid = ?1 AND name = ?2";
        const FIND: &str = "SELECT rowid, seq FROM main.sqlite_sequence WHERE name = ?1 LIMIT 1";
        let name = ValueRef::Text(table);
        let mut counter = None;
        if let Some(&rowid) = self.rowids.get(table) {
            prepared(&mut self.get, db, GET)?.rows(&[ValueRef::Integer(rowid), name], |row| {
                counter = Some(row.i64(0));
                Ok(())
            })?;
        }
        if counter.is_none()
            && let Some((rowid, seq)) =
                db.query_row(FIND, &[name], |row| Ok((row.i64(0), row.i64(1))))?
        {
            self.rowids.insert(table.into(), rowid);
            counter = Some(seq);
        }
        Ok(counter)
    }

    /// Like [`set`], without a search if the table has had a counter.
    pub fn set(&mut self, db: Db, table: &str, seq: Option<i64>) -> Result<()> {
        const UPDATE: &str = "UPDATE main.sqlite_sequence SET seq = ?1 WHERE rowid = ?2";
        let (Some(new), Some(_)) = (seq, self.reader(db)?) else { return set(db, table, seq) };
        match self.get(db, table)? {
            None => set(db, table, seq),
            Some(old) if old == new => Ok(()),
            Some(_) => prepared(&mut self.update, db, UPDATE)?
                .execute(&[new, self.rowids[table]].map(ValueRef::Integer)),
        }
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

    /// Returns the former counter.
    pub fn replace(&mut self, name: &str, counter: Option<i64>) -> Option<i64> {
        match (self.entries.binary_search_by(|(known, _)| known.as_str().cmp(name)), counter) {
            (Ok(i), Some(counter)) => Some(std::mem::replace(&mut self.entries[i].1, counter)),
            (Ok(i), None) => Some(self.entries.remove(i).1),
            (Err(i), _) => {
                self.entries.splice(i..i, counter.map(|counter| (name.into(), counter)));
                None
            }
        }
    }

    /// The entries that differ in `new`, plus those of the tables in `also`. Fails if a client wrote an irregular
    /// entry.
    ///
    /// A copy advances its own counters when it inserts. So it needs an entry even where a client or a failed statement
    /// left the writer's counter unchanged.
    pub fn changes<'a>(
        &'a self,
        new: &'a Sequences,
        also: &BTreeSet<&'a str>,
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
        Some(seq) => db.execute(INSERT, &[name, ValueRef::Integer(seq)]),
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

pub(crate) fn replace_all(db: Db, counters: &[(String, i64)]) -> Result<()> {
    if exists(db)? {
        db.execute_batch("DELETE FROM main.sqlite_sequence")?;
    }
    let Some(((table, seq), others)) = counters.split_first() else { return Ok(()) };
    // This one creates the table, if need be.
    set(db, table, Some(*seq))?;
    let mut insert = db.prepare(INSERT)?;
    let mut names = BTreeSet::from([table]);
    for (table, seq) in others {
        match names.insert(table) {
            true => insert.execute(&[ValueRef::Text(table), ValueRef::Integer(*seq)])?,
            false => set(db, table, Some(*seq))?,
        }
    }
    Ok(())
}

pub(crate) fn exists(db: Db) -> Result<bool> {
    Ok(db.query_i64(EXISTS, &[])?.is_some())
}
