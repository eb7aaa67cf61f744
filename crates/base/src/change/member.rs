//! What nodes with disks of their own know and say about each other.
//!
//! Epochs are compared by promotions first and by starts second, so a leader that restarts never outranks a
//! promotion. One number carries both: epoch 2,000,003 is the third restart after the second promotion, or *term* 2.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Digest, Epoch, Lineage, Position, Tag, Version};

pub const EPOCHS_PER_TERM: u64 = 1_000_000;

pub fn term_of(epoch: Epoch) -> u64 {
    epoch.0 / EPOCHS_PER_TERM
}

/// A database that starts from a backup skips to the next multiple of this. So it outranks the epochs that the backup
/// never saw, and a copy that returns can tell what has happened.
const EPOCHS_PER_RECOVERY: u64 = 1_000_000 * EPOCHS_PER_TERM;

/// How often the history up to this epoch was started from a backup.
pub fn recoveries(epoch: Epoch) -> u64 {
    epoch.0 / EPOCHS_PER_RECOVERY
}

/// The first epoch after a start from a backup whose highest epoch is `last`.
pub fn epoch_after_recovery(last: Epoch) -> Epoch {
    Epoch((recoveries(last) + 1) * EPOCHS_PER_RECOVERY)
}

/// Orders positions: the later epoch wins, not the longer log. A copy is in an epoch once it has every commit before
/// that epoch's first, so an epoch counts even if nothing was written in it.
pub fn rank(position: Position) -> (Epoch, Version) {
    (position.epoch, position.version)
}

/// A member is a data directory, never a name: a wiped, copied or restored directory gets a new id.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct MemberId(pub u64);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Contact {
    pub id: MemberId,
    pub name: String,
    pub url: String,
}

/// A term with the tag of its first epoch. Two operators can promote to the same term, but never with the same tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Promotion {
    pub term: u64,
    pub tag: Tag,
}

/// A stretch of a cluster's epochs in which no loss was accepted. Each has all writes that the earlier ones acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lossless {
    /// The term of the first epoch.
    pub since: u64,
    /// The last epoch, which is complete.
    pub through: Promotion,
}

/// A sealed node's word to a candidate: it follows and confirms nothing older than this promotion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    pub promotion: Promotion,
    pub candidate: Contact,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFollower {
    pub contact: Contact,
    /// False while it is joining: a promotion asks it, but its confirmations acknowledge nothing yet.
    pub counts: bool,
}

/// The list of followers. The leader syncs each new one before it uses or ships it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Roster {
    pub epoch: Epoch,
    /// Counts the changes.
    pub serial: u64,
    /// The roster's place in the log: a follower stores it only when it has this version.
    pub since: Version,
    pub leader: Contact,
    pub followers: Vec<ListedFollower>,
    /// The leader's acknowledge level, for a successor that has none configured.
    pub acknowledge: String,
    /// Whether the leader waits for a follower before it says "done".
    pub is_synchronous: bool,
    /// Set if a cluster's manager granted the epoch: how many followers confirm a write. Such a roster never changes.
    pub granted: Option<usize>,
}

/// What a node keeps beside its copy. It syncs every change, except a rise of `vouched`, before it speaks of it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeRecord {
    pub leads: bool,
    /// The last one binds. Earlier ones are kept while their candidates may have succeeded unseen.
    pub promises: Vec<Promise>,
    pub roster: Roster,
    /// The leader had this copy's commits up to here on its disk. It can lack them only after a restore.
    pub vouched: Version,
}

/// What a node says about itself in every message.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct NodeView {
    pub contact: Contact,
    pub position: Position,
    pub lineage: Lineage,
    pub record: NodeRecord,
    /// Whether the node takes part in promotions, and syncs its commits to a disk of its own.
    pub is_durable: bool,
}

/// How far a history is acknowledged. The epoch and its tag name the history, as a chain hash would.
///
/// The default names none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Acknowledged {
    pub epoch: Epoch,
    pub tag: Tag,
    pub version: Version,
}

impl Acknowledged {
    /// The last acknowledged version of a copy at `head`. None if its lineage lacks this epoch.
    pub fn end_in(self, lineage: &Lineage, head: Version) -> Option<Version> {
        let place =
            lineage.0.iter().rposition(|it| (it.epoch, it.tag) == (self.epoch, self.tag))?;
        let next = lineage.0.get(place + 1);
        let end_of_epoch = next.map_or(head, |next| Version(next.first.0.saturating_sub(1)));
        Some(self.version.min(end_of_epoch).min(head))
    }
}

impl Roster {
    /// Orders rosters.
    pub fn stamp(&self) -> (Epoch, u64) {
        (self.epoch, self.serial)
    }

    pub fn lists(&self, id: MemberId) -> bool {
        self.followers.iter().any(|follower| follower.contact.id == id)
    }

    pub fn counts(&self, id: MemberId) -> bool {
        self.followers.iter().any(|follower| follower.contact.id == id && follower.counts)
    }
}

impl NodeView {
    pub fn term(&self) -> u64 {
        term_of(self.position.epoch)
    }

    /// The promotion that began `term` in this copy's history. Term 0 begins with the database.
    pub fn promotion_of(&self, term: u64) -> Option<Promotion> {
        let first = self.lineage.0.iter().find(|entry| term_of(entry.epoch) == term)?;
        Some(Promotion { term, tag: first.tag })
    }

    pub fn promotion(&self) -> Option<Promotion> {
        self.promotion_of(self.term())
    }

    pub fn promised(&self) -> Option<Promotion> {
        self.record.promises.last().map(|promise| promise.promotion)
    }

    /// Whether this node's promise allows it to follow, and to confirm for, a node with the history of `other`.
    pub fn promise_allows(&self, other: &NodeView) -> bool {
        self.promised().is_none_or(|promised| {
            other.term() > promised.term || other.promotion() == Some(promised)
        })
    }

    /// The last version that both copies can have in common.
    pub fn fork_with(&self, other: &NodeView) -> Version {
        self.lineage.fork(self.position.version, &other.lineage, other.position.version)
    }

    pub fn is_empty(&self) -> bool {
        self.position.version == Version(0) && self.position.digest == Digest(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::LineageEntry;

    #[test]
    fn an_acknowledged_position_counts_only_as_far_as_a_copy_has_its_history() {
        let entry =
            |epoch, first| LineageEntry { epoch: Epoch(epoch), tag: Tag(7), first: Version(first) };
        let lineage = Lineage(vec![entry(1, 1), entry(3, 11)]);
        let end = |epoch, tag, version| {
            let acknowledged =
                Acknowledged { epoch: Epoch(epoch), tag: Tag(tag), version: Version(version) };
            acknowledged.end_in(&lineage, Version(20)).map(|end| end.0)
        };
        assert_eq!([end(3, 7, 15), end(3, 7, 25)], [Some(15), Some(20)]);
        assert_eq!([end(1, 7, 5), end(1, 7, 15)], [Some(5), Some(10)]);
        assert_eq!([end(2, 7, 15), end(3, 8, 15)], [None, None]);
    }
}
