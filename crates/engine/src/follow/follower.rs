//! One poll of the source, and the health that follows from it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use syncline_base::background::Background;
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::heal::recount::VerifyReport;
use syncline_protocol::heal::schedule::{FullCheckTimer, RebuildBackoff};
use syncline_store::Source;

use super::queue_end::QueueRest;
use crate::options::FullMode;
use crate::replica::Replica;
use crate::replica::catch_up::{CatchUp, HealError};
use crate::replica::retention::TRIM_STEPS;
use crate::state::Shared;
use crate::state::health::{Health, State};
use crate::state::task::no_thread;

/// The pause before a failed poll is retried.
const RETRY: Duration = Duration::from_millis(500);

const TRIM_EVERY: Duration = Duration::from_secs(1);

/// Where a follower gets its commits from.
pub(crate) trait Upstream: Send {
    /// The source. Connects if there is no connection, or if the open one no longer leads to the database.
    fn connect(&mut self) -> Result<&mut dyn Source>;

    /// A source that can give a snapshot.
    fn connect_for_copy(&mut self) -> Result<&mut dyn Source> {
        self.connect()
    }

    /// Drops the connection after an error.
    fn disconnect(&mut self);

    /// Puts a recounted copy of the connected source's file at `path`, if that is quicker than copying its rows.
    fn copy_file(&mut self, _path: &Path) -> Result<bool> {
        Ok(false)
    }

    /// Fixes where its queue ends now, for `queue_rest`. None if it is no queue.
    fn queue_end(&mut self) -> Result<Option<u64>> {
        Ok(None)
    }

    /// What polls have yet to take from its queue, up to `end`.
    fn queue_rest(&self, _end: u64) -> QueueRest {
        QueueRest::default()
    }

    /// The pause between two polls, if the upstream sets it. It is zero where `connect` itself waits for news.
    fn pace(&self) -> Option<Duration> {
        None
    }

    /// Called when the replica has been brought into step. Returns how old the source's state may be by now.
    fn caught_up(&mut self) -> Result<Duration> {
        Ok(Duration::ZERO)
    }
}

pub(crate) struct Follower {
    pub shared: Arc<Shared>,
    /// None until the first copy is loaded, and after it was handed to a writer.
    pub replica: Option<Replica>,
    pub(super) upstream: Box<dyn Upstream>,
    full_check: FullCheckTimer,
    trimmed: Instant,
    /// Set while the source's rows do not give its digest.
    damaged: Option<RebuildBackoff>,
    /// The codes of the failures that the log has shown while there is no copy.
    logged_failures: Vec<String>,
    /// The next poll does not wait.
    pub is_due: bool,
    /// A recount that runs beside the polls, and where it leaves its result.
    recount: Option<(Background, Receiver<Result<VerifyReport>>)>,
    /// The `data_version` of a `copy_file` when its last recount began.
    counted_data_version: Option<i64>,
    pub ended: bool,
}

impl Follower {
    /// Goes on with `replica`, or else with the copy of an earlier run, if there is one.
    pub fn new(
        shared: Arc<Shared>,
        upstream: Box<dyn Upstream>,
        replica: Option<Replica>,
    ) -> Result<Follower> {
        let replica = if replica.is_some() { replica } else { Replica::reopen(&shared)? };
        let now = Instant::now();
        let full_check = FullCheckTimer::start(shared.options.full_every, now);
        Ok(Follower {
            shared,
            replica,
            upstream,
            full_check,
            trimmed: now,
            damaged: None,
            logged_failures: Vec::new(),
            is_due: true,
            recount: None,
            counted_data_version: None,
            ended: false,
        })
    }

    /// The time until the next poll, unless a wake comes first.
    pub fn poll_timeout(&self) -> Duration {
        if self.is_due {
            return Duration::ZERO;
        }
        let now = Instant::now();
        let retry = self.damaged.as_ref().and_then(RebuildBackoff::early_retry);
        let due = retry.unwrap_or_else(|| match self.shared.state() {
            // A full check that is due has to wait for the source, too.
            State::Stale | State::Loading | State::Healing | State::DiskFull => now + RETRY,
            State::SourceDamaged if self.upstream.pace().is_some() => now + RETRY,
            _ => self.full_check.due,
        });
        if let (State::Ok, Some(pace)) = (self.shared.state(), self.upstream.pace()) {
            return pace;
        }
        self.shared.options.check_every.min(due.saturating_duration_since(now))
    }

