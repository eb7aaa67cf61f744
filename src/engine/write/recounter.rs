//! Recounts a writer's rows in the background: other programs can write to its file, disks decay, and the commits
//! that it shipped may differ from what it stored.
//!
//! Readers cannot find the last of these, since their rows are what they were sent. So a recount follows a write
//! [soon](recount_pause). It has a thread and a connection of its own: no write waits for it, but the write-ahead log
//! cannot restart meanwhile.
//!
//! Left out: a server. All its rows would cross the network, so only `syncline verify` recounts it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::write_queue::WriteQueue;
use crate::background::{Background, StopSignal};
use crate::engine::state::Shared;
use crate::engine::state::health::State;
use crate::engine::state::serving::recount_on;
use crate::engine::state::task::no_thread;
use crate::error::{Kind, Result};
use crate::pacing;
use crate::protocol::heal::schedule::recount_pause;
use crate::store::sqlite::ReadConnection;

pub(crate) struct Recounter {
    pub shared: Arc<Shared>,
    pub queue: WriteQueue,
    /// A second file with the same rows, which is recounted after the replica.
    pub mirror: Option<PathBuf>,
}

impl Recounter {
    /// Dropping the handle also interrupts a recount.
    pub fn start(self) -> Result<Background> {
        Background::spawn("syncline-recount", move |stop| self.run(&stop)).map_err(no_thread)
    }

    fn run(&self, stop: &StopSignal) {
        let every = self.shared.options.full_every;
        let (mut took, mut last, mut counted) = (Duration::ZERO, Instant::now(), None);
        while stop.sleep(recount_pause(every, took)) {
            let position = self.shared.position();
            if counted == Some(position) && last.elapsed() < every {
                continue;
            }
            pacing::wait_for_wal_restart(|| !stop.is_set());
            let began = Instant::now();
            (last, counted) = (began, Some(position));
            match self.shared.background_pace().run(|| self.recount(stop)) {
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

    fn recount(&self, stop: &StopSignal) -> Result<()> {
        if !self.is_ok() {
            return Ok(());
        }
        let report = self.shared.serving.recount(stop)?;
        let difference = match &self.mirror {
            Some(path) if report.equal => {
                recount_on(ReadConnection::open(&self.shared.options.disk, path)?, stop)?
                    .difference()
            }
            _ => report.difference(),
        };
        // A file that was replaced meanwhile is reported as a restore.
        if !self.is_ok() {
            return Ok(());
        }
        // A server was not counted, so a difference that `verify` found there stands.
        let is_whole = self.shared.options.backing.file().is_some();
        if is_whole || difference.is_some() {
            self.shared.record_recount(difference);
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
