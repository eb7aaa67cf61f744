//! A database that was put back from a backup while its writer was down, or that was not decided before it
//! went down: all there is to go by at the start is what the node kept outside the database.

use std::time::Duration;

use syncline_engine::{
    Database, DatabaseOptions, Keep, OnRestore, RequestOptions, Role, State, WorkingCopy,
};
use syncline_protocol::acknowledge::Level;
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::world::*;
use crate::support::{Random, expect_soon, sized};

/// The backup takes the file's place while the writer is down, with and without the old log beside it.
#[test]
fn a_restore_while_the_writer_is_down_is_noticed_at_its_start() {
    for working_copy in [WorkingCopy::Disk, WorkingCopy::Memory] {
        for how in [How::Rename, How::BackupApi, How::CopyOver] {
            for (killed, with_log) in [(false, true), (true, true), (true, false)] {
                println!("{working_copy:?} {how:?} killed: {killed} with its log: {with_log}");
                down_and_restored(working_copy, how, killed, with_log);
            }
        }
    }
}

fn down_and_restored(working_copy: WorkingCopy, how: How, killed: bool, with_log: bool) {
    let world = World::new(working_copy);
    world.wait_for_the_mark();
    let disk = match killed {
        true => world.disk.kill(),
        false => world.disk.clone(),
    };
    world.writer.close();
    world.readers.iter().for_each(Database::close);
    if !with_log {
        remove_log(&disk);
    }
    restore(&disk, how, &world.backup);
    let writer = Database::open(DatabaseOptions { working_copy, ..writer_on(&disk, "a") }).unwrap();
    let status = writer.status();
    assert_eq!(status.state, State::Restored, "{}", status.note);
    assert!(status.note.contains("while this node was down"), "{}", status.note);
    assert_eq!(ids(&writer), [1], "reads go on");
    assert_eq!(refused(&writer), "RESTORED");
    assert_eq!(writer.resolve(Keep::Node).unwrap_err().code(), "NO_NODE_COPY");
    writer.resolve(Keep::Backing).unwrap();
    insert(&writer, 10);
    assert_proved(&writer, writer.position());
    assert_eq!(integrity(&disk, MAIN), "ok");
    // The reader on disk comes back with rows 2 and 3.
    let reader = open_reader(&disk, "s", WorkingCopy::Disk);
    assert_equal(&writer, &reader);
    replay_all(&reader, &writer);
    assert_eq!(ids(&writer), [1, 2, 3, 10]);
    assert_equal(&writer, &reader);
    reader.close();
    writer.close();
}

/// The checkpoint changes the first page, and the restarted WAL no longer has that page.
#[test]
fn another_programs_checkpoint_before_a_crash_is_no_restore() {
    for is_overwritten in [false, true] {
        let world = World::new(WorkingCopy::Disk);
        world.readers.iter().for_each(Database::close);
        world.wait_for_the_mark();
        let other = behind_its_back(&world.disk, MAIN);
        expect_soon("the WAL is truncated", || {
            other.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0)) == Ok(0)
        });
        drop(other);
        // These commits leave the pages of `t` out of the WAL.
        ok(&mut world.writer.session(), &["CREATE TABLE u (v)", "INSERT INTO u VALUES (1)"]);
        let acknowledged = world.writer.position().version;
        let disk = world.disk.kill();
        world.writer.close();
        if is_overwritten {
            restore(&disk, How::CopyOver, &world.backup);
        }

        let writer = Database::open(writer_on(&disk, "a")).unwrap();
        if is_overwritten {
            assert_eq!((writer.status().state, ids(&writer)), (State::Restored, vec![1]));
        } else {
            assert_eq!((writer.status().state, ids(&writer)), (State::Ok, vec![1, 2, 3]));
            assert_eq!(writer.position().version, acknowledged);
        }
        writer.close();
    }
}

/// The same while the first writer was down: by position alone nothing is wrong.
#[test]
fn a_restored_and_continued_database_is_noticed_at_the_start() {
    let world = World::new(WorkingCopy::Disk);
    world.writer.close();
    remove_log(&world.disk);
    world.restore(How::Rename);
    let other = DatabaseOptions { take_over: true, ..writer_on(&world.disk, "b") };
    let other = Database::open(other).unwrap();
    insert(&other, 102);
    insert(&other, 103);
    insert(&other, 104);
    other.close();
    let writer = Database::open(writer_on(&world.disk, "a")).unwrap();
    assert_eq!(writer.status().state, State::Restored);
    assert_eq!(refused(&writer), "RESTORED");
    writer.resolve(Keep::Backing).unwrap();
    assert_eq!(ids(&writer), [1, 102, 103, 104]);
    for reader in &world.readers {
        assert_equal(&writer, reader);
        assert_eq!(reader.status().held, 2);
        reader.close();
    }
    writer.close();
}

