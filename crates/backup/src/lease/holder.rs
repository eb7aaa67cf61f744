//! One lease, from its announcement to its release.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use serde::{Deserialize, Serialize};
use syncline_base::background::{Background, StopGuard, StopSignal};
use syncline_base::change::{Epoch, Timestamp};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::uptime::Uptime;
use syncline_store::sqlite::watch::FileIdentity;

use super::note::{LeaseNote, lifetime, new_name, short_pause};
use super::succession::{Lookout, take_over};
use super::unbroken::{Rivalry, Validity, find_rival};
use super::waiter::LeaseRequest;
use crate::archive::Archive;
use crate::objects::Listed;

const RENEWALS_PER_LIFETIME: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseState {
    /// No other `run` can have taken this lease for dead.
    Held,
    /// The lease has gone unrenewed for too long, at least once.
    Lapsed,
    /// The store could not be listed at the start.
    Unreachable,
    /// The store has refused the lease.
    Refused,
}

struct Renewals {
    state: LeaseState,
    /// When the last successful request was sent.
    renewed_at: Instant,
    failure: Option<String>,
    /// Whether this lease was taken from a `run` that may still be alive.
    has_predecessor: bool,
    /// The `run` that has taken this one, as a message names it.
    successor: Option<String>,
    validity: Validity,
}

/// What other threads see of a lease.
#[derive(Clone)]
pub struct LeaseHealth {
    /// The name of its object.
    pub name: String,
    renewals: Arc<Mutex<Renewals>>,
    /// The leases that it has taken over, as they were listed then.
    dead: Arc<HashMap<String, Timestamp>>,
}

impl LeaseHealth {
    fn renewals(&self) -> MutexGuard<'_, Renewals> {
        let mut renewals = self.renewals.lock().unwrap_or_else(|it| it.into_inner());
        if renewals.state == LeaseState::Held && renewals.renewed_at.elapsed() >= lifetime() {
            renewals.state = LeaseState::Lapsed;
        }
        renewals
    }

    pub fn state(&self) -> LeaseState {
        self.renewals().state
    }

    pub fn has_predecessor(&self) -> bool {
        self.renewals().has_predecessor
    }

    /// Describes the `run` that has taken this lease, if one has. That is never undone.
    pub fn successor(&self) -> Option<String> {
        self.renewals().successor.clone()
    }

    /// Whether no other `run` can have answered a client since this lease was mended. It begins broken.
    pub fn is_unbroken(&self) -> bool {
        let renewals = self.renewals();
        renewals.successor.is_none() && renewals.validity.is_unbroken(Uptime::now())
    }

    /// Succeeds if the lease is unbroken afterwards. `epoch` is that of its holder. Blocks on the store.
    pub(crate) fn mend(&self, archive: &Archive, epoch: Epoch) -> Result<()> {
        let renewed_until = self.renewals().validity.renewed_until(Uptime::now());
        if let Some(until) = renewed_until.filter(|_| self.successor().is_none()) {
            let rivalry = find_rival(archive, &self.name, &self.dead, epoch)?;
            let mut renewals = self.renewals();
            match rivalry {
                Rivalry::None => {
                    renewals.validity.mend(until);
                    if renewals.state != LeaseState::Refused {
                        renewals.state = LeaseState::Held;
                    }
                }
                Rivalry::Unclear => {}
                Rivalry::Successor(successor) => renewals.successor = Some(successor),
            }
        }
        self.ensure_unbroken(archive)
    }

    pub(crate) fn ensure_unbroken(&self, archive: &Archive) -> Result<()> {
        if self.is_unbroken() {
            return Ok(());
        }
        let place = &archive.place;
        Err(match self.successor() {
            Some(successor) => {
                Error::diverged(codes::BACKUP_IN_USE, format!("{successor} has taken over {place}"))
            }
            None => Error::unavailable(
                codes::BACKUP_UNAVAILABLE,
                format!(
                    "the lease at {place} is not confirmed, so the application's answers are held"
                ),
            )
            .hint("check the connection to that location"),
        })
    }

    /// It has a thread of its own, so that a slow listing delays no renewal.
    fn watch_for_successor(&self, mut lookout: Lookout, stop: &StopSignal) {
        let mut has_failed = false;
        loop {
            stop.sleep(if has_failed { short_pause() } else { lifetime() / RENEWALS_PER_LIFETIME });
            if stop.is_set() {
                return;
            }
            let found = lookout.look(self.state() == LeaseState::Held);
            has_failed = found.is_err();
            if let Ok(Some(successor)) = found {
                self.renewals().successor = Some(successor.describe_run());
                return;
            }
        }
    }

    /// Why the lease is not being renewed, once that has lasted for a while.
    pub fn problem(&self) -> Option<String> {
        let renewals = self.renewals();
        renewals.failure.clone().filter(|_| renewals.renewed_at.elapsed() >= lifetime() / 2)
    }
}

