//! Reads every row of a snapshot by SQL, and compares the digests with those that the copy had for that snapshot.
//!
//! That shares neither the WAL, nor the map, nor the page decoder with a round. The recount then compares the
//! [indexes](super::index). It has a thread of its own, so rounds go on.

use std::sync::Arc;

use syncline_base::background::{Background, StopSignal};
use syncline_base::change::{RowHasher, TableDigest};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::decoder::RowDecoder;
use super::index_checks::IndexCheck;
use super::snapshot::{SourceConnection, interrupted, whole_table_clause};
use crate::sqlite::raw::Db;
use crate::sqlite::recount::select;

/// A table whose rows differ between source and copy.
#[derive(Debug)]
pub(super) struct Mismatch {
    pub table: String,
    pub source: TableDigest,
    pub copy: TableDigest,
}

pub(super) type Recount = Background<Result<(Vec<Mismatch>, Vec<IndexCheck>)>>;

pub(super) fn start(
    mut snapshot: SourceConnection,
    tables: Vec<(Arc<RowDecoder>, TableDigest)>,
    mut indexes: Vec<IndexCheck>,
) -> Result<Recount> {
    let work = move |stop| {
        let mismatches = compare(&snapshot, &tables, &stop)?;
        for check in &mut indexes {
            check.run(&mut snapshot, &stop)?;
        }
        Ok((mismatches, indexes))
    };
    Background::spawn("syncline-recount", work).map_err(|error| {
        Error::unavailable(codes::THREAD_FAILED, format!("the recount has no thread: {error}"))
    })
}

fn compare(
    snapshot: &SourceConnection,
    tables: &[(Arc<RowDecoder>, TableDigest)],
    stop: &StopSignal,
) -> Result<Vec<Mismatch>> {
    assert!(!snapshot.db.is_autocommit(), "it is the round's snapshot");
    // A cached page would hide what has happened to the file.
    snapshot.db.execute_batch("PRAGMA shrink_memory")?;
    let mut mismatches = Vec::new();
    for (decoder, copy) in tables {
        let mut source = TableDigest::empty(copy.fingerprint);
        add_rows(snapshot.db, decoder, &mut source, stop)?;
        if source != *copy {
            mismatches.push(Mismatch { table: decoder.shape.name.clone(), source, copy: *copy });
        }
    }
    Ok(mismatches)
}

fn add_rows(db: Db, decoder: &RowDecoder, sum: &mut TableDigest, stop: &StopSignal) -> Result<()> {
    let mut hasher = RowHasher::default();
    let by_rowid = decoder.shape.keyed_by_rowid();
    let sql = format!("{} {}", select(&decoder.shape), whole_table_clause(db, &decoder.shape)?);
    db.query(&sql, &[], |row| {
        if stop.is_set() {
            return Err(interrupted());
        }
        hasher.start(by_rowid.then(|| row.i64(0)));
        for place in usize::from(by_rowid)..row.columns() {
            let value = match row.stored_text(place, decoder.encoding) {
                Some(bytes) => decoder.text(bytes),
                None => decoder.other_value(place, row.value(place)?),
            };
            hasher.push(value.value());
        }
        sum.rows += 1;
        sum.digest += hasher.finish();
        Ok(())
    })
}
