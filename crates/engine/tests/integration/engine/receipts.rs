//! A receipt said that a write was durable on a reader whose copy is in memory, and on one that stood at a higher
//! version of another history. An operator who then took the writer's disk away had neither.

use syncline_base::change::capability::Capabilities;
use syncline_engine::{Database, Keep, ReceiptState, WorkingCopy};

use crate::support::world::*;

fn durable_on(database: &Database) -> Vec<String> {
    let receipt = database.position();
    match database.receipt_state(receipt).unwrap() {
        ReceiptState::Durable(nodes) => nodes,
        other => panic!("{other:?}"),
    }
}

/// Readers tell where they stand, as they do once a second.
fn report(world: &World) {
    for reader in &world.readers {
        let node = &reader.options().node;
        drop(world.writer.receive_report(node, &reader.report(), Capabilities::OWN, true).unwrap());
    }
}

#[test]
fn a_copy_in_memory_is_not_named_as_durable() {
    for working_copy in [WorkingCopy::Disk, WorkingCopy::Memory] {
        let world = World::new(working_copy);
        report(&world);
        assert_eq!(durable_on(&world.writer), ["a", "s"], "r has its copy in memory");
        let [r, s] = &world.readers[..] else { panic!("two readers") };
        assert_eq!(durable_on(r), ["a"], "the writer stands for the backing database");
        assert_eq!(durable_on(s), ["s", "a"]);
        // Who does not say where its copy lies is not named.
        world.writer.register_reader("s", s.position());
        assert_eq!(durable_on(&world.writer), ["a"]);
        world.close();
    }
}

#[test]
fn a_higher_version_of_another_history_is_not_durable() {
    let world = World::new(WorkingCopy::Disk);
    let before: Vec<_> = world.readers.iter().map(|reader| reader.report()).collect();
    world.restore(How::Rename);
    assert_eq!(refused(&world.writer), "RESTORED");
    world.writer.resolve(Keep::Backing).unwrap();
    world.insert(10);
    assert!(before[1].position.version > world.writer.position().version);
    drop(world.writer.receive_report("s", &before[1], Capabilities::OWN, true).unwrap());
    assert_eq!(durable_on(&world.writer), ["a"]);
    world.all_end_equal();
    report(&world);
    assert_eq!(durable_on(&world.writer), ["a", "s"]);
    world.close();
}

/// The backing database was exchanged for an older one, and the write is only in this node's memory.
#[test]
fn a_write_that_the_backing_database_lost_is_not_durable_in_memory() {
    let world = World::new(WorkingCopy::Memory);
    let receipt = world.writer.position();
    world.restore(How::Rename);
    assert_eq!(refused(&world.writer), "RESTORED");
    assert_eq!(world.writer.receipt_state(receipt).unwrap(), ReceiptState::Pending);
    world.writer.resolve(Keep::Node).unwrap();
    assert_eq!(durable_on(&world.writer), ["a"]);
    world.close();
}
