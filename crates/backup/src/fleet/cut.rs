//! Chooses a version of each backup so that every transaction over several databases is restored whole, or not at all.
//!
//! ```text
//! participant   ── prepare ─────────────── apply ──►
//!                       ▲                  │ needs
//! decider       ────────┴─ needs ─ decide ◄┘ ──────►
//! ```
//!
//! Each backup ends at a time of its own. A database goes back before its first commit that needs what another lacks, and
//! that repeats until nothing moves. A commit needs only earlier ones, so none goes back behind the backup that ends first.
//! An abort needs its prepare too, because it replaces the decision of the participant's previous part.
//!
//! # What is left out
//!
//! A commit before a backup's oldest snapshot is not seen. A database that has survived does not go back, and neither does
//! one whose partner went on without its side of a transaction. Nor does any go back for a dropped one. These cases are
//! reported.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use syncline_base::change::Version;
use syncline_base::error::{Kind, Result};
use syncline_protocol::order::placement::name_in;

use super::trace::{Event, Trace};
use crate::scratch::Scratch;

/// A commit that lies behind the end of its backup. A surviving database has it.
const UNSTORED: Version = Version(u64::MAX);
/// How far a decider's clock may be ahead of its participant's.
pub(super) const CLOCK_SKEW: Duration = Duration::from_secs(5);

