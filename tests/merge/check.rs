//! Checks `crates/protocol/src/merge` against a dumb twin: `merge-check orders RULES`, `merge-check random RULES FIRST_SEED COUNT`,
//! `merge-check stamps`, `merge-check stories`, or `merge-check tampered`. RULES is `legacy` (the batches that 0.2.0
//! stored) or `current`; random histories can also be `mixed`, or have `decisions`.

// The included sources name their two crates like this.
extern crate self as syncline_base;

#[allow(dead_code, unused_imports, reason = "the engine uses the rest")]
#[path = "../../crates/base/src"]
mod base {
    pub mod change;
    pub mod codes;
    pub mod error;
}
#[allow(dead_code, unused_imports, reason = "the engine uses the rest")]
#[path = "../../crates/protocol/src/merge/mod.rs"]
mod merge;
#[allow(dead_code, reason = "the other tests use the rest")]
#[path = "../kit/src"]
mod support {
    pub mod random;
    mod tier;
}
mod account;
mod current;
mod decisions;
mod memory;
mod replay_stories;
mod stamps;
mod stories;
mod tampered;
mod twin;
mod world;

use base::{change, codes, error};
use memory::{COUNTER, CUSTOMER, VISIT};
use merge::message::Evidence;
use support::random::Random;
use world::Sql::{self, Add, Delete, Insert, InsertGuest, Set, SwapMails};
use world::World;

const TRANSACTIONS: [&[Sql]; 12] = [
    &[Set(CUSTOMER, 2, 1, -1), Set(CUSTOMER, 2, 4, -1), Set(CUSTOMER, 2, 5, -1)],
    &[Delete(CUSTOMER, 2)],
    &[Delete(CUSTOMER, 2), Insert(CUSTOMER, 2, 2)],
    &[Insert(CUSTOMER, 3, 3)],
    &[Set(CUSTOMER, 1, 2, 3)],
    &[SwapMails(1, 2)],
    &[Insert(VISIT, 2, 2)],
    &[Set(VISIT, 1, 2, 0)],
    &[Set(VISIT, 1, 3, 0)],
    &[Add(CUSTOMER, 2, -4)],
    &[Add(COUNTER, 9, 1)],
    &[Set(CUSTOMER, 2, 0, 3)],
];

const STAMP_CASES: usize = 2000;

const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

/// Which rules the writers of a history use.
#[derive(Clone, Copy, PartialEq)]
enum Era {
    Legacy,
    Current,
    /// The stream has batches of both kinds, as upgrades and downgrades leave it.
    Mixed,
    /// The current rules, and operators decide what is held.
    Decisions,
}

/// Any three transactions, by three writers or by two, arrive in any order; the first arrives twice.
fn in_order(era: Era, case: usize) -> World {
    let (mut world, n) = (World::new(era == Era::Legacy, None), TRANSACTIONS.len());
    let (order, writers, chosen) = (ORDERS[case % 6], 2 + case / 6 % 2, case / 12);
    let mut made = Vec::new();
    for (i, transaction) in [chosen % n, chosen / n % n, chosen / n / n].into_iter().enumerate() {
        world.write(i % writers, TRANSACTIONS[transaction], Evidence::default());
        made.push(world.publish(i % writers, false));
    }
    for message in order.iter().chain(&order[..1]).flat_map(|i| &made[*i]) {
        world.append(message.clone());
        (0..3).for_each(|w| world.read(w, usize::MAX));
    }
    world
}

fn random_statement(random: &mut Random) -> Sql {
    let [id, other] = [(); 2].map(|()| 1 + random.below(3) as i64);
    match random.below(14) {
        0 | 1 => Insert(random.below(2), id, other),
        2 | 3 => Delete(random.below(3), id),
        4..=6 => Set(CUSTOMER, id, [1, 1, 4, 5][random.below(4)], -1),
        7 => Set(CUSTOMER, id, 2, random.below(5) as i64),
        8 => Set(VISIT, id, 2 + random.below(2), other % 2),
        9 => Set(VISIT, id, 1, other),
        10 => Set(random.below(2), id, 0, other),
        11 => Add(CUSTOMER, id, -2 * other),
        12 => Add(COUNTER, [1, 9][random.below(2)], other),
        _ => SwapMails(id, other),
    }
}

fn random_write(world: &mut World, w: usize, era: Era, random: &mut Random) {
    let mut statements = [(); 2].map(|()| random_statement(random));
    let first = random.below(4_usize).min(1);
    let mut evidence = Evidence::default();
    if era != Era::Legacy {
        let id = 1 + random.below(3) as i64;
        match random.below(12) {
            0 => statements[1] = InsertGuest(3),
            1 => statements = [Delete(CUSTOMER, id), Insert(CUSTOMER, id, 0)],
            2 => statements[1] = Insert(VISIT, 2 + id % 2, id),
            _ => {}
        }
        evidence.ignoring.extend((0..2).filter(|_| random.below(3) > 0));
        evidence.fired.extend((0..2).filter(|_| random.below(5) == 0));
        if random.below(3) == 0 {
            return world.write(w, &statements, evidence);
        }
    }
    world.write(w, &statements[first..], evidence);
}

