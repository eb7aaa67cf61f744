//! A concurrent transaction's generated keys and times come after those of the transactions that it depends on.
//!
//! Most sessions here set `busy_timeout` to 0, so that a commit overtakes an earlier transaction instead of waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use syncline_base::change::Value;
use syncline_engine::{
    Database, DatabaseOptions, Limits, RequestOptions, Session, TransactionMode,
};
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::load::under_load;
use crate::support::retry;
use crate::support::writers::{A, B, Writers};

const SCHEMA: &str = "CREATE TABLE log (id INTEGER PRIMARY KEY AUTOINCREMENT, v);
    CREATE TABLE t (id INTEGER PRIMARY KEY, n, a, b, name COLLATE NOCASE, code COLLATE RTRIM, tag UNIQUE);
    CREATE INDEX by_pair ON t (a, b);
    CREATE INDEX by_name ON t (name);
    CREATE INDEX by_code ON t (code);
    INSERT INTO t (n, a, b, name) VALUES (0, 1, 1, 'ada'), (0, 2, 2, 'bob');
    CREATE TABLE kv (k PRIMARY KEY, v) WITHOUT ROWID;
    INSERT INTO kv VALUES ('x', 0), ('y', 0);
    CREATE TABLE bulk (id INTEGER PRIMARY KEY);
    CREATE VIRTUAL TABLE words USING fts5 (body);
    CREATE VIRTUAL TABLE boxes USING rtree (id, low, high)";

const INSERT: &str = "INSERT INTO log (v) VALUES (0)";
const APPEND: &str = "INSERT INTO log (v) SELECT count(*) FROM log";
const ADD_TO_1: &str = "UPDATE t SET n = n + 1 WHERE id = 1";
const ADD_TO_2: &str = "UPDATE t SET n = n + 1 WHERE id = 2";

struct Node(Database);

impl Node {
    fn start(transactions: TransactionMode) -> Node {
        let hour = Duration::from_secs(3600);
        let limits = Limits {
            idle_transaction: hour,
            contended_idle_transaction: hour,
            ..Limits::default()
        };
        let database = Database::open(DatabaseOptions {
            disk: Arc::new(MemoryDisk::new()),
            data_dir: "/a".into(),
            transactions,
            limits,
            ..DatabaseOptions::writer("/main.db")
        });
        let node = Node(database.unwrap());
        ok(&mut node.0.session(), &SCHEMA.split(';').collect::<Vec<_>>());
        node
    }

