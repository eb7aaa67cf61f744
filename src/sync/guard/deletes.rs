//! Checks a round's deletes before any of them is applied, and postpones them while a table is paused.

use crate::codes;
use crate::endpoint::Endpoint;
use crate::endpoint::survey::Measure;
use crate::error::{Error, Kind, Result};

use super::outgrown_key::displaced_rows;
use super::pause::Pauses;
use super::unequal_keys::lossy_update;
use crate::sync::event::{Event, Events};
use crate::sync::find::questions::ask;
use crate::sync::job::TableJob;
use crate::sync::options::SyncOptions;
use crate::sync::sides::{Side, Sides};
use crate::sync::write::apply::WriteContext;

/// Ends the round if a table would lose too many rows, or the values of columns that are not synced.
pub(in crate::sync) fn guard(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
    pauses: &mut Pauses,
) -> Result<()> {
    for job in jobs.iter_mut().filter(|job| job.work.counts.only_in_b > 0) {
        if let Some(cause) = displaced_rows(sides, job)? {
            pauses.refuse(job.pair.name(), cause)?;
            continue;
        }
        let cause = match too_many_deletes(sides.b, job, writing.options)? {
            Some(cause) => Some(cause),
            None => lossy_update(sides, job)?,
        };
        if let Some(cause) = cause {
            pauses.refuse(job.pair.name(), cause)?;
        }
    }
    for job in jobs.iter().filter(|job| pauses.contains(job.pair.name())) {
        // Without a position, every later round compares the whole table, and finds these deletes again.
        if job.kept != job.kept.unknown() {
            sides.b.end()?;
            writing.save_position(sides.b, job.pair, &job.kept.unknown())?;
        }
    }
    pauses.restart_if_paused(jobs)?;
    jobs.iter_mut().for_each(postpone_deletes);
    pauses.must_catch_up = jobs.iter().any(|job| job.may_delete && job.position.postponed);
    Ok(())
}

/// The walk moves on past postponed deletes, so the position records that a full comparison must find them again.
fn postpone_deletes(job: &mut TableJob<'_>) {
    if !job.may_delete {
        job.postponed_deletes += job.work.discard_deletes();
        job.position.postponed |= job.postponed_deletes > 0;
    } else if job.is_whole() {
        job.position.postponed = false;
    }
}

fn too_many_deletes(
    b: &mut dyn Endpoint,
    job: &TableJob<'_>,
    options: &SyncOptions,
) -> Result<Option<Error>> {
    if options.yes {
        return Ok(None);
    }
    let rows = match job.totals.map(|totals| totals.rows[Side::B]).or(job.rows_of_b) {
        Some(rows) => rows,
        None => ask(b, Side::B, &[(job.pair, Measure::Count)])?.take().rows,
    };
    let deletes = job.work.counts.only_in_b;
    if !options.max_delete.exceeded_by(deletes, rows) {
        return Ok(None);
    }
    let (effect, hint) = match options.pause_tables {
        true => (
            "no table deletes rows until this is resolved",
            "check with --dry-run; if the deletions are intended, run the sync once with --yes and without --follow",
        ),
        false => (
            "nothing of this round was written",
            "check with --dry-run; if the deletions are intended, pass --yes or a larger --max-delete",
        ),
    };
    let what = format!(
        "{deletes} of {rows} rows of {} would be deleted, more than --max-delete {}; {effect}",
        job.pair.name(),
        options.max_delete
    );
    Ok(Some(Error::new(Kind::Diverged, codes::TOO_MANY_DELETES, what).hint(hint)))
}

/// A dry run reports the guard's refusal as a note.
pub(in crate::sync) fn would_stop(guarded: Result<()>, events: &mut Events<'_>) -> Result<()> {
    match guarded {
        Err(error) if matches!(error.code(), codes::TOO_MANY_DELETES | codes::KEYS_DIFFER) => {
            events(Event::Note(&format!("a run would stop here: {error}")));
            Ok(())
        }
        guarded => guarded,
    }
}
