//! Turns the rows that were read into work for B: compares the slices, checks their deletes, and adds the log's keys.

use std::time::Instant;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::fetched::{Fetched, FetchedTable};
use crate::compare::key_collisions::refuse_collisions;
use crate::compare::questions::ask;
use crate::compare::read_only::ReadOnly;
use crate::compare::{Found, LOOKED_UP, Totals, find_differences, totals};
use crate::endpoint::chunk::Difference;
use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Range};
use crate::guard::hidden::hidden_keys;
use crate::guard::outgrown_key::displaced_rows;
use crate::guard::unequal_keys::lossy_update;
use crate::job::TableJob;
use crate::pair::Pair;
use crate::sides::{Side, Sides};

/// Looks for B's first key from the slice on, and adds the time to the slice's fixed cost. A table that is read in
/// one piece is not worth the question.
pub(super) fn locate_slice(
    b: &mut dyn Endpoint,
    pair: &Pair,
    table: &mut FetchedTable,
) -> Result<()> {
    let Some(slice) = table.slice.as_ref().filter(|slice| **slice != Range::ALL) else {
        return Ok(());
    };
    let started = Instant::now();
    let first = ask(b, Side::B, &[(pair, Measure::NthKey(slice.after.clone(), 1))])?.take().key;
    table.cost.fixed += started.elapsed();
    table.is_beyond_b = first.is_none();
    Ok(())
}

/// Adds the differences of a slice to the job, apart from the keys that the round writes anyway.
pub(super) fn compare_slice(
    b: &mut dyn Endpoint,
    fetched: &mut Fetched<'_>,
    at: usize,
    slice: &Range,
    job: &mut TableJob<'_>,
) -> Result<()> {
    // The comparison borrows `fetched` for its rows, so the keys are taken out meanwhile.
    let mut table = fetched.tables.insert(at, Default::default()).expect("the slice was read");
    let mut overlapping = Vec::new();
    let sides = &mut Sides { a: &mut ReadOnly(fetched), b };
    let totals = match table.is_beyond_b {
        true => Totals { rows: [table.cost.rows as u64, 0], ..Totals::default() },
        false => totals(sides, job.pair, slice)?,
    };
    find_differences(sides, job.pair, slice, totals, &mut |mut found| {
        table.differences += match &found {
            Found::Rows(rows) => rows.len() as u64,
            Found::OnlyInA(_, rows) => *rows,
        };
        match &mut found {
            Found::Rows(rows) => rows.retain(|(key, _)| !table.has_key(key)),
            Found::OnlyInA(range, _) if table.has_key_in(range) => {
                overlapping.push(range.clone());
                return Ok(());
            }
            Found::OnlyInA(..) => {}
        }
        job.work.add(found)
    })?;
    for range in &overlapping {
        fetched.rows.each(at, range, &mut |key, _| {
            if table.has_key(key) { Ok(()) } else { job.work.add_row(key, Difference::OnlyInA) }
        })?;
    }
    fetched.tables.insert(at, table);
    Ok(())
}

/// Why the keys of a slice do not mean the same rows in A and B, if that is so.
pub(super) fn refusal(sides: &mut Sides<'_>, job: &mut TableJob<'_>) -> Result<Option<Error>> {
    if job.work.counts.only_in_a > 0 {
        // This sees only the rows of this round. B itself refuses a key that collides with one of another slice.
        match refuse_collisions(sides.a, job.pair) {
            Err(error) if error.code() == codes::KEYS_COLLIDE => return Ok(Some(error)),
            checked => checked?,
        }
    }
    if job.work.counts.only_in_b == 0 {
        return Ok(None);
    }
    match displaced_rows(sides, job)? {
        None => lossy_update(sides, job),
        cause => Ok(cause),
    }
}

/// Adds the keys that need no comparison to the job. No row in `protected` is deleted.
pub(super) fn add_keys(
    b: &mut dyn Endpoint,
    fetched: &Fetched<'_>,
    at: usize,
    protected: Option<&Range>,
    job: &mut TableJob<'_>,
) -> Result<()> {
    let Some(table) = fetched.tables.get(&at) else { return Ok(()) };
    for keys in table.keys.chunks(LOOKED_UP) {
        let mut gone = Vec::new();
        fetched.rows.each_of(at, keys, |key, row| {
            if row.is_some() {
                job.work.add_row(key, Difference::Changed)?;
            } else if !job.may_delete() {
                job.outcome.postponed_deletes += 1;
            } else if !protected.is_some_and(|range| range.contains(key)) {
                gone.push(key.clone());
            }
            Ok(())
        })?;
        // B deletes by key alone, but its row with that key may be outside the condition.
        let hidden = hidden_keys(b, job.pair.plan_b(), &gone)?;
        for key in gone.iter().filter(|key| !hidden.contains(*key)) {
            job.work.add_row(key, Difference::OnlyInB)?;
        }
    }
    Ok(())
}
