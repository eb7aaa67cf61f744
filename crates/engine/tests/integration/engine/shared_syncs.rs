//! Interactive transactions in groups: they share syncs, and see writes that are not synced yet.

use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::Value;
use syncline_base::error::Error;
use syncline_engine::{
    Database, DatabaseOptions, Limits, Outcome, RequestOptions, Session, StepOutcome,
};
use syncline_store::vfs::{Fault, FaultError, FaultOn, MemoryDisk, Times};

use crate::support::engine::*;
use crate::support::retry;

fn open(disk: &MemoryDisk) -> Database {
    let minute = Duration::from_secs(60);
    let database = Database::open(DatabaseOptions {
        disk: Arc::new(disk.clone()),
        data_dir: "/a".into(),
        limits: Limits {
            contended_idle_transaction: minute,
            busy_timeout: minute,
            ..Limits::default()
        },
        ..DatabaseOptions::writer("/main.db")
    });
    let database = database.unwrap();
    ok(&mut database.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, a, b)"]);
    database
}

/// Rows of the log: each is one group's.
fn groups(disk: &MemoryDisk) -> i64 {
    let db = behind_its_back(disk, "/main.db");
    db.query_row("SELECT count(*) FROM _syncline_log", [], |row| row.get(0)).unwrap()
}

/// Runs each program in its session, all in one group: they wait behind a transaction that then rolls back.
fn in_one_group(
    database: &Database,
    programs: Vec<(&mut Session, &[&str])>,
    meanwhile: impl FnOnce(),
) -> Vec<Result<Outcome, Error>> {
    let options = RequestOptions::default();
    let mut blocker = database.session();
    ok(&mut blocker, &["BEGIN IMMEDIATE"]);
    let mut waiting = Vec::new();
    for (session, sql) in programs {
        waiting.push(queued(session, program(sql), &options));
    }
    meanwhile();
    ok(&mut blocker, &["ROLLBACK"]);
    waiting.into_iter().map(wait).collect()
}

fn last_rows(outcome: Result<Outcome, Error>) -> Vec<Vec<Value>> {
    match outcome.unwrap().steps.pop() {
        Some(StepOutcome::Done(result)) => result.rows,
        other => panic!("{other:?}"),
    }
}

const DRAW: &str = "INSERT INTO t (a, b) VALUES (random(), unixepoch('now', 'subsec'))";

/// A group waits only for a client that is as prompt as a sync, which on a busy machine takes some tries.
#[test]
fn serial_and_concurrent_transactions_share_a_sync() {
    let disk = MemoryDisk::new();
    let database = open(&disk);
    let options = RequestOptions::default();
    for begin in ["BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        retry(begin, || {
            let before = groups(&disk);
            let mut first = database.session();
            let mut second = database.session();
            ok(&mut first, &[begin, DRAW]);
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    try_run(&mut second, program(&[begin, DRAW]), &options).unwrap();
                    ok(&mut second, &["COMMIT"]);
                });
                std::thread::sleep(Duration::from_micros(before as u64 % 20 * 50));
                ok(&mut first, &["COMMIT"]);
            });
            if groups(&disk) == before + 1 { Ok(()) } else { Err("two groups".into()) }
        });
    }
    assert_proved(&database, database.position());
    database.close();
}

#[test]
fn a_slow_transaction_does_not_hold_up_the_write_that_it_has_seen() {
    let disk = MemoryDisk::new();
    let database = open(&disk);
    let mut plain = database.session();
    let mut serial = database.session();
    let opening = ["BEGIN IMMEDIATE", DRAW, "SELECT * FROM t"];
    let mut answers =
        in_one_group(&database, vec![(&mut plain, &[DRAW]), (&mut serial, &opening)], || ());
    let seen = last_rows(answers.remove(1));
    assert_eq!(rows(&mut plain, "SELECT * FROM t"), seen[..1], "only the plain write is committed");

    // It was suspended for that sync, and still keeps the writer.
    let hasty = RequestOptions { timeout: Some(Duration::from_millis(30)), ..Default::default() };
    assert_eq!(run_with(&mut plain, &[DRAW], &hasty), ["SQLITE_BUSY"]);
    ok(&mut serial, &["COMMIT"]);
    assert_eq!(rows(&mut plain, "SELECT * FROM t"), seen);
    database.close();
}

/// OR ROLLBACK ends SQLite's transaction, so the members run again.
#[test]
fn members_that_run_again_keep_what_an_open_transaction_has_seen_of_them() {
    let disk = MemoryDisk::new();
    let database = open(&disk);
    let mut sessions = [(); 3].map(|()| database.session());
    for round in 0..20 {
        let [plain, concurrent, offender] = &mut sessions;
        let opening = ["BEGIN CONCURRENT", DRAW, "SELECT * FROM t"];
        let offence = ["INSERT OR ROLLBACK INTO t (id) VALUES (1)"];
        let programs =
            vec![(&mut *plain, &[DRAW][..]), (&mut *concurrent, &opening), (offender, &offence)];
        let mut answers = in_one_group(&database, programs, || ());
        assert_eq!(codes(answers.remove(2)), ["SQLITE_CONSTRAINT_PRIMARYKEY"]);
        let seen = last_rows(answers.remove(1));
        ok(concurrent, &["COMMIT"]);
        assert_eq!(rows(plain, "SELECT * FROM t"), seen, "round {round}");
    }
    assert_proved(&database, database.position());
    database.close();
}

#[test]
fn a_transaction_that_has_seen_a_write_fails_with_it() {
    for end in ["COMMIT", "ROLLBACK", "SELECT 1"] {
        let disk = MemoryDisk::new();
        let database = open(&disk);
        let mut plain = database.session();
        let mut serial = database.session();
        let opening = ["BEGIN IMMEDIATE", "SELECT count(*) FROM t"];
        let fill_disk = || {
            let file = Some("-wal".into());
            disk.fail(Fault {
                on: FaultOn::Write,
                nth: 1,
                error: FaultError::Full,
                times: Times::Forever,
                file,
            });
        };
        let mut answers = in_one_group(
            &database,
            vec![(&mut plain, &[DRAW]), (&mut serial, &opening)],
            fill_disk,
        );
        assert_eq!(last_rows(answers.remove(1)), [[Value::Integer(1)]]);
        assert_eq!(codes(answers.remove(0)), ["DISK_FULL"]);
        disk.heal();
        assert_eq!(run(&mut serial, &[end]), ["TRANSACTION_ROLLED_BACK"], "{end}");
        assert_eq!(serial.is_autocommit(), end != "SELECT 1");
        ok(&mut plain, &[DRAW]);
        database.close();
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_position_that_a_transaction_reads_includes_the_rows_that_it_sees() {
    let disk = MemoryDisk::new();
    let database = open(&disk);
    let mut plain = database.session();
    let mut serial = database.session();
    let opening = ["BEGIN IMMEDIATE", "SELECT syncline_position(), count(*) FROM t"];
    let mut answers =
        in_one_group(&database, vec![(&mut plain, &[DRAW]), (&mut serial, &opening)], || ());
    let position = Value::Text(plain.receipt().unwrap().to_string());
    assert_eq!(last_rows(answers.remove(1)), [[position, Value::Integer(1)]]);
    database.close();
}
