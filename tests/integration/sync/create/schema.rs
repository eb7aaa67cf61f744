//! References, indexes and later columns, and the notes about what is left out.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use syncline_sync::endpoint::Engine;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::{Event, SyncOptions, sync_once};

use super::super::gateway::Gateway;
use super::databases::{Database, assert_mentions, create};
use crate::support::program::exit_and_text;

/// SQLite accepts all of these references. The servers refused the table, or every child row.
#[test]
fn references_are_spelled_as_b_has_their_parents() {
    for b in Database::of_each_engine().skip(1) {
        let a = Database::sqlite(
            "CREATE TABLE Users (Id INTEGER PRIMARY KEY, X INT, Y TEXT, UNIQUE (X, Y)); \
             CREATE TABLE notes (id INTEGER PRIMARY KEY, owner INT REFERENCES users (ID), untyped REFERENCES USERS, \
                x INT, y TEXT, FOREIGN KEY (Y, X) REFERENCES users (y, x) ON DELETE CASCADE); \
             INSERT INTO Users VALUES (1, 2, 'y'); INSERT INTO notes VALUES (1, 1, 1, 2, 'y')",
        );
        create(&a.url, &b.url, &[]);
        a.run("CREATE TABLE later (id INTEGER PRIMARY KEY REFERENCES users); INSERT INTO later VALUES (1)");
        create(&a.url, &b.url, &["--tables", "later"]);
        assert_eq!(b.delete_rules(), ["CASCADE", "NO ACTION", "NO ACTION", "NO ACTION"]);
    }
}

const INDEXED: &str = "CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER, word VARCHAR(300)); \
    CREATE INDEX by_n ON t (n); CREATE INDEX by_word ON t (word, n DESC); INSERT INTO t VALUES (1, 1, 'a')";

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn plain_indexes_are_created_between_all_engines() {
    for a in Database::of_each_engine() {
        a.run(INDEXED);
        for b in Database::of_each_engine() {
            b.run("CREATE TABLE by_n (id INTEGER PRIMARY KEY)");
            let text = create(&a.url, &b.url, &[]);
            assert_eq!(b.plain_indexes("t"), ["n", "word,n"], "{} to {}: {text}", a.url, b.url);
        }
    }
}

#[test]
fn an_interrupted_load_gets_its_indexes_in_the_next_run_and_only_once() {
    let a = Database::sqlite(INDEXED);
    for b in Database::of_each_engine() {
        let mut source = open(&a.url, Access::Read).unwrap();
        let mut target = open(&b.url, Access::Write).unwrap();
        let options = SyncOptions { create: true, ..SyncOptions::default() };
        let stop = AtomicBool::new(false);
        let mut interrupt = |_: Event<'_>| stop.store(true, Ordering::Relaxed);
        sync_once(&mut (&mut *source, &mut *target), &options, &stop, &mut interrupt).unwrap_err();
        assert_eq!(b.values("SELECT count(*) FROM t"), ["0"]);
        assert!(b.plain_indexes("t").is_empty());
        // As if a later run was killed right after it had created this index.
        b.run("CREATE INDEX by_n ON t (n)");
        create(&a.url, &b.url, &[]);
        assert_eq!(b.plain_indexes("t"), ["n", "word,n"]);
        b.run(if b.engine == Engine::Mysql { "DROP INDEX by_n ON t" } else { "DROP INDEX by_n" });
        create(&a.url, &b.url, &[]);
        assert_eq!(b.plain_indexes("t"), ["word,n"]);
    }
}

