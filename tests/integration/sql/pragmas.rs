//! PRAGMAs: which are accepted, and that a session's settings apply to that session alone.

use std::time::Duration;

use syncline_base::change::Value;
use syncline_engine::{RequestOptions, StepOutcome, WorkingCopy};

use super::answer;
use crate::support::engine::{
    assert_equal, codes, number, ok, one_by_one, program, queued, run, select, try_run, wait,
};
use crate::support::pair::Pair;
use crate::support::peers::{Site, equal};
use crate::support::results::{plain_result, result};
use crate::support::writers::{A, B, C, Writers};

const HOUR: Duration = Duration::from_secs(3600);
const SCHEMA: &str = "SELECT sql FROM sqlite_schema ORDER BY name";
const REBUILD: &[&str] = &[
    "CREATE TABLE old (id INTEGER PRIMARY KEY, a, b)",
    "INSERT INTO old VALUES (1, 2, 3)",
    "CREATE VIEW seen AS SELECT a FROM old",
    "BEGIN",
    "CREATE TABLE next (id INTEGER PRIMARY KEY, a NOT NULL, b)",
    "INSERT INTO next SELECT * FROM old",
    "DROP TABLE old",
    "PRAGMA legacy_alter_table = ON",
    "ALTER TABLE next RENAME TO old",
    "COMMIT",
];

fn patient_pair(busy_timeout: Duration) -> Pair {
    Pair::with(WorkingCopy::Memory, |mut options| {
        options.limits.busy_timeout = busy_timeout;
        options.limits.idle_transaction = Duration::from_secs(60);
        options.limits.contended_idle_transaction = Duration::from_secs(60);
        options.limits.total_transaction = HOUR;
        options
    })
}

#[test]
fn every_pragma_can_be_read_and_set_to_its_own_value() {
    let pair = Pair::new(WorkingCopy::Memory);
    let plain = rusqlite::Connection::open(pair.dir.path().join("plain.db")).unwrap();
    let mut session = pair.writer.session();
    for name in select(&mut session, "PRAGMA pragma_list") {
        let Value::Text(name) = name else { panic!("{name:?}") };
        let read = format!("PRAGMA {name}");
        if ["temp_store_directory", "lock_proxy_file"].contains(&name.as_str()) {
            assert_eq!(run(&mut session, &[&read]), ["BLOCKED"]);
            continue;
        }
        let (columns, rows) = result(&mut session, &read);
        // SQLite cannot read this one.
        if name != "case_sensitive_like" {
            assert_eq!(columns, plain_result(&plain, &read).0, "{read}");
        }
        let is_report = ["_check", "_count", "_version"].iter().any(|end| name.ends_with(end));
        let set = match &rows.concat()[..] {
            [Value::Integer(value)] if !is_report => format!("{read} = {value}"),
            [Value::Text(value)] if !is_report => format!("{read} = '{value}'"),
            _ => continue,
        };
        assert_eq!(result(&mut session, &set), plain_result(&plain, &set), "{set}");
        wait(session.describe(&set)).unwrap();
    }
    pair.close();
}

#[test]
fn tuning_has_no_effect_and_unsafe_settings_are_refused() {
    let pair = Pair::new(WorkingCopy::Memory);
    let mut session = pair.writer.session();
    for (name, value, errors) in [
        ("journal_mode", "DELETE", &[][..]),
        ("locking_mode", "EXCLUSIVE", &[]),
        ("max_page_count", "1", &[]),
        ("auto_vacuum", "FULL", &[]),
        ("trusted_schema", "ON", &[]),
        ("writable_schema", "2", &["BLOCKED"]),
        ("ignore_check_constraints", "yes", &["BLOCKED"]),
        ("secure_delete", "FAST", &["BLOCKED"]),
        ("short_column_names", "OFF", &["BLOCKED"]),
        ("schema_version", "1", &["BLOCKED"]),
    ] {
        ok(&mut session, &["BEGIN IMMEDIATE"]);
        // The function reads the value of the writer's connection.
        let read = format!("SELECT * FROM pragma_{name}");
        let before = select(&mut session, &read);
        assert_eq!(run(&mut session, &[&format!("PRAGMA {name} = {value}")]), errors, "{name}");
        assert_eq!(select(&mut session, &read), before, "{name}");
        ok(&mut session, &["ROLLBACK"]);
    }
    ok(&mut session, &["PRAGMA unknown_to_sqlite = 1"]);
    pair.close();
}

