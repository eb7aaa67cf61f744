//! When a node asks for an epoch, and with which members. A wrong decision here costs time, and never a write.
//!
//! | situation | candidate |
//! | --- | --- |
//! | no epoch yet, and every voter answers | the furthest copy, or else a node with a file, or one that restores a backup |
//! | members or level have changed, or a candidate gave up halfway | the leader |
//! | the leader has restarted, or its COMMIT failed | the leader, unless its disk is full or stalls |
//! | the leader is shutting down, was removed, or its command has failed | the first member in line |
//! | the leader is short of space, and enough members are not | the first of those in line |
//! | the leader's copy is damaged, and a sound member has caught up | that member |
//! | a majority agrees on other settings than the leader's, and a member with those has caught up | that member |
//! | a member that is preferred to the leader has caught up | that member |
//! | a further file of a command is led elsewhere, or not at all | only the leader of the first file |
//! | the leader was not confirmed for a lease | the members in line, half a lease apart |
//!
//! The line is ordered by what an operator prefers, then by the placement, and then by a hash of database and node name,
//! which spreads the leaders over the nodes. Damaged copies come last. A member whose settings are outvoted is not in
//! line, unless that holds for all that answer.
//!
//! A database of the configuration has every node with a copy as a member. A placed one moves to its placement:
//!
//! ```text
//! a b c ── d loads a copy ──► a b d          a b c ── d loads a copy ──► a b c d ── b takes over ──► b c d
//! ```
//!
//! A member leaves only in an epoch that lists every placed node, so there are never fewer members than promised.
//!
//! Every node decides by itself, from reports that may be a heartbeat old. Two may stand at once, and the register then
//! lets only one complete its epoch. The delays here make that rare, and keep the leadership from flapping when a link
//! works in one direction only.
//!
//! Left out: choosing the placement, which is `plan`.

use std::cmp::Reverse;
use std::time::Duration;

use syncline_base::change::member::Contact;
use syncline_base::change::{Epoch, Version};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::needed_of;
use syncline_protocol::order::grant::{EpochRecord, Grant, Mandate};
use syncline_protocol::order::placement::{Existence, Placement};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::agreement::{outvoted_key, section_of};
use super::report::{Activity, CopyReport, Neighbour};

/// What one node knows about one database.
#[derive(Clone, Copy)]
pub struct ElectionInput<'a> {
    pub database: &'a str,
    pub record: &'a EpochRecord,
    /// Never empty: this node comes first.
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
pub enum ElectionAction {
    /// Another node leads a later epoch.
    StepDown,
    /// Stand for election, by asking the manager for an epoch, if the situation lasts this long.
    Stand(Mandate, Duration),
}

/// How long a reason to stand must last, apart from this node's place in line.
#[derive(Clone, Copy)]
struct Delays {
    lease: Duration,
    /// Another node that answers is on record as trying an epoch.
    has_rival: bool,
    /// Zero unless this node is short of space or damaged: then it lets the whole line go first.
    yielding: Duration,
}

impl Delays {
    /// For a reason that no report on its way can remove, except that of a rival.
    fn prompt(self) -> Duration {
        if self.has_rival { self.after_reports() } else { self.yielding }
    }

    /// Reports lag behind the register by up to a heartbeat, so a node that answers gets a lease to show what it does.
    fn after_reports(self) -> Duration {
        self.lease + self.yielding
    }
}

/// The node with the highest priority is first in line. The fields compare in their order.
#[derive(PartialEq, PartialOrd)]
struct Priority {
    /// How far the copy is. It counts only before the first epoch.
    first_rank: Option<(Epoch, Version)>,
    /// It has the application's file. That too counts only before the first epoch.
    has_file: bool,
    /// Any other first leader would start the database empty.
    starts_from_backup: bool,
    /// Any other first leader would not look for an earlier backup.
    knows_backup: bool,
    rank: Reverse<Rank>,
    hash: u64,
}

/// How much a node is wanted as the leader. The lowest is best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_damaged: bool,
    is_outvoted: bool,
    is_moving_away: bool,
    preference: usize,
    placement: usize,
}

fn is_short_of_space(copy: CopyReport) -> bool {
    copy.activity == Activity::Full || copy.is_disk_low
}

