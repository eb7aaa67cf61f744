//! A placed database is moved, dropped and brought back at random, while its nodes crash.
//!
//! Each node decides by the library's `manager::duty`, from reports and a register of any age. A node deletes its copy by
//! the library's rule, too. `SYNCLINE_SEED=N` replays one run.

use std::time::Duration;

use syncline_base::change::Timestamp;
use syncline_base::change::member::MemberId;
use syncline_manager::duty::{ElectionAction, ElectionInput, EpochPolicy};
use syncline_manager::report::{Activity, CopyReport, Neighbour};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, Placement};

use super::schedule::{WORK, check_seeds, step};
use super::world::{Twin, World};
use crate::simulation::network::address_of;
use crate::support::{Random, sized};

const NODES: usize = 5;
const COPIES: usize = 3;
const STEPS: usize = 3_000;
const KEY: &str = "tenant";
const POLICY: EpochPolicy =
    EpochPolicy { level: Level::Quorum, may_degrade: false, lease: Duration::from_secs(1) };

/// A known-bad variant of the rules.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Flaw {
    /// A copy is deleted as soon as the placement leaves its node out.
    DeleteWhenUnplaced,
    /// A copy is deleted by this node's register alone, however old that is.
    DeleteByOldRecord,
    /// An old member leaves before the new one has joined.
    LeaveFirst,
    /// A new member need not be sealed for the epoch that lists it.
    JoinUnsealed,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Breach {
    LostWrite,
    TooFewMembers,
    DeletedMember,
    EpochAfterDrop,
}

struct Moves {
    world: World,
    has_copy: Vec<bool>,
    /// For each node: its last heartbeat from each node.
    heard: Vec<Vec<Neighbour>>,
    /// For each node: the register as it has learned it.
    learned: Vec<EpochRecord>,
    deleted: Vec<MemberId>,
    /// How many epochs were complete when the database was dropped.
    epochs_at_drop: Option<usize>,
    has_lost_a_disk: bool,
    flaw: Option<Flaw>,
}

fn name_of(node: usize) -> String {
    format!("n{node}")
}

impl Moves {
    fn new(seed: u64, flaw: Option<Flaw>, has_stores: bool) -> Moves {
        let mut world = World::new(COPIES, 1, Random::new(seed), has_stores);
        world.twin = (flaw == Some(Flaw::JoinUnsealed)).then_some(Twin::JoinUnsealed);
        (COPIES..NODES).for_each(|_| world.add_node());
        let nodes = (0..COPIES).map(name_of).collect();
        let placement = Placement { copies: COPIES, nodes, ..Placement::default() };
        world.swap(|record| record.placement = Some(placement));
        let mut moves = Moves {
            has_copy: (0..NODES).map(|node| node < COPIES).collect(),
            heard: Vec::new(),
            learned: vec![world.record.clone(); NODES],
            deleted: Vec::new(),
            epochs_at_drop: None,
            has_lost_a_disk: false,
            flaw,
            world,
        };
        moves.heard = vec![(0..NODES).map(|node| moves.beat(node)).collect(); NODES];
        moves
    }

    fn report(&self, node: usize) -> CopyReport {
        let member = &self.world.nodes[node];
        let view = member.view();
        let source = member.source().map(|source| self.world.nodes[address_of(source)].view());
        let keeps_up = source.is_some_and(|source| {
            source.lineage == view.lineage
                && source.position.version.0 <= view.position.version.0 + 1
        });
        let activity = match () {
            () if member.process.attempt.is_some() => Activity::Candidate,
            () if member.serves() => Activity::Leader,
            () if keeps_up => Activity::Follower,
            () => Activity::Behind,
        };
        CopyReport {
            id: member.contact.id,
            term: view.term(),
            promised: member.record.promises.last().map_or(0, |promise| promise.promotion.term),
            activity,
            is_wanted: true,
            ..CopyReport::default()
        }
    }

    fn silence(&self, node: usize) -> Neighbour {
        let mut contact = self.world.nodes[node].contact.clone();
        contact.id = MemberId(node as u64);
        Neighbour { contact, is_voter: true, ..Neighbour::default() }
    }

    fn beat(&self, node: usize) -> Neighbour {
        let copies = self.has_copy[node].then(|| (KEY.into(), self.report(node)));
        Neighbour {
            answers: true,
            reached_by: (0..NODES).map(name_of).collect(),
            copies: copies.into_iter().collect(),
            ..self.silence(node)
        }
    }

