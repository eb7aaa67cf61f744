//! Decides how long a backup keeps its objects, and deletes those that have expired.
//!
//! The retention period belongs to the backup, not to the process that applies it. Each writer records its `keep_for`
//! in the `begun` note of its epoch, and the longest counts.
//!
//! # Invariants
//!
//! - An object stays until the store dates it before the period. It then stays while a branch needs it that stands, or
//!   that has an unexpired object.
//! - The period ends at the earliest of three times: the caller's, the newest object's and the last commit's. So one
//!   wrong clock expires nothing.
//! - A snapshot stays until the one that replaces it has been read back intact.
//! - A version that a `kept` note names stays, with all later ones, until `backup expire` deletes that note.
//! - A displaced branch stays, with every version since its fork, until an operator closes it.
//! - Expiry needs no upload, and leaves a whole backup behind wherever it stops.
//!
//! # What is left out
//!
//! A local folder has the node's clock, so a commit under a wrong clock can expire it early. A `closed` note is never
//! deleted, because the writer of its epoch may still run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use syncline_base::change::{Lineage, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::archive::Archive;
use super::history::{History, Listing, Stored};
use super::name::{BranchId, KeptName, NoteKind, NoteName, SnapshotName};
use super::notes::Begun;
use super::origin::Progress;
use super::restore::is_damage;
use super::standing::{Branch, BranchState};
use super::survey::Survey;

/// The `begun` notes, by epoch.
pub(super) fn begun_notes(listing: &Listing) -> Vec<NoteName> {
    let mut names: Vec<NoteName> = listing.notes.iter().map(|note| note.name).collect();
    names.retain(|name| name.kind == NoteKind::Begun);
    names.sort_by_key(|name| name.branch);
    names
}

/// The contents of some `begun` notes.
pub(super) struct Periods(pub Vec<(NoteName, Begun)>);

impl Periods {
    /// Fails for a damaged note, which may have had the longest period.
    pub fn read(archive: &Archive, names: &[NoteName]) -> Result<Periods> {
        let mut notes = Vec::new();
        for name in names {
            match archive.read_begun(name) {
                // It has expired since the listing.
                Err(error) if error.code() == codes::BACKUP_MISSING => {}
                read => notes.push((*name, read?)),
            }
        }
        Ok(Periods(notes))
    }

    pub fn longest(&self) -> Option<Duration> {
        self.0.iter().filter_map(|(_, note)| note.keep_for).max()
    }
}

/// The time that lies `period` before `now`.
pub(super) fn start_of(period: Duration, now: Timestamp) -> Timestamp {
    Timestamp(now.0.saturating_sub(u64::try_from(period.as_micros()).unwrap_or(u64::MAX)))
}

/// Objects in the order in which they are to be deleted.
#[derive(Debug, Default)]
pub struct Expired {
    pub names: Vec<String>,
    pub bytes: u64,
}

impl Expired {
    fn add(&mut self, object: &Stored<impl ToString>) {
        self.names.push(object.name.to_string());
        self.bytes += object.bytes;
    }

    pub(super) fn delete(&self, archive: &Archive, progress: Progress<'_>) -> Result<()> {
        for (name, done) in self.names.iter().zip(0..) {
            progress("objects deleted", done, self.names.len() as u64)?;
            archive.objects.delete(name)?;
        }
        Ok(())
    }
}

/// Finds the expired objects of a listing. Pure.
pub(super) struct Retention<'a> {
    pub listing: &'a Listing,
    pub branches: &'a [Branch],
    /// The caller's lineage, if it is a writer. Its branch is kept even if it does not stand.
    pub writer: Option<&'a Lineage>,
}

