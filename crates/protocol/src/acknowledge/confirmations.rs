//! What followers have confirmed to the leader in its current epoch.
//!
//! A follower confirms by stating its position, which it has synced. A commit is acknowledged when the leader has
//! synced it too, and enough followers that count have confirmed it.

use std::collections::BTreeMap;

use syncline_base::change::member::{MemberId, NodeView, Roster};
use syncline_base::change::{Chain, Version};

use super::Level;

/// Whether `follower`'s view confirms anything to `leader`, whose chain at the follower's version is `chain`.
pub fn is_confirmation(leader: &NodeView, follower: &NodeView, chain: Option<Chain>) -> bool {
    leader.record.leads
        && follower.is_durable
        && follower.contact.id != leader.contact.id
        && follower.promise_allows(leader)
        && follower.position.epoch == leader.position.epoch
        && follower.lineage.last() == leader.lineage.last()
        && chain == Some(follower.position.chain)
}

/// How many followers `level` waits for.
pub fn needed(level: Level, roster: &Roster) -> usize {
    needed_of(level, roster.followers.len())
}

/// The same among so many `followers`. A level that names other copies never settles for the leader's alone.
pub fn needed_of(level: Level, followers: usize) -> usize {
    match level {
        Level::Memory | Level::Disk => 0,
        Level::Followers(count) => count as usize,
        Level::All => followers.max(1),
        Level::Quorum => followers.div_ceil(2).max(1),
    }
}

