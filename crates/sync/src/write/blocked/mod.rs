//! Writes rows that block each other, for single runs, `--follow` and `--log` alike.
//!
//! A's rows satisfy A's constraints together. B checks its own row by row, so there may be no order in which it takes
//! them. The remedy is always one of three: give a row a placeholder for a while, write the rows in one transaction, or
//! delete and insert them there.
//!
//! | The rows | Known | Remedy |
//! | --- | --- | --- |
//! | refer to each other through a nullable column | from the schema | a placeholder (`deferred`), replaced later (`relink`) |
//! | refer to each other through NOT NULL columns | from the schema | one transaction (`cycle`) |
//! | need a unique value that a blocked row has | once they are held | a placeholder (`placeholders`) |
//! | change a value that others refer to | once they are held | delete and insert (`reinsert`) |
//!
//! [`unblock`] applies the last two. The engines supply only the SQL that makes one transaction independent of the order
//! of its rows: they defer or postpone foreign key checks, and swap unique values within a batch.

pub(crate) mod columns;
pub(crate) mod cycle;
mod deferred;
mod placeholders;
mod reinsert;
pub(crate) mod relink;

use syncline_base::error::Result;

use crate::job::TableJob;
use crate::job::permit::Permit;
use crate::memory::Attempted;
use crate::pair::Pair;
use crate::sides::Sides;

/// Changes B so that held rows no longer wait for each other. Returns whether B was changed.
pub(crate) fn unblock(
    sides: &mut Sides<'_>,
    tables: &[Pair],
    jobs: &mut [TableJob<'_>],
    attempted: &mut Attempted,
) -> Result<bool> {
    // Both remedies change rows that B has.
    if jobs.iter().any(|job| job.permit == Permit::OnlyInserts) {
        return Ok(false);
    }
    Ok(placeholders::free_unique_values(sides, jobs)?
        || reinsert::replace(sides, tables, jobs, attempted)?)
}
