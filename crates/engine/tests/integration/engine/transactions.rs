//! A stream does, request by request, what one connection of SQLite does statement by statement, though its
//! requests run on several connections: reads beside each other, writes on the writer's.

use rusqlite::Connection;
use syncline_base::change::Value;
use syncline_engine::{Database, RequestOptions, Session, StepOutcome, WorkingCopy};

use crate::support::engine::*;
use crate::support::pair::Pair;
use crate::support::{Random, sized};

const SCHEMA: [&str; 5] = [
    "CREATE TABLE f (a INTEGER PRIMARY KEY, b)",
    "CREATE TABLE c (a INTEGER PRIMARY KEY, p REFERENCES f DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE d (a INTEGER PRIMARY KEY, p REFERENCES f)",
    "CREATE TABLE e (n)",
    "CREATE TRIGGER g AFTER DELETE ON c BEGIN \
     UPDATE f SET b = b + 1 WHERE a > 2; INSERT INTO e VALUES (changes()); END",
];
const ROWS: &str = "INSERT INTO f VALUES (1, 1), (3, 3)";

/// A statement of a script, `n` and `k` being a savepoint and a key.
const STATEMENTS: [&str; 37] = [
    "BEGIN",
    "BEGIN",
    "BEGIN IMMEDIATE",
    "COMMIT",
    "ROLLBACK",
    "SAVEPOINT n",
    "SAVEPOINT n",
    "RELEASE n",
    "RELEASE n",
    "ROLLBACK TO n",
    "INSERT INTO f VALUES (k, k)",
    "INSERT INTO f VALUES (k, k)",
    "INSERT OR REPLACE INTO f VALUES (k, 9)",
    "INSERT OR IGNORE INTO f VALUES (k, 8)",
    "INSERT OR ROLLBACK INTO f VALUES (k, 1)",
    "INSERT OR FAIL INTO f VALUES (k, 1), (k % 7, 1)",
    "UPDATE f SET b = b + 1 WHERE a > k",
    "UPDATE OR FAIL f SET a = a + 1",
    "DELETE FROM f WHERE a = k",
    "INSERT INTO c VALUES (k, k)",
    "DELETE FROM c WHERE a = k",
    "INSERT INTO d VALUES (k, k)",
    "WITH x AS (SELECT k AS y) INSERT INTO f SELECT y, y FROM x",
    "INSERT INTO f VALUES (k, 5) RETURNING a, b",
    "SELECT * FROM f ORDER BY a",
    "SELECT * FROM f ORDER BY a",
    "SELECT count(*), sum(b) FROM f",
    "SELECT last_insert_rowid()",
    "SELECT changes()",
    "INSERT INTO f SELECT k, 7 WHERE changes() = 0",
    "INSERT INTO f SELECT k, changes() FROM f WHERE b > 2",
    "PRAGMA recursive_triggers = on",
    "PRAGMA recursive_triggers = off",
    "PRAGMA foreign_keys = off",
    "PRAGMA foreign_keys = on",
    "PRAGMA foreign_keys",
    "PRAGMA defer_foreign_keys = on",
];

/// Four to twelve statements.
fn script(seed: u64) -> Vec<String> {
    let mut random = Random::new(seed);
    let mut next = |end: usize| random.below(end);
    let length = 4 + next(9);
    let mut statement = || {
        let sql = STATEMENTS[next(STATEMENTS.len())].replace(" n", [" sa", " sb"][next(2)]);
        sql.replace("(k", &format!("({}", next(8))).replace(" k", &format!(" {}", next(8)))
    };
    (0..length).map(|_| statement()).collect()
}

/// What a statement gave: its rows, or that it failed; and whether a transaction is open then.
type Gave = (Option<Vec<Vec<Value>>>, bool);

fn plain(db: &Connection, sql: &str) -> Gave {
    let run = || -> rusqlite::Result<Vec<Vec<Value>>> {
        let mut statement = db.prepare(sql)?;
        let columns = statement.column_count();
        let value = |row: &rusqlite::Row<'_>, i| match row.get_unwrap(i) {
            rusqlite::types::Value::Integer(n) => Value::Integer(n),
            _ => Value::Null,
        };
        let rows = statement.query_map([], |row| Ok((0..columns).map(|i| value(row, i)).collect()));
        rows?.collect()
    };
    (run().ok(), !db.is_autocommit())
}

fn stream(session: &mut Session, sql: &str) -> Gave {
    let ran = wait(session.run(program(&[sql]), &RequestOptions::default()));
    let rows = match ran.map(|mut outcome| outcome.steps.remove(0)) {
        Ok(StepOutcome::Done(result)) => Some(result.rows),
        _ => None,
    };
    (rows, !session.is_autocommit())
}

