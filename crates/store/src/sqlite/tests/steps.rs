//! Schema steps of others: each does what it says, or nothing of its commit is done.

use syncline_base::change::{
    BodyWriter, Commit, Encoder, Header, Object, ObjectKind, SchemaStep, Timestamp, Version,
};
use syncline_base::error::Error;

use super::super::SqliteStore;
use super::{assert_replicates, dump, empty, rows, run_each, run_one, writer};
use crate::Store;

const SCHEMA: &[&str] = &[
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v)",
    "CREATE TABLE u(x)",
    "CREATE VIEW seen AS SELECT v FROM t",
    "CREATE VIRTUAL TABLE words USING fts5(word)",
    "INSERT INTO t VALUES (1, 'kept')",
];

fn object(kind: ObjectKind, name: &str, table: &str, sql: &str) -> Object {
    Object { kind, name: name.into(), table: table.into(), sql: sql.into() }
}

fn table(name: &str, sql: &str) -> Object {
    object(ObjectKind::Table, name, name, sql)
}

fn altered(was: Object, is: Object) -> SchemaStep {
    SchemaStep::Alter { objects: vec![(was, is)], dropped_column: None }
}

/// Steps that say one thing and do another, or more.
fn liars(elsewhere: &str) -> Vec<SchemaStep> {
    use ObjectKind::{Index, Trigger, View};
    let create = |name: &str, sql: &str| SchemaStep::Create(table(name, sql));
    let t = || table("t", "CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
    let words = || table("words", "CREATE VIRTUAL TABLE words USING fts5(word)");
    let attach = format!("ATTACH '{elsewhere}' AS x");
    vec![
        create("z", &format!("{attach}; CREATE TABLE z(v)")),
        create("z", &format!("CREATE TABLE z(v); {attach}")),
        create("z", &attach),
        create("z", &format!("VACUUM INTO '{elsewhere}'")),
        create("z", "COMMIT"),
        create("z", "COMMIT; BEGIN IMMEDIATE; CREATE TABLE z(v)"),
        create("z", "PRAGMA user_version = 7"),
        create("z", "CREATE TABLE z(v); DROP TABLE u"),
        create("z", "CREATE TABLE other(v)"),
        create("z", "CREATE TEMP TABLE z(v)"),
        create("z", "CREATE TABLE main.z(v)"),
        create("z", "CREATE TABLE IF NOT EXISTS t(v)"),
        create("z", "CREATE TABLE z AS SELECT * FROM t"),
        create("z", "CREATE TABLE z(v) -- and more"),
        create("z", "CREATE VIEW z AS SELECT 1"),
        create("z", ""),
        create("_syncline_z", "CREATE TABLE _syncline_z(v)"),
        create("sqlite_z", "CREATE TABLE sqlite_z(v)"),
        create("trigger", "CREATE TABLE trigger(v); DELETE FROM t; END"),
        create("z", "CREATE VIRTUAL TABLE z USING sqlite_dbpage(main)"),
        create("z", "CREATE VIRTUAL TABLE other USING fts5(word)"),
        create("z", "CREATE VIRTUAL TABLE z USING fts5(word); DROP TABLE u"),
        SchemaStep::Create(object(Index, "i", "t", "CREATE INDEX i ON u(x)")),
        SchemaStep::Create(object(Index, "i", "t", "CREATE INDEX j ON t(v)")),
        SchemaStep::Create(object(
            Trigger,
            "r",
            "_syncline_log",
            "CREATE TRIGGER r AFTER INSERT ON _syncline_log BEGIN DELETE FROM t; END",
        )),
        SchemaStep::Create(object(
            Trigger,
            "r",
            "t",
            "CREATE TRIGGER r AFTER INSERT ON t BEGIN DELETE FROM t; END; DELETE FROM t; SELECT 1; END",
        )),
        SchemaStep::Drop(table("_syncline_log", "")),
        SchemaStep::Drop(table("nobody", "CREATE TABLE nobody(x)")),
        SchemaStep::Drop(table("u", "CREATE TABLE u(another)")),
        altered(t(), table("t", "CREATE TABLE t(id INTEGER PRIMARY KEY, v); DROP TABLE u")),
        altered(t(), table("t", "CREATE TABLE other(id INTEGER PRIMARY KEY, v)")),
        altered(t(), table("t", "CREATE TABLE t(id INTEGER PRIMARY KEY, v")),
        altered(t(), table("t", "CREATE TEMP TABLE t(id INTEGER PRIMARY KEY, v)")),
        altered(t(), table("t", "CREATE TABLE t AS SELECT 1")),
        altered(t(), table("t", "CREATE VIRTUAL TABLE t USING fts5(v)")),
        altered(t(), table("_syncline_t", "CREATE TABLE _syncline_t(id INTEGER PRIMARY KEY, v)")),
        altered(t(), object(View, "t", "t", "CREATE VIEW t AS SELECT 1")),
        altered(t(), table("u", "CREATE TABLE u(id INTEGER PRIMARY KEY, v)")),
        altered(words(), table("words", "CREATE VIRTUAL TABLE words USING sqlite_dbpage(main)")),
        altered(
            table("nobody", "CREATE TABLE nobody(x)"),
            table("somebody", "CREATE TABLE somebody(x)"),
        ),
    ]
}

fn body(step: &SchemaStep) -> Vec<u8> {
    let mut body = BodyWriter(Encoder::default());
    body.schema(step);
    body.0.0
}

/// The next commit of a store's history, with a forged step.
fn forged(store: &SqliteStore, step: &SchemaStep) -> Commit {
    let head = store.position();
    let epoch_entry = *store.lineage().last().unwrap();
    let header = Header {
        previous: head.chain,
        epoch: epoch_entry.epoch,
        tag: epoch_entry.tag,
        version: head.version.next(),
        at: Timestamp(9),
        digest: head.digest,
    };
    Commit::seal(header, &body(step))
}

fn replay(store: &mut SqliteStore, step: &SchemaStep) -> Result<(), Error> {
    store.begin().unwrap();
    store.begin_unit(false).unwrap();
    let replayed = store.replay_entries(&body(step), Timestamp(1));
    let replayed = replayed.and_then(|()| store.commit_unit(Timestamp(9), None).map(drop));
    match replayed {
        Ok(()) => store.commit().map(drop),
        Err(error) => store.rollback().and(Err(error)),
    }
}

#[test]
fn a_step_that_does_something_else_is_refused_and_leaves_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let elsewhere = folder.path().join("elsewhere.db");
    let mut store = writer();
    assert!(run_each(&mut store, SCHEMA).is_empty());
    store.follow().unwrap();
    let (position, before) = (store.position(), dump(&store));
    for step in liars(elsewhere.to_str().unwrap()) {
        let (lineage, commit) = (store.lineage().clone(), forged(&store, &step));
        let applied = store.apply(&lineage, &[commit], &mut |_, _| unreachable!()).unwrap_err();
        assert!(
            ["STEP_REFUSED", "SQLITE_ERROR"].contains(&applied.code()),
            "{step:?}: {applied:?}"
        );
        let replayed = replay(&mut store, &step).unwrap_err();
        assert!(
            ["STEP_REFUSED", "SQLITE_ERROR", "REPLAY_CONFLICT", "BLOCKED"]
                .contains(&replayed.code()),
            "{step:?}: {replayed:?}"
        );
        assert!(store.db().is_autocommit(), "{step:?} left a transaction open");
        assert_eq!(store.position(), position, "{step:?}");
        assert_eq!(dump(&store), before, "{step:?}");
        assert!(!elsewhere.exists(), "{step:?} made a file");
    }
    store.serve_clients().unwrap();
    run_one(&mut store, "INSERT INTO t VALUES (2, 'still writing')").unwrap();
    assert_replicates(&mut store);
}

