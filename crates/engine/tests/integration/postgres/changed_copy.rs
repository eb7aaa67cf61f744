//! The disk copy of a node over PostgreSQL is edited by another program, or becomes corrupt.

use std::path::{Path, PathBuf};
use std::time::Duration;

use syncline_engine::{Database, DatabaseOptions, Keep, State, VerifyMode, WorkingCopy};

use super::edited::{OTHERS, ROWS, SCHEMA, TABLES, all_equal, as_stored, disk_reader};
use crate::support::engine::{count, number, ok, run};
use crate::support::expect_soon;
use crate::support::on_postgres::{name_in, reader_options, writer_options};
use crate::support::postgres::Server;

const TRIGGER: &str = "CREATE TRIGGER wipe AFTER INSERT ON untouched BEGIN DELETE FROM t; END";

fn disk_copy(options: &DatabaseOptions) -> PathBuf {
    let number = std::fs::read_to_string(options.data_dir.join(format!("{}.copy", options.name)));
    options.data_dir.join(format!("{}.copy-{}.db", options.name, number.unwrap()))
}

fn disk_writer(url: &str, dir: &Path) -> (Database, DatabaseOptions) {
    let options =
        DatabaseOptions { working_copy: WorkingCopy::Disk, ..writer_options(url, dir, "a") };
    let a = Database::open(options.clone()).unwrap();
    ok(&mut a.session(), &SCHEMA);
    ok(&mut a.session(), &ROWS);
    (a, options)
}

fn edit_disk_copy(options: &DatabaseOptions, sql: &str) {
    rusqlite::Connection::open(disk_copy(options)).unwrap().execute_batch(sql).unwrap();
}

/// A writer whose disk copy was filled from the server, so that its log cannot restore the edited rows.
fn writer_with_edited_copy(options: DatabaseOptions) -> Database {
    let a = Database::open(options.clone()).unwrap();
    ok(&mut a.session(), &SCHEMA);
    ok(&mut a.session(), &ROWS);
    a.close();
    let options = DatabaseOptions { working_copy: WorkingCopy::Disk, ..options };
    Database::open(options.clone()).unwrap().close();
    edit_disk_copy(&options, "UPDATE t SET price = 77");
    Database::open(options).unwrap()
}

#[test]
fn an_edited_copy_is_repaired_only_from_a_sound_server() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let a = writer_with_edited_copy(writer_options(&url, dir.path(), "a"));
    let stored = as_stored(server, &url);
    server.sql(name_in(&url), "INSERT INTO untouched VALUES (2)");
    assert_eq!(a.verify(VerifyMode::Repair).unwrap_err().code(), "REPAIR_IMPOSSIBLE");

    server.sql(name_in(&url), "DELETE FROM untouched WHERE id = 2");
    assert!(a.verify(VerifyMode::Repair).unwrap().equal);
    assert_eq!(as_stored(server, &url), stored);
    assert_eq!(a.status().state, State::Ok);
    ok(&mut a.session(), &["UPDATE t SET price = 4 WHERE id = 1"]);
    all_equal(server, &url, &a, &[], &TABLES);
    a.close();
}

#[test]
fn an_unreachable_server_does_not_hide_an_edited_copy() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let a = writer_with_edited_copy(writer_options(&url, dir.path(), "a"));
    server.sql("postgres", &format!("ALTER DATABASE {} ALLOW_CONNECTIONS false", name_in(&url)));
    assert_eq!(a.status().state, State::Ok);
    a.verify(VerifyMode::Report).unwrap_err();
    assert_eq!(a.status().state, State::SourceDamaged);
    a.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn verify_fails_during_an_outage_and_keeps_the_finding() {
    let Some(server) = Server::own() else { return };
    for is_copy_edited in [false, true] {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let (a, options) = disk_writer(&url, dir.path());
        if is_copy_edited {
            edit_disk_copy(&options, "DELETE FROM untouched");
        } else {
            server.sql(name_in(&url), "DELETE FROM untouched");
        }
        assert!(!a.verify(VerifyMode::Report).unwrap().equal);
        let rows = count(&mut a.session(), "untouched");

        server.order("stop");
        expect_soon("the writer notices", || a.status().state == State::Stale);
        for mode in [VerifyMode::Report, VerifyMode::Adopt, VerifyMode::Repair] {
            assert_eq!(a.verify(mode).unwrap_err().code(), "BACKING_UNAVAILABLE");
        }
        assert_eq!(count(&mut a.session(), "untouched"), rows);
        let codes = Vec::from_iter(a.verdict().findings.into_iter().map(|it| it.code));
        assert_eq!(codes, ["stale", "source-damaged"]);

        server.order("start");
        expect_soon("the outage has ended", || a.status().state == State::SourceDamaged);
        assert!(a.verify(VerifyMode::Repair).unwrap().equal);
        all_equal(&server, &url, &a, &[], &TABLES);
        a.close();
    }
}

