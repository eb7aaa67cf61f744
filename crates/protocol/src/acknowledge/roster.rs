//! How the list of followers changes.
//!
//! A follower with a durable copy joins by confirming. It counts once a follower that counts already has stored a
//! roster which lists it, so that every promotion learns of it. If no follower counts, it counts at once. A follower
//! that an operator removes stops counting at once.

use syncline_base::change::member::{Contact, ListedFollower, MemberId, NodeView, Roster, rank};
use syncline_base::change::{Epoch, Version};

/// A leader lists no more followers than this; others follow without being listed.
const MOST_FOLLOWERS: usize = 32;

/// The roster that follows `roster` with these followers, when the leader has synced up to `durable`.
pub fn revised(roster: &Roster, mut followers: Vec<ListedFollower>, durable: Version) -> Roster {
    if !followers.iter().any(|follower| follower.counts) {
        followers.iter_mut().for_each(|follower| follower.counts = true);
    }
    Roster { serial: roster.serial + 1, since: durable, followers, ..roster.clone() }
}

pub fn without(roster: &Roster, id: MemberId, durable: Version) -> Roster {
    let others = roster.followers.iter().filter(|follower| follower.contact.id != id);
    revised(roster, others.cloned().collect(), durable)
}

/// The first roster of an epoch that `leader` begins after version `head`.
pub fn for_epoch(roster: &Roster, leader: &Contact, epoch: Epoch, head: Version) -> Roster {
    Roster { epoch, leader: leader.clone(), ..without(roster, leader.id, head) }
}

/// The roster after a valid confirmation by `follower`; none if it stays as it is.
pub fn after_confirmation(
    roster: &Roster,
    follower: &NodeView,
    durable: Version,
) -> Option<Roster> {
    let contact = &follower.contact;
    let mut followers = roster.followers.clone();
    match followers.iter_mut().find(|listed| listed.contact.id == contact.id) {
        Some(listed) => listed.contact.clone_from(contact),
        None if roster.followers.len() >= MOST_FOLLOWERS => {}
        None => followers.push(ListedFollower { contact: contact.clone(), counts: false }),
    }
    if roster.counts(contact.id) && follower.record.roster.stamp() == roster.stamp() {
        followers.iter_mut().for_each(|listed| listed.counts = true);
    }
    (followers != roster.followers).then(|| revised(roster, followers, durable))
}

/// Whether `follower` should store its source's `roster` now.
pub fn is_due(follower: &NodeView, roster: &Roster) -> bool {
    roster.stamp() > follower.record.roster.stamp()
        && rank(follower.position) >= (roster.epoch, roster.since)
}
