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

    pub fn satisfy(&self, level: Level, roster: &Roster, wanted: Confirmed) -> bool {
        self.names(roster, wanted).count() >= needed(level, roster)
    }
}
