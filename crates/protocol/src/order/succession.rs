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

#[cfg(test)]
mod tests {
    use super::Succession::*;
    use super::*;
    use crate::tests::{TERM_0, TERM_1, TERM_2, Terms, node, promising, restarted, retagged, with};
    use syncline_base::change::Version;

    /// Started from a backup that ended at version 5.
    const RECOVERED: Terms = &[(0, 1), (1_000_000, 6)];

    fn leader(version: u64) -> NodeView {
        with(&node(0, TERM_0, version), |it| it.record.leads = true)
    }

    /// A follower at version 7, whose leader has said that it has synced up to `vouched`.
    fn witness(vouched: u64) -> NodeView {
        with(&node(1, TERM_0, 7), |it| it.record.vouched = Version(vouched))
    }

    fn stranger(version: u64) -> NodeView {
        retagged(&node(2, TERM_0, version))
    }

    #[test]
    fn a_node_follows_a_later_epoch_or_a_log_that_is_at_least_as_long() {
        let mine = node(1, TERM_0, 7);
        let verdict = |version| judge(&mine, &leader(version));
        assert_eq!([6, 7, 8].map(verdict), [Behind, Follow, Follow]);
        assert_eq!(judge(&mine, &node(0, TERM_1, 5)), Follow);
        assert_eq!(judge(&node(1, TERM_1, 5), &leader(9)), Behind);
        assert_eq!(judge(&mine, &node(0, &[], 0)), Behind);
    }

    #[test]
    fn only_an_empty_copy_takes_another_database() {
        assert_eq!(judge(&node(1, &[], 0), &stranger(0)), Follow);
        assert_eq!(judge(&node(1, TERM_0, 0), &stranger(5)), Follow);
        assert_eq!(judge(&node(1, TERM_0, 0), &stranger(0)), Unrelated);
        assert_eq!(judge(&node(1, TERM_0, 1), &stranger(5)), Unrelated);
    }

    #[test]
    fn a_sealed_node_follows_only_the_promised_promotion_or_a_later_term() {
        let sealed = promising(&node(1, TERM_0, 5), 2, 1);
        assert_eq!(judge(&sealed, &leader(9)), Sealed);
        assert_eq!(judge(&sealed, &retagged(&node(3, TERM_1, 9))), Sealed);
        assert_eq!(judge(&sealed, &node(2, TERM_1, 9)), Follow);
        assert_eq!(judge(&sealed, &node(3, TERM_2, 9)), Follow);
    }

    #[test]
    fn separate_promotions_are_split_unless_a_later_promise_or_a_manager_orders_them() {
        let (mine, theirs) = (retagged(&node(1, TERM_1, 7)), node(2, TERM_2, 9));
        assert_eq!(judge(&mine, &theirs), Split);
        let promised = |term| judge(&promising(&mine, 2, term), &theirs);
        assert_eq!([1, 2, 3].map(promised), [Split, Follow, Split]);
        assert_eq!(judge(&mine, &with(&theirs, |it| it.record.roster.granted = Some(1))), Follow);
    }

    #[test]
    fn a_copy_follows_a_start_from_a_backup_only_if_it_loses_nothing() {
        let verdict = |terms, version| judge(&node(1, terms, version), &node(0, RECOVERED, 9));
        assert_eq!([4, 5, 6].map(|version| verdict(TERM_0, version)), [Follow, Follow, Restored]);
        assert_eq!(verdict(TERM_1, 5), Follow, "the backup never saw this promotion");
        assert_eq!(verdict(RECOVERED, 10), Behind);
    }

    #[test]
    fn a_leader_that_lacks_what_it_had_synced_was_restored() {
        let verdict = |other: NodeView| judge(&witness(5), &other);
        assert_eq!([4, 5].map(leader).map(verdict), [Restored, Behind]);
        assert_eq!(verdict(node(2, TERM_0, 4)), Behind, "a follower may lag");
        assert_eq!(verdict(restarted(&node(2, TERM_0, 9), 5)), Restored);
        assert_eq!(verdict(restarted(&node(2, TERM_0, 9), 6)), Follow, "a crash");
        assert_eq!(verdict(node(2, &[(0, 1), (1, 5)], 9)), Follow, "a failover");
        assert_eq!(judge(&witness(9), &leader(7)), Follow, "the witness has no more itself");
    }

    #[test]
    fn a_leader_is_deposed_by_a_later_term_of_its_database_or_by_commits_that_it_has_lost() {
        let (superseded, lost) = (Some(Deposed::Superseded), Some(Deposed::LostCommits));
        for (version, other, expected) in [
            (6, node(1, TERM_0, 6), None),
            (6, witness(6), None),
            (6, witness(7), lost),
            (6, node(1, TERM_1, 5), superseded),
            (6, node(1, RECOVERED, 5), superseded),
            (6, node(2, &[(1, 1)], 9), None),
            (6, node(2, &[(1_000_000, 1)], 9), None),
            (0, stranger(0), None),
            (0, stranger(5), lost),
        ] {
            assert_eq!(deposed_by(&leader(version), &other), expected, "{version}, {other:?}");
        }
    }

    #[test]
    fn a_wiped_leader_rejoins_only_the_database_that_it_once_led() {
        let origin = |node: NodeView| node.lineage.0.first().copied();
        let verdict = |rejoins| judge_rejoining(&leader(2), &stranger(5), rejoins);
        assert_eq!(verdict(origin(stranger(5))), Follow);
        assert_eq!([None, origin(leader(2))].map(verdict), [Unrelated; 2]);
        assert_eq!(judge_rejoining(&stranger(6), &stranger(5), origin(stranger(5))), Behind);
    }
}
