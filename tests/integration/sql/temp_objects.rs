//! TEMP objects live within one transaction, and only their effects on ordinary tables are replicated.

use syncline_engine::{Database, DatabaseOptions, Session, TransactionMode};

use crate::support::engine::{
    assert_equal, count, number, ok, one_by_one, options, reader_options, run,
};
use crate::support::writers::{A, B, Writers};

const SCHEMA: [&str; 3] = [
    "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, v)",
    "CREATE TABLE log (id INTEGER PRIMARY KEY AUTOINCREMENT, t REFERENCES t ON DELETE CASCADE)",
    "INSERT INTO t (v) VALUES ('a'), ('b')",
];

const MIGRATION: [&str; 11] = [
    "BEGIN",
    "CREATE TEMP TABLE scratch (id INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE)",
    "CREATE INDEX by_v ON scratch (v DESC)",
    "CREATE TEMP VIEW shouted AS SELECT upper(v) AS v FROM scratch",
    "CREATE TEMP TRIGGER logged AFTER INSERT ON main.t BEGIN INSERT INTO log (t) VALUES (new.id); END",
    "INSERT INTO scratch (v) SELECT v FROM t",
    "INSERT INTO t (v) SELECT v FROM shouted",
    "DROP TRIGGER logged",
    "DROP VIEW shouted",
    "DROP TABLE scratch",
    "COMMIT",
];

fn with_two_sessions(test: impl Fn(&mut Session, &mut Session)) {
    for transactions in [TransactionMode::Serial, TransactionMode::Concurrent] {
        let dir = tempfile::tempdir().unwrap();
        let writer =
            Database::open(DatabaseOptions { transactions, ..options(dir.path()) }).unwrap();
        let reader = Database::open(reader_options(dir.path(), "b")).unwrap();
        ok(&mut writer.session(), &SCHEMA);
        let mut other = writer.session();
        test(&mut writer.session(), &mut other);

        ok(&mut other, &["BEGIN EXCLUSIVE"]);
        assert_eq!(count(&mut other, "sqlite_temp_schema"), 0);
        assert_eq!(count(&mut other, "sqlite_sequence WHERE name = 't'"), 1);
        ok(&mut other, &["ROLLBACK"]);
        assert_equal(&writer, &reader);
    }
}

#[test]
fn a_migration_uses_every_kind_in_one_request_or_in_many() {
    for send in [ok, one_by_one] {
        with_two_sessions(|session, other| {
            send(session, &MIGRATION);
            ok(other, &["INSERT INTO t (v) VALUES ('c')"]);
            assert_eq!(count(other, "t WHERE v IN ('A', 'B')"), 2);
            assert_eq!(count(other, "log"), 2);
        });
    }
}

#[test]
fn many_writers_get_the_effects() {
    let writers = Writers::start();
    writers[A].sql(&SCHEMA.join("; "));
    writers[A].sql(&MIGRATION.join("; "));
    writers.wait_merged();
    assert_eq!(writers.text(B, "SELECT v FROM t JOIN log ON log.t = t.id ORDER BY v"), "A, B");
}

#[test]
fn a_commit_fails_until_the_last_object_is_dropped() {
    for (create, drop) in [
        ("CREATE TEMP TABLE x (a)", "DROP TABLE x"),
        ("CREATE TABLE temp.x AS SELECT * FROM t", "DROP TABLE x"),
        ("CREATE TEMP VIEW x AS SELECT 1", "DROP VIEW x"),
        ("CREATE TEMP TRIGGER x AFTER DELETE ON t BEGIN SELECT 1; END", "DROP TRIGGER x"),
        ("CREATE TRIGGER temp.x AFTER DELETE ON main.t BEGIN SELECT 1; END", "DROP TRIGGER x"),
    ] {
        with_two_sessions(|session, other| {
            assert_eq!(run(session, &[create]), ["BLOCKED"], "{create}");
            let batch = ["BEGIN", "UPDATE t SET v = 'new'", create, "COMMIT"];
            assert_eq!(run(session, &batch), ["TEMP_OBJECT_LEFT"], "{create}");
            assert_eq!(count(other, "t WHERE v = 'new'"), 0);
            assert_eq!(run(other, &["SELECT * FROM x"]), ["SQLITE_ERROR"]);

            one_by_one(session, &["SAVEPOINT s", drop, "ROLLBACK TO s"]);
            assert_eq!(run(session, &["COMMIT"]), ["TEMP_OBJECT_LEFT"]);
            one_by_one(session, &[drop, "COMMIT"]);
            assert_eq!(count(other, "t WHERE v = 'new'"), 2);
        });
    }
}

#[test]
fn a_rollback_takes_the_objects_and_what_was_prepared_with_them() {
    with_two_sessions(|session, other| {
        let insert = "INSERT INTO t (v) VALUES ('c')";
        one_by_one(session, &["BEGIN", "CREATE TEMP TABLE t (v)", insert, "ROLLBACK"]);
        ok(other, &[insert]);
        assert_eq!(number(other, "SELECT seq FROM sqlite_sequence"), 3);
    });
}

#[test]
fn dropping_a_namesake_leaves_the_table_and_its_children() {
    with_two_sessions(|session, other| {
        ok(other, &["PRAGMA foreign_keys = OFF", "INSERT INTO log (t) VALUES (1), (99)"]);
        one_by_one(
            session,
            &[
                "BEGIN",
                "CREATE TEMP TABLE t (v)",
                "UPDATE main.t SET v = 1",
                "DROP TABLE t",
                "COMMIT",
            ],
        );
        assert_eq!([count(other, "t"), count(other, "log")], [2, 2]);
    });
}

#[test]
fn syncline_s_own_objects_and_names_are_out_of_reach() {
    with_two_sessions(|session, _| {
        for sql in [
            "DROP VIEW syncline_tables",
            "DROP TABLE _syncline_probe",
            "DROP TABLE temp.sqlite_sequence",
            "CREATE TEMP TABLE _syncline_state (a)",
            "CREATE TEMP TABLE pragma_table_xinfo (a)",
            "CREATE TEMP TRIGGER y AFTER INSERT ON _syncline_log BEGIN SELECT 1; END",
            "ALTER TABLE x RENAME TO _syncline_log",
        ] {
            one_by_one(
                session,
                &["BEGIN", "CREATE TEMP TABLE x (id INTEGER PRIMARY KEY AUTOINCREMENT)"],
            );
            assert_eq!(run(session, &[sql]), ["BLOCKED"], "{sql}");
            ok(session, &["ROLLBACK"]);
        }
    });
}
