//! ALTER TABLE over PostgreSQL: what SQLite does to a table, the server's follows, or the statement is refused
//! before anything happens.

use syncline_engine::{Database, VerifyMode};

use crate::support::engine::{assert_equal, ok, run};
use crate::support::on_postgres::{name_in, reader_options, writer_options};
use crate::support::postgres::Server;

struct Pair {
    url: String,
    writer: Database,
    reader: Database,
    _dir: tempfile::TempDir,
}

impl Pair {
    fn over(server: &Server) -> Pair {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let writer = Database::open(writer_options(&url, dir.path(), "a")).unwrap();
        let reader = Database::open(reader_options(&url, dir.path(), "b")).unwrap();
        Pair { url, writer, reader, _dir: dir }
    }

    /// The reader and PostgreSQL have what the writer has.
    fn agree(&self, what: &str) {
        assert_equal(&self.writer, &self.reader);
        let report = self.writer.verify(VerifyMode::Report).unwrap();
        assert!(report.equal, "{what}: {:?}", report.findings);
    }
}

const SCHEMA: [&str; 10] = [
    "CREATE TABLE probes (id INTEGER PRIMARY KEY)",
    "CREATE TABLE parents (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE)",
    "CREATE TABLE t (before INTEGER AS (n + 1), n INTEGER, twice INTEGER AS (n * 2) STORED, \
     code TEXT NOT NULL, spare TEXT, price DECIMAL(5,2) DEFAULT 1.5, parent INTEGER REFERENCES parents, \
     PRIMARY KEY (code))",
    "CREATE TABLE keyless (a TEXT, g TEXT AS (a || 'x'), b REAL, c TEXT PRIMARY KEY)",
    "CREATE INDEX by_n ON t (n)",
    "CREATE UNIQUE INDEX by_spare ON t (spare, n)",
    "CREATE VIEW v AS SELECT code, price FROM t",
    "CREATE TRIGGER note AFTER INSERT ON t BEGIN INSERT INTO keyless (a) VALUES (new.code); END",
    "INSERT INTO parents VALUES (1, 'one')",
    "INSERT INTO t (n, code, spare, parent) VALUES (1, 'a', 'x', 1), (2, 'b', NULL, NULL)",
];

/// Each was refused at the COMMIT, or left the server's table behind, depending on what else the table had.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn ordinary_alterations_are_followed() {
    let Some(server) = Server::get() else { return };
    let pair = Pair::over(server);
    let mut session = pair.writer.session();
    ok(&mut session, &SCHEMA);
    for sql in [
        "ALTER TABLE t DROP COLUMN before",
        "ALTER TABLE t ADD COLUMN later INTEGER AS (n + 5)",
        "ALTER TABLE t ADD COLUMN counted INTEGER NOT NULL DEFAULT 7",
        "ALTER TABLE t ADD COLUMN said TEXT DEFAULT 'it''s'",
        "ALTER TABLE t ADD COLUMN p2 DECIMAL(5,2) DEFAULT 0.5",
        "ALTER TABLE t DROP COLUMN twice",
        "ALTER TABLE t RENAME COLUMN n TO number",
        "ALTER TABLE t RENAME COLUMN code TO key",
        "ALTER TABLE t RENAME COLUMN spare TO \"Spare part\"",
        "ALTER TABLE t RENAME TO things",
        "ALTER TABLE things ADD COLUMN checked INTEGER DEFAULT 3 CHECK (checked < 5)",
        "ALTER TABLE things DROP COLUMN later",
        "ALTER TABLE things DROP COLUMN counted",
        "ALTER TABLE things ADD COLUMN mother INTEGER REFERENCES parents",
        "ALTER TABLE parents RENAME TO people",
        "ALTER TABLE people RENAME COLUMN id TO number",
        "ALTER TABLE keyless DROP COLUMN g",
        "ALTER TABLE keyless RENAME COLUMN a TO first",
        "ALTER TABLE keyless DROP COLUMN b",
        "ALTER TABLE keyless RENAME COLUMN c TO a",
        "ALTER TABLE keyless ADD COLUMN b BLOB DEFAULT x'00ff'",
        "ALTER TABLE people ALTER COLUMN name DROP NOT NULL",
        "UPDATE keyless SET a = first",
        "ALTER TABLE keyless ALTER COLUMN a SET NOT NULL",
        "DROP TRIGGER note",
        "DROP VIEW v",
        "ALTER TABLE things DROP COLUMN price",
        "ALTER TABLE things RENAME TO t",
    ] {
        assert_eq!(run(&mut session, &[sql]), Vec::<String>::new(), "{sql}");
        pair.agree(sql);
        ok(&mut session, &["INSERT INTO probes DEFAULT VALUES"]);
    }
    ok(
        &mut session,
        &["INSERT INTO t (number, key) VALUES (3, 'c')", "UPDATE t SET number = number + 1"],
    );
    pair.agree("rows go on");
}