#[test]
fn an_index_that_b_refuses_is_named_and_costs_no_row() {
    let Some(b) = Database::new(Engine::Postgres) else { return };
    let a = Database::sqlite(&format!("{INDEXED}, (2, 2, hex(randomblob(9000)))"));
    let text = create(&a.url, &b.url, &["--state", &format!("{}.state", a.url)]);
    assert_mentions(&text, &["not carried over: an index", "by_word"]);
    assert_eq!(b.plain_indexes("t"), ["n"]);
    assert_eq!(b.values("SELECT id FROM t"), ["1", "2"]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn later_columns_are_announced_and_added_through_a_gateway_and_none_is_dropped() {
    for b in Database::of_each_engine() {
        let gateway = Gateway::start(Path::new(&b.url), &[]);
        let a = Database::sqlite(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, gone TEXT); INSERT INTO t VALUES (1, 'kept')",
        );
        create(&a.url, &gateway.url, &[]);
        a.run(
            "DROP TABLE t; CREATE TABLE t (id INTEGER PRIMARY KEY, status TEXT NOT NULL DEFAULT 'new', \
                version INTEGER NOT NULL UNIQUE CHECK (version > 0)); \
             CREATE INDEX by_status ON t (status); INSERT INTO t VALUES (1, 'paid', 7)",
        );
        let (_, text) = exit_and_text(&["sync", &a.url, &gateway.url, "--create", "--dry-run"]);
        assert_mentions(
            &text,
            &["would add the column t.status", "would create the index by_status"],
        );
        let (_, text) = exit_and_text(&["sync", &a.url, &gateway.url]);
        assert_mentions(&text, &["lacks status, version", "--create"]);
        let text = create(&a.url, &gateway.url, &["--version-column", "t=version"]);
        assert_mentions(
            &text,
            &["NOT NULL of version;", "UNIQUE (version)", "CHECK (version > 0)"],
        );
        b.run("INSERT INTO t (id) VALUES (2)");
        assert_eq!(
            b.values("SELECT concat_ws(' ', gone, status, version) FROM t"),
            ["kept paid 7", "new"]
        );
        assert_eq!(b.plain_indexes("t"), ["status"]);
    }
}

#[test]
fn a_table_that_cannot_be_created_pauses_only_its_relatives() {
    let a = Database::sqlite(&format!("{INDEXED}; CREATE TABLE bad ({} INT)", "n".repeat(70)));
    let Some(b) = Database::new(Engine::Postgres) else { return };
    let mut source = open(&a.url, Access::Read).unwrap();
    let mut target = open(&b.url, Access::Write).unwrap();
    let options = SyncOptions { create: true, pause_tables: true, ..SyncOptions::default() };
    let report = sync_once(
        &mut (&mut *source, &mut *target),
        &options,
        &AtomicBool::new(false),
        &mut |_| {},
    )
    .unwrap();
    assert_eq!(report.paused.iter().map(|it| &it.subject).collect::<Vec<_>>(), ["bad"]);
    assert_eq!(b.values("SELECT id FROM t"), ["1"]);
}

/// MySQL commits each table. The foreign key that closes a cycle came last, and the next run never added it.
#[test]
fn a_creation_that_stops_halfway_in_mysql_loses_no_foreign_key() {
    let Some(b) = Database::new(Engine::Mysql) else { return };
    let a = Database::sqlite(
        "CREATE TABLE x (id INTEGER PRIMARY KEY, y INT REFERENCES y (id)); \
         CREATE TABLE y (id INTEGER PRIMARY KEY, x INT REFERENCES x (id))",
    );
    b.run("CREATE VIEW y AS SELECT 1");
    assert_ne!(exit_and_text(&["sync", &a.url, &b.url, "--create"]).0, 0);
    b.run("SELECT * FROM x; DROP VIEW y");
    create(&a.url, &b.url, &[]);
    assert_eq!(b.delete_rules().len(), 2);
}

fn notes(from: Engine, to: Engine, schema: &str) -> Option<String> {
    let a = Database::new(from)?;
    a.run(schema);
    let b = Database::new(to)?;
    Some(create(&a.url, &b.url, &[]))
}

#[test]
fn omitted_features_of_postgres_are_named() {
    let schema = "CREATE EXTENSION citext; \
        CREATE TABLE p (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email citext UNIQUE, \
            span int4range, EXCLUDE USING gist (span WITH &&)); \
        CREATE UNLOGGED TABLE c () INHERITS (p); ALTER TABLE p ENABLE ROW LEVEL SECURITY; \
        CREATE INDEX positive ON p (id) WHERE id > 0; CREATE INDEX hashed ON p USING hash (id); \
        CREATE TABLE parts (id int) PARTITION BY RANGE (id); COMMENT ON TABLE p IS 'people'; \
        CREATE TABLE part PARTITION OF parts DEFAULT; CREATE UNIQUE INDEX own ON part (id)";
    let Some(text) = notes(Engine::Postgres, Engine::Postgres, schema) else { return };
    assert_mentions(&text, &["INHERITS (p)", "PARTITION BY", "EXCLUDE", "UNLOGGED", "COMMENT"]);
    assert_mentions(&text, &["the partition-level index own"]);
    assert_mentions(&text, &["row-level security"]);
    assert!(["ALWAYS", "email", "INDEX"].iter().all(|kept| !text.contains(kept)), "{text}");
    let schema = "CREATE EXTENSION citext; \
        CREATE TABLE p (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email citext UNIQUE); \
        CREATE INDEX positive ON p (id) WHERE id > 0; CREATE INDEX hashed ON p USING hash (id)";
    let Some(text) = notes(Engine::Postgres, Engine::Sqlite, schema) else { return };
    assert_mentions(&text, &["INDEX positive", "INDEX hashed"]);
    assert_mentions(&text, &["ALWAYS of id", "case-insensitive comparison in UNIQUE (email)"]);
}

#[test]
fn omitted_features_of_mysql_are_named() {
    let is_maria = !crate::support::mariadb::is_mysql();
    let option = if is_maria { "WITH SYSTEM VERSIONING" } else { "" };
    let schema = format!(
        "CREATE TABLE t (id int PRIMARY KEY, email varchar(50) COLLATE utf8mb4_general_ci UNIQUE, \
        body text, FULLTEXT words (body), KEY head (body(5))) {option}"
    );
    let Some(text) = notes(Engine::Mysql, Engine::Sqlite, &schema) else { return };
    assert_mentions(&text, &["FULLTEXT index words", "prefix index head"]);
    if is_maria {
        assert_mentions(&text, &["SYSTEM VERSIONING"]);
    }
    assert_mentions(&text, &["case-insensitive comparison in UNIQUE (email)"]);
}

#[test]
fn omitted_features_of_sqlite_are_named() {
    let schema = "CREATE TABLE t (id INTEGER PRIMARY KEY ON CONFLICT REPLACE, email TEXT, \
            boss INT REFERENCES t ON DELETE SET DEFAULT); \
        CREATE UNIQUE INDEX u ON t (email COLLATE NOCASE); CREATE INDEX folded ON t (lower(email)); \
        CREATE TRIGGER audit AFTER INSERT ON t BEGIN SELECT 1; END";
    let Some(text) = notes(Engine::Sqlite, Engine::Mysql, schema) else { return };
    assert_mentions(&text, &["ON CONFLICT", "SET DEFAULT", "INDEX folded", "the trigger audit"]);
    assert_mentions(&text, &["case-insensitive comparison in UNIQUE (email)"]);
}
