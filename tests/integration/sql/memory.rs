//! No statement needs memory in proportion to its table, and none can take all of a node's.

use syncline_engine::{Database, DatabaseOptions};

use super::answer;
use crate::support::engine::{assert_equal, count, number, ok, options, reader_options, run};
use crate::support::peers::{Peer, Site};
use crate::support::process::longest_request;
use crate::support::sized;
use crate::support::waiting::retry_within;

const REFUSED: [&str; 1] = ["STATEMENT_MEMORY"];
const ROLLED_BACK: &str = "TRANSACTION_ROLLED_BACK";

fn limited(mut options: DatabaseOptions, bytes: usize) -> Database {
    options.limits.statement_memory = bytes;
    options.limits.statement = options.limits.schema_statement;
    Database::open(options).unwrap()
}

/// Twenty values of 4 MB, all needed at once.
fn many(of: fn(String) -> String) -> String {
    let values: Vec<String> =
        (0..20).map(|n| of(format!("hex(zeroblob({}))", 2_000_000 + n))).collect();
    values.join(", ")
}

#[test]
fn a_statement_beyond_the_limit_fails_and_the_database_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let writer = limited(options(dir.path()), 64 << 20);
    let reader = Database::open(reader_options(dir.path(), "b")).unwrap();
    let mut session = writer.session();
    ok(&mut session, &["CREATE TABLE t (a)", "INSERT INTO t VALUES (1)"]);
    let longest = format!("length(max({}))", many(|value| value));
    for sql in [
        format!("SELECT {longest}"),
        format!(
            "SELECT length(any_value(v)), {} FROM (SELECT hex(zeroblob(2000000)) AS v FROM t)",
            many(|value| format!("length(any_value({value}))"))
        ),
        "SELECT zeroblob(100000000)".into(),
        "SELECT length(group_concat(hex(zeroblob(1000)))) FROM generate_series(1, 50000)".into(),
        format!("INSERT INTO t SELECT 2 UNION ALL SELECT {longest}"),
        "INSERT INTO t VALUES (zeroblob(100000000))".into(),
    ] {
        assert_eq!(run(&mut session, &[&sql]), REFUSED, "{sql}");
        for begin in [&["BEGIN", "SELECT * FROM t"], &["BEGIN", "INSERT INTO t VALUES (3)"]] {
            ok(&mut session, begin);
            assert_eq!(run(&mut session, &[&sql]), REFUSED, "{sql}");
            ok(&mut session, &["ROLLBACK"]);
        }
        assert_eq!(count(&mut session, "t"), 1);
    }
    // What is freed again does not add up.
    let sum = "SELECT sum(length(hex(zeroblob(1000000 + value)))) > 0 FROM generate_series(1, 100)";
    assert_eq!(number(&mut session, sum), 1);
    ok(&mut session, &["INSERT INTO t VALUES (4)"]);
    assert_equal(&writer, &reader);
}

/// SQLite rolls a transaction back even if the statement that lacks memory only reads.
#[test]
fn a_refused_read_ends_the_transaction_that_has_written() {
    let dir = tempfile::tempdir().unwrap();
    let writer = limited(options(dir.path()), 64 << 20);
    let reader = Database::open(reader_options(dir.path(), "b")).unwrap();
    let mut session = writer.session();
    ok(&mut session, &["CREATE TABLE t (a)", "INSERT INTO t VALUES (1)"]);
    let read = "SELECT length(hex(zeroblob(50000000 + a))) FROM t";
    for begin in ["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"] {
        let steps = [begin, "INSERT INTO t VALUES (2)", read, "INSERT INTO t VALUES (3)", "COMMIT"];
        for per_request in [steps.len(), 3, 1] {
            let mut codes: Vec<String> =
                steps.chunks(per_request).flat_map(|steps| run(&mut session, steps)).collect();
            // A later request is refused as a whole, and not step by step.
            codes.dedup();
            let rows = count(&mut session, "t");
            // A concurrent transaction may read outside of the writer's transaction, and then goes on.
            let is_whole = codes == REFUSED && rows == 3;
            let is_undone = codes == [REFUSED[0], ROLLED_BACK] && rows == 1;
            assert!(is_whole || is_undone, "{begin}, {per_request}: {codes:?}, {rows} rows");
            assert_equal(&writer, &reader);
            ok(&mut session, &["DELETE FROM t WHERE a > 1"]);
        }
    }
}