/// What a data directory remembers of its last lease. Losing it only costs a wait.
#[derive(Serialize, Deserialize)]
pub(super) struct LeaseRecord {
    name: String,
    /// The store has this counter at most, unless a clone of the directory renews the lease.
    counter: u64,
    /// A copy of the directory has another.
    folder: FileIdentity,
}

impl LeaseRecord {
    pub fn load(path: &Path) -> Option<LeaseRecord> {
        let record: LeaseRecord = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
        (FileIdentity::at(path.parent()?).ok()? == record.folder).then_some(record)
    }

    pub fn describes(&self, name: &str, note: &LeaseNote) -> bool {
        self.name == name && note.counter <= self.counter
    }

    fn save(path: &Path, name: &str, counter: u64) -> Option<()> {
        std::fs::create_dir_all(path.parent()?).ok()?;
        let record = LeaseRecord {
            name: name.into(),
            counter,
            folder: FileIdentity::at(path.parent()?).ok()?,
        };
        std::fs::write(path, serde_json::to_vec(&record).ok()?).ok()
    }
}

/// A lease that is not renewed yet.
#[derive(Clone)]
pub(super) struct Announcement {
    archive: Archive,
    pub name: String,
    record: PathBuf,
    /// Whether answers depend on the lease.
    is_required: bool,
    note: LeaseNote,
    pub sent_at: Instant,
    sent_uptime: Uptime,
}

impl Announcement {
    /// Sends no request yet.
    pub fn new(request: &LeaseRequest) -> Announcement {
        let host = syncline_base::net::host_name();
        let note = LeaseNote { host, is_blind: Some(false), ..LeaseNote::default() };
        Announcement {
            archive: request.archive.clone(),
            name: new_name(),
            record: request.record.clone(),
            is_required: request.is_required,
            note,
            sent_at: Instant::now(),
            sent_uptime: Uptime::now(),
        }
    }

    /// Returns false if the store forbids it.
    pub fn store(&mut self) -> Result<bool> {
        self.note.counter += 1;
        (self.sent_at, self.sent_uptime) = (Instant::now(), Uptime::now());
        self.archive.put_lease(&self.name, &self.note)
    }

    /// Shows whether the store would take a renewal, without looking like one.
    pub fn store_again(&self) -> Result<bool> {
        self.archive.put_lease(&self.name, &self.note)
    }

    /// Call it before each request that a later start from this directory should recognize.
    pub fn record(&self) {
        LeaseRecord::save(&self.record, &self.name, self.note.counter + 1);
    }

    /// A failure costs the next `run` a wait.
    pub fn withdraw(mut self) {
        self.note.is_released = true;
        if self.archive.objects.delete(&self.name).is_err() && !self.store().unwrap_or(false) {
            tracing::debug!(location = %self.archive.place, "the lease could not be released");
        }
    }

