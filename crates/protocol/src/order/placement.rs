//! Where a database that was created at run time should be, and whether it still exists.
//!
//! A placement is a wish, and an epoch is a fact. Changing a placement moves no data and risks no write: the leader then
//! asks for epochs with other members, by the rules of `grant`. Both are in one record, so a candidate cannot complete an
//! epoch that it proposed before a drop.
//!
//! The exception is a record that was rebuilt from copies. Until its first epoch, no node may leave its placement.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use syncline_base::change::{Epoch, Timestamp, Version};

use super::grant::{EpochRecord, Grant};

/// Stands between name and id in a key. No name has it.
const KEY_SEPARATOR: char = '@';

/// Drawn at random when a database is created. A name that is used again gets another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PlacedId(pub u64);

impl fmt::Display for PlacedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// `NAME@ID`: what the register, the nodes' messages and the data directory call a database.
pub fn key_of(name: &str, id: PlacedId) -> String {
    format!("{name}{KEY_SEPARATOR}{id}")
}

/// The range that contains the key of every database with this name, including dropped ones.
pub fn keys_of(name: &str) -> RangeInclusive<String> {
    key_of(name, PlacedId(0))..=key_of(name, PlacedId(u64::MAX))
}

/// Whether `text` is made of the characters that a database's name may have.
pub fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it))
}

pub fn is_key(text: &str) -> bool {
    text.contains(KEY_SEPARATOR)
}

