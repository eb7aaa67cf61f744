//! `sync --log` and `sync --finish`: runs the rounds, and reconnects after errors.

mod connection;
mod printer;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::command::SyncCommand;
use crate::api::serve_sync_metrics;
use crate::backoff::Backoff;
use crate::cli::comparison::refused;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::note;
use crate::cli::serve::bind;
use crate::codes;
use crate::config::Address;
use crate::endpoint::watch::WatchOptions;
use crate::error::{Error, Result};
use crate::net::stop::sleep;
use crate::sync::log::monitor::{Activity, Monitor};
use connection::Connection;
use printer::Printer;

/// The default of `--every` with `--log`.
pub(in crate::cli) const DEFAULT_EVERY: &str = "10ms";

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
pub(in crate::cli) struct LogCommand {
    pub sync: SyncCommand,
    pub watch: WatchOptions,
    pub every: Duration,
    pub finish: bool,
    pub monitor: Monitor,
}

impl LogCommand {
    /// Runs rounds until `stop` is set, the cut-over ends, or an error is not transient.
    pub fn run(&self, stop: &AtomicBool, is_transient: fn(&Error) -> bool) -> Outcome {
        let every = (!self.finish).then_some(self.every);
        let mut runner = Runner {
            command: self,
            connection: Connection::new(&self.sync, &self.watch, every, &self.monitor),
            printer: Printer::start(&self.sync, self.every, &self.monitor)?,
            backoff: Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE),
            has_synced: false,
            failing_since: None,
        };
        let result = runner.run(stop, is_transient);
        if result.is_err()
            && let Some(text) = runner.connection.close_after_failure()
        {
            runner.printer.note(text);
        }
        let closed = runner.printer.close();
        result.and(closed).map(|()| Exit::Yes).map_err(|error| {
            let is_verdict = is_verdict(&error);
            let failure = refused(error, self.sync.json);
            if is_verdict { Failure { exit: Exit::No, ..failure } } else { failure }
        })
    }
}

struct Runner<'a> {
    command: &'a LogCommand,
    connection: Connection<'a>,
    printer: Printer,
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
    fn run(&mut self, stop: &AtomicBool, is_transient: fn(&Error) -> bool) -> Result<()> {
        while !stop.load(Ordering::Relaxed) {
            match self.step(stop) {
                Ok(Step::Continue) => {}
                Ok(Step::Finished) => return Ok(()),
                Err(_) if stop.load(Ordering::Relaxed) => break,
                Err(error) => self.pause_after(error, is_transient)?,
            }
        }
        if self.command.finish {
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
        let LogCommand { every, finish, monitor, .. } = self.command;
        monitor.record_attempt();
        self.connection.open()?;
        if self.is_current() && !finish && !self.connection.wait(MAX_WAIT)? {
            monitor.record_idle();
            self.printer.print_if_due(self.connection.follower())?;
            return Ok(Step::Continue);
        }

        let began = Instant::now();
        let round = self.connection.round(stop, &mut |event| self.printer.print_event(&event))?;
        monitor.record_round(began, &round, self.connection.follower());
        self.printer.print_round(&round, self.connection.follower())?;
        if !round.is_written {
            self.give_way(round.obstacle)?;
            return Ok(Step::Continue);
        }
        self.has_synced = true;
        self.connection.report_round()?;
        if *finish {
            if let Some(finished) = self.connection.advance_cut_over()? {
                self.connection.send_last_report();
                self.printer.print_finished(&finished, self.connection.follower())?;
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
        let Some(obstacle) = obstacle else { return Ok(()) };
        if self.command.finish {
            // A new slot waits for open writers, which would fail the cut-over anyway.
            self.connection.ensure_no_open_writer()?;
            if failing_for >= FINISH_OBSTACLE_LIMIT {
                return Err(obstacle);
            }
        }
        if failing_for >= REPORT_OBSTACLE_AFTER {
            self.command.monitor.record_error(&obstacle);
            if self.printer.print_retry(&obstacle)? {
                self.connection.report_error(&obstacle);
            }
        }
        sleep(FIRST_RETRY_PAUSE);
        Ok(())
    }

    /// Pauses before the next attempt, or returns the error if there will be none.
    fn pause_after(&mut self, error: Error, is_transient: fn(&Error) -> bool) -> Result<()> {
        self.connection.report_error(&error);
        self.command.monitor.record_error(&error);
        // A new connection reads a renewed token, and replaces the session of a restarted gateway or node.
        let is_expired = self.is_current()
            && matches!(error.code(), codes::ENDPOINT_LOGIN | codes::SESSION_EXPIRED);
        // During a failover, A's address may lead to a standby for a while.
        let awaits_repair = self.has_synced
            && (error.code() == codes::LOG_UNAVAILABLE || self.command.sync.awaits_repair(&error));
        let is_overdue = self.failing_for() >= FINISH_RETRY_LIMIT && self.command.finish;
        let is_superseded = matches!(error.code(), codes::SYNC_REPLACED | codes::SYNC_FINISHED);
        let is_final = is_overdue || is_superseded || is_verdict(&error);
        if is_final || !(is_transient(&error) || is_expired || awaits_repair) {
            return Err(error);
        }
        self.printer.print_retry(&error)?;
        sleep(self.backoff.next_pause());
        Ok(())
    }
}

/// Whether `--finish` has done its checks, and the answer is no.
fn is_verdict(error: &Error) -> bool {
    matches!(error.code(), codes::SOURCE_STILL_WRITTEN | codes::CUT_OVER_INCOMPLETE)
}

/// Serves the metrics of these numbered syncs until the process exits.
pub(in crate::cli) fn serve_metrics(
    address: &Address,
    monitors: Vec<(usize, Monitor)>,
) -> std::result::Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = runtime.block_on(bind(address, "--metrics-listen"))?;
    note(format_args!("metrics at http://{}/metrics", listener.local_addr()?));
    let serve = move || runtime.block_on(serve_sync_metrics(listener, monitors));
    std::thread::Builder::new().name("metrics".into()).spawn(serve)?;
    Ok(())
}