#[test]
fn an_edited_copy_is_not_rebuilt_from_a_restored_server() {
    let Some(server) = Server::get() else { return };
    for mode in [VerifyMode::Adopt, VerifyMode::Repair] {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        // No renewal of the lease may notice the restore first.
        let (lease, mark_every) = (Duration::from_secs(3600), Duration::from_secs(600));
        let options = writer_options(&url, dir.path(), "a");
        let a = writer_with_edited_copy(DatabaseOptions { lease, mark_every, ..options });
        let dump = server.dump(name_in(&url));
        ok(&mut a.session(), &["INSERT INTO untouched VALUES (2)"]);
        server.restore(name_in(&url), &dump);
        assert_eq!(a.verify(mode).unwrap_err().code(), "RESTORED");
        assert_eq!(count(&mut a.session(), "untouched"), 2);
        a.close();
    }
}

/// Of this copy and the server, the server counts: also if it is this copy that is wrong.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_wrong_copy_is_never_adopted() {
    let Some(server) = Server::get() else { return };
    for others_wrote in [false, true] {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let (a, options) = disk_writer(&url, dir.path());
        a.close();
        edit_disk_copy(&options, "UPDATE t SET price = 77");
        let b = disk_reader(&url, dir.path(), "b");
        if others_wrote {
            server.sql(name_in(&url), OTHERS);
        }
        let a = Database::open(options).unwrap();
        assert!(a.verify(VerifyMode::Adopt).unwrap().equal);
        assert_eq!(a.status().state, State::Ok);
        assert_eq!(number(&mut a.session(), "SELECT count(*) FROM t WHERE price = 77"), 0);
        ok(&mut a.session(), &["UPDATE t SET price = 4 WHERE id = 1"]);
        all_equal(server, &url, &a, &[&b], &TABLES);
        [a, b].iter().for_each(Database::close);
    }
}

#[test]
fn a_trigger_added_to_a_stopped_nodes_copy_never_fires() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let (a, writer) = disk_writer(&url, dir.path());
    disk_reader(&url, dir.path(), "b").close();
    a.close();
    edit_disk_copy(&writer, TRIGGER);
    edit_disk_copy(&reader_options(&url, dir.path(), "b"), TRIGGER);
    let write_and_close = |node: Database| {
        ok(&mut node.session(), &["INSERT INTO untouched DEFAULT VALUES"]);
        assert_eq!(server.sql(name_in(&url), "SELECT count(*) FROM t"), "3\n");
        all_equal(server, &url, &node, &[], &TABLES);
        node.close();
    };

    write_and_close(Database::open(writer).unwrap());
    let b = disk_reader(&url, dir.path(), "b");
    b.promote(false).unwrap();
    write_and_close(b);
}

#[test]
fn a_reader_with_an_added_trigger_is_promoted_over_changed_rows_and_repairs_both() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let (a, _) = disk_writer(&url, dir.path());
    disk_reader(&url, dir.path(), "b").close();
    a.close();
    edit_disk_copy(&reader_options(&url, dir.path(), "b"), TRIGGER);
    server.sql(name_in(&url), "DELETE FROM t");
    let b = disk_reader(&url, dir.path(), "b");
    b.promote(false).unwrap();
    let insert = ["INSERT INTO untouched VALUES (2)"];
    assert_eq!(run(&mut b.session(), &insert), ["SOURCE_DAMAGED"]);

    assert!(b.verify(VerifyMode::Repair).unwrap().equal);
    ok(&mut b.session(), &insert);
    assert_eq!(server.sql(name_in(&url), "SELECT count(*) FROM t"), "3\n");
    b.close();
}

