//! Estimates whether a read is long enough that it must not block A's writers.
//!
//! A SQLite file without a write-ahead log cannot be written while it is read. What takes about a second is read from
//! the file itself; what takes longer is read from a copy (`begin_apart`).

use crate::endpoint::{Endpoint, Engine, reached_end, stop_reading};
use crate::error::Result;

use crate::sync::job::TableJob;
use crate::sync::pair::Pair;
use crate::sync::sides::Sides;

/// Rows compared in about a second if each side computes its own digests.
const DIGESTED: u64 = 2_000_000;
/// Rows transferred or written in about a second.
const SENT: u64 = 10_000;

/// Whether it takes long to compare these tables whole.
pub(in crate::sync) fn is_long<'p>(
    sides: &Sides<'_>,
    pairs: impl Iterator<Item = &'p Pair>,
) -> bool {
    let digests = |end: &dyn Endpoint| end.engine() == Engine::Sqlite || !end.sends_every_row();
    let most = if digests(sides.a) && digests(sides.b) { DIGESTED } else { SENT };
    let rows = pairs.map(|pair| pair.a.rows.max(pair.b.rows).unwrap_or(0));
    rows.fold(0, u64::saturating_add) >= most
}

/// Whether it takes long to write what was found, and what is newer than the last time.
pub(in crate::sync) fn is_long_write(a: &mut dyn Endpoint, jobs: &[TableJob<'_>]) -> Result<bool> {
    let mut rows: u64 = jobs.iter().map(|job| job.work.counts.all()).sum();
    for job in jobs {
        let Some(since) = &job.since else { continue };
        let read = a.since(job.pair.plan_a(), since.as_deref(), false, &mut |_, _| {
            rows += 1;
            if rows < SENT { Ok(()) } else { Err(stop_reading()) }
        });
        reached_end(read)?;
    }
    Ok(rows >= SENT)
}
