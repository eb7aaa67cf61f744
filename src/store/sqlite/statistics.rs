//! Keeps the query planner's statistics current. Each copy gathers its own, so they are in no commit and no digest.
//!
//! The digests count every table's rows, so it costs nothing to see which table has doubled or halved since it was
//! analyzed. Such a table is sampled, as `PRAGMA optimize` would. A client's ANALYZE makes every copy sample all tables.
//!
//! Left out: values that shift while the number of rows stays. That takes an ANALYZE.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use rusqlite::ffi;

use super::SqliteStore;
use super::client::text::has_word;
use super::meta::state::int;
use super::schema::cookie;
use crate::change::layout::is_system_table;
use crate::change::{ObjectKind, ValueRef, quoted};
use crate::error::Result;

/// Until one table has so many rows, no plan is slow, and a database gets no statistics.
const FIRST_AT_ROWS: u64 = 1000;
/// A smaller table counts as so large. Otherwise SQLite would scan it, also in the transaction that makes it grow.
const FEWEST_ROWS: u64 = 100;
/// So many entries of each index are read.
const SAMPLE: u32 = 2000;
/// Writes wait for a round, so it begins no further table after this time.
const ROUND: Duration = Duration::from_millis(20);
/// A table that swells and shrinks all the time is not analyzed more often than this.
const PAUSE: Duration = Duration::from_secs(1);

/// A row of `sqlite_stat1`.
#[derive(PartialEq)]
pub(super) struct Entry {
    table: String,
    index: String,
    /// The number of rows, and then how many share each prefix of the index.
    numbers: String,
}

impl SqliteStore {
    /// Makes the next rounds sample every table.
    pub(super) fn request_statistics(&mut self) {
        self.statistics.due = self.user_tables().map(|(name, _)| name.clone()).collect();
    }

    /// Analyzes some of the tables that need it, and returns whether more do. No transaction may be open.
    pub(crate) fn refresh_statistics(&mut self) -> Result<bool> {
        if self.statistics.last_round.is_none_or(|at| at.elapsed() >= PAUSE) {
            let stale = self.stale_tables()?;
            self.statistics.due.extend(stale);
        }
        self.statistics.due.retain(|table| self.schema.shapes.contains_key(table));
        if self.statistics.due.is_empty() {
            return Ok(false);
        }
        self.statistics.believed = None;
        self.statistics.last_round = Some(Instant::now());
        self.db.execute_batch(&format!("PRAGMA analysis_limit = {SAMPLE}"))?;
        let analyzed = self.in_group(SqliteStore::analyze_due_tables);
        self.db.execute_batch("PRAGMA analysis_limit = 0")?;
        analyzed.map(|()| !self.statistics.due.is_empty())
    }

    /// Call it in the open unit, after a client's statement that may have changed the statistics.
    pub(super) fn share_statistics(&mut self, before: &[Entry], is_analyze: bool) -> Result<()> {
        if self.stored_statistics()? != before {
            self.statistics.believed = None;
            self.make_connections_reload()?;
        }
        // Many writers merge only what changes rows or schema.
        if is_analyze && self.writer_share.is_none() {
            self.capture.spool.tail.analyze();
            self.capture.spool.entry_ended()?;
        }
        Ok(())
    }

    pub(super) fn stored_statistics(&self) -> Result<Vec<Entry>> {
        let sql = "SELECT 1 FROM main.sqlite_schema WHERE name = 'sqlite_stat1'";
        if self.db.query_i64(sql, &[])?.is_none() {
            return Ok(Vec::new());
        }
        let sql = "SELECT concat(tbl), concat(idx), concat(stat) FROM main.sqlite_stat1";
        self.db.query_all(sql, &[], |row| {
            Ok(Entry {
                table: row.text(0)?.into(),
                index: row.text(1)?.into(),
                numbers: row.text(2)?.into(),
            })
        })
    }

