//! Finds the row that a write has to change, however its key is spelled.
//!
//! The index finds a key in the table's usual [`Spelling`]. One scan lists the other keys, so that a new row costs no
//! scan of its own. Our writes never add to that list. Another program's may, so the scan is then repeated, in at most a
//! tenth of the time, and if possible before the write lock is taken.

use std::collections::HashMap;
use std::time::Instant;

use rusqlite::types::ValueRef as Sql;
use rusqlite::{CachedStatement, Connection, OptionalExtension, params_from_iter};
use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::failure::failed;
use super::read::{self, by_key, each_stored, has_one_spelling, invalid_text, sql_value};
use super::spelling::Spelling;
use crate::endpoint::site::SiteScope;
use crate::endpoint::{Batch, Plan, Row, canon, sort};

/// The pause after a scan, as a multiple of its duration.
const PAUSE_PER_SCAN: u32 = 10;
/// At a centre, nearly all other writes are those of other sites, which leave this site's keys alone.
const PAUSE_PER_SCAN_OF_SITE: u32 = 1_000;

/// A connection's scans, by table and site.
#[derive(Default)]
pub(super) struct KeyScans(HashMap<(String, Option<String>), KeyScan>);

struct KeyScan {
    plan: Plan,
    spelling: Spelling,
    data_version: i64,
    repeat_after: Instant,
    /// The stored values of each key that has an unusual spelling; `None` if there is no such key.
    unusual: Option<Connection>,
}

impl KeyScans {
    /// Scans the keys now if the batch needs a new scan, so that other writers need not wait for it.
    pub fn prepare(&mut self, connection: &Connection, batch: &Batch<'_>) -> Result<()> {
        let plan = batch.plan;
        if has_one_spelling(plan) || self.recent(plan, data_version(connection)?).is_some() {
            return Ok(());
        }
        let spelling = Spelling::of(connection, &plan.only_key())?;
        let mut lookup = KeyLookup::new(connection, plan, spelling, self)?;
        for key in batch.deletes.iter().chain(batch.puts.iter().map(|(key, _)| key)) {
            if lookup.scan.is_none() {
                lookup.find(key)?;
            }
        }
        Ok(())
    }

    fn recent(&self, plan: &Plan, data_version: i64) -> Option<&KeyScan> {
        let scan = self.0.get(&scan_name(plan))?;
        (scan.data_version == data_version || Instant::now() < scan.repeat_after).then_some(scan)
    }
}

fn scan_name(plan: &Plan) -> (String, Option<String>) {
    (plan.table.clone(), plan.site.as_ref().map(SiteScope::condition))
}

fn data_version(connection: &Connection) -> Result<i64> {
    connection.pragma_query_value(None, "data_version", |row| row.get(0)).map_err(failed)
}

pub(super) struct StoredRow {
    pub canonical: Row,
    /// The plan's columns, as the file has them.
    pub values: Vec<Value>,
}

/// Finds rows by their keys, whatever the filter says.
pub(super) struct KeyLookup<'a> {
    connection: &'a Connection,
    plan: &'a Plan,
    select: CachedStatement<'a>,
    spelling: Spelling,
    scans: &'a mut KeyScans,
    /// The scan for this batch, once a key was not found in the usual spelling.
    scan: Option<(String, Option<String>)>,
}

