//! What a listing of objects can restore under a lineage, and which of them may be merged. Pure.

use std::collections::BTreeMap;

use syncline_base::change::{Epoch, Lineage, Timestamp, Version};

use super::moment::{doubts_store, plausible};
use super::name::{KeptName, NoteName, SegmentName, SnapshotName, epoch_at};

/// Merging makes no segment larger than this.
const LARGEST_MERGED: u64 = 8 << 20;
/// A smaller segment is merged with any newer one.
const SMALL: u64 = 128 << 10;

/// An object with its stored size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored<Name> {
    pub name: Name,
    pub(crate) bytes: u64,
    /// When it was stored, by the store's clock.
    pub modified: Timestamp,
}

impl Stored<SnapshotName> {
    /// The time of its last commit, or the store's time if that is implausible.
    pub(super) fn time(&self) -> Timestamp {
        plausible(self.name.at, self.modified)
    }
}

impl Stored<SegmentName> {
    /// The time of its latest commit, or the store's time if that is implausible.
    pub(super) fn time(&self) -> Timestamp {
        plausible(self.name.latest, self.modified)
    }
}

/// The objects of one database.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    pub snapshots: Vec<Stored<SnapshotName>>,
    pub segments: Vec<Stored<SegmentName>>,
    pub(crate) notes: Vec<Stored<NoteName>>,
    pub(crate) kept: Vec<KeptName>,
}

impl Listing {
    pub fn bytes(&self) -> u64 {
        let snapshots: u64 = self.snapshots.iter().map(|snapshot| snapshot.bytes).sum();
        snapshots + self.segments.iter().map(|segment| segment.bytes).sum::<u64>()
    }

    /// The segments whose commits all lie in a larger one of their epoch, too.
    pub(super) fn redundant(&self) -> Vec<SegmentName> {
        let mut names: Vec<SegmentName> = self.segments.iter().map(|it| it.name).collect();
        names.sort_by_key(|it| (it.epoch, it.tag.0, it.after, std::cmp::Reverse(it.last)));
        let mut redundant = Vec::new();
        let mut furthest: Option<SegmentName> = None;
        for name in names {
            let is_within = |other: SegmentName| {
                (other.epoch, other.tag) == (name.epoch, name.tag) && name.last <= other.last
            };
            if furthest.is_some_and(is_within) {
                redundant.push(name);
            } else {
                furthest = Some(name);
            }
        }
        redundant
    }
}

/// The commits that a restore takes from one segment: those after `after`, up to `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub segment: Stored<SegmentName>,
    pub after: Version,
    pub last: Version,
}

/// Versions without a gap, each of which can be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    /// Oldest first; never empty.
    pub snapshots: Vec<Stored<SnapshotName>>,
    /// From the first snapshot on, each beginning where the one before ends.
    pub(crate) spans: Vec<Span>,
}

impl Range {
    pub fn first(&self) -> &SnapshotName {
        &self.snapshots[0].name
    }

    pub fn last(&self) -> Version {
        self.spans.last().map_or(self.first().version, |span| span.last)
    }

    pub(crate) fn contains(&self, version: Version) -> bool {
        (self.first().version..=self.last()).contains(&version)
    }

    /// The time of its latest commit. It may be too late if its last segment is partly undone.
    pub fn latest(&self) -> Timestamp {
        self.spans.iter().map(|span| span.segment.time()).max().unwrap_or(self.first().at)
    }

    /// The newest snapshot from which `version` can be built.
    pub(super) fn base_of(&self, version: Version) -> &Stored<SnapshotName> {
        assert!(self.contains(version));
        let base = self.snapshots.iter().rfind(|snapshot| snapshot.name.version <= version);
        base.expect("the first snapshot is not above it")
    }
}

/// Stored commits that a later epoch has left out of its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Undone {
    pub epoch: Epoch,
    pub first: Version,
    pub last: Version,
}

