//! Histories under the current rules that are too rare for random ones. The twin gives the verdicts.

use crate::memory::{COUNTER, CUSTOMER, NAME, VISIT};
use crate::merge::message::{Evidence, StreamMessage, WriterBeat};
use crate::merge::progress::Progress;
use crate::world::Sql::{self, Add, Delete, Insert, Set};
use crate::world::{FIRST_TIME, World};

pub const ALL: [fn() -> World; 7] = [
    hidden_child_applies_after_all,
    shown_unlink_is_held,
    || newer_value_meets_a_key_change(true),
    || newer_value_meets_a_key_change(false),
    late_insert_joins_an_equal_counter,
    silence_begins_when_the_first_beat_arrives,
    only_a_running_writer_is_too_old,
];

fn write(world: &mut World, w: usize, statements: &[Sql]) {
    world.write(w, statements, Evidence::default());
}

/// Writer 0 replaces a customer while its tables hide an own visit of that customer. The visit applies after all, and
/// must not pass to the new customer.
fn hidden_child_applies_after_all() -> World {
    let mut world = World::new(false, None);
    write(&mut world, 0, &[Insert(VISIT, 2, 2), Insert(CUSTOMER, 3, 3)]);
    write(&mut world, 1, &[Insert(CUSTOMER, 3, 4)]);
    world.publish(1, true);
    world.read(0, usize::MAX);
    write(&mut world, 0, &[Delete(CUSTOMER, 2), Insert(CUSTOMER, 2, 2), Insert(VISIT, 3, 2)]);
    write(&mut world, 1, &[Delete(CUSTOMER, 3)]);
    world.publish(1, true);
    world
}

/// Two transactions of writer 0 take a visit from customer 1, and both are held. Its tables show the first and hide the
/// second when it replaces that customer. The first one's visit must not pass to the new customer.
fn shown_unlink_is_held() -> World {
    let mut world = World::new(false, None);
    write(&mut world, 0, &[Delete(VISIT, 1), Insert(CUSTOMER, 3, 3)]);
    write(&mut world, 0, &[Insert(VISIT, 2, 1), Delete(VISIT, 2), Set(CUSTOMER, 2, 2, 4)]);
    write(&mut world, 1, &[Insert(CUSTOMER, 4, 4)]);
    world.publish(1, true);
    world.read(0, usize::MAX);
    write(&mut world, 0, &[Delete(CUSTOMER, 1), Insert(CUSTOMER, 1, 1)]);
    write(&mut world, 1, &[Insert(CUSTOMER, 3, 0)]);
    world.publish(1, true);
    world
}

/// Writer 1 changes a key and then the name. The newer name from writer 0 stays, except under the rules of 0.3.0.
fn newer_value_meets_a_key_change(has_revised_rules: bool) -> World {
    let mut world = World::new(false, None);
    if !has_revised_rules {
        world.use_unrevised_rules();
    }
    world.exchange();
    write(&mut world, 1, &[Set(CUSTOMER, 2, 0, 3), Set(CUSTOMER, 3, NAME, 10)]);
    write(&mut world, 1, &[Set(CUSTOMER, 3, 0, 4)]);
    write(&mut world, 1, &[Set(CUSTOMER, 4, NAME, 11)]);
    write(&mut world, 0, &[Set(CUSTOMER, 2, NAME, 12)]);
    assert_eq!(world.finish(), 0);
    let name = world.tables(2).rows()[&(CUSTOMER, 4)][NAME];
    assert_eq!(name, if has_revised_rules { 12 } else { 11 });
    world
}

/// A restored writer inserts three counters that exist. None adds up, and only the equal one with OR IGNORE applies.
fn late_insert_joins_an_equal_counter() -> World {
    let mut world = World::new(false, None);
    write(&mut world, 0, &[7, 8, 9].map(|id| Add(COUNTER, id, 2)));
    (0..2).for_each(|_| world.exchange());
    world.restore(1);
    let or_ignore = Evidence { ignoring: [0].into(), ..Evidence::default() };
    write(&mut world, 1, &[Add(COUNTER, 7, 2)]);
    world.write(1, &[Add(COUNTER, 8, 3)], or_ignore.clone());
    world.write(1, &[Add(COUNTER, 9, 2)], or_ignore);
    world.read(1, usize::MAX);
    assert_eq!(world.finish(), 2);
    assert_eq!([7, 8, 9].map(|id| world.tables(2).rows()[&(COUNTER, id)][1]), [2; 3]);
    world
}

/// A new writer is cut off before its beats use its clock. The stored progress still tells when it was last heard.
fn silence_begins_when_the_first_beat_arrives() -> World {
    let mut world = World::new(false, None);
    let first = WriterBeat { writer: "3".into(), at: 1, ..WriterBeat::default() };
    world.append(StreamMessage::Beat(first));
    world.exchange();
    let joined = &Progress::load(world.tables(0)).unwrap().writers["3"];
    assert_eq!(joined.heard, 1);
    assert!(joined.silent_since() > FIRST_TIME);
    world
}

/// The stream keeps the beats of a release before 0.5.0. Only one that follows an own beat shows a running writer.
fn only_a_running_writer_is_too_old() -> World {
    let mut world = World::new(false, None);
    let old_beat = || StreamMessage::Beat(WriterBeat { writer: "3".into(), ..Default::default() });
    let too_old = |world: &mut World| {
        world.read(0, usize::MAX);
        let others = world.commit(0, |merger, _| Ok(merger.agreement.others.clone()));
        others
            .into_iter()
            .filter(|(_, it)| it.is_too_old())
            .map(|(name, _)| name)
            .collect::<Vec<_>>()
    };
    world.restart(0);
    world.append(old_beat());
    world.exchange();
    assert!(too_old(&mut world).is_empty());
    world.append(old_beat());
    assert_eq!(too_old(&mut world), ["3"]);
    (0..6).for_each(|_| world.exchange());
    assert!(too_old(&mut world).is_empty());
    world
}