/// Runs a script both ways, and then looks at what is there.
fn compare(database: &Database, seed: u64) {
    ok(
        &mut database.session(),
        &["DELETE FROM d", "DELETE FROM c", "DELETE FROM e", "DELETE FROM f", ROWS],
    );
    let twin = Connection::open_in_memory().unwrap();
    twin.execute_batch(&format!("PRAGMA foreign_keys = on; {}; {ROWS}", SCHEMA.join("; ")))
        .unwrap();
    let mut session = database.session();
    // Of which the twin knows nothing.
    ok(&mut session, &["INSERT INTO f VALUES (99, 0)", "DELETE FROM f WHERE a = 99"]);
    twin.execute_batch("INSERT INTO f VALUES (99, 0); DELETE FROM f WHERE a = 99").unwrap();
    let script = script(seed);
    for (i, sql) in script.iter().enumerate() {
        // Here it counts for the next transaction; SQLite forgets it with the next read of a table.
        if sql.contains("defer") && twin.is_autocommit() {
            continue;
        }
        let (expected, got) = (plain(&twin, sql), stream(&mut session, sql));
        assert_eq!(got, expected, "seed {seed}: {:?}", &script[..=i]);
    }
    drop(session);
    if !twin.is_autocommit() {
        twin.execute_batch("ROLLBACK").unwrap();
    }
    for sql in
        ["SELECT * FROM f ORDER BY a", "SELECT * FROM c", "SELECT * FROM d", "SELECT * FROM e"]
    {
        let expected = plain(&twin, sql).0.unwrap();
        assert_eq!(rows(&mut database.session(), sql), expected, "seed {seed}: {script:?}");
    }
}

#[test]
fn a_stream_does_what_one_connection_does() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    ok(&mut database.session(), &SCHEMA);
    let scripts = sized(100, 1_500, 50_000);
    (0..scripts).for_each(|seed| compare(&database, seed));
    database.close();
}

/// OR FAIL keeps the rows before the one that failed. Where those break a deferred key, all of them go: they stayed in an
/// open transaction of the writer's.
#[test]
fn rows_that_or_fail_keeps_are_undone_if_they_break_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    ok(&mut database.session(), &SCHEMA);
    ok(
        &mut database.session(),
        &["INSERT INTO f VALUES (1, 1), (3, 3), (4, 4)", "INSERT INTO c VALUES (1, 1)"],
    );
    for alone in ["SELECT 1", "PRAGMA recursive_triggers = on"] {
        let mut session = database.session();
        ok(&mut session, &[alone]);
        let fails = run(&mut session, &["UPDATE OR FAIL f SET a = a + 1"]);
        assert_eq!(fails, ["SQLITE_CONSTRAINT_FOREIGNKEY"], "{alone}");
        assert_eq!(number(&mut session, "SELECT changes()"), 0);
        assert_eq!(number(&mut session, "SELECT min(a) FROM f"), 1);
        ok(&mut session, &["UPDATE f SET b = b + 1"]);
    }
    database.close();
}

/// The connection counts those of all streams, and of the log.
#[test]
fn total_changes_are_those_of_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    let (mut session, mut other) = (database.session(), database.session());
    ok(&mut session, &["CREATE TABLE t (a UNIQUE)", "CREATE TABLE l (a)"]);
    ok(&mut session, &["CREATE TRIGGER r AFTER INSERT ON t BEGIN INSERT INTO l VALUES (1); END"]);
    ok(&mut other, &["INSERT INTO t VALUES (7)"]);
    ok(&mut session, &["INSERT INTO t VALUES (1), (2)"]);
    assert_eq!(run(&mut session, &["INSERT INTO t VALUES (1)"]).len(), 1, "it fails");
    assert_eq!(number(&mut session, "SELECT total_changes()"), 4, "with the rows of the trigger");
    ok(&mut session, &["BEGIN IMMEDIATE", "DELETE FROM t WHERE a = 1"]);
    assert_eq!(number(&mut session, "SELECT total_changes()"), 5);
    ok(&mut session, &["COMMIT"]);
    assert_eq!(number(&mut other, "SELECT total_changes()"), 2);
    database.close();
}

/// After a COMMIT it was the version, and after a large row the number of a part: the log has rows, too.
#[test]
fn the_last_rowid_is_that_of_the_streams_own_row() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    let mut session = database.session();
    ok(&mut session, &["CREATE TABLE t (id INTEGER PRIMARY KEY, a)"]);
    for size in [70, 2_000_000] {
        let insert = format!("INSERT INTO t VALUES ({size}, zeroblob({size}))");
        ok(&mut session, &["BEGIN"]);
        ok(&mut session, &[&insert]);
        ok(&mut session, &["COMMIT"]);
        assert_eq!(number(&mut session, "SELECT last_insert_rowid()"), size);
    }
    database.close();
}

