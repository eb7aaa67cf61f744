//! Checks `src/merge` against a dumb twin: `merge-check orders`, `merge-check random FIRST_SEED COUNT`, or
//! `merge-check stamps`.

#[allow(dead_code, unused_imports, reason = "the engine uses the rest")]
#[path = "../../src"]
mod product {
    pub mod change;
    pub mod error;
    pub mod merge;
    pub mod planted;
}
#[allow(dead_code, reason = "the other tests use the rest")]
#[path = "../support"]
mod support {
    pub mod random;
    mod tier;
}
mod memory;
mod stamps;
mod twin;
mod world;

use memory::{COUNTER, CUSTOMER, VISIT};
use product::planted::planted;
use product::{change, error, merge};
use support::random::Random;
use world::Sql::{self, Add, Delete, Insert, Set, SwapMails};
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

/// Any three transactions, by three writers or by two, arrive in any order; the first arrives twice.
fn in_order(case: usize) -> World {
    let (mut world, n) = (World::new(), TRANSACTIONS.len());
    let (order, writers, chosen) = (ORDERS[case % 6], 2 + case / 6 % 2, case / 12);
    let mut made = Vec::new();
    for (i, transaction) in [chosen % n, chosen / n % n, chosen / n / n].into_iter().enumerate() {
        world.write(i % writers, TRANSACTIONS[transaction]);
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

/// In one history of eight the queue loses its tail. In the others, writers are restored and removed.
fn random_history(seed: usize) -> World {
    let (mut world, mut random, mut delayed) = (World::new(), Random::new(seed as u64), Vec::new());
    let loses = seed.is_multiple_of(8);
    world.skew = [0, 7, 500][random.below(3)];
    for _ in 0..10 + random.below(40) {
        let w = random.below(3);
        match random.below(32) {
            0..=12 => {
                let statements = [(); 2].map(|()| random_statement(&mut random));
                world.write(w, &statements[random.below(4_usize).min(1)..])
            }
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
        (0..STAMP_CASES).map(Case).for_each(|case| stamps::check(case.0));
        return println!("{STAMP_CASES} cases");
    }
    let numbers: Vec<usize> = std::env::args().skip(2).map(|text| text.parse().unwrap()).collect();
    let (cases, make): (_, fn(usize) -> World) = match numbers[..] {
        [first, count] => (first..first + count, random_history),
        _ => (0..12 * TRANSACTIONS.len().pow(3), in_order),
    };
    let (mut held, mut undoing, mut reloads) = (0, 0, 0);
    for case in cases.clone().map(Case) {
        let mut world = make(case.0);
        held += world.finish();
        (undoing, reloads) = (undoing + world.undoing_rounds, reloads + world.reloads);
    }
    println!(
        "{} cases: {undoing} rounds undid, {held} transactions held, {reloads} reloads",
        cases.len()
    );
}
