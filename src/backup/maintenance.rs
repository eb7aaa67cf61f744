//! Takes snapshots, merges small segments, and deletes what has expired. New commits are stored meanwhile.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::archive::Archive;
use super::catalog::{Catalog, lineage_up_to};
use super::history::{Range, Span};
use super::name::{DatabaseId, SnapshotName, epoch_at};
use super::origin::{LogSlice, Origin, Progress, ReadRequest};
use super::scratch::{Scratch, scratch_failed};
use super::segment::SegmentWriter;
use crate::change::{Clock, Timestamp, Version};
use crate::codes;
use crate::error::{Error, Kind, Result};
use crate::store::Source;
use crate::store::sqlite::SqliteStore;

/// Fewer bytes of commits are applied in a moment, and call for no snapshot.
const FEW_COMMITS: u64 = 1 << 20;

/// All that is needed to write one backup.
#[derive(Clone)]
pub(crate) struct BackupJob {
    pub origin: Arc<dyn Origin>,
    pub archive: Archive,
    pub keep_for: Duration,
    /// The folder in which snapshots are built.
    pub scratch: PathBuf,
    pub clock: Arc<dyn Clock>,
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
        archive.put(&self.name.to_string(), self.file)
    }
}

impl BackupJob {
    /// The oldest snapshot is this much older than `keep_for` at most.
    pub(super) fn snapshot_every(&self) -> Duration {
        self.keep_for / 4
    }

    pub(super) fn take_snapshot(
        &self,
        database: DatabaseId,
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
        let entry = epoch_at(&vouched.lineage, position.version).copied();
        let stands = vouched.database == database
            && vouched.chain == Some(position.chain)
            && entry.as_ref() == epoch_at(&standing.lineage, position.version);
        let Some(entry) = entry.filter(|_| stands) else {
            let message =
                format!("the leader's log does not continue from the snapshot at {position}");
            return Err(Error::retry(codes::BACKUP_INTERRUPTED, message)
                .hint("after a failover, try again; if it repeats, raise log.keep_size"));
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

    /// Each step leaves a whole backup behind, so it can stop anywhere.
    pub(super) fn maintain(&self, mut catalog: Catalog, progress: Progress<'_>) -> Result<()> {
        let Some(newest) = catalog.history.ranges.last() else { return Ok(()) };
        let database = newest.first().database;
        let newest_snapshot = newest.base_of(newest.last()).name.version;
        let mut is_snapshot_due = self.is_snapshot_due(newest);

        let mut damage = None;
        let runs = catalog.history.mergeable();
        for (run, done) in runs.iter().zip(0..) {
            progress("segments merged", done, runs.len() as u64)?;
            match merge(&mut catalog, run) {
                // No restore gets past a damaged segment, unless a snapshot lies behind it.
                Err(error) if error.kind() == Kind::Corrupt => {
                    is_snapshot_due |= run[run.len() - 1].last > newest_snapshot;
                    damage = Some(error);
                }
                merged => merged?,
            }
        }
        // Only what a listing shows can stand in for another segment.
        if !runs.is_empty() {
            catalog.refresh()?;
        }
        for name in catalog.listing.redundant() {
            self.archive.objects.delete(&name.to_string())?;
            catalog.listing.segments.retain(|segment| segment.name != name);
        }

        let keep_for = u64::try_from(self.keep_for.as_micros()).unwrap_or(u64::MAX);
        let cutoff = Timestamp(self.clock.now().0.saturating_sub(keep_for));
        for name in catalog.history.expired(&catalog.listing, cutoff) {
            self.archive.objects.delete(&name)?;
        }

        if is_snapshot_due {
            let snapshot = self.take_snapshot(database, progress)?;
            // No segment may know a newer epoch yet. The next round takes another snapshot.
            if snapshot.vouched.lineage == catalog.lineage {
                snapshot.store(&self.archive)?;
            }
        }
        damage.map_or(Ok(()), Err)
    }

    /// Once the commits outweigh a snapshot, they slow a restore down. And only a snapshot lets old ones expire.
    fn is_snapshot_due(&self, range: &Range) -> bool {
        let base = range.base_of(range.last());
        let since = range.spans.iter().filter(|span| span.last > base.name.version);
        let bytes: u64 = since.map(|span| span.segment.bytes).sum();
        // The snapshot of a new database has no time.
        let first_commit = range.spans.iter().find(|span| span.last > base.name.version);
        let begun = match first_commit {
            Some(span) if base.name.version == Version(0) => span.segment.name.latest,
            _ => base.name.at,
        };
        let is_old = bytes > 0 && range.latest().since(begun) >= self.snapshot_every();
        is_old || bytes >= base.bytes.max(FEW_COMMITS)
    }
}

fn merge(catalog: &mut Catalog, run: &[Span]) -> Result<()> {
    let after = run[0].after;
    let last = run[run.len() - 1].last;
    let lineage = lineage_up_to(&catalog.lineage, last);
    let mut merged = SegmentWriter::new(run[0].segment.name.database, lineage, after)?;
    catalog
        .each_commit(after, last, &mut |commit, parts| merged.push(commit, parts).map(|()| true))?;
    merged.store(&catalog.archive).map(drop)
}
