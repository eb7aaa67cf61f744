//! Reports what a round would change, without writing.

use std::collections::HashSet;

use syncline_base::error::{Error, Result};

use crate::endpoint::chunk::Difference;
use crate::endpoint::{Key, Plan, Row, reached_end, stop_reading};

use crate::compare::work::Work;
use crate::compare::{LOOKED_UP, rows_of};
use crate::diff::difference;
use crate::display::named_key;
use crate::event::{Event, Events};
use crate::guard::hidden::{hidden_keys, other_source};
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::record::held::Held;
use crate::record::now;
use crate::record::sources::Source;
use crate::sides::Sides;
use crate::write::refused::MOST_HELD;

/// How many keys a dry run lists per table.
pub const DRY_RUN_ROWS: usize = 20;

pub(crate) fn report_changes(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if let Some(from) = job.trust.new_rows().map(|new| new.from.clone()) {
        add_newer_rows(sides, job, Some(&from))?;
    }
    if job.pair.plan_b().filter.is_some() && !job.pair.plan_b().is_multiset() {
        reclassify_hidden(sides, job, writing.sources.rival(job.pair))?;
    }
    let (plan, events) = (job.pair.plan_a(), &mut *writing.events);
    let mut reporter = KeyReporter { table: job.pair.name(), plan, events, shown: 0 };
    job.work.each_put(&mut |key, difference| reporter.report(&key, difference))?;
    job.work.each_delete(&mut |key| reporter.report(&key, Difference::OnlyInB))?;
    let shown = sides.a.read(plan, job.work.ranges(), &mut |key, _| {
        if reporter.shown >= DRY_RUN_ROWS {
            return Err(stop_reading());
        }
        reporter.report(key, Difference::OnlyInA)
    });
    reached_end(shown).map(drop)
}

/// Finds the apparent inserts whose keys B has outside the condition. They are updates, or are held if the table has a
/// `rival` source.
fn reclassify_hidden(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    rival: Option<&Source>,
) -> Result<()> {
    let pair = job.pair;
    let mut found = std::mem::replace(&mut job.work, Work::new());
    found.each_delete(&mut |key| job.work.add_row(&key, Difference::OnlyInB))?;
    let mut classify = |group: Vec<(Key, Difference)>| {
        let keys: Vec<Key> = group.iter().map(|(key, _)| key.clone()).collect();
        let hidden = hidden_keys(sides.b, pair.plan_b(), &keys)?;
        for (key, difference) in group {
            match (hidden.contains(&key), rival) {
                (false, _) => job.work.add_row(&key, difference)?,
                (true, None) => job.work.add_row(&key, Difference::Changed)?,
                (true, Some(rival)) => would_hold(job, key, &other_source(rival)),
            }
        }
        Ok(())
    };
    let mut group = Vec::new();
    let mut add = |key, difference| {
        group.push((key, difference));
        if group.len() < LOOKED_UP { Ok(()) } else { classify(std::mem::take(&mut group)) }
    };
    found.each_put(&mut add)?;
    sides.a.read(pair.plan_a(), found.ranges(), &mut |key, _| {
        add(key.to_vec(), Difference::OnlyInA)
    })?;
    classify(group)
}

fn would_hold(job: &mut TableJob<'_>, key: Key, cause: &Error) {
    if (job.held.rows.len() as u64) < MOST_HELD || job.held.rows.contains_key(&key) {
        let held = Held::new(job.pair.name(), &key, None, cause, now());
        job.held.rows.insert(key, held);
    } else {
        job.outcome.skip(1, cause.message().to_owned());
    }
}

struct KeyReporter<'t, 'e> {
    table: &'t str,
    plan: &'t Plan,
    events: &'t mut Events<'e>,
    shown: usize,
}

impl KeyReporter<'_, '_> {
    fn report(&mut self, key: &[u8], difference: Difference) -> Result<()> {
        self.shown += 1;
        if self.shown <= DRY_RUN_ROWS {
            let key = named_key(self.plan, key);
            let (table, key) = (self.table, &key[..]);
            (self.events)(Event::Row { table, key, difference, columns: &[] });
        }
        Ok(())
    }
}

/// Adds the rows above the mark that differ in B. A real round writes them without comparing.
fn add_newer_rows(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    since: Option<&[u8]>,
) -> Result<()> {
    let mut known = HashSet::new();
    job.work.each_put(&mut |key, _| {
        known.insert(key);
        Ok(())
    })?;
    let (a, b) = (&mut *sides.a, &mut *sides.b);
    let mut group: Vec<(Key, Row)> = Vec::new();
    let mut add = |group: &mut Vec<(Key, Row)>| {
        let keys: Vec<Key> = group.iter().map(|(key, _)| key.clone()).collect();
        let of_b = rows_of(b, job.pair.plan_b(), &keys)?;
        for (key, row) in group.drain(..) {
            if let Some(how) = difference(Some(&row), of_b.get(&key)) {
                job.work.add_row(&key, how)?;
            }
        }
        Ok(())
    };
    a.since(job.pair.plan_a(), since, false, &mut |key, row| {
        if !known.contains(key) && !job.scan.covers(key) {
            group.push((key.to_vec(), row.to_vec()));
        }
        if group.len() >= LOOKED_UP { add(&mut group) } else { Ok(()) }
    })?;
    add(&mut group)
}