    /// Whether the last poll ran to its end, and succeeded.
    pub fn is_in_step(&self) -> bool {
        !self.is_due && self.shared.state() == State::Ok
    }

    /// Brings the copy into step and sets the database's health. Fails if the source is unreadable or the disk full.
    pub fn poll(&mut self) -> Result<()> {
        self.is_due = false;
        let shared = self.shared.clone();
        let before = shared.position();
        let polled = self
            .bring_into_step()
            .and_then(|()| self.upstream.caught_up().map_err(HealError::writing));
        let unreachable = matches!(&polled, Err(HealError::Source(error)) if !is_damage(error));
        shared.source.unreachable.store(unreachable, Ordering::Relaxed);
        shared
            .source
            .cannot_apply
            .store(matches!(&polled, Err(HealError::Copy(_))), Ordering::Relaxed);
        match polled {
            Ok(_) if self.damaged.is_some() => {}
            // The poll was interrupted.
            Err(HealError::Source(error)) if error.code() == codes::CLOSING => self.is_due = true,
            Ok(age) => {
                shared.was_fresh(age);
                if let Some(replica) = &mut self.replica {
                    replica.review_held();
                }
                shared.set_health(State::Ok, "");
                // Writes may be waiting for a busy follower, which soon polls again anyway.
                self.trim(if shared.position() == before { TRIM_STEPS } else { 1 });
                self.refresh_statistics();
            }
            Err(HealError::Source(error)) if is_damage(&error) => {}
            Err(HealError::Source(error)) => {
                self.upstream.disconnect();
                let state = if self.replica.is_some() { State::Stale } else { State::Loading };
                shared.set_health_after(state, &error);
                self.log_failed_start(&error);
                return Err(error);
            }
            Err(HealError::Copy(error)) if error.code() == codes::DISK_FULL => {
                shared.set_health_after(State::DiskFull, &error);
                shared.disk().measure();
                self.trim(1);
                return Err(error);
            }
            Err(HealError::Copy(error)) if error.kind() == Kind::Storage => {
                shared.storage_failed(&error);
                self.ended = true;
            }
            Err(HealError::Copy(error)) => shared.set_health_after(State::Healing, &error),
        }
        Ok(())
    }

    fn bring_into_step(&mut self) -> Result<(), HealError> {
        if let Some(replica) = &mut self.replica {
            replica.free_space().map_err(HealError::Copy)?;
        }
        let damage = self.shared.known_damage();
        let to_repair = damage.filter(|_| self.shared.membership.state().cluster.is_repair_due);
        // `connect` may wait for news, of which an idle leader has none.
        let source = match to_repair {
            Some(_) => self.upstream.connect_for_copy(),
            None => self.upstream.connect(),
        };
        let source = source.map_err(HealError::reading)?;
        if let Some(backoff) = &mut self.damaged
            && !backoff.may_retry(&source.standing().map_err(HealError::reading)?, Instant::now())
        {
            return Ok(());
        }
        let Some(replica) = &mut self.replica else { return self.load_first_copy() };
        let before = replica.store.position().version;
        let reached = replica.catch_up(source)?;
        if replica.store.position().version > before {
            self.full_check.postpone(Instant::now());
        }
        if let CatchUp::NeedsRebuild(why) = reached {
            return self.rebuild(&why);
        }
        if let Some(damage) = to_repair {
            return self.rebuild(&damage);
        }
        if let Some(counted) = self.recount.as_ref().and_then(|(_, result)| result.try_recv().ok())
        {
            self.recount = None;
            return match counted {
                Ok(report) => self.conclude_recount(report.equal, report.position.version),
                Err(error) if error.kind() == Kind::Corrupt => self.conclude_recount(false, before),
                Err(error) => Err(HealError::Copy(error)),
            };
        }
        if self.recount.is_none()
            && let Some(version) = self.uncounted_data_version().map_err(HealError::Copy)?
        {
            self.counted_data_version = Some(version);
            self.recount_beside().map_err(HealError::Copy)?;
        }
        // After a failed rebuild the check is always due: the copy's own rows may have been the reason for it.
        let is_due = Instant::now() >= self.full_check.due || self.damaged.is_some();
        if is_due { self.check_in_full() } else { Ok(()) }
    }