/// In one history of eight the queue loses its tail. In the others, writers are restored and removed.
fn random_history(era: Era, seed: usize) -> World {
    let (mut random, mut delayed) = (Random::new(seed as u64), Vec::new());
    let together = [None, None, None, Some("customer.name,note"), Some("visit.*")][seed % 5];
    let mut world = World::new(matches!(era, Era::Legacy | Era::Mixed), together);
    if era == Era::Decisions && seed.is_multiple_of(7) {
        world.use_unrevised_rules();
    }
    let loses = seed.is_multiple_of(8);
    world.skew = [0, 7, 500][random.below(3)];
    let steps: usize = 10 + random.below(40) + if era == Era::Decisions { 40 } else { 0 };
    for step in 0..steps {
        let w = random.below(3);
        if era == Era::Mixed {
            if let Some(upgraded) = [1, steps / 4, steps / 3].iter().position(|at| *at == step) {
                world.switch_version((seed + upgraded) % 3);
            } else if step == 2 * steps / 3 && random.below(2) == 0 {
                world.switch_version(w);
                world.beat(w, None);
            } else if step == steps / 3 + 1 && random.below(4) > 0 {
                world.exchange();
            }
        }
        if era == Era::Current && seed.is_multiple_of(3) && random.below(8) == 0 {
            world.ahead = world.ahead.is_none().then_some(w);
        }
        if era == Era::Decisions {
            match random.below(12) {
                0 => world.exchange(),
                1 | 2 => decisions::lose_for_a_while(&mut world, w, random_statement(&mut random)),
                3 | 4 => decisions::random_decision(&mut world, w, &mut random),
                _ => {}
            }
        }
        match random.below(32) {
            0..=12 => random_write(&mut world, w, era, &mut random),
            13..=16 => delayed.extend(world.publish(w, random.below(6) > 0)),
            17..=22 => world.read(w, 1 + random.below(6)),
            23..=25 => world.beat(w, (!loses && random.below(5) == 0).then_some((w + 1) % 3)),
            26 if !delayed.is_empty() => world.append(delayed[random.below(delayed.len())].clone()),
            27 => world.restart(w),
            28 => world.reload(w, (w + 1) % 3),
            _ if loses => world.lose_tail(1 + random.below(4)),
            29 => world.restore(w),
            _ => world.back_up(w),
        }
    }
    world
}

/// Names the case of a panic.
struct Case(usize);

impl Drop for Case {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("in case {}", self.0);
        }
    }
}

fn main() {
    if std::env::args().nth(1).is_some_and(|what| what == "stamps") {
        (0..STAMP_CASES).map(Case).for_each(|case| stamps::check(case.0, |_| ()));
        return println!("{STAMP_CASES} cases");
    }
    if std::env::args().nth(1).is_some_and(|what| what == "stories") {
        let all = [&stories::ALL[..], &replay_stories::ALL].concat();
        for case in (0..all.len()).map(Case) {
            all[case.0]().finish();
        }
        return println!("{} cases", all.len());
    }
    if std::env::args().nth(1).is_some_and(|what| what == "tampered") {
        return println!("{} faults are seen", tampered::check_all());
    }
    let era = match std::env::args().nth(2).as_deref() {
        Some("legacy") => Era::Legacy,
        Some("current") => Era::Current,
        Some("mixed") => Era::Mixed,
        Some("decisions") => Era::Decisions,
        _ => panic!("name the rules: legacy, current, mixed or decisions"),
    };
    let numbers: Vec<usize> = std::env::args().skip(3).map(|text| text.parse().unwrap()).collect();
    let (cases, make): (_, fn(Era, usize) -> World) = match numbers[..] {
        [first, count] => (first..first + count, random_history),
        _ => (0..12 * TRANSACTIONS.len().pow(3), in_order),
    };
    let (mut held, mut undoing, mut reloads) = (0, 0, 0);
    let mut replays = 0;
    for case in cases.clone().map(Case) {
        let mut world = make(era, case.0);
        held += world.finish();
        replays += world.replays;
        (undoing, reloads) = (undoing + world.undoing_rounds, reloads + world.reloads);
    }
    println!(
        "{} cases: {undoing} rounds undid, {held} transactions held, {replays} replayed, {reloads} reloads",
        cases.len()
    );
}
