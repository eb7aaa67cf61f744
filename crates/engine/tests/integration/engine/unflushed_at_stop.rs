//! A writer stops while its backing file takes no writes, after it has acknowledged a write from memory.

use std::time::Duration;

use syncline_engine::{Database, DatabaseOptions, RequestOptions, Role, State, WorkingCopy};
use syncline_protocol::acknowledge::Level;
use syncline_store::vfs::{Fault, FaultError, FaultOn, MemoryDisk, Times};

use crate::support::engine::{ok, run_with};
use crate::support::world::{ids, replay_all, stopped, writer_on};

/// The working copy is the backing file, in memory, or a promoted reader's file.
const KINDS: [(Role, WorkingCopy); 3] = [
    (Role::Writer, WorkingCopy::Disk),
    (Role::Writer, WorkingCopy::Memory),
    (Role::Reader, WorkingCopy::Disk),
];

fn with_unflushed_row(disk: &MemoryDisk, role: Role, working_copy: WorkingCopy) -> Database {
    let first = Database::open(writer_on(disk, "first")).unwrap();
    ok(&mut first.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    first.close();
    let hour = Duration::from_secs(3600);
    let writer = Database::open(DatabaseOptions {
        role,
        working_copy,
        flush_every: hour,
        mark_every: hour,
        lease: hour,
        ..writer_on(disk, "a")
    })
    .unwrap();
    writer.promote(false).unwrap();
    let quick = RequestOptions { acknowledge: Some(Level::Memory), ..Default::default() };
    assert_eq!(run_with(&mut writer.session(), &["INSERT INTO t VALUES (1)"], &quick), [""; 0]);
    writer
}

/// Fails every write to files whose names end so, or to all files.
fn run_out_of_space(disk: &MemoryDisk, file: Option<&str>) {
    let (on, error, times) = (FaultOn::Write, FaultError::Full, Times::Forever);
    disk.fail(Fault { on, nth: 1, error, times, file: file.map(str::to_owned) });
}

#[test]
fn a_failed_flush_at_a_stop_loses_no_acknowledged_write() {
    for (role, working_copy) in KINDS {
        let disk = MemoryDisk::power_loss();
        let writer = with_unflushed_row(&disk, role, working_copy);
        run_out_of_space(&disk, Some("/main.db-wal"));
        writer.close();
        assert_eq!(stopped(&writer), None, "{role:?} {working_copy:?}");

        let writer = Database::open(writer_on(&disk.crash(1), "a")).unwrap();
        assert_eq!(writer.status().state, State::Ok);
        assert_eq!(
            ids(&writer).len() as u64 + writer.status().held,
            1,
            "{role:?} {working_copy:?}"
        );
        replay_all(&writer, &writer);
        assert_eq!(ids(&writer), [1]);
        writer.close();
    }
}

#[test]
fn a_stop_that_can_neither_flush_nor_save_fails() {
    for (role, working_copy) in KINDS {
        let disk = MemoryDisk::new();
        let writer = with_unflushed_row(&disk, role, working_copy);
        run_out_of_space(&disk, None);
        writer.close();
        assert_eq!(stopped(&writer), Some(5), "{role:?} {working_copy:?}");
    }
}
