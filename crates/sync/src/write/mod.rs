//! Writes the differences to B.
//!
//! `fill` reads the wanted rows from A, and [`apply`] writes them in batches that tune themselves (`tuner`). `refused`
//! finds the rows that B does not take, which are then held until `retry` succeeds. `blocked` writes the rows that
//! only wait for each other, and `large` sends a large row between the others.

pub(crate) mod apply;
pub(crate) mod blocked;
pub(crate) mod fill;
pub(crate) mod large;
pub(crate) mod refused;
pub(crate) mod retry;
mod tuner;

use syncline_base::error::Result;

use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::pair::Pair;
use crate::sides::Sides;
use blocked::cycle::Cycle;
use blocked::relink::{complete, unlink};
use fill::{put, remove};
use retry::retry_held;

/// Writes each job's work in batches, and retries the held rows. `tables` are all tables of the sync, in write order.
pub(crate) fn write_differences(
    sides: &mut Sides<'_>,
    tables: &[Pair],
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let mut cycles = Cycle::all(jobs, sides.b.engine());
    for at in 0..jobs.len() {
        if let Some(cycle) = cycles.iter_mut().find(|cycle| cycle.tables.start == at) {
            cycle.put(sides, jobs, writing)?;
        }
        put(sides, jobs, at, writing)?;
        complete(sides.b, jobs, at, writing)?;
    }
    unlink(sides.b, jobs)?;
    for job in jobs.iter_mut().rev() {
        remove(sides.b, job, writing)?;
    }
    retry_held(sides, tables, jobs, writing)?;
    cycles.iter().for_each(|cycle| cycle.explain(jobs, writing.events));
    Ok(())
}
