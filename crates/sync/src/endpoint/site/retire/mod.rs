//! Retires a site: deletes its rows and its saved state, and then forgets it.
//!
//! ```text
//!   Preview ─▶ the operator confirms ─▶ Start ─▶ Delete, Delete, … ─▶ Finish
//! ```
//!
//! This module sends the steps, and [`steps`] answers each beside the database connection, so no row or key crosses the
//! link. Nothing records the progress: a repeated command finds whatever is left.
//!
//! The site is released before any row is deleted. Its next sync therefore compares all rows, even after an interrupted
//! retirement, and even if it keeps its positions in a file.
//!
//! Left out: stopping the site's sync. The preview tells whether one seems to run.

mod order;
mod request;
pub(crate) mod steps;

use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use syncline_base::error::Result;

use super::Site;
use crate::endpoint::Endpoint;
use crate::endpoint::registry::Operation;

pub use request::Step;

const FIRST_BATCH_ROWS: u64 = 100;
const MAX_BATCH_ROWS: u64 = 10_000;
/// Other sites may wait for a batch. Its cost varies, because B checks foreign keys with or without an index.
const BATCH_TARGET: Duration = Duration::from_millis(500);

/// What retiring a site would delete.
#[derive(Debug, Serialize, Deserialize)]
pub struct Preview {
    /// The tables that sites write, children first.
    pub tables: Vec<TableRows>,
    /// A sync of the site holds a lease.
    pub is_running: bool,
    /// Seconds since the site's newest round. A sync from cron holds no lease between its runs.
    pub round_age: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TableRows {
    pub table: String,
    pub rows: u64,
}

impl Preview {
    pub fn rows(&self) -> u64 {
        self.tables.iter().map(|table| table.rows).sum()
    }
}

pub fn preview(b: &mut dyn Endpoint, site: &Site) -> Result<Preview> {
    send(b, site, Step::Preview)
}

/// Returns the number of deleted rows. After each batch, `progress` gets the table and that number so far.
pub fn retire(
    b: &mut dyn Endpoint,
    site: &Site,
    preview: &Preview,
    progress: &mut dyn FnMut(&str, u64),
) -> Result<u64> {
    send::<()>(b, site, Step::Start)?;
    let mut total = 0;
    for TableRows { table, rows } in preview.tables.iter().filter(|table| table.rows > 0) {
        let mut limit = FIRST_BATCH_ROWS;
        // A running sync could refill the table forever. `Finish` reports what is left.
        let mut allowance = rows.saturating_add(preview.rows());
        while allowance > 0 {
            let began = Instant::now();
            let deleted: u64 = send(b, site, Step::Delete { table: table.clone(), limit })?;
            total += deleted;
            allowance = allowance.saturating_sub(deleted);
            progress(table, total);
            if deleted < limit {
                break;
            }
            limit = next_limit(limit, began.elapsed());
        }
    }
    send::<()>(b, site, Step::Finish)?;
    Ok(total)
}

fn next_limit(limit: u64, took: Duration) -> u64 {
    let next = if took < BATCH_TARGET { limit * 2 } else { limit / 2 };
    next.clamp(FIRST_BATCH_ROWS, MAX_BATCH_ROWS)
}

fn send<T: DeserializeOwned>(b: &mut dyn Endpoint, site: &Site, step: Step) -> Result<T> {
    Operation::Retire(site.clone(), step).send(b)
}
