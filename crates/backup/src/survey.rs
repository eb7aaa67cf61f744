//! All branches of a backup as one listing shows them, and the choice of one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use syncline_base::change::member::MemberId;
use syncline_base::change::{Epoch, Lineage, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::archive::{Archive, Contents};
use super::history::Listing;
use super::name::{BranchId, DatabaseId, NoteKind, NoteName};
use super::notes::Begun;
use super::segment::SegmentReader;
use super::standing::{
    Branch, BranchState, LeftOut, Notes, has_replaced, is_promoted_after, left_out, rank,
};

pub struct Survey {
    pub archive: Archive,
    pub database: DatabaseId,
    pub listing: Listing,
    /// Lowest epoch first.
    pub branches: Vec<Branch>,
}

impl Survey {
    /// Fails if the location holds no backup.
    pub fn load(archive: Archive) -> Result<Survey> {
        Survey::unless_empty(archive.clone())?.ok_or_else(|| {
            no_backup(&archive).hint(
                "check the backup location; `syncline status` at the leader shows where its backup goes",
            )
        })
    }

    /// None if the location has no trace of a backup, and none below it.
    pub fn unless_empty(archive: Archive) -> Result<Option<Survey>> {
        match Survey::list(&archive)? {
            // A running backup may have merged the segments of a branch since the listing.
            Some(survey) if survey.standing().any(|it| it.lineage().0.is_empty()) => {
                Survey::list(&archive)
            }
            survey => Ok(survey),
        }
    }

    fn list(archive: &Archive) -> Result<Option<Survey>> {
        let Contents { database, listing, nested, .. } = archive.contents()?;
        // Notes may be all that is left of a backup, so they must not pass for an empty location.
        if let Some(database) = database.or(listing.notes.first().map(|note| note.name.database)) {
            let branches = read_branches(archive, &listing, &[])?;
            return Ok(Some(Survey { archive: archive.clone(), database, listing, branches }));
        }
        if nested.is_empty() {
            return Ok(None);
        }
        let nested: Vec<String> = nested.into_iter().map(|it| format!("/{it}")).collect();
        let hint = format!("there are backups below it: append {}", nested.join(" or "));
        Err(no_backup(archive).hint(hint))
    }

    pub fn standing(&self) -> impl Iterator<Item = &Branch> {
        self.branches.iter().filter(|branch| branch.stands())
    }

    /// The branch with this id, or else the only one that stands.
    pub fn choose(&self, id: Option<BranchId>) -> Result<&Branch> {
        let place = &self.archive.place;
        if let Some(id) = id {
            return self.branches.iter().find(|branch| branch.id == id).ok_or_else(|| {
                Error::invalid(codes::MOMENT_UNAVAILABLE, format!("{place} has no branch {id}"))
                    .hint("`syncline backup list` shows its branches")
            });
        }
        let message = match self.standing().collect::<Vec<_>>()[..] {
            [only] => return Ok(only),
            [] if self.branches.is_empty() => return Err(self.lacks_snapshot()),
            [] => format!("every branch of {place} is closed"),
            ref several => {
                let describe = |it: &&Branch| format!("{} up to version {}", it.id, it.last);
                let names: Vec<String> = several.iter().map(describe).collect();
                format!("{place} has conflicting branches: {}", names.join(", and "))
            }
        };
        Err(Error::diverged(codes::BACKUP_BRANCHED, message).hint(
            "`syncline backup list` shows who wrote each; restore one with --branch, or choose one \
             for good with `syncline backup keep LOCATION BRANCH`",
        ))
    }

    pub fn lacks_snapshot(&self) -> Error {
        let message = format!(
            "{} lacks a snapshot, or the segment that records which snapshots are valid",
            self.archive.place
        );
        Error::invalid(codes::BACKUP_EMPTY, message).hint(
            "a first snapshot takes a while; if objects were removed, restart the leader or its \
             `backup --follow`, which stores them again; for an idle placed database, send it a request",
        )
    }

    /// Whether `other` has a segment of the highest epoch here. It is then this location, or a copy. Needs no key.
    pub fn is_also_in(&self, other: &Archive) -> Result<bool> {
        let highest = self.branches.last().map(|branch| branch.id);
        Ok(other.contents()?.listing.segments.iter().any(|it| Some(it.name.branch()) == highest))
    }

    /// Empty if damage hides the lineage of `chosen`.
    pub fn left_out(&self, chosen: &Branch) -> Vec<LeftOut> {
        if chosen.lineage().0.is_empty() {
            return Vec::new();
        }
        left_out(chosen, &self.branches)
    }

    /// The highest epoch that any object names, even a closed one.
    pub fn highest_epoch(&self) -> Epoch {
        let noted = self.listing.notes.iter().map(|note| note.name.branch.epoch);
        noted.chain(self.branches.iter().map(|branch| branch.id.epoch)).max().unwrap_or_default()
    }

    /// The announced epochs that are not closed, highest first.
    pub fn announced(&self) -> Vec<BranchId> {
        let Notes { begun, closed, .. } = notes_of(&self.listing);
        begun.into_iter().rev().filter(|id| !closed.contains(id)).collect()
    }

    /// None if the note is missing or damaged. No restore depends on it.
    pub fn begun(&self, branch: BranchId) -> Result<Option<Begun>> {
        match self.archive.read_begun(&self.note(branch, NoteKind::Begun)) {
            Err(error) if error.kind() == Kind::Corrupt => Ok(None),
            read => read.map(Some),
        }
    }

    pub fn is_claimed(&self, branch: BranchId) -> bool {
        let claim = self.note(branch, NoteKind::Claimed);
        self.listing.notes.iter().any(|note| note.name == claim)
    }

    /// The epochs whose writers have lost their leases to another `run`.
    pub fn replaced(&self) -> BTreeSet<BranchId> {
        notes_of(&self.listing).replaced
    }

    pub fn mark_replaced(&self, branch: BranchId) -> Result<()> {
        self.archive.put_note(self.note(branch, NoteKind::Replaced))
    }

    /// The newest branch that continues all of `branch` through restarts of its writer and promotions alone.
    pub fn own_continuation(&self, branch: &Branch) -> Result<Option<BranchId>> {
        let mut writers = BTreeMap::from([(branch.id, self.begun(branch.id)?)]);
        let is_stored = |id: &BranchId| self.branches.binary_search_by_key(id, |it| it.id).is_ok();
        for later in self.branches.iter().filter(|it| it.id > branch.id && it.contains(branch)) {
            let parent = later.lineage().0.iter().rev().skip(1).map(BranchId::of).find(is_stored);
            let Some((parent, earlier)) = parent.and_then(|id| writers.get_key_value(&id)) else {
                continue;
            };
            let writer = self.begun(later.id)?;
            let is_restart = writer
                .as_ref()
                .zip(earlier.as_ref())
                .is_some_and(|(one, other)| one.has_same_writer(other));
            if is_restart || is_promoted_after(later.id, *parent) {
                writers.insert(later.id, writer);
            }
        }
        Ok(writers.into_keys().next_back().filter(|id| *id != branch.id))
    }

    /// The branches that [`keep`](Self::keep) would close.
    pub fn open_except(&self, kept: BranchId) -> impl Iterator<Item = &Branch> {
        self.branches.iter().filter(move |it| it.id != kept && it.state != BranchState::Closed)
    }

    /// Closes every other branch. If it is interrupted, no other branch comes to stand in place of the kept one.
    pub fn keep(&self, kept: &Branch) -> Result<()> {
        if !kept.contends() {
            self.archive.put_note(self.note(kept.id, NoteKind::Claimed))?;
        }
        if kept.state == BranchState::Closed {
            self.archive.objects.delete(&self.note(kept.id, NoteKind::Closed).to_string())?;
        }
        for other in self.open_except(kept.id) {
            self.archive.put_note(self.note(other.id, NoteKind::Closed))?;
        }
        Ok(())
    }

    /// Closes the branch of a replaced writer, if its successor has every commit up to `answered`.
    pub fn close_unless_answered(&self, own: &Branch, answered: Version) -> Result<()> {
        let successor = self.choose(None)?;
        let is_left_behind = |it: &Branch| it.id == own.id && !successor.contains(it);
        if successor.id.epoch > own.id.epoch
            && successor.fork(own) >= answered
            && self.open_except(successor.id).any(is_left_behind)
        {
            self.archive.put_note(self.note(own.id, NoteKind::Closed))?;
        }
        Ok(())
    }

    fn note(&self, branch: BranchId, kind: NoteKind) -> NoteName {
        NoteName { database: self.database, branch, kind }
    }
}

impl Archive {
    /// Closes the claimed branches that `member` wrote before it came to follow the epoch `followed`. Returns false if
    /// the backup does not have that epoch yet: until then, they may be the best that it has.
    pub fn close_replaced(
        &self,
        database: DatabaseId,
        member: MemberId,
        followed: BranchId,
    ) -> Result<bool> {
        let notes = Notes::of(self.list_notes(database)?);
        if notes.claimed.is_subset(&notes.closed) {
            return Ok(notes.begun.contains(&followed));
        }
        let survey = Survey::load(self.clone())?;
        let contenders = || survey.branches.iter().filter(|branch| branch.contends());
        let Some(successor) = contenders().find(|it| it.id == followed) else { return Ok(false) };
        for former in contenders().filter(|it| has_replaced(successor, it)) {
            if survey.begun(former.id)?.is_some_and(|begun| begun.member == member) {
                self.put_note(survey.note(former.id, NoteKind::Closed))?;
            }
        }
        Ok(true)
    }
}

fn no_backup(archive: &Archive) -> Error {
    Error::invalid(codes::BACKUP_EMPTY, format!("{} holds no backup", archive.place))
}

pub(super) fn notes_of(listing: &Listing) -> Notes {
    Notes::of(listing.notes.iter().map(|note| note.name))
}

/// One ranked branch for each epoch that has a segment, lowest first. It reads a segment only of an epoch that is neither
/// in a `known` lineage nor in that of a higher epoch.
pub(super) fn read_branches(
    archive: &Archive,
    listing: &Listing,
    known: &[Lineage],
) -> Result<Vec<Branch>> {
    let mut ends: BTreeMap<BranchId, Version> = BTreeMap::new();
    for segment in &listing.segments {
        let end = ends.entry(segment.name.branch()).or_default();
        *end = segment.name.last.max(*end);
    }
    for snapshot in &listing.snapshots {
        if let Some(end) = ends.get_mut(&snapshot.name.branch()) {
            *end = snapshot.name.version.max(*end);
        }
    }

    let by_epoch = |lineage: Lineage| -> Vec<(BranchId, Arc<Lineage>)> {
        let lineage = Arc::new(lineage);
        lineage.0.iter().map(|entry| (BranchId::of(entry), lineage.clone())).collect()
    };
    let mut lineages: BTreeMap<_, _> = known.iter().cloned().flat_map(by_epoch).collect();
    let mut branches = Vec::new();
    for (id, last) in ends.into_iter().rev() {
        if !lineages.contains_key(&id) {
            match read_lineage(archive, listing, id) {
                // Damage in one branch must not block the others.
                Err(error) if error.kind() == Kind::Corrupt => {}
                read => lineages.extend(by_epoch(read?)),
            }
        }
        branches.push(Branch::new(id, last, lineages.get(&id).cloned().unwrap_or_default()));
    }
    branches.reverse();
    rank(&mut branches, &notes_of(listing));
    Ok(branches)
}

/// The lineage of a stored epoch, from the smallest of its segments that is whole.
pub(super) fn read_lineage(archive: &Archive, listing: &Listing, id: BranchId) -> Result<Lineage> {
    let mut segments: Vec<_> =
        listing.segments.iter().filter(|it| it.name.branch() == id).collect();
    segments.sort_by_key(|segment| segment.bytes);
    let mut first_error = None;
    for segment in segments {
        let read = SegmentReader::open(archive, segment.name).and_then(|mut segment| {
            while segment.next_commit()?.is_some() {}
            Ok(segment.lineage)
        });
        match read {
            Err(error) if error.kind() == Kind::Corrupt => first_error.get_or_insert(error),
            read => return read,
        };
    }
    Err(first_error.expect("a stored epoch has a segment"))
}
