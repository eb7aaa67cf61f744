//! Puts a round's changes before the guards, and leaves out those that must wait.

use std::collections::HashSet;

use syncline_base::codes;
use syncline_base::error::Result;

use crate::endpoint::Endpoint;
use crate::event::{Event, Events};
use crate::find::ranges::count_all_changes;
use crate::find::surplus::surplus;
use crate::guard::deletes::{self, Changes};
use crate::guard::outgrown_key::displaced_rows;
use crate::guard::pause::Pauses;
use crate::guard::takeover::refuse_replacement;
use crate::guard::unequal_keys::lossy_update;
use crate::job::context::WriteContext;
use crate::job::permit::Permit;
use crate::job::{TableJob, Trust};
use crate::record::sizes::StoppedSize;
use crate::sides::Sides;

/// Adapts the saved positions to what the guard knows, before anything is compared.
pub(super) fn prepare(
    b: &mut dyn Endpoint,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    for job in jobs {
        // Release 0.5.0 has stored its stops in the positions.
        if let Some(rows) = job.kept.guarded_rows.take() {
            let sizes = &mut writing.memory.guard.sizes;
            let mut size = sizes.of(job.pair.name()).clone();
            size.stopped = Some(StoppedSize { rows, deletes: 0, all_rows: None });
            let entries =
                [sizes.set(job.pair.name(), size)?, writing.position(job.pair, &job.kept)?];
            if !writing.options.dry_run {
                writing.keep.write(b, job.pair.plan_b(), &entries)?;
            }
        }
        if writing.sources.was_interrupted(job.pair) {
            job.kept = job.kept.unknown();
        }
        job.position = job.kept.clone();
    }
    Ok(())
}

/// Decides what each table may write. Ends the round if a table would lose too many rows, or the values of columns that
/// are not synced, unless the other writes can go on without those.
pub(super) fn guard(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
    pauses: &mut Pauses,
) -> Result<()> {
    // A position that the recent rows confirm shows the same database, even on another machine.
    let unconfirmed = jobs.iter().filter(|job| !job.trust.is_confirmed());
    refuse_replacement(&Vec::from_iter(unconfirmed.map(changes)), writing)?;
    for job in jobs.iter_mut().filter(|job| job.work.counts.only_in_b > 0) {
        if let Some(cause) = displaced_rows(sides, job)? {
            pauses.refuse(job.pair.name(), cause)?;
        }
    }
    if !jobs.iter().any(|job| pauses.contains(job.pair.name())) {
        check_deletes(sides, jobs, writing, pauses)?;
    }
    for job in jobs.iter_mut().filter(|job| job.work.counts.only_in_b > 0) {
        if !pauses.contains(job.pair.name())
            && let Some(cause) = lossy_update(sides, job)?
        {
            pauses.refuse(job.pair.name(), cause)?;
        }
    }
    for job in jobs.iter_mut().filter(|job| pauses.contains(job.pair.name())) {
        forget_position(sides.b, job, writing)?;
    }
    pauses.restart_if_paused(jobs)?;
    jobs.iter_mut().for_each(postpone_deletes);
    pauses.must_catch_up = jobs.iter().any(|job| job.may_delete() && job.position.postponed);
    Ok(())
}

/// The deletes include B's whole surplus, whether or not the round has found those rows. Each new version may be an
/// update, until the table is compared in full.
fn changes<'p>(job: &TableJob<'p>) -> Changes<'p> {
    let found = job.work.counts;
    Changes {
        rows_in_b: job.rows_in_b(),
        rows_in_a: job.counted.a,
        deletes: found.only_in_b.max(surplus(job).unwrap_or(0)),
        updates: found.changed + job.trust.new_rows().map_or(0, |new| new.count),
        ..Changes::none(job.pair)
    }
}

