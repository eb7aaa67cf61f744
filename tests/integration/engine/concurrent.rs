//! Transactions that do not keep the writer between requests. One thread drives all of them, so a test would hang or fail
//! if one waited for another.

use std::thread;
use std::time::Duration;

use syncline_base::change::Value;
use syncline_engine::{
    Condition, Database, DatabaseOptions, Limits, RequestOptions, Session, TransactionMode,
};
use tempfile::TempDir;

use crate::support::engine::*;
use crate::support::load::under_load;
use crate::support::writers::{A, B, Writers};

const CONFLICT: &str = "SQLITE_BUSY_SNAPSHOT";

const SCHEMA: [&str; 6] = [
    "CREATE TABLE account (id INTEGER PRIMARY KEY, n)",
    "CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT, who UNIQUE)",
    "CREATE TABLE line (id INTEGER PRIMARY KEY, of REFERENCES orders DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE note (a, b, c)",
    "CREATE VIRTUAL TABLE text USING fts5 (body)",
    "INSERT INTO account VALUES (1, 10), (2, 10)",
];

struct Node {
    database: Database,
    _dir: TempDir,
}

impl Node {
    /// No transaction is ended for idling, so a write that waits for one fails.
    fn start(transactions: TransactionMode) -> Node {
        let hour = Duration::from_secs(3600);
        let limits = Limits {
            idle_transaction: hour,
            contended_idle_transaction: hour,
            total_transaction: hour,
            ..Limits::default()
        };
        Node::with(transactions, limits)
    }

    fn with(transactions: TransactionMode, limits: Limits) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let options = DatabaseOptions { transactions, limits, ..options(dir.path()) };
        let database = Database::open(options).unwrap();
        ok(&mut database.session(), &SCHEMA);
        Node { database, _dir: dir }
    }

    fn begin(&self, sql: &[&str]) -> Session {
        let mut session = self.database.session();
        ok(&mut session, &["BEGIN CONCURRENT"]);
        one_by_one(&mut session, sql);
        session
    }

    fn write(&self, sql: &str) {
        ok(&mut self.database.session(), &[sql]);
    }

    fn number(&self, sql: &str) -> i64 {
        number(&mut self.database.session(), sql)
    }

    fn close(self) {
        assert_eq!(
            select(&mut self.database.session(), "PRAGMA integrity_check"),
            [Value::Text("ok".into())]
        );
        assert_proved(&self.database, self.database.position());
        self.database.close();
    }
}

#[track_caller]
fn failure(session: &mut Session, sql: &str) -> &'static str {
    try_run(session, program(&[sql]), &RequestOptions::default()).expect_err(sql).extended()
}

#[test]
fn increments_of_one_row_never_conflict_and_are_invisible_until_they_commit() {
    let node = Node::start(TransactionMode::Serial);
    let add = "UPDATE account SET n = n + 1 WHERE id = 1";
    let mut open: Vec<Session> = (0..5).map(|_| node.begin(&[add])).collect();
    node.write(add);
    assert_eq!(node.number("SELECT n FROM account WHERE id = 1"), 11);
    assert_eq!(node.database.resource_usage().writing.count, 5);
    for session in open.iter_mut().rev() {
        one_by_one(session, &[add, "COMMIT"]);
    }
    assert_eq!(node.number("SELECT n FROM account WHERE id = 1"), 21);
    assert_eq!(node.database.resource_usage().writing.count, 0);
    node.close();
}

#[test]
fn a_conditional_begin_does_not_commit_the_rest_of_a_lost_transaction() {
    let node = Node::start(TransactionMode::Serial);
    let mut session = node.begin(&["UPDATE account SET n = n - 1 RETURNING n"]);
    node.write("UPDATE account SET n = 5");
    assert_eq!(failure(&mut session, "SELECT 1"), CONFLICT);

    let mut rest = program(&["BEGIN", "INSERT INTO note VALUES (1, 2, 3)", "COMMIT"]);
    rest.steps[0].condition = Some(Condition::IsAutocommit);
    let error = try_run(&mut session, rest, &RequestOptions::default()).unwrap_err();
    assert_eq!(error.extended(), CONFLICT);
    assert_eq!(node.number("SELECT count(*) FROM note"), 0);
    node.close();
}

