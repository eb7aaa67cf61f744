//! Whether a client may hear "done", given what the leader knows now.
//!
//! | preset | decision |
//! | --- | --- |
//! | `readers`, `relay` | none at `disk` or below; [`by_own_followers`] where followers are listed |
//! | `leader` | [`by_own_followers`] |
//! | `quorum` | [`in_cluster`] for a commit; [`by_own_followers`] for an answer that wrote nothing |
//! | `writers` | as `leader`, and at `all` the shared log as well |
//!
//! The caller still has to check that its own history has the commit.

use syncline_base::change::Epoch;
use syncline_base::change::member::{Roster, term_of};

use super::Level;
use super::confirmations::{Confirmations, Confirmed, needed, needed_of};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    Acknowledged,
    Wait,
    /// No confirmation can arrive any more.
    Never,
}

/// What followers have confirmed in an epoch that this node leads or has led.
#[derive(Clone, Copy)]
pub struct Tally<'a> {
    pub confirmations: &'a Confirmations,
    pub roster: &'a Roster,
}

/// What a client waits for, and what this node has for it.
pub struct Evidence<'a> {
    /// The epoch of the commit.
    pub epoch: Epoch,
    pub wanted: Confirmed,
    /// None unless this node leads.
    pub current: Option<Tally<'a>>,
    pub retired: Option<Tally<'a>>,
}

/// The last epoch that the cluster's manager has marked complete.
pub struct CompleteEpoch {
    pub term: u64,
    pub followers: usize,
    pub needed: usize,
}

impl<'a> Evidence<'a> {
    fn retired_in_epoch(&self) -> Option<Tally<'a>> {
        self.retired.filter(|retired| retired.roster.epoch == self.epoch)
    }
}

/// `is_waived`: the leader has degraded, and this client accepts that.
pub fn by_own_followers(evidence: &Evidence<'_>, level: Level, is_waived: bool) -> Decision {
    let is_reached =
        |tally: Tally<'_>| tally.confirmations.satisfy(level, tally.roster, evidence.wanted);
    match evidence.current {
        _ if level <= Level::Disk => Decision::Acknowledged,
        Some(current) if is_waived || is_reached(current) => Decision::Acknowledged,
        Some(_) => Decision::Wait,
        // The last confirmations may have arrived just before this node stepped down.
        None if evidence.retired_in_epoch().is_some_and(is_reached) => Decision::Acknowledged,
        None => Decision::Never,
    }
}