/// The level that waits for more among so many `followers`.
pub fn stricter(one: Level, other: Level, followers: usize) -> Level {
    std::cmp::max_by_key(one, other, |level| (needed_of(*level, followers), *level))
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Confirmed {
    pub version: Version,
    /// The last of the leader's beats that the follower had received.
    pub beat: u64,
}

#[derive(Debug, Default)]
pub struct Confirmations(BTreeMap<MemberId, Confirmed>);

impl Confirmations {
    /// Records a view for which [`is_confirmation`] holds. The follower must know that it is listed, or it could not
    /// be promoted on the strength of what it has confirmed.
    pub fn record(&mut self, roster: &Roster, follower: &NodeView, beat: u64) {
        let id = follower.contact.id;
        if roster.lists(id) && follower.record.roster.lists(id) {
            let known = self.0.entry(id).or_default();
            known.version = known.version.max(follower.position.version);
            known.beat = known.beat.max(beat);
        }
    }

    pub fn of(&self, id: MemberId) -> Option<Confirmed> {
        self.0.get(&id).copied()
    }

    /// The names of the followers that count and have confirmed at least `wanted`.
    pub fn names<'a>(
        &self,
        roster: &'a Roster,
        wanted: Confirmed,
    ) -> impl Iterator<Item = &'a str> {
        let has = move |id| {
            self.of(id).is_some_and(|has| has.version >= wanted.version && has.beat >= wanted.beat)
        };
        let counted =
            roster.followers.iter().filter(move |listed| listed.counts && has(listed.contact.id));
        counted.map(|listed| listed.contact.name.as_str())
    }

    /// The last version, up to `limit`, that `count` of the followers that count have confirmed.
    pub fn shared_version(&self, roster: &Roster, count: usize, limit: Version) -> Option<Version> {
        let is_shared = |version: &Version| {
            self.names(roster, Confirmed { version: *version, beat: 0 }).count() >= count
        };
        let confirmed = self.0.values().map(|confirmed| confirmed.version.min(limit));
        confirmed.chain([limit]).filter(is_shared).max()
    }

    pub fn satisfy(&self, level: Level, roster: &Roster, wanted: Confirmed) -> bool {
        self.names(roster, wanted).count() >= needed(level, roster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{TERM_0, node, promising, restarted, retagged, roster, storing, with};

    fn at(version: u64, beat: u64) -> Confirmed {
        Confirmed { version: Version(version), beat }
    }

    #[test]
    fn the_stricter_level_is_the_one_that_waits_for_more() {
        use Level::*;
        for (lower, higher, followers) in [
            (Memory, Disk, 2),
            (Disk, Quorum, 0),
            (Quorum, All, 1),
            (Quorum, All, 2),
            (Followers(1), Quorum, 2),
            (Quorum, Followers(2), 2),
            (Followers(2), Quorum, 6),
            (Followers(2), All, 2),
        ] {
            assert_eq!(stricter(lower, higher, followers), higher);
            assert_eq!(stricter(higher, lower, followers), higher);
        }
    }

    #[test]
    fn only_a_durable_follower_in_the_leaders_epoch_and_history_confirms() {
        let leader = with(&node(0, TERM_0, 9), |it| it.record.leads = true);
        let follower = node(1, TERM_0, 5);
        let chain = Some(follower.position.chain);
        let confirms = |follower: &NodeView| is_confirmation(&leader, follower, chain);
        assert!(confirms(&follower));
        assert!(!confirms(&with(&follower, |it| it.is_durable = false)));
        assert!(!confirms(&node(0, TERM_0, 5)), "the leader itself");
        assert!(!confirms(&promising(&follower, 2, 1)), "sealed for a later term");
        assert!(!confirms(&retagged(&follower)), "another epoch with the same number");
        assert!(!is_confirmation(&node(0, TERM_0, 9), &follower, chain), "it does not lead");
        assert!(!is_confirmation(&leader, &follower, Some(Chain(55))), "another commit");
        assert!(!is_confirmation(&leader, &follower, None), "beyond the leader's log");

        let leader = restarted(&leader, 8);
        let catching_up = with(&follower, |it| it.lineage.clone_from(&leader.lineage));
        assert!(!is_confirmation(&leader, &catching_up, chain), "it only knows of the epoch");
    }

    #[test]
    fn a_quorum_is_a_majority_with_the_leader_but_never_the_leader_alone() {
        let among = |level| [0, 1, 2, 3, 4].map(|followers| needed_of(level, followers));
        assert_eq!(among(Level::Memory), [0; 5]);
        assert_eq!(among(Level::Disk), [0; 5]);
        assert_eq!(among(Level::Followers(2)), [2; 5]);
        assert_eq!(among(Level::Quorum), [1, 1, 1, 2, 2]);
        assert_eq!(among(Level::All), [1, 1, 2, 3, 4]);
        assert_eq!(needed(Level::All, &roster(0, &[1, 2, 3])), 3);
    }

    #[test]
    fn a_follower_must_be_listed_and_know_it() {
        let recorded = |listed: &[u64], known: &[u64]| {
            let mut confirmations = Confirmations::default();
            let follower = storing(&node(1, TERM_0, 5), &roster(0, known));
            confirmations.record(&roster(0, listed), &follower, 3);
            confirmations.of(MemberId(1))
        };
        assert_eq!(recorded(&[1], &[1]), Some(at(5, 3)));
        assert_eq!(recorded(&[1], &[2]), None);
        assert_eq!(recorded(&[2], &[1]), None);
    }

    #[test]
    fn a_late_message_takes_no_confirmation_back() {
        let (roster, mut confirmations) = (roster(0, &[1]), Confirmations::default());
        for (version, beat) in [(5, 3), (4, 2)] {
            confirmations.record(&roster, &storing(&node(1, TERM_0, version), &roster), beat);
        }
        assert_eq!(confirmations.of(MemberId(1)), Some(at(5, 3)));
    }

    #[test]
    fn a_level_needs_followers_that_count_and_have_both_the_version_and_the_beat() {
        let roster = with(&roster(0, &[1, 2, 3, 4]), |it| it.followers[2].counts = false);
        let mut confirmations = Confirmations::default();
        for (id, version, beat) in [(1, 5, 4), (2, 6, 3), (3, 9, 9)] {
            confirmations.record(&roster, &storing(&node(id, TERM_0, version), &roster), beat);
        }
        let names = |wanted| confirmations.names(&roster, wanted).collect::<Vec<_>>();
        assert_eq!(names(at(5, 3)), ["n1", "n2"]);
        assert_eq!(names(at(5, 4)), ["n1"]);
        assert_eq!(names(at(6, 3)), ["n2"]);
        let satisfy = |count| confirmations.satisfy(Level::Followers(count), &roster, at(5, 3));
        assert_eq!([1, 2, 3].map(satisfy), [true, true, false]);
        let shared = |count, limit| confirmations.shared_version(&roster, count, Version(limit));
        let expected = [Some(8), Some(6), Some(5), None].map(|it| it.map(Version));
        assert_eq!([0, 1, 2, 3].map(|count| shared(count, 8)), expected);
        assert_eq!(shared(1, 4), Some(Version(4)));
    }
}