impl Retention<'_> {
    /// The time that both the store and the database have reached. Zero if nothing can be restored.
    pub fn last_activity(&self) -> Timestamp {
        let standing = self.branches.iter().filter(|it| it.stands());
        let lineages = standing.map(|it| it.lineage()).chain(self.writer.cloned());
        let last_commit = lineages.filter_map(|it| History::of(self.listing, &it).ends_at()).max();
        let newest_object = self.objects().map(|(_, modified)| modified).max();
        last_commit.min(newest_object).unwrap_or_default()
    }

    /// The branch and the store's time of each snapshot and segment.
    fn objects(&self) -> impl Iterator<Item = (BranchId, Timestamp)> {
        let snapshots = self.listing.snapshots.iter().map(|it| (it.name.branch(), it.modified));
        snapshots.chain(self.listing.segments.iter().map(|it| (it.name.branch(), it.modified)))
    }

    /// The lineages under which every point in time from `cutoff` on must stay restorable.
    fn kept_lineages(&self, cutoff: Timestamp) -> Result<Vec<Lineage>> {
        let unexpired: BTreeSet<BranchId> =
            self.objects().filter(|(_, modified)| *modified > cutoff).map(|(id, _)| id).collect();
        // Without the highest open epoch, a lower one would come to stand.
        let highest = self.branches.iter().filter(|it| it.contends()).map(|it| it.id).max();
        let must_stay = |it: &Branch| {
            it.stands() || it.state == BranchState::Displaced || Some(it.id) == highest
        };
        let mut branches: Vec<&Branch> = self.branches.iter().collect();
        branches.retain(|it| must_stay(it) || unexpired.contains(&it.id));
        branches.sort_by_key(|it| std::cmp::Reverse(it.id));

        let mut lineages: Vec<Lineage> = self.writer.into_iter().cloned().collect();
        for branch in branches {
            if !must_stay(branch) && lineages.iter().any(|lineage| continues(lineage, branch)) {
                continue;
            }
            let lineage = branch.lineage();
            if lineage.0.is_empty() {
                let message = format!(
                    "nothing can expire, because every segment of branch {} is damaged",
                    branch.id
                );
                return Err(Error::corrupt(codes::BACKUP_DAMAGED, message)
                    .hint("move that branch's segments out of the backup location"));
            }
            lineages.push(lineage);
        }
        lineages.dedup();
        Ok(lineages)
    }

    /// The last version that `lineage` shares with a standing branch, if its own is displaced.
    fn fork_if_displaced(&self, lineage: &Lineage) -> Option<Version> {
        let id = BranchId::of(lineage.last()?);
        let branch =
            self.branches.iter().find(|it| it.id == id && it.state == BranchState::Displaced)?;
        self.branches.iter().filter(|it| it.stands()).map(|it| it.fork(branch)).min()
    }

    /// The names of the objects that restore every point in time of `lineage` from `cutoff` on.
    fn needed_by(&self, lineage: &Lineage, cutoff: Timestamp) -> Vec<String> {
        let history = History::of(self.listing, lineage);
        let base_of = |kept: &KeptName| {
            Some(history.range_of(kept.version)?.base_of(kept.version).name.version)
        };
        let mut base = self
            .listing
            .kept
            .iter()
            .filter_map(base_of)
            .map(Some)
            .fold(history.base_at(cutoff), Ord::min);
        let snapshots = history.ranges.iter().flat_map(|range| &range.snapshots);
        if let Some(fork) = self.fork_if_displaced(lineage) {
            base = base
                .min(snapshots.clone().map(|it| it.name.version).filter(|it| *it <= fork).max());
        }
        let snapshots = snapshots.filter(|it| Some(it.name.version) >= base);
        let mut needed: Vec<String> = snapshots.map(|it| it.name.to_string()).collect();

        let mut segments: Vec<_> = self.listing.segments.iter().map(|it| it.name).collect();
        segments.retain(|name| lineage.0.iter().any(|entry| name.is_of(entry)));
        // The last segment has to stay for its lineage.
        let last = segments.iter().copied().max_by_key(|name| (name.epoch, name.last));
        segments.retain(|name| Some(name.last) > base || Some(*name) == last);
        needed.extend(segments.iter().map(ToString::to_string));
        needed
    }

    /// The snapshots that make earlier ones unnecessary from `cutoff` on.
    fn replacing_snapshots(&self, cutoff: Timestamp) -> Result<Vec<SnapshotName>> {
        let mut names = Vec::new();
        for lineage in self.kept_lineages(cutoff)? {
            let history = History::of(self.listing, &lineage);
            let base = history.base_at(cutoff);
            let later = history.ranges.iter().flat_map(|range| &range.snapshots).skip(1);
            names.extend(later.map(|it| it.name).filter(|name| Some(name.version) == base));
        }
        Ok(names)
    }

    /// The objects that were stored by `cutoff`, and that no later point in time needs.
    pub fn expired(&self, cutoff: Timestamp) -> Result<Expired> {
        let lineages = self.kept_lineages(cutoff)?;
        let needed: BTreeSet<String> =
            lineages.iter().flat_map(|lineage| self.needed_by(lineage, cutoff)).collect();
        let has_expired = |name: String, modified| modified <= cutoff && !needed.contains(&name);
        let own_epoch = self.writer.and_then(Lineage::last);
        let mut remaining: BTreeSet<BranchId> = own_epoch.into_iter().map(BranchId::of).collect();
        let mut expired = Expired::default();

        // Snapshots go first. An interrupted expiry then leaves no snapshot without its commits.
        let highest = self.branches.iter().map(|branch| branch.id.epoch).max();
        for snapshot in &self.listing.snapshots {
            // If the segments of the highest epoch are lost, its snapshots have the newest rows.
            let is_explained = Some(snapshot.name.epoch) <= highest;
            if is_explained && has_expired(snapshot.name.to_string(), snapshot.modified) {
                expired.add(snapshot);
            } else {
                remaining.insert(snapshot.name.branch());
            }
        }
        for segment in &self.listing.segments {
            if has_expired(segment.name.to_string(), segment.modified) {
                expired.add(segment);
            } else {
                remaining.insert(segment.name.branch());
            }
        }
        for note in self.listing.notes.iter().filter(|it| it.name.kind != NoteKind::Closed) {
            if note.modified <= cutoff && !remaining.contains(&note.name.branch) {
                expired.add(note);
            }
        }
        Ok(expired)
    }
}