/// `asked` is the client's own level. `own_term` is that of this copy's position.
pub fn in_cluster(
    evidence: &Evidence<'_>,
    asked: Option<Level>,
    complete: Option<CompleteEpoch>,
    own_term: u64,
) -> Decision {
    if asked.is_some_and(|level| level <= Level::Disk) {
        return Decision::Acknowledged;
    }
    let Some(complete) = complete else { return Decision::Wait };

    // Followers count only in a complete epoch: one that is merely being tried can be left out of the history. The
    // commit's own epoch is complete, or this node would not have written in it.
    for Tally { confirmations, roster } in
        evidence.current.into_iter().chain(evidence.retired_in_epoch())
    {
        let is_complete = roster.epoch == evidence.epoch || term_of(roster.epoch) == complete.term;
        let needed = asked.map(|level| needed(level, roster)).or(roster.granted);
        let confirmed = confirmations.names(roster, evidence.wanted).count();
        if is_complete && needed.is_some_and(|needed| confirmed >= needed) {
            return Decision::Acknowledged;
        }
    }

    // A later epoch became complete only after enough followers had its whole history, of which this copy is a part.
    let is_inherited = complete.term > term_of(evidence.epoch) && complete.term == own_term;
    let is_enough =
        asked.is_none_or(|level| needed_of(level, complete.followers) <= complete.needed);
    if is_inherited && is_enough { Decision::Acknowledged } else { Decision::Wait }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::Version;
    use syncline_base::change::member::{
        Contact, EPOCHS_PER_TERM, ListedFollower, MemberId, NodeView,
    };

    /// The term and version of the write that the client waits for.
    const TERM: u64 = 2;
    const VERSION: u64 = 10;

    /// An epoch that this node leads or has led, in which `acks` of its `followers` have the write.
    #[derive(Debug, Clone, Copy)]
    struct Led {
        term: u64,
        followers: usize,
        granted: usize,
        acks: usize,
    }

    impl Led {
        /// The followers without the write have confirmed the version before it.
        fn build(self) -> (Confirmations, Roster) {
            let epoch = Epoch(self.term * EPOCHS_PER_TERM);
            let mut roster = Roster { epoch, granted: Some(self.granted), ..Roster::default() };
            let mut confirmations = Confirmations::default();
            for index in 0..self.followers {
                let contact = Contact { id: MemberId(index as u64 + 1), ..Contact::default() };
                roster.followers.push(ListedFollower { contact: contact.clone(), counts: true });
                let version = if index < self.acks { VERSION + index as u64 } else { VERSION - 1 };
                let mut view = NodeView { contact, ..NodeView::default() };
                view.position.version = Version(version);
                view.record.roster = roster.clone();
                confirmations.record(&roster, &view, 0);
            }
            (confirmations, roster)
        }
    }

    #[derive(Debug, Clone, Copy)]
    struct Case {
        asked: Option<Level>,
        current: Option<Led>,
        retired: Option<Led>,
        /// The term, followers and required acks of the last complete epoch.
        complete: Option<(u64, usize, usize)>,
        own_term: u64,
    }

    /// A deposed leader of three nodes that knows of no ack and no successor.
    const DEPOSED: Case = Case {
        asked: None,
        current: None,
        retired: None,
        complete: Some((TERM, 2, 1)),
        own_term: TERM,
    };
    const ONE_ACK: Led = Led { term: TERM, followers: 2, granted: 1, acks: 1 };

    fn tally((confirmations, roster): &(Confirmations, Roster)) -> Tally<'_> {
        Tally { confirmations, roster }
    }

    fn evidence<'a>(
        current: Option<&'a (Confirmations, Roster)>,
        retired: Option<&'a (Confirmations, Roster)>,
    ) -> Evidence<'a> {
        Evidence {
            epoch: Epoch(TERM * EPOCHS_PER_TERM),
            wanted: Confirmed { version: Version(VERSION), beat: 0 },
            current: current.map(tally),
            retired: retired.map(tally),
        }
    }

    fn decide(case: Case) -> Decision {
        let current = case.current.map(Led::build);
        let retired = case.retired.map(Led::build);
        let evidence = evidence(current.as_ref(), retired.as_ref());
        let complete = case.complete.map(|(term, followers, needed)| CompleteEpoch {
            term,
            followers,
            needed,
        });
        in_cluster(&evidence, case.asked, complete, case.own_term)
    }

    /// Lists the complete epochs that are known to have the write, and counts the disks in each, with the leader's.
    fn oracle(case: Case) -> bool {
        let mut proofs = Vec::new();
        if let Some((term, followers, granted)) = case.complete {
            proofs.extend(case.current.filter(|led| [TERM, term].contains(&led.term)));
            proofs.extend(case.retired.filter(|led| led.term == TERM));
            if term > TERM && case.own_term == term {
                proofs.push(Led { term, followers, granted, acks: granted });
            }
        }
        let mut counts = proofs.iter().map(|led| (led.acks + 1, led.followers + 1));
        match case.asked {
            None => proofs.iter().any(|led| led.acks >= led.granted),
            Some(Level::Memory | Level::Disk) => true,
            Some(Level::Followers(count)) => counts.any(|(disks, _)| disks > count as usize),
            Some(Level::Quorum) => counts.any(|(disks, nodes)| disks > 1 && 2 * disks > nodes),
            Some(Level::All) => counts.any(|(disks, nodes)| disks > 1 && disks == nodes),
        }
    }

    /// Every epoch of up to five nodes in these terms, and the absence of one.
    fn epochs(terms: &[u64]) -> Vec<Option<Led>> {
        let mut all = vec![None];
        for &term in terms {
            for followers in 0..5 {
                for granted in 0..=followers {
                    all.extend(
                        (0..=followers).map(|acks| Some(Led { term, followers, granted, acks })),
                    );
                }
            }
        }
        all
    }

    /// Compares the decision with the oracle at every level, and for every term of the copy.
    fn compare(case: Case) {
        use Level::*;
        let levels = [Memory, Disk, Followers(1), Followers(3), Quorum, All];
        for asked in levels.map(Some).into_iter().chain([None]) {
            for own_term in TERM..TERM + 3 {
                let case = Case { asked, own_term, ..case };
                let expected = if oracle(case) { Decision::Acknowledged } else { Decision::Wait };
                assert_eq!(decide(case), expected, "{case:?}");
            }
        }
    }

    #[test]
    fn the_decision_in_a_cluster_equals_a_count_of_disks() {
        for epoch in epochs(&[TERM - 1, TERM, TERM + 1, TERM + 2]) {
            let complete = epoch.map(|led| (led.term, led.followers, led.granted));
            compare(Case { complete, ..DEPOSED });
            for complete in [None, Some((TERM, 2, 1)), Some((TERM + 1, 3, 1))] {
                compare(Case { complete, retired: epoch, ..DEPOSED });
                compare(Case { complete, current: epoch, ..DEPOSED });
                compare(Case { complete, current: epoch, retired: Some(ONE_ACK), ..DEPOSED });
            }
        }
    }

    #[test]
    fn an_ack_that_arrived_before_the_leader_stepped_down_counts() {
        assert_eq!(decide(DEPOSED), Decision::Wait);
        assert_eq!(decide(Case { retired: Some(ONE_ACK), ..DEPOSED }), Decision::Acknowledged);
    }

    #[test]
    fn an_ack_in_a_later_epoch_counts_once_that_epoch_is_complete() {
        let current = Some(Led { term: TERM + 1, ..ONE_ACK });
        let tried = Case { current, own_term: TERM + 1, ..DEPOSED };
        assert_eq!(decide(tried), Decision::Wait);
        assert_eq!(
            decide(Case { complete: Some((TERM + 1, 2, 1)), ..tried }),
            Decision::Acknowledged
        );
    }

    /// Until the old leader follows its successor, its copy may have a write that the successor lacks.
    #[test]
    fn a_successor_vouches_only_for_a_copy_in_its_own_term() {
        let replaced = Case { complete: Some((TERM + 1, 2, 1)), ..DEPOSED };
        assert_eq!(decide(replaced), Decision::Wait);
        assert_eq!(decide(Case { own_term: TERM + 1, ..replaced }), Decision::Acknowledged);
    }

    #[test]
    fn a_degraded_epoch_does_not_lower_the_level_that_the_client_asked_for() {
        let degraded = Case { complete: Some((TERM + 1, 2, 0)), own_term: TERM + 1, ..DEPOSED };
        assert_eq!(decide(degraded), Decision::Acknowledged);
        assert_eq!(decide(Case { asked: Some(Level::Quorum), ..degraded }), Decision::Wait);
    }

    #[test]
    fn a_leader_waits_for_its_followers_until_it_steps_down() {
        use Decision::*;
        use Level::*;
        let (one_ack, no_ack) = (Some(ONE_ACK), Some(Led { acks: 0, ..ONE_ACK }));
        let other_epoch = Some(Led { term: TERM + 1, ..ONE_ACK });
        for case @ (level, current, retired, is_waived, expected) in [
            (Memory, None, None, false, Acknowledged),
            (Disk, None, None, false, Acknowledged),
            (Followers(1), one_ack, None, false, Acknowledged),
            (Followers(1), no_ack, None, false, Wait),
            (All, one_ack, None, false, Wait),
            (All, no_ack, None, true, Acknowledged),
            (Followers(1), None, one_ack, false, Acknowledged),
            (Followers(1), None, no_ack, false, Never),
            (Followers(1), None, other_epoch, false, Never),
            (Followers(1), None, None, true, Never),
        ] {
            let (current, retired) = (current.map(Led::build), retired.map(Led::build));
            let evidence = evidence(current.as_ref(), retired.as_ref());
            assert_eq!(by_own_followers(&evidence, level, is_waived), expected, "{case:?}");
        }
    }
}
