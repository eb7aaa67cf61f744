//! When a node asks for an epoch, and with which members. A wrong decision here costs time, and never a write.
//!
//! | situation | candidate |
//! | --- | --- |
//! | no epoch yet, and every voter answers | the furthest copy |
//! | members or level have changed, or a candidate gave up halfway | the leader |
//! | the leader has restarted, or its COMMIT failed | the leader, unless its disk is full or stalls |
//! | the leader is shutting down, or was removed | the first member in line |
//! | the leader is short of space, and enough members are not | the first of those in line |
//! | the leader was not confirmed for a lease | the members in line, half a lease apart |
//!
//! The line is ordered by a hash of database and node name, which spreads the leaders over the nodes.
//!
//! Left out: moving a healthy leader to balance the load.

use std::time::Duration;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::report::{Activity, CopyReport, Neighbour};
use crate::acknowledge::Level;
use crate::acknowledge::confirmations::needed_of;
use crate::change::member::Contact;
use crate::order::grant::{EpochRecord, Grant, Mandate};

/// What one node knows about one database.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    pub database: &'a str,
    pub record: &'a EpochRecord,
    /// This node comes first.
    pub nodes: &'a [Neighbour],
}

/// What this node's configuration says about the database.
#[derive(Clone, Copy)]
pub struct EpochPolicy {
    pub level: Level,
    pub may_degrade: bool,
    pub lease: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// Another node leads a later epoch.
    StepDown,
    /// Ask for an epoch if the situation lasts this long.
    Stand(Mandate, Duration),
}