#[test]
fn a_refusal_inside_a_full_text_tokenizer_leaves_the_table_usable() {
    let dir = tempfile::tempdir().unwrap();
    let writer = limited(options(dir.path()), 8 << 20);
    let reader = Database::open(reader_options(dir.path(), "b")).unwrap();
    let mut session = writer.session();
    ok(&mut session, &["CREATE VIRTUAL TABLE f USING fts5(body)"]);
    let words = "INSERT INTO f SELECT group_concat(value, ' ') FROM generate_series(1, 200000)";
    let steps = ["BEGIN", "INSERT INTO f VALUES ('7')", words, "COMMIT"];
    assert_eq!(run(&mut session, &steps), [REFUSED[0], ROLLED_BACK]);
    ok(&mut session, &["INSERT INTO f VALUES ('7')"]);
    assert_eq!(number(&mut session, "SELECT count(*) FROM f WHERE f MATCH '7'"), 1);
    ok(&mut session, &["INSERT INTO f (f) VALUES ('integrity-check')"]);
    assert_equal(&writer, &reader);
}

const SCHEMA: [&str; 5] = [
    "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, a UNIQUE, b REAL, c AS (length(a)) STORED)",
    "CREATE TABLE w (k PRIMARY KEY, t REFERENCES t ON DELETE CASCADE, v) WITHOUT ROWID",
    "CREATE VIRTUAL TABLE f USING fts5(body)",
    "CREATE TRIGGER r AFTER INSERT ON t BEGIN INSERT INTO f VALUES (hex(new.a)); END",
    "INSERT INTO t (a, b) VALUES (zeroblob(9000), 1)",
];

const STATEMENTS: [&str; 8] = [
    "INSERT INTO t (a, b) SELECT randomblob(value * 900), value FROM generate_series(1, 9) RETURNING id",
    "INSERT OR REPLACE INTO w SELECT a, id, zeroblob(30000) FROM t",
    "UPDATE t SET a = randomblob(20000) WHERE id % 4 = 0",
    "UPDATE w SET v = zeroblob(50000)",
    "SELECT json_group_array(hex(a)) REGEXP 'x' FROM t GROUP BY b ORDER BY 1",
    "CREATE INDEX IF NOT EXISTS i ON w (v)",
    "DROP INDEX IF EXISTS i",
    "DELETE FROM t WHERE id % 3 > 0",
];

/// Calls `refusals` with a writer and its reader under many small limits, each of which makes other allocations fail.
fn under_small_limits(refusals: impl Fn(&Database, &Database) -> usize) {
    let steps = sized(12, 60, 1000);
    let mut total = 0;
    for step in 1..=steps {
        let dir = tempfile::tempdir().unwrap();
        let unlimited = limited(options(dir.path()), 1 << 30);
        ok(&mut unlimited.session(), &SCHEMA);
        ok(&mut unlimited.session(), &["CREATE TABLE committed (a)"]);
        unlimited.close();
        let limit = step * 300_000 / steps;
        println!("with a limit of {limit} bytes");
        let writer = limited(options(dir.path()), limit);
        let reader = Database::open(reader_options(dir.path(), "b")).unwrap();
        total += refusals(&writer, &reader);
        assert_equal(&writer, &reader);
    }
    assert!(total > steps);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_refusal_at_any_point_leaves_the_copies_equal() {
    under_small_limits(|writer, _| {
        let (mut session, mut refusals) = (writer.session(), 0);
        for in_transaction in [false, true] {
            for sql in STATEMENTS {
                let batch = ["BEGIN", sql, "COMMIT"];
                let codes = run(&mut session, if in_transaction { &batch } else { &batch[1..2] });
                let allowed = [REFUSED[0], ROLLED_BACK].map(String::from);
                assert!(allowed.starts_with(&codes), "{sql}: {codes:?}");
                refusals += codes.len();
            }
        }
        refusals
    });
}

/// Another client's schema change makes the writer prepare and run the transaction's statements again.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_refusal_in_a_repeated_transaction_stores_only_what_was_committed() {
    under_small_limits(|writer, reader| {
        let (mut session, mut other) = (writer.session(), writer.session());
        // A transaction that changes the schema keeps the writer.
        ok(&mut other, &["PRAGMA busy_timeout = 20"]);
        let (mut refusals, mut committed) = (0, 0);
        for (index, sql) in STATEMENTS.iter().enumerate() {
            ok(&mut session, &["BEGIN CONCURRENT"]);
            refusals += run(&mut session, &[sql]).len();
            let has_inserted = run(&mut session, &["INSERT INTO committed VALUES (1)"]).is_empty();
            run(&mut other, &[&format!("CREATE TABLE other_{index} (a)")]);
            let has_committed = run(&mut session, &["COMMIT"]).is_empty();
            committed += i64::from(has_inserted && has_committed);
        }
        assert_equal(writer, reader);
        assert_eq!(count(&mut reader.session(), "committed"), committed);
        refusals
    });
}

