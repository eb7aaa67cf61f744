//! What a mirror's threads share if its application runs behind a published port.
//!
//! The copy is then the truth, and the file is a *working copy*. The mirror reads it only while it is
//! [attached](super::attachment), and an operator may change the copy in between.

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use syncline_base::change::Epoch;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::watch::FileIdentity;
use tokio::sync::watch;

use crate::database::verdict::{Finding, Grade, Verdict, without_hint};
use crate::options::DatabaseOptions;
use crate::state::file::{IfDamaged, StateFile, json};
use crate::state::lock;

/// `held_ms` follows about so many of the latest holds.
const RECENT_HOLDS: f64 = 32.0;

/// `NAME.published`: the file that last ran behind a published port.
#[derive(Serialize, Deserialize)]
pub(crate) struct PublishedRecord {
    pub file: Option<FileIdentity>,
    /// False after a clean stop, when the file had every commit of the copy.
    pub is_running: bool,
    /// The copy's epoch when the command started.
    pub epoch: Epoch,
}

impl PublishedRecord {
    fn file(options: &DatabaseOptions) -> StateFile<'_, PublishedRecord> {
        let unclean = || PublishedRecord { file: None, is_running: true, epoch: Epoch(0) };
        StateFile::of(options, "published", json(), IfDamaged::Assume(unclean))
    }

    pub fn load(options: &DatabaseOptions) -> Result<Option<PublishedRecord>> {
        PublishedRecord::file(options).load()
    }

    pub fn store(&self, options: &DatabaseOptions) -> Result<()> {
        PublishedRecord::file(options).save(self)
    }

    pub fn remove(options: &DatabaseOptions) -> Result<()> {
        PublishedRecord::file(options).remove()
    }

    /// Only `run` knows that the file may lack acknowledged commits after a crash.
    pub fn ensure_stopped_cleanly(options: &DatabaseOptions, file: &Path) -> Result<()> {
        if !PublishedRecord::load(options)?.is_some_and(|it| it.is_running) {
            return Ok(());
        }
        let message = format!(
            "{} is in use behind a published port, or its `run` has not stopped cleanly",
            file.display()
        );
        Err(Error::diverged(codes::HOLDER_ALIVE, message)
            .hint("that `run` has stored every commit that a client was told of; start it again"))
    }
}

#[derive(Clone, Copy, Default)]
struct Use {
    /// The file is being prepared for a command, or a command runs on it.
    is_claimed: bool,
    /// How many handovers and restores need the command to stop.
    stop_requests: usize,
}

#[derive(Default)]
pub(crate) struct Published {
    is_on: AtomicBool,
    allows_inexact: AtomicBool,
    usage: watch::Sender<Use>,
    /// The highest version on which an answer has relied.
    pub answered: AtomicU64,
    /// Only the first file has one.
    pub view: Mutex<Option<CommandView>>,
}

/// The application behind a published port, as one node sees it. The counters begin with the process.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplicationStatus {
    /// The node that runs the command, or is to start it. None while there is no leader.
    pub node: Option<String>,
    /// Whether the command runs at this node, and accepts connections.
    pub is_running: bool,
    /// How often this node has started the command.
    pub starts: u64,
    /// How often bytes of the application had to wait. Those that passed at once are not counted.
    pub holds: u64,
    /// The sum of those waits.
    pub held_total_ms: f64,
    /// The average of the latest ones.
    pub held_ms: f64,
}

#[derive(Default)]
pub(crate) struct CommandView {
    pub status: ApplicationStatus,
    /// Why the command last had to stop here, and until when that is a finding. None means for good.
    pub problem: Option<(Error, Option<Instant>)>,
}

impl CommandView {
    pub fn count_hold(&mut self, held: Duration) {
        let (status, ms) = (&mut self.status, held.as_secs_f64() * 1000.0);
        status.holds += 1;
        status.held_total_ms += ms;
        status.held_ms += (ms - status.held_ms) / RECENT_HOLDS.min(status.holds as f64);
    }
}

/// While it lives, no command starts on the file.
pub(crate) struct StopRequest(watch::Sender<Use>);

impl Drop for StopRequest {
    fn drop(&mut self) {
        self.0.send_modify(|usage| usage.stop_requests -= 1);
    }
}

impl Published {
    /// Call it before the database leads.
    pub fn turn_on(&self) {
        self.is_on.store(true, Ordering::Relaxed);
    }

    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub fn allow_inexact(&self, is_allowed: bool) {
        self.allows_inexact.store(is_allowed, Ordering::Relaxed);
    }

    pub fn allows_inexact(&self) -> bool {
        self.allows_inexact.load(Ordering::Relaxed)
    }

    /// From now on, only the mirror changes the copy.
    pub fn claim(&self) -> Result<()> {
        self.usage.send_modify(|usage| usage.is_claimed |= usage.stop_requests == 0);
        if self.usage.borrow().is_claimed {
            return Ok(());
        }
        Err(Error::retry(codes::ROLE_CHANGING, "a handover or a restore is under way"))
    }

    pub fn release(&self) {
        self.usage.send_modify(|usage| usage.is_claimed = false);
    }

    /// Resolves once the command has stopped, and its last commits are in the copy.
    pub async fn stop_command(&self) -> StopRequest {
        self.usage.send_modify(|usage| usage.stop_requests += 1);
        let request = StopRequest(self.usage.clone());
        let _ = self.usage.subscribe().wait_for(|usage| !usage.is_claimed).await;
        request
    }

    pub async fn stop_requested(&self) {
        let _ = self.usage.subscribe().wait_for(|usage| usage.stop_requests > 0).await;
    }

    pub async fn no_stop_requested(&self) {
        let _ = self.usage.subscribe().wait_for(|usage| usage.stop_requests == 0).await;
    }

    pub fn judge(&self, verdict: &mut Verdict) {
        if let Some(CommandView { problem: Some((error, until)), .. }) = &*lock(&self.view)
            && until.is_none_or(|until| Instant::now() < until)
        {
            let finding = Finding::new("command-failed", without_hint(error), error.hint_text());
            verdict.insert(finding.or_hint("see this node's log").graded(Grade::Degraded));
        }
    }
}