/// No operator decides before the process is restarted: the node's copy was set aside and can still be kept.
#[test]
fn the_nodes_copy_can_still_be_kept_after_a_restart() {
    for (working_copy, acknowledge) in [
        (WorkingCopy::Disk, Level::Disk),
        (WorkingCopy::Memory, Level::Disk),
        (WorkingCopy::Memory, Level::Memory),
    ] {
        for keep in [Keep::Node, Keep::Backing] {
            println!("{working_copy:?} {acknowledge} {keep:?}");
            let change = |o| DatabaseOptions { working_copy, acknowledge, ..o };
            let world = World::with(change);
            world.wait_for_the_mark();
            world.restore(How::Rename);
            expect_soon("it notices", || refused(&world.writer) == "RESTORED");
            let disk = world.disk.kill();
            world.readers.iter().for_each(Database::close);
            world.writer.close();
            let writer = Database::open(change(writer_on(&disk, "a"))).unwrap();
            assert_eq!(writer.status().state, State::Restored);
            writer.resolve(keep).unwrap();
            insert(&writer, 10);
            if keep == Keep::Backing {
                assert_eq!(ids(&writer), [1, 10]);
                replay_all(&writer, &writer);
            }
            assert_eq!(ids(&writer), [1, 2, 3, 10]);
            let reader = open_reader(&disk, "s", WorkingCopy::Disk);
            assert_equal(&writer, &reader);
            reader.close();
            writer.close();
        }
    }
}

/// The restore has lost only commits that the periodic mark did not have yet. The restart forgot it, and reported `ok`.
#[test]
fn a_restart_does_not_forget_a_restore_of_the_last_second() {
    for working_copy in [WorkingCopy::Disk, WorkingCopy::Memory] {
        for how in [How::BackupApi, How::Rename] {
            let disk = MemoryDisk::new();
            let open = || {
                let mark_every = Duration::from_secs(3600);
                let options = DatabaseOptions { working_copy, mark_every, ..writer_on(&disk, "a") };
                Database::open(options).unwrap()
            };
            let writer = open();
            ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, fill)"]);
            let old = backup(&disk);
            insert(&writer, 1);
            restore(&disk, how, &old);
            assert_eq!(refused(&writer), "RESTORED");
            writer.close();
            drop(writer);
            open().close();

            let writer = open();
            assert_eq!(writer.status().state, State::Restored, "{working_copy:?} {how:?}");
            writer.resolve(Keep::Backing).unwrap();
            writer.close();
            let writer = open();
            assert_eq!(writer.status().state, State::Ok, "it is decided");
            writer.close();
        }
    }
}

/// What happens every day is no restore: kill -9, an orderly end, checkpoints, and moving the directory
/// of a database that was closed.
#[test]
fn ordinary_days_raise_no_alarm() {
    for (working_copy, acknowledge) in [
        (WorkingCopy::Disk, Level::Disk),
        (WorkingCopy::Disk, Level::Memory),
        (WorkingCopy::Memory, Level::Memory),
    ] {
        let mut disk = MemoryDisk::new();
        let mut chance = Random::new(7);
        for day in 0..sized(8, 40, 40) {
            let options = DatabaseOptions {
                working_copy,
                acknowledge,
                checkpoint_at: 32 << 10,
                mark_every: Duration::from_millis(5),
                ..writer_on(&disk, "a")
            };
            let database = Database::open(options).unwrap();
            let status = database.status();
            assert_eq!(status.state, State::Ok, "day {day}: {}", status.note);
            let mut session = database.session();
            ok(&mut session, &["CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, fill)"]);
            for _ in 0..chance.below(40) {
                ok(&mut session, &["INSERT INTO t (fill) VALUES (randomblob(1000))"]);
            }
            let killed = chance.below(2) == 0;
            if killed {
                disk = disk.kill();
            }
            database.close();
            if !killed && chance.below(2) == 0 {
                // Copied elsewhere and back, say: other files, the same content.
                let bytes = disk.snapshot(MAIN);
                disk.replace(MAIN, &bytes);
            }
        }
    }
}