/// Each case: what a transaction is told after its first write, and a write that makes it untrue.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transaction_fails_whole_if_an_answer_no_longer_holds() {
    let cases = [
        ("SELECT n FROM account WHERE id = 1", "UPDATE account SET n = 0 WHERE id = 1"),
        ("SELECT * FROM account WHERE n > 50", "INSERT INTO account VALUES (3, 99)"),
        ("UPDATE account SET n = n + 1", "DELETE FROM account WHERE id = 2"),
        ("UPDATE account SET n = n + 1 RETURNING n", "UPDATE account SET n = 5"),
        ("INSERT INTO orders (who) VALUES ('a')", "INSERT INTO orders (who) VALUES ('a')"),
        ("INSERT OR ROLLBACK INTO account VALUES (3, 0)", "INSERT INTO account VALUES (3, 1)"),
        ("INSERT INTO account VALUES (2, 0)", "DELETE FROM account WHERE id = 2"),
        ("SELECT * FROM account WHERE 0", "ALTER TABLE account ADD COLUMN more"),
        ("INSERT INTO later VALUES (1)", "CREATE TABLE later (a)"),
    ];
    for (told, other) in cases {
        for next in ["COMMIT", "SELECT 1"] {
            let node = Node::start(TransactionMode::Serial);
            let mut session = node.begin(&["INSERT INTO note VALUES (1, 2, 3)"]);
            run(&mut session, &[told]);
            node.write(other);
            let position = node.database.position();
            assert_eq!(failure(&mut session, next), CONFLICT, "{told}");
            assert_eq!(failure(&mut session, "COMMIT"), CONFLICT);
            assert_eq!(failure(&mut session, "INSERT INTO note VALUES (4, 5, 6)"), CONFLICT);
            ok(&mut session, &["ROLLBACK"]);
            assert_eq!(count(&mut session, "note"), 0);
            assert_eq!(node.database.position(), position);
            node.close();
        }
    }
}

#[test]
fn write_skew_is_refused() {
    let node = Node::start(TransactionMode::Serial);
    let sum = "SELECT sum(n) FROM account";
    let mut first = node.begin(&[sum, "UPDATE account SET n = n - 20 WHERE id = 1"]);
    let mut second = node.begin(&[sum, "UPDATE account SET n = n - 20 WHERE id = 2"]);
    ok(&mut first, &["COMMIT"]);
    assert_eq!(failure(&mut second, "COMMIT"), CONFLICT);
    assert_eq!(node.number(sum), 0);
    node.close();
}

#[test]
fn a_transaction_that_began_by_reading_writes_while_its_answers_hold() {
    let node = Node::start(TransactionMode::Serial);
    let reads = [
        "BEGIN",
        "SELECT n FROM account WHERE id = 1",
        "SAVEPOINT s",
        "SELECT random(), strftime('%f'), syncline_position()",
    ];
    let mut session = node.database.session();
    one_by_one(&mut session, &reads);
    node.write("UPDATE account SET n = 0 WHERE id = 2");
    one_by_one(&mut session, &["UPDATE account SET n = 1", "ROLLBACK TO s", "COMMIT"]);

    one_by_one(&mut session, &reads);
    node.write("UPDATE account SET n = 7 WHERE id = 1");
    assert_eq!(failure(&mut session, "UPDATE account SET n = 1"), CONFLICT);
    // As in SQLite, it may go on reading.
    assert_eq!(number(&mut session, "SELECT n FROM account WHERE id = 1"), 10);
    ok(&mut session, &["COMMIT"]);
    node.close();
}

