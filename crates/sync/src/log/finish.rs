//! `sync --finish`: proves that B has A's rows and counters, and that no difference of its schema would harm them.
//!
//! ```text
//!   mark A's log ─▶ no open writer ─▶ compare everything ─▶ move the counters ─▶ no open writer ─▶ no write since the mark
//! ```
//!
//! A commit can be in the log before the mark, and still be invisible. The first check finds it as an open writer. At the
//! end, the log is read last, so that a writer who commits between the two checks is in the log.
//!
//! Only a comparison of all tables without any difference is a proof, because a write can have no effect, and a trigger
//! in B can change any table.
//!
//! With `--create`, what B lacks of A's behaviour is added last, because a policy or a trigger could disturb the proof.
//! The checks for a write are then repeated.
//!
//! Left out: keeping clients away from A. A write after the last check is in A only.

use serde::Serialize;
use syncline_base::error::{Error, Result};
use syncline_base::{codes, test_hooks};

use super::follower::Follower;
use super::hidden_writes;
use super::review::{Review, is_loading};
use crate::endpoint::Counter;
use crate::endpoint::watch::{Cause, Watch};
use crate::report::SyncReport;
use crate::schema::counters::{CounterMoves, MovedCounter};

/// How often the comparison is repeated after a difference.
const MAX_REPEATS: u32 = 2;
const MAX_LISTED: usize = 20;

/// A cut-over that has succeeded.
#[derive(Debug, Serialize)]
pub struct Finished {
    pub tables: usize,
    pub counters: Vec<MovedCounter>,
    pub warnings: Vec<String>,
    /// The differences that `--create` has removed.
    pub carried_over: Vec<String>,
    pub schema_differences: Vec<String>,
    pub not_carried_over: Vec<String>,
}

/// The progress of a cut-over. It is valid only for one [`Follower`], whose watch holds the mark.
#[derive(Default)]
pub(crate) struct CutOver {
    /// A's counters at the mark; `None` before the mark is set.
    counters: Option<Vec<Counter>>,
    repeats: u32,
}

impl CutOver {
    /// Takes the next step after a round that was written. `None` asks for another round.
    pub fn advance(&mut self, follower: &mut Follower) -> Result<Option<Finished>> {
        if self.counters.is_none() {
            return self.begin(follower).map(|()| None);
        }
        // A statement that keeps coming would restart the comparisons for ever.
        if std::mem::take(&mut follower.has_started_over)
            && let Some(write) = follower.watch().later_write()?
        {
            return Err(still_written(&write));
        }
        if !follower.is_settled() {
            return Ok(None);
        }
        let report = follower.report();
        let differed = Vec::from_iter(std::mem::take(&mut follower.differed));
        let mut gaps = gaps(&report);
        gaps.extend(hidden_writes::remaining(follower)?);
        if gaps.is_empty() && differed.is_empty() {
            assert!(report.done(), "every reason for an incomplete copy is a gap");
            return self.complete(follower).map(Some);
        }
        ensure_unwritten(follower.watch())?;
        if gaps.is_empty() && self.repeats == MAX_REPEATS {
            let tables = differed.join(", ");
            gaps.push(format!(
                "{tables}: rows differ again after each write; look for a trigger or another writer in B, \
                 or a --where that B evaluates differently"
            ));
        }
        ensure_complete(&gaps)?;
        self.repeats += 1;
        follower.force_retry();
        follower.compare_all(Cause::Finish);
        Ok(None)
    }

    fn begin(&mut self, follower: &mut Follower) -> Result<()> {
        follower.watch().later_write()?;
        ensure_no_open_writer(follower.watch())?;
        let counters = source_counters(follower)?;
        // These problems should not show only after a long comparison.
        ensure_complete(&plan_moves(follower, &counters)?.problems)?;
        // A load comes first: B gets its constraints afterwards, and must not get its triggers before.
        if !is_loading(follower)? {
            Review::of(follower, false)?.ensure_harmless()?;
        }
        self.counters = Some(counters);
        follower.has_started_over = false;
        follower.memory.times.end_pauses();
        follower.differed.clear();
        follower.force_retry();
        follower.compare_all(Cause::Finish);
        Ok(())
    }

