//! Histories under the current rules that are too rare for random ones. The twin gives the verdicts.

use crate::memory::{CUSTOMER, VISIT};
use crate::merge::message::Evidence;
use crate::world::Sql::{self, Delete, Insert, Set};
use crate::world::World;

pub const ALL: [fn() -> World; 2] = [hidden_child_applies_after_all, shown_unlink_is_held];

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