#[test]
fn reads_beyond_the_journal_allow_a_write_only_if_nothing_has_changed() {
    let node = Node::start(TransactionMode::Serial);
    for is_disturbed in [false, true] {
        let mut session = node.begin(&[]);
        let large = with_arguments("SELECT length(?)", [Value::Blob(vec![0; 3 << 20])]);
        try_run(&mut session, large, &RequestOptions::default()).unwrap();
        if is_disturbed {
            node.write("INSERT INTO note VALUES (1, 2, 3)");
            assert_eq!(failure(&mut session, "UPDATE account SET n = 1"), CONFLICT);
        } else {
            one_by_one(&mut session, &["UPDATE account SET n = 1", "COMMIT"]);
        }
    }
    node.close();
}

#[test]
fn generated_keys_are_given_once_and_kept() {
    let node = Node::start(TransactionMode::Serial);
    let mut open = Vec::new();
    for who in 0..4 {
        let mut session = node.begin(&[]);
        let key =
            number(&mut session, &format!("INSERT INTO orders (who) VALUES ({who}) RETURNING id"));
        one_by_one(&mut session, &["INSERT INTO line (of) VALUES (last_insert_rowid())"]);
        ok(&mut session, &[&format!("INSERT INTO text VALUES ('word{who}')")]);
        node.write(&format!("INSERT INTO orders (who) VALUES ('plain {who}')"));
        open.push((session, who, key));
    }
    for (mut session, who, key) in open.into_iter().rev() {
        ok(&mut session, &["COMMIT"]);
        let sql = format!("SELECT of FROM line JOIN orders ON of = orders.id WHERE who = {who}");
        assert_eq!(node.number(&sql), key);
        assert_eq!(node.number(&format!("SELECT rowid FROM text('word{who}')")), who + 1);
    }
    assert_eq!(node.number("SELECT seq FROM sqlite_sequence"), 8);
    node.write("INSERT INTO text (text) VALUES ('integrity-check')");

    // With no transaction open, keys are SQLite's own again.
    ok(&mut node.begin(&["INSERT INTO note VALUES (1, 2, 3)"]), &["ROLLBACK"]);
    assert_eq!(node.number("INSERT INTO note VALUES (1, 2, 3) RETURNING rowid"), 1);
    node.close();
}

/// SQLite itself would overwrite the row that has the key.
#[test]
fn an_explicit_key_that_equals_a_reserved_one_is_a_conflict() {
    let node = Node::start(TransactionMode::Serial);
    let mut session = node.begin(&["INSERT INTO orders (who) VALUES ('first'), ('second')"]);
    node.write("INSERT INTO orders VALUES (1, 'explicit')");
    assert_eq!(failure(&mut session, "COMMIT"), CONFLICT);
    assert_eq!(node.number("SELECT count(*) FROM orders WHERE who = 'explicit'"), 1);
    node.close();
}

#[test]
fn time_and_chance_are_kept_when_a_statement_is_repeated() {
    let node = Node::start(TransactionMode::Serial);
    let mut session = node.begin(&[]);
    let insert = "INSERT INTO note VALUES (unixepoch('now', 'subsec'), random(), randomblob(100)) RETURNING *";
    let mut told = rows(&mut session, insert);
    thread::sleep(Duration::from_millis(5));
    node.write("UPDATE account SET n = 0");
    told.extend(rows(&mut session, insert));
    node.write("UPDATE account SET n = 1");
    ok(&mut session, &["COMMIT"]);
    assert_eq!(rows(&mut session, "SELECT * FROM note"), told);
    assert!(told[0].iter().zip(&told[1]).all(|(first, second)| first != second), "{told:?}");
    node.close();
}