#[test]
fn a_setting_applies_to_the_next_statement_and_to_no_other_session() {
    let pair = patient_pair(HOUR);
    let probe = "SELECT ('a' NOT LIKE 'A') + recursive_triggers FROM pragma_recursive_triggers";
    let set = ["PRAGMA case_sensitive_like = ON", "PRAGMA recursive_triggers = ON"];
    for begin in ["SELECT 1", "BEGIN", "BEGIN IMMEDIATE"] {
        let batch = program(&[begin, set[0], set[1], probe]);
        let ran = try_run(&mut pair.writer.session(), batch, &RequestOptions::default()).unwrap();
        let StepOutcome::Done(probed) = &ran.steps[3] else { panic!("{ran:?}") };
        assert_eq!(probed.rows, [[Value::Integer(2)]], "{begin}");

        // SQLite applies a setting even if the PRAGMA is only prepared.
        let mut other = pair.writer.session();
        ok(&mut other, &[begin]);
        wait(other.describe(set[1])).unwrap();
        assert_eq!(run(&mut other, &[&format!("EXPLAIN {}", set[1])]), ["BLOCKED"]);
        assert_eq!(number(&mut other, probe), 0, "{begin}");
    }
    pair.close();
}

#[test]
fn a_legacy_rename_gives_sqlites_schema_on_every_copy() {
    let pair = patient_pair(HOUR);
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    plain.execute_batch("CREATE TABLE t(id INTEGER PRIMARY KEY, v)").unwrap();
    let mut session = pair.writer.session();
    let statements = [REBUILD, &["ALTER TABLE old RENAME TO aside"]].concat();
    plain.execute_batch(&statements.join(";")).unwrap();
    one_by_one(&mut session, &statements);

    // The view is broken now. That stops other sessions' renames, and would stop a copy's DROP COLUMN.
    assert_eq!(run(&mut pair.writer.session(), &["ALTER TABLE t RENAME TO u"]), ["SQLITE_ERROR"]);
    assert_eq!(run(&mut session, &["ALTER TABLE aside DROP b"]), ["SQLITE_ERROR"]);
    assert_equal(&pair.writer, &pair.reader);
    assert_eq!(result(&mut pair.reader.session(), SCHEMA), plain_result(&plain, SCHEMA));
    pair.close();
}

#[test]
fn a_legacy_rename_reaches_other_writers() {
    let writers = Writers::start();
    writers[A].sql(&REBUILD.join(";"));
    writers.wait_merged();
    assert_eq!(writers.text(B, "SELECT * FROM seen"), "2");
    writers[A].sql("PRAGMA legacy_alter_table = ON; ALTER TABLE old RENAME TO aside");
    writers.wait_merged();
    assert!(writers.text(C, SCHEMA).contains("SELECT a FROM old"));
    assert_eq!(writers.text(C, SCHEMA), writers.text(A, SCHEMA));
}

/// With foreign keys off, a legacy rename leaves REFERENCES clauses as they are, so it can give rows a new parent table.
#[test]
fn a_legacy_rename_leaves_no_orphans_among_many_writers() {
    let writers = Writers::start();
    writers[A].sql(
        "CREATE TABLE up (id INTEGER PRIMARY KEY); INSERT INTO up VALUES (1);
        CREATE TABLE down (id INTEGER PRIMARY KEY, up REFERENCES up); INSERT INTO down VALUES (1, 1)",
    );
    writers.wait_merged();
    let swap = "PRAGMA foreign_keys = OFF; PRAGMA legacy_alter_table = ON; BEGIN;
        ALTER TABLE up RENAME TO aside; CREATE TABLE up (id INTEGER PRIMARY KEY)";
    let refusal = writers.refusal(A, &format!("{swap}; COMMIT"));
    assert!(refusal.contains("FOREIGN KEY"), "{refusal}");
    writers[A]
        .sql(&format!("{swap}; INSERT INTO up SELECT * FROM aside; DROP TABLE aside; COMMIT"));
    writers.wait_merged();
    assert_eq!(writers.text(B, "SELECT count(*) FROM down JOIN up ON up.id = down.up"), "1");
    assert_eq!(writers.text(B, SCHEMA), writers.text(A, SCHEMA));
}