    fn renew_until(&mut self, health: &LeaseHealth, stop: &StopSignal) {
        let mut was_renewed = false;
        loop {
            let has_failed = health.renewals().failure.is_some();
            let until_due =
                (lifetime() / RENEWALS_PER_LIFETIME).saturating_sub(self.sent_at.elapsed());
            stop.sleep(if has_failed { short_pause() } else { until_due });
            if stop.is_set() {
                return;
            }
            self.record();
            let in_place =
                if self.is_required { self.archive.ensure_still_in_place() } else { Ok(()) };
            let stored = in_place.and_then(|()| self.store());
            let mut renewals = health.renewals();
            renewals.failure = match stored {
                Ok(true) => None,
                Ok(false) if !was_renewed => {
                    tracing::warn!(
                        "{} refuses to overwrite objects, so another `run` will not wait for this one",
                        self.archive.place
                    );
                    (renewals.state, renewals.failure) = (LeaseState::Refused, None);
                    return;
                }
                Ok(false) => Some(format!("{} refuses the write", self.archive.place)),
                Err(error) => Some(error.message().to_owned()),
            };
            if renewals.failure.is_none() {
                (was_renewed, renewals.renewed_at) = (true, self.sent_at);
                renewals.validity.note_renewal(self.sent_uptime, Uptime::now());
            }
        }
    }
}

/// Dropping it ends the renewals without waiting, and releases the lease if the process lives long enough.
pub struct Lease {
    health: LeaseHealth,
    /// Only None while it is being dropped.
    thread: Option<Background>,
    _lookout: StopGuard,
}

impl Lease {
    /// `others` is the last listing, if there was one, and `own_last` the previous lease of this data directory. Blocks
    /// on the store.
    pub(super) fn hold(
        mut announcement: Announcement,
        state: LeaseState,
        others: Option<&[Listed]>,
        own_last: Option<&LeaseRecord>,
    ) -> std::io::Result<Lease> {
        announcement.note.is_blind = Some(state != LeaseState::Held);
        // Another `run` may have taken the previous lease meanwhile, and has left its mark under that name.
        if let (LeaseState::Unreachable, Some(last)) = (state, own_last) {
            (announcement.name, announcement.note.counter) = (last.name.clone(), last.counter);
            announcement.record();
        }
        let Announcement { archive, name, note, sent_at: renewed_at, .. } = announcement.clone();
        let lookout = Lookout::new(&archive, &name, others);
        let (mut validity, mut dead) = (Validity::default(), HashMap::new());
        if let (LeaseState::Held, Some(others)) = (state, others) {
            validity.note_renewal(announcement.sent_uptime, Uptime::now());
            dead.extend(others.iter().map(|it| (it.name.clone(), it.modified)));
        }
        let renewals = Renewals {
            state,
            renewed_at,
            failure: None,
            has_predecessor: false,
            successor: None,
            validity,
        };
        let health =
            LeaseHealth { name, renewals: Arc::new(Mutex::new(renewals)), dead: Arc::new(dead) };

        // The renewals go on after a takeover, so that the next start waits for this run's last commits.
        let shared = health.clone();
        let thread = Background::spawn("syncline-lease", move |stop: StopSignal| {
            announcement.renew_until(&shared, &stop);
            announcement.withdraw();
        })?;
        let shared = health.clone();
        let watch = move |stop: StopSignal| shared.watch_for_successor(lookout, &stop);
        let lookout = Background::spawn("syncline-lookout", watch)?.detach();

        if let (LeaseState::Held, Some(others)) = (state, others) {
            let is_own =
                |name: &str, note: &LeaseNote| own_last.is_some_and(|it| it.describes(name, note));
            // A predecessor that has no mark still finds this lease's renewals.
            let has_predecessor = take_over(&archive, &note, others, is_own)
                .inspect_err(|error| tracing::info!(%error, "the takeover is not recorded"))
                .unwrap_or(true);
            health.renewals().has_predecessor = has_predecessor;
        }
        Ok(Lease { health, thread: Some(thread), _lookout: lookout })
    }

    pub fn health(&self) -> LeaseHealth {
        self.health.clone()
    }

    /// Blocks on the store.
    pub fn release(mut self) {
        drop(self.thread.take());
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        drop(self.thread.take().map(Background::detach));
    }
}
