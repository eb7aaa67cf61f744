//! Tables in a cycle of NOT NULL foreign keys, none of which can be written first.
//!
//! Their rows go to B in one transaction, before the tables' ordinary turns. Those then find the rows equal and save
//! the positions; if B refused the transaction, they write what they can and hold the rest.
//!
//! Left out: deletes.

use std::collections::BTreeSet;
use std::ops::Range;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::{Batch, Endpoint, Engine, ForeignKey, Key, Row};

use crate::compare::LOOKED_UP;
use crate::contention::is_contention;
use crate::event::{Event, Events};
use crate::guard::hidden::take_contested;
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::job::deferred::takes_null;
use crate::job::parents::place_of;
use crate::job::permit::Permit;
use crate::pair::Pair;
use crate::record::held::{Fault, Held, fault};
use crate::sides::Sides;
use crate::write::apply::existing_keys;
use crate::write::fill::wanted;

/// The most bytes of rows in one transaction; they are kept in memory.
const MAX_BYTES: usize = 128 << 20;
const RELAX: &str = "let one of these columns take NULL in B until the rows have arrived";

pub(crate) struct Cycle {
    /// Indexes in the write order. None of these tables refers to a table after them.
    pub tables: Range<usize>,
    /// Why the rows were not written together, and the next step.
    failure: Option<String>,
}

