//! Keeps the query planner's statistics current. Each copy gathers its own, so they are in no commit and no digest.
//!
//! The digests count every table's rows, so it costs nothing to see which table has doubled or halved since it was
//! measured. A client's ANALYZE makes every copy measure all tables. A small table is measured between two groups, and a
//! large one on a thread of its own, from a snapshot.
//!
//! SQLite's ANALYZE would stop writes while it reads. With `analysis_limit` it reads only the start of each index, and
//! on skewed values that gives worse plans than no statistics do.
//!
//! Left out: values that shift while the number of rows stays. That takes an ANALYZE.

pub(super) mod measure;

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use rusqlite::ffi;
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{ObjectKind, ValueRef};
use syncline_base::error::Result;
use syncline_base::pacing::Pace;

use self::measure::{Entry, FEWEST_ROWS, Measurement, measure};
use super::SqliteStore;
use super::client::text::has_word;
use super::connection::open_readonly;
use super::schema::cookie;

/// Until one table has so many rows, no plan is slow, and a database gets no statistics.
const FIRST_AT_ROWS: u64 = 1000;
/// A table with more rows than this is measured in the background.
const SMALL_TABLE: u64 = 10_000;
/// Writes wait for a round, so it begins no further table after this time.
const ROUND: Duration = Duration::from_millis(20);
/// A table that swells and shrinks all the time is not measured more often than this.
const PAUSE: Duration = Duration::from_secs(1);
/// A round that fails may have read a whole table.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(600);

impl SqliteStore {
    /// Makes the next rounds measure every table.
    pub(super) fn request_statistics(&mut self) {
        self.statistics.due = self.user_tables().map(|(name, _)| name.clone()).collect();
    }

    /// Measures some of the tables that need it, and returns whether it has stored any. No transaction may be open.
    pub fn refresh_statistics(&mut self, pace: impl Fn() -> Pace) -> Result<bool> {
        if self.statistics.paused_until.is_none_or(|until| Instant::now() >= until) {
            let stale = self.stale_tables()?;
            self.statistics.due.extend(stale);
        }
        let stored = self.run_round(pace);
        if !matches!(stored, Ok(false)) {
            let pause = if stored.is_ok() { PAUSE } else { PAUSE_AFTER_FAILURE };
            self.statistics.paused_until = Some(Instant::now() + pause);
            self.statistics.believed = None;
        }
        stored
    }

    fn run_round(&mut self, pace: impl Fn() -> Pace) -> Result<bool> {
        let began = Instant::now();
        let mut measured = Vec::new();
        if let Some(finished) = self.statistics.running.take_if(|it| it.is_finished()) {
            self.statistics.due.remove(&finished.table);
            measured.push((finished.table.clone(), finished.entries()?));
        }
        self.statistics.due.retain(|table| self.schema.shapes.contains_key(table));
        for table in self.statistics.due.clone() {
            let rows = self.row_count(&table);
            if rows > SMALL_TABLE {
                if self.statistics.running.is_none() {
                    let connection = open_readonly(self.disk.as_ref(), &self.path)?;
                    self.statistics.running =
                        Some(Measurement::begin(connection, table, rows, pace())?);
                }
            } else if began.elapsed() < ROUND {
                self.statistics.due.remove(&table);
                let entries = measure(self.db, &table, rows)?;
                measured.push((table, entries));
            }
        }
        if measured.is_empty() {
            return Ok(false);
        }
        self.in_group(|store| store.store_statistics(&measured))?;
        Ok(true)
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

    /// Deletes the values that a client's ANALYZE has copied from indexes. They outlive their rows.
    pub fn delete_samples(&mut self) -> Result<()> {
        let has_table = "SELECT 1 FROM main.sqlite_schema WHERE name = 'sqlite_stat4'";
        for sql in [has_table, "SELECT 1 FROM main.sqlite_stat4"] {
            if self.db.query_i64(sql, &[])?.is_none() {
                return Ok(());
            }
        }
        self.in_group(|store| store.db.execute("DELETE FROM main.sqlite_stat4", &[]))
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

    fn store_statistics(&mut self, measured: &[(String, Vec<Entry>)]) -> Result<()> {
        // It only creates SQLite's tables for statistics.
        self.db.execute_batch("ANALYZE main.sqlite_schema")?;
        for (table, entries) in measured {
            let name = ValueRef::Text(table);
            self.db.execute("DELETE FROM main.sqlite_stat1 WHERE tbl = ?1", &[name])?;
            self.db.execute("DELETE FROM main.sqlite_stat4 WHERE tbl = ?1", &[name])?;
            for Entry { index, numbers, .. } in entries {
                let sql = "INSERT INTO main.sqlite_stat1 VALUES (?1, nullif(?2, ''), ?3)";
                self.db.execute(sql, &[name, ValueRef::Text(index), ValueRef::Text(numbers)])?;
            }
        }
        self.make_connections_reload()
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
