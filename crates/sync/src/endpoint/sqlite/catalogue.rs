//! Finds the entry of a table or an index in `sqlite_schema`, which has no index.
//!
//! A scan for each table would make a sync cost the square of their number. So each connection remembers the rowids of the
//! entries that it has seen. They are only hints, and every use checks them.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ffi::CStr;

use rusqlite::{Connection, OptionalExtension};
use syncline_base::error::Result;

use super::describe::rows;
use super::failure::failed;
use super::schema_text::LossySql;

type Rowids = RefCell<HashMap<String, i64>>;

const CLIENT_DATA: &CStr = c"syncline_schema_rowids";

pub(super) struct Entry {
    /// 0 for a virtual table.
    pub root: u32,
    /// None for an automatic index.
    pub sql: Option<LossySql>,
}

pub(super) fn entry(connection: &Connection, name: &str) -> Result<Option<Entry>> {
    const ENTRIES: &str = "SELECT name, rowid FROM sqlite_schema WHERE type IN ('table', 'index') ORDER BY rowid DESC";
    let rowids = rowids(connection)?;
    if let Some(entry) = remembered(connection, rowids, name)? {
        return Ok(Some(entry));
    }
    // An object that was just created is among the last.
    for limit in [64, -1] {
        let found: Vec<(LossySql, i64)> =
            rows(connection, &format!("{ENTRIES} LIMIT {limit}"), &[])?;
        rowids.borrow_mut().extend(found.into_iter().map(|(name, rowid)| (name.sql, rowid)));
        if let Some(entry) = remembered(connection, rowids, name)? {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

/// The statement that has made a table or an index.
pub(super) fn statement(connection: &Connection, name: &str) -> Result<Option<LossySql>> {
    Ok(entry(connection, name)?.and_then(|entry| entry.sql))
}

fn remembered(connection: &Connection, rowids: &Rowids, name: &str) -> Result<Option<Entry>> {
    const SQL: &str = "SELECT coalesce(rootpage, 0), sql FROM sqlite_schema \
        WHERE rowid = ? AND name = ? AND type IN ('table', 'index')";
    let Some(rowid) = rowids.borrow().get(name).copied() else { return Ok(None) };
    let mut select = connection.prepare_cached(SQL).map_err(failed)?;
    let found =
        select.query_row((rowid, name), |row| Ok(Entry { root: row.get(0)?, sql: row.get(1)? }));
    found.optional().map_err(failed)
}

fn rowids(connection: &Connection) -> Result<&Rowids> {
    // SAFETY: only this function uses that name. It sets the data once, and the data lives as long as the connection.
    unsafe {
        match connection.get_clientdata::<Rowids, _>(CLIENT_DATA).map_err(failed)? {
            Some(rowids) => Ok(rowids),
            None => Ok(&*connection
                .set_clientdata(CLIENT_DATA, Some(Rowids::default()))
                .map_err(failed)?),
        }
    }
}
