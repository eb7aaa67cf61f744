//! Which history a backup restores after several writers have stored in it. Pure.
//!
//! A *branch* is an epoch's lineage, up to its last stored commit. The segments alone cannot tell these two cases apart:
//!
//! ```text
//! old leader   ├──────────╌╌┤                    production   ├────────────────►   claimed
//! new leader              ├────────►             staging             ├─────┤
//! ```
//!
//! On the left, a failover has undone the last commits, and the higher epoch wins. On the right, both histories went on,
//! and an operator has to choose. The difference is a `claimed` note:
//!
//! 1. Of the epochs that are not closed, the highest and all claimed or replaced ones *contend*. A contender *stands*
//!    unless another contains its commits. A default restore needs exactly one standing branch.
//! 2. A writer announces its epoch, and lists afterwards. So of two writers, at least one sees the other.
//! 3. Before its first segment, a writer claims the standing branches whose commits it lacks: their writers may be dead.
//! 4. A writer that goes on claims its own epoch when it sees another that is at least as high.
//! 5. A writer that still leads *contests* a recovery that has continued its commits. A branch of that recovery then
//!    does not replace a shorter one from before it. Otherwise an idle production would get staging's commits back.
//! 6. An epoch is *replaced* if another `run` has taken its writer's lease. That successor has a higher epoch. While it has
//!    written nothing, the replaced branch contains it, and stands. Otherwise the replaced branch is *displaced*: it does
//!    not stand, and does not expire until an operator closes it. Release 0.5.0 sees only the claims, and so a conflict.
//!
//! # What is left out
//!
//! A writer that dies before it has seen its rival looks like the old leader on the left. Its branch can be restored by
//! name, but does not stand. Clones of a running process share an epoch, and are not told apart.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use syncline_base::change::member::{recoveries, term_of};
use syncline_base::change::{Lineage, Version};

use super::name::{BranchId, NoteKind, NoteName};

/// The epochs that have each kind of note.
#[derive(Debug, Clone, Default)]
pub(super) struct Notes {
    pub begun: BTreeSet<BranchId>,
    pub claimed: BTreeSet<BranchId>,
    pub closed: BTreeSet<BranchId>,
    pub contested: BTreeSet<BranchId>,
    pub replaced: BTreeSet<BranchId>,
}

impl Notes {
    pub fn of(names: impl IntoIterator<Item = NoteName>) -> Notes {
        let mut notes = Notes::default();
        for NoteName { branch, kind, .. } in names {
            match kind {
                NoteKind::Begun => notes.begun.insert(branch),
                NoteKind::Claimed => notes.claimed.insert(branch),
                NoteKind::Closed => notes.closed.insert(branch),
                NoteKind::Contested => notes.contested.insert(branch),
                NoteKind::Replaced => notes.replaced.insert(branch),
            };
        }
        notes
    }

    /// Whether the notes alone show that the branch `own` is the only one that stands.
    pub fn is_undisputed(&self, own: BranchId) -> bool {
        self.begun.contains(&own)
            && !self.closed.contains(&own)
            && self.claimed.is_subset(&self.closed)
            && !self.begun.iter().any(|other| self.is_rival(*other, own))
    }

    /// Whether a restore of `longer` is as good as one of `branch`.
    fn covers(&self, longer: &Branch, branch: &Branch) -> bool {
        let is_contested = is_recovered_after(longer.id, branch.id)
            && self.contested.iter().any(|id| recoveries(id.epoch) == recoveries(longer.id.epoch));
        longer.contains(branch) && (longer.last == branch.last || !is_contested)
    }