/// A statement that was prepared while keys were deferred has no way to be undone alone. Used again when they hold at
/// once, it failed and left its row, which then was committed and shipped.
#[test]
fn what_breaks_a_key_leaves_no_row_after_keys_were_deferred() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    let mut session = database.session();
    ok(&mut session, &SCHEMA);
    let broken = "INSERT INTO d VALUES (1, 6)";
    for defer in
        [&["PRAGMA defer_foreign_keys = on", "BEGIN"], &["BEGIN", "PRAGMA defer_foreign_keys = on"]]
    {
        for sql in defer.iter().chain(&[broken, "ROLLBACK"]) {
            ok(&mut session, &[sql]);
        }
        assert_eq!(run(&mut session, &[broken]), ["SQLITE_CONSTRAINT_FOREIGNKEY"]);
        assert_eq!(count(&mut session, "d"), 0);
    }
    database.close();
}

/// SQLite compares the schema when a statement runs. What was only prepared, on a connection that others' schema
/// steps had passed by, was held against the old one: no indexes, too many values, taken for a read.
#[test]
fn what_is_prepared_is_held_against_the_schema_of_now() {
    for copy in [WorkingCopy::Memory, WorkingCopy::Disk] {
        let pair = Pair::new(copy);
        for database in [&pair.writer, &pair.reader] {
            let mut writing = pair.writer.session();
            let mut step = |sql: &str| {
                ok(&mut writing, &[sql]);
                assert_equal(&pair.writer, database);
            };
            assert_equal(&pair.writer, database);
            let mut session = database.session();
            let mut has = |sql: &str, expected: usize| {
                assert_eq!(rows(&mut session, sql).len(), expected, "{sql}");
            };
            // Asked before there is anything to tell, and again.
            for (name, expected) in [("index_list", 1), ("foreign_key_list", 1), ("table_info", 2)]
            {
                let (pragma, table) =
                    (format!("PRAGMA {name}(n)"), format!("SELECT * FROM pragma_{name}('n')"));
                has(&pragma, 0);
                has(&table, 0);
                step("CREATE TABLE n (a UNIQUE, b REFERENCES t)");
                has(&pragma, expected);
                has(&table, expected);
                step("DROP TABLE n");
            }
            step("CREATE TABLE m (a)");
            has("SELECT * FROM m", 0);
            step("ALTER TABLE m ADD COLUMN b");
            has("SELECT * FROM m UNION ALL SELECT 1, 2", 1);
            step("ALTER TABLE m ADD COLUMN c");
            let described = wait(session.describe("SELECT * FROM m")).unwrap();
            assert_eq!(described.columns.len(), 3);
            step("DROP TABLE m");
        }
        let mut session = pair.writer.session();
        assert_eq!(count(&mut session, "t"), 0);
        ok(&mut pair.writer.session(), &["ALTER TABLE t ADD COLUMN w"]);
        ok(&mut session, &["BEGIN"]);
        ok(&mut session, &["INSERT INTO t VALUES (1, 2, 3)"]);
        ok(&mut session, &["COMMIT"]);
        ok(&mut pair.writer.session(), &["ALTER TABLE t ADD COLUMN x"]);
        ok(&mut session, &["WITH n AS (SELECT 2, 2, 3, 4) INSERT INTO t SELECT * FROM n"]);
        assert_eq!(count(&mut session, "t"), 2);
        pair.close();
    }
}

/// A read connection decides whether a transaction's next statement writes. Without the triggers, it took a DROP TRIGGER IF
/// EXISTS for a read, and refused a write to a view.
#[test]
fn a_transactions_first_write_sees_the_triggers() {
    let pair = Pair::new(WorkingCopy::Disk);
    let mut session = pair.writer.session();
    let trigger = "CREATE TRIGGER g INSTEAD OF INSERT ON v BEGIN INSERT INTO e VALUES (new.n); END";
    ok(&mut session, &["CREATE TABLE e (n)", "CREATE VIEW v AS SELECT n FROM e", trigger]);
    for write in ["INSERT INTO v VALUES (1)", "DROP TRIGGER IF EXISTS g"] {
        for sql in ["BEGIN", write, "COMMIT"] {
            ok(&mut session, &[sql]);
        }
    }
    assert_eq!(count(&mut session, "e"), 1);
    assert_eq!(count(&mut session, "sqlite_schema WHERE type = 'trigger'"), 0);
    pair.close();
}
