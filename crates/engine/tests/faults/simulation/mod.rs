//! A seeded simulation of a leader and its followers.
//!
//! One thread runs the library's pure rules in the order in which `engine::leader` calls them. A step of a node writes
//! to its copy at most once, so a crash or a message can come between any two such writes.
//!
//! | file | subject |
//! | --- | --- |
//! | `world`, `context`, `network` | the event loop; lost, repeated, late and one-way messages |
//! | `faults`, `operator` | crashes, wipes and restores; promotions, removals and the final repair |
//! | `node`, `leader`, `follower`, `candidate` | the engine's steps |
//! | `replica` | a copy as plain values, and a SQLite store on a power-loss disk that must agree with it |
//! | `checker` | the invariants |
//! | `cluster` | the same replicas and checker under a manager |
//!
//! SQLite takes most of a run's time, so only some seeds have stores beside the plain copies.
//! `SYNCLINE_SEED=N` replays one run with stores and prints its trace. `SYNCLINE_LONG=1` makes 200,000 runs.
//!
//! Left out: the engine's threads and locks, trimmed logs, reads, `degrade`, and disk images that are put back.

mod candidate;
mod checker;
mod cluster;
mod context;
mod faults;
mod follower;
mod leader;
mod network;
mod node;
mod operator;
mod replica;
mod world;

use std::collections::BTreeMap;
use std::panic::catch_unwind;

use checker::Violation;
use context::{Context, Event, Setup, Twin};
use world::World;

use crate::support::{seed_asked_for, sized};

const THREADS: usize = 2;

/// The percentage of runs that must reach each event.
const COVERAGE: [(Event, u64); 14] = [
    (Event::Acknowledged, 80),
    (Event::Promoted, 50),
    (Event::HandedOver, 20),
    (Event::AcceptedLoss, 5),
    (Event::Refused, 20),
    (Event::BrokeOff, 5),
    (Event::Rewound, 20),
    (Event::Deposed, 10),
    (Event::CrashedBeforeSync, 10),
    (Event::CrashedInPromotion, 10),
    (Event::PromotedConcurrently, 10),
    (Event::Wiped, 10),
    (Event::Restored, 10),
    (Event::Removed, 10),
];

fn run(setup: Setup) -> Context {
    let mut world = World::new(setup);
    faults::run(&mut world);
    operator::repair(&mut world);
    world.cx
}

fn replay(seed: u64) {
    let outcome = run(Setup { seed, has_stores: true, prints: true, twin: None });
    assert_eq!(outcome.checker.violation, None, "replay with SYNCLINE_SEED={seed}");
}

/// Returns the events of each run, once for each run that reached them.
fn run_seeds(seeds: impl Iterator<Item = u64>, stores_every: u64) -> Vec<Event> {
    let events_of = |seed| {
        let setup = Setup { seed, has_stores: seed % stores_every == 0, ..Setup::default() };
        let passed = catch_unwind(|| run(setup)).ok().filter(|cx| cx.checker.violation.is_none());
        passed.map(|cx| cx.reached).unwrap_or_else(|| {
            println!("SYNCLINE_SEED={seed} fails:");
            replay(seed);
            panic!("seed {seed} failed, but its replay passed")
        })
    };
    seeds.flat_map(events_of).collect()
}

#[test]
fn acknowledged_writes_survive_and_copies_converge() {
    if let Some(seed) = seed_asked_for() {
        return replay(seed);
    }
    let (runs, stores_every) = sized((300, 15), (2_000, 5), (200_000, 99));
    let threads: [_; THREADS] = std::array::from_fn(|first| {
        std::thread::spawn(move || run_seeds((first as u64..runs).step_by(THREADS), stores_every))
    });
    let mut reached = BTreeMap::<Event, u64>::new();
    for event in threads.into_iter().flat_map(|thread| thread.join().expect("every run passes")) {
        *reached.entry(event).or_default() += 1;
    }
    println!("of {runs} runs: {reached:?}");
    for (event, percent) in COVERAGE {
        assert!(
            reached.get(&event) >= Some(&(runs * percent / 100)),
            "too few runs reach {event:?}"
        );
    }
}

/// A follower undoes commits, and then takes them again from a deposed leader.
#[test]
fn commits_that_come_back_in_their_own_epoch_are_no_longer_held() {
    replay(78_507);
}

#[test]
fn a_seed_gives_the_same_run_with_and_without_stores() {
    let end = |has_stores| run(Setup { seed: 1, has_stores, ..Setup::default() }).random.number();
    assert_eq!(end(true), end(false));
}

/// A twin is caught when it loses an acknowledged write with a seed that the real rules pass. The search begins at
/// a seed that is known to catch it, and goes on only after the simulation has changed.
fn assert_caught(twin: Twin, known_seed: u64) {
    let violation = |seed, twin| run(Setup { seed, twin, ..Setup::default() }).checker.violation;
    let loses = |seed: &u64| violation(*seed, Some(twin)).is_some_and(Violation::is_loss);
    let seed = (known_seed..known_seed + 10_000).find(loses).expect("the twin loses a write");
    assert_eq!(violation(seed, None), None, "replay with SYNCLINE_SEED={seed}");
    println!("seed {seed} catches {twin:?}");
}

#[test]
fn a_twin_that_confirms_before_its_sync_is_caught() {
    assert_caught(Twin::ConfirmBeforeSync, 130);
}

#[test]
fn a_twin_that_counts_a_joiner_at_once_is_caught() {
    assert_caught(Twin::JoinerCountsAtOnce, 105);
}

#[test]
fn a_twin_that_promotes_the_longest_log_is_caught() {
    assert_caught(Twin::LongestLogWins, 68);
}

#[test]
fn a_twin_that_knows_members_by_name_is_caught() {
    assert_caught(Twin::NameAsId, 205);
}

#[test]
fn a_twin_that_ignores_its_seal_is_caught() {
    assert_caught(Twin::SealIgnored, 13);
}

#[test]
fn a_twin_that_ranks_a_restart_above_a_promotion_is_caught() {
    assert_caught(Twin::RestartOutranksPromotion, 1_153);
}
