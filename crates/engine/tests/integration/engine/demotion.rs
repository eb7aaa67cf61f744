//! A writer becomes a reader, and the writer again, without a restart.

use std::time::Duration;

use syncline_engine::{Database, DatabaseOptions, Role, State, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use crate::support::engine::*;
use crate::support::{on_postgres, postgres};

/// Two nodes hand the epoch back and forth. Commits that were acknowledged from memory must survive each hand-over,
/// and a trigger must not fire again on the node that has become a reader.
fn take_turns(writer: DatabaseOptions, reader: DatabaseOptions) {
    let open = |options| {
        let (check_every, flush_every) = (Duration::from_millis(10), Duration::from_secs(3600));
        Database::open(DatabaseOptions {
            acknowledge: Level::Memory,
            check_every,
            flush_every,
            ..options
        })
        .unwrap()
    };
    let (mut writer, mut reader) = (open(writer), open(reader));
    let trigger = "CREATE TRIGGER note AFTER INSERT ON t BEGIN INSERT INTO seen VALUES (NULL); END";
    let tables = ["t", "seen"].map(|name| format!("CREATE TABLE {name} (id INTEGER PRIMARY KEY)"));
    ok(&mut writer.session(), &[&tables[0], &tables[1], trigger]);
    for turn in 1..=4 {
        ok(&mut writer.session(), &["INSERT INTO t VALUES (NULL)"]);
        let left = writer.demote().unwrap();
        assert_eq!(run(&mut writer.session(), &["DELETE FROM t"]), ["NOT_WRITER"]);
        let taken = reader.promote(false).expect("the lease was released");
        assert!(taken.epoch > left.epoch && taken.chain == left.chain);
        std::mem::swap(&mut writer, &mut reader);
        assert_equal(&writer, &reader);
        assert_eq!(count(&mut reader.session(), "seen"), turn);
        let status = reader.status();
        assert_eq!((status.role, status.state), (Role::Reader, State::Ok));
        assert_eq!(
            (status.held, status.mismatches, status.healed[3]),
            (0, 0, 0),
            "nothing was mended"
        );
    }
    [reader, writer].iter().for_each(Database::close);
}

#[test]
fn two_nodes_take_turns_over_a_file() {
    for working_copy in [WorkingCopy::Memory, WorkingCopy::Disk] {
        let dir = tempfile::tempdir().unwrap();
        let with = |options| DatabaseOptions { working_copy, ..options };
        take_turns(with(options(dir.path())), with(reader_options(dir.path(), "r")));
    }
}

#[test]
fn two_nodes_take_turns_over_postgres() {
    let Some(server) = postgres::Server::get() else { return };
    for working_copy in [WorkingCopy::Memory, WorkingCopy::Disk] {
        let (dir, url) = (tempfile::tempdir().unwrap(), server.database());
        let with = |options| DatabaseOptions { working_copy, ..options };
        take_turns(
            with(on_postgres::writer_options(&url, dir.path(), "w")),
            with(on_postgres::reader_options(&url, dir.path(), "r")),
        );
    }
}

/// `NOT_WRITER` makes the HTTP interface forward a statement, and the new writer would commit it alone. Nor may the
/// statement join another client's transaction when the node is the writer again.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_rest_of_an_open_transaction_is_refused() {
    for is_promoted_again in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let node = Database::open(options(dir.path())).unwrap();
        let (mut old, mut new) = (node.session(), node.session());
        ok(&mut old, &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
        ok(&mut old, &["BEGIN IMMEDIATE", "INSERT INTO t VALUES (1)"]);
        node.demote().unwrap();
        if is_promoted_again {
            node.promote(false).unwrap();
            ok(&mut new, &["BEGIN IMMEDIATE"]);
        }
        assert_eq!(run(&mut old, &["INSERT INTO t VALUES (2)"]), ["TRANSACTION_TIMEOUT"]);
        if !is_promoted_again {
            assert_eq!(
                run(&mut old, &["INSERT INTO t VALUES (3)"]),
                ["TRANSACTION_TIMEOUT"],
                "it is not sent on"
            );
            ok(&mut old, &["ROLLBACK"]);
            assert_eq!(run(&mut old, &["INSERT INTO t VALUES (4)"]), ["NOT_WRITER"]);
        }
        assert_eq!(count(&mut new, "t"), 0);
        drop(new);
        node.close();
    }
}

#[test]
fn a_writer_that_was_overtaken_is_fenced_and_not_demoted() {
    let dir = tempfile::tempdir().unwrap();
    let writer = Database::open(options(dir.path())).unwrap();
    let reader = Database::open(reader_options(dir.path(), "r")).unwrap();
    reader.promote(true).unwrap();
    assert_eq!(writer.demote().unwrap_err().code(), "FENCED");
    ok(&mut reader.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    [reader, writer].iter().for_each(Database::close);
}