fn check_deletes(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
    pauses: &mut Pauses,
) -> Result<()> {
    let options = writing.options;
    let mut tables: Vec<Changes<'_>> = jobs.iter().map(changes).collect();
    // A person is asked about exact numbers, so the tables that would wait are compared in full.
    if options.unattended_guard {
        let verdict = deletes::verdict(sides.b, &mut tables, writing)?;
        let all_wait = verdict.is_total() || !pauses.is_enabled() && !verdict.stops.is_empty();
        for job in jobs.iter_mut() {
            if all_wait || verdict.stops.iter().any(|(at, _)| *at == job.at) {
                count_all_changes(sides, job)?;
                tables[job.at] = Changes { updates: job.work.counts.changed, ..changes(job) };
            }
        }
    }
    let ruling = deletes::rule(sides.b, &mut tables, writing)?;
    if ruling.stops.is_empty() {
        deletes::accept_paused(writing);
    }
    for (at, ..) in ruling.stops.iter().filter(|_| options.unattended_guard && !options.dry_run) {
        forget_position(sides.b, &mut jobs[*at], writing)?;
    }
    // Without a centre, only a person at this machine can answer, so a sync that has no other table ends.
    let total = ruling.stops.iter().filter(|it| it.1.is_total()).map(|it| it.0);
    let has_no_table = sides.b.site().is_none() && reach_all_tables(total.collect(), jobs);
    let stays_in_round = options.unattended_guard && pauses.is_enabled() && !has_no_table;
    pauses.guarded.clear();
    for (at, _, cause) in &ruling.stops {
        let table = jobs[*at].pair.name();
        if !stays_in_round {
            pauses.refuse(table, cause.duplicate())?;
        } else if pauses.guarded.iter().all(|(other, _)| other != table) {
            pauses.guarded.push((table.to_owned(), cause.duplicate()));
        }
    }
    for job in jobs {
        job.permit = job.permit.max(ruling.permit(job.at));
        if job.permit == Permit::OnlyInserts {
            job.outcome.postponed_deletes += job.work.discard_deletes();
            job.outcome.postponed_updates += job.work.discard_updates()?;
            if job.outcome.postponed_deletes + job.outcome.postponed_updates > 0 {
                forget_position(sides.b, job, writing)?;
            }
        }
    }
    Ok(())
}

/// Whether every table is one of those `reached`, or refers to one, directly or not.
fn reach_all_tables(mut reached: HashSet<usize>, jobs: &[TableJob<'_>]) -> bool {
    for job in jobs {
        if job.links.parents.iter().any(|parent| reached.contains(&parent.at)) {
            reached.insert(job.at);
        }
    }
    reached.len() == jobs.len()
}

/// Without a position, every later round compares the whole table, and finds the changes again that this one leaves out.
fn forget_position(
    b: &mut dyn Endpoint,
    job: &mut TableJob<'_>,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let unknown = job.kept.unknown();
    if job.kept != unknown {
        b.end()?;
        writing.save_position(b, job.pair, &unknown)?;
    }
    job.position = unknown.clone();
    job.kept = unknown;
    job.trust = Trust::Unconfirmed;
    Ok(())
}

/// The walk moves on past postponed deletes, so the position records that a full comparison must find them again.
fn postpone_deletes(job: &mut TableJob<'_>) {
    if !job.may_delete() {
        job.outcome.postponed_deletes += job.work.discard_deletes();
        job.position.postponed |= job.outcome.postponed_deletes > 0;
    } else if job.scan.is_whole() {
        job.position.postponed = false;
    }
}

/// A dry run reports a refusal as a note.
pub(super) fn would_stop(guarded: Result<()>, events: &mut Events<'_>) -> Result<()> {
    const REFUSALS: [&str; 3] = [codes::TOO_MANY_DELETES, codes::KEYS_DIFFER, codes::SYNC_REVERSED];
    match guarded {
        Err(error) if REFUSALS.contains(&error.code()) => {
            events(Event::Note(&format!("a run would stop here: {error}")));
            Ok(())
        }
        guarded => guarded,
    }
}