    /// This node first, as it is now.
    fn neighbours(&self, node: usize) -> Vec<Neighbour> {
        let others = (1..NODES).map(|step| self.heard[node][(node + step) % NODES].clone());
        std::iter::once(self.beat(node)).chain(others).collect()
    }

    fn learn(&mut self, node: usize) {
        self.learned[node] = self.world.record.clone();
        self.world.learn(node);
    }

    /// Asks for an epoch if that is the node's duty. No delay is kept, since none is needed for safety.
    fn stand(&mut self, node: usize, answering: &[usize]) -> Option<usize> {
        if self.world.nodes[node].process.attempt.is_some() {
            return None;
        }
        // The register refuses a proposal that rests on an older record.
        self.learn(node);
        let nodes = self.neighbours(node);
        let input = ElectionInput { database: KEY, record: &self.world.record, nodes: &nodes };
        let ElectionAction::Stand(..) = input.duty(POLICY)? else { return None };
        let mut wanted = input.wanted(POLICY);
        if self.flaw == Some(Flaw::LeaveFirst) {
            let placement = self.world.record.placement.as_ref().unwrap();
            wanted.members.retain(|member| placement.has(&member.name) || *member == wanted.leader);
            wanted.needed = wanted.members.len() / 2;
        }
        self.world.ask_for(wanted, answering).ok()
    }

    /// Makes or deletes the node's copy.
    fn tend(&mut self, node: usize) {
        let (record, name) = (&self.learned[node], name_of(node));
        let placement = record.placement.as_ref().unwrap();
        if placement.is_dropped() {
            return self.world.crash(node);
        }
        if !self.has_copy[node] {
            self.has_copy[node] = placement.has(&name);
            return;
        }
        let nodes = self.neighbours(node);
        let input = ElectionInput { database: KEY, record, nodes: &nodes };
        let deletes = match self.flaw {
            Some(Flaw::DeleteWhenUnplaced) => !placement.has(&name),
            Some(Flaw::DeleteByOldRecord) => !record.needs_copy_at(&name),
            _ => input.may_delete(self.report(node)),
        };
        if deletes {
            self.deleted.push(self.world.nodes[node].contact.id);
            self.remove_copy(node);
        }
    }

    fn remove_copy(&mut self, node: usize) {
        self.world.replace_disk(node);
        self.has_copy[node] = false;
    }

    fn change_placement(&mut self, change: impl FnOnce(&mut Placement)) {
        self.world.swap(|record| change(record.placement.as_mut().unwrap()));
    }

    fn set_dropped(&mut self, is_dropped: bool) {
        let existence = if is_dropped { Existence::Dropped(Timestamp(0)) } else { Existence::Live };
        self.change_placement(|placement| placement.existence = existence);
        self.epochs_at_drop = is_dropped.then_some(self.world.completed.len());
    }

    fn disturb(&mut self, node: usize) {
        match self.world.random.below(20) {
            _ if self.epochs_at_drop.is_some() => self.set_dropped(false),
            0..14 => {
                let mut nodes: Vec<String> = (0..NODES).map(name_of).collect();
                self.world.random.shuffle(&mut nodes);
                nodes.truncate(COPIES);
                self.change_placement(|placement| placement.nodes = nodes);
            }
            14 => self.set_dropped(true),
            // Three copies with w = 1 promise no more than this.
            15 if !self.has_lost_a_disk => {
                self.has_lost_a_disk = true;
                self.remove_copy(node);
            }
            _ => self.world.crash(node),
        }
    }

    fn step(&mut self, node: usize, awake: &[usize]) {
        match self.world.random.below(100) {
            0 if self.world.random.percent(50) => self.disturb(node),
            // An attempt that cannot go on ends after a timeout.
            0 => self.world.give_up(node),
            1..12 => {
                for other in 0..NODES {
                    if self.world.random.percent(70) {
                        let answers = awake.contains(&other);
                        let beat = if answers { self.beat(other) } else { self.silence(other) };
                        self.heard[node][other] = beat;
                    }
                }
            }
            12..15 => self.learn(node),
            15..20 => self.tend(node),
            _ if !self.has_copy[node] => {}
            // Without some luck, few moves would end.
            24 if self.world.random.percent(20) => self.calm_turn(node),
            20..24 => {
                let answering: Vec<usize> =
                    awake.iter().copied().filter(|other| self.has_copy[*other]).collect();
                self.stand(node, &answering);
            }
            _ => step(&mut self.world, node, WORK),
        }
    }

