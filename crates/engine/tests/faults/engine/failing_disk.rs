//! A disk that fails under the engine: the N-th sync or write, for every N of a short workload.
//!
//! A sync that failed may have thrown pages away, and say "done" the next time: so after the first
//! failure nothing more is acknowledged, the database asks for the end of its process (code 5), and a
//! restart finds everything that was acknowledged, also if the power fails in between. "No space" costs
//! the write, not the process.

use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use syncline_base::change::Value;
use syncline_base::error::{Error, Kind};
use syncline_engine::{
    Database, DatabaseOptions, RequestOptions, Role, Session, State, WorkingCopy,
};
use syncline_protocol::acknowledge::Level;
use syncline_store::vfs::{Fault, FaultError, FaultOn, MemoryDisk, Times};

use crate::support::engine::*;
use crate::support::{expect_soon, scenario_size};

/// Rows that a workload inserts.
const ROWS: i64 = 24;

fn on(disk: &MemoryDisk, working_copy: WorkingCopy) -> DatabaseOptions {
    DatabaseOptions {
        data_dir: "/a".into(),
        disk: Arc::new(disk.clone()),
        working_copy,
        checkpoint_at: 32 << 10,
        mark_every: Duration::from_millis(5),
        readers: 1,
        ..DatabaseOptions::writer("/main.db")
    }
}

/// The code with which the database asked its process to stop, if it did.
fn stopped(database: &Database) -> Option<u8> {
    let stopped = std::pin::pin!(database.stopped());
    match stopped.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready((code, _)) => Some(code),
        Poll::Pending => None,
    }
}

fn insert(session: &mut Session, n: i64) -> Result<(), Error> {
    let fill = Value::Blob(vec![n as u8; 1500]);
    let insert = with_arguments("INSERT INTO t VALUES (?1, ?2)", [Value::Integer(n), fill]);
    try_run(session, insert, &RequestOptions::default()).map(drop)
}

/// A disk with an empty table on it, its database closed.
fn prepared() -> MemoryDisk {
    let disk = MemoryDisk::power_loss();
    let database = Database::open(on(&disk, WorkingCopy::Disk)).unwrap();
    ok(&mut database.session(), &["CREATE TABLE t (n INTEGER PRIMARY KEY, fill BLOB)"]);
    database.close();
    disk
}

/// Opens the database, inserts rows and closes it. Gives the rows that were acknowledged, and whether
/// the database stopped (or did not open).
fn work(disk: &MemoryDisk, working_copy: WorkingCopy) -> (Vec<i64>, bool) {
    let mut acknowledged = Vec::new();
    let database = match Database::open(on(disk, working_copy)) {
        Ok(database) => database,
        Err(error) => {
            assert!(matches!(error.kind(), Kind::Storage | Kind::Unavailable), "{error:?}");
            return (acknowledged, true);
        }
    };
    let mut session = database.session();
    for n in 0..ROWS {
        let was_stopped = stopped(&database).is_some();
        match insert(&mut session, n) {
            Ok(()) => {
                assert!(!was_stopped, "{n} was acknowledged after the failure");
                acknowledged.push(n);
            }
            Err(error) => {
                assert!(["OUTCOME_UNKNOWN", "STORAGE_FAILED"].contains(&error.code()), "{error:?}");
                assert_eq!(stopped(&database), Some(5), "{error:?}");
            }
        }
    }
    database.close();
    let stopped = stopped(&database);
    assert!(stopped.is_none_or(|code| code == 5));
    (acknowledged, stopped.is_some())
}

