//! Each checker must see a fault: in a tampered copy, or in a doctored history.

use std::panic::{catch_unwind, set_hook, take_hook};

use crate::change::Value;
use crate::decisions::{SINGLE, replay_all};
use crate::memory::{CUSTOMER, NAME, ORIGIN, values};
use crate::merge::message::Evidence;
use crate::merge::stamps::{RowStamps, row_key};
use crate::merge::tables::Tables;
use crate::replay_stories::{LOSES, MAKES_ROOM, RENAMES, WINS, conflict};
use crate::stamps;
use crate::world::World;

/// What the checker must say, and the fault.
const ALL: [(&str, fn()); 5] = [
    ("writer 0 and the twin", tampered_row),
    ("has a stray value", || doctored_name(false)),
    ("the name 5 is lost", || doctored_name(true)),
    ("a replay has reached another row", doctored_origin),
    ("row 0", forgotten_stamp),
];

/// Returns the number of faults.
pub fn check_all() -> usize {
    for (symptom, fault) in ALL {
        set_hook(Box::new(|_| ()));
        let panic = catch_unwind(fault).err();
        drop(take_hook());
        let said = panic.as_ref().and_then(|it| it.downcast_ref::<String>());
        assert!(said.is_some_and(|it| it.contains(symptom)), "expected {symptom:?}, got {said:?}");
    }
    ALL.len()
}

fn tampered_row() {
    let mut world = World::new(false, None);
    let tables = world.tables(0);
    let mut row = tables.rows()[&(CUSTOMER, 2)].clone();
    let before = values(CUSTOMER, &row);
    row[NAME] = 5;
    tables.put("customer", Some(&before), Some(&values(CUSTOMER, &row))).unwrap();
    world.exchange();
}

/// The account is told of another name than the one that was written.
fn doctored_name(is_legacy: bool) {
    let mut world = World::new(is_legacy, None);
    world.write(0, &[RENAMES], Evidence::default());
    let (.., new) = &mut world.acknowledged[0].edits[0];
    new.as_mut().unwrap()[NAME] = 5;
    world.finish();
}

/// The client of a held transaction is said to have seen another customer.
fn doctored_origin() {
    let mut world = conflict(&[WINS], &[&[LOSES, RENAMES]]);
    let (_, old, _) = &mut world.acknowledged[1].edits[1];
    old.as_mut().unwrap()[ORIGIN] = 5;
    world.write(2, &[MAKES_ROOM], Evidence::default());
    replay_all(&mut world, 2, SINGLE);
}

fn forgotten_stamp() {
    stamps::check(0, |stamps| stamps.set(row_key("t", &[Value::Integer(0)]), RowStamps::default()));
}