/// Commits that stood, and that no object has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    pub after: Version,
    /// The name of the first object behind it.
    pub(crate) before_object: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// Oldest first.
    pub ranges: Vec<Range>,
    pub undone: Vec<Undone>,
    /// Oldest first. Each begins at the end of a range.
    pub gaps: Vec<Gap>,
}

impl History {
    /// The version of the snapshot from which the newest state is restored.
    pub(crate) fn newest_snapshot(&self) -> Option<Version> {
        self.ranges.last().map(|range| range.base_of(range.last()).name.version)
    }

    pub(crate) fn of(listing: &Listing, lineage: &Lineage) -> History {
        let (standing, undone) = split_segments(listing, lineage);
        let stands = |snapshot: &Stored<SnapshotName>| {
            let SnapshotName { epoch, tag, version, .. } = snapshot.name;
            epoch_at(lineage, version).is_some_and(|entry| (entry.epoch, entry.tag) == (epoch, tag))
        };
        let mut snapshots = listing.snapshots.clone();
        snapshots.retain(stands);
        snapshots.sort_by_key(|snapshot| snapshot.name.version);

        let mut ranges: Vec<Range> = Vec::new();
        for snapshot in snapshots {
            match ranges.last_mut().filter(|range| range.contains(snapshot.name.version)) {
                Some(range) => range.snapshots.push(snapshot),
                None => {
                    let spans = cover(&standing, snapshot.name.version);
                    ranges.push(Range { snapshots: vec![snapshot], spans });
                }
            }
        }

        // A snapshot of an epoch that no segment knows shows that this epoch's segments are lost.
        let stored = listing.segments.iter().map(|segment| segment.name.epoch);
        let highest = stored.chain(lineage.last().map(|entry| entry.epoch)).max();
        let unexplained = listing.snapshots.iter().find(|it| Some(it.name.epoch) > highest);
        let mut gaps = Vec::new();
        for (index, range) in ranges.iter().enumerate() {
            let after = range.last();
            // A mirror's fill is the first version of an epoch, and has a snapshot in place of a commit.
            let has_snapshot =
                ranges.get(index + 1).is_some_and(|it| it.first().version == after.next());
            if has_snapshot && lineage.0.iter().any(|entry| entry.first == after.next()) {
                continue;
            }
            let segment = standing.iter().find(|span| span.last > after);
            let before_object = (segment.map(|span| span.segment.name.to_string()))
                .or_else(|| ranges.get(index + 1).map(|next| next.first().to_string()))
                .or_else(|| unexplained.map(|snapshot| snapshot.name.to_string()));
            gaps.extend(before_object.map(|before_object| Gap { after, before_object }));
        }
        History { ranges, undone, gaps }
    }

    /// The ranges as if no object were older than its commits. None unless the store's clock is in doubt.
    pub(super) fn by_clock_of_commits(&self) -> Option<Vec<Range>> {
        let mut ranges = self.ranges.clone();
        let mut times = Vec::new();
        for range in &mut ranges {
            times.push((range.first().at, range.snapshots[0].modified));
            for snapshot in &mut range.snapshots {
                snapshot.modified = snapshot.modified.max(snapshot.name.at);
            }
            for Span { segment, .. } in &mut range.spans {
                times.push((segment.name.latest, segment.modified));
                segment.modified = segment.modified.max(segment.name.latest);
            }
        }
        doubts_store(&times).then_some(ranges)
    }

    pub(crate) fn range_of(&self, version: Version) -> Option<&Range> {
        self.ranges.iter().find(|range| range.contains(version))
    }