/// What is on the disk now opens, is sound, and has every acknowledged row.
fn has_all(disk: &MemoryDisk, acknowledged: &[i64], refused: &[i64]) {
    let database = Database::open(on(disk, WorkingCopy::Disk)).expect("it opens");
    assert_eq!(database.status().state, State::Ok, "{}", database.status().note);
    let mut session = database.session();
    let stored = select(&mut session, "SELECT n FROM t");
    for n in acknowledged {
        assert!(stored.contains(&Value::Integer(*n)), "{n} was acknowledged and is gone");
    }
    for n in refused {
        assert!(!stored.contains(&Value::Integer(*n)), "{n} was refused and is there");
    }
    assert_proved(&database, database.position());
    assert_eq!(integrity(disk, "/main.db"), "ok");
    let next = number(&mut session, "SELECT ifnull(max(n), 0) + 1000 FROM t");
    insert(&mut session, next).expect("it writes again");
    database.close();
}

/// N = 1, 2, …, then in growing steps.
fn after(nth: u64) -> u64 {
    nth + 1 + nth / scenario_size(4, 24, 24)
}

/// Lets the N-th call fail once, for one N after another, until the workload ends before it.
fn every_failure_stops_it(on: FaultOn, working_copy: WorkingCopy) {
    let (mut nth, mut unreached, mut failures) = (1, 0, 0);
    while unreached < 3 {
        let disk = prepared();
        let fault = Fault { on, nth, error: FaultError::Io, times: Times::Once, file: None };
        disk.fail(fault);
        let (acknowledged, failed) = work(&disk, working_copy);
        disk.heal();
        match failed {
            true => (unreached, failures) = (0, failures + 1),
            false => unreached += 1,
        }
        assert!(failed || acknowledged.len() as i64 == ROWS, "{on:?} {nth}: {acknowledged:?}");
        // The process ended; the machine lives on, or not.
        let left = if nth % 2 == 0 { disk.kill() } else { disk.crash(nth) };
        println!("{on:?} {nth}: {} acknowledged, failed: {failed}", acknowledged.len());
        has_all(&left, &acknowledged, &[]);
        has_all(&left.crash(nth), &acknowledged, &[]);
        nth = after(nth);
    }
    assert!(failures > scenario_size(8, 20, 20), "only {failures} places were reached");
}

/// The drive reports an error for one sync, and then says that all is well.
#[test]
fn a_failed_sync_stops_the_database_and_loses_nothing() {
    every_failure_stops_it(FaultOn::Sync, WorkingCopy::Disk);
}

/// The same where the copy that serves is in memory.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_failed_sync_of_the_backing_file_stops_a_copy_in_memory() {
    every_failure_stops_it(FaultOn::Sync, WorkingCopy::Memory);
}

/// A write fails for good, by an error that is not "no space".
#[test]
fn a_failed_write_stops_the_database_and_loses_nothing() {
    every_failure_stops_it(FaultOn::Write, WorkingCopy::Disk);
}

/// The keeper's sync of the main file fails while a transaction is open: its COMMIT could sync the log,
/// which is another file, and is refused all the same.
#[test]
fn a_transaction_that_is_open_when_the_disk_fails_is_not_acknowledged() {
    expect_soon("a transaction is open while the keeper fails", || {
        let disk = prepared();
        let database = Database::open(on(&disk, WorkingCopy::Disk)).unwrap();
        let (on, error, times) = (FaultOn::Sync, FaultError::Io, Times::Once);
        disk.fail(Fault { on, nth: 1, error, times, file: Some("/main.db".into()) });
        let mut session = database.session();
        let met = (0..200).find_map(|n| commit_late(&database, &mut session, n));
        database.close();
        met.expect("the keeper comes to the main file")
    });
}

/// Lets a transaction wait for the disk to fail. If it fails, whether the transaction was open.
fn commit_late(database: &Database, session: &mut Session, n: i64) -> Option<bool> {
    let mut send = |sql: &str| try_run(session, program(&[sql]), &RequestOptions::default());
    if send("BEGIN IMMEDIATE").is_err() {
        assert_eq!(stopped(database), Some(5));
        return Some(false);
    }
    send(&format!("INSERT INTO t VALUES ({n}, zeroblob(3000))")).unwrap();
    std::thread::sleep(Duration::from_millis(3));
    let failed = stopped(database).is_some();
    let committed = send("COMMIT");
    if failed {
        assert_eq!(committed.unwrap_err().code(), "OUTCOME_UNKNOWN");
        return Some(true);
    }
    committed.is_err().then_some(false)
}