    fn complete(&self, follower: &mut Follower) -> Result<Finished> {
        let at_mark = self.counters.as_deref().expect("the mark is set");
        let mut moves = plan_moves(follower, at_mark)?;
        let counters = moves.apply(follower.target())?;
        moves.warnings.extend(follower.watch().left_behind()?);
        let tables = follower.tables.clone();
        let mut review = Review::of(follower, true)?;
        ensure_unchanged(follower, &moves)?;
        ensure_complete(&moves.problems)?;
        review.ensure_harmless()?;
        let carried_over = review.carry_over(follower)?;
        // Building an index can take hours.
        if !carried_over.is_empty() {
            ensure_unchanged(follower, &moves)?;
        }
        if follower.target().site().is_none() {
            let names: Vec<String> = tables.pairs.iter().map(|pair| pair.b.name.clone()).collect();
            if let Err(error) = follower.target().drop_order_indexes(&names) {
                moves.warnings.push(format!(
                    "drop B's indexes named _syncline_order_… yourself: {}",
                    error.message()
                ));
            }
        }
        follower.watch().release()?;
        // This comes last, because a cut-over that fails must be repeatable.
        follower.record_finished()?;
        Ok(Finished {
            tables: follower.pairs().len(),
            counters,
            warnings: moves.warnings,
            carried_over,
            schema_differences: review.differences(),
            not_carried_over: review.omissions(),
        })
    }
}

fn source_counters(follower: &mut Follower) -> Result<Vec<Counter>> {
    follower.watch().source().counters()
}

fn plan_moves(follower: &mut Follower, in_a: &[Counter]) -> Result<CounterMoves> {
    if follower.target().site().is_some() {
        return Ok(CounterMoves::for_site(in_a, follower.pairs()));
    }
    let in_b = follower.target().counters()?;
    Ok(CounterMoves::new(in_a, &in_b, follower.pairs()))
}

/// Everything that was asked for and is not in B.
fn gaps(report: &SyncReport) -> Vec<String> {
    let mut gaps = Vec::new();
    for paused in &report.paused {
        gaps.push(format!("{} is paused: {}; {}", paused.subject, paused.what, paused.hint));
    }
    for object in report.left_out() {
        gaps.push(format!("{} cannot be synced; copy it yourself, and --exclude it", object.name));
    }
    for table in &report.tables {
        let name = &table.table;
        let refused = table.held.len() as u64 + table.put_aside;
        if refused > 0 {
            let why = table.held.first().map_or(&table.why_put_aside, |held| &held.reason);
            let why = why.strip_prefix(&format!("{name}: ")).unwrap_or(why);
            let example = if refused > 1 { ", for example" } else { "" };
            gaps.push(format!("{name}: B refuses {refused} of its rows{example}: {why}"));
        } else if table.postponed_deletes + table.postponed_updates > 0
            || table.totals.is_some_and(|it| !it.equal())
        {
            gaps.push(format!("{name} differs"));
        }
    }
    if report.tables.is_empty() && gaps.is_empty() {
        gaps.push("no table was compared".to_owned());
    }
    gaps
}

pub(crate) fn ensure_no_open_writer(watch: &mut dyn Watch) -> Result<()> {
    let writers = watch.open_writers()?;
    if writers.is_empty() { Ok(()) } else { Err(still_written(&listed(&writers))) }
}

fn ensure_unwritten(watch: &mut dyn Watch) -> Result<()> {
    test_hooks::pause("compared");
    ensure_no_open_writer(watch)?;
    match watch.later_write()? {
        Some(write) => Err(still_written(&write)),
        None => Ok(()),
    }
}

fn ensure_unchanged(follower: &mut Follower, moves: &CounterMoves) -> Result<()> {
    let now = source_counters(follower)?;
    ensure_unwritten(follower.watch())?;
    match moves.used_since(&now) {
        Some(name) => Err(still_written(&format!("the counter {name} has handed out a number"))),
        None => Ok(()),
    }
}

fn ensure_complete(gaps: &[String]) -> Result<()> {
    if gaps.is_empty() { Ok(()) } else { Err(incomplete(&listed(gaps))) }
}

fn listed(items: &[String]) -> String {
    match items.split_at_checked(MAX_LISTED) {
        Some((first, rest @ [_, ..])) => {
            format!("{}\n  and {} more", first.join("\n  "), rest.len())
        }
        _ => items.join("\n  "),
    }
}

fn still_written(evidence: &str) -> Error {
    Error::invalid(codes::SOURCE_STILL_WRITTEN, format!("A is still being written:\n  {evidence}"))
        .hint("do not switch to B yet; stop every client that writes to A, and run the same command again")
}

pub(super) fn incomplete(gaps: &str) -> Error {
    Error::invalid(codes::CUT_OVER_INCOMPLETE, format!("B cannot replace A yet:\n  {gaps}"))
        .hint("correct what is listed, and run the same command again")
}
