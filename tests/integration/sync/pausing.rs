//! `sync --follow` pauses the tables that it cannot sync, and continues with the others.

use std::fs::File;
use std::sync::atomic::AtomicBool;

use serde_json::Value as Json;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::{Event, SyncOptions, SyncReport, sync_once};

use crate::support::files::{Place, Running};
use crate::support::wait_until;

const SHOP: &str = "
    PRAGMA journal_mode = wal;
    CREATE TABLE users (id INTEGER PRIMARY KEY);
    CREATE TABLE carts (id INTEGER PRIMARY KEY, user INT REFERENCES users, version INT);
    CREATE TABLE items (id INTEGER PRIMARY KEY, cart INT REFERENCES carts);
    CREATE TABLE sales (id INTEGER PRIMARY KEY, version INT);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)
    INSERT INTO sales SELECT i, i FROM n;
    INSERT INTO users VALUES (1), (2);
    INSERT INTO carts SELECT id, 1, id FROM sales WHERE id <= 5";
const TRIP_GUARD: &str = "DELETE FROM carts WHERE id > 3";
const RESTORE_CARTS: &str = "INSERT INTO carts VALUES (4, 1, 4), (5, 1, 5)";

fn following() -> SyncOptions {
    SyncOptions { pause_tables: true, ..SyncOptions::default() }
}

