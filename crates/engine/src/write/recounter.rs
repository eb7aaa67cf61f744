//! Recounts a writer's rows in the background: other programs can write to its file, disks decay, and the commits
//! that it shipped may differ from what it stored.
//!
//! Readers cannot find the last of these, since their rows are what they were sent. So a recount follows a write
//! [soon](recount_pause). It has a thread and a connection of its own: no write waits for it, but the write-ahead log
//! cannot restart meanwhile.
//!
//! A backing database beside the replica is recounted after it, and both count towards the same share of the time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::background::{Background, StopSignal};
use syncline_base::error::{Kind, Result};
use syncline_base::pacing;
use syncline_protocol::heal::recount::VerifyReport;
use syncline_protocol::heal::schedule::recount_pause;

use super::write_queue::WriteQueue;
use crate::state::Shared;
use crate::state::health::State;
use crate::state::task::no_thread;

pub(crate) struct Recounter {
    pub shared: Arc<Shared>,
    pub queue: WriteQueue,
    /// For a backing database beside the replica.
    pub backing: Option<BackingRecount>,
}

/// Recounts the backing database, or gives none if it was not counted this time.
pub(crate) type BackingRecount =
    fn(&Recounter, Occasion, &StopSignal) -> Result<Option<VerifyReport>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    AfterWrite,
    /// `full_every` has passed since the last such recount.
    Periodic,
}

impl Recounter {
    /// Dropping the handle also interrupts a recount.
    pub fn start(self) -> Result<Background> {
        Background::spawn("syncline-recount", move |stop| self.run(&stop)).map_err(no_thread)
    }

    fn run(&self, stop: &StopSignal) {
        let every = self.shared.options.full_every;
        let (mut took, mut last_periodic, mut counted) = (Duration::ZERO, Instant::now(), None);
        while self.pause(recount_pause(every, took), stop) {
            let position = self.shared.position();
            let occasion = if last_periodic.elapsed() >= every {
                Occasion::Periodic
            } else if counted != Some(position) {
                Occasion::AfterWrite
            } else {
                continue;
            };
            pacing::wait_for_wal_restart(|| !stop.is_set());
            let began = Instant::now();
            counted = Some(position);
            if occasion == Occasion::Periodic {
                last_periodic = began;
            }
            match self.shared.background_pace().run(|| self.recount(occasion, stop)) {
                Err(_) if stop.is_set() => return,
                Err(error) if error.kind() == Kind::Corrupt && self.is_ok() => {
                    self.shared.record_recount(Some(error.to_string()));
                }
                Err(error) => {
                    let name = &self.shared.options.name;
                    tracing::warn!(database = %name, %error, "could not recount the rows");
                }
                Ok(()) => {}
            }
            // Yielding must not make recounts rarer.
            took = began.elapsed().saturating_sub(pacing::take_rested());
        }
    }

    /// Looks for orphans meanwhile, since a pause may last for hours. Returns false once `stop` is set.
    fn pause(&self, time: Duration, stop: &StopSignal) -> bool {
        let (mut left, mut took) = (time, Duration::ZERO);
        while !left.is_zero() {
            let sleep = left.min(recount_pause(Duration::MAX, took));
            if !stop.sleep(sleep) {
                return false;
            }
            left -= sleep;
            let began = Instant::now();
            if let Err(error) = self.look_for_orphans(stop) {
                tracing::debug!(%error, "could not look for orphans");
            }
            took = began.elapsed();
        }
        !stop.is_set()
    }

    fn look_for_orphans(&self, stop: &StopSignal) -> Result<()> {
        let shared = &self.shared;
        shared.orphans.check(shared.position(), &shared.options, |parents| {
            let mut snapshot = shared.serving.snapshot()?;
            snapshot.pace_until(stop.clone())?;
            snapshot.orphaned_children(parents)
        })
    }

    fn recount(&self, occasion: Occasion, stop: &StopSignal) -> Result<()> {
        if !self.is_ok() {
            return Ok(());
        }
        let report = match occasion {
            Occasion::AfterWrite => self.shared.serving.recount(stop)?,
            Occasion::Periodic => self.shared.recount_and_check(stop)?,
        };
        let last_report = match self.backing {
            Some(recount) if report.equal => recount(self, occasion, stop)?,
            _ => Some(report.clone()),
        };
        // A file that was replaced meanwhile is reported as a restore.
        if !self.is_ok() {
            return Ok(());
        }
        // If the backing database was not counted, a difference that was found there earlier stands.
        if let Some(last_report) = last_report {
            self.shared.record_recount(last_report.difference());
        }
        // A mirror is verified against its source.
        if report.equal && !self.shared.write_rules.has_source() {
            self.queue.deferred_task(move |leader| {
                leader.ensure_leader()?;
                if !leader.replica().check_drift(None)?.is_empty() {
                    return Ok(());
                }
                leader.replica().set_verified(report.position.version)
            });
        }
        Ok(())
    }

    fn is_ok(&self) -> bool {
        self.shared.state() == State::Ok
    }
}
