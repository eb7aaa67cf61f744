//! Stores a database's new commits. It keeps nothing itself: the listing of the place says where to go on.

use std::time::{Duration, Instant};

use super::catalog::{Catalog, deciding_lineage, lineage_up_to};
use super::maintenance::BackupJob;
use super::name::DatabaseId;
use super::origin::{BackupReport, LogSlice, Progress, ReadRequest, Tip};
use super::segment::SegmentWriter;
use crate::background::{Background, StopSignal};
use crate::change::{Commit, Lineage, Version};
use crate::codes;
use crate::error::{Error, Kind, Result};
use crate::store::frames;

/// After so many new segments, the place is listed and maintained.
const MAINTAIN_AFTER: u32 = 300;
const RETRY_MAINTENANCE: Duration = Duration::from_secs(60);

/// What the last listing has established.
struct Session {
    database: DatabaseId,
    lineage: Lineage,
    /// Whether a segment has this lineage. Until then a restore would judge by an older one.
    is_epoch_stored: bool,
    listed_at: Instant,
    new_segments: u32,
}

pub(crate) struct Shipper {
    job: BackupJob,
    /// Whether the leader is to show this backup, and to keep its log for it.
    is_continuous: bool,
    session: Option<Session>,
    tip: Option<Tip>,
    failure: Option<String>,
    maintenance: Option<Background<Result<()>>>,
    maintenance_failure: Option<String>,
}

impl Drop for Shipper {
    fn drop(&mut self) {
        // It may be waiting for the store.
        drop(self.maintenance.take().map(Background::detach));
    }
}

impl Shipper {
    pub fn continuous(job: BackupJob) -> Shipper {
        Shipper {
            job,
            is_continuous: true,
            session: None,
            tip: None,
            failure: None,
            maintenance: None,
            maintenance_failure: None,
        }
    }

    /// Stores all that is acknowledged now, and maintains the place.
    pub fn once(job: BackupJob, progress: Progress<'_>) -> Result<Tip> {
        let mut shipper = Shipper::continuous(job);
        shipper.is_continuous = false;
        let head = shipper.job.origin.read(&ReadRequest::default())?.head.version;
        while shipper.step(progress)? {
            let stored = shipper.tip.map(|tip| tip.version).unwrap_or_default();
            let is_epoch_stored = shipper.session.as_ref().is_some_and(|it| it.is_epoch_stored);
            if is_epoch_stored && stored >= head {
                break;
            }
            progress("commits", stored.0, head.0)?;
        }
        let catalog = Catalog::load(shipper.job.archive.clone())?;
        shipper.job.maintain(catalog, progress)?;
        Ok(shipper.tip.expect("a step has succeeded"))
    }

    pub fn report(&self) -> BackupReport {
        let problem = self.failure.clone().or_else(|| self.maintenance_failure.clone());
        BackupReport { place: self.job.archive.place.to_string(), stored: self.tip, problem }
    }

    /// Stores the next commits, and returns whether more are waiting. It sends no request to the place if there are none.
    pub fn step(&mut self, progress: Progress<'_>) -> Result<bool> {
        if let Some(mut finished) = self.maintenance.take_if(|thread| thread.is_finished()) {
            self.maintenance_failure =
                finished.join().and_then(Result::err).map(|it| it.to_string());
        }
        let stepped = self.try_step(progress);
        self.failure = stepped.as_ref().err().map(Error::to_string);
        stepped
    }

    fn read(&self, after: Option<Version>, wants_commits: bool) -> Result<LogSlice> {
        let report = self.is_continuous.then(|| self.report());
        self.job.origin.read(&ReadRequest { after, wants_commits, report })
    }

    fn try_step(&mut self, progress: Progress<'_>) -> Result<bool> {
        let (Some(session), Some(tip)) = (&self.session, self.tip) else {
            self.resume(progress)?;
            return Ok(true);
        };
        let slice = self.read(Some(tip.version), true)?;

        // After a failover, other nodes may have written here, and the tip may be undone.
        let goes_on = slice.database == session.database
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
            SegmentWriter::new(slice.database, slice.lineage, stored)?.store(&self.job.archive)?;
            session.is_epoch_stored = true;
        }

