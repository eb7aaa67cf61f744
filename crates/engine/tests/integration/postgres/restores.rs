//! A dump is put back over a database on a server, older than what the nodes' logs reach back to: a copy that was
//! filled later is the only place that still has the rows between, and was replaced without a trace, before the
//! operator had decided anything. And a node whose copy is filled from the server must know what clients were answered.

use syncline_base::change::{RequestId, Value};
use syncline_engine::{
    Database, DatabaseOptions, Keep, ReceiptState, RequestOptions, State, VerifyMode, WorkingCopy,
};

use crate::support::engine::*;
use crate::support::expect_soon;
use crate::support::on_postgres::{name_in, reader_options, writer_options};
use crate::support::postgres::Server;
use crate::support::world::ids;

/// Brings back what `holder` holds.
fn replay(holder: &Database, writer: &Database) {
    let held = holder.held_list().unwrap();
    assert!(!held.is_empty(), "what only it had is held");
    for held in held {
        block_on(writer.replay(holder.held_body(held.id).unwrap())).unwrap();
        holder.held_discard(held.id).unwrap();
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn rows_that_only_a_late_reader_had_are_held_before_anybody_decides() {
    let Some(server) = Server::get() else { return };
    for working_copy in [WorkingCopy::Memory, WorkingCopy::Disk] {
        println!("{working_copy:?}");
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let writer = Database::open(writer_options(&url, dir.path(), "a")).unwrap();
        let before = [
            "CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT)",
            "INSERT INTO t VALUES (1, 'a'), (2, 'b')",
        ];
        ok(&mut writer.session(), &before);
        let dump = server.dump(name_in(&url));
        let undone =
            ["INSERT INTO t VALUES (3, 'lost')", "UPDATE t SET v = 'changed' WHERE id = 1"];
        ok(&mut writer.session(), &undone);
        let reader = DatabaseOptions { working_copy, ..reader_options(&url, dir.path(), "b") };
        let reader = Database::open(reader).unwrap();
        assert_equal(&writer, &reader);
        ok(&mut writer.session(), &["INSERT INTO t VALUES (4, 'lost')"]);
        assert_equal(&writer, &reader);
        // The only node that has these rows, apart from the reader, ends.
        writer.close();
        server.restore(name_in(&url), &dump);
        expect_soon("the reader follows", || {
            reader.wake();
            ids(&reader) == [1, 2]
        });
        assert_eq!(reader.status().held, 1, "before anybody has decided");
        let writer = Database::open(writer_options(&url, dir.path(), "a")).unwrap();
        assert_eq!(writer.status().state, State::Restored);
        writer.resolve(Keep::Backing).unwrap();
        replay(&reader, &writer);
        assert_equal(&writer, &reader);
        let all = select(&mut writer.session(), "SELECT id || v FROM t ORDER BY id");
        assert_eq!(all, ["1changed", "2b", "3lost", "4lost"].map(|v| Value::Text(v.into())));
        reader.close();
        writer.close();
    }
}

/// The writer itself was filled after the dump was made; whichever side is kept, the other one's rows are held.
#[test]
fn what_a_decision_leaves_out_is_held_where_no_log_reaches() {
    let Some(server) = Server::get() else { return };
    for keep in [Keep::Backing, Keep::Node] {
        println!("{keep:?}");
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let open = || Database::open(writer_options(&url, dir.path(), "a")).unwrap();
        let writer = open();
        ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT)"]);
        ok(&mut writer.session(), &["INSERT INTO t VALUES (1, 'a')"]);
        let dump = server.dump(name_in(&url));
        ok(&mut writer.session(), &["INSERT INTO t VALUES (2, 'b')"]);
        writer.close();
        let writer = open();
        ok(&mut writer.session(), &["INSERT INTO t VALUES (3, 'c')"]);
        let receipt = writer.position();
        server.restore(name_in(&url), &dump);
        assert_eq!(run(&mut writer.session(), &["INSERT INTO t VALUES (4, 'd')"]), ["RESTORED"]);
        assert_eq!(writer.receipt_state(receipt).unwrap(), ReceiptState::Pending);
        writer.resolve(keep).unwrap();
        if keep == Keep::Backing {
            assert_eq!(ids(&writer), [1]);
            replay(&writer, &writer);
        }
        assert_eq!(writer.status().held, 0);
        assert_eq!(ids(&writer), [1, 2, 3]);
        writer.close();
    }
}

/// The node that wrote keeps its copy on disk, and was stopped for the restore. Its copy is there to be kept; if it is
/// not, what only it has is held at once, and once.
#[test]
fn a_copy_on_disk_beside_a_server_is_the_nodes_own() {
    let Some(server) = Server::get() else { return };
    for keep in [Keep::Backing, Keep::Node] {
        println!("{keep:?}");
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let open = || {
            let options = writer_options(&url, dir.path(), "a");
            Database::open(DatabaseOptions { working_copy: WorkingCopy::Disk, ..options }).unwrap()
        };
        let writer = open();
        ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT)"]);
        let dump = server.dump(name_in(&url));
        ok(&mut writer.session(), &["INSERT INTO t VALUES (1, 'a')"]);
        writer.close();
        server.restore(name_in(&url), &dump);
        let writer = open();
        assert_eq!(writer.status().state, State::Restored);
        writer.resolve(keep).unwrap();
        writer.close();
        let writer = open();
        assert_eq!(writer.status().state, State::Ok);
        if keep == Keep::Backing {
            assert_eq!((ids(&writer).len(), writer.status().held), (0, 1));
            replay(&writer, &writer);
        }
        assert_eq!((ids(&writer), writer.status().held), (vec![1], 0));
        writer.close();
    }
}

