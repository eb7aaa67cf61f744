//! Counts what SQLite's ANALYZE would write into `sqlite_stat1`, with queries that only read.

use rusqlite::Connection;
use syncline_base::background::Background;
use syncline_base::change::{ValueRef, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::pacing::Pace;

use crate::sqlite::client::text::index_parts;
use crate::sqlite::connection::pace_until;
use crate::sqlite::raw::Db;

/// A smaller table counts as so large. Otherwise SQLite would scan it, also in the transaction that makes it grow.
pub(super) const FEWEST_ROWS: u64 = 100;

/// A row of `sqlite_stat1`.
#[derive(Debug, PartialEq)]
pub(crate) struct Entry {
    pub table: String,
    /// Empty for the table itself.
    pub index: String,
    /// The number of rows, and then how many share each prefix of the index.
    pub numbers: String,
}

/// A table that is being measured in the background. Dropping it stops that.
pub(crate) struct Measurement {
    pub table: String,
    thread: Background<Result<Vec<Entry>>>,
}

impl Measurement {
    pub fn begin(
        mut connection: Connection,
        table: String,
        rows: u64,
        pace: Pace,
    ) -> Result<Measurement> {
        let name = table.clone();
        let thread = Background::spawn("syncline-statistics", move |stop| {
            pace_until(&mut connection, stop)?;
            let db = Db::of(&connection);
            db.execute_batch("BEGIN")?;
            pace.run(|| measure(db, &name, rows))
        });
        Ok(Measurement { table, thread: thread.map_err(|error| thread_failed().source(error))? })
    }

    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    pub fn entries(mut self) -> Result<Vec<Entry>> {
        self.thread.join().ok_or_else(thread_failed)?
    }
}

fn thread_failed() -> Error {
    Error::invalid(codes::SQLITE_INTERNAL, "the thread that measures a table has failed")
}

/// Reads each index once for each of its columns. A table that was dropped meanwhile has no entries.
pub(super) fn measure(db: Db, table: &str, table_rows: u64) -> Result<Vec<Entry>> {
    let name = [ValueRef::Text(table)];
    if db
        .query_i64("SELECT 1 FROM main.sqlite_schema WHERE type = 'table' AND name = ?1", &name)?
        .is_none()
    {
        return Ok(Vec::new());
    }
    let entry =
        |index: &str, numbers: String| Entry { table: table.into(), index: index.into(), numbers };
    let mut entries = vec![entry("", table_rows.max(FEWEST_ROWS).to_string())];

    // The key of a table WITHOUT ROWID has no row in the schema, and goes by its table's name.
    let sql = "SELECT list.name, coalesce(object.name, ?1), concat(object.sql) FROM pragma_index_list(?1, 'main') AS list \
               LEFT JOIN main.sqlite_schema AS object ON object.type = 'index' AND object.name = list.name";
    let indexes = db.query_all(sql, &name, |row| {
        Ok((row.text(0)?.to_owned(), row.text(1)?.to_owned(), row.text(2)?.to_owned()))
    })?;
    for (index, known_as, definition) in indexes {
        let (terms, condition) = index_parts(&definition);
        // SQLite finds the index by itself, and refuses INDEXED BY for some conditions. A line break ends a comment.
        let source = format!("main.{} {condition}\n", quoted(table));
        let rows = if condition.is_empty() { table_rows } else { count(db, &source)? };
        if rows == 0 {
            continue;
        }
        let mut numbers = vec![if condition.is_empty() { rows.max(FEWEST_ROWS) } else { rows }];
        let keys = key_expressions(db, &index, &terms)?;
        for length in 1..=keys.len() {
            let groups = count(
                db,
                &format!("(SELECT 1 FROM {source} GROUP BY {})", keys[..length].join(", ")),
            )?;
            numbers.push(rows_per_group(rows, groups));
        }
        entries.push(entry(
            &known_as,
            numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(" "),
        ));
    }
    Ok(entries)
}

fn count(db: Db, source: &str) -> Result<u64> {
    Ok(db.query_i64(&format!("SELECT count(*) FROM {source}"), &[])?.unwrap_or(0) as u64)
}

/// Each column of the index, under the index's own collation. Only `terms` tell what an expression is.
fn key_expressions(db: Db, index: &str, terms: &[&str]) -> Result<Vec<String>> {
    let sql = "SELECT seqno, cid >= 0, name, coll FROM pragma_index_xinfo(?1, 'main') WHERE key";
    db.query_all(sql, &[ValueRef::Text(index)], |row| {
        let expression = match terms.get(row.i64(0) as usize) {
            Some(term) if row.i64(1) == 0 => format!("({term})"),
            _ => quoted(row.text(2)?),
        };
        Ok(format!("{expression} COLLATE {}", quoted(row.text(3)?)))
    })
}

/// As SQLite rounds: up, unless nearly all values are distinct.
fn rows_per_group(rows: u64, groups: u64) -> u64 {
    if rows * 10 <= groups * 11 { 1 } else { rows.div_ceil(groups.max(1)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::connection::in_memory;

    const SCHEMA: &str = "
        CREATE TABLE t (id INTEGER PRIMARY KEY, a, b TEXT COLLATE NOCASE, \"c, (d\", u UNIQUE, g AS (a % 7));
        CREATE INDEX plain ON t (a, b DESC, \"c, (d\");
        CREATE INDEX collated ON t (b COLLATE BINARY ASC, 'a');
        CREATE INDEX \"an (expression\" ON t (substr(b, 1, 1) COLLATE NOCASE DESC, /* , */ a % 3 -- )
            , g);
        CREATE INDEX partial ON t (b, id) WHERE a > 20 AND b <> ')' -- the end
        ;
        CREATE INDEX always ON t (a) WHERE 1;
        CREATE INDEX alike ON t (lower(b)) WHERE b LIKE 'a%';
        CREATE TABLE w (a, b, c, PRIMARY KEY (a, b)) WITHOUT ROWID;
        CREATE INDEX of_w ON w (c);
        INSERT INTO t SELECT value, iif(value < 300, NULL, value % 41), char(65 + value % 5 + 32 * (value % 2), 48 + value % 3),
            value % 11, iif(value % 4, value, NULL) FROM generate_series(1, 2000);
        INSERT INTO w SELECT value / 9, value, iif(value < 480, value, 0) FROM generate_series(1, 500);";

    #[test]
    fn the_figures_are_those_of_analyze() {
        let connection = in_memory().unwrap();
        let db = Db::of(&connection);
        db.execute_batch(SCHEMA).unwrap();
        let mut ours: Vec<Entry> = [("t", 2000), ("w", 500)]
            .iter()
            .flat_map(|(table, rows)| measure(db, table, *rows).unwrap())
            .collect();
        ours.retain(|entry| !entry.index.is_empty());
        ours.sort_by_key(|entry| entry.index.clone());

        db.execute_batch("ANALYZE").unwrap();
        let theirs = db.query_all("SELECT * FROM sqlite_stat1 ORDER BY idx", &[], |row| {
            Ok(Entry {
                table: row.text(0)?.into(),
                index: row.text(1)?.into(),
                numbers: row.text(2)?.into(),
            })
        });
        assert_eq!(ours, theirs.unwrap());
        assert_eq!(ours.len(), 9);
    }
}