        // Only a database that is written to lists its place again. That also finds objects that were lost.
        let is_due = session.new_segments >= MAINTAIN_AFTER
            || (session.new_segments > 0
                && session.listed_at.elapsed() >= self.job.snapshot_every());
        let is_retry_due =
            self.maintenance_failure.is_some() && session.listed_at.elapsed() >= RETRY_MAINTENANCE;
        if (is_due || is_retry_due)
            && self.is_continuous
            && !is_behind
            && self.maintenance.is_none()
        {
            self.session = None;
        }
        Ok(is_behind)
    }

    fn store(&mut self, slice: &LogSlice, commits: &[Commit]) -> Result<()> {
        let tip = self.tip.expect("a session has a tip");
        let last = commits.last().expect("a chunk is not empty");
        assert_eq!(commits[0].header().previous, tip.chain, "the commits continue the tip");
        let lineage = lineage_up_to(&slice.lineage, last.version());
        let is_current_epoch = lineage == slice.lineage;
        let mut segment = SegmentWriter::new(slice.database, lineage, tip.version)?;
        for commit in commits {
            segment.push(commit, &mut |it, index| self.job.origin.part(it.version(), index))?;
        }
        segment.store(&self.job.archive)?;

        self.tip = Some(Tip { version: last.version(), chain: last.chain(), at: last.header().at });
        let session = self.session.as_mut().expect("only a session stores");
        session.is_epoch_stored |= is_current_epoch;
        session.new_segments += 1;
        Ok(())
    }

    /// Lists the place, and finds the version from which the log can continue it. Takes a snapshot if there is none.
    fn resume(&mut self, progress: Progress<'_>) -> Result<()> {
        // The leader hears of a failure even while the place cannot be listed.
        if self.failure.is_some() || self.tip.is_none() {
            self.read(None, false)?;
        }
        // The leader answers after the listing, so it has every commit that another node has stored there.
        let archive = self.job.archive.clone();
        let contents = archive.contents()?;
        let leader = self.read(None, false)?;
        if contents.database.is_some_and(|id| id != leader.database) {
            self.tip = None;
            let message = format!("{} holds the backup of another database", archive.place);
            return Err(Error::invalid(codes::BACKUP_FOREIGN, message)
                .hint("choose an empty backup location; under the preset `writers`, each writer needs its own"));
        }
        // This checks the key. A damaged segment must not keep newer commits out.
        match deciding_lineage(&archive, &contents.listing) {
            Err(error) if error.kind() != Kind::Corrupt => return Err(error),
            _ => {}
        }

        let current = *leader.lineage.last().expect("a leader has an epoch");
        let highest = contents.listing.deciding_segments();
        let is_superseded = highest.iter().any(|name| {
            name.epoch >= current.epoch
                && (!name.is_of(&current) || name.last > leader.head.version)
        });
        if is_superseded {
            self.tip = None;
            let message = format!(
                "{} has epoch {}, which is ahead of this database at {}",
                archive.place, highest[0].epoch, leader.head
            );
            return Err(Error::diverged(codes::BACKUP_SUPERSEDED, message).hint(
                "if this leader was replaced, no action is needed; if the database was restored from an \
                 older file, choose a new backup location",
            ));
        }

        let mut session = Session {
            database: leader.database,
            is_epoch_stored: highest.iter().any(|name| name.is_of(&current)),
            lineage: leader.lineage.clone(),
            listed_at: Instant::now(),
            new_segments: 0,
        };
        let mut catalog = Catalog::under(archive, contents.listing, leader.lineage);
        self.tip = self.find_tip(&mut catalog)?;
        if self.tip.is_none() {
            let snapshot = self.job.take_snapshot(session.database, progress)?;
            let name = snapshot.name;
            session.lineage = snapshot.vouched.lineage.clone();
            // First the lineage that says whether the snapshot stands.
            SegmentWriter::new(name.database, session.lineage.clone(), name.version)?
                .store(&self.job.archive)?;
            snapshot.store(&self.job.archive)?;
            session.is_epoch_stored = true;
            self.tip = Some(Tip { version: name.version, chain: name.chain, at: name.at });
        } else if self.is_continuous && self.maintenance.is_none() {
            self.start_maintenance(catalog);
        }
        self.session = Some(session);
        Ok(())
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
    pub fn wait_for_maintenance(&self) {
        while self.maintenance.as_ref().is_some_and(|thread| !thread.is_finished()) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn start_maintenance(&mut self, catalog: Catalog) {
        let job = self.job.clone();
        let work = move |stop: StopSignal| {
            let stopped = || Error::retry(codes::BACKUP_INTERRUPTED, "the backup is stopping");
            job.maintain(catalog, &mut |_, _, _| {
                if stop.is_set() { Err(stopped()) } else { Ok(()) }
            })
        };
        match Background::spawn("syncline-snapshot", work) {
            Ok(thread) => self.maintenance = Some(thread),
            Err(error) => self.maintenance_failure = Some(format!("no thread can start: {error}")),
        }
    }
}