#[test]
fn a_writer_keeps_its_copy_on_disk_after_a_decision() {
    let Some(server) = Server::get() else { return };
    for (keep, kept) in [(Keep::Backing, vec![2]), (Keep::Node, vec![1, 2])] {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let open = || {
            let options = writer_options(&url, dir.path(), "a");
            Database::open(DatabaseOptions { working_copy: WorkingCopy::Disk, ..options }).unwrap()
        };
        let mut writer = open();
        ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
        let dump = server.dump(name_in(&url));
        for (id, keep) in [(1, keep), (2, Keep::Node)] {
            ok(&mut writer.session(), &[&format!("INSERT INTO t VALUES ({id})")]);
            writer.close();
            server.restore(name_in(&url), &dump);
            writer = open();
            writer.resolve(keep).unwrap();
        }
        assert_eq!(ids(&writer), kept);
        writer.close();
    }
}

#[test]
fn a_writer_that_started_on_changed_rows_has_a_copy_on_disk_after_adopting_them() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let open = |working_copy| {
        let options = writer_options(&url, dir.path(), "a");
        Database::open(DatabaseOptions { working_copy, ..options }).unwrap()
    };
    let writer = open(WorkingCopy::Memory);
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    writer.close();
    let dump = server.dump(name_in(&url));
    server.sql(name_in(&url), "INSERT INTO t VALUES (1)");

    let writer = open(WorkingCopy::Disk);
    assert_eq!(writer.status().state, State::SourceDamaged);
    assert!(writer.verify(VerifyMode::Adopt).unwrap().equal);
    ok(&mut writer.session(), &["INSERT INTO t VALUES (2)"]);
    writer.close();

    server.restore(name_in(&url), &dump);
    let writer = open(WorkingCopy::Disk);
    writer.resolve(Keep::Node).unwrap();
    assert_eq!(ids(&writer), [1, 2]);
    writer.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_former_writer_holds_its_saved_commit_once_after_another_node_has_decided() {
    let Some(server) = Server::get() else { return };
    for (working_copy, follows_before_decision) in
        [(WorkingCopy::Memory, true), (WorkingCopy::Disk, true), (WorkingCopy::Disk, false)]
    {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let open = |options| Database::open(DatabaseOptions { working_copy, ..options }).unwrap();
        let writer = open(writer_options(&url, dir.path(), "a"));
        ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
        let dump = server.dump(name_in(&url));
        ok(&mut writer.session(), &["INSERT INTO t VALUES (1)"]);
        server.restore(name_in(&url), &dump);
        assert_eq!(run(&mut writer.session(), &["INSERT INTO t VALUES (2)"]), ["RESTORED"]);
        writer.close();
        let follow = || {
            let reader = open(reader_options(&url, dir.path(), "a"));
            expect_soon("the reader has the restored rows", || ids(&reader).is_empty());
            reader
        };
        if follows_before_decision {
            follow().close();
        }
        let saved = dir.path().join("a/main.before-restore.db");
        assert!(saved.exists());

        let successor = open(reader_options(&url, dir.path(), "b"));
        successor.promote(true).unwrap();
        let reader = follow();
        assert_eq!((reader.held_list().unwrap().len(), saved.exists()), (1, false));
        replay(&reader, &successor);
        assert_eq!(ids(&successor), [1]);
        [reader, successor].iter().for_each(Database::close);
    }
}

#[test]
fn a_retry_after_a_restart_or_a_promotion_has_no_second_effect() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let open = || Database::open(writer_options(&url, dir.path(), "a")).unwrap();
    let write = |writer: &Database, sequence| {
        let request = Some(RequestId { client: "shop".into(), sequence });
        let once = RequestOptions { request, ..RequestOptions::default() };
        let insert = program(&["INSERT INTO t (v) VALUES ('x')"]);
        try_run(&mut writer.session(), insert, &once).unwrap().receipt
    };
    let writer = open();
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT)"]);
    let receipt = write(&writer, 1);
    writer.close();
    let writer = open();
    assert_eq!(write(&writer, 1), receipt);
    let reader = Database::open(reader_options(&url, dir.path(), "b")).unwrap();
    assert_equal(&writer, &reader);
    write(&writer, 2);
    assert_equal(&writer, &reader);
    writer.close();
    reader.promote(false).unwrap();
    assert_eq!(write(&reader, 1), receipt);
    write(&reader, 2);
    assert_eq!(count(&mut reader.session(), "t"), 2);
    reader.close();
}