#[test]
fn the_limit_refuses_no_replicated_change() {
    let dir = tempfile::tempdir().unwrap();
    let writer = limited(options(dir.path()), 1 << 30);
    let reader = limited(reader_options(dir.path(), "b"), 4 << 20);
    ok(
        &mut writer.session(),
        &["CREATE TABLE t AS SELECT randomblob(10000000) AS a", "CREATE INDEX i ON t (a)"],
    );
    assert_equal(&writer, &reader);
}

fn leader_and_follower(site: &Site) -> [Peer; 2] {
    let mut leader = site.node("a", "preset = 'leader'\nacknowledge = 'disk'");
    leader.reconfigure("[limits]", "[limits]\nstatement = '30m'\ncommit = '16GiB'");
    leader.restart();
    let follower = site.follower("b", &leader, "");
    [leader, follower]
}

fn peak_mebibytes(node: &Peer) -> u64 {
    node.memory("VmHWM") >> 10
}

fn catch_up(follower: &Peer, leader: &Peer) {
    let position = |node: &Peer| node.status()["position"].clone();
    let wanted = position(leader);
    retry_within(longest_request(), "the follower has caught up", || match position(follower) {
        reached if reached == wanted => Ok(()),
        reached => Err(format!("it is at {reached}")),
    });
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
#[cfg(target_os = "linux")]
fn a_leader_and_a_follower_index_and_update_more_than_their_memory() {
    let (megabytes, cap) = (sized(300, 300, 2000), sized(300, 300, 512) as u64);
    let site = Site::new();
    let [leader, follower] = leader_and_follower(&site);
    leader.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT NOT NULL)");
    for _ in 0..megabytes / 10 {
        leader.sql("INSERT INTO t (v) SELECT hex(randomblob(8)) || hex(zeroblob(2492)) FROM generate_series(1, 2000)");
    }
    leader.sql("CREATE INDEX by_v ON t (v)");
    let update = ["BEGIN", "DROP INDEX by_v", "UPDATE t SET v = 'x' || v", "COMMIT"];
    assert_eq!(leader.send(&update, "").code, "");
    catch_up(&follower, &leader);
    assert_eq!(answer(&follower, "SELECT v LIKE 'x%' FROM t ORDER BY id DESC LIMIT 1"), "1");
    let peaks = [&leader, &follower].map(peak_mebibytes);
    assert!(peaks.iter().all(|peak| *peak < cap), "{peaks:?} MiB");
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
#[cfg(target_os = "linux")]
fn a_large_blob_takes_less_than_four_times_its_size() {
    let site = Site::new();
    let [leader, follower] = leader_and_follower(&site);
    leader.sql("CREATE TABLE t (v)");
    catch_up(&follower, &leader);
    let before = [&leader, &follower].map(peak_mebibytes);
    leader.sql("INSERT INTO t VALUES (randomblob(100 << 20))");
    catch_up(&follower, &leader);
    let grown = [peak_mebibytes(&leader) - before[0], peak_mebibytes(&follower) - before[1]];
    assert!(grown.iter().all(|grown| *grown < 400), "{grown:?} MiB");
}