    /// Runs each statement in its own request, in a session that never waits.
    fn send(&self, sql: &[&str]) -> Session {
        let mut session = self.0.session();
        ok(&mut session, &["PRAGMA busy_timeout = 0"]);
        one_by_one(&mut session, sql);
        session
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Runs the rest of a transaction and its COMMIT. Returns false after a conflict.
fn commits(session: &mut Session, rest: &[&str]) -> bool {
    for sql in rest.iter().chain(&["COMMIT"]) {
        if let Err(error) = try_run(session, program(&[sql]), &RequestOptions::default()) {
            assert_eq!(error.extended(), "SQLITE_BUSY_SNAPSHOT", "{sql}: {error}");
            return false;
        }
    }
    true
}

/// Whether a transaction can run `rest` after another one with a later key has committed `change`.
fn commits_after(change: &str, rest: &[&str]) -> bool {
    let node = Node::start(TransactionMode::Serial);
    let mut earlier = node.send(&["BEGIN CONCURRENT", INSERT]);
    node.send(&["BEGIN", INSERT, change, "COMMIT"]);
    commits(&mut earlier, rest)
}

#[test]
fn sql_that_relies_on_the_order_of_keys_conflicts_when_it_is_overtaken() {
    let cases: [&[&str]; 4] = [
        &["INSERT INTO log (v) SELECT v - 10 FROM log ORDER BY id DESC LIMIT 1"],
        &[INSERT, "INSERT INTO t (n) SELECT max(id) FROM log"],
        &[INSERT, "SELECT count(*) FROM log WHERE id < last_insert_rowid()"],
        &[ADD_TO_1, INSERT],
    ];
    let node = Node::start(TransactionMode::Concurrent);
    node.send(&[INSERT]);
    for sql in cases {
        let mut earlier = node.send(&[&["BEGIN"], sql].concat());
        assert!(commits(&mut node.send(&["BEGIN"]), sql));
        assert!(!commits(&mut earlier, &[]), "{sql:?}");
    }
}

#[test]
fn every_way_to_read_or_overwrite_a_later_change_conflicts() {
    let cases = [
        (ADD_TO_1, "SELECT n FROM t WHERE id = '1'"),
        (ADD_TO_1, "SELECT n FROM t WHERE name = 'ada'"),
        (ADD_TO_1, "SELECT n FROM t WHERE id > 0"),
        (ADD_TO_1, "REPLACE INTO t (id) VALUES (1)"),
        (INSERT, "SELECT count(*) FROM log"),
        (INSERT, "SELECT seq FROM sqlite_sequence"),
        (INSERT, "INSERT INTO bulk SELECT seq FROM sqlite_sequence"),
        (INSERT, "INSERT INTO log (v) SELECT seq FROM sqlite_sequence"),
        (INSERT, "UPDATE sqlite_sequence SET seq = seq + 1"),
        (INSERT, "DELETE FROM log"),
        ("DELETE FROM t", "SELECT n FROM t WHERE id = 1"),
        ("DELETE FROM t WHERE id = 1", "SELECT 1 FROM t WHERE a = 1"),
        ("DELETE FROM t WHERE a = 1", "SELECT 1 FROM t WHERE a = 1 AND b = 1"),
        ("DELETE FROM t WHERE a = 1", "SELECT 1 FROM t WHERE id = 1"),
        ("DELETE FROM kv WHERE k = 'x'", "INSERT INTO kv VALUES ('x', 1)"),
        ("DELETE FROM kv", "SELECT * FROM t CROSS JOIN t u CROSS JOIN kv WHERE k = 'x'"),
        ("UPDATE kv SET v = 1 WHERE k = 'x'", "REPLACE INTO kv VALUES ('x', 2)"),
        ("UPDATE t SET id = 7 WHERE id = 1", "SELECT 1 FROM t WHERE id = 1"),
        ("UPDATE t SET a = 7 WHERE id = 1", "SELECT 1 FROM t WHERE a = 1"),
        ("INSERT INTO t (a) VALUES (7)", "SELECT 1 FROM t WHERE a = 7.0"),
        ("INSERT INTO t (a) VALUES (7)", "SELECT 1 FROM t WHERE a > 5"),
        ("INSERT INTO t (a) VALUES (7)", "SELECT 1 FROM t WHERE tag IS NULL"),
        ("INSERT INTO t (a) VALUES (7)", "SELECT 1 WHERE 7 IN (SELECT a FROM t)"),
        ("INSERT INTO t (a) VALUES (zeroblob(2))", "SELECT 1 FROM t WHERE a = x'0000'"),
        ("INSERT INTO t (name) VALUES ('Eve')", "SELECT 1 FROM t WHERE name = 'eVE'"),
        ("INSERT INTO t (code) VALUES ('c  ')", "SELECT 1 FROM t WHERE code = 'c'"),
        ("INSERT INTO t (tag) VALUES (7)", "INSERT OR IGNORE INTO t (tag) VALUES (7)"),
        ("INSERT INTO words VALUES ('w')", "SELECT rowid FROM words('w')"),
        ("INSERT INTO words VALUES ('w')", "REPLACE INTO words (rowid, body) VALUES (1, 'v')"),
        ("INSERT INTO boxes VALUES (1, 2, 3)", "SELECT id FROM boxes WHERE low < 5"),
    ];
    for (change, read) in cases {
        assert!(!commits_after(change, &[read]), "{change}; {read}");
    }
}

#[test]
fn independent_transactions_commit_in_any_order() {
    let cases = [
        (ADD_TO_1, ADD_TO_2),
        (ADD_TO_1, "SELECT * FROM log WHERE id = last_insert_rowid()"),
        ("DELETE FROM t WHERE a = 1", "DELETE FROM t WHERE a = 2"),
        ("DELETE FROM kv WHERE k = 'x'", "UPDATE kv SET v = 1 WHERE k = 'y'"),
        ("INSERT INTO t (a, b) VALUES (1, 7)", "SELECT n FROM t WHERE a = 1 AND b = 1"),
        ("INSERT INTO t (a) VALUES (1)", "SELECT n FROM t WHERE name = 'bob' ORDER BY id DESC"),
        ("INSERT INTO t (tag) VALUES (NULL)", "INSERT INTO t (tag) VALUES (NULL)"),
        ("INSERT INTO words VALUES ('w')", "INSERT INTO words VALUES ('v')"),
    ];
    for (change, other) in cases {
        assert!(commits_after(change, &[other]), "{change}; {other}");
    }
}

#[test]
fn a_trigger_depends_on_sqlite_sequence_only_if_its_sql_reads_the_table() {
    let read = "INSERT INTO log (v) SELECT seq FROM sqlite_sequence";
    for (body, is_independent) in [(read, false), (INSERT, true)] {
        let node = Node::start(TransactionMode::Concurrent);
        node.send(&[&format!("CREATE TRIGGER up AFTER UPDATE ON t BEGIN {body}; END")]);
        let mut earlier = node.send(&["BEGIN", INSERT]);
        node.send(&[INSERT]);
        assert_eq!(commits(&mut earlier, &[ADD_TO_1]), is_independent, "{body}");
    }
}

#[test]
fn keys_that_are_too_many_to_record_count_as_their_whole_table() {
    let fill = "INSERT INTO bulk SELECT value FROM generate_series(1, 3000)";
    assert!(!commits_after(fill, &["SELECT 1 FROM bulk WHERE id = 3000"]));
    assert!(commits_after(fill, &[ADD_TO_1]));
    let probe = "SELECT sum((SELECT 1 FROM bulk WHERE id = value)) FROM generate_series(1, 3000)";
    assert!(!commits_after("INSERT INTO bulk VALUES (3000)", &[probe]));
}

#[test]
fn a_savepoint_or_a_schema_change_hides_no_dependency() {
    assert!(!commits_after(ADD_TO_1, &["SAVEPOINT s", ADD_TO_1, "ROLLBACK TO s"]));
    assert!(!commits_after(ADD_TO_1, &["CREATE TABLE more (a)", ADD_TO_1]));

    let moves: [&[&str]; 3] = [
        &["CREATE INDEX by_n ON t (n)"],
        &["CREATE TABLE u AS SELECT * FROM t", "DROP TABLE t", "ALTER TABLE u RENAME TO t"],
        &["VACUUM"],
    ];
    for sql in moves {
        let node = Node::start(TransactionMode::Concurrent);
        let mut earlier = node.send(&["BEGIN", INSERT]);
        node.send(&["INSERT INTO t (n) VALUES (7)"]);
        node.send(sql);
        assert!(!commits(&mut earlier, &["SELECT 1 FROM t WHERE n = 7"]), "{sql:?}");
    }
}

#[test]
fn a_dependency_passes_through_a_transaction_that_generates_nothing() {
    for begin in ["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        let node = Node::start(TransactionMode::Serial);
        let mut earlier = node.send(&["BEGIN CONCURRENT", INSERT]);
        node.send(&["BEGIN", INSERT, ADD_TO_1, "COMMIT"]);
        node.send(&[begin, "SELECT n FROM t WHERE id = 1", ADD_TO_2, "COMMIT"]);
        assert!(!commits(&mut earlier, &[ADD_TO_2]), "{begin}");
    }
}

#[test]
fn times_are_ordered_like_keys() {
    let node = Node::start(TransactionMode::Serial);
    for clock in ["UPDATE kv SET v = unixepoch()", "SELECT CURRENT_TIMESTAMP"] {
        for (write, is_independent) in [(ADD_TO_1, false), (ADD_TO_2, true)] {
            let mut earlier = node.send(&["BEGIN CONCURRENT", clock]);
            node.send(&["UPDATE t SET n = unixepoch() WHERE id = 1"]);
            assert_eq!(commits(&mut earlier, &[write]), is_independent, "{clock}; {write}");
        }
    }
}

#[test]
fn a_repeat_may_generate_more_keys_only_after_all_others_of_its_transaction() {
    for (sql, is_in_order) in [([INSERT, ADD_TO_1], true), ([ADD_TO_1, INSERT], false)] {
        let node = Node::start(TransactionMode::Concurrent);
        node.send(&[&format!(
            "CREATE TRIGGER up AFTER UPDATE ON t WHEN new.n = 2 BEGIN {INSERT}; END"
        )]);
        let mut earlier = node.send(&["BEGIN", sql[0], sql[1]]);
        node.send(&[INSERT, ADD_TO_1]);
        assert_eq!(commits(&mut earlier, &[]), is_in_order, "{sql:?}");
    }
}

#[test]
fn a_reused_key_carries_no_old_conflict() {
    let node = Node::start(TransactionMode::Concurrent);
    let insert = "INSERT INTO bulk VALUES (NULL) RETURNING id";
    let read = ["SELECT * FROM bulk WHERE id = 2"];
    let mut earlier = node.send(&["BEGIN", insert]);
    let mut later = node.send(&[insert, "DELETE FROM bulk", "BEGIN"]);
    assert_eq!(number(&mut later, insert), 2);
    assert!(commits(&mut later, &read));
    assert!(!commits(&mut earlier, &read));
}

/// A wait ends after a second, so a stalled machine needs another try.
#[test]
fn commits_line_up_behind_an_earlier_transaction() {
    let options = RequestOptions::default();
    let lines_up = || {
        let node = Node::start(TransactionMode::Concurrent);
        let mut first = node.send(&["BEGIN", APPEND]);
        let [mut second, mut single, mut batch] = [(); 3].map(|()| node.0.session());
        one_by_one(&mut second, &["BEGIN", APPEND]);
        let waiting = [
            queued(&mut single, program(&[APPEND]), &options),
            queued(&mut batch, program(&["BEGIN", APPEND, "COMMIT"]), &options),
            queued(&mut second, program(&["COMMIT"]), &options),
        ];
        // The writer is free meanwhile.
        node.send(&[ADD_TO_1]);
        let has_committed = commits(&mut first, &[]);
        let failures = waiting.map(|it| codes(wait(it))).concat();
        let log = select(&mut node.0.session(), "SELECT v FROM log ORDER BY id");
        has_committed && failures.is_empty() && log == [0, 1, 2, 3].map(Value::Integer)
    };
    assert!((0..5).any(|_| lines_up()));
}

#[test]
fn an_idle_transaction_does_not_hold_up_a_commit_for_ever() {
    let node = Node::start(TransactionMode::Concurrent);
    let mut idle = node.send(&["BEGIN", APPEND]);
    ok(&mut node.0.session(), &[APPEND]);
    assert!(!commits(&mut idle, &[]));
}

#[test]
fn a_statement_that_is_overtaken_while_it_waits_gets_a_new_key() {
    let options = RequestOptions::default();
    retry("the serial transaction commits during the wait", || {
        let node = Node::start(TransactionMode::Concurrent);
        let mut first = node.send(&["BEGIN", APPEND]);
        let mut single = node.0.session();
        let waiting = queued(&mut single, program(&[APPEND]), &options);
        node.send(&["BEGIN EXCLUSIVE", APPEND, "COMMIT"]);
        assert!(!commits(&mut first, &[]));
        assert_eq!(codes(wait(waiting)), [""; 0]);
        assert_eq!(
            select(&mut single, "SELECT v FROM log ORDER BY id"),
            [0, 1].map(Value::Integer)
        );
        match number(&mut single, "SELECT last_insert_rowid()") {
            3 => Ok(()),
            key => Err(format!("the statement has the key {key}")),
        }
    });
}

#[test]
fn a_batch_that_has_waited_is_serializable_against_supplied_keys() {
    let batch = ["BEGIN", INSERT, "INSERT INTO kv SELECT 'own', max(id) FROM log", "COMMIT"];
    for write in ["INSERT INTO log VALUES (50, 0)", "UPDATE log SET id = 50 WHERE id = 1"] {
        for is_by_blocker in [false, true] {
            retry("the write commits during the wait", || {
                let node = Node::start(TransactionMode::Concurrent);
                let mut blocker = node.send(&[INSERT, "BEGIN", APPEND]);
                let mut session = node.0.session();
                let options = RequestOptions::default();
                let waiting = queued(&mut session, program(&batch), &options);
                if is_by_blocker {
                    commits(&mut blocker, &[write]);
                } else {
                    node.send(&[write]);
                    ok(&mut blocker, &["ROLLBACK"]);
                }
                assert_eq!(codes(wait(waiting)), [""; 0]);
                let key = number(&mut session, "SELECT last_insert_rowid()");
                assert_eq!(
                    number(&mut session, "SELECT v FROM kv WHERE k = 'own'"),
                    key,
                    "{write}"
                );
                if key == 51 { Ok(()) } else { Err(format!("the batch has the key {key}")) }
            });
        }
    }
}

#[test]
fn a_statement_waits_for_all_its_blockers() {
    retry("both transactions end during the wait", || {
        let node = Node::start(TransactionMode::Concurrent);
        let [mut first, mut second] = [(); 2].map(|()| node.send(&["BEGIN", APPEND]));
        let mut session = node.0.session();
        let options = RequestOptions::default();
        let waiting = queued(&mut session, program(&[APPEND]), &options);
        ok(&mut second, &["ROLLBACK"]);
        let has_committed = commits(&mut first, &[]);
        assert_eq!(codes(wait(waiting)), [""; 0]);
        if has_committed { Ok(()) } else { Err("the first transaction was overtaken".to_owned()) }
    });
}

#[test]
fn a_batch_with_begin_exclusive_does_not_wait() {
    let node = Node::start(TransactionMode::Concurrent);
    let mut earlier = node.send(&["BEGIN", APPEND]);
    let mut session = node.0.session();
    let batch = program(&["BEGIN EXCLUSIVE", APPEND, "COMMIT"]);
    let options = RequestOptions::default();
    let mut answer = Box::pin(session.run(batch, &options));
    // Nothing blocks the batch, so it may finish during the poll that sends it.
    let early = answer.as_mut().now_or_never();
    // This write is queued behind the batch, whereas a COMMIT could go first.
    node.send(&[ADD_TO_1]);
    assert!(!commits(&mut earlier, &[]));
    assert_eq!(codes(early.unwrap_or_else(|| wait(answer))), [""; 0]);
}

/// The slow client reaches the shared row only after faster clients with later keys would have changed it.
#[test]
fn a_slow_client_that_inserts_first_does_not_starve() {
    let node = Node::start(TransactionMode::Concurrent);
    let fast = |_, _| ok(&mut node.0.session(), &["BEGIN", INSERT, ADD_TO_1, "COMMIT"]);
    let attempts = AtomicU64::new(0);
    let slow = || {
        // A new text each time, so that the fallback for hot transactions cannot help.
        let insert = format!("{INSERT} -- {}", attempts.fetch_add(1, Ordering::Relaxed));
        let mut session = node.0.session();
        one_by_one(&mut session, &["BEGIN", &insert]);
        thread::sleep(Duration::from_millis(50));
        commits(&mut session, &[ADD_TO_1])
    };
    under_load(3, fast, || {
        for _ in 0..5 {
            assert!((0..8).any(|_| slow()), "the slow client starves");
        }
    });
}

#[test]
fn begin_exclusive_takes_the_write_lock_among_concurrent_transactions() {
    let node = Node::start(TransactionMode::Concurrent);
    let hasty = RequestOptions { timeout: Some(Duration::from_millis(50)), ..Default::default() };
    for opening in [&["BEGIN EXCLUSIVE"][..], &["BEGIN EXCLUSIVE", ADD_TO_1]] {
        let mut holder = node.0.session();
        ok(&mut holder, opening);
        for other in ["BEGIN EXCLUSIVE", ADD_TO_2] {
            assert_eq!(run_with(&mut node.0.session(), &[other], &hasty), ["SQLITE_BUSY"]);
        }
        assert!(commits(&mut holder, &[APPEND]));
    }
}

#[test]
fn among_many_writers_merged_rows_count_as_later_changes() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE log (id INTEGER PRIMARY KEY, v)");
    writers.wait_merged();
    let own_row = "SELECT v FROM log WHERE id = last_insert_rowid()";
    for (read, is_independent) in [("SELECT max(id) FROM log", false), (own_row, true)] {
        let mut session = writers[A].session();
        one_by_one(&mut session, &["BEGIN CONCURRENT", INSERT]);
        writers[B].sql(INSERT);
        writers.wait_merged();
        assert_eq!(commits(&mut session, &[read]), is_independent, "{read}");
    }
}
