//! The stamps' store against a map that forgets nothing, through spills, rollbacks and restarts.

use std::collections::BTreeMap;

use crate::Random;
use crate::change::Value;
use crate::memory::{Memory, Rows};
use crate::merge::message::Stamp;
use crate::merge::stamps::{RowStamps, Stamps, row_key};
use crate::merge::state::{RECENT, STAMPS};

const ROWS: usize = 6;
/// Times lie up to so far above the horizon, in any order: a late writer's entry replaces a newer one.
const SPREAD: usize = 20;

pub fn check(seed: usize) {
    let (mut tables, mut random) = (Memory::new(&Rows::new()), Random::new(seed as u64));
    let (mut stamps, mut twin, mut horizon) = (Stamps::default(), BTreeMap::new(), 0);
    let key = |row: usize| row_key("t", &[Value::Integer(row as i64)]);
    for _ in 0..60 {
        let (mark, before) = (stamps.mark(), twin.clone());
        for _ in 0..random.below(4) {
            let (row, at) = (random.below(ROWS), horizon + random.below(SPREAD) as u64);
            stamps.set(
                key(row),
                RowStamps { inserted: Stamp { at, writer: 0 }, ..RowStamps::default() },
            );
            twin.insert(row, at);
        }
        if random.below(5) == 0 {
            stamps.roll_back(mark);
            twin = before;
        }
        horizon += random.below(3) as u64;
        stamps.most_bytes = [0, 40, usize::MAX][random.below(3)];
        stamps.save(&mut tables, horizon).unwrap();
        if random.below(8) == 0 {
            stamps = Stamps::load(&mut tables).unwrap();
        }
        for (row, at) in &twin {
            let found = stamps.get(&mut tables, &key(*row)).unwrap().inserted.at;
            assert_eq!(found.max(horizon), horizon.max(*at), "row {row}");
        }
    }
    stamps.save(&mut tables, u64::MAX).unwrap();
    assert!(tables.table(RECENT).is_empty() && tables.table(STAMPS).is_empty(), "stamps are left");
}
