//! Takes snapshots, merges small segments, and deletes what has expired. New commits are stored meanwhile.
//!
//! None of the three depends on the success of another: a full store must still expire, and one that refuses deletes
//! must still get snapshots.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use syncline_base::background::{Background, StopSignal};
use syncline_base::change::{Chain, Clock, Commit, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::pacing::{self, Pace};
use syncline_base::quantity::show_duration;
use syncline_store::Source;
use syncline_store::sqlite::SqliteStore;

use super::archive::Archive;
use super::catalog::{Catalog, lineage_up_to};
use super::history::Span;
use super::incomplete::ensure_running;
use super::lease::LeaseHealth;
use super::name::{BranchId, DatabaseId, KeptName, NoteName, SnapshotName, epoch_at};
use super::notes::Begun;
use super::origin::{LogSlice, Origin, Progress, ReadRequest, Tip};
use super::retention::{CheckedSnapshots, Periods, Retention, begun_notes, start_of};
use super::scratch::{Scratch, scratch_failed};
use super::segment::SegmentWriter;
use super::survey::read_branches;

/// Fewer bytes of commits are applied in a moment, and call for no snapshot.
const FEW_COMMITS: u64 = 1 << 20;
/// A restore works through the bytes that patches save, too. So many of them weigh as much as one stored byte.
const PATCHED_PER_STORED_BYTE: u64 = 64;
/// Sets the interval of snapshots if neither the job nor the backup has a retention period.
const DEFAULT_PERIOD: Duration = Duration::from_secs(7 * 86_400);
const SNAPSHOTS_PER_PERIOD: u32 = 4;
/// While uploads fail, expiry runs at least this often.
const EXPIRY_RETRY: Duration = Duration::from_secs(60);
/// A round that deletes nothing reads only the oldest note, and so many of the newest.
const RECENT_NOTES: usize = 3;
/// With so many segments to merge, the rounds have fallen behind, and stop yielding to clients.
const MANY_UNMERGED: usize = 1000;

/// All that is needed to write one backup.
#[derive(Clone)]
pub struct BackupJob {
    pub origin: Arc<dyn Origin>,
    pub archive: Archive,
    /// The backup's notes may have a longer period. Without any period, nothing expires.
    pub keep_for: Option<Duration>,
    /// The folder in which snapshots are built.
    pub scratch: PathBuf,
    pub clock: Arc<dyn Clock>,
    /// Whether every start may restore the backup and begin an epoch, as a container without a volume does.
    pub restores_at_each_start: bool,
    /// The lease of a `run`.
    pub lease: Option<LeaseHealth>,
}

/// A snapshot of acknowledged commits, in a local file.
pub(super) struct LocalSnapshot {
    pub name: SnapshotName,
    /// The answer in which the leader has vouched for it.
    pub vouched: LogSlice,
    file: File,
}

impl LocalSnapshot {
    pub fn store(self, archive: &Archive) -> Result<()> {
        let size = self.file.metadata().map_err(scratch_failed)?.len();
        archive.put(&self.name.to_string(), self.file, size)?;
        archive.patched_bytes.store(0, Relaxed);
        Ok(())
    }
}

impl BackupJob {
    /// Stores `commits`, which are of one epoch and follow `tip`. Returns the new tip.
    pub(super) fn store_segment(
        &self,
        slice: &LogSlice,
        tip: Tip,
        commits: &[Commit],
    ) -> Result<Tip> {
        let last = commits.last().expect("a segment is not empty");
        assert_eq!(commits[0].header().previous, tip.chain, "the commits continue the tip");
        let lineage = lineage_up_to(&slice.lineage, last.version());
        let mut segment = SegmentWriter::new(slice.database, lineage, tip.version);
        for commit in commits {
            let parts = &mut |it: &Commit, index| self.origin.part(it.version(), index);
            if slice.may_patch == Some(true) {
                segment.push_with_patches(commit, parts)?;
            } else {
                segment.push(commit, parts)?;
            }
        }
        segment.store(&self.archive)?;
        Ok(Tip { version: last.version(), chain: last.chain(), at: last.header().at })
    }

    /// The oldest snapshot is this much older than `keep_for` at most.
    pub(super) fn snapshot_every(&self) -> Duration {
        self.keep_for.unwrap_or(DEFAULT_PERIOD) / SNAPSHOTS_PER_PERIOD
    }

    /// The leader's log must still reach the finished snapshot, unless `catalog` has received its last commit by then.
    pub(super) fn take_snapshot(
        &self,
        database: DatabaseId,
        catalog: Option<&mut Catalog>,
        progress: Progress<'_>,
    ) -> Result<LocalSnapshot> {
        let scratch = Scratch::below(&self.scratch)?;
        let path = scratch.file("snapshot.db");
        self.origin.snapshot(&path, progress)?;
        let standing = SqliteStore::open_scratch(&path)?.standing()?;
        let position = standing.position;

        // The copy may have been ahead of the acknowledgements, or on a history that a failover has ended.
        let request = ReadRequest { after: Some(position.version), ..ReadRequest::default() };
        let vouched = self.origin.read(&request)?;
        let chain = match (vouched.chain, catalog) {
            // The leader trims what the backup has stored, and a snapshot can take longer than the log's retention.
            (None, Some(catalog)) => stored_chain(catalog, position.version)?,
            (chain, _) => chain,
        };
        let entry = epoch_at(&vouched.lineage, position.version).copied();
        let stands = vouched.database == database
            && chain == Some(position.chain)
            && entry.as_ref() == epoch_at(&standing.lineage, position.version);
        let Some(entry) = entry.filter(|_| stands) else {
            let message =
                format!("the leader's log does not continue from the snapshot at {position}");
            return Err(Error::retry(codes::BACKUP_INTERRUPTED, message).hint(
                "after a failover, try again; if it repeats, raise log.keep_for and log.keep_size",
            ));
        };
        let name = SnapshotName {
            database,
            epoch: entry.epoch,
            tag: entry.tag,
            version: position.version,
            chain: position.chain,
            at: standing.at,
        };
        // The open file outlives its folder.
        Ok(LocalSnapshot { name, vouched, file: File::open(&path).map_err(scratch_failed)? })
    }

    /// Keeps a version from expiring.
    pub fn keep(&self, version: Version) -> Result<()> {
        let database = self.origin.read(&ReadRequest::default())?.database;
        self.archive.put(&KeptName { database, version }.to_string(), &b"{}"[..], 0)
    }

    /// Runs one round on the calling thread.
    pub(super) fn maintain(&self, catalog: Catalog, progress: Progress<'_>) -> Result<()> {
        Round { job: self, catalog, state: &mut RoundState::default() }.run(progress)
    }

    /// Expires objects if `failure` may come from a full store. Returns whether any were deleted.
    pub(super) fn make_room(&self, failure: &Error) -> bool {
        let expire = || self.expire_only(&mut RoundState::default(), &mut |_, _, _| Ok(()));
        may_be_full(failure) && expire().unwrap_or(false)
    }

    fn expire_only(&self, state: &mut RoundState, progress: Progress<'_>) -> Result<bool> {
        let contents = self.archive.contents()?;
        let leader = self.origin.read(&ReadRequest::default())?;
        if contents.database != Some(leader.database) {
            return Ok(false);
        }
        // This checks the key.
        read_branches(&self.archive, &contents.listing, &[])?;
        let catalog = Catalog::under(self.archive.clone(), contents.listing, leader.lineage);
        state.period = self.keep_for;
        let mut round = Round { job: self, catalog, state };
        let has_deleted = round.expire(progress)?;
        Ok(round.delete_redundant()? || has_deleted)
    }
}

/// The chain of the commit `version`, if the backup has that commit now. Only acknowledged commits are stored.
fn stored_chain(catalog: &mut Catalog, version: Version) -> Result<Option<Chain>> {
    catalog.refresh()?;
    if catalog.history.range_of(version).is_none() {
        return Ok(None);
    }
    catalog.chain_at(version).map(Some)
}

/// Stores report a lack of space in many ways, so every refusal counts.
fn may_be_full(failure: &Error) -> bool {
    failure.code() == codes::BACKUP_UNAVAILABLE
}

/// Runs the rounds of a continuous backup on a thread, one at a time.
#[derive(Default)]
pub(super) struct Maintenance {
    thread: Option<Background<RoundState>>,
    state: RoundState,
    /// When a failed upload last caused an expiry.
    made_room_at: Option<Instant>,
    advice: Option<String>,
}

/// What one round passes on to the next.
#[derive(Clone, Default)]
struct RoundState {
    /// The retention period in force.
    period: Option<Duration>,
    /// Whether the store has refused a request since the last successful round.
    is_refused: bool,
    /// The backup's last activity, and since when the store has refused to go beyond it.
    stalled: Option<(Timestamp, Instant)>,
    checked: CheckedSnapshots,
    /// The oldest version that a note keeps from expiring.
    kept: Option<Version>,
    failure: Option<String>,
}

impl Drop for Maintenance {
    fn drop(&mut self) {
        // It may be waiting for the store.
        drop(self.thread.take().map(Background::detach));
    }
}

impl Maintenance {
    pub fn is_running(&self) -> bool {
        self.thread.is_some()
    }

    pub fn failure(&self) -> Option<String> {
        self.state.failure.clone()
    }

    /// What the operator can do while the backup keeps more than the job asks for.
    pub fn advice(&self) -> Option<String> {
        self.advice.clone()
    }

    /// Starts a round, unless one is running.
    pub fn start(&mut self, job: &BackupJob, catalog: Catalog) {
        self.spawn(job, move |job, state, progress| {
            let keeps_up = catalog.history.mergeable().iter().flatten().count() < MANY_UNMERGED;
            // After a failure, a restore point may depend on this round.
            let pace =
                if keeps_up && state.failure.is_none() { Pace::Yielding } else { Pace::Full };
            let failure = pace.run(|| Round { job, catalog, state }.run(progress)).err();
            state.is_refused = failure.as_ref().is_some_and(may_be_full);
            state.failure = failure.as_ref().map(Error::to_string);
        });
    }

    /// Collects a finished round. If the shipper's step has failed, expires objects, which may give it room.
    pub fn after_step(&mut self, job: &BackupJob, failure: Option<&Error>) {
        if let Some(mut finished) = self.thread.take_if(|thread| thread.is_finished()) {
            self.state = finished.join().unwrap_or_default();
            self.advice =
                self.state.kept.map(advice_for_kept).or_else(|| advice(job, self.state.period));
        }
        let interval = job.snapshot_every().min(EXPIRY_RETRY);
        let is_due = self.made_room_at.is_none_or(|at| at.elapsed() >= interval);
        if failure.is_some_and(may_be_full) && is_due && !self.is_running() {
            self.made_room_at = Some(Instant::now());
            self.state.is_refused = true;
            self.spawn(job, |job, state, progress| {
                // The shipper already reports that the store fails.
                if let Err(error) = job.expire_only(state, progress) {
                    tracing::debug!(%error, "the failing backup cannot expire objects either");
                }
            });
        }
    }

    fn spawn(
        &mut self,
        job: &BackupJob,
        work: impl FnOnce(&BackupJob, &mut RoundState, Progress<'_>) + Send + 'static,
    ) {
        if self.is_running() {
            return;
        }
        let job = job.clone();
        let mut state = self.state.clone();
        let run = move |stop: StopSignal| {
            work(&job, &mut state, &mut |_, _, _| ensure_running(&stop));
            state
        };
        match Background::spawn("syncline-snapshot", run) {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => self.state.failure = Some(format!("no thread can start: {error}")),
        }
    }

    #[cfg(test)]
    pub fn wait(&self) {
        while self.thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

fn advice_for_kept(version: Version) -> String {
    format!(
        "nothing from version {version} on expires, because the file then lost most of its rows; if that was intended, \
         run `syncline backup expire LOCATION --keep-for TIME`"
    )
}

fn advice(job: &BackupJob, in_force: Option<Duration>) -> Option<String> {
    let configured = show_duration(job.keep_for?);
    let in_force = show_duration(in_force.filter(|it| Some(*it) > job.keep_for)?);
    Some(format!(
        "the backup still keeps {in_force}, although keep_for is {configured}; to shorten it now, run \
         `syncline backup expire LOCATION --keep-for {configured}`"
    ))
}

/// One pass over a listing. Each step leaves a whole backup behind, so it can stop anywhere.
struct Round<'a> {
    job: &'a BackupJob,
    catalog: Catalog,
    state: &'a mut RoundState,
}

impl Round<'_> {
    /// Tries every step, and returns the failure that matters most.
    fn run(mut self, progress: Progress<'_>) -> Result<()> {
        self.state.period = self.job.keep_for;
        self.state.kept = self.catalog.listing.kept.iter().map(|kept| kept.version).min();
        let recorded = self.record_period();
        // Expiry comes first, because it makes room for the other steps.
        let expired = self.expire(progress).map(drop);
        let mut is_snapshot_due = is_snapshot_due(&self.catalog, self.state.period)
            || self.job.restores_at_each_start && has_many_epochs(&self.catalog);
        let merged = self.merge_all(&mut is_snapshot_due, progress);
        let cleaned = self.delete_redundant().map(drop);
        let stored = if is_snapshot_due { self.store_snapshot(progress) } else { Ok(()) };
        stored.and(merged).and(recorded).and(expired).and(cleaned)
    }

    /// Learns the period from a few notes, since a database that is often reopened has many. Extends the period in
    /// this epoch's note, which another process may have stored.
    fn record_period(&mut self) -> Result<()> {
        let archive = &self.job.archive;
        let own = self.catalog.lineage.last().map(BranchId::of);
        let is_own = |name: &NoteName| Some(name.branch) == own;
        let names = begun_notes(&self.catalog.listing);
        let recent = &names[names.len().saturating_sub(RECENT_NOTES)..];
        let mut sample = names.clone();
        sample.retain(|name| *name == names[0] || recent.contains(name) || is_own(name));
        let periods = Periods::read(archive, &sample)?;
        self.state.period = self.state.period.max(periods.longest());

        let keep_for = self.job.keep_for;
        for (name, note) in periods.0 {
            if is_own(&name) && note.keep_for < keep_for {
                // No object can be overwritten. If the upload fails, the shipper finds its note missing.
                archive.objects.delete(&name.to_string())?;
                archive.put_begun(name.database, name.branch, &Begun { keep_for, ..note })?;
            }
        }
        Ok(())
    }

    /// Returns whether it has deleted anything.
    fn expire(&mut self, progress: Progress<'_>) -> Result<bool> {
        let Catalog { archive, listing, lineage, .. } = &self.catalog;
        let branches = read_branches(archive, listing, std::slice::from_ref(lineage))?;
        let retention = Retention { listing, branches: &branches, writer: Some(lineage) };
        let now = self.job.clock.now().min(self.state.advance(retention.last_activity()));
        if let Some(at_least) = self.state.period
            && !self.state.is_refused
            && retention.expired(start_of(at_least, now))?.names.is_empty()
        {
            return Ok(false);
        }

        let longest = Periods::read(archive, &begun_notes(listing))?.longest();
        self.state.period = self.state.period.max(longest);
        let Some(period) = self.state.period else { return Ok(false) };
        let expired = self.state.checked.expired(archive, &retention, start_of(period, now))?;
        if expired.names.is_empty() {
            return Ok(false);
        }
        let deleted = expired.delete(archive, progress);
        deleted.and(self.catalog.refresh()).map(|()| true)
    }

    fn merge_all(&mut self, is_snapshot_due: &mut bool, progress: Progress<'_>) -> Result<()> {
        let newest_snapshot = self.catalog.history.newest_snapshot();
        let runs = self.catalog.history.mergeable();
        let mut outcome = Ok(());
        for (run, done) in runs.iter().zip(0..) {
            progress("segments merged", done, runs.len() as u64)?;
            let Err(error) = merge(&mut self.catalog, run) else { continue };
            let is_damaged = error.kind() == Kind::Corrupt;
            outcome = Err(error);
            if !is_damaged {
                break;
            }
            // No restore gets past a damaged segment, unless a snapshot lies behind it.
            *is_snapshot_due |= run.last().map(|span| span.last) > newest_snapshot;
        }
        // Only what a listing shows can stand in for another segment.
        if !runs.is_empty() {
            self.catalog.refresh()?;
        }
        outcome
    }

    /// Deletes the segments that a merge has replaced, and returns whether there were any.
    fn delete_redundant(&self) -> Result<bool> {
        let mut names = self.catalog.listing.redundant();
        names.retain(|name| !self.catalog.history.is_resumed_by(name));
        self.job
            .archive
            .objects
            .delete_all(&Vec::from_iter(names.iter().map(ToString::to_string)))?;
        Ok(!names.is_empty())
    }

    fn store_snapshot(&mut self, progress: Progress<'_>) -> Result<()> {
        let Some(range) = self.catalog.history.ranges.last() else { return Ok(()) };
        let database = range.first().database;
        pacing::wait_for_wal_restart(|| progress("waiting for a checkpoint", 0, 0).is_ok());
        progress("taking a snapshot", 0, 0)?;
        let snapshot = self.job.take_snapshot(database, Some(&mut self.catalog), progress)?;
        // No segment may know a newer epoch yet. The next round takes another snapshot.
        if snapshot.vouched.lineage == self.catalog.lineage {
            snapshot.store(&self.job.archive)?;
        }
        Ok(())
    }
}

impl RoundState {
    /// Adds the monotonic time for which the store has refused requests, so that a full store still ages.
    fn advance(&mut self, last_activity: Timestamp) -> Timestamp {
        if !self.is_refused {
            return last_activity;
        }
        self.stalled.take_if(|(known, _)| *known != last_activity);
        let (_, since) = self.stalled.get_or_insert((last_activity, Instant::now()));
        Timestamp(last_activity.0.saturating_add(since.elapsed().as_micros() as u64))
    }
}

/// Once the commits outweigh a snapshot, they slow a restore down. And only a snapshot lets old ones expire.
pub(super) fn is_snapshot_due(catalog: &Catalog, period: Option<Duration>) -> bool {
    let Some(range) = catalog.history.ranges.last() else { return false };
    let base = range.base_of(range.last());
    let since = || range.spans.iter().filter(|span| span.last > base.name.version);
    let stored: u64 = since().map(|span| span.segment.bytes).sum();
    let bytes = stored + catalog.archive.patched_bytes.load(Relaxed) / PATCHED_PER_STORED_BYTE;
    let times = || since().map(|span| span.segment.time());
    // The snapshot may have no time, or one from a clock that has been set back since.
    let begun = times().fold(base.time(), Ord::min);
    let interval = period.unwrap_or(DEFAULT_PERIOD) / SNAPSHOTS_PER_PERIOD;
    let is_old = times().any(|time| time.since(begun) >= interval);
    is_old || bytes >= base.bytes.max(FEW_COMMITS)
}

/// Segments of different epochs are never merged, so a restore needs a request for each epoch since the snapshot.
fn has_many_epochs(catalog: &Catalog) -> bool {
    /// A request takes about as long as a download of so many bytes.
    const REQUEST_BYTES: u64 = 2 << 20;
    const FEW_EPOCHS: u64 = 8;
    let Some(range) = catalog.history.ranges.last() else { return false };
    let base = range.base_of(range.last());
    let since = range.spans.iter().filter(|span| span.last > base.name.version);
    let epochs: BTreeSet<BranchId> = since.map(|span| span.segment.name.branch()).collect();
    epochs.len() as u64 >= FEW_EPOCHS.max(base.bytes / REQUEST_BYTES)
}

fn merge(catalog: &mut Catalog, run: &[Span]) -> Result<()> {
    let after = run[0].after;
    let last = run[run.len() - 1].last;
    let lineage = lineage_up_to(&catalog.lineage, last);
    let mut merged = SegmentWriter::new(run[0].segment.name.database, lineage, after);
    catalog.each_stored_commit(after, last, &mut |commit, parts| {
        merged.push_stored(commit, parts).map(|()| true)
    })?;
    merged.store(&catalog.archive).map(drop)
}