/// Under `memory` no client waits for the sync that fails: the database stops all the same, and does not
/// try it again on the same file.
#[test]
fn a_failed_flush_stops_the_database() {
    for working_copy in [WorkingCopy::Disk, WorkingCopy::Memory] {
        let disk = prepared();
        let options = DatabaseOptions {
            acknowledge: Level::Memory,
            flush_every: Duration::from_millis(10),
            ..on(&disk, working_copy)
        };
        let database = Database::open(options).unwrap();
        insert(&mut database.session(), 1).unwrap();
        let (on, error, times) = (FaultOn::Sync, FaultError::Io, Times::Once);
        disk.fail(Fault { on, nth: 1, error, times, file: Some("-wal".into()) });
        expect_soon("it stops", || {
            let _ = insert(&mut database.session(), 2);
            stopped(&database) == Some(5)
        });
        let refused = insert(&mut database.session(), 3).unwrap_err();
        assert_eq!(refused.code(), "STORAGE_FAILED");
        database.close();
        has_all(&disk.kill(), &[], &[3]);
    }
}

/// One write finds no space, wherever it is: it costs what was being written, and nothing else.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_space_costs_one_write_and_not_the_database() {
    for working_copy in [WorkingCopy::Disk, WorkingCopy::Memory] {
        let (mut nth, mut refusals) = (1, 0);
        loop {
            let disk = prepared();
            let (on_write, error, times) = (FaultOn::Write, FaultError::Full, Times::Once);
            disk.fail(Fault { on: on_write, nth, error, times, file: None });
            let opened = Database::open(on(&disk, working_copy));
            let database = opened.or_else(|_| Database::open(on(&disk, working_copy))).unwrap();
            let mut session = database.session();
            let (mut acknowledged, mut refused) = (Vec::new(), Vec::new());
            for n in 0..ROWS {
                match insert(&mut session, n) {
                    Ok(()) => acknowledged.push(n),
                    Err(error) => {
                        assert_eq!(error.code(), "DISK_FULL", "{error:?}");
                        assert_eq!(count(&mut session, "t"), acknowledged.len() as i64);
                        refused.push(n);
                    }
                }
            }
            assert!(refused.len() <= 1, "{nth}: {refused:?}");
            let last_refused = acknowledged.last() != Some(&(ROWS - 1));
            let state = if last_refused { State::DiskFull } else { State::Ok };
            assert_eq!(database.status().state, state, "{nth}: {refused:?}");
            database.close();
            assert_eq!(stopped(&database), None);
            has_all(&disk.crash(nth), &acknowledged, &refused);
            refusals += refused.len();
            if nth > 400 {
                break;
            }
            nth += 1 + nth / 10;
        }
        assert!(refusals > scenario_size(2, 5, 5), "only {refusals} writes met the full disk");
    }
}