/// PostgreSQL takes no column twice in a key, and said so at the COMMIT.
#[test]
fn a_key_may_name_a_column_twice() {
    let Some(server) = Server::get() else { return };
    let pair = Pair::over(server);
    let mut session = pair.writer.session();
    ok(
        &mut session,
        &[
            "CREATE TABLE t (a TEXT, b INTEGER, PRIMARY KEY (a, a COLLATE NOCASE))",
            "CREATE UNIQUE INDEX twice ON t (b, b DESC)",
            "CREATE UNIQUE INDEX once ON t (b)",
            "INSERT INTO t VALUES ('a', 1), ('A', 2)",
            "DROP INDEX twice",
        ],
    );
    assert_eq!(run(&mut session, &["INSERT INTO t VALUES ('a', 3)"]).len(), 1);
    pair.agree("it is followed");
    ok(&mut session, &["DROP INDEX once", "INSERT INTO t VALUES ('b', 1)"]);
    pair.agree("and dropped");
}

/// What PostgreSQL cannot follow fails the statement: at the COMMIT it would take others' work along.
#[test]
fn an_alteration_that_cannot_be_followed_fails_at_once() {
    let Some(server) = Server::get() else { return };
    let pair = Pair::over(server);
    let mut session = pair.writer.session();
    ok(
        &mut session,
        &["CREATE TABLE t (x TEXT PRIMARY KEY NOT NULL)", "CREATE TABLE empty (x TEXT)"],
    );
    ok(&mut session, &["ALTER TABLE t ADD COLUMN n DECIMAL(5,2) DEFAULT 1000"]);
    ok(&mut session, &["ALTER TABLE t DROP COLUMN n", "INSERT INTO t VALUES ('a')"]);
    let before = pair.writer.position();
    for (sql, code) in [
        ("ALTER TABLE t ADD COLUMN n DECIMAL(5,2) DEFAULT 1000", "VALUE_UNSUPPORTED"),
        ("ALTER TABLE t ADD COLUMN b BOOLEAN DEFAULT 2", "VALUE_UNSUPPORTED"),
        ("ALTER TABLE t ADD COLUMN m MONEY", "TYPE_UNSUPPORTED"),
        ("ALTER TABLE t ALTER COLUMN x DROP NOT NULL", "KEY_REFUSED"),
    ] {
        assert_eq!(run(&mut session, &[sql]), [code], "{sql}");
        assert_eq!(run(&mut session, &["BEGIN", sql, "COMMIT"])[0], code, "{sql}");
        assert_eq!(pair.writer.position(), before, "{sql}");
    }
    ok(&mut session, &["INSERT INTO t VALUES ('b')"]);
    pair.agree("all goes on");
}

/// The server refuses a COMMIT. The stream kept a transaction that was gone, and its next statement ended the writer.
#[test]
fn a_stream_goes_on_after_a_commit_that_was_refused() {
    let Some(server) = Server::get() else { return };
    let pair = Pair::over(server);
    let mut session = pair.writer.session();
    ok(
        &mut session,
        &["CREATE TABLE t (id INTEGER PRIMARY KEY, x TEXT)", "INSERT INTO t VALUES (1, 'a')"],
    );
    server.sql(name_in(&pair.url), "UPDATE t SET x = 'theirs' WHERE id = 1");
    for end in ["COMMIT", "RELEASE s"] {
        let begin = if end == "COMMIT" { "BEGIN" } else { "SAVEPOINT s" };
        ok(&mut session, &[begin]);
        ok(&mut session, &["UPDATE t SET x = 'b' WHERE id = 1"]);
        assert_eq!(run(&mut session, &[end]), ["BACKING_DIFFERS"]);
        ok(&mut session, &[&format!("INSERT INTO t (x) VALUES ('{end}')")]);
        assert_eq!(run(&mut session, &["ROLLBACK"]), ["SQLITE_ERROR"], "no transaction is open");
    }
    assert!(pair.writer.verify(VerifyMode::Adopt).unwrap().equal);
    pair.agree("all goes on");
}
