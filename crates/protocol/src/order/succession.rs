//! Whose history a node follows.
//!
//! A follower never undoes a commit because its source lacks it: a shorter log is behind, not different. It undoes
//! only what conflicts with a later epoch.

use syncline_base::change::LineageEntry;
use syncline_base::change::member::{NodeView, rank, recoveries};

/// What a node makes of another node's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Succession {
    /// It is at least as far. Own commits that conflict with it are undone and held.
    Follow,
    /// It has not got as far yet.
    Behind,
    /// This node is sealed for a promotion that the other has not reached.
    Sealed,
    /// It lacks commits that its own leader once had on disk, or that came after the backup from which it started.
    Restored,
    /// Neither history contains the other's promotion. An operator decides.
    Split,
    /// It is another database.
    Unrelated,
}

pub fn judge(mine: &NodeView, theirs: &NodeView) -> Succession {
    if theirs.lineage.0.is_empty() {
        return Succession::Behind;
    }
    if mine.lineage.0.first() != theirs.lineage.0.first() {
        let may_take = mine.lineage.0.is_empty() || (mine.is_empty() && !theirs.is_empty());
        return if may_take { Succession::Follow } else { Succession::Unrelated };
    }
    // A failover undoes only what was never acknowledged. A backup may lack anything.
    if was_recovered_since(mine, theirs) && mine.fork_with(theirs) < mine.position.version {
        return Succession::Restored;
    }
    let descends = |later: &NodeView, earlier: &NodeView| {
        later.promotion_of(earlier.term()) == earlier.promotion()
    };
    let was_promised = mine.promised().is_some_and(|promised| {
        promised.term > mine.term() && theirs.promotion_of(promised.term) == Some(promised)
    });
    // A manager orders all epochs, also those that were tried and left out of the history.
    let is_ordered = was_promised || theirs.record.roster.granted.is_some();
    let is_ordered = is_ordered || was_recovered_since(mine, theirs);
    if !descends(theirs, mine) && !descends(mine, theirs) && !is_ordered {
        Succession::Split
    } else if !mine.promise_allows(theirs) {
        Succession::Sealed
    } else if shows_restore(mine, theirs) {
        Succession::Restored
    } else if rank(theirs.position) < rank(mine.position) {
        Succession::Behind
    } else {
        Succession::Follow
    }
}

/// Whether the history of `other` was started from a backup, after the epoch of `node`.
fn was_recovered_since(node: &NodeView, other: &NodeView) -> bool {
    node.lineage.0.first() == other.lineage.0.first()
        && recoveries(other.position.epoch) > recoveries(node.position.epoch)
}

/// Whether the `witness` has commits that the leader of `other` has lost from its disk. Within one term all epochs
/// have the same leader, and a crash takes only what that leader had not synced.
pub(crate) fn shows_restore(witness: &NodeView, other: &NodeView) -> bool {
    let went_on = other.record.leads || rank(other.position) >= rank(witness.position);
    let vouched = witness.record.vouched.min(witness.position.version);
    went_on && witness.promotion() == other.promotion() && witness.fork_with(other) < vouched
}

/// Why a leader must stop leading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deposed {
    /// Another node was promoted.
    Superseded,
    /// Its copy was restored or wiped.
    LostCommits,
}

/// What a leader concludes from another node's view. `leader` must be read after `other` has arrived.
pub fn deposed_by(leader: &NodeView, other: &NodeView) -> Option<Deposed> {
    let follows = judge(leader, other) == Succession::Follow;
    let was_wiped = follows && leader.lineage.0.first() != other.lineage.0.first();
    if was_wiped || shows_restore(other, leader) {
        return Some(Deposed::LostCommits);
    }
    let is_superseded =
        (follows && other.term() > leader.term()) || was_recovered_since(leader, other);
    is_superseded.then_some(Deposed::Superseded)
}

/// Whether `leader` has begun a database that never had followers, while `other` has a different, replicated one.
///
/// On a new disk, clients may write before any former follower reaches the leader. If none of those writes was
/// acknowledged, which the caller must check, the leader's copy counts as empty.
pub fn looks_wiped(leader: &NodeView, other: &NodeView) -> bool {
    let is_unrelated = leader.lineage.0.first() != other.lineage.0.first();
    let roster = &leader.record.roster;
    let never_had_followers = roster.followers.is_empty() && roster.serial <= 1;
    let was_replicated = other.term() > 0 || !other.record.roster.followers.is_empty();
    is_unrelated && never_had_followers && was_replicated && !other.is_empty()
}

/// Like [`judge`], but a wiped leader returns to the database that it once led, whatever it has written since.
/// `rejoins` is the first epoch of that database.
pub fn judge_rejoining(
    me: &NodeView,
    source: &NodeView,
    rejoins: Option<LineageEntry>,
) -> Succession {
    let is_rejoining = rejoins.is_some_and(|origin| source.lineage.0.first() == Some(&origin));
    match judge(me, source) {
        Succession::Unrelated if is_rejoining => Succession::Follow,
        verdict => verdict,
    }
}