    fn is_rival(&self, other: BranchId, own: BranchId) -> bool {
        other != own && other.epoch >= own.epoch && !self.closed.contains(&other)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BranchState {
    Standing,
    /// It contends, but a standing branch has all its commits.
    Contained,
    /// Its writer has lost its lease, and the successor's branch lacks some of its commits.
    Displaced,
    /// There is a higher epoch, and nobody has claimed this one.
    Superseded,
    Closed,
}

#[derive(Debug, Clone)]
pub struct Branch {
    pub id: BranchId,
    pub last: Version,
    pub state: BranchState,
    /// A lineage that passes through this epoch. Thousands of restarts share one.
    through: Arc<Lineage>,
}

impl Branch {
    /// [`rank`] sets its state.
    pub(super) fn new(id: BranchId, last: Version, through: Arc<Lineage>) -> Branch {
        Branch { id, last, state: BranchState::Superseded, through }
    }

    /// The history of a node at `head`, whether it is stored or not.
    pub fn of_node(lineage: &Lineage, head: Version) -> Branch {
        let entry = lineage.last().expect("a node with commits has an epoch");
        Branch::new(BranchId::of(entry), head, Arc::new(lineage.clone()))
    }

    /// Up to its own epoch. Empty if every segment that records it is damaged.
    pub fn lineage(&self) -> Lineage {
        let own = self.through.0.iter().position(|entry| BranchId::of(entry) == self.id);
        Lineage(own.map_or(Vec::new(), |index| self.through.0[..=index].to_vec()))
    }

    pub fn stands(&self) -> bool {
        self.state == BranchState::Standing
    }

    pub(crate) fn contends(&self) -> bool {
        matches!(
            self.state,
            BranchState::Standing | BranchState::Contained | BranchState::Displaced
        )
    }

    /// The last version that both have in common.
    pub fn fork(&self, other: &Branch) -> Version {
        self.lineage().fork(self.last, &other.lineage(), other.last)
    }

    /// Whether it has every commit of `other`.
    pub fn contains(&self, other: &Branch) -> bool {
        self.fork(other) == other.last
    }
}

/// Sets the state of each branch.
pub(super) fn rank(branches: &mut [Branch], notes: &Notes) {
    let open = branches.iter().filter(|branch| !notes.closed.contains(&branch.id));
    let highest = open.map(|branch| branch.id.epoch).max();

    // Only a branch that is at least as long can contain another. Of equal histories, the higher epoch stands.
    let mut longest_first: Vec<&mut Branch> = branches.iter_mut().collect();
    longest_first.sort_by_key(|branch| std::cmp::Reverse((branch.last, branch.id)));
    let mut standing: Vec<Branch> = Vec::new();
    for branch in longest_first {
        branch.state = if notes.closed.contains(&branch.id) {
            BranchState::Closed
        } else if Some(branch.id.epoch) != highest
            && !notes.claimed.contains(&branch.id)
            && !notes.replaced.contains(&branch.id)
        {
            BranchState::Superseded
        } else if standing.iter().any(|longer| notes.covers(longer, branch)) {
            BranchState::Contained
        } else {
            standing.push(branch.clone());
            BranchState::Standing
        };
    }
    assert_eq!(standing.is_empty(), highest.is_none(), "a branch stands unless all are closed");

    // Only a branch that still stands can displace another. So a successor without commits of its own displaces none.
    let Some(newest) = standing.iter().max_by_key(|branch| branch.id) else { return };
    for branch in branches.iter_mut().filter(|it| it.stands() && it.id.epoch < newest.id.epoch) {
        if notes.replaced.contains(&branch.id) {
            branch.state = if newest.contains(branch) {
                BranchState::Contained
            } else {
                BranchState::Displaced
            };
        }
    }
}

/// The epochs that the writer of `own` has to claim now. `stored` is ranked.
pub(super) fn claims_due(
    own: &Branch,
    stored: &[Branch],
    notes: &Notes,
    failover_may_lose: bool,
) -> Vec<BranchId> {
    let mut claims = Vec::new();
    let epochs = || stored.iter().map(|branch| branch.id);
    if epochs().all(|id| id != own.id) {
        // Once the term has a segment, its failover is over. Whatever stands beside it then has gone on.
        let term = term_of(own.id.epoch);
        let is_lossy_failover = failover_may_lose && epochs().all(|id| term_of(id.epoch) != term);
        for other in stored.iter().filter(|other| other.stands() && !own.contains(other)) {
            let is_undone = is_lossy_failover
                && recoveries(other.id.epoch) == recoveries(own.id.epoch)
                && term_of(other.id.epoch) < term;
            if !is_undone {
                claims.push(other.id);
            }
        }
    }
    // A writer of release 0.3.0 has segments, but no notes.
    let mut known = epochs().chain(notes.begun.iter().copied());
    if known.any(|other| notes.is_rival(other, own.id)) {
        claims.push(own.id);
    }
    claims.retain(|id| !notes.claimed.contains(id) && !notes.closed.contains(id));
    claims
}

/// The epochs that the writer of `own` has to contest if it still leads: one for each recovery that has continued it.
pub(super) fn contests_due(own: &Branch, stored: &[Branch], notes: &Notes) -> Vec<BranchId> {
    let Verdict::Continued(longer) = verdict(own, stored, notes) else { return Vec::new() };
    if notes.closed.contains(&own.id) || notes.replaced.contains(&own.id) {
        return Vec::new();
    }
    // A drill may have started from another drill, which can still write.
    let longer = stored.iter().find(|it| it.id == longer).expect("every other branch is stored");
    let mut epochs: Vec<BranchId> = longer.lineage().0.iter().rev().map(BranchId::of).collect();
    epochs.dedup_by_key(|id| recoveries(id.epoch));
    epochs.retain(|id| is_recovered_after(*id, own.id) && !notes.contested.contains(id));
    epochs
}

/// What a default restore makes of a writer's commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It gives exactly them.
    Alone,
    /// It gives them, and later commits of this other branch.
    Continued(BranchId),
    /// It gives them, and the last commits of the `run` that this writer has replaced.
    Outrun,
    /// It gives this branch of the writer's successor.
    Displaced(BranchId),
    /// It fails, or gives one of these other branches.
    Disputed(Vec<BranchId>),
    /// It leaves them out, because the writer's epoch is closed.
    Closed,
}

/// The ranked branches at the time when all of `own` is stored.
fn with_own(own: &Branch, stored: &[Branch], notes: &Notes) -> Vec<Branch> {
    let mut branches = stored.to_vec();
    match branches.iter_mut().find(|branch| branch.id == own.id) {
        // A second process may back up the same leader, and be ahead.
        Some(branch) => branch.last = branch.last.max(own.last),
        None => branches.push(own.clone()),
    }
    rank(&mut branches, notes);
    branches
}

/// The verdict for the time when all of `own` is stored.
pub(super) fn verdict(own: &Branch, stored: &[Branch], notes: &Notes) -> Verdict {
    let mut branches = with_own(own, stored, notes);
    let is_displaced =
        branches.iter().any(|it| it.id == own.id && it.state == BranchState::Displaced);
    branches.retain(Branch::stands);
    match &branches[..] {
        [only] if only.id == own.id => Verdict::Alone,
        [only] if is_displaced => Verdict::Displaced(only.id),
        [only]
            if only.contains(own) && only.last > own.last && is_predecessor(only, own, notes) =>
        {
            Verdict::Outrun
        }
        [only] if only.contains(own) && only.last > own.last => Verdict::Continued(only.id),
        _ if notes.closed.contains(&own.id) => Verdict::Closed,
        [only] if only.contains(own) => Verdict::Alone,
        all => Verdict::Disputed(all.iter().map(|it| it.id).filter(|id| *id != own.id).collect()),
    }
}

fn is_predecessor(other: &Branch, own: &Branch, notes: &Notes) -> bool {
    notes.replaced.contains(&other.id) && other.id.epoch < own.id.epoch
}

/// The commits of replaced writers that `own` lacks, and that no operator has dismissed.
pub(super) fn displaced_by(own: &Branch, stored: &[Branch], notes: &Notes) -> Vec<LeftOut> {
    let mut branches = with_own(own, stored, notes);
    branches.retain(|it| matches!(it.state, BranchState::Standing | BranchState::Displaced));
    branches.retain(|it| is_predecessor(it, own, notes) && !own.contains(it));
    branches
        .iter()
        .map(|it| LeftOut { branch: it.id, first: own.fork(it).next(), last: it.last })
        .collect()
}

/// Whether a start from the backup lies between the two epochs.
fn is_recovered_after(later: BranchId, earlier: BranchId) -> bool {
    recoveries(later.epoch) > recoveries(earlier.epoch)
}

/// Whether a promotion lies between the two epochs, and no start from the backup.
pub(super) fn is_promoted_after(later: BranchId, earlier: BranchId) -> bool {
    term_of(later.epoch) > term_of(earlier.epoch) && !is_recovered_after(later, earlier)
}

/// Whether `successor` has left `former` by a promotion or a recovery. If a mere restart lacks commits, the node was
/// restored or cloned, and nobody has decided to give them up.
pub(super) fn has_replaced(successor: &Branch, former: &Branch) -> bool {
    let later = successor.lineage().0;
    let earlier = former.lineage().0;
    let shared = later.iter().zip(&earlier).take_while(|(one, other)| one == other).count();
    shared > 0 && later.get(shared).is_some_and(|it| term_of(it.epoch) > term_of(former.id.epoch))
}

/// Commits of one epoch that a restore of another branch lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeftOut {
    pub branch: BranchId,
    pub first: Version,
    pub last: Version,
}

/// Each stored commit that `chosen` lacks, under the epoch that wrote it.
pub(super) fn left_out(chosen: &Branch, stored: &[Branch]) -> Vec<LeftOut> {
    let mut left_out = Vec::new();
    for other in stored {
        let begins = other.lineage().last().map_or(Version(0), |entry| entry.first);
        let first = chosen.fork(other).next().max(begins);
        if first <= other.last {
            left_out.push(LeftOut { branch: other.id, first, last: other.last });
        }
    }
    left_out
}