#[test]
fn savepoints_counters_and_deferred_keys_survive_a_suspension() {
    let node = Node::start(TransactionMode::Serial);
    let mut session = node.begin(&[]);
    let steps = [
        ("INSERT INTO line VALUES (7, 99)", None),
        ("SAVEPOINT s", None),
        ("DELETE FROM account", None),
        ("INSERT INTO note VALUES (changes(), last_insert_rowid(), total_changes())", None),
        ("ROLLBACK TO s", None),
        ("INSERT INTO note VALUES (changes(), last_insert_rowid(), total_changes())", None),
        ("INSERT INTO account VALUES (1, 0)", Some("SQLITE_CONSTRAINT_PRIMARYKEY")),
        ("COMMIT", Some("SQLITE_CONSTRAINT_FOREIGNKEY")),
        ("INSERT INTO orders VALUES (99, 'parent')", None),
        ("COMMIT", None),
    ];
    for (sql, error) in steps {
        assert_eq!(run(&mut session, &[sql]).first().map(String::as_str), error, "{sql}");
        node.write("INSERT INTO text VALUES ('in between')");
    }
    assert_eq!(rows(&mut session, "SELECT * FROM note"), [[1, 1, 4].map(Value::Integer)]);
    assert_eq!(count(&mut session, "account"), 2);
    node.close();
}

#[test]
fn the_setting_makes_every_begin_but_exclusive_concurrent() {
    let node = Node::start(TransactionMode::Concurrent);
    let mut open = Vec::new();
    for begin in ["BEGIN", "BEGIN IMMEDIATE", "BEGIN DEFERRED", "SAVEPOINT s"] {
        for is_one_request in [false, true] {
            let mut session = node.database.session();
            let sql = [begin, "UPDATE account SET n = n + 1 WHERE id = 1"];
            if is_one_request {
                ok(&mut session, &sql)
            } else {
                one_by_one(&mut session, &sql)
            }
            open.push(session);
        }
    }
    let mut reading = node.database.session();
    one_by_one(&mut reading, &["BEGIN IMMEDIATE", "SELECT * FROM account"]);
    for session in &mut open {
        ok(session, &["COMMIT"]);
    }
    assert_eq!(number(&mut reading, "SELECT n FROM account WHERE id = 1"), 10);
    ok(&mut reading, &["COMMIT"]);
    assert_eq!(node.number("SELECT n FROM account WHERE id = 1"), 18);
    node.close();
}

/// After eight conflicts in a row, transactions that begin so read at the writer. They still never fail while they only read.
#[test]
fn a_hot_transaction_whose_client_pauses_goes_on_with_its_snapshot() {
    let node = Node::start(TransactionMode::Serial);
    let read = "SELECT n FROM account WHERE id = 1";
    let add = "UPDATE account SET n = n + 1 WHERE id = 1";
    let mut were_at_the_writer = 0;
    for _ in 0..14 {
        let mut session = node.begin(&["SAVEPOINT s"]);
        let seen = number(&mut session, read);
        were_at_the_writer += node.database.resource_usage().writing.count;
        node.write(add);
        assert_eq!(number(&mut session, read), seen);
        ok(&mut session, &["RELEASE s"]);
        assert_eq!(failure(&mut session, add), CONFLICT);
        ok(&mut session, &["ROLLBACK"]);
    }
    assert!(were_at_the_writer > 0);
    node.close();
}

#[test]
fn a_hot_row_loses_no_update() {
    let node = Node::start(TransactionMode::Concurrent);
    let increment = || {
        let mut session = node.begin(&[]);
        let n = number(&mut session, "SELECT n FROM account WHERE id = 1");
        let update = format!("UPDATE account SET n = {} WHERE id = 1", n + 1);
        let failed = [run(&mut session, &[&update]), run(&mut session, &["COMMIT"])].concat();
        assert!(failed.iter().all(|code| code == "SQLITE_BUSY"), "{failed:?}");
        failed.is_empty()
    };
    thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| std::iter::repeat_with(increment).filter(|done| *done).take(30).count());
        }
    });
    assert_eq!(node.number("SELECT n FROM account WHERE id = 1"), 10 + 6 * 30);
    node.close();
}