    /// Some if another program may have written to the `copy_file` since its last recount began. SQLite changes this
    /// number only for the commits of other connections. What has happened while the node was down is unknown.
    fn uncounted_data_version(&self) -> Result<Option<i64>> {
        let copy_file = self.replica.as_ref().filter(|_| self.shared.options.copy_file.is_some());
        let Some(replica) = copy_file else { return Ok(None) };
        let version = replica.store.db().query_i64("PRAGMA data_version", &[])?;
        Ok(version.filter(|_| version != self.counted_data_version))
    }

    /// Whether the copy's rows differ from its digest. Blocks for a recount, but only if there is a reason for doubt.
    pub fn has_foreign_rows(&mut self) -> Result<bool> {
        let is_doubtful = self.shared.known_damage().is_some()
            || (self.shared.options.copy_file.is_some() && self.recount.is_some())
            || self.uncounted_data_version()?.is_some();
        match self.replica.as_mut().filter(|_| is_doubtful).map(Replica::rows_match_digest) {
            None => Ok(false),
            Some(Err(error)) if error.kind() == Kind::Corrupt => Ok(true),
            Some(is_equal) => Ok(!is_equal?),
        }
    }

    fn load_first_copy(&mut self) -> Result<(), HealError> {
        if self.shared.is_on_disk()
            && self.shared.membership.has_own_disk()
            && self.damaged.is_none()
        {
            Replica::load_file(&self.shared, &mut self.replica, |path| {
                self.upstream.copy_file(path)
            })?;
        }
        if self.replica.is_some() { Ok(()) } else { self.rebuild("the first copy") }
    }

    /// Recounts the copy's rows, and rebuilds it if they do not give its digest.
    fn check_in_full(&mut self) -> Result<(), HealError> {
        self.full_check = FullCheckTimer::start(self.shared.options.full_every, Instant::now());
        if self.shared.options.full == FullMode::Always {
            return self.rebuild("full = \"always\"");
        }
        if self.shared.membership.has_own_disk() && self.damaged.is_none() {
            return self.recount_beside().map_err(HealError::Copy);
        }
        let replica = self.replica.as_mut().expect("a copy is loaded");
        let (is_equal, version) = (
            replica.rows_match_digest().map_err(HealError::Copy)?,
            replica.store.position().version,
        );
        self.conclude_recount(is_equal, version)?;
        // The indexes take much longer than the rows, and polls must not wait for them.
        if is_equal && self.shared.is_file_check_due() {
            self.recount_beside().map_err(HealError::Copy)?;
        }
        Ok(())
    }

    /// Writes may be waiting for this follower's confirmations, so it goes on polling.
    fn recount_beside(&mut self) -> Result<()> {
        if self.recount.is_none() {
            let (shared, (sender, result)) = (self.shared.clone(), channel());
            let work = move |stop| {
                let _ =
                    sender.send(shared.background_pace().run(|| shared.recount_and_check(&stop)));
                shared.membership.interrupt.notify_waiters();
            };
            self.recount =
                Some((Background::spawn("syncline-recount", work).map_err(no_thread)?, result));
        }
        Ok(())
    }

