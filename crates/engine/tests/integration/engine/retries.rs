//! A client that got no answer sends its write again, with the same `Idempotency-Key`. Meanwhile the writer has
//! started again, or another node has taken over, with a copy that was filled from the backing database: the rows
//! were there, the answers were not, and the write had its effect twice.

use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::{Clock, Position, RequestId, SystemClock, Timestamp};
use syncline_base::error::Result;
use syncline_engine::{Database, DatabaseOptions, RequestOptions, WorkingCopy};

use crate::support::engine::*;

/// Writes a row, as the client's write of that number; gives the receipt.
fn write(writer: &Database, sequence: u64) -> Option<Position> {
    try_write(writer, sequence).unwrap()
}

fn try_write(writer: &Database, sequence: u64) -> Result<Option<Position>> {
    let request = Some(RequestId { client: "shop".into(), sequence });
    let once = RequestOptions { request, ..RequestOptions::default() };
    let insert = program(&["INSERT INTO t (v) VALUES (1)"]);
    try_run(&mut writer.session(), insert, &once).map(|outcome| outcome.receipt)
}

#[test]
fn a_retry_after_a_restart_has_no_second_effect() {
    for working_copy in [WorkingCopy::Memory, WorkingCopy::Disk] {
        let dir = tempfile::tempdir().unwrap();
        let open =
            || Database::open(DatabaseOptions { working_copy, ..options(dir.path()) }).unwrap();
        let writer = open();
        ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v)"]);
        let receipt = write(&writer, 1);
        assert!(receipt.is_some());
        for _ in 0..2 {
            writer.close();
            let writer = open();
            assert_eq!(write(&writer, 1), receipt, "it hears the same");
            assert_eq!(count(&mut writer.session(), "t"), 1);
            writer.close();
        }
    }
}

#[test]
fn a_retry_at_a_promoted_reader_has_no_second_effect() {
    for working_copy in [WorkingCopy::Memory, WorkingCopy::Disk] {
        let dir = tempfile::tempdir().unwrap();
        let writer = Database::open(options(dir.path())).unwrap();
        ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v)"]);
        let receipt = write(&writer, 1);
        let reader = DatabaseOptions { working_copy, ..reader_options(dir.path(), "r") };
        let reader = Database::open(reader).unwrap();
        assert_equal(&writer, &reader);
        write(&writer, 2);
        assert_equal(&writer, &reader);
        writer.close();
        reader.promote(false).unwrap();
        assert_eq!(write(&reader, 1), receipt, "from the first load");
        write(&reader, 2);
        assert_eq!(count(&mut reader.session(), "t"), 2);
        reader.close();
    }
}

struct Ahead(Duration);

impl Clock for Ahead {
    fn now(&self) -> Timestamp {
        Timestamp(SystemClock.now().0 + self.0.as_micros() as u64)
    }
}

#[test]
fn a_retry_whose_key_has_expired_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let open = |days: u64| {
        let clock = Arc::new(Ahead(Duration::from_hours(24 * days)));
        Database::open(DatabaseOptions { clock, ..options(dir.path()) }).unwrap()
    };
    let writer = open(0);
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v)"]);
    for sequence in 1..=3 {
        write(&writer, sequence);
    }
    writer.close();
    for (days, sequence) in [(2, 4), (400, 5)] {
        let writer = open(days);
        write(&writer, sequence);
        for old in 1..sequence {
            assert_eq!(try_write(&writer, old).unwrap_err().code(), "IDEMPOTENCY_KEY_EXPIRED");
        }
        assert_eq!(count(&mut writer.session(), "t") as u64, sequence);
        writer.close();
    }
}