    fn breach(&self) -> Option<Breach> {
        let last = self.world.record.complete.as_ref().unwrap();
        let has_new_epoch = |count| self.world.completed.len() > count;
        match () {
            () if self.world.checker.violation.is_some() => Some(Breach::LostWrite),
            () if last.members.len() < COPIES => Some(Breach::TooFewMembers),
            () if self.deleted.iter().any(|id| last.lists(*id)) => Some(Breach::DeletedMember),
            () if self.epochs_at_drop.is_some_and(has_new_epoch) => Some(Breach::EpochAfterDrop),
            () => None,
        }
    }

    fn run(&mut self) -> Option<Breach> {
        let mut awake = Vec::new();
        for turn in 0..STEPS {
            if turn % 200 == 0 || awake.is_empty() {
                awake = (0..NODES).filter(|_| self.world.random.percent(85)).collect();
                continue;
            }
            let node = self.world.random.pick(&awake);
            self.step(node, &awake);
            if let Some(breach) = self.breach() {
                return Some(breach);
            }
        }
        None
    }

    /// Without faults: all nodes follow, and this one hears of it and does its duty.
    fn calm_turn(&mut self, node: usize) {
        let copies: Vec<usize> = (0..NODES).filter(|node| self.has_copy[*node]).collect();
        for copy in &copies {
            self.learn(*copy);
            self.world.follow(*copy);
        }
        self.heard[node] = (0..NODES).map(|other| self.beat(other)).collect();
        self.learn(node);
        if let Some(attempt) = self.stand(node, &copies) {
            self.world.carry_out(attempt, &copies);
            self.world.complete(attempt);
            self.world.give_up(node);
        } else {
            self.tend(node);
        }
    }

    /// The database arrives where it is placed, with every write, and no other copy is left.
    fn settle(&mut self) {
        (0..NODES).for_each(|node| self.world.give_up(node));
        self.set_dropped(false);
        for turn in 0..8 * NODES {
            self.calm_turn(turn % NODES);
        }
        assert_eq!(self.breach(), None);
        let record = &self.world.record;
        let (placement, last) =
            (record.placement.as_ref().unwrap(), record.complete.as_ref().unwrap());
        assert!(placement.is_reached_in(last) && record.trying.is_none(), "{record:?}");
        assert_eq!(last.leader.name, placement.nodes[0]);
        for (node, member) in self.world.nodes.iter_mut().enumerate() {
            assert_eq!(self.has_copy[node], last.lists(member.contact.id), "node {node}");
            if self.has_copy[node] {
                member.replica.check_store();
                assert!(
                    self.world.acknowledged.iter().all(|write| member.replica.history.has(*write))
                );
            }
        }
    }
}

/// What the run has reached before it was left alone: writes, a deleted copy, a leader that had no copy at first.
fn checked_run(seed: u64, has_stores: bool) -> [bool; 3] {
    let mut moves = Moves::new(seed, None, has_stores);
    assert_eq!(moves.run(), None);
    let reached = [
        !moves.world.acknowledged.is_empty(),
        !moves.deleted.is_empty(),
        moves.world.completed.iter().any(|epoch| address_of(&epoch.leader) >= COPIES),
    ];
    moves.settle();
    reached
}

#[test]
fn moves_lose_no_write_keep_the_promised_copies_and_end() {
    let (runs, stores_every) = sized((40, 20), (400, 20), (50_000, 99));
    check_seeds(runs, stores_every, checked_run);
}

/// Each search begins at a seed that is known to catch its flaw.
#[test]
fn each_known_bad_way_to_move_is_caught() {
    use Flaw::*;
    for (flaw, known_seed, expected) in [
        (DeleteWhenUnplaced, 0, Breach::DeletedMember),
        (DeleteByOldRecord, 4_377, Breach::DeletedMember),
        (LeaveFirst, 0, Breach::TooFewMembers),
        (JoinUnsealed, 164, Breach::DeletedMember),
    ] {
        let is_caught = |seed: &u64| Moves::new(*seed, Some(flaw), false).run() == Some(expected);
        let seed = (known_seed..20_000).find(is_caught);
        let seed = seed.unwrap_or_else(|| panic!("{flaw:?} is not caught"));
        assert_eq!(Moves::new(seed, None, false).run(), None);
        println!("seed {seed} catches {flaw:?}");
    }
}
