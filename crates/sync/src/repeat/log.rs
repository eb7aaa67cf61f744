//! `sync --log` and `sync --finish`: runs the rounds, and reconnects after errors.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use syncline_base::backoff::Backoff;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::stop::sleep;

use super::connection::Connection;
use super::errors::{self, GiveUp, Next, Standing};
use super::task::SyncTask;
use crate::endpoint::watch::WatchOptions;
use crate::event::Event;
use crate::log::monitor::{Activity, Monitor};
use crate::log::{Finished, Follower, RoundSummary};

/// How long a wait for the log may delay a stop.
const MAX_WAIT: Duration = Duration::from_millis(100);
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(100);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Shorter waits for a lock are normal during a migration, and are not reported.
const REPORT_OBSTACLE_AFTER: Duration = Duration::from_secs(2);
/// The application is down during `--finish`, so an operator must soon learn that it makes no progress.
const FINISH_RETRY_LIMIT: Duration = Duration::from_secs(10);
/// A lock or a backlog in the log usually passes by itself, so it gets more time.
const FINISH_OBSTACLE_LIMIT: Duration = Duration::from_secs(60);

/// One sync that follows A's log.
pub struct LogTask {
    pub sync: SyncTask,
    pub watch: WatchOptions,
    pub every: Duration,
    pub finish: bool,
    pub monitor: Monitor,
}

/// Hears what the rounds do. An error of a method counts as the round's.
pub trait LogObserver {
    fn event(&mut self, event: &Event<'_>);
    fn round(&mut self, round: &RoundSummary, follower: &Follower) -> Result<()>;
    /// The log has shown no change for a moment.
    fn idle(&mut self, follower: &Follower) -> Result<()>;
    /// The sync will try again after this error. Returns false if the error only repeats the previous one.
    fn retry(&mut self, error: &Error) -> Result<bool>;
    fn finished(&mut self, finished: &Finished, follower: &Follower) -> Result<()>;
    /// The sync has failed, and its slot stays. `note` says what to do about that.
    fn slot_kept(&mut self, note: &str);
}

impl LogTask {
    /// Runs rounds until `stop` is set, the cut-over ends, or an error ends the sync.
    pub fn run(
        &self,
        give_up: GiveUp,
        stop: &AtomicBool,
        observer: &mut dyn LogObserver,
    ) -> Result<()> {
        let every = (!self.finish).then_some(self.every);
        let mut runner = Runner {
            task: self,
            connection: Connection::new(&self.sync, &self.watch, every, &self.monitor),
            observer: &mut *observer,
            backoff: Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE),
            has_synced: false,
            failing_since: None,
        };
        runner.run(stop, give_up).inspect_err(|_| {
            if let Some(note) = runner.connection.close_after_failure() {
                runner.observer.slot_kept(&note);
            }
        })
    }
}

struct Runner<'a> {
    task: &'a LogTask,
    connection: Connection<'a>,
    observer: &'a mut dyn LogObserver,
    backoff: Backoff,
    has_synced: bool,
    /// The first error or obstacle since the last written round.
    failing_since: Option<Instant>,
}

enum Step {
    Continue,
    Finished,
}

impl Runner<'_> {
    fn run(&mut self, stop: &AtomicBool, give_up: GiveUp) -> Result<()> {
        while !stop.load(Ordering::Relaxed) {
            match self.step(stop) {
                Ok(Step::Continue) => {}
                Ok(Step::Finished) => return Ok(()),
                Err(_) if stop.load(Ordering::Relaxed) => break,
                Err(error) => self.pause_after(error, give_up)?,
            }
        }
        if self.task.finish {
            return Err(Error::retry(codes::INTERRUPTED, "the cut-over was interrupted")
                .hint("do not switch to B yet; run the same command again"));
        }
        if self.is_current() {
            self.connection.send_last_report();
        }
        Ok(())
    }

    /// Whether the last attempt at a round was written.
    fn is_current(&self) -> bool {
        self.has_synced && self.failing_since.is_none()
    }

    fn step(&mut self, stop: &AtomicBool) -> Result<Step> {
        let LogTask { every, finish, monitor, .. } = self.task;
        monitor.record_attempt();
        self.connection.open(&mut |event| self.observer.event(&event))?;
        if self.is_current() && !finish && !self.connection.wait(MAX_WAIT)? {
            monitor.record_idle();
            self.observer.idle(self.connection.follower())?;
            return Ok(Step::Continue);
        }

        let began = Instant::now();
        let round = self.connection.round(stop, &mut |event| self.observer.event(&event))?;
        monitor.record_round(began, &round, self.connection.follower());
        self.observer.round(&round, self.connection.follower())?;
        if !round.is_written {
            self.give_way(round.obstacle)?;
            return Ok(Step::Continue);
        }
        self.has_synced = true;
        self.connection.report_round()?;
        if *finish {
            if let Some(finished) = self.connection.advance_cut_over()? {
                self.connection.send_last_report();
                self.observer.finished(&finished, self.connection.follower())?;
                return Ok(Step::Finished);
            }
        } else if monitor.status().state == Activity::Following {
            sleep(every.saturating_sub(began.elapsed()));
        }
        self.failing_since = None;
        self.backoff.reset();
        Ok(Step::Continue)
    }

    fn failing_for(&mut self) -> Duration {
        self.failing_since.get_or_insert_with(Instant::now).elapsed()
    }

    /// Pauses after a round that met a lock or a schema change.
    fn give_way(&mut self, obstacle: Option<Error>) -> Result<()> {
        let failing_for = self.failing_for();
        let Some(obstacle) = obstacle else {
            if self.task.finish && failing_for >= FINISH_OBSTACLE_LIMIT {
                return Err(Error::invalid(
                    codes::SOURCE_STILL_WRITTEN,
                    "A's schema keeps changing",
                )
                .hint(
                    "do not switch to B yet; stop the migration, and run the same command again",
                ));
            }
            return Ok(());
        };
        if self.task.finish {
            // A new slot waits for open writers, which would fail the cut-over anyway.
            self.connection.ensure_no_open_writer()?;
            if failing_for >= FINISH_OBSTACLE_LIMIT {
                return Err(obstacle);
            }
        }
        if failing_for >= REPORT_OBSTACLE_AFTER {
            self.task.monitor.record_error(&obstacle);
            if self.observer.retry(&obstacle)? {
                self.connection.report_error(&obstacle);
            }
        }
        sleep(FIRST_RETRY_PAUSE);
        Ok(())
    }

    /// Pauses before the next attempt, or returns the error if there will be none.
    fn pause_after(&mut self, error: Error, give_up: GiveUp) -> Result<()> {
        self.connection.report_error(&error);
        self.task.monitor.record_error(&error);
        let standing = match self.has_synced {
            false => Standing::Starting,
            true if self.is_current() => Standing::Connected,
            true => Standing::Reconnecting,
        };
        let next = errors::after(&error, standing, self.task.sync.site.is_some(), give_up);
        let is_overdue = self.failing_for() >= FINISH_RETRY_LIMIT && self.task.finish;
        let is_superseded = matches!(error.code(), codes::SYNC_REPLACED | codes::SYNC_FINISHED);
        let is_final = is_overdue || is_superseded || is_verdict(&error);
        if is_final || next == Next::End {
            return Err(error);
        }
        self.observer.retry(&error)?;
        sleep(self.backoff.next_pause());
        Ok(())
    }
}

/// Whether `--finish` has done its checks, and the answer is no.
pub fn is_verdict(error: &Error) -> bool {
    matches!(error.code(), codes::SOURCE_STILL_WRITTEN | codes::CUT_OVER_INCOMPLETE)
}
