//! A node restarts in a role that does not use its copy on disk.

use std::path::Path;

use syncline_engine::{Database, DatabaseOptions, Keep, OnRestore, WorkingCopy};
use syncline_store::disk::Disk;

use crate::support::expect_soon;
use crate::support::world::*;

/// The file has lost rows 2 and 3, and all nodes are stopped. The disk copy of node `s` still has those rows.
fn restored() -> World {
    let world = World::new(WorkingCopy::Disk);
    world.readers.iter().for_each(Database::close);
    world.writer.close();
    remove_log(&world.disk);
    world.restore(How::Rename);
    world
}

fn reader_that_holds_both_rows(world: &World) -> Database {
    let reader = open_reader(&world.disk, "s", WorkingCopy::Disk);
    expect_soon("the reader undoes both rows", || reader.status().held == 2);
    reader
}

/// The restored file has the old writer's lease.
fn as_writer(world: &World) -> DatabaseOptions {
    DatabaseOptions { take_over: true, ..writer_on(&world.disk, "s") }
}

fn assert_replays_once(world: &World, writer: Database) {
    assert_eq!((ids(&writer), writer.status().held), (vec![1], 2));
    replay_all(&writer, &writer);
    writer.close();
    let writer = Database::open(as_writer(world)).unwrap();
    assert_eq!((ids(&writer), writer.status().held), (vec![1, 2, 3], 0));
    writer.close();
}

#[test]
fn a_promoted_reader_keeps_its_entries_when_it_restarts_as_the_writer() {
    for recreates_file in [false, true] {
        let world = restored();
        let reader = reader_that_holds_both_rows(&world);
        if recreates_file {
            world.disk.remove(Path::new(MAIN)).unwrap();
        }
        reader.promote(true).unwrap();
        assert_eq!(reader.status().held, 2);
        reader.close();
        assert_replays_once(&world, Database::open(as_writer(&world)).unwrap());
    }
}

#[test]
fn a_writer_holds_the_commits_that_only_its_former_copy_has() {
    let world = restored();
    assert_replays_once(&world, Database::open(as_writer(&world)).unwrap());
}

#[test]
fn resolving_a_restore_holds_them_too() {
    for (has_undone, on_restore) in
        [(false, OnRestore::Stop), (true, OnRestore::Stop), (false, OnRestore::Adopt)]
    {
        let world = restored();
        if has_undone {
            reader_that_holds_both_rows(&world).close();
        }
        // With a mark of its own, the node notices the restore in spite of the takeover.
        world.disk.replace("/s/main.mark", &world.disk.snapshot("/a/main.mark"));
        let writer = Database::open(DatabaseOptions { on_restore, ..as_writer(&world) }).unwrap();
        if on_restore == OnRestore::Stop {
            assert_eq!(writer.status().held, if has_undone { 2 } else { 0 });
            writer.resolve(Keep::Backing).unwrap();
        }
        assert_replays_once(&world, writer);
    }
}

#[test]
fn a_reader_holds_each_commit_once_when_its_copy_moves_into_memory_and_back() {
    for has_undone in [false, true] {
        let world = restored();
        if has_undone {
            reader_that_holds_both_rows(&world).close();
        }
        let reader = open_reader(&world.disk, "s", WorkingCopy::Memory);
        assert_eq!(reader.status().held, 2);
        for held in reader.held_list().unwrap() {
            reader.held_discard(held.id).unwrap();
            let repeated = reader.held_discard(held.id).unwrap_err();
            assert!(repeated.message().ends_with(&held.id.to_string()), "{repeated}");
        }
        reader.close();
        let reader = open_reader(&world.disk, "s", WorkingCopy::Disk);
        expect_soon("the reader has the restored rows", || ids(&reader) == [1]);
        assert_eq!(reader.status().held, 0);
        reader.close();
    }
}

#[test]
fn commits_that_two_copies_have_are_held_once() {
    let world = World::new(WorkingCopy::Disk);
    world.readers.iter().for_each(Database::close);
    world.writer.close();
    // This copy begins with all rows, so it has no log of them.
    open_reader(&world.disk, "a", WorkingCopy::Disk).close();
    let writer = Database::open(writer_on(&world.disk, "a")).unwrap();
    world.restore(How::Rename);
    assert_eq!(refused(&writer), "RESTORED");
    writer.resolve(Keep::Backing).unwrap();
    assert_eq!(writer.status().held, 2);
    writer.close();
}

#[test]
fn a_copy_whose_last_commit_is_held_is_still_compared() {
    let world = World::new(WorkingCopy::Disk);
    let newer_backup = backup(&world.disk);
    world.insert(4);
    world.all_end_equal();
    world.readers[1].close();
    world.writer.close();
    remove_log(&world.disk);
    restore(&world.disk, How::Rename, &newer_backup);
    let reader = &world.readers[0];
    expect_soon("the reader undoes row 4", || reader.status().held == 1);
    reader.close();
    world.disk.replace("/s/main.held.db", &world.disk.snapshot("/r/main.held.db"));

    remove_log(&world.disk);
    world.restore(How::Rename);
    let writer = Database::open(as_writer(&world)).unwrap();
    assert_eq!(writer.status().held, 3);
    replay_all(&writer, &writer);
    assert_eq!(ids(&writer), [1, 2, 3, 4]);
    writer.close();
}

#[test]
fn a_forced_promotion_over_a_missing_file_holds_the_rows_of_the_unused_copy() {
    let world = restored();
    world.disk.remove(Path::new(MAIN)).unwrap();
    let reader = open_reader(&world.disk, "s", WorkingCopy::Memory);
    reader.promote(true).unwrap();
    assert_ne!(reader.status().held, 0);
    reader.close();
}

/// All nodes are stopped. The writer `a` has saved its copy, because the file has lost rows 2 and 3.
fn restored_under_the_writer() -> World {
    let world = World::new(WorkingCopy::Memory);
    world.readers.iter().for_each(Database::close);
    world.restore(How::BackupApi);
    assert_eq!(refused(&world.writer), "RESTORED");
    world.writer.close();
    world
}

#[test]
fn a_former_writer_holds_its_saved_commits_when_it_is_promoted() {
    let world = restored_under_the_writer();
    let reader = open_reader(&world.disk, "a", WorkingCopy::Memory);
    reader.promote(true).unwrap();
    replay_all(&reader, &reader);
    assert_eq!(ids(&reader), [1, 2, 3]);
    reader.close();
}

#[test]
fn a_former_writer_holds_its_saved_commits_once_another_node_has_decided() {
    let world = restored_under_the_writer();
    let held_at_former_writer = || {
        let reader = open_reader(&world.disk, "a", WorkingCopy::Memory);
        let held = reader.status().held;
        reader.close();
        held
    };
    assert_eq!(held_at_former_writer(), 0);
    let successor = open_reader(&world.disk, "new", WorkingCopy::Memory);
    successor.promote(true).unwrap();
    assert_eq!(held_at_former_writer(), 2);
    successor.close();
}

#[test]
fn a_former_reader_does_not_begin_an_empty_database() {
    let world = restored();
    world.disk.remove(Path::new(MAIN)).unwrap();
    assert_eq!(Database::open(as_writer(&world)).err().unwrap().code(), "BACKING_GONE");
}