impl<'a> ElectionInput<'a> {
    fn this_node(&self) -> &'a Neighbour {
        &self.nodes[0]
    }

    fn other_nodes(&self) -> &'a [Neighbour] {
        &self.nodes[1..]
    }

    fn is_reached_by(&self, other: &Contact) -> bool {
        self.this_node().reached_by.contains(&other.name)
    }

    /// None unless it answers.
    pub fn node(&self, name: &str) -> Option<&'a Neighbour> {
        self.nodes.iter().find(|node| node.contact.name == name && node.answers)
    }

    pub fn copy_at(&self, node: &Neighbour) -> Option<CopyReport> {
        node.copies.get(self.database).copied()
    }

    /// None if the member does not answer, or another directory answers under its name.
    pub fn copy_of(&self, member: &Contact) -> Option<CopyReport> {
        let node = self.node(&member.name)?;
        self.copy_at(node).filter(|copy| copy.id == member.id)
    }

    /// Whether the member answers, and its copy can take part in an election.
    pub fn is_usable(&self, member: &Contact) -> bool {
        self.copy_of(member).is_some_and(|copy| !copy.activity.is_out())
    }

    /// The other nodes with a copy that this one reaches, and that reach it. A follower dials its leader, so a
    /// candidate must not count on a link that works in one direction.
    pub fn connected(&self) -> impl Iterator<Item = &'a Neighbour> {
        self.other_nodes().iter().filter(|node| self.is_connected(node))
    }

    fn is_connected(&self, node: &Neighbour) -> bool {
        let Some(copy) = self.copy_at(node) else { return false };
        !copy.activity.is_out() && self.is_reached_by(&node.contact)
    }

    /// The followers that reach the leader, and are not known to be wiped, stalled or sealed for a later epoch.
    pub fn confirming(&self, grant: &'a Grant) -> impl Iterator<Item = &'a Contact> {
        grant.followers().filter(move |follower| self.can_acknowledge(follower, grant))
    }

    fn can_acknowledge(&self, follower: &Contact, grant: &Grant) -> bool {
        // A follower dials its leader, so that is the direction that counts.
        let Some(leader) = self.node(&grant.leader.name) else { return false };
        if !leader.reached_by.contains(&follower.name) {
            return false;
        }
        // A cut between the follower and this node is no reason to replace the leader.
        if self.node(&follower.name).is_none() {
            return true;
        }
        let Some(copy) = self.copy_of(follower) else { return false };
        copy.promised <= grant.promotion.term && !copy.activity.is_inactive()
    }

    /// Whether the epoch's leader reports that it leads this very epoch.
    fn is_led(&self, grant: &Grant) -> bool {
        let Some(copy) = self.copy_of(&grant.leader) else { return false };
        copy.activity == Activity::Leader && copy.term == grant.promotion.term
    }

    /// Whether the last complete epoch has a leader that enough members confirm.
    pub fn is_confirmed(&self) -> bool {
        let Some(last) = &self.record.complete else { return false };
        self.is_led(last) && self.confirming(last).count() >= last.needed
    }

    /// The epoch that this node would ask for, without its term and tag.
    pub fn wanted(&self, policy: EpochPolicy) -> Grant {
        let own = self.copy_at(self.this_node()).unwrap_or_default();
        let leader = Contact { id: own.id, ..self.this_node().contact.clone() };
        let followers = match &self.record.placement {
            Some(placement) => self.placed_followers(placement),
            None => {
                let nodes = self.other_nodes().iter().filter(|node| node.belongs());
                nodes.filter_map(|node| self.member_at(node)).collect()
            }
        };

        // The level that an operator has set outranks the configuration.
        let recorded_level = self.record.acknowledge.as_ref().and_then(|level| level.parse().ok());
        let mut level = recorded_level.unwrap_or(policy.level);
        if self.record.placement.as_ref().is_some_and(|placement| placement.copies == 1) {
            level = level.min(Level::Disk);
        }
        let mut needed = needed_of(level, followers.len());

        // Only the configuration may trade durability for availability, and never in the first epoch.
        if policy.may_degrade && self.record.complete.is_some() {
            let available = followers.iter().filter(|member| self.is_available(member)).count();
            if own.wants_degrade || available < needed {
                needed = 0;
            }
        }

        // Sorted, so that the leader can compare this with the recorded epoch.
        let mut members = followers;
        members.push(leader.clone());
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Grant { leader, members, needed, acknowledge: level.to_string(), ..Grant::default() }
    }

    /// The last members, with the placed nodes that have caught up, and without the members that those replace.
    fn placed_followers(&self, placement: &Placement) -> Vec<Contact> {
        let own_name = &self.this_node().contact.name;
        let last = self.record.complete.as_ref();
        let mut followers = last.map(|last| last.members.clone()).unwrap_or_default();
        followers.retain(|member| member.name != *own_name);
        for node in self.other_nodes().iter().filter(|node| placement.has(&node.contact.name)) {
            // A member that answers without a copy has lost its disk, and stays until it has a new copy.
            if let Some(member) = self.member_at(node) {
                followers.retain(|other| other.name != member.name);
                followers.push(member);
            }
        }
        let Some(last) = last else { return followers };

        let mut are_placed_in_step = true;
        for name in placement.nodes.iter().filter(|name| *name != own_name) {
            let Some(member) = followers.iter().find(|member| member.name == *name) else {
                return followers;
            };
            are_placed_in_step &= self.is_in_step(member, last);
        }
        // A member that works is not given up for one that is down.
        followers.retain(|member| {
            placement.has(&member.name) || (!are_placed_in_step && self.is_in_step(member, last))
        });
        followers
    }

    /// Whether the member leads the epoch, or keeps up with it.
    pub fn is_in_step(&self, member: &Contact, epoch: &Grant) -> bool {
        self.copy_of(member).is_some_and(|copy| {
            matches!(copy.activity, Activity::Leader | Activity::Follower)
                && copy.term == epoch.promotion.term
        })
    }

    /// Whether the member could acknowledge this node's writes now.
    fn is_available(&self, member: &Contact) -> bool {
        let Some(copy) = self.copy_of(member) else { return false };
        !copy.activity.is_out() && self.is_reached_by(member)
    }

    /// The member that the next epoch lists for a voter, if any.
    fn member_at(&self, node: &Neighbour) -> Option<Contact> {
        let Some(last) = &self.record.complete else {
            // The first epoch lists every voter with a copy.
            let copy = self.copy_at(node)?;
            return Some(Contact { id: copy.id, ..node.contact.clone() });
        };
        let listed = last.members.iter().find(|member| member.name == node.contact.name);
        let Some(copy) = self.copy_at(node) else {
            // A silent voter stays the member that it was, so that a failure never lowers w. One that answers without
            // a copy has given the database up.
            return if node.answers { None } else { listed.cloned() };
        };
        if last.lists(copy.id) || self.may_join(node, copy, last, listed.is_some()) {
            return Some(Contact { id: copy.id, ..node.contact.clone() });
        }
        listed.cloned()
    }

    /// Whether a directory that the last epoch does not list becomes a member of the next.
    fn may_join(
        &self,
        node: &Neighbour,
        copy: CopyReport,
        last: &Grant,
        replaces_member: bool,
    ) -> bool {
        if !self.is_reached_by(&node.contact) || copy.activity == Activity::Disputed {
            return false;
        }
        // A placed copy knows its id only while it is open.
        if self.record.placement.is_some() && copy.activity.is_inactive() {
            return false;
        }
        // It joins when it has caught up, so that no write waits for its copy.
        if copy.activity == Activity::Follower && copy.term == last.promotion.term {
            return true;
        }
        // It cannot follow an epoch below its own term. As a member it gets one above.
        if copy.term.max(copy.promised) > last.promotion.term {
            return true;
        }
        // No leader is there to catch up with. It joins empty if the directory that it replaces will never answer, or if
        // too few members are left to elect a leader without it.
        let usable = last.members.iter().filter(|member| self.is_usable(member)).count();
        (replaces_member || usable <= last.needed) && !self.is_led(last)
    }

    /// A setting of this database in which a majority agrees on another value than that of `node`.
    fn outvoted_key<'n>(&self, node: &'n Neighbour) -> Option<&'n String> {
        // Most nodes differ in nothing, and this is asked for thousands of databases.
        node.outvoted_in.as_ref().filter(|keys| !keys.is_empty())?;
        outvoted_key(node, &section_of(self.database))
    }

    /// The setting for which `node` leaves the lead to another member, if there is one.
    ///
    /// The first epoch has to begin where the data or the backup is, so the next one corrects that choice.
    pub fn barring_key<'n>(&self, node: &'n Neighbour) -> Option<&'n String> {
        let key = self.outvoted_key(node)?;
        let members = &self.record.complete.as_ref()?.members;
        let usable = members.iter().filter(|member| self.is_usable(member));
        let mut nodes = usable.filter_map(|member| self.node(&member.name));
        nodes.any(|other| other.belongs() && self.outvoted_key(other).is_none()).then_some(key)
    }

    /// None for a node that will not stand, which is below every priority.
    fn priority(&self, node: &Neighbour) -> Option<Priority> {
        let copy = self.copy_at(node)?;
        if !node.belongs()
            || node.is_leaving
            || copy.declines
            || copy.activity.is_out()
            || self.barring_key(node).is_some()
        {
            return None;
        }
        let first_rank = match &self.record.complete {
            None if !self.record.needs_copy_at(&node.contact.name) => return None,
            None => copy.first_rank,
            Some(last) if last.lists(copy.id) => None,
            Some(_) => return None,
        };
        let seed = xxh3_64(self.database.as_bytes());
        let hash = xxh3_64_with_seed(node.contact.name.as_bytes(), seed);
        let starts_from_backup = self.record.complete.is_none() && copy.starts_from_backup;
        let knows_backup = self.record.complete.is_none() && copy.has_backup;
        let rank = Reverse(self.rank(node));
        let has_file = self.record.complete.is_none() && copy.file_hash.is_some();
        Some(Priority { first_rank, has_file, starts_from_backup, knows_backup, rank, hash })
    }

    fn rank(&self, node: &Neighbour) -> Rank {
        let place_in = |names: &[String]| names.iter().position(|it| *it == node.contact.name);
        let prefer = &self.record.prefer;
        let preference = if prefer.is_empty() { node.preference } else { place_in(prefer) };
        let placement = self.record.placement.as_ref().map_or(Some(0), |it| place_in(&it.nodes));
        Rank {
            is_damaged: self.copy_at(node).is_some_and(|copy| copy.is_damaged),
            is_outvoted: self.outvoted_key(node).is_some(),
            is_moving_away: placement.is_none(),
            preference: preference.unwrap_or(usize::MAX),
            placement: placement.unwrap_or(usize::MAX),
        }
    }

    /// Whether a placed database waits for rows that no request brings any more. A fill keeps its copies open.
    pub fn is_fill_cut_off(&self) -> bool {
        let mut copies = self.nodes.iter().filter_map(|node| self.copy_at(node));
        self.record.placement.as_ref().is_some_and(|it| it.existence == Existence::Filling)
            && self.record.complete.is_some()
            && copies.all(|copy| copy.activity.is_inactive())
    }

    /// The member that should take over from the leader of the last epoch, as soon as it has caught up.
    pub fn better_leader(&self) -> Option<&'a Neighbour> {
        let last = self.record.complete.as_ref()?;
        let leader = self.nodes.iter().find(|node| node.contact.name == last.leader.name)?;
        let can_lead = |member: &Contact| {
            let node = self.node(&member.name)?;
            let copy = self.copy_of(member)?;
            let is_healthy = self.is_in_step(member, last) || copy.activity == Activity::Closed;
            let is_able = is_healthy && !is_short_of_space(copy) && self.priority(node).is_some();
            is_able.then_some(node)
        };
        let best = last.followers().filter_map(can_lead).min_by_key(|node| self.rank(node))?;
        (self.rank(best) < self.rank(leader)).then_some(best)
    }

    /// Whether this node's copy is in step with the confirmed leader of the last epoch, and knows of no later one.
    pub fn is_up_to_date(&self, own: CopyReport) -> bool {
        let Some(last) = &self.record.complete else { return false };
        self.is_confirmed()
            && matches!(own.activity, Activity::Leader | Activity::Follower)
            && last.promotion.term == own.term.max(own.promised)
    }

    /// Whether no epoch counts on this node's copy. The record may be old, but an epoch that lists the copy has sealed it.
    pub fn may_delete(&self, own: CopyReport) -> bool {
        self.is_up_to_date(own) && !self.record.needs_copy_at(&self.this_node().contact.name)
    }

    /// Whether every node of this placed database reports that its files are gone, and no restore is under way.
    pub fn is_lost(&self) -> bool {
        let record = self.record;
        let Some(placement) = &record.placement else { return false };
        let members = record.complete.iter().chain(&record.trying).flat_map(|it| &it.members);
        let is_empty = |name: &String| {
            self.node(name).and_then(|node| self.copy_at(node)).is_some_and(|copy| copy.is_empty)
        };
        placement.existence == Existence::Live
            && record.has_begun()
            && !record.is_restoring()
            && placement.nodes.iter().chain(members.map(|it| &it.name)).all(is_empty)
            // A leader that loses its files draws a new id. Under its old id, the report is from before the epoch.
            && record.complete.iter().all(|last| self.copy_of(&last.leader).is_none())
    }

    /// Whether any node needs this placed database open.
    pub fn is_wanted(&self) -> bool {
        self.nodes.iter().any(|node| self.copy_at(node).is_some_and(|copy| copy.is_wanted))
    }

    /// How many nodes are in line before this one.
    fn place_in_line(&self) -> u32 {
        let own = self.priority(self.this_node());
        self.nodes.iter().filter(|node| self.priority(node) > own).count() as u32
    }

    /// Whether the leader refuses writes for lack of space, and the other members could acknowledge them alone.
    fn is_better_off_without_leader(&self, last: &Grant) -> bool {
        let is_leader_low = self.copy_of(&last.leader).is_some_and(|copy| copy.is_disk_low);
        let copies = last.followers().filter_map(|member| self.copy_of(member));
        let with_space =
            copies.filter(|copy| !copy.is_disk_low && copy.activity == Activity::Follower);
        // One of them has to lead, and w others to acknowledge.
        is_leader_low && with_space.count() > last.needed
    }

    fn has_sound_member(&self) -> bool {
        let members = self.record.complete.iter().flat_map(|last| &last.members);
        let mut copies = members.filter_map(|member| self.copy_of(member));
        copies.any(|copy| !copy.is_damaged && !copy.activity.is_out())
    }

    /// The copy of another node that is on record as trying an epoch, if it answers.
    fn rival(&self, own: CopyReport) -> Option<CopyReport> {
        let trying = self.record.trying.as_ref()?;
        if trying.leader.id == own.id {
            return None;
        }
        self.copy_of(&trying.leader)
    }

    /// What this node should do about the database's leadership, if anything.
    pub fn duty(&self, policy: EpochPolicy) -> Option<ElectionAction> {
        let this_node = self.this_node();
        let own = self.copy_at(this_node)?;
        let is_leader = own.activity == Activity::Leader;

        // A leader first compares its epoch with the register.
        if is_leader {
            match &self.record.complete {
                Some(last) if last.promotion.term > own.term => {
                    return Some(ElectionAction::StepDown);
                }
                Some(last) if last.promotion.term == own.term => {}
                // This node's voter has yet to apply that the epoch is complete.
                _ => return None,
            }
        }

        // A node that could not lead for long does not stand.
        if !this_node.belongs() || this_node.is_leaving || own.activity.is_inactive() {
            return None;
        }
        // The copies of an idle placed database close one after the other, which is no failure.
        if let Some(placement) = &self.record.placement
            && (placement.is_dropped() || !(self.is_wanted() || self.is_confirmed()))
        {
            return None;
        }
        // Recording a newer epoch would make the rival's fail, so a rival that is at work may finish.
        let rival = self.rival(own);
        if rival.is_some_and(|copy| copy.activity == Activity::Candidate) {
            return None;
        }

        let mut yielding = Duration::ZERO;
        if is_short_of_space(own) || (own.is_damaged && self.has_sound_member()) {
            yielding = policy.lease * self.nodes.len() as u32;
        }
        let delays = Delays { lease: policy.lease, has_rival: rival.is_some(), yielding };
        match &self.record.complete {
            None => self.duty_before_first_epoch(delays),
            Some(last) if is_leader => self.duty_as_leader(last, own, policy, delays),
            Some(last) => self.duty_as_follower(last, own, delays),
        }
    }

    fn duty_before_first_epoch(&self, delays: Delays) -> Option<ElectionAction> {
        assert!(self.record.complete.is_none());
        // Any silent node may be the one with the data, so all must answer.
        if self.awaited_for_first_epoch().is_some() {
            return None;
        }
        // The line depends on the settings.
        if self.connected().any(Neighbour::has_unrecorded_settings) {
            return None;
        }
        if self.priority(self.this_node()).is_none() || self.place_in_line() > 0 {
            return None;
        }
        Some(ElectionAction::Stand(Mandate::Planned, delays.prompt()))
    }

    /// A node without which the first epoch cannot begin, if there is one.
    pub fn awaited_for_first_epoch(&self) -> Option<&'a str> {
        let own_name = &self.this_node().contact.name;
        let is_there = |node: &Neighbour| node.answers && self.is_reached_by(&node.contact);
        let Some(placement) = &self.record.placement else {
            let silent = self.other_nodes().iter().find(|node| !is_there(node));
            return silent.map(|node| node.contact.name.as_str());
        };
        let is_open = |name: &str| {
            let Some(node) = self.node(name).filter(|node| is_there(node)) else { return false };
            self.copy_at(node).is_some_and(|copy| !copy.activity.is_inactive())
        };
        placement.nodes.iter().find(|name| *name != own_name && !is_open(name)).map(String::as_str)
    }

    fn duty_as_leader(
        &self,
        last: &Grant,
        own: CopyReport,
        policy: EpochPolicy,
        delays: Delays,
    ) -> Option<ElectionAction> {
        assert_eq!(last.promotion.term, own.term, "this node leads the last complete epoch");

        // A candidate that gave up has left followers sealed. They acknowledge nothing until there is a later epoch.
        let mut copies = last.followers().filter_map(|member| self.copy_of(member));
        let has_sealed_follower = copies.any(|copy| copy.promised > own.term);
        if self.record.trying.is_some() || has_sealed_follower {
            return Some(ElectionAction::Stand(Mandate::Planned, delays.after_reports()));
        }

        // The members and w are fixed within an epoch, so each change takes a new one.
        let Grant { promotion, lossless_since, .. } = *last;
        let wanted = Grant { promotion, lossless_since, ..self.wanted(policy) };
        if wanted != *last {
            return Some(ElectionAction::Stand(Mandate::Planned, delays.prompt()));
        }
        None
    }

    fn duty_as_follower(
        &self,
        last: &Grant,
        own: CopyReport,
        delays: Delays,
    ) -> Option<ElectionAction> {
        assert_ne!(own.activity, Activity::Leader);
        if self.barring_key(self.this_node()).is_some() {
            return None;
        }

        if let Some(leads_main) = own.leads_main {
            let stands = leads_main && last.lists(own.id);
            return stands.then(|| ElectionAction::Stand(Mandate::Planned, delays.prompt()));
        }

        // The register names this node, which has restarted or stopped leading. An epoch is never resumed.
        if last.leader.id == own.id {
            return Some(ElectionAction::Stand(Mandate::Planned, delays.prompt()));
        }
        // Only a member of the last epoch may lead the next.
        if !last.lists(own.id) || own.declines {
            return None;
        }

        let leader = self.node(&last.leader.name);
        let turn = delays.lease / 2 * self.place_in_line();
        if !self.is_confirmed() {
            // A leader counts as silent only after a lease. One that answers has yet to get that time.
            let delay = if leader.is_some() { delays.after_reports() } else { delays.prompt() };
            return Some(ElectionAction::Stand(Mandate::Failover, delay + turn));
        }

        // The leader works, but should hand over.
        let leader = leader.expect("a confirmed leader answers");
        let has_more_space = !is_short_of_space(own) && self.is_better_off_without_leader(last);
        let declines = self.copy_at(leader).is_some_and(|copy| copy.declines);
        if leader.is_leaving || !leader.belongs() || declines || has_more_space {
            return Some(ElectionAction::Stand(Mandate::Planned, delays.prompt() + turn));
        }
        // The wait keeps a node that comes and goes from taking the lead each time.
        if self.better_leader().is_some_and(|node| node.contact == self.this_node().contact) {
            return Some(ElectionAction::Stand(Mandate::Planned, delays.after_reports()));
        }
        None
    }
}