    /// Runs of segments that are worth merging into one.
    ///
    /// A segment joins the newer ones only if it is not much larger than they are together. So a commit is rewritten a
    /// logarithmic number of times.
    pub(super) fn mergeable(&self) -> Vec<Vec<Span>> {
        let mut runs: Vec<Vec<Span>> = Vec::new();
        for range in &self.ranges {
            let mut run: Vec<Span> = Vec::new();
            let mut bytes = 0;
            for span in range.spans.iter().rev() {
                let size = span.segment.bytes;
                // New commits must not keep what precedes a snapshot from expiring.
                let has_snapshot = range
                    .snapshots
                    .iter()
                    .any(|it| span.after < it.name.version && it.name.version <= span.last);
                let joins = run.last().is_some_and(|newer| {
                    newer.segment.name.epoch == span.segment.name.epoch
                        && !has_snapshot
                        && size <= SMALL.max(2 * bytes)
                        && size + bytes <= LARGEST_MERGED
                });
                if !joins {
                    runs.push(std::mem::take(&mut run));
                    bytes = 0;
                }
                // A segment that is partly undone stays as it is, as the record of those commits.
                if span.last == span.segment.name.last {
                    run.push(*span);
                    bytes += size;
                }
            }
            runs.push(run);
        }
        runs.retain(|run| run.len() > 1);
        for run in &mut runs {
            run.reverse();
        }
        runs
    }

    /// The time of the last commit that can be restored.
    pub fn ends_at(&self) -> Option<Timestamp> {
        let range = self.ranges.last()?;
        Some(range.spans.last().map_or(range.snapshots[0].time(), |span| span.segment.time()))
    }

    /// The version of the newest snapshot from which every point in time since `cutoff` can be built.
    pub(super) fn base_at(&self, cutoff: Timestamp) -> Option<Version> {
        let spans = || self.ranges.iter().flat_map(|range| &range.spans);
        let is_early = |snapshot: &&Stored<SnapshotName>| {
            // A point in time is a prefix of the history, so one late commit makes the snapshot behind it late as well.
            let mut before = spans().take_while(|span| span.after < snapshot.name.version);
            snapshot.modified.max(snapshot.time()) <= cutoff
                && before.all(|it| plausible(it.segment.name.latest, snapshot.modified) <= cutoff)
        };
        let mut snapshots = self.ranges.iter().flat_map(|range| &range.snapshots);
        snapshots.rfind(is_early).map(|snapshot| snapshot.name.version)
    }

    /// Whether a segment records that its writer began again with a snapshot, because its log did not reach back.
    pub(super) fn is_resumed_by(&self, segment: &SegmentName) -> bool {
        segment.after == segment.last
            && self.ranges.iter().skip(1).any(|range| range.first().version == segment.last)
    }
}

/// What stands of each segment, ordered by its beginning; and what is undone.
fn split_segments(listing: &Listing, lineage: &Lineage) -> (Vec<Span>, Vec<Undone>) {
    let mut standing = Vec::new();
    let mut undone: BTreeMap<Epoch, Undone> = BTreeMap::new();
    for segment in &listing.segments {
        let SegmentName { epoch, after, last, .. } = segment.name;
        // An epoch ends where the next one of the lineage begins. Of one that is not in it, nothing stands.
        let place = lineage.0.iter().position(|entry| segment.name.is_of(entry));
        let end = place.map(|place| match lineage.0.get(place + 1) {
            Some(next) => Version(next.first.0.saturating_sub(1)).min(last),
            None => last,
        });
        let end = end.filter(|end| *end >= after);
        standing.extend(end.map(|last| Span { segment: *segment, after, last }));

        let first = end.unwrap_or(after).next();
        if first <= last {
            let known = undone.entry(epoch).or_insert(Undone { epoch, first, last });
            known.first = known.first.min(first);
            known.last = known.last.max(last);
        }
    }
    standing.sort_by_key(|span| (span.after, span.last));
    (standing, undone.into_values().collect())
}

/// The fewest spans that lead from `version` as far as possible.
fn cover(standing: &[Span], mut version: Version) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut rest = standing;
    loop {
        let (begun, later) = rest.split_at(rest.partition_point(|span| span.after <= version));
        let furthest = begun.iter().max_by_key(|span| span.last);
        let Some(span) = furthest.filter(|span| span.last > version) else { return spans };
        spans.push(Span { after: version, ..*span });
        version = span.last;
        rest = later;
    }
}
