//! What a replay must do, and what it must refuse where values cannot tell two rows apart.

use crate::decisions::Outcome::{Refused, Replayed, Stopped};
use crate::decisions::{BULK, SINGLE, discard, list, replay, replay_all, resolve};
use crate::memory::{COUNTER, CUSTOMER, NAME, NOTE, STOCK, TAGS, VISIT};
use crate::merge::hazard::Consent;
use crate::merge::hazard::HazardKind::*;
use crate::merge::message::Evidence;
use crate::world::Sql::{self, Add, Delete, Insert, InsertGuest, Set};
use crate::world::World;

pub const ALL: [fn() -> World; 18] = [
    || chain_follows_its_cause(false),
    || chain_follows_its_cause(true),
    || equal_row_is_another_row(false),
    || equal_row_is_another_row(true),
    row_is_replaced_after_the_hold,
    dependent_arrives_after_the_replay,
    value_was_put_back_later,
    || own_later_write_stays(None),
    || own_later_write_stays(Some("customer.name,note")),
    || own_write_follows_the_undo(false),
    || own_write_follows_the_undo(true),
    || another_writer_wrote_too([0, 1]),
    || another_writer_wrote_too([1, 0]),
    chain_follows_a_revived_row,
    column_rules_merge,
    cancellation_counts_once,
    removed_writer_needs_force,
    freed_unique_value_links_entries,
];

/// Writers 0 and 1 both take the mail 9.
pub const WINS: Sql = Insert(CUSTOMER, 8, 9);
pub const LOSES: Sql = Insert(CUSTOMER, 9, 9);
pub const MAKES_ROOM: Sql = Delete(CUSTOMER, 8);
pub const RENAMES: Sql = Set(CUSTOMER, 2, NAME, -1);

fn write(world: &mut World, w: usize, statements: &[Sql]) {
    world.write(w, statements, Evidence::default());
}

/// Lets the horizon pass all marks, and restarts the writers.
fn settle(world: &mut World) {
    (0..3).for_each(|_| world.exchange());
    (0..3).for_each(|w| world.restart(w));
}

/// The transaction of writer 0 reaches the stream before those of writer 1.
pub fn conflict(first: &[Sql], second: &[&[Sql]]) -> World {
    let mut world = World::new(false, None);
    write(&mut world, 0, first);
    for statements in second {
        write(&mut world, 1, statements);
    }
    settle(&mut world);
    world
}

fn chain_follows_its_cause(is_upgraded: bool) -> World {
    let renames = [Set(CUSTOMER, 9, NAME, -1)];
    let mut world = conflict(
        &[WINS],
        &[&[LOSES], &renames, &renames, &[Insert(VISIT, 2, 9)], &[Delete(VISIT, 2)]],
    );
    if is_upgraded {
        world.upgrade_from_0_3(2);
    }
    let listed = list(&mut world, 2);
    assert!(listed.iter().all(|it| it.group == listed[0].id));
    assert_eq!(listed[4].builds_on, [listed[3].id]);
    assert_eq!(replay_all(&mut world, 2, SINGLE)[1..], [Stopped(BuildsOnHeld); 4]);

    write(&mut world, 2, &[MAKES_ROOM]);
    assert_eq!(replay(&mut world, 2, &[listed[0].id, listed[1].id], BULK), [Replayed; 2]);
    settle(&mut world);
    assert_eq!(replay_all(&mut world, 0, BULK), [Replayed; 3]);
    world
}

fn equal_row_is_another_row(is_upgraded: bool) -> World {
    let guest = [InsertGuest(3)];
    let mut world =
        conflict(&guest, &[&guest, &[Set(CUSTOMER, 3, NAME, -1)], &[Insert(VISIT, 2, 3)]]);
    let cause = list(&mut world, 0)[0].id;
    discard(&mut world, 0, &[cause]);
    resolve(&mut world, 1, cause);
    settle(&mut world);
    if is_upgraded {
        world.upgrade_from_0_3(2);
    }
    let hazard = if is_upgraded { OtherRow } else { BuildsOnDecided };
    assert_eq!(replay_all(&mut world, 2, SINGLE), [Stopped(hazard); 2]);
    world
}

fn row_is_replaced_after_the_hold() -> World {
    let mut world = conflict(&[WINS], &[&[InsertGuest(3)], &[LOSES, Set(CUSTOMER, 3, NAME, -1)]]);
    write(&mut world, 2, &[MAKES_ROOM, Delete(CUSTOMER, 3), InsertGuest(3)]);
    assert_eq!(replay_all(&mut world, 2, SINGLE), [Stopped(OtherRow)]);
    settle(&mut world);
    assert_eq!(replay_all(&mut world, 0, SINGLE), [Stopped(OtherRow)]);
    assert_eq!(replay_all(&mut world, 0, Consent { is_forced: true, ..BULK }), [Stopped(OtherRow)]);
    assert_eq!(replay_all(&mut world, 0, Consent { is_forced: true, ..SINGLE }), [Replayed]);
    world
}

fn dependent_arrives_after_the_replay() -> World {
    let mut world = World::new(false, None);
    for (w, statement) in [WINS, LOSES].into_iter().enumerate() {
        write(&mut world, w, &[statement]);
        world.publish(w, true);
    }
    world.read(0, usize::MAX);
    write(&mut world, 0, &[MAKES_ROOM]);
    assert_eq!(replay_all(&mut world, 0, BULK), [Replayed]);
    world.beat(0, None);
    world.read(0, usize::MAX);
    write(&mut world, 1, &[Set(CUSTOMER, 9, NAME, -1)]);
    settle(&mut world);
    assert_eq!(replay_all(&mut world, 0, BULK), [Replayed]);
    world
}