#[test]
fn a_slow_client_gets_its_turn_at_a_hot_row_among_fast_ones() {
    let node = Node::start(TransactionMode::Concurrent);
    let increment = |thinking: Duration| {
        let mut session = node.begin(&[]);
        let n = number(&mut session, "SELECT n FROM account WHERE id = 1");
        thread::sleep(thinking);
        let update = format!("UPDATE account SET n = {} WHERE id = 1", n + 1);
        run(&mut session, &[&update]).is_empty() && run(&mut session, &["COMMIT"]).is_empty()
    };
    let fast = |_, _| {
        increment(Duration::ZERO);
    };
    under_load(3, fast, || {
        for _ in 0..3 {
            assert!((0..20).any(|_| increment(Duration::from_millis(30))), "it starves");
        }
    });
    node.close();
}

#[test]
fn a_heavy_transaction_keeps_the_writer_only_while_its_client_is_prompt() {
    let node = Node::start(TransactionMode::Serial);
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) \
                INSERT INTO note SELECT i, random(), 0 FROM n";
    let mut session = node.begin(&[fill]);
    let sum = number(&mut session, "SELECT sum(b % 1000) FROM note");
    node.write("UPDATE account SET n = 0");
    ok(&mut session, &["COMMIT"]);
    assert_eq!(node.number("SELECT sum(b % 1000) FROM note"), sum);
    node.close();
}

/// It cannot be suspended, so others wait for it as for a serial one.
#[test]
fn a_schema_change_or_more_than_a_journal_holds_keeps_the_writer() {
    let node = Node::start(TransactionMode::Concurrent);
    let hasty = RequestOptions { timeout: Some(Duration::from_millis(50)), ..Default::default() };
    let large =
        with_arguments("INSERT INTO note VALUES (?, 0, 0)", [Value::Blob(vec![0; 3 << 20])]);
    for unrepeatable in [program(&["CREATE TABLE more (a)"]), large] {
        let mut session = node.begin(&["UPDATE account SET n = n + 1"]);
        node.write("UPDATE account SET n = n + 1");
        try_run(&mut session, unrepeatable, &RequestOptions::default()).unwrap();
        let other = run_with(&mut node.database.session(), &["DELETE FROM account"], &hasty);
        assert_eq!(other, ["SQLITE_BUSY"]);
        ok(&mut session, &["COMMIT"]);
    }
    assert_eq!(node.number("SELECT min(n) FROM account"), 14);
    node.close();
}

#[test]
fn the_journals_of_all_suspended_transactions_are_bounded() {
    let node = Node::start(TransactionMode::Concurrent);
    let hasty = RequestOptions { timeout: Some(Duration::from_secs(1)), ..Default::default() };
    let mut open = Vec::new();
    let refusal = loop {
        assert!(open.len() < 70, "64 MiB are the limit");
        let mut session = node.begin(&[]);
        let write = "UPDATE account SET n = length(?) WHERE id = 1";
        match try_run(&mut session, with_arguments(write, [Value::Blob(vec![0; 1 << 20])]), &hasty)
        {
            Ok(_) => open.push(session),
            Err(error) => break error,
        }
    };
    assert_eq!((refusal.extended(), open.len()), ("SQLITE_BUSY", 65), "the last one is serial");
    for session in open.iter_mut().rev() {
        ok(session, &["COMMIT"]);
    }
    node.close();
}