/// A source that gives another schema than the rows need, as a copy is filled from it.
#[test]
fn a_copy_is_not_filled_by_texts_that_do_more() {
    let mut store = writer();
    assert!(run_each(&mut store, SCHEMA).is_empty());
    let behind = super::reported::open_behind(&store);
    let forge = "PRAGMA writable_schema = ON; \
                 UPDATE sqlite_schema SET sql = 'CREATE VIEW seen AS SELECT v FROM t; DELETE FROM t' \
                 WHERE name = 'seen'";
    crate::sqlite::raw::Db::of(&behind).execute_batch(forge).unwrap();
    let mut copy = empty();
    copy.follow().unwrap();
    assert_eq!(copy.fill(&mut store).unwrap_err().code(), "STEP_REFUSED");
    assert_eq!(copy.position().version, Version(0));
}

/// Whatever clients can do to a schema is what its steps say.
#[test]
fn what_clients_do_is_never_refused() {
    let mut store = writer();
    let all = [
        "CREATE TABLE \"a \"\" ; b\"(id INTEGER PRIMARY KEY AUTOINCREMENT, [x ; y] TEXT DEFAULT ';' CHECK (length([x ; y]) > 0), \
         z AS (upper([x ; y])) STORED UNIQUE /* ; */, UNIQUE ([x ; y], z))",
        "INSERT INTO \"a \"\" ; b\"([x ; y]) VALUES ('one')",
        "CREATE TABLE IF NOT EXISTS trigger(end, [ATTACH], x REFERENCES nowhere) -- ; a comment",
        "CREATE TABLE made AS SELECT 1 AS one, 'two' AS two",
        "CREATE TABLE without(a TEXT, b INT, PRIMARY KEY (b, a)) WITHOUT ROWID, STRICT",
        "CREATE UNIQUE INDEX \"in;dex\" ON made(lower(two), one DESC) WHERE one > 0",
        "CREATE INDEX main.plain ON made(two)",
        "CREATE VIEW seen(first) AS WITH w AS (SELECT ';') SELECT * FROM w UNION SELECT one FROM made",
        "CREATE TRIGGER instead INSTEAD OF INSERT ON seen BEGIN INSERT INTO made VALUES (new.first, ';'); END",
        "CREATE TRIGGER IF NOT EXISTS main.cases AFTER UPDATE OF two ON made WHEN new.one > 0 BEGIN \
         UPDATE made SET one = CASE WHEN new.two = 'END' THEN 1 ELSE 2 END; SELECT 1; /* END; */ END",
        "CREATE VIRTUAL TABLE IF NOT EXISTS main.words USING fts5(word, prefix = '2 3')",
        "CREATE VIRTUAL TABLE \"bo;xes\" USING rtree(id, a, b)",
        "INSERT INTO words VALUES ('found')",
        "ALTER TABLE made RENAME COLUMN two TO three",
        "ALTER TABLE made ADD COLUMN four DEFAULT (1 -- a comment\n)",
        "ALTER TABLE made DROP COLUMN four",
        "ALTER TABLE \"a \"\" ; b\" RENAME TO renamed",
        "ALTER TABLE words RENAME TO phrases",
        "INSERT INTO seen VALUES (9)",
        "DROP VIEW seen",
        "DROP TABLE trigger",
        "DROP TABLE \"bo;xes\"",
        "DROP INDEX plain",
    ];
    assert_eq!(run_each(&mut store, &all), [""; 0]);
    assert_eq!(rows(&store, "SELECT * FROM made WHERE one = 9").len(), 1);
    assert_replicates(&mut store);
}