/// Whether snapshots were intact when they were read back. An expiry that keeps failing reads each only once.
#[derive(Clone, Default)]
pub(super) struct CheckedSnapshots(BTreeMap<String, bool>);

impl CheckedSnapshots {
    /// Like [`Retention::expired`], but keeps what a restore needs in place of a damaged snapshot.
    pub fn expired(
        &mut self,
        archive: &Archive,
        retention: &Retention<'_>,
        cutoff: Timestamp,
    ) -> Result<Expired> {
        let mut listing = retention.listing.clone();
        self.0.retain(|name, _| listing.snapshots.iter().any(|it| it.name.to_string() == *name));
        loop {
            let retention = Retention { listing: &listing, ..*retention };
            let mut damaged = Vec::new();
            for snapshot in retention.replacing_snapshots(cutoff)? {
                if !self.is_intact(archive, snapshot.to_string())? {
                    damaged.push(snapshot);
                }
            }
            if damaged.is_empty() {
                return retention.expired(cutoff);
            }
            listing.snapshots.retain(|it| !damaged.contains(&it.name));
        }
    }

    fn is_intact(&mut self, archive: &Archive, name: String) -> Result<bool> {
        if let Some(known) = self.0.get(&name) {
            return Ok(*known);
        }
        let is_intact = match archive.read_to_end(&name) {
            Ok(()) => true,
            Err(error) if is_damage(&error) => {
                tracing::warn!("keeping an earlier snapshot: {}", error.message());
                false
            }
            Err(error) => return Err(error),
        };
        self.0.insert(name, is_intact);
        Ok(is_intact)
    }
}

/// Whether a later epoch of `lineage` has begun with all commits of `branch`.
fn continues(lineage: &Lineage, branch: &Branch) -> bool {
    lineage
        .0
        .windows(2)
        .any(|pair| BranchId::of(&pair[0]) == branch.id && pair[1].first > branch.last)
}

/// An operator's request to shorten the retention period, before it is applied.
pub struct Shortening {
    archive: Archive,
    keep_for: Duration,
    longer_notes: Vec<(NoteName, Begun)>,
    /// The longest period in the notes.
    pub in_force: Option<Duration>,
    /// No point in time from here on is lost.
    pub cutoff: Timestamp,
    pub expired: Expired,
    /// The versions that were kept because a file lost most of its rows, and may expire from now on.
    pub released: Vec<KeptName>,
}

impl Shortening {
    pub fn plan(survey: Survey, keep_for: Duration, now: Timestamp) -> Result<Shortening> {
        let Survey { archive, mut listing, branches, .. } = survey;
        let released = std::mem::take(&mut listing.kept);
        let periods = Periods::read(&archive, &begun_notes(&listing))?;
        let retention = Retention { listing: &listing, branches: &branches, writer: None };
        let cutoff = start_of(keep_for, now.min(retention.last_activity()));
        let expired = CheckedSnapshots::default().expired(&archive, &retention, cutoff)?;

        let in_force = periods.longest();
        let deleted: BTreeSet<&String> = expired.names.iter().collect();
        let mut longer_notes = periods.0;
        longer_notes.retain(|(name, note)| {
            note.keep_for > Some(keep_for) && !deleted.contains(&name.to_string())
        });
        Ok(Shortening { archive, keep_for, longer_notes, in_force, cutoff, expired, released })
    }

    pub fn changes_nothing(&self) -> bool {
        self.expired.names.is_empty() && self.longer_notes.is_empty() && self.released.is_empty()
    }

    /// Returns why the new period could not be recorded, if the store still refuses uploads. The old one is gone anyway.
    pub fn apply(self, progress: Progress<'_>) -> Result<Option<Error>> {
        for kept in &self.released {
            self.archive.objects.delete(&kept.to_string())?;
        }
        self.expired.delete(&self.archive, progress)?;
        let mut refusal = None;
        for (name, note) in self.longer_notes {
            self.archive.objects.delete(&name.to_string())?;
            let note = Begun { keep_for: Some(self.keep_for), ..note };
            refusal = self.archive.put_begun(name.database, name.branch, &note).err().or(refusal);
        }
        Ok(refusal)
    }
}
