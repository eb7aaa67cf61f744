//! The names of a backup's objects. They say enough to plan a restore without reading any object.
//!
//! ```text
//! DATABASE/snapshots/EPOCH-TAG-VERSION-CHAIN-AT.db.zst
//! DATABASE/commits/EPOCH-TAG-AFTER-LAST-LATEST.zst
//! DATABASE/notes/EPOCH-TAG.KIND
//! DATABASE/notes/VERSION.kept
//! ```

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use syncline_base::change::{Chain, Epoch, Lineage, LineageEntry, Tag, Timestamp, Version};

/// Tells one database from another, whatever they are called.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub struct DatabaseId(pub u64);

impl fmt::Display for DatabaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// An epoch with its tag, since clones repeat an epoch's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BranchId {
    pub epoch: Epoch,
    pub tag: Tag,
}

impl BranchId {
    pub fn of(entry: &LineageEntry) -> BranchId {
        BranchId { epoch: entry.epoch, tag: entry.tag }
    }
}

impl Ord for BranchId {
    fn cmp(&self, other: &BranchId) -> Ordering {
        (self.epoch, self.tag.0).cmp(&(other.epoch, other.tag.0))
    }
}

impl PartialOrd for BranchId {
    fn partial_cmp(&self, other: &BranchId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for BranchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08}-{:016x}", self.epoch.0, self.tag.0)
    }
}

impl FromStr for BranchId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BranchId, Self::Err> {
        let parse = || {
            let (epoch, tag) = text.split_once('-')?;
            let tag = Tag(u64::from_str_radix(tag, 16).ok()?);
            Some(BranchId { epoch: Epoch(epoch.parse().ok()?), tag })
        };
        parse().ok_or("write EPOCH-TAG, as `syncline backup list` shows it")
    }
}

/// The epoch of the commit at `version`. The state before the first commit belongs to the first epoch.
pub(super) fn epoch_at(lineage: &Lineage, version: Version) -> Option<&LineageEntry> {
    lineage.at(version).or(lineage.0.first())
}

/// The database at one version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotName {
    pub(crate) database: DatabaseId,
    pub(crate) epoch: Epoch,
    pub(crate) tag: Tag,
    pub version: Version,
    pub(crate) chain: Chain,
    /// The time of its last commit.
    pub at: Timestamp,
}

/// The commits of one epoch after `after`, up to `last`. One without commits records that the epoch has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentName {
    pub(crate) database: DatabaseId,
    pub(crate) epoch: Epoch,
    pub(crate) tag: Tag,
    pub(crate) after: Version,
    pub(crate) last: Version,
    /// The latest of their times. Clocks can go back, so it need not be the last commit's.
    pub(crate) latest: Timestamp,
}

impl SnapshotName {
    pub(crate) fn branch(&self) -> BranchId {
        BranchId { epoch: self.epoch, tag: self.tag }
    }
}

impl SegmentName {
    pub fn branch(&self) -> BranchId {
        BranchId { epoch: self.epoch, tag: self.tag }
    }

