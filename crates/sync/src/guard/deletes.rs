//! Checks a round's deletes before any of them is applied, and postpones writes while a table is paused.

use std::collections::HashSet;

use syncline_base::codes;
use syncline_base::error::Result;

use super::outgrown_key::displaced_rows;
use super::pause::Pauses;
use super::unequal_keys::lossy_update;
use crate::compare::questions::count;
use crate::endpoint::Endpoint;
use crate::endpoint::registry::approval::WaitingChanges;
use crate::event::{Event, Events};
use crate::find::ranges::count_all_changes;
use crate::job::context::WriteContext;
use crate::job::permit::Permit;
use crate::job::{Saving, TableJob, Trust};
use crate::limit::DeleteLimit;
use crate::options::SyncOptions;
use crate::record::now;
use crate::record::position::{Losses, SyncPosition};
use crate::sides::{Side, Sides};

/// Decides what each table may write. Ends the round if a table would lose too many rows, or the values of columns that
/// are not synced, unless the other writes can go on without those.
pub(crate) fn guard(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
    pauses: &mut Pauses,
) -> Result<()> {
    for job in jobs.iter_mut().filter(|job| job.work.counts.only_in_b > 0) {
        if let Some(cause) = displaced_rows(sides, job)? {
            pauses.refuse(job.pair.name(), cause)?;
        }
    }
    check_deletes(sides, jobs, writing, pauses)?;
    for job in jobs.iter_mut().filter(|job| job.work.counts.only_in_b > 0) {
        if !pauses.contains(job.pair.name())
            && let Some(cause) = lossy_update(sides, job)?
        {
            pauses.refuse(job.pair.name(), cause)?;
        }
    }
    for job in jobs.iter_mut().filter(|job| pauses.contains(job.pair.name())) {
        forget_position(sides.b, job, job.kept.guarded_rows, writing)?;
    }
    pauses.restart_if_paused(jobs)?;
    jobs.iter_mut().for_each(postpone_deletes);
    pauses.must_catch_up = jobs.iter().any(|job| job.may_delete() && job.position.postponed);
    Ok(())
}

/// Applies `--max-delete`.
fn check_deletes(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
    pauses: &mut Pauses,
) -> Result<()> {
    let options = writing.options;
    // A table that can no longer be synced may hide that its rows are gone.
    let unsyncable = pauses.unsyncable();
    let is_new = |table: &String| {
        !writing.memory.guard.unsyncable.contains(table) && writing.sources.has_own(table)
    };
    let has_lost_table = !writing.sources.missing.is_empty() || unsyncable.iter().any(is_new);
    if has_lost_table && options.unattended_guard {
        count_all_changes(sides, jobs)?;
    }
    let mut excessive = find_excessive(sides.b, jobs, pauses, options, has_lost_table)?;
    if !excessive.is_empty() && options.unattended_guard {
        count_all_changes(sides, jobs)?;
        excessive = find_excessive(sides.b, jobs, pauses, options, has_lost_table)?;
    }
    // Under an explicit limit, --follow goes on updating the other tables.
    let all_wait = !excessive.is_empty() && (options.unattended_guard || !options.pause_tables);
    let is_waiting = |job: &&TableJob<'_>| {
        let counts = job.work.counts;
        excessive.contains(&job.at) || all_wait && counts.only_in_b + counts.changed > 0
    };
    let dialogue = &mut writing.memory.guard;
    dialogue.stopped.retain(|table| pauses.contains(table));
    let is_approved = jobs.iter().filter(is_waiting).all(|job| {
        dialogue.covers(&changes(job), DeleteLimit::of(job.pair, options), job.kept.losses, now())
    });
    if is_approved {
        jobs.iter_mut().for_each(|job| job.position.guarded_rows = None);
        pauses.guarded.clear();
        dialogue.unsyncable = unsyncable;
        return Ok(());
    }
    dialogue.waiting = jobs.iter().filter(is_waiting).map(changes).collect();

    let (effect, remedy) = match (options.pause_tables, options.unattended_guard) {
        (false, _) => ("nothing of this round was written", "pass --yes or a larger --max-delete"),
        (true, false) => ("no table deletes rows until this is resolved", RUN_ONCE),
        (true, true) => ("no table deletes or updates rows until this is resolved", RUN_ONCE),
    };
    let refusals = excessive.iter().map(|at| {
        let limit = DeleteLimit::of(jobs[*at].pair, options);
        let WaitingChanges { table, rows, deletes, updates } = changes(&jobs[*at]);
        let what = if limit.allows(deletes, rows, jobs[*at].kept.losses, now()) {
            let (lost, rows) = (deletes + updates, jobs[*at].kept.guarded_rows.unwrap_or(rows));
            format!(
                "A has lost rows or a table, and {lost} of {rows} rows of {table} \
                 would be deleted or overwritten"
            )
        } else {
            format!("{deletes} of {rows} rows of {table} would be deleted")
        };
        (table, limit.refusal(&what, effect, sides.b.site(), remedy))
    });
    let refusals: Vec<_> = refusals.collect();
    if options.unattended_guard && !options.dry_run {
        for job in jobs.iter_mut().filter(|job| excessive.contains(&job.at)) {
            forget_position(sides.b, job, job.kept.guarded_rows.or(job.rows_in_b()), writing)?;
        }
    }
    // Without a centre, only a person at this machine can answer, so a sync that has no other table ends.
    let has_no_table = sides.b.site().is_none() && reach_all_tables(&excessive, jobs);
    if !(options.unattended_guard && pauses.is_enabled()) || has_no_table {
        return refusals.into_iter().try_for_each(|(table, cause)| pauses.refuse(&table, cause));
    }
    writing.memory.guard.stopped.extend(refusals.iter().map(|(table, _)| table.clone()));
    pauses.guarded = refusals;
    for job in jobs {
        job.permit = Permit::OnlyInserts;
        job.outcome.postponed_deletes += job.work.discard_deletes();
        job.outcome.postponed_updates += job.work.discard_updates()?;
        if job.outcome.postponed_deletes + job.outcome.postponed_updates > 0 {
            forget_position(sides.b, job, job.kept.guarded_rows, writing)?;
        }
    }
    Ok(())
}