    fn conclude_recount(&mut self, is_equal: bool, version: Version) -> Result<(), HealError> {
        if !is_equal {
            let why = "a recount of its rows does not match its digest";
            self.shared.record_recount(Some(why.into()));
            return self.rebuild(why);
        }
        let replica = self.replica.as_mut().expect("a copy is loaded");
        if let Some(finding) = replica.check_drift(None).map_err(HealError::Copy)?.first() {
            self.shared.count_mismatch();
            return self.rebuild(finding);
        }
        self.damaged = None;
        replica
            .set_verified(version.min(replica.store.position().version))
            .map_err(HealError::Copy)?;
        self.shared.record_recount(None);
        Ok(())
    }

    /// Replaces the copy with a full copy of the source.
    pub fn rebuild(&mut self, why: &str) -> Result<(), HealError> {
        self.recount = None;
        let (shared, began) = (&self.shared, Instant::now());
        let source = self.upstream.connect_for_copy().map_err(HealError::reading)?;
        let standing = source.standing().map_err(HealError::reading)?;
        shared.observe_source(&standing);
        tracing::info!(database = %shared.options.name, why, "copying everything");
        let state = if self.replica.is_some() { State::Healing } else { State::Loading };
        // A retry must not hide a full disk from an operator.
        if shared.state() != State::DiskFull {
            shared.set_health(state, format!("copying everything: {why}"));
        }
        let loaded = Replica::load(shared, &mut self.replica, source);
        match &loaded {
            Ok(()) => {
                self.damaged = None;
                // The new copy has another connection, whose numbers begin anew.
                self.counted_data_version = None;
            }
            Err(HealError::Source(error)) if is_damage(error) => {
                let (took, every) = (began.elapsed(), shared.options.full_every);
                self.damaged = Some(RebuildBackoff::new(&standing, took, every, Instant::now()));
                shared.set_health_after(State::SourceDamaged, error);
                shared.count_mismatch();
            }
            Err(_) => {}
        }
        loaded
    }

    fn refresh_statistics(&mut self) {
        if let Some(Err(error)) = self.replica.as_mut().map(Replica::refresh_statistics) {
            tracing::warn!(%error, "could not refresh the copy's statistics");
        }
    }

    /// The state stays `loading`, so no change of state logs the cause.
    fn log_failed_start(&mut self, error: &syncline_base::error::Error) {
        let is_new = !self.logged_failures.iter().any(|code| code == error.code());
        let is_of_peer = [codes::PEER_REFUSED, codes::PEER_UNREACHABLE].contains(&error.code());
        if is_new && is_of_peer && self.replica.is_none() {
            self.logged_failures.push(error.code().into());
            tracing::warn!(database = %self.shared.options.name, "cannot load the first copy yet: {error}");
        }
    }

    fn trim(&mut self, steps: usize) {
        let is_due = self.trimmed.elapsed() >= TRIM_EVERY;
        let Some(replica) = self.replica.as_mut().filter(|_| is_due) else { return };
        let mut trimmed = (0..steps).map(|_| replica.trim());
        match trimmed.find(|more| !matches!(more, Ok(true))).unwrap_or(Ok(true)) {
            // The next poll trims the rest.
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "could not trim the copy's log"),
        }
        self.trimmed = Instant::now();
    }

    /// Polls a last time, and gives a writer a replica that equals `source`, which must stand still.
    /// After a failure, the node can go on following.
    pub fn hand_over(&mut self, source: &mut dyn Source) -> Result<Replica> {
        let polled = self.poll();
        self.upstream.disconnect();
        let Some(replica) = &mut self.replica else {
            polled?;
            let Health { state: State::SourceDamaged, note, .. } = self.shared.health() else {
                return Err(no_copy());
            };
            return Err(Error::corrupt(codes::SOURCE_DAMAGED, note).hint(
                "rows were changed outside Syncline, or are corrupt: undo those changes, or restore a backup",
            ));
        };
        replica.prepare_to_write(source)?;
        self.ended = true;
        self.replica.take().ok_or_else(no_copy)
    }
}

fn is_damage(error: &Error) -> bool {
    error.code() == codes::SOURCE_DAMAGED
}

pub(crate) fn no_copy() -> Error {
    Error::unavailable(codes::NOT_READY, "this node has no copy yet")
        .hint("wait until it has loaded one, or use another reader")
}