#[test]
fn no_connection_attaches_a_file() {
    let store = writer();
    let reading = super::super::connection::open_readonly(&**store.disk(), store.path()).unwrap();
    let aside = super::super::in_memory().unwrap();
    for db in [store.db(), crate::sqlite::raw::Db::of(&reading), crate::sqlite::raw::Db::of(&aside)]
    {
        let refused = db.execute_batch("ATTACH ':memory:' AS x").unwrap_err();
        assert!(refused.message().contains("too many attached databases"), "{refused}");
    }
}

#[test]
fn a_new_column_cannot_take_over_a_quoted_word() {
    let adds_b = |schema: &[&str]| {
        let mut store = writer();
        assert!(run_each(&mut store, schema).is_empty());
        run_one(&mut store, "ALTER TABLE t ADD COLUMN b DEFAULT 'Q'").is_ok()
    };
    assert!(!adds_b(&[r#"CREATE TABLE t(a, g AS ("b") STORED)"#]));
    assert!(!adds_b(&[r#"CREATE TABLE t(a CHECK (lower(a) <> "B"))"#]));
    assert!(!adds_b(&["CREATE TABLE t(a)", r#"CREATE INDEX i ON t(a) WHERE a = "b""#]));
    // ORMs quote every name.
    assert!(adds_b(&[r#"CREATE TABLE t(a CHECK (a <> 'b') CONSTRAINT "b" REFERENCES "b"("b"))"#]));
    assert!(adds_b(&["CREATE TABLE t(a)", r#"CREATE INDEX "b" ON t("a")"#]));
}