/// Whether every table is one of these, or refers to one, directly or not.
fn reach_all_tables(tables: &[usize], jobs: &[TableJob<'_>]) -> bool {
    let mut reached: HashSet<usize> = tables.iter().copied().collect();
    for job in jobs {
        if job.links.parents.iter().any(|parent| reached.contains(&parent.at)) {
            reached.insert(job.at);
        }
    }
    reached.len() == jobs.len()
}

const RUN_ONCE: &str = "run the sync once with --yes and without --follow";

/// The tables that would lose too many rows, by their index.
fn find_excessive(
    b: &mut dyn Endpoint,
    jobs: &mut [TableJob<'_>],
    pauses: &Pauses,
    options: &SyncOptions,
    has_lost_table: bool,
) -> Result<Vec<usize>> {
    let mut excessive = Vec::new();
    for job in jobs.iter_mut().filter(|job| !options.yes && !pauses.contains(job.pair.name())) {
        let (deletes, updates) = (job.work.counts.only_in_b, job.work.counts.changed);
        let is_suspect = has_lost_table || job.kept.guarded_rows.is_some();
        if let Some(totals) = job.scan.totals() {
            job.count_b(totals.rows[Side::B]);
        } else if (deletes > 0 || is_suspect && updates > 0) && job.counted.b.is_none() {
            job.count_b(count(b, job.pair.plan_b())?);
        }
        let rows = job.rows_in_b().unwrap_or(0);
        let (limit, losses) = (DeleteLimit::of(job.pair, options), job.kept.losses);
        let old_rows = job.kept.guarded_rows.unwrap_or(rows);
        if !limit.allows(deletes, rows, losses, now())
            || is_suspect && !limit.allows_from_suspect(deletes + updates, old_rows, losses, now())
        {
            excessive.push(job.at);
        }
    }
    Ok(excessive)
}

fn changes(job: &TableJob<'_>) -> WaitingChanges {
    WaitingChanges {
        table: job.pair.name().to_owned(),
        rows: job.rows_in_b().unwrap_or(0),
        deletes: job.work.counts.only_in_b,
        updates: job.work.counts.changed,
    }
}

/// Without a position, every later round compares the whole table, and finds the changes again that this one leaves out.
fn forget_position(
    b: &mut dyn Endpoint,
    job: &mut TableJob<'_>,
    guarded_rows: Option<u64>,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let unknown = SyncPosition { guarded_rows, ..job.kept.unknown() };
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

/// After the writes: counts the deletes towards the day's allowance, unless a person has approved them.
pub(crate) fn record_losses(job: &mut TableJob<'_>, writing: &WriteContext<'_>) {
    let deleted = job.outcome.applied.deleted;
    if deleted > 0
        && matches!(DeleteLimit::of(job.pair, writing.options), DeleteLimit::WithAllowance(_))
    {
        let rows = job.rows_in_b().unwrap_or(0) + deleted;
        let is_approved = writing.memory.guard.approved_deletes(job.pair.name(), rows) > 0;
        job.position.losses =
            (!is_approved).then(|| Losses::after(job.kept.losses, deleted, rows, now()));
    }
    if (job.position.losses, job.position.guarded_rows) != (job.kept.losses, job.kept.guarded_rows)
    {
        job.saving = Saving::AtEnd;
    }
}

/// A dry run reports the guard's refusal as a note.
pub(crate) fn would_stop(guarded: Result<()>, events: &mut Events<'_>) -> Result<()> {
    match guarded {
        Err(error) if matches!(error.code(), codes::TOO_MANY_DELETES | codes::KEYS_DIFFER) => {
            events(Event::Note(&format!("a run would stop here: {error}")));
            Ok(())
        }
        guarded => guarded,
    }
}
