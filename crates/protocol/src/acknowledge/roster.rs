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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{TERM_0, TERM_1, contact, first_epoch, node, roster, storing, with};

    /// A roster of term 0 with this serial, whose last follower is joining.
    fn joining(serial: u64, followers: &[u64]) -> Roster {
        let roster = Roster { serial, ..roster(0, followers) };
        with(&roster, |it| it.followers.last_mut().unwrap().counts = false)
    }

    /// The leader has made it at version 9.
    fn made(serial: u64, roster: Roster) -> Roster {
        Roster { serial, since: Version(9), ..roster }
    }

    fn confirmed(roster: &Roster, id: u64, stored: &Roster) -> Option<Roster> {
        after_confirmation(roster, &storing(&node(id, TERM_0, 5), stored), Version(9))
    }

    #[test]
    fn a_follower_joins_by_confirming_and_only_the_first_counts_at_once() {
        let (none, one) = (roster(0, &[]), roster(0, &[1]));
        assert_eq!(confirmed(&none, 1, &none), Some(made(1, roster(0, &[1]))));
        assert_eq!(confirmed(&one, 2, &one), Some(made(1, joining(0, &[1, 2]))));
        assert_eq!(confirmed(&one, 1, &one), None);
    }

    #[test]
    fn a_follower_counts_once_one_that_counts_has_stored_the_roster() {
        let current = joining(3, &[1, 2]);
        assert_eq!(confirmed(&current, 1, &current), Some(made(4, roster(0, &[1, 2]))));
        assert_eq!(confirmed(&current, 1, &roster(0, &[1])), None, "an older roster");
        assert_eq!(confirmed(&current, 2, &current), None, "it cannot vouch for itself");
    }

    #[test]
    fn a_full_roster_takes_no_more_followers() {
        let ids: Vec<u64> = (1..=MOST_FOLLOWERS as u64).collect();
        let joins = |ids: &[u64]| confirmed(&roster(0, ids), 100, &Roster::default()).is_some();
        assert!(joins(&ids[1..]));
        assert!(!joins(&ids));
    }

    #[test]
    fn a_follower_that_has_moved_is_listed_with_its_new_address() {
        let old = with(&roster(0, &[1]), |it| it.followers[0].contact.url = "http://old".into());
        assert_eq!(confirmed(&old, 1, &old), Some(made(1, roster(0, &[1]))));
    }

    #[test]
    fn joining_followers_count_when_the_last_that_counted_is_removed() {
        let removed = |followers: &[u64]| without(&joining(3, followers), MemberId(1), Version(9));
        assert_eq!(removed(&[1, 2, 3]), made(4, joining(0, &[2, 3])));
        assert_eq!(removed(&[1, 3]), made(4, roster(0, &[3])));
    }

    #[test]
    fn a_new_leader_is_not_its_own_follower() {
        let first = for_epoch(&roster(0, &[1, 2]), &contact(1), first_epoch(1), Version(9));
        assert_eq!(first, made(1, Roster { leader: contact(1), ..roster(1, &[2]) }));
    }

    #[test]
    fn a_follower_stores_a_newer_roster_once_it_has_reached_its_place_in_the_log() {
        let stored = made(3, roster(0, &[1]));
        let due = |terms, version, term, serial| {
            is_due(&storing(&node(1, terms, version), &stored), &made(serial, roster(term, &[1])))
        };
        assert_eq!([2, 3, 4].map(|serial| due(TERM_0, 9, 0, serial)), [false, false, true]);
        assert_eq!([8, 9, 10].map(|version| due(TERM_0, version, 0, 4)), [false, true, true]);
        assert!(due(TERM_1, 9, 1, 0), "a later epoch outranks the serial");
        assert!(!due(TERM_0, 10, 1, 4), "a longer log is not in that epoch yet");
    }
}