/// One round, on new connections, as after a restart.
fn round_with(
    place: &Place,
    options: &SyncOptions,
    mut events: impl FnMut(Event<'_>),
) -> SyncReport {
    let open = |name, access| open(place.file(name).to_str().unwrap(), access).unwrap();
    let (mut a, mut b) = (open("a.db", Access::Read), open("b.db", Access::Write));
    sync_once(&mut (a.as_mut(), b.as_mut()), options, &AtomicBool::new(false), &mut events).unwrap()
}

/// Runs a round, and returns the paused tables with their codes.
fn round(place: &Place, options: &SyncOptions) -> Vec<String> {
    let report = round_with(place, options, |_| {});
    assert!(report.paused.is_empty() || !report.done());
    report.paused.iter().map(|paused| format!("{} {}", paused.subject, paused.code)).collect()
}

fn in_b(place: &Place, rows: &str) -> usize {
    place.rows("b.db", &format!("SELECT * FROM {rows}")).len()
}

/// The mark passes the deleted sale during the pause, and the walk is far from it.
#[test]
fn deletes_wait_for_the_guard_and_are_not_forgotten() {
    let place = Place::with(SHOP);
    let mut options = SyncOptions { walk_least: 1, ..following() };
    options.selection.versions = ["sales", "carts"].map(|t| (t.into(), "version".into())).into();
    round(&place, &options);
    place.sql("a.db", TRIP_GUARD);
    place.sql("a.db", "DELETE FROM sales WHERE id = 200; DELETE FROM users WHERE id = 2");
    let paused = ["carts TOO_MANY_DELETES", "items TABLE_PAUSED"];
    assert_eq!(round(&place, &options), paused);
    for id in 201..204 {
        place.sql("a.db", &format!("INSERT INTO sales VALUES ({id}, {id})"));
        place.sql("a.db", &format!("INSERT INTO carts VALUES ({id}, 1, {id})"));
        place.sql("a.db", &format!("INSERT INTO items VALUES ({id}, {id})"));
        assert_eq!(round(&place, &options), paused);
        assert_eq!(["sales", "users", "carts", "items"].map(|t| in_b(&place, t)), [id, 2, 5, 0]);
    }
    place.sql("a.db", RESTORE_CARTS);
    assert!(round(&place, &options).is_empty());
    for table in ["sales", "users", "carts", "items"] {
        place.assert_equal(&format!("SELECT * FROM {table}"));
    }
    let idle = round_with(&place, &options, |_| {});
    let sales = idle.tables.iter().find(|table| table.table == "sales").unwrap();
    assert!(sales.totals.is_none(), "the full comparison is needed only once");
}

#[test]
fn retrying_a_held_row_deletes_nothing_during_the_pause() {
    let place = Place::with(SHOP);
    place.sql("b.db", "CREATE UNIQUE INDEX versions ON sales (version)");
    place.sql("a.db", "UPDATE sales SET version = 2 WHERE id = 1");
    assert!(place.sync(&[]).exits(1).out().contains("VALUE_TAKEN"));
    place.sql("a.db", &format!("{TRIP_GUARD}; DELETE FROM sales WHERE id = 1"));
    round(&place, &following());
    assert_eq!(in_b(&place, "sales"), 200);
    place.sync(&["--yes"]).exits(0);
    place.assert_equal("SELECT * FROM sales");
}

#[test]
fn a_schema_change_pauses_only_related_tables() {
    let place = Place::with(SHOP);
    let migration = "ALTER TABLE carts ADD note TEXT; CREATE TABLE later (id INTEGER PRIMARY KEY)";
    place.sql("a.db", migration);
    place.sql("a.db", "UPDATE carts SET user = 2; DELETE FROM users WHERE id = 1");
    place.sql("a.db", "DELETE FROM sales WHERE id = 1");
    let mut paused = round(&place, &following());
    paused.sort();
    assert_eq!(paused, ["carts COLUMNS_DIFFER", "items TABLE_PAUSED", "later MISSING_TABLE"]);
    assert_eq!(in_b(&place, "sales"), 199);
    assert_eq!(in_b(&place, "users"), 2, "the paused carts still refer to the deleted user");
    assert!(round(&place, &SyncOptions { create: true, ..following() }).is_empty());
    place.assert_equal("SELECT * FROM carts, users");
}

#[test]
fn a_dropped_column_that_an_option_names_pauses_its_table() {
    let place = Place::with(SHOP);
    place.sql("a.db", "ALTER TABLE sales DROP version; INSERT INTO users VALUES (3)");
    let mut options = following();
    options.selection.filters = vec![("sales".into(), "version > 0".into())];
    assert_eq!(round(&place, &options), ["sales ENDPOINT_STATEMENT"]);
    assert_eq!(in_b(&place, "users"), 3);
    options.selection.versions = vec![("sales".into(), "version".into())];
    assert_eq!(round(&place, &options), ["sales NO_SUCH_COLUMN"]);
}

#[test]
fn a_table_that_vanishes_during_a_round_is_reported_and_kept() {
    let place = Place::with(SHOP);
    place.sql("b.db", "CREATE TABLE own (id)");
    let mut options = SyncOptions { create: true, ..following() };
    assert!(round(&place, &options).is_empty());
    round_with(&place, &options, |event| {
        if matches!(event, Event::Estimate { .. }) {
            place.sql("a.db", "DROP TABLE IF EXISTS sales");
        }
    });
    assert_eq!(round(&place, &options), ["sales MISSING_TABLE"]);
    options.selection.tables = vec!["sales".into(), "users".into()];
    assert_eq!(round(&place, &options), ["sales MISSING_TABLE"]);
    options.selection.exclude = vec!["sales".into(), "audit_log".into()];
    assert!(round(&place, &options).is_empty());
    assert_eq!(in_b(&place, "sales"), 200);
}

#[test]
fn a_column_that_vanishes_during_a_round_keeps_its_values() {
    let place = Place::with(SHOP);
    let mut migration = Some("ALTER TABLE sales DROP version");
    round_with(&place, &following(), |event| {
        if let Some(sql) = migration.take_if(|_| matches!(event, Event::Estimate { .. })) {
            place.sql("a.db", sql);
        }
    });
    assert_eq!((migration, in_b(&place, "sales WHERE version = id")), (None, 200));
}

#[test]
fn a_single_run_and_a_follow_without_running_tables_exit() {
    let place = Place::with(SHOP);
    place.sql("a.db", &format!("{TRIP_GUARD}; INSERT INTO users VALUES (3)"));
    let follow = ["--follow", "--tables", "carts,items", "--max-delete", "20%", "--json"];
    place.sync(&[]).exits(4);
    assert_eq!(place.sync(&follow).exits(4).lines()[0]["code"], "TOO_MANY_DELETES");
    place.sql("a.db", "ALTER TABLE carts ADD note TEXT");
    place.sync(&[]).exits(2);
    assert_eq!(place.sync(&follow).exits(2).lines()[0]["code"], "COLUMNS_DIFFER");
    assert_eq!(in_b(&place, "users"), 2);
}

#[test]
fn a_pause_and_its_end_are_reported_once() {
    for arguments in
        ["a.db b.db --follow --every 20ms --max-delete 20% --exclude scratch", "-c sync.toml"]
    {
        let place = Place::with(SHOP);
        let config = "[[sync]]\na = 'a.db'\nb = 'b.db'\nevery = '20ms'\nmax_delete = '20%'\nexclude = ['scratch']";
        std::fs::write(place.file("sync.toml"), config).unwrap();
        place.sql("a.db", TRIP_GUARD);
        place.sql("a.db", "CREATE TABLE scratch (id); DELETE FROM sales WHERE id = 1");
        let create = |name| File::create(place.file(name)).unwrap();
        let read = |name| std::fs::read_to_string(place.file(name)).unwrap();
        let mut command = place.command(&["sync", "--json"]);
        command.args(arguments.split(' ')).stdout(create("out")).stderr(create("err"));
        let running = Running(command.spawn().unwrap());
        wait_until("a delete is postponed", || read("out").contains("\"postponed_deletes\":1"));
        place.sql("a.db", "DROP TABLE scratch; INSERT INTO sales VALUES (201, 201)");
        wait_until("the sale arrives", || in_b(&place, "sales") == 201);
        place.sql("a.db", RESTORE_CARTS);
        wait_until("the delete is applied", || read("out").contains("\"deleted\":1"));
        drop(running);
        let out = read("out");
        let lines = out.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
        let of_carts = lines.filter(|line| line["table"] == "carts" && line["a"] == "a.db");
        let types: Vec<Json> = of_carts.map(|line| line["type"].clone()).collect();
        assert_eq!(types, ["paused", "resumed"]);
        assert_eq!(read("err").matches("carts is paused: 2 of 5 rows").count(), 1);
    }
}

/// Syncs this many sales, and returns options under which each round walks over ten of them.
fn many_sales(rows: usize, filters: &[&str]) -> (Place, SyncOptions) {
    let place = Place::with(&format!(
        "{SHOP}; WITH RECURSIVE n(i) AS (SELECT 201 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
         INSERT INTO sales SELECT i, i FROM n"
    ));
    let mut options = SyncOptions { walk_least: 10, ..following() };
    options.selection.versions = vec![("sales".into(), "version".into())];
    options.selection.filters = filters.iter().map(|sql| ("sales".into(), (*sql).into())).collect();
    round(&place, &options);
    (place, options)
}

/// Under `--where`, ordinary rounds do not count a table of this size.
#[test]
fn the_walk_does_not_pass_a_mass_delete_in_small_steps() {
    let (place, options) = many_sales(60_000, &["id <= 1000"]);
    place.sql("a.db", "DELETE FROM sales WHERE id < 1000 AND id % 2");
    assert_eq!(round(&place, &options), ["sales TOO_MANY_DELETES"]);
    assert_eq!(in_b(&place, "sales WHERE id <= 1000"), 1000);
}

#[test]
fn ordinary_deletes_do_not_add_up_to_a_pause_while_they_wait_for_the_walk() {
    let (place, options) = many_sales(15_000, &[]);
    for last in [2200, 3400, 4600] {
        place.sql("a.db", &format!("DELETE FROM sales WHERE id BETWEEN 1000 AND {last}"));
        assert!(round(&place, &options).is_empty());
    }
    place.assert_equal("SELECT count(*) FROM sales");
}

/// The recent rows are equal, because they have no value in that column.
#[test]
fn a_column_that_is_added_to_b_again_is_filled() {
    let (place, mut options) = many_sales(300, &[]);
    options.create = true;
    place.sql("a.db", "ALTER TABLE sales ADD note TEXT; UPDATE sales SET note = 'x' WHERE id = 99");
    round(&place, &options);
    place.sql("b.db", "ALTER TABLE sales DROP note");
    round(&place, &options);
    assert_eq!(in_b(&place, "sales WHERE note = 'x'"), 1);
}

#[test]
fn a_wider_key_does_not_leave_two_versions_of_a_row() {
    let (place, options) = many_sales(11_000, &[]);
    place.sql("a.db", "ALTER TABLE sales ADD shop INT NOT NULL DEFAULT 1");
    place.sql(
        "b.db",
        "DROP TABLE sales; CREATE TABLE sales (id, version, shop, own, PRIMARY KEY (shop, id))",
    );
    round(&place, &options);
    place.sql("a.db", "UPDATE sales SET shop = 2, version = 20000 WHERE id = 5000");
    assert_eq!(round(&place, &options), ["sales KEYS_DIFFER"]);
    assert_eq!(in_b(&place, "sales WHERE id = 5000"), 1);
}

#[test]
fn a_round_survives_a_migration_of_several_steps() {
    let place =
        Place::with(&format!("{SHOP}; CREATE TABLE wide (id INTEGER PRIMARY KEY, x, y, z)"));
    place.sql("a.db", "INSERT INTO wide VALUES (1, 1, 1, 1)");
    let mut columns = vec!["x", "y", "z"];
    round_with(&place, &following(), |event| {
        if matches!(event, Event::Estimate { .. })
            && let Some(column) = columns.pop()
        {
            place.sql("a.db", &format!("ALTER TABLE wide DROP {column}"));
        }
    });
    assert_eq!((columns.len(), in_b(&place, "wide")), (0, 1));
}