    pub(super) fn is_of(&self, entry: &LineageEntry) -> bool {
        (self.epoch, self.tag) == (entry.epoch, entry.tag)
    }
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SnapshotName { database, epoch, tag, version, chain, at } = self;
        write!(f, "{database}/snapshots/{:08}-{:016x}-", epoch.0, tag.0)?;
        write!(f, "{:014}-{chain}-{}.db.zst", version.0, at.0)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SegmentName { database, epoch, tag, after, last, latest } = self;
        write!(f, "{database}/commits/{:08}-{:016x}-", epoch.0, tag.0)?;
        write!(f, "{:014}-{:014}-{}.zst", after.0, last.0, latest.0)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectName {
    Snapshot(SnapshotName),
    Segment(SegmentName),
}

impl ObjectName {
    /// None for a name that Syncline does not write. Such objects are never read or deleted.
    pub fn parse(text: &str) -> Option<ObjectName> {
        let fields: Vec<&str> = text.split(['/', '-', '.']).collect();
        let &[database, kind, epoch, tag, version, fourth, time, ..] = &fields[..] else {
            return None;
        };
        let database = DatabaseId(u64::from_str_radix(database, 16).ok()?);
        let epoch = Epoch(epoch.parse().ok()?);
        let tag = Tag(u64::from_str_radix(tag, 16).ok()?);
        let version = Version(version.parse().ok()?);
        let at = Timestamp(time.parse().ok()?);
        if kind == "snapshots" {
            let chain = Chain(u128::from_str_radix(fourth, 16).ok()?);
            let name = SnapshotName { database, epoch, tag, version, chain, at };
            return (name.to_string() == text).then_some(ObjectName::Snapshot(name));
        }
        let last = Version(fourth.parse().ok()?);
        let name = SegmentName { database, epoch, tag, after: version, last, latest: at };
        (name.to_string() == text && version <= last).then_some(ObjectName::Segment(name))
    }

    pub fn database(&self) -> DatabaseId {
        match self {
            ObjectName::Snapshot(name) => name.database,
            ObjectName::Segment(name) => name.database,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NoteKind {
    /// A writer is about to store this epoch.
    Begun,
    /// A higher epoch does not replace this one.
    Claimed,
    /// This epoch no longer counts for a default restore.
    Closed,
    /// This epoch follows a start from the backup, although the earlier database still had a leader.
    Contested,
    /// Another `run` has taken the lease of this epoch's writer.
    Replaced,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NoteName {
    pub database: DatabaseId,
    pub branch: BranchId,
    pub kind: NoteKind,
}

impl NoteName {
    /// None for a name that Syncline does not write.
    pub(super) fn parse(text: &str) -> Option<NoteName> {
        let (database, file) = text.split_once("/notes/")?;
        let database = DatabaseId(u64::from_str_radix(database, 16).ok()?);
        let branch = file.split_once('.')?.0.parse().ok()?;
        let kinds = {
            use NoteKind::{Begun, Claimed, Closed, Contested, Replaced};
            [Begun, Claimed, Closed, Contested, Replaced].into_iter()
        };
        kinds.map(|kind| NoteName { database, branch, kind }).find(|name| name.to_string() == text)
    }
}

impl fmt::Display for NoteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            NoteKind::Begun => "begun",
            NoteKind::Claimed => "claimed",
            NoteKind::Closed => "closed",
            NoteKind::Contested => "contested",
            NoteKind::Replaced => "replaced",
        };
        write!(f, "{}/notes/{}.{kind}", self.database, self.branch)
    }
}

/// A note that keeps a version, and all later ones, from expiring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeptName {
    pub(crate) database: DatabaseId,
    pub version: Version,
}

impl KeptName {
    pub(super) fn parse(text: &str) -> Option<KeptName> {
        let (database, version) = text.strip_suffix(".kept")?.split_once("/notes/")?;
        let database = DatabaseId(u64::from_str_radix(database, 16).ok()?);
        let name = KeptName { database, version: Version(version.parse().ok()?) };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for KeptName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/notes/{:014}.kept", self.database, self.version.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_spelling() {
        let segment = "00000000000000ab/commits/00000007-0000000000005eed-00000000000010-00000000000012-99.zst";
        let Some(ObjectName::Segment(name)) = ObjectName::parse(segment) else { panic!() };
        assert_eq!((name.epoch, name.after, name.last), (Epoch(7), Version(10), Version(12)));
        for other in [
            &format!("{segment}.bak"),
            &format!("main/{segment}"),
            &segment.replace("5eed", "5EED"),
            &segment.replace("0012", "0009"),
            &segment.replace("commits", "snapshots"),
            "",
        ] {
            assert_eq!(ObjectName::parse(other), None, "{other}");
        }
    }
}
