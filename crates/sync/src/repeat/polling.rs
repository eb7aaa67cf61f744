//! `sync --follow`: runs a sync at an interval.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::errors::{self, GiveUp, Next, Standing};
use super::open::{KeptEndpoints, OpenSides};
use super::task::SyncTask;
use crate::endpoint::{Endpoint, Engine};
use crate::event::Event;
use crate::report::SyncReport;

/// How often B's rows are counted for the tables that have not changed in A.
const ROUNDS_PER_COUNT: u32 = 10;
const MAX_COUNT_INTERVAL: Duration = Duration::from_secs(600);
/// In a pause of this length, a connection to a database server is closed, because it would keep a restore from dropping
/// the database. PostgreSQL's DROP DATABASE waits as long for other sessions to end.
const LONG_PAUSE: Duration = Duration::from_secs(5);
/// A large row gets the whole pause between two rounds, but no less than this.
const MIN_UPLOAD_TURN: Duration = Duration::from_secs(5);

/// Hears what the rounds do.
pub trait PollingObserver {
    fn event(&mut self, event: Event<'_>);
    /// A round has ended, with a report if it has succeeded. An error of this method counts as the round's.
    fn round(&mut self, report: Option<&SyncReport>) -> Result<()>;
    /// The sync will try again after this error.
    fn retry(&mut self, error: &Error);
}

/// Runs rounds until `stop` is set, or an error ends the sync.
pub fn follow(
    mut task: SyncTask,
    every: Duration,
    give_up: GiveUp,
    stop: &AtomicBool,
    observer: &mut dyn PollingObserver,
) -> Result<()> {
    task.options.pause_tables = true;
    let mut runs = task.runs(Some(every));
    runs.memory.upload_turn = Some(every.max(MIN_UPLOAD_TURN));
    let mut standing = Standing::Starting;
    let count_interval = every.saturating_mul(ROUNDS_PER_COUNT).min(MAX_COUNT_INTERVAL);
    let mut next_count = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        let began = Instant::now();
        task.options.skip_idle_counts = began < next_count;
        let ran = task.run(&mut runs, stop, &mut |event| observer.event(event));
        let observed = observer.round(ran.as_ref().ok().map(|(report, _)| report));
        let pause = || every.saturating_sub(began.elapsed());
        match ran.and_then(|(_, opened)| observed.map(|()| opened)) {
            Ok(opened) => {
                if !task.options.skip_idle_counts {
                    next_count = began + count_interval;
                }
                runs.kept = keep_open(opened, pause());
                let is_connected = runs.kept.a.is_some() || runs.kept.b.is_some();
                standing = if is_connected { Standing::Connected } else { Standing::Reconnecting };
                // The names are spelled correctly. From now on, an excluded table may be dropped.
                task.options.allow_unknown_excludes = true;
            }
            Err(error) if error.code() == codes::INTERRUPTED => break,
            Err(error) => {
                let next = errors::after(&error, standing, task.site.is_some(), give_up);
                if standing == Standing::Connected {
                    standing = Standing::Reconnecting;
                }
                match next {
                    Next::Reconnect => continue,
                    Next::Wait => observer.retry(&error),
                    Next::End => return Err(error),
                }
            }
        }
        syncline_base::net::stop::sleep(pause());
    }
    Ok(())
}

/// A SQLite file is always closed, because a restore may replace it. An open connection would keep reading the old file.
/// It would also keep the application from removing its WAL, which SQLite would then apply to the restored file.
fn keep_open(opened: OpenSides, pause: Duration) -> KeptEndpoints {
    let keep = |end: Box<dyn Endpoint>| {
        let is_gateway = !end.sends_every_row();
        (is_gateway || end.engine() != Engine::Sqlite && pause < LONG_PAUSE).then_some(end)
    };
    KeptEndpoints { a: keep(opened.a), b: keep(opened.b) }
}
