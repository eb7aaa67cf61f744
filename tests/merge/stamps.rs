//! The store of stamps and marks against a map that forgets nothing, through spills, rollbacks and restarts.

use std::collections::BTreeMap;

use crate::Random;
use crate::change::Value;
use crate::memory::{Memory, Rows};
use crate::merge::marks::{Mark, MarkKind};
use crate::merge::message::{Stamp, TransactionId};
use crate::merge::stamps::{Horizon, RowStamps, Stamps, row_key};
use crate::merge::state::{RECENT, STAMPS};

const ROWS: usize = 6;
/// Times and places lie up to so far above the horizon, in any order: a late writer's entry replaces a newer one.
const SPREAD: usize = 20;

fn random_entry(random: &mut Random, horizon: Horizon) -> RowStamps {
    let at = horizon.time + random.below(SPREAD) as u64;
    let mut entry = RowStamps { inserted: Stamp { at, writer: 0 }, ..RowStamps::default() };
    for version in 0..random.below(3_usize) as u64 {
        let kind = [MarkKind::Born, MarkKind::Held, MarkKind::Digest(at)][random.below(3)];
        let place = horizon.place + random.below(SPREAD) as u64;
        entry.marks.push(Mark { kind, place, by: TransactionId { tag: at, version } });
    }
    entry
}

/// The part of an entry that the store must not forget.
fn above(horizon: Horizon, entry: &RowStamps) -> (u64, Vec<&Mark>) {
    let marks = entry.marks.iter().filter(|mark| mark.place > horizon.place);
    (entry.inserted.at.max(horizon.time), marks.collect())
}

/// `tamper` runs before each comparison.
pub fn check(seed: usize, tamper: fn(&mut Stamps)) {
    let (mut tables, mut random) = (Memory::new(&Rows::new()), Random::new(seed as u64));
    let (mut stamps, mut twin) = (Stamps::default(), BTreeMap::new());
    let mut horizon = Horizon::default();
    let key = |row: usize| row_key("t", &[Value::Integer(row as i64)]);
    // Either part of the horizon may lag.
    let [time_step, place_step] = [[3_usize, 3], [2, 8], [8, 2]][seed % 3];
    for _ in 0..60 {
        let (savepoint, before) = (stamps.savepoint(), twin.clone());
        for _ in 0..random.below(4) {
            let row = random.below(ROWS);
            let entry = random_entry(&mut random, horizon);
            stamps.set(key(row), entry.clone());
            twin.insert(row, entry);
        }
        if random.below(5) == 0 {
            stamps.roll_back(savepoint);
            twin = before;
        }
        horizon.time += random.below(time_step) as u64;
        horizon.place += random.below(place_step) as u64;
        stamps.most_bytes = [0, 60, usize::MAX][random.below(3)];
        stamps.save(&mut tables, horizon).unwrap();
        if random.below(8) == 0 {
            stamps = Stamps::load(&mut tables).unwrap();
        }
        tamper(&mut stamps);
        for (row, entry) in &twin {
            let found = stamps.get(&mut tables, &key(*row)).unwrap();
            assert_eq!(above(horizon, &found), above(horizon, entry), "row {row}");
        }
    }
    stamps.save(&mut tables, Horizon { time: u64::MAX, place: u64::MAX }).unwrap();
    assert!(tables.table(RECENT).is_empty() && tables.table(STAMPS).is_empty(), "stamps are left");
}