impl Cycle {
    pub fn all(jobs: &[TableJob<'_>], b: Engine) -> Vec<Cycle> {
        let pairs: Vec<_> = jobs.iter().map(|job| job.pair).collect();
        let mut cycles: Vec<Cycle> = Vec::new();
        for (at, pair) in pairs.iter().enumerate().filter(|_| b != Engine::Sqlite) {
            let keys = &pair.b.foreign_keys;
            let end = keys.iter().filter_map(|key| place_of(&pairs, key)).fold(at, usize::max) + 1;
            match cycles.last_mut() {
                Some(cycle) if cycle.tables.contains(&at) => {
                    cycle.tables.end = cycle.tables.end.max(end)
                }
                _ if needs_later_table(&pairs, at) => {
                    cycles.push(Cycle { tables: at..end, failure: None })
                }
                _ => {}
            }
        }
        cycles
    }

    /// The tables that need a later one, and their ancestors. Tables that only depend on the cycle stay out of its
    /// transaction, so that their size and their bad rows cannot make it fail.
    fn members(&self, jobs: &[TableJob<'_>]) -> BTreeSet<usize> {
        let pairs: Vec<_> = jobs.iter().map(|job| job.pair).collect();
        let mut pending: Vec<usize> =
            self.tables.clone().filter(|at| needs_later_table(&pairs, *at)).collect();
        let mut members = BTreeSet::new();
        while let Some(at) = pending.pop() {
            if self.tables.contains(&at) && members.insert(at) {
                let keys = pairs[at].b.foreign_keys.iter();
                pending.extend(keys.filter_map(|key| place_of(&pairs, key)));
            }
        }
        members
    }

    pub fn put(
        &mut self,
        sides: &mut Sides<'_>,
        jobs: &mut [TableJob<'_>],
        writing: &mut WriteContext<'_>,
    ) -> Result<()> {
        let members = self.members(jobs);
        let mut jobs: Vec<_> = jobs.iter_mut().filter(|job| members.contains(&job.at)).collect();
        let Err(error) = put_together(sides, &mut jobs, writing) else {
            return Ok(());
        };
        let next = match error.code() {
            // Writing the tables one by one shows which of them must be paused.
            codes::ENDPOINT_FORBIDDEN if writing.options.pause_tables => error.hint_text(),
            _ if fault(&error) == Fault::Fatal || is_contention(&error) => return Err(error),
            codes::PARENT_MISSING if sides.b.engine() == Engine::Mysql => {
                "check that A has every parent"
            }
            codes::PARENT_MISSING => {
                "make the keys deferrable (ALTER TABLE … ALTER CONSTRAINT … DEFERRABLE), and check that A has every parent"
            }
            _ => RELAX,
        };
        self.failure = Some(format!("writing them together failed: {}; {next}", error.message()));
        Ok(())
    }

    /// Reports the failure if it left rows newly held.
    pub fn explain(&self, jobs: &[TableJob<'_>], events: &mut Events<'_>) {
        let Some(failure) = &self.failure else { return };
        let jobs: Vec<_> = self.members(jobs).into_iter().map(|at| &jobs[at]).collect();
        let is_stuck = |job: &&TableJob<'_>| {
            let is_new = |(key, held): (&Key, &Held)| {
                held.code == codes::PARENT_MISSING && !job.held.before.contains_key(key)
            };
            job.held.rows.iter().any(is_new)
        };
        if jobs.iter().any(is_stuck) {
            let names = jobs.iter().map(|job| job.pair.name()).collect::<Vec<_>>().join(", ");
            events(Event::Note(&format!(
                "{names}: NOT NULL foreign keys form a cycle, and {failure}"
            )));
        }
    }
}

/// Whether a table has a NOT NULL foreign key to a table that is written after it.
fn needs_later_table(pairs: &[&Pair], at: usize) -> bool {
    let is_nullable = |key: &ForeignKey| key.columns.iter().any(|name| takes_null(pairs[at], name));
    pairs[at].b.foreign_keys.iter().any(|key| place_of(pairs, key) > Some(at) && !is_nullable(key))
}

fn put_together(
    sides: &mut Sides<'_>,
    jobs: &mut [&mut TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let mut bytes = 0;
    let mut rows =
        jobs.iter_mut().map(|job| read(sides.a, job, &mut bytes)).collect::<Result<Vec<_>>>()?;
    for (job, rows) in jobs.iter().zip(&mut rows).filter(|(job, _)| job.links.checks_hidden_rows) {
        // The table's ordinary turn holds these rows.
        take_contested(sides.b, job.pair, rows, writing)?;
    }
    for (job, rows) in
        jobs.iter().zip(&mut rows).filter(|(job, _)| job.permit == Permit::OnlyInserts)
    {
        // The table's ordinary turn postpones these rows.
        let keys: Vec<Key> = rows.iter().map(|(key, _)| key.clone()).collect();
        let existing = existing_keys(sides.b, job.pair, &keys)?;
        rows.retain(|(key, _)| !existing.contains(key));
    }
    if rows.iter().filter(|rows| !rows.is_empty()).count() < 2 {
        return Ok(());
    }
    writing.check_stop()?;
    let (mut batches, mut owners) = (Vec::new(), Vec::new());
    for (at, job) in jobs.iter().enumerate() {
        if job.must_begin_anew() {
            writing.save_position(sides.b, job.pair, &job.position.unknown())?;
        }
        for puts in rows[at].chunks(LOOKED_UP) {
            batches.push(Batch { plan: job.pair.plan_b(), puts, deletes: &[], state: &[] });
            owners.push(at);
        }
    }
    let applied = sides.b.apply_together(&batches)?;
    for (at, applied) in owners.into_iter().zip(applied) {
        jobs[at].outcome.applied += applied;
    }
    Ok(())
}

/// The rows to write, each once. A table without a key waits for its ordinary turn.
fn read(
    a: &mut dyn Endpoint,
    job: &mut TableJob<'_>,
    bytes: &mut usize,
) -> Result<Vec<(Key, Row)>> {
    let (plan, mut rows) = (job.pair.plan_a(), Vec::new());
    if plan.is_multiset() {
        return Ok(rows);
    }
    wanted(a, plan, &mut job.work, job.trust.new_rows(), job.scan.range(), &mut |key, row| {
        *bytes += size_of::<(Key, Row)>() + key.len() + row.len();
        if *bytes <= MAX_BYTES {
            rows.push((key.to_vec(), row.to_vec()));
        }
        Ok(())
    })?;
    if *bytes > MAX_BYTES {
        let what = format!("the rows exceed {} MiB", MAX_BYTES >> 20);
        return Err(Error::invalid(codes::ROW_REFUSED, what).hint(RELAX));
    }
    rows.sort();
    rows.dedup();
    Ok(rows)
}
