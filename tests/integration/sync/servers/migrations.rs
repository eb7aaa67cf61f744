//! The application's migration takes locks in another order than we do. `Database::sql` panics if it is aborted.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::thread;

use super::{Database, count_read, expect, plan, sqlite};
use crate::support::program::command;
use crate::support::wait_until;

const SHOP: &str = "CREATE TABLE customers (id int PRIMARY KEY, n int);
    CREATE TABLE orders (id int PRIMARY KEY, n int REFERENCES customers (id));
    INSERT INTO customers VALUES (1, 1), (2, 2); INSERT INTO orders VALUES (1, 1)";

fn wait_for_event(database: &Database, event: &str) {
    wait_until("the migration waits", || is_waiting(database, event));
}

fn is_waiting(database: &Database, event: &str) -> bool {
    let sql = format!(
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = '{event}'"
    );
    database.sql(&sql) != "0"
}

/// The migration is the first to wait, so PostgreSQL would choose it as the victim.
#[test]
fn a_reader_gives_way_to_a_migration_in_postgres() {
    let Some(database) = Database::postgres(SHOP) else { return };
    thread::scope(|scope| {
        let (_gateway, mut reader) = database.reader();
        let plans = ["customers", "orders"].map(|name| plan(&mut *reader, name));
        reader.begin().unwrap();
        count_read(&mut *reader, &plans[0]).unwrap();
        scope.spawn(|| {
            database
                .sql("BEGIN; ALTER TABLE orders ADD v int; ALTER TABLE customers ADD v int; COMMIT")
        });
        wait_for_event(&database, "relation");
        assert_eq!(count_read(&mut *reader, &plans[1]).unwrap_err().code(), "ENDPOINT_BUSY");
        reader.end().unwrap();
    });
}

/// The server prefers a reader as the victim of a deadlock on metadata locks.
#[test]
fn a_reader_gives_way_to_a_migration_in_mariadb() {
    let Some(database) = Database::mariadb(SHOP) else { return };
    let waiting = "SELECT count(*) FROM information_schema.processlist \
        WHERE db = DATABASE() AND state = 'Waiting for table metadata lock'";
    thread::scope(|scope| {
        let (_gateway, mut reader) = database.reader();
        let plans = ["customers", "orders"].map(|name| plan(&mut *reader, name));
        reader.begin().unwrap();
        count_read(&mut *reader, &plans[1]).unwrap();
        scope.spawn(|| database.sql("RENAME TABLE customers TO clients, orders TO sales"));
        wait_until("the migration waits", || database.sql(waiting) != "0");
        assert_eq!(count_read(&mut *reader, &plans[0]).unwrap_err().code(), "ENDPOINT_BUSY");
        reader.end().unwrap();
    });
}

/// A batch for `orders` needs the parent table, or a row, that the migration holds for longer than `deadlock_timeout`.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_gives_way_to_a_migration_and_then_writes() {
    for first in ["ALTER TABLE customers ADD v int", "UPDATE orders SET n = 1"] {
        let Some(b) = Database::postgres(SHOP) else { return };
        let directory = tempfile::tempdir().unwrap();
        let a = sqlite(&directory, &format!("{SHOP}; UPDATE orders SET n = 2"));
        let migration = format!(
            "BEGIN; {first}; SELECT pg_sleep(3); ALTER TABLE orders ALTER n SET NOT NULL; COMMIT"
        );
        thread::scope(|scope| {
            let migration = scope.spawn(|| b.sql(&migration));
            wait_until("the migration has begun", || {
                migration.is_finished() || is_waiting(&b, "PgSleep")
            });
            expect(0, &["sync", &a, &b.url, "--tables", "orders"]);
        });
        assert_eq!(b.sql("TABLE orders"), "1|2");
    }
}

const SIGNAL: &str = "CREATE SCHEMA proceed";
const AWAIT_SIGNAL: &str = "DO $$ BEGIN FOR i IN 1..1800 LOOP
    EXIT WHEN EXISTS (SELECT FROM pg_namespace WHERE nspname = 'proceed'); PERFORM pg_sleep(0.05); END LOOP; END $$";

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn sync_and_diff_start_over_after_a_migration() {
    for (verb, in_b, summary) in [
        ("sync", "DELETE FROM orders; DELETE FROM customers", "\"inserted\":3"),
        ("diff", "", "\"equal\":true"),
    ] {
        let Some(a) = Database::postgres(SHOP) else { return };
        let directory = tempfile::tempdir().unwrap();
        let b = sqlite(&directory, &format!("{SHOP}; {in_b}"));
        let migration = format!("BEGIN; LOCK orders; {AWAIT_SIGNAL}; LOCK customers; COMMIT");
        thread::scope(|scope| {
            scope.spawn(|| a.sql(&migration));
            wait_for_event(&a, "PgSleep");
            let (output, input) = std::io::pipe().unwrap();
            let mut process = command(&[verb, &a.url, &b, "--json"])
                .stdin(Stdio::null())
                .stdout(input.try_clone().unwrap())
                .stderr(input)
                .spawn()
                .unwrap();
            let mut lines = BufReader::new(output).lines().map(Result::unwrap);
            let gave_way = lines.any(|line| line.contains("trying again"));
            a.sql(SIGNAL);
            let rest: String = lines.collect();
            assert!(process.wait().unwrap().success() && gave_way, "{verb}: {rest}");
            assert!(rest.contains(summary), "{rest}");
        });
    }
}

/// Isolating each locked row would take hours, and keep a connection of the gateway busy.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_site_reports_a_table_that_stays_locked_and_then_writes() {
    let central = "CREATE TABLE t (site text, id int, PRIMARY KEY (site, id))";
    let Some(b) = Database::postgres(central) else { return };
    let directory = tempfile::tempdir().unwrap();
    let rows =
        "CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3), (4), (5)";
    let a = sqlite(&directory, rows);
    let gateway = super::gateway(&b.url);
    let lock = "DO $$ BEGIN LOCK t IN SHARE MODE; PERFORM pg_sleep(60); \
        EXCEPTION WHEN query_canceled THEN END $$";
    let unlock = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
        WHERE datname = current_database() AND wait_event = 'PgSleep'";
    thread::scope(|scope| {
        scope.spawn(|| b.sql(lock));
        wait_for_event(&b, "PgSleep");
        let mut sync = command(&["sync", &a, &gateway.url, "--site", "site=north"]);
        let mut sync = sync.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(sync.stderr.take().unwrap()).lines();
        let is_reported = lines.any(|line| line.unwrap().contains("t is locked in B"));
        b.sql(unlock);
        assert!(sync.wait().unwrap().success());
        assert!(is_reported);
    });
    assert_eq!(b.sql("SELECT count(*) FROM t"), "5");
}
