//! A backup as one listing shows it, and its commits in order, across their segments.

use syncline_base::change::{Chain, Commit, Lineage, LineageEntry, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::Parts;

use super::archive::Archive;
use super::history::{Gap, History, Listing, Range, Span};
use super::name::{BranchId, epoch_at};
use super::patch::outline_and_frame;
use super::segment::SegmentReader;
use super::survey::{Survey, read_lineage};

/// The leader's log has the same commit, so storing it again would not help.
const DOES_NOT_APPLY: &str = "a stored commit does not apply, as when another program has changed the leader's \
    file; earlier points in time and later snapshots can still be restored; run `syncline verify` at the leader, \
    with --adopt if it finds differences; if the newest state still does not restore, back up to a new, empty location";

/// Takes a commit with its parts, and returns whether it wants the next.
pub type EachCommit<'a> = &'a mut dyn FnMut(&Commit, Parts<'_>) -> Result<bool>;

pub struct Catalog {
    pub(crate) archive: Archive,
    pub listing: Listing,
    /// Says which commits stand.
    pub lineage: Lineage,
    pub history: History,
    /// Set if no segment of the last epoch is whole: the version before that epoch, and the damage.
    pub(super) unreadable: Option<(Version, Error)>,
}

impl Survey {
    /// The branch with this id, or else the only one that stands. Fails if it can restore nothing.
    pub fn catalog(&self, id: Option<BranchId>) -> Result<Catalog> {
        let branch = self.choose(id)?;
        let mut lineage = branch.lineage();
        let mut unreadable = None;
        if lineage.0.is_empty() {
            match read_lineage(&self.archive, &self.listing, branch.id) {
                Err(error) if error.kind() == Kind::Corrupt => {
                    let Some((before, inferred)) = self.infer_lineage(branch.id) else {
                        return Err(error.hint(
                            "--branch restores any other branch that `syncline backup list` shows; to repair \
                             the backup, move the damaged object away, and restart the leader",
                        ));
                    };
                    let hint = format!(
                        "`--position {before}` restores the last state before it; to repair the backup, \
                         move the damaged object away, and restart the leader"
                    );
                    lineage = inferred;
                    unreadable = Some((before, error.hint(hint)));
                }
                read => lineage = read?,
            }
        }
        let mut catalog = Catalog::under(self.archive.clone(), self.listing.clone(), lineage);
        catalog.unreadable = unreadable;
        if catalog.history.ranges.is_empty() {
            return Err(self.lacks_snapshot());
        }
        Ok(catalog)
    }

    /// The version before the epoch `id` and its lineage, from names alone. None unless exactly one stored history leads
    /// to that version.
    fn infer_lineage(&self, id: BranchId) -> Option<(Version, Lineage)> {
        let own = self.listing.segments.iter().filter(|it| it.name.branch() == id);
        let before = own.map(|it| it.name.after).min()?;
        let parents = self.branches.iter().filter(|it| it.id.epoch < id.epoch && it.last >= before);
        let mut lineages = parents.map(|parent| lineage_up_to(&parent.lineage(), before));
        let mut lineage = lineages.next()?;
        // An epoch that began with a snapshot may continue a history that no segment has.
        let mut snapshots = self.listing.snapshots.iter().filter(|it| it.name.version == before);
        let last = BranchId::of(lineage.last()?);
        if lineages.any(|other| other != lineage) || snapshots.any(|it| it.name.branch() != last) {
            return None;
        }
        lineage.0.push(LineageEntry { epoch: id.epoch, tag: id.tag, first: before.next() });
        Some((before, lineage))
    }
}

impl Catalog {
    /// Lists a backup. Fails unless exactly one branch stands, and can be restored.
    pub fn load(archive: Archive) -> Result<Catalog> {
        Survey::load(archive)?.catalog(None)
    }

    /// Judges a listing by the lineage of a leader.
    pub(super) fn under(archive: Archive, listing: Listing, lineage: Lineage) -> Catalog {
        let history = History::of(&listing, &lineage);
        Catalog { archive, listing, lineage, history, unreadable: None }
    }

    /// Fails if no segment of the last epoch is whole. Only earlier restore points work then.
    pub fn ensure_readable(&self) -> Result<()> {
        self.unreadable.as_ref().map_or(Ok(()), |(_, damage)| Err(damage.duplicate()))
    }

    /// The last version before the commit, the segment or the gap that `damage` names.
    pub fn version_before(&self, damage: &Error) -> Option<Version> {
        if let Some(commit) = damage.failed_commit() {
            return commit.checked_sub(1).map(Version);
        }
        let is_named = |name: &str| damage.message().contains(name);
        let mut spans = self.history.ranges.iter().flat_map(|range| &range.spans);
        let span = spans.find(|span| is_named(&span.segment.name.to_string()));
        let gap = self.history.gaps.iter().find(|gap| is_named(&gap.before_object));
        let before_epoch = self.unreadable.as_ref().map(|(before, _)| *before);
        span.map(|span| span.after).or(gap.map(|gap| gap.after)).or(before_epoch)
    }

    /// Lists again, and keeps the lineage, so that a version goes on meaning the same commit.
    pub(super) fn refresh(&mut self) -> Result<()> {
        self.listing = self.archive.contents()?.listing;
        self.history = History::of(&self.listing, &self.lineage);
        Ok(())
    }

    /// The range that has `version`, or an error that says which ones there are.
    pub(super) fn range_of(&self, version: Version) -> Result<&Range> {
        self.history.range_of(version).ok_or_else(|| {
            let ranges = self.history.ranges.iter();
            let ranges: Vec<String> =
                ranges.map(|it| format!("{} to {}", it.first().version, it.last())).collect();
            let message = format!("{} cannot restore version {version}", self.archive.place);
            Error::invalid(codes::MOMENT_UNAVAILABLE, message)
                .hint(format!("it has the versions {}", ranges.join(", and ")))
        })
    }

    pub fn gap_error(&self, Gap { after, before_object }: &Gap) -> Error {
        let place = &self.archive.place;
        let message =
            format!("commits are missing between version {after} and {place}/{before_object}");
        Error::corrupt(codes::BACKUP_MISSING, message).hint(format!(
            "`--position {after}` restores the last state before the gap; a running backup fills the gap \
             if the log still has those commits"
        ))
    }

    /// Visits the commits after `after`, up to `last`. Both must lie in one range.
    ///
    /// The update of a row with large values may show only which row it changes, so such a commit cannot be applied.
    pub fn each_commit(
        &mut self,
        after: Version,
        last: Version,
        each: EachCommit<'_>,
    ) -> Result<()> {
        self.each_stored_commit(after, last, &mut |commit, parts| {
            each(commit, &mut |commit, index| {
                outline_and_frame(&parts(commit, index)?).map(|(outline, _)| outline.to_vec())
            })
        })
    }

    /// Like [`each_commit`](Self::each_commit), but a part may be a patch.
    pub(super) fn each_stored_commit(
        &mut self,
        mut after: Version,
        last: Version,
        each: EachCommit<'_>,
    ) -> Result<()> {
        while after < last {
            let span = self.span_of(after.next())?;
            let mut segment = match SegmentReader::open(&self.archive, span.segment.name) {
                Ok(segment) => segment,
                // A running backup may have merged it since the listing.
                Err(error) if error.code() == codes::BACKUP_MISSING => {
                    self.refresh()?;
                    if self.span_of(after.next()).is_ok_and(|it| it.segment != span.segment) {
                        continue;
                    }
                    return Err(error);
                }
                Err(error) => return Err(error),
            };
            let end = span.last.min(last);
            while after < end {
                let commit = segment.next_commit()?.expect("its name says that it has more");
                if commit.version() <= after {
                    continue;
                }
                after = commit.version();
                match each(&commit, &mut |_, _| segment.next_part()) {
                    Ok(true) => {}
                    Ok(false) => return Ok(()),
                    Err(error) if error.kind() == Kind::Diverged => {
                        let damage = segment.damaged(error.message()).hint(DOES_NOT_APPLY);
                        return Err(damage.with_failed_commit(error.failed_commit()));
                    }
                    Err(error) => return Err(error),
                }
            }
            if end == span.segment.name.last {
                segment.next_commit()?;
            }
        }
        Ok(())
    }

    fn span_of(&self, version: Version) -> Result<Span> {
        let spans = &self.range_of(version)?.spans;
        let span = spans.get(spans.partition_point(|span| span.last < version));
        span.filter(|span| span.after < version).copied().ok_or_else(|| {
            let message = format!("commit {version} has expired from {}", self.archive.place);
            Error::invalid(codes::MOMENT_UNAVAILABLE, message)
        })
    }

    pub(super) fn chain_at(&mut self, version: Version) -> Result<Chain> {
        let base = self.range_of(version)?.base_of(version).name;
        if base.version == version {
            return Ok(base.chain);
        }
        let mut chain = Chain::default();
        self.each_commit(Version(version.0 - 1), version, &mut |commit, _| {
            chain = commit.chain();
            Ok(true)
        })?;
        Ok(chain)
    }
}

/// The lineage up to the epoch of the commit at `version`.
pub(super) fn lineage_up_to(lineage: &Lineage, version: Version) -> Lineage {
    let last = epoch_at(lineage, version).map(|entry| entry.epoch);
    Lineage(lineage.0.iter().copied().filter(|entry| Some(entry.epoch) <= last).collect())
}
