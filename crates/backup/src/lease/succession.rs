//! How a `run` takes the lease of another, and how that one finds out.
//!
//! The successor leaves two objects, which outlast its own lease. A *mark* beside the old lease tells the old `run` to end
//! its command. A `replaced` note on the old epoch tells every later restore [which branch to follow](crate::standing).

use std::cmp::Reverse;
use std::collections::HashMap;

use syncline_base::change::Timestamp;
use syncline_base::error::Result;

use super::note::{LeaseNote, is_mark, lifetime, mark_of};
use crate::archive::Archive;
use crate::name::{BranchId, NoteKind};
use crate::objects::Listed;
use crate::survey::Survey;

/// Where deletes are refused, old leases pile up. Earlier starts have dealt with all but the newest.
const MAX_LEASES_READ: usize = 4;
/// The epoch of a lease is among the last that were announced.
const MAX_NOTES_READ: usize = 8;
/// A killed `run` never reads its mark, so old marks are deleted.
const MAX_MARKS: usize = 32;

/// Takes over the leases in `others`, and deletes them. Returns whether one of them may still have a holder.
///
/// `is_own` recognizes the last lease of this data directory, whose holder is known to be gone.
pub(super) fn take_over(
    archive: &Archive,
    own: &LeaseNote,
    others: &[Listed],
    is_own: impl Fn(&str, &LeaseNote) -> bool,
) -> Result<bool> {
    let (mut marks, mut leases): (Vec<_>, Vec<_>) = others.iter().partition(|it| is_mark(&it.name));
    marks.sort_by_key(|it| Reverse(it.modified));
    leases.sort_by_key(|it| Reverse(it.modified));

    let mut has_predecessor = false;
    for lease in leases.iter().take(MAX_LEASES_READ) {
        let Some(note) = archive.read_lease(&lease.name)? else { continue };
        if note.is_released || is_own(&lease.name, &note) {
            continue;
        }
        has_predecessor = true;
        archive.put_lease(&mark_of(&lease.name), own)?;
        // The start reports a location that holds something else.
        if let Some(survey) = Survey::unless_empty(archive.clone())?
            // A conflict that is older than this takeover still needs a decision.
            && survey.standing().count() <= 1
            && let Some(epoch) = epoch_of(&survey, lease, &note)?
        {
            survey.mark_replaced(epoch)?;
        }
    }

    // The leases go last, so that the next start repeats a takeover that has failed. The store may refuse deletes.
    let mut outdated = leases.iter().chain(marks.iter().skip(MAX_MARKS));
    let _ = outdated.try_for_each(|it| archive.objects.delete(&it.name));
    Ok(has_predecessor)
}

/// The last epoch that the holder of `lease` has announced.
fn epoch_of(survey: &Survey, lease: &Listed, note: &LeaseNote) -> Result<Option<BranchId>> {
    let mut announced = survey.listing.notes.clone();
    announced.retain(|it| it.name.kind == NoteKind::Begun);
    announced.sort_by_key(|it| Reverse((it.modified, it.name.branch)));
    for it in announced.iter().take(MAX_NOTES_READ) {
        let Some(begun) = survey.begun(it.name.branch)? else { continue };
        let is_holders = match begun.lease {
            Some(name) => name == lease.name,
            // Release 0.5.0 does not name its lease, so its epoch is the last one from the time of that lease.
            None => note.is_blind.is_none() && it.modified.since(lease.modified) < lifetime(),
        };
        if is_holders {
            return Ok(Some(it.name.branch));
        }
    }
    Ok(None)
}

/// Looks for the successor of one lease.
pub(super) struct Lookout {
    archive: Archive,
    own: String,
    /// When each lease was last seen to be stored. None until the location has been listed.
    known: Option<HashMap<String, Timestamp>>,
}

impl Lookout {
    /// `listed` is what the holder saw when it took the lease `own`.
    pub fn new(archive: &Archive, own: &str, listed: Option<&[Listed]>) -> Lookout {
        let known = listed.map(|all| all.iter().map(|it| (it.name.clone(), it.modified)).collect());
        Lookout { archive: archive.clone(), own: own.into(), known }
    }

    /// Returns the successor's lease. Only an object that it has stored counts, never one that is missing.
    pub fn look(&mut self, is_held: bool) -> Result<Option<LeaseNote>> {
        let listed = self.archive.list_leases()?;
        let is_marked = |lease: &str| {
            let mark = mark_of(lease);
            listed.iter().any(|it| it.name == mark)
        };
        // A `run` with another key leaves a mark that cannot be read, and does not start.
        if is_marked(&self.own)
            && let Some(successor) = self.archive.read_lease(&mark_of(&self.own))?
            && successor.counter > 0
        {
            return Ok(Some(successor));
        }

        // A successor leaves no mark if it has not seen this lease, or is of release 0.5.0. Then its renewals show it.
        let is_first_look = self.known.is_none();
        let known = self.known.get_or_insert_default();
        for other in listed.iter().filter(|it| it.name != self.own && !is_mark(&it.name)) {
            let has_changed = !is_first_look && known.get(&other.name) != Some(&other.modified);
            if has_changed
                && !is_held
                && !is_marked(&other.name)
                && let Some(note) = self.archive.read_lease(&other.name)?
                && note.is_renewed_by_holder()
            {
                return Ok(Some(note));
            }
            known.insert(other.name.clone(), other.modified);
        }
        Ok(None)
    }
}