#[test]
fn a_transaction_that_idles_or_whose_client_vanishes_gives_up_its_keys() {
    let limits = Limits { idle_transaction: Duration::from_millis(300), ..Limits::default() };
    let node = Node::with(TransactionMode::Concurrent, limits);
    let insert = "INSERT INTO note VALUES (1, 2, 3) RETURNING rowid";
    let mut idle = node.begin(&[insert]);
    drop(node.begin(&[insert]));
    crate::support::expect_soon("both are over", || {
        node.database.resource_usage().writing.count == 0
    });
    assert_eq!(node.number(insert), 1);
    assert_eq!(failure(&mut idle, "COMMIT"), "TRANSACTION_TIMEOUT");
    node.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn among_many_writers_a_merge_suspends_a_transaction_and_its_keys_stay_its_own() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE visit (id INTEGER PRIMARY KEY, who)");
    writers.wait_merged();
    let mut open = Vec::new();
    for who in 0..3 {
        let mut session = writers[A].session();
        ok(&mut session, &["BEGIN CONCURRENT"]);
        let key =
            number(&mut session, &format!("INSERT INTO visit (who) VALUES ({who}) RETURNING id"));
        writers[B].sql("INSERT INTO visit (who) VALUES ('b')");
        writers.wait_merged();
        open.push((session, key));
    }
    for (session, _) in open.iter_mut().rev() {
        ok(session, &["COMMIT"]);
    }
    writers.wait_equal();
    let keys: Vec<Value> = open.iter().map(|(_, key)| Value::Integer(*key)).collect();
    let sql = "SELECT id FROM visit WHERE who <> 'b' ORDER BY who";
    assert_eq!(select(&mut writers[B].session(), sql), keys);
}

/// Only changes to the tables that a transaction has read count there, and it has read this one at the writer.
#[test]
fn among_many_writers_a_hot_transaction_that_pauses_loses_no_update() {
    let writers = Writers::start();
    writers[A]
        .sql("CREATE TABLE counter (id INTEGER PRIMARY KEY, n); INSERT INTO counter VALUES (1, 0)");
    for _ in 0..12 {
        let mut session = writers[A].session();
        one_by_one(&mut session, &["BEGIN CONCURRENT", "SELECT n FROM counter"]);
        writers[A].sql("UPDATE counter SET n = n + 1");
        ok(&mut session, &["SELECT 1"]);
        assert_eq!(failure(&mut session, "UPDATE counter SET n = 0"), CONFLICT);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn all_repeated_reads_together_keep_the_writer_no_longer_than_one_statement() {
    let limits = Limits { statement: Duration::from_millis(500), ..Limits::default() };
    let node = Node::with(TransactionMode::Serial, limits);
    let slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 30000) SELECT count(*) FROM n";
    let mut session = node.begin(&[]);
    // Each takes some milliseconds, and all of them several times the limit.
    ok(&mut session, &[slow; 400]);
    node.write("DELETE FROM account");
    assert_eq!(failure(&mut session, "INSERT INTO note VALUES (1, 2, 3)"), CONFLICT);
    node.close();
}

/// The option is refused after its statement has run.
#[test]
fn a_failed_step_that_has_written_keeps_its_rows() {
    let node = Node::start(TransactionMode::Serial);
    let mut session = node.begin(&["UPDATE account SET n = 0"]);
    failure(&mut session, "INSERT INTO note VALUES (syncline_acknowledge('bogus'), 0, 0)");
    let seen = count(&mut session, "note");
    let hasty = RequestOptions { timeout: Some(Duration::from_millis(50)), ..Default::default() };
    run_with(&mut node.database.session(), &["UPDATE account SET n = n WHERE 0"], &hasty);
    ok(&mut session, &["COMMIT"]);
    assert_eq!(count(&mut session, "note"), seen);
    node.close();
}

#[test]
fn a_linearizable_read_does_not_wait_for_a_transaction_that_holds_the_writer() {
    let node = Node::start(TransactionMode::Serial);
    let mut holder = node.database.session();
    one_by_one(&mut holder, &["BEGIN IMMEDIATE", "UPDATE account SET n = 0"]);
    let mut reader = node.database.session();
    ok(&mut reader, &["SELECT syncline_read('linearizable')"]);
    assert_eq!(number(&mut reader, "SELECT sum(n) FROM account"), 20);
    ok(&mut holder, &["COMMIT"]);
    assert_eq!(number(&mut reader, "SELECT sum(n) FROM account"), 0);
    node.close();
}

/// A lone client's first write is tried on its own thread, for a millisecond and without waiting for a lock.
#[test]
fn a_first_write_that_is_slow_or_meets_a_lock_takes_effect_once() {
    let node = Node::start(TransactionMode::Serial);
    let mut session = node.database.session();
    one_by_one(&mut session, &["BEGIN", "INSERT INTO note (a) VALUES (0)", "ROLLBACK"]);

    let other =
        rusqlite::Connection::open(node.database.options().backing.file().unwrap()).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    thread::scope(|scope| {
        scope.spawn(|| {
            one_by_one(&mut session, &["BEGIN", "INSERT INTO note (a) VALUES (0)", "COMMIT"])
        });
        // If the write comes later than this, it only finds the lock free.
        thread::sleep(Duration::from_millis(100));
        other.execute_batch("ROLLBACK").unwrap();
    });
    drop(other);

    // After a long statement, the next hundred are not tried briefly.
    for _ in 0..3 {
        one_by_one(
            &mut session,
            &["BEGIN", "INSERT INTO note (a) SELECT value FROM generate_series(1, 20000)"],
        );
        one_by_one(&mut session, &["SELECT 1"; 100]);
        one_by_one(&mut session, &["COMMIT"]);
    }
    assert_eq!(node.number("SELECT count(*) FROM note"), 60001);
    node.close();
}

/// Sends BEGIN with the first statement, as drivers do.
fn begin_with(session: &mut Session, begin: &str, sql: &str) {
    let mut both = program(&[begin, sql]);
    both.steps[1].condition = Some(Condition::Ok(0));
    try_run(session, both, &RequestOptions::default()).unwrap();
}

/// The first try is cut short after a millisecond, and must leave neither rows nor an open transaction.
#[test]
fn a_slow_statement_that_comes_with_its_begin_takes_effect_once() {
    for begin in ["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        for (slow, rows) in [
            ("INSERT INTO note (a) SELECT value FROM generate_series(1, 20000)", 20000),
            ("SELECT sum(value) FROM generate_series(1, 500000)", 0),
        ] {
            let node = Node::start(TransactionMode::Serial);
            let mut session = node.database.session();
            assert_eq!(count(&mut session, "note"), 0);
            begin_with(&mut session, begin, slow);
            assert_eq!(node.number("SELECT count(*) FROM note"), 0);
            ok(&mut session, &["COMMIT"]);
            assert_eq!(count(&mut session, "note"), rows, "{begin}");
            node.close();
        }
    }
}