/// A reader's disk is full: it says so, and blames no source. What it has is served, and it goes on when there is
/// space again; one that has nothing yet is of no use.
#[test]
fn a_reader_without_space_says_so() {
    let disk = prepared();
    let writer = Database::open(on(&disk, WorkingCopy::Disk)).unwrap();
    let (on_write, error, times) = (FaultOn::Write, FaultError::Full, Times::Forever);
    let full = |file: &str| Fault { on: on_write, nth: 1, error, times, file: Some(file.into()) };
    let open = || {
        let (role, check_every) = (Role::Reader, Duration::from_millis(5));
        let own = on(&disk, WorkingCopy::Disk);
        Database::open(DatabaseOptions { role, check_every, data_dir: "/r".into(), ..own }).unwrap()
    };
    disk.fail(full("copy-1.db"));
    let reader = open();
    let status = reader.status();
    assert_eq!((status.state, status.is_usable), (State::DiskFull, false), "{}", status.note);
    assert!(reader.resource_usage().backing_reachable);
    disk.heal();
    expect_soon("it has a copy", || reader.status().is_usable);
    let copy = disk
        .files()
        .into_iter()
        .find(|file| file.starts_with("/r") && file.extension() == Some("db-wal".as_ref()));
    disk.fail(full(copy.expect("a log").to_str().unwrap()));
    insert(&mut writer.session(), 1).unwrap();
    expect_soon("it says so", || reader.status().state == State::DiskFull);
    assert!(reader.status().is_usable && reader.resource_usage().backing_reachable);
    assert_eq!(count(&mut reader.session(), "t"), 0, "reads go on");
    disk.heal();
    expect_soon("it goes on", || count(&mut reader.session(), "t") == 1);
    assert_eq!(reader.status().state, State::Ok);
    reader.close();
    writer.close();
}

/// The disk is full for a while: writes are refused, reads go on, nothing stops, and when there is space
/// again writing goes on by itself.
#[test]
fn writing_resumes_when_space_returns() {
    for (working_copy, acknowledge) in [
        (WorkingCopy::Disk, Level::Disk),
        (WorkingCopy::Memory, Level::Disk),
        (WorkingCopy::Memory, Level::Memory),
    ] {
        let disk = prepared();
        let flush_every = Duration::from_millis(5);
        let lease = Duration::from_millis(100);
        let options =
            DatabaseOptions { acknowledge, flush_every, lease, ..on(&disk, working_copy) };
        let database = Database::open(options).unwrap();
        let mut session = database.session();
        insert(&mut session, 1).unwrap();
        disk.set_capacity(Some(disk.used()));
        expect_soon("writes are refused", || {
            let n = count(&mut session, "t") + 1;
            insert(&mut session, n).is_err_and(|error| error.code() == "DISK_FULL")
        });
        assert_eq!(database.status().state, State::DiskFull);
        let before = count(&mut session, "t");
        assert_eq!(insert(&mut session, 500).unwrap_err().code(), "DISK_FULL");
        assert_eq!(count(&mut session, "t"), before, "reads go on");
        disk.set_capacity(None);
        if acknowledge == Level::Disk {
            expect_soon("it notices by itself", || database.status().state == State::Ok);
        }
        insert(&mut session, 600).unwrap();
        assert_eq!(database.status().state, State::Ok);
        assert_eq!(count(&mut session, "t"), before + 1);
        database.close();
        assert_eq!(stopped(&database), None);
        has_all(&disk.kill(), &[1, 600], &[500]);
    }
}

/// A leader ships a group before it syncs it, so a follower may have the commit that failed here.
#[test]
fn a_leader_never_reuses_a_version_that_it_may_have_shipped() {
    let disk = prepared();
    let mut options = on(&disk, WorkingCopy::Disk);
    options.replication.own_disk = true;
    let leader = Database::open(options).unwrap();
    let before = leader.position();
    let file = Some("main.db-wal".into());
    disk.fail(Fault {
        on: FaultOn::Write,
        nth: 1,
        error: FaultError::Full,
        times: Times::Forever,
        file,
    });
    assert_eq!(insert(&mut leader.session(), 1).unwrap_err().code(), "OUTCOME_UNKNOWN");
    assert_eq!(insert(&mut leader.session(), 2).unwrap_err().code(), "DISK_FULL");
    disk.heal();
    insert(&mut leader.session(), 3).unwrap();
    assert!(
        leader.position().epoch > before.epoch
            && leader.position().version == before.version.next()
    );
    assert_eq!((count(&mut leader.session(), "t"), leader.status().state), (1, State::Ok));
    leader.close();
}
