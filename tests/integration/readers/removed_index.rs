//! Someone removes the `-shm` file of an open backing database. Processes that open it later build a second WAL index,
//! so these tests need real files and processes.

use std::path::Path;

use syncline_engine::{State, WorkingCopy};

use super::one_writer::{insert, node, pipeline, rows, started, stream};
use crate::support::expect_soon;
use crate::support::pair::{Pair, wait_for};
use crate::support::process::{Node, execute, request};

fn writer_with_a_row(dir: &Path) -> Node {
    let writer = started(dir, "writer", "writer");
    execute(writer.listen, "CREATE TABLE t(a)", &[]).unwrap();
    insert(&writer, "before");
    writer
}

fn remove_index(dir: &Path) {
    std::fs::remove_file(dir.join("main.db-shm")).unwrap();
}

fn expect_stop(writer: &mut Node) {
    assert_eq!(writer.wait_ended(), 5, "{}", writer.logged());
    assert!(writer.logged().contains("its index (-shm)"), "{}", writer.logged());
}

#[test]
fn a_promoted_reader_has_every_write_after_the_index_was_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = writer_with_a_row(dir.path());
    let reader = started(dir.path(), "reader", "reader");
    writer.kill();
    remove_index(dir.path());
    writer.start();
    writer.wait_ready();
    insert(&writer, "after");
    writer.kill();

    let promote = "/v1/databases/main/promote";
    let (status, body) =
        request(reader.admin, "POST", promote, r#"{"accept_loss": true}"#).unwrap();
    assert_eq!(status, 200, "{body}");
    insert(&reader, "promoted");
    assert_eq!(rows(&reader), ["before", "after", "promoted"]);
}

#[test]
fn a_writer_stops_without_its_index_and_readers_follow_its_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = writer_with_a_row(dir.path());
    let early = started(dir.path(), "early", "reader");
    remove_index(dir.path());
    let late = started(dir.path(), "late", "reader");
    execute(writer.listen, "INSERT INTO t VALUES ('refused')", &[]).unwrap_err();
    expect_stop(&mut writer);

    writer.start();
    writer.wait_ready();
    insert(&writer, "after");
    for node in [&writer, &early, &late] {
        expect_soon("the node has both rows", || rows(node) == ["before", "after"]);
    }
}

#[test]
fn a_signal_after_the_failure_keeps_the_exit_code() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = writer_with_a_row(dir.path());
    remove_index(dir.path());
    execute(writer.listen, "INSERT INTO t VALUES ('unknown')", &[]).unwrap_err();
    writer.signal(libc::SIGTERM);
    expect_stop(&mut writer);
}

/// The write lock was in the removed file, so it does not hold the successor back.
#[test]
fn an_open_transaction_does_not_overwrite_the_commits_of_a_successor() {
    commit_after_a_successor(remove_index);
}

#[test]
fn a_renamed_index_counts_as_removed() {
    commit_after_a_successor(|dir| {
        std::fs::rename(dir.join("main.db-shm"), dir.join("moved")).unwrap()
    });
}

fn commit_after_a_successor(lose_index: fn(&Path)) {
    let dir = tempfile::tempdir().unwrap();
    let mut old = writer_with_a_row(dir.path());
    let baton = stream(&old, None, &["BEGIN IMMEDIATE", "INSERT INTO t VALUES ('late')"]);
    old.signal(libc::SIGSTOP);
    lose_index(dir.path());
    let mut new = node(dir.path(), "new", "writer");
    new.start_and(&["--take-over"]);
    new.wait_ready();
    let values = Vec::from_iter((0..50).map(|n| n.to_string()));
    for value in &values {
        insert(&new, value);
    }

    old.signal(libc::SIGCONT);
    let answer = request(old.listen, "POST", "/v2/pipeline", &pipeline(Some(&baton), &["COMMIT"]));
    assert!(!answer.is_ok_and(|(_, body)| body.contains(r#""type":"ok""#)));
    assert_eq!(old.wait_ended(), 5, "{}", old.logged());
    // The restart reads the WAL instead of cached pages.
    new.kill();
    new.start();
    new.wait_ready();
    assert_eq!(rows(&new)[1..], values);
}

/// The reader's new connections get the removed index as long as another connection of its process has it open.
#[test]
fn a_reader_that_inherits_the_removed_index_is_stale_and_not_promoted() {
    let pair = Pair::new(WorkingCopy::Memory);
    let other = rusqlite::Connection::open(pair.dir.path().join("real/main.db")).unwrap();
    other.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
    remove_index(&pair.dir.path().join("real"));
    wait_for(&pair.reader, State::Stale);
    assert_eq!(pair.reader.promote(true).unwrap_err().code(), "BACKING_UNAVAILABLE");
    pair.close();
}