fn value_was_put_back_later() -> World {
    let mut world = conflict(&[WINS], &[&[LOSES, RENAMES]]);
    write(&mut world, 2, &[RENAMES]);
    write(&mut world, 2, &[Set(CUSTOMER, 2, NAME, 2)]);
    expect_overwrite(world)
}

fn expect_overwrite(mut world: World) -> World {
    write(&mut world, 2, &[MAKES_ROOM]);
    assert_eq!(replay_all(&mut world, 2, BULK), [Stopped(Overwrites)]);
    assert_eq!(replay_all(&mut world, 2, SINGLE), [Replayed]);
    world
}

/// The later write even puts back the name that the held one saw. In a group, it takes the held note along.
fn own_later_write_stays(together: Option<&str>) -> World {
    let mut world = World::new(false, together);
    write(&mut world, 0, &[WINS]);
    write(&mut world, 1, &[LOSES, RENAMES, Set(CUSTOMER, 2, NOTE, -1), Add(CUSTOMER, 2, -3)]);
    world.restart(1);
    write(&mut world, 1, &[Set(CUSTOMER, 2, NAME, 2), Add(CUSTOMER, 2, -1)]);
    let in_own_order = world.tables(1).rows();
    settle(&mut world);
    write(&mut world, 2, &[MAKES_ROOM]);
    assert_eq!(replay_all(&mut world, 2, BULK), [Replayed]);
    assert_eq!(world.tables(2).rows(), in_own_order);
    world
}

/// A writer undoes its transaction as soon as it reads the winner, even before the stream has held it.
fn own_write_follows_the_undo(is_held: bool) -> World {
    let mut world = World::new(false, None);
    write(&mut world, 0, &[WINS]);
    write(&mut world, 1, &[LOSES, RENAMES]);
    world.publish(0, true);
    if is_held {
        world.publish(1, true);
    }
    world.read(1, usize::MAX);
    write(&mut world, 1, &[RENAMES]);
    settle(&mut world);
    expect_overwrite(world)
}

fn another_writer_wrote_too(order: [usize; 2]) -> World {
    let mut world = World::new(false, None);
    write(&mut world, 0, &[WINS]);
    write(&mut world, 1, &[LOSES, RENAMES]);
    for w in order {
        write(&mut world, w, &[RENAMES]);
    }
    settle(&mut world);
    expect_overwrite(world)
}

fn chain_follows_a_revived_row() -> World {
    let mut world =
        conflict(&[Delete(CUSTOMER, 2)], &[&[RENAMES], &[RENAMES], &[Insert(VISIT, 2, 2)]]);
    assert_eq!(replay_all(&mut world, 2, BULK), [Stopped(Revives), Stopped(Revives), Refused]);
    let first = list(&mut world, 2)[0].id;
    replay(&mut world, 2, &[first], SINGLE);
    settle(&mut world);
    assert_eq!(replay_all(&mut world, 0, BULK), [Replayed; 2]);
    world
}

fn column_rules_merge() -> World {
    let order =
        |first| [first, Add(CUSTOMER, 2, -3), Set(CUSTOMER, 2, TAGS, -1), Add(COUNTER, 1, 1)];
    let mut world = conflict(&order(WINS), &[&order(LOSES), &[Add(COUNTER, 1, 5)]]);
    write(&mut world, 2, &[MAKES_ROOM]);
    assert_eq!(replay_all(&mut world, 2, BULK), [Replayed; 2]);
    let rows = world.tables(2).rows();
    assert_eq!((rows[&(CUSTOMER, 2)][STOCK], rows[&(COUNTER, 1)][1]), (4, 7));
    world
}

fn cancellation_counts_once() -> World {
    let cancels = [Delete(VISIT, 1), Add(CUSTOMER, 1, 1)];
    let mut world = conflict(&cancels, &[&cancels]);
    assert_eq!(replay_all(&mut world, 2, BULK), [Stopped(Miscounts)]);
    world
}

fn removed_writer_needs_force() -> World {
    let mut world = World::new(false, None);
    write(&mut world, 1, &[Insert(VISIT, 2, 2)]);
    write(&mut world, 0, &[WINS]);
    for w in [0, 2, 0, 2] {
        world.beat(w, Some(1));
        world.read(w, usize::MAX);
    }
    settle(&mut world);
    assert_eq!(replay_all(&mut world, 2, SINGLE), [Stopped(Unverified)]);
    assert_eq!(replay_all(&mut world, 2, Consent { is_forced: true, ..BULK }), [Replayed]);
    world
}

fn freed_unique_value_links_entries() -> World {
    let mut world = conflict(&[WINS], &[&[Set(CUSTOMER, 2, 2, 9)], &[Insert(CUSTOMER, 3, 2)]]);
    let listed = list(&mut world, 2);
    assert_eq!(listed[1].builds_on, [listed[0].id]);
    write(&mut world, 2, &[MAKES_ROOM]);
    assert_eq!(replay_all(&mut world, 2, BULK), [Replayed; 2]);
    world
}