impl<'a> Situation<'a> {
    pub fn node(&self, name: &str) -> Option<&'a Neighbour> {
        self.nodes.iter().find(|node| node.contact.name == name && node.answers)
    }

    pub fn copy_at(&self, node: &Neighbour) -> Option<CopyReport> {
        node.copies.get(self.database).copied()
    }

    /// None if the member does not answer, or another directory answers under its name.
    pub fn copy_of(&self, member: &Contact) -> Option<CopyReport> {
        self.copy_at(self.node(&member.name)?).filter(|copy| copy.id == member.id)
    }

    /// The other nodes with a copy that this one reaches, and that reach it. A follower dials its leader, so a
    /// candidate must not count on a link that works in one direction.
    pub fn connected(&self) -> impl Iterator<Item = &'a Neighbour> {
        let is_connected = |node: &&Neighbour| {
            self.nodes[0].reached_by.contains(&node.contact.name)
                && self.copy_at(node).is_some_and(|copy| copy.activity != Activity::Stalled)
        };
        self.nodes[1..].iter().filter(is_connected)
    }

    /// The followers that reach the leader, and are not known to be wiped, stalled or sealed for a later epoch.
    pub fn confirming(&self, grant: &'a Grant) -> impl Iterator<Item = &'a Contact> {
        let leader = self.node(&grant.leader.name);
        grant.followers().filter(move |member| {
            let is_loyal = self.copy_of(member).is_some_and(|copy| {
                copy.promised <= grant.promotion.term && copy.activity != Activity::Stalled
            });
            leader.is_some_and(|leader| leader.reached_by.contains(&member.name))
                && (is_loyal || self.node(&member.name).is_none())
        })
    }

    fn is_led(&self, grant: &Grant) -> bool {
        self.copy_of(&grant.leader).is_some_and(|copy| {
            copy.activity == Activity::Leader && copy.term == grant.promotion.term
        })
    }

    /// Whether the last complete epoch has a leader that enough members confirm.
    pub fn is_confirmed(&self) -> bool {
        self.record
            .complete
            .as_ref()
            .is_some_and(|last| self.is_led(last) && self.confirming(last).count() >= last.needed)
    }

    /// The epoch that this node would ask for, without its term and tag.
    pub fn wanted(&self, policy: EpochPolicy) -> Grant {
        let (me, own) = (&self.nodes[0], self.copy_at(&self.nodes[0]).unwrap_or_default());
        let leader = Contact { id: own.id, ..me.contact.clone() };
        let voters = self.nodes[1..].iter().filter(|node| node.is_voter);
        let mut members: Vec<_> = voters.filter_map(|node| self.member_at(node)).collect();
        let level = self
            .record
            .acknowledge
            .as_ref()
            .and_then(|level| level.parse().ok())
            .unwrap_or(policy.level);
        let needed = needed_of(level, members.len());
        let present = members.iter().filter(|member| {
            me.reached_by.contains(&member.name)
                && self.copy_of(member).is_some_and(|copy| copy.activity != Activity::Stalled)
        });
        let degrades = policy.may_degrade
            && self.record.complete.is_some()
            && (own.wants_degrade || present.count() < needed);
        members.push(leader.clone());
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Grant {
            leader,
            members,
            needed: if degrades { 0 } else { needed },
            acknowledge: level.to_string(),
            ..Grant::default()
        }
    }

    /// A silent voter stays the member that it was. A new directory becomes a member when it has caught up, so that no
    /// write waits for its copy; or at once, if it replaces a member and no leader is there to catch up with.
    fn member_at(&self, node: &Neighbour) -> Option<Contact> {
        let last = self.record.complete.as_ref();
        let listed = last
            .and_then(|last| last.members.iter().find(|member| member.name == node.contact.name));
        let Some(copy) = self.copy_at(node) else {
            return listed.filter(|_| !node.answers).cloned();
        };
        let is_ready = |last: &Grant| match copy.activity {
            _ if last.lists(copy.id) => true,
            _ if !self.nodes[0].reached_by.contains(&node.contact.name) => false,
            Activity::Disputed => false,
            Activity::Follower if copy.term == last.promotion.term => true,
            _ => {
                copy.term.max(copy.promised) > last.promotion.term
                    || (listed.is_some() && !self.is_led(last))
            }
        };
        if last.is_none_or(is_ready) {
            Some(Contact { id: copy.id, ..node.contact.clone() })
        } else {
            listed.cloned()
        }
    }

    /// How many nodes are in line before this one.
    fn place(&self) -> u32 {
        let priority = |node: &Neighbour| {
            let is_member = |copy: &CopyReport| {
                self.record.complete.as_ref().is_none_or(|last| last.lists(copy.id))
            };
            let copy = self
                .copy_at(node)
                .filter(|copy| node.is_voter && !node.is_leaving && is_member(copy))
                .filter(|copy| copy.activity != Activity::Stalled)?;
            let lot =
                xxh3_64_with_seed(node.contact.name.as_bytes(), xxh3_64(self.database.as_bytes()));
            Some((copy.first_rank.filter(|_| self.record.complete.is_none()), lot))
        };
        self.nodes.iter().filter(|node| priority(node) > priority(&self.nodes[0])).count() as u32
    }

    /// Whether the leader refuses writes for lack of space, and the other members could acknowledge them alone.
    fn is_better_off_without_leader(&self, last: &Grant) -> bool {
        let has_room = |member: &&Contact| {
            self.copy_of(member)
                .is_some_and(|copy| !copy.is_disk_low && copy.activity == Activity::Follower)
        };
        self.copy_of(&last.leader).is_some_and(|copy| copy.is_disk_low)
            && last.followers().filter(has_room).count() > last.needed
    }

    pub fn duty(&self, policy: EpochPolicy) -> Option<Duty> {
        let (me, own) = (&self.nodes[0], self.copy_at(&self.nodes[0])?);
        let EpochRecord { complete, trying, .. } = self.record;
        let leads = own.activity == Activity::Leader;
        if leads && complete.as_ref().is_some_and(|last| last.promotion.term > own.term) {
            return Some(Duty::StepDown);
        }
        if leads && complete.as_ref().is_none_or(|last| last.promotion.term < own.term) {
            // This node's voter has yet to apply that the epoch is complete.
            return None;
        }
        let rival = trying
            .as_ref()
            .filter(|next| next.leader.id != own.id)
            .and_then(|next| self.copy_of(&next.leader));
        if !me.is_voter
            || own.activity == Activity::Stalled
            || me.is_leaving
            || rival.is_some_and(|copy| copy.activity == Activity::Candidate)
        {
            return None;
        }
        // Reports lag behind the register by up to a beat, so a node that answers gets a lease to show what it does.
        let patience = |is_needed: bool| policy.lease * u32::from(is_needed || rival.is_some());
        // A node without space lets the whole line go first.
        let is_full = own.activity == Activity::Full || own.is_disk_low;
        let reluctance = policy.lease * if is_full { self.nodes.len() as u32 } else { 0 };
        let planned = |after| Duty::Stand(Mandate::Planned, after + reluctance);
        let Some(last) = complete else {
            let is_connected =
                |node: &Neighbour| node.answers && me.reached_by.contains(&node.contact.name);
            return (self.nodes[1..].iter().all(is_connected) && self.place() == 0)
                .then(|| planned(patience(false)));
        };
        if leads {
            let has_changed = Grant { promotion: last.promotion, ..self.wanted(policy) } != *last;
            let is_sealed =
                |member| self.copy_of(member).is_some_and(|copy| copy.promised > own.term);
            let was_disturbed = trying.is_some() || last.followers().any(is_sealed);
            return (has_changed || was_disturbed).then(|| planned(patience(was_disturbed)));
        }
        let (leader, turn) = (self.node(&last.leader.name), policy.lease / 2 * self.place());
        match () {
            () if last.leader.id == own.id => Some(planned(patience(false))),
            () if !last.lists(own.id) => None,
            () if !self.is_confirmed() => {
                Some(Duty::Stand(Mandate::Failover, patience(leader.is_some()) + turn + reluctance))
            }
            () => leader
                .filter(|node| {
                    node.is_leaving
                        || !node.is_voter
                        || (!is_full && self.is_better_off_without_leader(last))
                })
                .map(|_| planned(patience(false) + turn)),
        }
    }
}