#[test]
fn a_begin_that_meets_a_lock_on_the_file_waits_for_it() {
    for begin in ["BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        let node = Node::start(TransactionMode::Serial);
        let mut session = node.database.session();
        let other =
            rusqlite::Connection::open(node.database.options().backing.file().unwrap()).unwrap();
        other.execute_batch("BEGIN IMMEDIATE").unwrap();
        thread::scope(|scope| {
            scope.spawn(|| begin_with(&mut session, begin, "INSERT INTO note (a) VALUES (0)"));
            // If the write comes later than this, it only finds the lock free.
            thread::sleep(Duration::from_millis(100));
            drop(other);
        });
        ok(&mut session, &["COMMIT"]);
        assert_eq!(count(&mut session, "note"), 1, "{begin}");
        node.close();
    }
}

/// The read was short at first, so it is repeated on the client's thread, where it runs out of time.
#[test]
fn a_read_that_has_become_slow_is_no_conflict() {
    let node = Node::start(TransactionMode::Serial);
    let mut session = node.begin(&["SELECT count(*) FROM note WHERE a < 0"]);
    node.write("INSERT INTO note (a) SELECT value FROM generate_series(1, 50000)");
    assert_eq!(node.number("SELECT count(a) FROM note"), 50000);
    one_by_one(&mut session, &["UPDATE account SET n = n + 1", "COMMIT"]);
    assert_eq!(node.number("SELECT sum(n) FROM account"), 22);
    node.close();
}