/// The process that noticed the restore died undecided, and the right file was put back. What the writer
/// had acknowledged from memory is only in the copy it set aside: it must not go with that.
#[test]
fn what_only_a_copy_set_aside_has_is_held_when_the_right_file_is_back() {
    let change = |options| DatabaseOptions {
        working_copy: WorkingCopy::Memory,
        acknowledge: Level::Memory,
        flush_every: Duration::from_secs(3600),
        mark_every: Duration::from_secs(3600),
        ..options
    };
    let disk = MemoryDisk::new();
    let writer = Database::open(change(writer_on(&disk, "a"))).unwrap();
    let on_disk = RequestOptions { acknowledge: Some(Level::Disk), ..Default::default() };
    let create = ["CREATE TABLE t (id INTEGER PRIMARY KEY, fill)"];
    assert_eq!(run_with(&mut writer.session(), &create, &on_disk), [""; 0]);
    let right = disk.snapshot(MAIN);
    let log = disk.snapshot("/main.db-wal");
    insert(&writer, 1);
    disk.replace(MAIN, b"");
    assert_eq!(refused(&writer), "RESTORED");
    let disk = disk.kill();
    writer.close();
    disk.replace(MAIN, &right);
    disk.replace("/main.db-wal", &log);
    let writer = Database::open(writer_on(&disk, "a")).unwrap();
    assert_eq!(writer.status().state, State::Ok, "{}", writer.status().note);
    assert_eq!(ids(&writer), [0i64; 0]);
    assert_eq!(writer.status().held, 1);
    replay_all(&writer, &writer);
    assert_eq!(ids(&writer), [1]);
    writer.close();
}

/// A restore is adopted, and the process dies before it could: the next one does it.
#[test]
fn adopting_after_a_restart_holds_what_the_node_had() {
    let world = World::new(WorkingCopy::Disk);
    world.wait_for_the_mark();
    world.restore(How::Rename);
    assert_eq!(refused(&world.writer), "RESTORED");
    let disk = world.disk.kill();
    world.readers.iter().for_each(Database::close);
    world.writer.close();
    let adopt = DatabaseOptions { on_restore: OnRestore::Adopt, ..writer_on(&disk, "a") };
    let writer = Database::open(adopt).unwrap();
    assert_eq!(writer.status().state, State::Ok);
    assert_eq!(ids(&writer), [1]);
    assert_eq!(writer.status().held, 2);
    replay_all(&writer, &writer);
    assert_eq!(ids(&writer), [1, 2, 3]);
    writer.close();
}

/// Another writer went on from the backup and was killed: what it wrote is in *its* log. That log lies
/// beside another file than ours did, and still it must not be taken for ours.
#[test]
fn the_log_of_a_writer_that_went_on_from_the_backup_is_kept() {
    let world = World::new(WorkingCopy::Disk);
    world.wait_for_the_mark();
    world.writer.close();
    world.readers.iter().for_each(Database::close);
    remove_log(&world.disk);
    world.restore(How::Rename);
    let other = DatabaseOptions { take_over: true, ..writer_on(&world.disk, "b") };
    let other = Database::open(other).unwrap();
    insert(&other, 102);
    let refused = Database::open(writer_on(&world.disk, "a")).err().unwrap();
    assert_eq!(refused.code(), "HOLDER_ALIVE", "it is alive, and named: {refused}");
    insert(&other, 103);
    let disk = world.disk.kill();
    other.close();
    let options = DatabaseOptions { take_over: true, ..writer_on(&disk, "a") };
    let writer = Database::open(options).unwrap();
    assert_eq!(writer.status().state, State::Restored);
    writer.resolve(Keep::Backing).unwrap();
    assert_eq!(ids(&writer), [1, 102, 103]);
    assert_eq!(integrity(&disk, MAIN), "ok");
    writer.close();
}

#[test]
fn a_restored_leader_does_not_write_when_it_returns_to_the_preset_readers() {
    for (is_restored, role) in [(false, Role::Writer), (true, Role::Reader)] {
        let disk = MemoryDisk::new();
        let open = |own_disk: bool| {
            let mut options = writer_on(&disk, "a");
            options.replication.own_disk = own_disk;
            options.replication.returns_to_readers = !own_disk;
            Database::open(options).unwrap()
        };
        let leader = open(true);
        ok(&mut leader.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, fill)"]);
        let older = backup(&disk);
        insert(&leader, 1);
        leader.close();
        if is_restored {
            remove_log(&disk);
            restore(&disk, How::Rename, &older);
        }
        let node = open(false);
        assert_eq!(node.role(), role);
        node.close();
    }
}