impl<'a> KeyLookup<'a> {
    pub fn new(
        connection: &'a Connection,
        plan: &'a Plan,
        spelling: Spelling,
        scans: &'a mut KeyScans,
    ) -> Result<KeyLookup<'a>> {
        let everything = Plan { filter: None, ..plan.clone() };
        let select = connection.prepare_cached(&by_key(&everything)).map_err(failed)?;
        Ok(KeyLookup { connection, plan, select, spelling, scans, scan: None })
    }

    pub fn find(&mut self, key: &[u8]) -> Result<Option<StoredRow>> {
        let values = canon::decode_key(key)?;
        self.refuse_invalid_text(&values)?;
        let found = self.find_as(key, &self.spelling.apply(values))?;
        if found.is_some() || has_one_spelling(self.plan) {
            return Ok(found);
        }
        self.unusual_spelling(key)?.map_or(Ok(None), |values| self.find_as(key, &values))
    }

    fn find_as(&mut self, key: &[u8], spelled: &[Value]) -> Result<Option<StoredRow>> {
        let mut there = None;
        each_stored(
            self.connection,
            self.plan,
            &mut self.select,
            spelled,
            |found, row, stored| {
                // The collation may match other keys too.
                if found == key {
                    let values = read::values(stored, self.plan.columns.len()).map_err(failed)?;
                    there = Some(StoredRow { canonical: row.to_vec(), values });
                }
                Ok(())
            },
        )?;
        Ok(there)
    }

    fn unusual_spelling(&mut self, key: &[u8]) -> Result<Option<Vec<Value>>> {
        let name = match self.scan.take() {
            Some(name) => name,
            None => self.refresh_scan()?,
        };
        let scan = &self.scans.0[&*self.scan.insert(name)];
        let Some(unusual) = &scan.unusual else { return Ok(None) };
        let stored: Option<Vec<u8>> = unusual
            .prepare_cached("SELECT stored FROM keys WHERE key = ?")
            .and_then(|mut select| select.query_row([key], |row| row.get(0)).optional())
            .map_err(sort::failed)?;
        stored.map(|stored| canon::decode_row(&stored, self.plan.key)).transpose()
    }

    /// Scans the keys unless an earlier scan will do. Returns the scan's name.
    fn refresh_scan(&mut self) -> Result<(String, Option<String>)> {
        let plan = Plan { filter: None, ..self.plan.only_key() };
        let (name, data_version) = (scan_name(&plan), data_version(self.connection)?);
        let (recent, began) = (self.scans.recent(&plan, data_version), Instant::now());
        let is_current = recent.is_some_and(|it| it.plan == plan && it.spelling == self.spelling);
        if !is_current {
            let unusual = self.unusual_keys(&plan)?;
            let pause = if plan.site.is_some() { PAUSE_PER_SCAN_OF_SITE } else { PAUSE_PER_SCAN };
            let repeat_after = Instant::now() + began.elapsed() * pause;
            let spelling = self.spelling.clone();
            let scan = KeyScan { plan, spelling, data_version, repeat_after, unusual };
            self.scans.0.insert(name.clone(), scan);
        }
        Ok(name)
    }

    fn unusual_keys(&self, plan: &Plan) -> Result<Option<Connection>> {
        let file = sort::temporary("CREATE TABLE keys (key BLOB PRIMARY KEY, stored BLOB)")?;
        let mut select = self.connection.prepare(&read::selection(plan, &[])).map_err(failed)?;
        each_stored(self.connection, plan, &mut select, &[], |key, _, stored| {
            let stored = read::values(stored, plan.key).map_err(failed)?;
            if stored != self.spelling.apply(canon::decode_key(key)?) {
                file.prepare_cached("INSERT OR IGNORE INTO keys VALUES (?, ?)")
                    .and_then(|mut insert| insert.execute((key, canon::encode_row(&stored))))
                    .map_err(sort::failed)?;
            }
            Ok(())
        })?;
        Ok((file.total_changes() > 0).then_some(file))
    }

    /// Fails if the table has this key as text that is not UTF-8. A write would add a second row, with a blob as its key.
    fn refuse_invalid_text(&mut self, key: &[Value]) -> Result<()> {
        let cells = self.plan.columns.iter().zip(key);
        if cells.clone().all(|cell| invalid_text(cell).is_none()) {
            return Ok(());
        }
        let as_text = cells.map(|cell| invalid_text(cell).map_or(sql_value(cell.1), Sql::Text));
        if !self.select.exists(params_from_iter(as_text)).map_err(failed)? {
            return Ok(());
        }
        let what = format!("{}: the row's key is text that is not UTF-8", self.plan.table);
        Err(Error::invalid(codes::ROW_REFUSED, what).hint("correct the key on both sides"))
    }
}
