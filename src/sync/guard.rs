//! The delete guard: the limit that `--max-delete` sets.

use crate::codes;
use crate::endpoint::{Endpoint, Range};
use crate::error::{Error, Kind, Result};

use super::compare::total;
use super::event::{Event, Events};
use super::job::TableJob;
use super::options::SyncOptions;

/// Stops a run that would delete too much, before anything is written.
pub(super) fn guard(
    b: &mut dyn Endpoint,
    jobs: &[TableJob<'_>],
    options: &SyncOptions,
) -> Result<()> {
    for job in jobs.iter().filter(|job| !options.yes && job.work.counts.only_in_b > 0) {
        let rows = match job.totals {
            Some(totals) => totals.rows[1],
            None => total(b, job.pair.plan(1), &Range::ALL)?.0,
        };
        let deletes = job.work.counts.only_in_b;
        if options.max_delete.exceeded_by(deletes, rows) {
            let name = job.pair.name();
            let what = format!(
                "{deletes} of {rows} rows of {name} would be deleted, more than --max-delete {}; \
                 nothing of this round was written",
                options.max_delete
            );
            return Err(Error::new(Kind::Diverged, codes::TOO_MANY_DELETES, what).hint(
                "check with --dry-run; if the deletions are intended, pass --yes or a larger --max-delete",
            ));
        }
    }
    Ok(())
}

/// A dry run reports the delete limit as a note.
pub(super) fn would_stop(guarded: Result<()>, events: &mut Events<'_>) -> Result<()> {
    match guarded {
        Err(error) if error.code() == codes::TOO_MANY_DELETES => {
            events(Event::Note(&format!("a run would stop here: {error}")));
            Ok(())
        }
        guarded => guarded,
    }
}