    /// Each with its number of rows.
    fn user_tables(&self) -> impl Iterator<Item = (&String, u64)> {
        let names = self.schema.shapes.keys().filter(|name| !is_system_table(name));
        names.map(|name| (name, self.row_count(name)))
    }

    /// A follower asks after every batch of commits, so this reads nothing from the file as a rule.
    fn stale_tables(&mut self) -> Result<Vec<String>> {
        if self.user_tables().all(|(_, rows)| rows < FIRST_AT_ROWS) {
            return Ok(Vec::new());
        }
        let believed = self.statistics.believed.take().map_or_else(|| self.believed_rows(), Ok)?;
        let is_stale = |&(table, rows): &(&String, u64)| {
            let rows = rows.max(FEWEST_ROWS);
            !believed.get(table).is_some_and(|&believed| rows / 2 < believed && believed / 2 < rows)
        };
        let stale = self.user_tables().filter(is_stale).map(|(table, _)| table.clone()).collect();
        self.statistics.believed = Some(believed);
        Ok(stale)
    }

    fn believed_rows(&self) -> Result<HashMap<String, u64>> {
        let mut believed = HashMap::new();
        let mut analyzed = HashSet::new();
        for Entry { table, index, numbers } in self.stored_statistics()? {
            let rows = numbers.split(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0);
            // A partial index has fewer rows than its table.
            let most = believed.entry(table).or_insert(FEWEST_ROWS);
            *most = rows.max(*most);
            analyzed.insert(index);
        }
        for object in self.schema.entries.iter().map(|entry| &entry.object) {
            let is_new_index = object.kind == ObjectKind::Index && !analyzed.contains(&object.name);
            // ANALYZE may write nothing about an empty index, as a partial one can be.
            if is_new_index && self.row_count(&object.table) > 0 && !has_word(&object.sql, "WHERE")
            {
                believed.remove(&object.table);
            }
        }
        Ok(believed)
    }

    fn analyze_due_tables(&mut self) -> Result<()> {
        let began = Instant::now();
        while let Some(table) = self.statistics.due.pop_first() {
            self.analyze(&table)?;
            if began.elapsed() >= ROUND {
                break;
            }
        }
        self.make_connections_reload()
    }

    /// A sample only estimates the number of rows, so the exact one is put in its place.
    fn analyze(&self, table: &str) -> Result<()> {
        self.db.execute_batch(&format!("ANALYZE main.{}", quoted(table)))?;
        let arguments = [ValueRef::Text(table), int(self.row_count(table).max(FEWEST_ROWS))];
        self.db.execute(
            "UPDATE main.sqlite_stat1 SET stat = ?2 || substr(stat, instr(stat || ' ', ' ')) WHERE tbl = ?1 \
             AND concat(idx) NOT IN (SELECT name FROM pragma_index_list(?1, 'main') WHERE partial)",
            &arguments,
        )?;
        self.db.execute(
            "INSERT INTO main.sqlite_stat1 SELECT ?1, NULL, ?2 || '' WHERE NOT EXISTS \
             (SELECT 1 FROM main.sqlite_stat1 WHERE tbl = ?1 AND CAST(stat AS INTEGER) = ?2)",
            &arguments,
        )
    }

    /// A connection reads the statistics with the schema, so only a new schema version brings it new ones.
    fn make_connections_reload(&mut self) -> Result<()> {
        let version = cookie(self.db)?.unwrap_or(0) + 1;
        let is_defensive = self.db.is_configured(ffi::SQLITE_DBCONFIG_DEFENSIVE);
        self.db.configure(ffi::SQLITE_DBCONFIG_DEFENSIVE, false)?;
        let raised = self.db.execute_batch(&format!("PRAGMA main.schema_version = {version}"));
        self.db.configure(ffi::SQLITE_DBCONFIG_DEFENSIVE, is_defensive)?;
        raised
    }
}
