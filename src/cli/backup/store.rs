//! `backup URL --to LOCATION`: backs a database up from a process of its own, once or continuously.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use serde_json::json;

use super::arguments::{BackupArgs, remote_node};
use super::report::with_progress;
use crate::backoff::Backoff;
use crate::backup::{Archive, BackupJob, Place, Shipper};
use crate::change::SystemClock;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::log;
use crate::cli::output::print_line;
use crate::cli::runtime::stop_on_signals;
use crate::codes;
use crate::error::{Error, Kind};

const PROGRESS_EVERY: Duration = Duration::from_secs(60);
/// How soon a signal is noticed.
const SLICE: Duration = Duration::from_millis(100);

pub(super) fn run(arguments: &BackupArgs) -> Outcome {
    if arguments.follow {
        log::begin(arguments.log_format());
        let outcome = job(arguments).and_then(|job| follow(job, arguments.every));
        return log::ended(arguments.log_format(), outcome);
    }
    let job = job(arguments)?;
    let place = job.archive.place.to_string();
    let tip = with_progress(arguments.json, |progress| Shipper::once(job, progress))?;
    if arguments.json {
        print_line(json!({"type": "summary", "place": place, "version": tip.version.0}))?;
    } else {
        print_line(format_args!("{place} can restore up to version {}", tip.version))?;
    }
    Ok(Exit::Yes)
}

fn job(arguments: &BackupArgs) -> Result<BackupJob, Failure> {
    let (Some(url), Some(to)) = (&arguments.url, &arguments.to) else {
        unreachable!("both are required without a subcommand");
    };
    Ok(BackupJob {
        origin: Arc::new(remote_node(url, arguments.database.as_deref())?),
        archive: Archive::open(&Place::parse(to)?, arguments.key_file.as_deref())?,
        keep_for: arguments.keep_for,
        scratch: tempfile::env::temp_dir(),
        clock: Arc::new(SystemClock),
    })
}

/// Outages are waited out. A refusal that needs an operator ends it, unless it has worked before.
fn follow(job: BackupJob, every: Duration) -> Outcome {
    let stop = stop_on_signals()?;
    let is_stopping = || stop.load(Ordering::Relaxed);
    tracing::info!("backing up to {}", job.archive.place);
    let mut shipper = Shipper::continuous(job);
    let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
    let mut has_worked = false;
    let mut shown = None;
    while !is_stopping() {
        let began = Instant::now();
        let known_problem = shipper.report().problem;
        let stopped = || Error::retry(codes::BACKUP_INTERRUPTED, "the backup is stopping");
        let stepped =
            shipper.step(&mut |_, _, _| if is_stopping() { Err(stopped()) } else { Ok(()) });
        let pause = match stepped {
            Ok(is_behind) => {
                has_worked = true;
                backoff.reset();
                if is_behind { Duration::ZERO } else { every }
            }
            Err(error) if !has_worked && matches!(error.kind(), Kind::Invalid | Kind::Diverged) => {
                return Err(error.into());
            }
            Err(_) => backoff.next_pause(),
        };

        let report = shipper.report();
        if let Some(problem) = report.problem {
            if known_problem.is_none() {
                tracing::warn!("trying again: {problem}");
            }
            shown = None;
        } else if let Some(tip) = report.stored
            && shown.is_none_or(|(last, at): (_, Instant)| {
                last != tip.version && at.elapsed() >= PROGRESS_EVERY
            })
        {
            tracing::info!("stored up to version {}", tip.version);
            shown = Some((tip.version, Instant::now()));
        }
        while began.elapsed() < pause && !is_stopping() {
            std::thread::sleep(SLICE.min(pause.saturating_sub(began.elapsed())));
        }
    }
    Ok(Exit::Yes)
}
