//! Stores a database's new commits. It keeps nothing itself: the listing of the location says where to go on.
//!
//! A placed database begins an epoch with an empty commit whenever it opens, even for a read. Its shipper *defers* those
//! commits: it lists and maintains the location, but announces and stores nothing until there is a write.

use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::change::{Commit, Lineage, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::frames;

use super::catalog::{Catalog, lineage_up_to};
use super::claims::{Claimant, epoch_changed, undisputed_predecessor};
use super::lease::LeaseHealth;
use super::maintenance::{BackupJob, Maintenance, is_snapshot_due};
use super::origin::{BackupReport, LogSlice, Progress, ReadRequest, Tip};
use super::uplink::{Extension, Uplink};

/// After so many new segments, the location is listed and maintained.
const MAINTAIN_AFTER: u32 = 300;
/// With fewer new segments, it is listed after this time. They are useless if an earlier object is lost.
const MAINTAIN_WITHIN: Duration = Duration::from_secs(600);
const RETRY_MAINTENANCE: Duration = Duration::from_secs(60);
/// The notes are read within this time after an upload.
const REVIEW_WITHIN: Duration = Duration::from_secs(10);
/// However short `keep_for` is, an idle database is not listed more often.
const MIN_IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Each deferred commit needs a segment of its own, which delays the backup of the next write.
const MAX_DEFERRED: usize = 100;

/// What the last listing has established.
struct Session {
    claimant: Claimant,
    lineage: Lineage,
    /// Whether a segment has this lineage. Until then a restore would judge by an older one.
    is_epoch_stored: bool,
    listed_at: Instant,
    new_segments: u32,
    /// When the notes were last read.
    reviewed_at: Instant,
    has_unreviewed_upload: bool,
    /// Whether another database may be storing its first segment in this location.
    may_be_shared: bool,
    newest_snapshot: Option<Version>,
    /// The stored version at which the leader was last asked about another program's changes.
    asked_at: Option<Version>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// The leader shows this backup, and keeps its log for it.
    Continuous,
    /// A continuous backup stores its last commits, and starts no maintenance.
    Stopping,
    OneOff,
}

pub struct Shipper {
    job: BackupJob,
    mode: Mode,
    /// The pause between two readings of the notes.
    pub(super) review_every: Duration,
    session: Option<Session>,
    tip: Option<Tip>,
    failure: Option<String>,
    /// Why this database's branch does not stand alone. It outlasts a session, until the next one has a verdict.
    displacement: Option<String>,
    /// Which commits of replaced runs this database lacks, and the next step. It outlasts a session too.
    displaced_commits: Option<(String, String)>,
    maintenance: Maintenance,
    /// While this is set, there is no session, and the tip includes the deferred commits.
    may_defer: bool,
    listed_at: Option<Instant>,
    uplink: Option<Arc<Uplink>>,
}

impl Shipper {
    pub fn continuous(job: BackupJob) -> Shipper {
        Shipper {
            job,
            mode: Mode::Continuous,
            review_every: REVIEW_WITHIN,
            session: None,
            tip: None,
            failure: None,
            displacement: None,
            displaced_commits: None,
            maintenance: Maintenance::default(),
            may_defer: false,
            listed_at: None,
            uplink: None,
        }
    }

    /// States the caller's pause between steps. A step reads the notes if the next one would be too late for that.
    pub fn every(mut self, pause: Duration) -> Shipper {
        self.review_every = REVIEW_WITHIN.saturating_sub(pause);
        self
    }

    pub fn deferring(mut self, may_defer: bool) -> Shipper {
        self.may_defer = may_defer;
        self
    }

    /// Shares the uploads with `uplink`, and makes none under a broken lease.
    pub fn beside(mut self, uplink: Option<Arc<Uplink>>) -> Shipper {
        self.uplink = uplink;
        self
    }

    /// When the location was last listed. None until the maintenance after that listing has ended.
    pub fn checked_at(&self) -> Option<Instant> {
        self.listed_at.filter(|_| !self.maintenance.is_running())
    }

    /// Makes the next step list the location, and store again what it has lost.
    pub fn list_again(&mut self) {
        self.session = None;
        self.listed_at = None;
    }

    /// Stores all that is acknowledged now, and maintains the location.
    pub fn once(job: BackupJob, progress: Progress<'_>) -> Result<Tip> {
        let mut shipper = Shipper::continuous(job.clone());
        shipper.mode = Mode::OneOff;
        let tip = match shipper.store_all(progress) {
            Err(error) if job.make_room(&error) => shipper.store_all(progress)?,
            stored => stored?,
        };
        let session = shipper.session.take().expect("a step has succeeded");
        if let Some(error) = session.claimant.displacement(&job) {
            return Err(error);
        }
        job.origin.leader()?.ensure_undamaged()?;
        let listing = job.archive.contents()?.listing;
        job.maintain(Catalog::under(job.archive.clone(), listing, session.lineage), progress)?;
        Ok(tip)
    }

    /// For a clean stop: stores all that is acknowledged now, lists the location, and stores again what it has lost. Fails
    /// unless a default restore has those commits.
    pub fn finish(&mut self, progress: Progress<'_>) -> Result<Tip> {
        let began = Instant::now();
        self.listed_at = None;
        // The last commits go first, because the listing may take all the time that is left.
        let tip = self.finish_without_listing(progress)?;
        // A node that no longer leads has left the backup to its successor.
        if let Ok(leader) = self.job.origin.leader() {
            leader.ensure_undamaged()?;
        }
        if self.session.take_if(|session| session.listed_at < began).is_none() {
            return Ok(tip);
        }
        self.finish_without_listing(progress)
    }

    /// Like [`finish`](Self::finish), but relies on the last listing unless the notes give a reason for another.
    pub fn finish_without_listing(&mut self, progress: Progress<'_>) -> Result<Tip> {
        let mode = std::mem::replace(&mut self.mode, Mode::Stopping);
        let stored = self.store_all(progress);
        self.mode = mode;
        self.record(stored.as_ref().err());
        let tip = stored?;
        if !self.may_defer {
            let session = self.session.as_ref().expect("it has stored the commits");
            session.claimant.ensure_restored_by_default(&self.job)?;
        }
        Ok(tip)
    }

    /// Stores all that is acknowledged now, and reads the notes afterwards.
    fn store_all(&mut self, progress: Progress<'_>) -> Result<Tip> {
        if let Some(tip) = self.defer()? {
            return Ok(tip);
        }
        let head = self.read(None, false)?.head.version;
        // The second round refills a location that the first has found emptied.
        for _ in 0..2 {
            while self.upload(progress)? {
                let stored = self.tip.map(|tip| tip.version).unwrap_or_default();
                let is_epoch_stored = self.session.as_ref().is_some_and(|it| it.is_epoch_stored);
                if is_epoch_stored && stored >= head {
                    self.snapshot_after_outside_change(stored, progress)?;
                    break;
                }
                progress("commits", stored.0, head.0)?;
            }
            self.review()?;
            if let (Some(_), Some(tip)) = (&self.session, self.tip) {
                return Ok(tip);
            }
        }
        let message = format!("{} keeps losing objects", self.job.archive.place);
        Err(Error::unavailable(codes::BACKUP_UNAVAILABLE, message)
            .hint("check that nothing else deletes objects there"))
    }

    pub fn report(&self) -> BackupReport {
        let own_problem = self.failure.as_ref().or(self.displacement.as_ref());
        let problem = own_problem.cloned().or_else(|| self.maintenance.failure());
        BackupReport { place: self.job.archive.place.to_string(), stored: self.tip, problem }
    }

    pub fn displaced_commits(&self) -> Option<(String, String)> {
        self.displaced_commits.clone()
    }

    /// What to do while the configured `keep_for` is shorter than the one in force.
    pub fn retention_advice(&self) -> Option<String> {
        self.maintenance.advice()
    }

    /// Stores the next commits, and checks the location if that is due. Returns whether more work is waiting.
    pub fn step(&mut self, progress: Progress<'_>) -> Result<bool> {
        let uploaded = self.defer().and_then(|deferred| match deferred {
            Some(_) => Ok(false),
            None => self.upload(progress),
        });
        // An earlier upload needs its review even if this one has failed.
        let reviewed = if self.is_review_due() { self.review() } else { Ok(()) };
        let stepped = uploaded.and_then(|is_behind| reviewed.map(|()| is_behind));
        self.record(stepped.as_ref().err());
        self.maintenance.after_step(&self.job, stepped.as_ref().err());
        let is_behind = stepped?;
        if !is_behind && self.is_listing_due() {
            self.session = None;
        }
        Ok(is_behind || self.tip.is_none())
    }

    /// Returns the leader's head if nothing needs to be stored for it. Otherwise deferring ends for good.
    fn defer(&mut self) -> Result<Option<Tip>> {
        if !self.may_defer {
            return Ok(None);
        }
        let LogSlice { head, lineage, .. } = self.read(None, false)?;
        let mut interval = self.job.snapshot_every().max(MIN_IDLE_INTERVAL);
        if self.maintenance.failure().is_some() {
            interval = interval.min(RETRY_MAINTENANCE);
        }
        let is_recent = |at: Instant| at.elapsed() < interval || self.maintenance.is_running();
        if self.tip.is_some_and(|tip| tip.chain == head.chain)
            && self.listed_at.is_some_and(is_recent)
        {
            return Ok(self.tip);
        }
        let is_unwritten = lineage.last().is_some_and(|epoch| epoch.first == head.version);
        self.may_defer = is_unwritten
            && match self.lacks_only_empty_commits() {
                // A session knows how to go on after a damaged object.
                Err(error) if error.kind() == Kind::Corrupt => false,
                checked => checked?,
            };
        Ok(self.tip.filter(|_| self.may_defer))
    }

    /// Lists the location. If it needs no upload, moves the tip to the leader's head, and starts the maintenance.
    fn lacks_only_empty_commits(&mut self) -> Result<bool> {
        let Some(mut catalog) = undisputed_predecessor(&self.job)? else { return Ok(false) };
        let Some(stored) = self.find_tip(&mut catalog)? else { return Ok(false) };
        let LogSlice { head, frames, .. } = self.read(Some(stored.version), true)?;
        let commits = frames::read(&frames)?;
        let is_complete = commits.len() <= MAX_DEFERRED
            && commits.iter().all(Commit::is_empty)
            && commits.last().is_some_and(|last| last.chain() == head.chain)
            && catalog.history.ranges.last().is_some_and(|range| range.last() == stored.version);
        if !is_complete || is_snapshot_due(&catalog, self.job.keep_for) {
            return Ok(false);
        }
        self.tip = Some(Tip { version: head.version, chain: head.chain, at: stored.at });
        self.listed_at = Some(Instant::now());
        if self.mode == Mode::Continuous {
            self.maintenance.start(&self.job, catalog);
        }
        Ok(true)
    }

    fn record(&mut self, failure: Option<&Error>) {
        self.failure = failure.map(Error::to_string);
        if let Some(session) = &self.session {
            self.displacement = session.claimant.displacement(&self.job).map(|it| it.to_string());
            let displaced = session.claimant.displaced_commits(&self.job);
            // A `run` often has no port at which to show a finding.
            if let Some((what, hint)) = &displaced
                && displaced != self.displaced_commits
            {
                tracing::warn!("{what}; {hint}");
            }
            self.displaced_commits = displaced;
        }
    }

    /// A displaced writer keeps looking, so that it notices `backup keep` even while it is idle. So does a successor,
    /// whose predecessor can store its last commits at any time.
    fn is_review_due(&self) -> bool {
        let is_successor = self.job.lease.as_ref().is_some_and(LeaseHealth::has_predecessor);
        self.session.as_ref().is_some_and(|session| {
            (session.has_unreviewed_upload || !session.claimant.is_settled() || is_successor)
                && session.reviewed_at.elapsed() >= self.review_every
        })
    }

    fn review(&mut self) -> Result<()> {
        let session = self.session.as_mut().expect("only a session reviews");
        let began = Instant::now();
        if session.claimant.review(&self.job)? {
            session.reviewed_at = began;
            session.has_unreviewed_upload = false;
        } else {
            tracing::warn!(location = %self.job.archive.place, "the backup has lost objects; storing them again");
            self.session = None;
            self.lose_tip();
        }
        Ok(())
    }

    /// No restore reaches the node's commits, so no answer may rely on them.
    fn lose_tip(&mut self) {
        self.tip = None;
        if let Some(uplink) = &self.uplink {
            let mut slot = uplink.lock();
            *slot = None;
            uplink.publish(None);
        }
    }

    /// A full listing finds objects that were lost, and starts the maintenance.
    fn is_listing_due(&self) -> bool {
        let Some(session) = &self.session else { return false };
        let elapsed = session.listed_at.elapsed();
        let is_old = match session.new_segments {
            0 => elapsed >= self.job.snapshot_every().max(MIN_IDLE_INTERVAL),
            _ => elapsed >= self.job.snapshot_every().min(MAINTAIN_WITHIN),
        };
        let is_retry_due = self.maintenance.failure().is_some() && elapsed >= RETRY_MAINTENANCE;
        let is_recheck_due = session.may_be_shared && elapsed >= self.review_every;
        (session.new_segments >= MAINTAIN_AFTER || is_old || is_retry_due || is_recheck_due)
            && !self.maintenance.is_running()
    }

    fn read(&self, after: Option<Version>, wants_commits: bool) -> Result<LogSlice> {
        let report = (self.mode != Mode::OneOff).then(|| self.report());
        self.job.origin.read(&ReadRequest { after, wants_commits, report })
    }

    /// Returns whether more commits are waiting.
    fn upload(&mut self, progress: Progress<'_>) -> Result<bool> {
        let Some(uplink) = self.uplink.clone() else { return self.upload_alone(progress) };
        uplink.mend_lease()?;
        // Without a session the location is listed, and the uplink goes on meanwhile.
        let (Some(session), Some(tip)) = (&mut self.session, &mut self.tip) else {
            return self.upload_alone(progress);
        };

        // Take over what the uplink has stored, unless a listing has found a gap before that.
        let mut slot = uplink.lock();
        if let Some(extension) = slot.take()
            && extension.lineage == session.lineage
            && (extension.from..=extension.tip.version).contains(&tip.version)
        {
            *tip = extension.tip;
            session.new_segments += extension.segments;
            session.has_unreviewed_upload |= extension.segments > 0;
            session.claimant.own.last = session.claimant.own.last.max(tip.version);
        }
        uplink.mend_lease()?;
        let is_behind = self.upload_alone(progress)?;

        if let (Some(session), Some(tip)) = (&self.session, self.tip) {
            let stands =
                session.is_epoch_stored && session.claimant.displacement(&self.job).is_none();
            let lineage = session.lineage.clone();
            *slot = stands.then_some(Extension { lineage, from: tip.version, tip, segments: 0 });
            uplink.publish(stands.then_some(tip.version));
        }
        Ok(is_behind)
    }

    fn upload_alone(&mut self, progress: Progress<'_>) -> Result<bool> {
        let (Some(session), Some(tip)) = (&self.session, self.tip) else {
            self.resume(progress)?;
            return Ok(true);
        };
        let slice = self.read(Some(tip.version), true)?;

        // After a failover, other nodes may have written here, and the tip may be undone.
        let goes_on = slice.database == session.claimant.database
            && slice.lineage == session.lineage
            && slice.chain == Some(tip.chain);
        if !goes_on {
            self.session = None;
            return Ok(true);
        }

        let commits = frames::read(&slice.frames)?;
        for commits in commits.chunk_by(|one, next| one.header().epoch == next.header().epoch) {
            self.store(&slice, commits)?;
        }
        let stored = commits.last().map_or(tip.version, Commit::version);
        let is_behind = stored < slice.head.version;
        let session = self.session.as_mut().expect("it was there above");
        if !is_behind && !session.is_epoch_stored {
            self.job.archive.put_epoch(slice.database, slice.lineage, stored)?;
            session.is_epoch_stored = true;
            session.has_unreviewed_upload = true;
        }
        if !is_behind {
            self.snapshot_after_outside_change(stored, progress)?;
        }
        Ok(is_behind)
    }

    /// The commits are stored first, so a snapshot that fails or takes long costs no restore point.
    fn snapshot_after_outside_change(
        &mut self,
        stored: Version,
        progress: Progress<'_>,
    ) -> Result<()> {
        let session = self.session.as_mut().expect("only a session stores");
        if session.asked_at == Some(stored) {
            return Ok(());
        }
        if let Some(change) = self.job.origin.leader()?.outside_change
            && change < stored
            && session.newest_snapshot <= Some(change)
        {
            let snapshot = self.job.take_snapshot(session.claimant.database, None, progress)?;
            if snapshot.vouched.lineage != session.lineage {
                return Err(epoch_changed());
            }
            let version = snapshot.name.version;
            snapshot.store(&self.job.archive)?;
            session.newest_snapshot = Some(version);
        }
        session.asked_at = Some(stored);
        Ok(())
    }

    fn store(&mut self, slice: &LogSlice, commits: &[Commit]) -> Result<()> {
        let tip = self.job.store_segment(slice, self.tip.expect("a session has a tip"), commits)?;
        let is_current_epoch = lineage_up_to(&slice.lineage, tip.version) == slice.lineage;
        self.tip = Some(tip);
        let session = self.session.as_mut().expect("only a session stores");
        session.is_epoch_stored |= is_current_epoch;
        session.new_segments += 1;
        session.has_unreviewed_upload = true;
        session.claimant.own.last = slice.head.version;
        Ok(())
    }

    /// Lists the location, and finds the version from which the log can continue it. Takes a snapshot if there is none.
    fn resume(&mut self, progress: Progress<'_>) -> Result<()> {
        // The leader hears of a failure even while the location cannot be listed.
        if self.failure.is_some() || self.tip.is_none() {
            self.read(None, false)?;
        }
        let (mut session, mut catalog) = self.enter()?;
        self.tip = self.find_tip(&mut catalog)?;
        if self.tip.is_none() {
            self.lose_tip();
            let is_first = catalog.listing.segments.is_empty();
            // A stop that times out during the snapshot must know that the restore point is gone.
            if self.mode == Mode::Stopping {
                self.read(None, false)?;
            }
            let snapshot = self.job.take_snapshot(session.claimant.database, None, progress)?;
            let name = snapshot.name;
            // An epoch that has begun meanwhile needs its own announcement. And another database may have taken
            // an empty location.
            if is_first || snapshot.vouched.lineage != session.lineage {
                (session, _) = self.enter()?;
            }
            if snapshot.vouched.lineage != session.lineage {
                return Err(epoch_changed());
            }
            // First the lineage that says whether the snapshot stands.
            self.job.archive.put_epoch(name.database, session.lineage.clone(), name.version)?;
            session.claimant.own.last = snapshot.vouched.head.version;
            snapshot.store(&self.job.archive)?;
            session.newest_snapshot = Some(name.version);
            // Of two databases that both found it empty, the later fails here, and the earlier sees the other's note.
            session.may_be_shared = is_first && self.job.archive.contents()?.has_foreign_notes;
            session.is_epoch_stored = true;
            session.has_unreviewed_upload = true;
            self.tip = Some(Tip { version: name.version, chain: name.chain, at: name.at });
        } else if self.mode == Mode::Continuous {
            self.maintenance.start(&self.job, catalog);
        }
        self.listed_at = Some(session.listed_at);
        self.session = Some(session);
        Ok(())
    }

    fn enter(&mut self) -> Result<(Session, Catalog)> {
        let began = Instant::now();
        let (claimant, mut listing) = Claimant::enter(&self.job).inspect_err(|error| {
            if matches!(error.code(), codes::BACKUP_FOREIGN | codes::BACKUP_SUPERSEDED) {
                self.lose_tip();
            }
        })?;
        self.job.archive.remove_empty_snapshots(&mut listing);
        let lineage = claimant.own.lineage();
        let is_epoch_stored = listing.segments.iter().any(|it| it.name.branch() == claimant.own.id);
        let catalog = Catalog::under(self.job.archive.clone(), listing, lineage.clone());
        let session = Session {
            is_epoch_stored,
            claimant,
            lineage,
            listed_at: Instant::now(),
            new_segments: 0,
            reviewed_at: began,
            has_unreviewed_upload: false,
            may_be_shared: false,
            newest_snapshot: catalog.history.newest_snapshot(),
            asked_at: None,
        };
        Ok((session, catalog))
    }

    /// The end of the oldest range that the log continues. So the log also closes every gap that it reaches.
    fn find_tip(&self, catalog: &mut Catalog) -> Result<Option<Tip>> {
        for range in catalog.history.ranges.clone() {
            let version = range.last();
            let Some(chain) = self.read(Some(version), false)?.chain else { continue };
            match catalog.chain_at(version) {
                Ok(stored) if stored == chain => {
                    return Ok(Some(Tip { version, chain, at: range.base_of(version).name.at }));
                }
                Err(error) if error.kind() != Kind::Corrupt => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    #[cfg(test)]
    pub(crate) fn wait_for_maintenance(&self) {
        self.maintenance.wait();
    }
}