#[test]
fn a_write_that_an_added_trigger_skips_is_refused() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let (a, options) = disk_writer(&url, dir.path());
    edit_disk_copy(
        &options,
        "CREATE TRIGGER skip BEFORE INSERT ON untouched BEGIN SELECT RAISE(IGNORE); END",
    );
    assert_eq!(run(&mut a.session(), &["INSERT INTO untouched VALUES (2)"]), ["SOURCE_DAMAGED"]);
    ok(&mut a.session(), &["BEGIN IMMEDIATE", "SELECT * FROM untouched", "COMMIT"]);
    a.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_copy_with_an_added_trigger_does_not_overwrite_a_restored_server() {
    let Some(server) = Server::get() else { return };
    for is_restarted in [false, true] {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let (mut a, options) = disk_writer(&url, dir.path());
        let dump = server.dump(name_in(&url));
        ok(&mut a.session(), &["INSERT INTO untouched VALUES (2)"]);
        edit_disk_copy(&options, TRIGGER);
        if is_restarted {
            a.close();
        }
        server.restore(name_in(&url), &dump);
        if is_restarted {
            a = Database::open(options.clone()).unwrap();
        }
        expect_soon("the writer notices", || a.status().state == State::Restored);
        assert_eq!(a.resolve(Keep::Node).unwrap_err().code(), "SOURCE_DAMAGED");

        edit_disk_copy(&options, "DROP TRIGGER wipe");
        a.resolve(Keep::Node).unwrap();
        assert_eq!(count(&mut a.session(), "untouched"), 2);
        all_equal(server, &url, &a, &[], &TABLES);
        a.close();
    }
}

#[test]
fn a_copy_is_kept_after_migrations_through_syncline() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let (a, options) = disk_writer(&url, dir.path());
    ok(
        &mut a.session(),
        &[
            "CREATE VIEW names AS SELECT name FROM t",
            "ALTER TABLE t RENAME COLUMN name TO title",
            "ALTER TABLE t RENAME TO goods",
            "ALTER TABLE goods ADD COLUMN note TEXT",
            "ALTER TABLE keyless DROP COLUMN b",
        ],
    );
    a.close();
    let before = disk_copy(&options);
    Database::open(options.clone()).unwrap().close();
    assert_eq!(disk_copy(&options), before);
}

#[test]
fn changes_in_both_places_are_shown_and_mended_at_once() {
    let Some(server) = Server::get() else { return };
    for (mode, rows) in [(VerifyMode::Repair, 1), (VerifyMode::Adopt, 2)] {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let (a, options) = disk_writer(&url, dir.path());
        edit_disk_copy(&options, "DROP INDEX by_price");
        server.sql(name_in(&url), "INSERT INTO untouched VALUES (2)");
        let findings = a.verify(VerifyMode::Report).unwrap().findings.join("; ");
        for part in ["index by_price", "own copy", "in the backing database, table untouched"] {
            assert!(findings.contains(part), "{findings}");
        }
        assert!(a.verify(mode).unwrap().equal);
        assert_eq!(count(&mut a.session(), "untouched"), rows);
        assert_eq!(a.status().state, State::Ok);
        all_equal(server, &url, &a, &[], &TABLES);
        a.close();
    }
}

#[test]
fn the_hint_names_a_corrupt_copy_and_leads_to_a_new_one() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let (a, writer) = disk_writer(&url, dir.path());
    disk_reader(&url, dir.path(), "b").close();
    a.close();
    let reader = DatabaseOptions {
        working_copy: WorkingCopy::Disk,
        ..reader_options(&url, dir.path(), "b")
    };
    let [a, b] = [writer, reader].map(|options| {
        let copy = disk_copy(&options);
        for extension in ["db-wal", "db-shm"] {
            let _ = std::fs::remove_file(copy.with_extension(extension));
        }
        std::fs::write(&copy, [7; 8192]).unwrap();
        let refused = Database::open(options.clone()).err().expect("the copy is garbage");
        assert_eq!(refused.code(), "SQLITE_NOTADB");
        assert!(refused.hint_text().contains(copy.to_str().unwrap()), "{refused}");
        std::fs::remove_file(copy).unwrap();
        Database::open(options).unwrap()
    });
    all_equal(server, &url, &a, &[&b], &TABLES);
    [a, b].iter().for_each(Database::close);
}