/// The name in a key. Any other text is a name already.
pub fn name_in(key: &str) -> &str {
    key.split_once(KEY_SEPARATOR).map_or(key, |(name, _)| name)
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Existence {
    #[default]
    Live,
    /// It gets the rows of another database or of a backup, and serves no client yet.
    Filling,
    /// Its files are kept.
    Dropped(Timestamp),
    /// Its files are deleted. The record stays, so that a node that was away does not bring it back.
    Purged,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placement {
    pub name: String,
    pub id: PlacedId,
    /// The cluster in which it was created. That id outlives forming the cluster anew.
    pub cluster: u64,
    /// Counts the changes. Of two stored placements, the higher one is the later.
    pub serial: u64,
    pub existence: Existence,
    /// The promised number of members.
    pub copies: usize,
    /// The nodes that should have a copy. The first should lead.
    pub nodes: Vec<String>,
    /// An operator has chosen the nodes, so only a repair or a drain changes them.
    pub is_pinned: bool,
    /// The serial under which the register took it over from its copies, if it did.
    pub adopted_at: Option<u64>,
    /// It has one copy only because its node is in no cluster. A cluster gives it the template's number.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub grows_in_cluster: bool,
    /// It is dropped, but a copy may still serve it. Until that has ended, no other database gets its name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_drop_pending: bool,
    /// All its copies were lost, so its first leader starts from its backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestorePoint>,
    /// Until when its drop has promised to keep the files. Release 0.3.0 records no such time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_until: Option<Timestamp>,
    /// It has had an epoch that the record no longer shows, so empty copies have lost their rows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub had_epoch: bool,
    /// So many copies are no finding: it was created with them, or an operator has dismissed that finding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub intended_copies: Option<usize>,
    /// Its drop has seen that its backup is complete, so a purge need not reach its last leader.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_backed_up: bool,
    /// Its purge has accepted the loss of held entries.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_delete_held: bool,
    /// Tokens that name it, and were issued before this time, were meant for another database of its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_since: Option<Timestamp>,
    /// When a purged database was dropped. Release 0.5.0 records no such time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dropped_at: Option<Timestamp>,
    /// It was purged before it had served a client.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_abandoned: bool,
}

/// The `tokens_since` of a database that takes a name, given all that have had it. If it `continues` the last of them, it
/// keeps that one's tokens. Otherwise only those count that were issued after that one's drop.
pub fn tokens_since(
    namesakes: &[Placement],
    continues: impl Fn(&Placement) -> bool,
    now: Timestamp,
) -> Option<Timestamp> {
    let dropped_at = |placement: &Placement| match placement.existence {
        Existence::Dropped(at) => Some(at),
        Existence::Live | Existence::Filling | Existence::Purged => placement.dropped_at,
    };
    let earlier = namesakes.iter().filter(|it| it.is_dropped() && !it.is_abandoned);
    let last = earlier.max_by_key(|it| (it.tokens_since, dropped_at(it)))?;
    if continues(last) {
        return last.tokens_since;
    }
    // The nodes' clocks may differ, and the time must still rise.
    let after_last = last.tokens_since.map(|since| Timestamp(since.0 + 1));
    Some(dropped_at(last).unwrap_or(now)).max(after_last)
}

/// How much of its backup a lost database gets back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RestorePoint {
    Newest,
    /// `version` fits the other databases. When it was chosen, the backup ended at `last`, in `epoch`.
    Planned {
        version: Version,
        last: Version,
        epoch: Epoch,
    },
}

impl Placement {
    pub fn key(&self) -> String {
        key_of(&self.name, self.id)
    }

    pub fn has(&self, node: &str) -> bool {
        self.nodes.iter().any(|placed| placed == node)
    }

    pub fn is_dropped(&self) -> bool {
        matches!(self.existence, Existence::Dropped(_) | Existence::Purged)
    }

    /// Ends a creation that has not succeeded.
    pub fn abandon(&mut self) {
        self.existence = Existence::Purged;
        self.is_abandoned = true;
    }

    /// Whether exactly the placed nodes are the members of `epoch`.
    pub fn is_reached_in(&self, epoch: &Grant) -> bool {
        epoch.members.len() == self.nodes.len()
            && epoch.members.iter().all(|member| self.has(&member.name))
    }

    /// Whether a copy that has stored `stored` may follow this placement, and be deleted by it. A register that was
    /// rebuilt without that copy can be older than it is.
    pub fn supersedes(&self, stored: &Placement) -> bool {
        let has_missed_it = stored.adopted_at < self.adopted_at
            && self.adopted_at.is_some_and(|adopted| stored.serial >= adopted);
        stored.cluster == self.cluster && stored.serial <= self.serial && !has_missed_it
    }
}

impl EpochRecord {
    /// Whether `node` is to keep its copy: it is placed, or an epoch counts on it or may yet.
    pub fn needs_copy_at(&self, node: &str) -> bool {
        let is_placed = self.placement.as_ref().is_none_or(|placement| placement.has(node));
        let mut members = self.complete.iter().chain(&self.trying).flat_map(|it| &it.members);
        is_placed || members.any(|member| member.name == node)
    }

    /// Whether it is a placed database that was just created: it has had no epoch, and was not rebuilt from copies.
    pub fn is_new(&self) -> bool {
        self.complete.is_none() && self.placement.as_ref().is_some_and(|it| it.adopted_at.is_none())
    }

    /// Whether it is a placed database that has had an epoch, in this register or in an earlier one.
    pub fn has_begun(&self) -> bool {
        self.placement.as_ref().is_some_and(|it| it.had_epoch || self.complete.is_some())
    }

    /// Whether it is a placed database that waits for the rows of its backup.
    pub fn is_restoring(&self) -> bool {
        self.complete.is_none() && self.placement.as_ref().is_some_and(|it| it.restore.is_some())
    }

    /// Whether the last epoch has other members than the placement asks for.
    pub fn is_moving(&self) -> bool {
        match (&self.placement, &self.complete) {
            (Some(placement), Some(last)) => !placement.is_reached_in(last),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{contact, with};

    #[test]
    fn a_rebuilt_register_does_not_speak_for_a_copy_that_it_has_missed() {
        let at = |serial, adopted_at| Placement { serial, adopted_at, ..Placement::default() };
        // It was rebuilt from copies at serial 3, and has changed five times since.
        let rebuilt = at(9, Some(4));
        assert!(rebuilt.supersedes(&at(3, None)));
        assert!(rebuilt.supersedes(&at(7, Some(4))));
        assert!(!rebuilt.supersedes(&at(4, None)));
        assert!(!rebuilt.supersedes(&at(10, Some(4))), "this node's register lags");
        assert!(!rebuilt.supersedes(&Placement { cluster: 1, ..at(3, None) }));
    }

    fn epoch(members: &[u64]) -> Option<Grant> {
        Some(Grant { members: members.iter().copied().map(contact).collect(), ..Grant::default() })
    }

    /// A database that is placed on n1 and n2, and has had no epoch.
    fn placed(change: impl FnOnce(&mut Placement)) -> EpochRecord {
        let placement = Placement { nodes: vec!["n1".into(), "n2".into()], ..Placement::default() };
        EpochRecord { placement: Some(with(&placement, change)), ..EpochRecord::default() }
    }

    #[test]
    fn a_key_is_a_name_with_an_id() {
        let key =
            Placement { name: "shop".into(), id: PlacedId(255), ..Placement::default() }.key();
        assert_eq!(key, "shop@00000000000000ff");
        assert_eq!([name_in(&key), name_in("shop")], ["shop", "shop"]);
        assert!(is_key(&key) && !is_key("shop"));
        assert!(is_name("Shop_2-b"));
        assert_eq!(["", "a@b", "a/b", "a b", "é"].map(is_name), [false; 5]);
    }

    #[test]
    fn the_keys_of_a_name_include_every_id_and_no_other_name() {
        for id in [0, 255, u64::MAX] {
            let is_inside = |name| keys_of("shop").contains(&key_of(name, PlacedId(id)));
            assert!(is_inside("shop"));
            assert_eq!(["sho", "shop2", "shops"].map(is_inside), [false; 3]);
        }
    }

    #[test]
    fn a_purged_database_stays_dropped() {
        use Existence::*;
        let is_dropped = |existence| Placement { existence, ..Placement::default() }.is_dropped();
        assert_eq!([Live, Filling].map(is_dropped), [false; 2]);
        assert_eq!([Dropped(Timestamp(1)), Purged].map(is_dropped), [true; 2]);
    }

    #[test]
    fn a_name_that_passes_on_takes_no_tokens_along() {
        let since = |namesakes: &[Placement], continues: bool| {
            tokens_since(namesakes, |_| continues, Timestamp(99)).map(|at| at.0)
        };
        let first =
            Placement { existence: Existence::Dropped(Timestamp(10)), ..Placement::default() };
        let purged = Placement { existence: Existence::Purged, ..Placement::default() };
        let second = with(&purged, |it| {
            (it.tokens_since, it.dropped_at) = (Some(Timestamp(10)), Some(Timestamp(20)));
        });
        let dropped_by_slow_clock = with(&second, |it| it.dropped_at = Some(Timestamp(5)));
        let failed = with(&second, Placement::abandon);
        assert_eq!(since(std::slice::from_ref(&failed), false), None, "it has had no clients");
        for (namesakes, new, continued) in [
            (vec![], None, None),
            (vec![first.clone(), failed], Some(10), None),
            (vec![second.clone(), first], Some(20), Some(10)),
            (vec![purged.clone()], Some(99), None),
            (vec![second, purged], Some(20), Some(10)),
            (vec![dropped_by_slow_clock], Some(11), Some(10)),
        ] {
            assert_eq!((since(&namesakes, false), since(&namesakes, true)), (new, continued));
        }
    }

    #[test]
    fn a_database_moves_until_exactly_the_placed_nodes_are_members() {
        let is_moving = |complete| EpochRecord { complete, ..placed(|_| ()) }.is_moving();
        assert!(!is_moving(epoch(&[2, 1])) && !is_moving(None));
        assert_eq!([epoch(&[1]), epoch(&[1, 3]), epoch(&[1, 2, 3])].map(is_moving), [true; 3]);
        assert!(!EpochRecord { complete: epoch(&[1]), ..EpochRecord::default() }.is_moving());
    }

    #[test]
    fn a_copy_is_kept_while_it_is_placed_or_an_epoch_lists_it() {
        let record = EpochRecord { complete: epoch(&[3]), trying: epoch(&[4]), ..placed(|_| ()) };
        assert_eq!(["n1", "n3", "n4"].map(|node| record.needs_copy_at(node)), [true; 3]);
        assert!(!record.needs_copy_at("n5"));
        assert!(EpochRecord::default().needs_copy_at("n5"), "a database of the configuration");
    }

    #[test]
    fn a_placed_database_is_new_or_restoring_only_until_an_epoch_is_complete() {
        let state = |it: &EpochRecord| (it.is_new(), it.is_restoring(), it.has_begun());
        let lost = placed(|it| {
            (it.adopted_at, it.had_epoch) = (Some(4), true);
            it.restore = Some(RestorePoint::Newest);
        });
        for (record, before, after) in [
            (placed(|_| ()), (true, false, false), (false, false, true)),
            (placed(|it| it.adopted_at = Some(4)), (false, false, false), (false, false, true)),
            (lost, (false, true, true), (false, false, true)),
            (EpochRecord::default(), (false, false, false), (false, false, false)),
        ] {
            assert_eq!(state(&record), before, "{record:?}");
            assert_eq!(state(&with(&record, |it| it.complete = epoch(&[1]))), after, "{record:?}");
        }
    }
}