pub struct Member {
    /// A name, or `NAME@ID`.
    pub key: String,
    /// None if its backup cannot be restored.
    pub trace: Option<Trace>,
    pub fate: Fate,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Fate {
    Lost,
    /// A copy exists, so it is not restored.
    Survived,
    /// It is restored only if it is undropped, and then to its newest version.
    Dropped,
}

/// What becomes of a part that is prepared at the cut.
#[derive(Clone, Copy, PartialEq)]
pub enum PreparedParts {
    /// A node asks the decider.
    Finished,
    /// A plain file has no such parts.
    Discarded,
}

pub struct Cut {
    /// One for each member. It means nothing for one that is not restored.
    pub versions: Vec<Version>,
    /// One sentence for each pair of databases that may not fit.
    pub mismatches: Vec<String>,
}

/// `database` may have `commit` only if `other` has `needed`.
#[derive(Debug, Clone, Copy)]
struct Need {
    database: usize,
    commit: Version,
    other: usize,
    needed: Version,
    /// Otherwise it is only reported.
    may_go_back: bool,
}

impl Need {
    fn is_broken(&self, cut: &[Version]) -> bool {
        self.commit <= cut[self.database] && cut[self.other] < self.needed
    }
}

/// The latest versions, at or before `cut`, that break no need. Pure.
fn whole_cut(mut cut: Vec<Version>, needs: &[Need]) -> Vec<Version> {
    loop {
        let before = cut.clone();
        for need in needs {
            if need.may_go_back && need.is_broken(&cut) {
                cut[need.database] = Version(need.commit.0 - 1);
            }
        }
        if cut == before {
            return cut;
        }
    }
}

/// May download snapshots to a folder below `scratch`, one at a time.
pub fn cut_together(members: &[Member], parts: PreparedParts, scratch: &Path) -> Result<Cut> {
    let mut needs = needs_of_decisions(members, parts);
    needs.extend(needs_of_applied_parts(members, scratch)?);
    for need in &mut needs {
        need.may_go_back &=
            members[need.database].fate == Fate::Lost && members[need.other].fate != Fate::Dropped;
    }
    let end = |member: &Member| match &member.trace {
        _ if member.fate == Fate::Survived => UNSTORED,
        Some(trace) => trace.wanted,
        None => Version(0),
    };
    let versions = whole_cut(members.iter().map(end).collect(), &needs);

    let mut pairs = BTreeSet::new();
    needs.retain(|need| need.is_broken(&versions));
    needs.sort_by_key(|need| need.commit);
    needs.retain(|need| pairs.insert((need.database, need.other)));
    let name = |member: &Member| match member.fate {
        Fate::Dropped => format!("{} (dropped)", name_in(&member.key)),
        Fate::Lost | Fate::Survived => name_in(&member.key).to_owned(),
    };
    let describe = |need: &Need| {
        let [one, other] = [need.database, need.other].map(|it| name(&members[it]));
        format!("version {} of {one} is part of a transaction that {other} may lack", need.commit)
    };
    Ok(Cut { versions, mismatches: needs.iter().map(describe).collect() })
}

fn traces(members: &[Member]) -> impl Iterator<Item = (usize, &Trace)> {
    members.iter().enumerate().filter_map(|(index, it)| Some((index, it.trace.as_ref()?)))
}

/// The first event about this part or a later one.
fn event_from(events: Option<&Vec<Event>>, part: Version) -> Option<&Event> {
    let events = events?;
    events.get(events.partition_point(|event| event.part < part))
}

fn needs_of_decisions(members: &[Member], parts: PreparedParts) -> Vec<Need> {
    // Of several members with one name, the first counts.
    let by_name: BTreeMap<_, _> =
        members.iter().map(|it| name_in(&it.key)).zip(0..members.len()).rev().collect();
    let mut needs = Vec::new();
    for (database, decider) in traces(members) {
        for ((name, tag), events) in &decider.decided {
            // A participant that was purged asks for nothing.
            let Some(&other) = by_name.get(name.as_str()) else { continue };
            let mut need = |event: &Event, needed, may_go_back: bool| {
                needs.push(Need { database, commit: event.commit, other, needed, may_go_back });
            };
            let Member { trace: Some(participant), .. } = &members[other] else {
                need(&events[0], UNSTORED, false);
                continue;
            };
            let finished = participant.finished.get(&(members[database].key.clone(), *tag));
            let begun = participant.catalog.history.ranges[0].snapshots[0].modified;
            for event in events {
                let epoch = participant.catalog.lineage.at(event.part);
                if epoch.is_some_and(|it| it.tag.0 == *tag as u64) {
                    need(event, event.part, true);
                    if parts == PreparedParts::Discarded && event.part >= participant.first {
                        let finish = event_from(finished, event.part);
                        need(event, finish.map_or(UNSTORED, |it| it.commit), true);
                    }
                } else if participant.ends_before(event, decider, Duration::ZERO) {
                    need(event, UNSTORED, true);
                } else if event.is_committed && event.at > begun {
                    // An older decision concerns an earlier database of that name.
                    need(event, UNSTORED, false);
                }
            }
        }
    }
    needs
}

fn needs_of_applied_parts(members: &[Member], scratch: &Path) -> Result<Vec<Need>> {
    let by_key: BTreeMap<_, _> = members.iter().map(|it| &it.key).zip(0..).collect();
    let mut snapshots = BTreeMap::new();
    let mut needs = Vec::new();
    for (database, participant) in traces(members) {
        for ((key, tag), events) in &participant.finished {
            let Some(&other) = by_key.get(key) else { continue };
            let mut need = |event: &Event, needed, may_go_back: bool| {
                needs.push(Need { database, commit: event.commit, other, needed, may_go_back });
            };
            let epoch = (name_in(&members[database].key).to_owned(), *tag);
            for event in events.iter().filter(|event| event.is_committed) {
                let Member { trace: Some(decider), .. } = &members[other] else {
                    need(event, UNSTORED, false);
                    break;
                };
                if let Some(decision) = event_from(decider.decided.get(&epoch), event.part) {
                    // If only later parts have a decision, this one's lies before the commits that were read.
                    if decision.part == event.part {
                        need(event, decision.commit, true);
                    }
                    continue;
                }
                if let Entry::Vacant(entry) = snapshots.entry(other) {
                    entry.insert(match decider.earlier_decisions(&Scratch::below(scratch)?) {
                        Err(error) if error.kind() == Kind::Corrupt => None,
                        read => Some(read?),
                    });
                }
                match &snapshots[&other] {
                    Some(earlier) if earlier.get(&epoch) >= Some(&event.part) => {}
                    Some(_) => {
                        need(event, UNSTORED, decider.ends_before(event, participant, CLOCK_SKEW));
                    }
                    None => need(event, UNSTORED, false),
                }
            }
        }
    }
    Ok(needs)
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64_with_seed;

    use super::*;

    /// Times serve as versions: a transfer is prepared at `at + 1`, decided at `at + 2`, and applied at `at + 3`.
    struct Transfer {
        participant: usize,
        decider: usize,
        at: u64,
    }

    impl Transfer {
        /// Whether both sides have it or neither, once a prepared part has asked its decider.
        fn is_whole(&self, cut: [u64; 3]) -> bool {
            let is_decided = cut[self.decider] >= self.at + 2;
            let is_applied = match cut[self.participant].saturating_sub(self.at) {
                0 => false,
                1 | 2 => is_decided,
                _ => true,
            };
            is_applied == is_decided
        }

        fn needs(&self) -> [Need; 2] {
            let sides = [(self.decider, self.participant, 2), (self.participant, self.decider, 3)];
            sides.map(|(database, other, step)| Need {
                database,
                commit: Version(self.at + step),
                other,
                needed: Version(self.at + step - 1),
                may_go_back: true,
            })
        }
    }

    #[test]
    fn the_cut_is_the_latest_of_all_whole_ones() {
        for seed in 0..500 {
            let draw = |what: u64, limit: u64| xxh3_64_with_seed(&what.to_le_bytes(), seed) % limit;
            let transfer = |n: u64| {
                let participant = draw(n, 3) as usize;
                let decider = (participant + 1 + draw(n + 10, 2) as usize) % 3;
                Transfer { participant, decider, at: 3 * n }
            };
            // The latest first, so that one pass is not enough.
            let transfers: Vec<Transfer> = (0..5).rev().map(transfer).collect();
            let ends = [20, 21, 22].map(|what| draw(what, 16));

            let all = (0..4096).map(|n: u64| [n % 16, n / 16 % 16, n / 256]);
            let stored = all.filter(|cut| cut.iter().zip(ends).all(|(at, end)| *at <= end));
            let whole = stored.filter(|cut| transfers.iter().all(|it| it.is_whole(*cut)));
            let latest = whole.max_by_key(|cut| cut.iter().sum::<u64>()).unwrap();

            let needs: Vec<Need> = transfers.iter().flat_map(Transfer::needs).collect();
            assert_eq!(whole_cut(ends.map(Version).into(), &needs), latest.map(Version), "{seed}");
            assert_eq!(latest.iter().min(), ends.iter().min(), "{seed}");
        }
    }
}
