//! Seeded runs. `SYNCLINE_SEED=N` replays one, and `SYNCLINE_LONG=1` makes 200,000.

use std::ops::Range;
use std::panic::catch_unwind;

use super::world::{Twin, World};
use crate::support::{Random, seed_asked_for, sized};

const STEPS: usize = 700;

fn some_of(world: &mut World, percent: usize) -> Vec<usize> {
    world.all().into_iter().filter(|_| world.random.percent(percent)).collect()
}

/// Mostly one of the last few.
fn recent(random: &mut Random, count: usize) -> usize {
    let among = if random.percent(80) { count.min(2) } else { count };
    count - 1 - random.below(among)
}

fn disturb(world: &mut World, node: usize) {
    match world.random.below(20) {
        0..10 if world.nodes[node].process.attempt.is_none() => {
            let (members, answering) = (some_of(world, 80), some_of(world, 85));
            let needed = world.random.pick(&[
                0,
                1,
                1,
                1,
                members.len() / 2,
                members.len() / 2,
                members.len().max(1) - 1,
            ]);
            let _ = world.propose(node, &members, &answering, needed);
        }
        0..10 => world.give_up(node),
        10..17 => world.crash(node),
        17 => world.nodes[node].back_up(world.random.number()),
        _ => world.replace_disk(node),
    }
}

/// The kinds of step in which a node works, and neither fails nor learns the register.
pub const WORK: Range<usize> = 7..100;

pub fn step(world: &mut World, node: usize, kinds: Range<usize>) {
    let (attempt, confirmation) = (
        recent(&mut world.random, world.attempts.len()),
        recent(&mut world.random, world.confirmations.len()),
    );
    match kinds.start + world.random.below(kinds.len()) {
        0..4 => disturb(world, node),
        4..7 => world.learn(node),
        7..20 => world.seal(attempt, node),
        20..30 => drop(world.complete(attempt)),
        30..45 => world.deliver(confirmation),
        _ if world.nodes[node].process.attempt.is_some() => drop(world.advance(node)),
        _ if world.nodes[node].process.shipped.is_some() => world.nodes[node].sync(),
        45..65 if world.nodes[node].serves() => world.ship(node),
        _ if world.nodes[node].serves() => {}
        45..60 => world.follow(node),
        _ if world.nodes[node].apply() => {}
        _ => world.fetch(node),
    }
    world.acknowledge(node);
}

fn run(seed: u64, twin: Option<Twin>, has_stores: bool) -> World {
    let mut random = Random::new(seed);
    let count = random.pick(&[2, 3, 3, 3, 4, 5]);
    let (mut world, mut awake) = (World::new(count, count / 2, random, has_stores), Vec::new());
    world.twin = twin;
    for turn in 0..STEPS {
        if turn % 50 == 0 || awake.is_empty() {
            awake = some_of(&mut world, 80);
        } else if world.checker.violation.is_none() {
            let node = world.random.pick(&awake);
            step(&mut world, node, 0..100);
        }
    }
    world
}

/// Returns false if so many disks are gone that the database has to ask an operator.
fn recover(world: &mut World) -> bool {
    let all = world.all();
    all.iter().for_each(|node| world.give_up(*node));
    let last = world.record.complete.clone().unwrap();
    let lost: Vec<_> = last
        .members
        .iter()
        .filter(|member| world.nodes.iter().all(|node| node.contact.id != member.id))
        .collect();
    let recovered = all.iter().any(|node| world.take_epoch(*node, &all, all.len() - 1).is_ok());
    assert_eq!(recovered, lost.len() <= last.needed || !lost.contains(&&last.leader));
    for node in world.nodes.iter_mut().filter(|_| recovered) {
        node.replica.check_store();
        assert!(world.acknowledged.iter().all(|write| node.replica.history.has(*write)));
    }
    recovered
}

/// What the run has reached: writes, and changes of leader, of members and of w, an attempt left over, recovery.
fn checked_run(seed: u64, has_stores: bool) -> [bool; 6] {
    let mut world = run(seed, None, has_stores);
    let changes = || world.completed.iter().zip(&world.completed[1..]);
    let reached = [
        !world.acknowledged.is_empty(),
        changes().any(|(a, b)| a.leader != b.leader),
        changes().any(|(a, b)| a.members.len() != b.members.len()),
        changes().any(|(a, b)| a.needed != b.needed),
        world
            .attempts
            .iter()
            .any(|attempt| attempt.opened.is_some() && !world.completed.contains(&attempt.granted)),
        recover(&mut world),
    ];
    assert_eq!(world.checker.violation, None);
    reached
}

/// Checks so many runs, or the one in `SYNCLINE_SEED`. More than a fifth must reach each thing that `checked_run` reports.
pub fn check_seeds<const N: usize>(
    runs: u64,
    stores_every: u64,
    checked_run: fn(u64, bool) -> [bool; N],
) {
    if let Some(seed) = seed_asked_for() {
        return println!("{:?}", checked_run(seed, true));
    }
    let mut reached = [0; N];
    for seed in 0..runs {
        let run = catch_unwind(|| checked_run(seed, seed % stores_every == 0));
        let run = run.unwrap_or_else(|_| panic!("replay with SYNCLINE_SEED={seed}"));
        reached.iter_mut().zip(run).for_each(|(count, has)| *count += u64::from(has));
    }
    println!("of {runs} runs: {reached:?}");
    assert!(
        reached.iter().all(|count| *count > runs / 5),
        "the runs reach too little: {reached:?}"
    );
}

#[test]
fn acknowledged_writes_survive_changes_of_leader_members_and_w() {
    let (runs, stores_every) = sized((200, 20), (2_000, 10), (200_000, 99));
    check_seeds(runs, stores_every, checked_run);
}

/// Each search begins at a seed that is known to catch its twin.
#[test]
fn each_known_bad_twin_loses_a_write() {
    use Twin::*;
    for (twin, known_seed) in [
        (SkipComplete, 11),
        (CompleteLate, 8),
        (LongestLogWins, 108),
        (NameAsId, 3),
        (ConfirmBeforeSync, 117),
        (PromiseInMemory, 4_922),
        (NextBest, 620),
    ] {
        let seed = (known_seed..50_000)
            .find(|seed| run(*seed, Some(twin), false).checker.violation.is_some());
        let seed = seed.unwrap_or_else(|| panic!("{twin:?} is not caught"));
        assert_eq!(run(seed, None, false).checker.violation, None);
        println!("seed {seed} catches {twin:?}");
    }
}