#[test]
fn settings_are_forwarded_with_a_write() {
    let site = Site::new();
    let leader = site.leader("");
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    let on = "PRAGMA query_only = ON";
    for write in ["DELETE FROM t", "DROP TABLE t", "PRAGMA user_version = 1", "VACUUM"] {
        assert_eq!(follower.send(&[on, write], "").code, "SQLITE_READONLY", "{write}");
    }
    assert_eq!(follower.send(&[on, "EXPLAIN QUERY PLAN DELETE FROM t"], "").code, "");
    assert_eq!(follower.send(&[on, "PRAGMA query_only = OFF", "DELETE FROM t"], "").code, "");

    leader.sql("CREATE TABLE old (a)");
    leader.sql("CREATE VIEW seen AS SELECT a FROM old");
    let rename = ["PRAGMA legacy_alter_table = ON", "ALTER TABLE old RENAME TO aside"];
    assert_eq!(follower.send(&rename, "").code, "");
    equal(&[&leader, &follower]);
    assert!(answer(&follower, SCHEMA).contains("SELECT a FROM old"));
}

/// If the setting were ignored, the holder would time out first, and the write would succeed.
#[test]
fn a_short_busy_timeout_fails_only_on_the_lock_of_another_transaction() {
    let pair = patient_pair(HOUR);
    let mut holder = pair.writer.session();
    let mut hasty = pair.writer.session();
    let insert = ["INSERT INTO t (v) VALUES (1)"];
    for timeout in [0, 20] {
        assert_eq!(number(&mut hasty, &format!("PRAGMA busy_timeout = {timeout}")), timeout);
        ok(&mut holder, &["BEGIN IMMEDIATE"]);
        let error = try_run(&mut hasty, program(&insert), &RequestOptions::default()).unwrap_err();
        assert_eq!(error.code(), "SQLITE_BUSY");
        assert!(error.message().starts_with("database is locked"), "{error}");
        ok(&mut holder, &["COMMIT"]);
        ok(&mut hasty, &insert);
    }
    assert_eq!(number(&mut holder, "PRAGMA busy_timeout"), 3_600_000);

    one_by_one(&mut holder, &["BEGIN", "SELECT * FROM t"]);
    ok(&mut hasty, &insert);
    let conflict = try_run(&mut holder, program(&insert), &RequestOptions::default()).unwrap_err();
    assert!(conflict.message().contains("database is locked"), "{conflict}");
    pair.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_long_busy_timeout_outlasts_the_nodes_default_up_to_a_limit() {
    let pair = patient_pair(Duration::from_secs(2));
    let mut holder = pair.writer.session();
    let mut patient = pair.writer.session();
    for session in [&mut holder, &mut patient] {
        assert_eq!(number(session, "PRAGMA busy_timeout = 2000000000"), 3_600_000);
    }
    ok(&mut holder, &["BEGIN IMMEDIATE"]);
    let options = RequestOptions::default();
    let waiting = queued(&mut patient, program(&["DELETE FROM t"]), &options);
    assert_eq!(run(&mut pair.writer.session(), &["DELETE FROM t"]), ["SQLITE_BUSY"]);
    ok(&mut holder, &["COMMIT"]);
    assert!(codes(wait(waiting)).is_empty());
    pair.close();
}

#[test]
fn a_pragma_that_sets_nothing_can_be_explained() {
    let pair = Pair::new(WorkingCopy::Memory);
    for begin in ["SELECT 1", "BEGIN IMMEDIATE"] {
        let mut session = pair.writer.session();
        ok(&mut session, &[begin]);
        for pragma in ["table_info(t)", "foreign_keys", "optimize", "user_version = 7"] {
            let (columns, _) = result(&mut session, &format!("EXPLAIN PRAGMA {pragma}"));
            assert_eq!(columns[..2], ["addr", "opcode"], "{pragma}");
        }
        assert_eq!(number(&mut session, "PRAGMA user_version"), 0);
        for pragma in ["defer_foreign_keys = ON", "defer_foreign_keys = ''", "query_only = ON"] {
            let sql = format!("EXPLAIN QUERY PLAN PRAGMA {pragma}");
            assert_eq!(run(&mut session, &[&sql]), ["BLOCKED"], "{pragma}");
        }
    }
    pair.close();
}
