//! Rows that refer to each other, into engines that enforce it: they arrive together, in whatever order they come.
//! And rows that B refuses, of which there are many.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use rusqlite::Connection;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::{Event, SyncOptions, SyncReport, sync_once};

use crate::support::{mariadb, postgres};

/// A database on a server, and SQL on it.
struct Side {
    url: String,
    sql: Box<dyn Fn(&str) -> String>,
}

fn sides() -> Vec<Side> {
    let mut sides = Vec::new();
    if let Some(server) = postgres::Server::get() {
        let url = server.database();
        let name = url.rsplit('/').next().unwrap().to_owned();
        let sql = move |sql: &str| server.sql(&name, sql).trim().replace('|', "\t");
        sides.push(Side { url, sql: Box::new(sql) });
    }
    if let Some(server) = mariadb::Server::get() {
        let url = server.database();
        let name = mariadb::name_in(&url).to_owned();
        let sql = move |sql: &str| server.sql(&name, sql).trim().to_owned();
        sides.push(Side { url, sql: Box::new(sql) });
    }
    sides
}

fn file(dir: &Path, sql: &str) -> String {
    let path = dir.join("a.db").to_str().unwrap().to_owned();
    change(&path, sql);
    path
}

fn change(path: &str, sql: &str) {
    let db = Connection::open(path).unwrap();
    db.execute_batch("PRAGMA foreign_keys = OFF").unwrap();
    db.execute_batch(sql).unwrap();
}

fn sync(a: &str, b: &Side) -> SyncReport {
    let (mut from, mut to) = (open(a, Access::Read).unwrap(), open(&b.url, Access::Write).unwrap());
    let options = SyncOptions { create: true, yes: true, ..SyncOptions::default() };
    let stop = AtomicBool::new(false);
    let report =
        sync_once(&mut (from.as_mut(), to.as_mut()), &options, &stop, &mut |_: Event<'_>| {});
    report.unwrap_or_else(|e| panic!("{e:?}"))
}

#[track_caller]
fn assert_arrived(report: &SyncReport, b: &Side) {
    for table in &report.tables {
        assert!(table.held.is_empty(), "{}: {:?}", b.url, table.held.first());
        assert!(table.proved(), "{}: {} {:?}", b.url, table.table, table.totals);
    }
    assert!(report.done(), "{}", b.url);
}

/// A department has a head, who is an employee, who belongs to a department. Each row was refused because the other was
/// not there, and both were held for ever.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn tables_that_refer_to_each_other_arrive_and_go() {
    let (dir, sides) = (tempfile::tempdir().unwrap(), sides());
    let a = file(
        dir.path(),
        "CREATE TABLE department (id INTEGER PRIMARY KEY, head INTEGER REFERENCES employee (id), name TEXT);
         CREATE TABLE employee (id INTEGER PRIMARY KEY, department INTEGER NOT NULL REFERENCES department (id), \
            office INTEGER REFERENCES office (id));
         CREATE TABLE office (id INTEGER PRIMARY KEY, keeper INTEGER REFERENCES employee (id));
         WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
         INSERT INTO department SELECT i, 3001 - i, 'd' || i FROM n;
         INSERT INTO employee SELECT id, (id * 7) % 3000 + 1, 3001 - id FROM department;
         INSERT INTO office SELECT id, (id * 11) % 3000 + 1 FROM department;",
    );
    for b in &sides {
        let report = sync(&a, b);
        assert_arrived(&report, b);
        let inserted: u64 = report.tables.iter().map(|table| table.applied.inserted).sum();
        let updated: u64 = report.tables.iter().map(|table| table.applied.updated).sum();
        assert_eq!((inserted, updated), (9000, 0), "{}: a row is counted once", b.url);
        assert_eq!((b.sql)("SELECT count(*) FROM department WHERE head IS NULL"), "0");
    }
    // A new pair, one that changes its partners, and most of them go.
    change(
        &a,
        "INSERT INTO department VALUES (5000, 5000, 'new'); INSERT INTO employee VALUES (5000, 5000, NULL);
         UPDATE department SET head = 5000 WHERE id = 1;",
    );
    for b in &sides {
        assert_arrived(&sync(&a, b), b);
    }
    change(
        &a,
        "DELETE FROM office; DELETE FROM employee WHERE id < 2900; DELETE FROM department WHERE id < 2900;
         UPDATE department SET head = 5000; UPDATE employee SET department = 5000, office = NULL",
    );
    for b in &sides {
        assert_arrived(&sync(&a, b), b);
        assert_eq!((b.sql)("SELECT count(*) FROM employee"), "102");
    }
}

/// Comments that answer one another, with random keys: rows were looked for one by one whose parents came later. 2,000
/// took half a minute, and 20,000 ended with an error.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_table_that_refers_to_itself_takes_no_longer() {
    let (dir, sides) = (tempfile::tempdir().unwrap(), sides());
    let a = file(
        dir.path(),
        "CREATE TABLE comments (id TEXT PRIMARY KEY, answers TEXT REFERENCES comments (id));
         CREATE TABLE plain (id TEXT PRIMARY KEY, answers TEXT);
         CREATE TEMP TABLE keys (n INTEGER PRIMARY KEY, id TEXT);
         WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20000)
         INSERT INTO keys SELECT i, hex(randomblob(16)) FROM n;
         INSERT INTO plain SELECT k.id, p.id FROM keys k LEFT JOIN keys p ON p.n = k.n - 1 - k.n % 7;
         INSERT INTO comments SELECT * FROM plain;",
    );
    for b in &sides {
        let began = Instant::now();
        assert_arrived(&sync(&a, b), b);
        assert!(began.elapsed() < Duration::from_secs(60), "{}: {:?}", b.url, began.elapsed());
        assert_eq!(
            (b.sql)("SELECT count(*) FROM comments WHERE answers IS NOT NULL"),
            (b.sql)("SELECT count(*) FROM plain WHERE answers IS NOT NULL")
        );
    }
    change(&a, "DELETE FROM comments WHERE rowid % 20 = 0; UPDATE comments SET answers = NULL");
    for b in &sides {
        assert_arrived(&sync(&a, b), b);
    }
}

/// A column that takes no NULL, where the first row refers to itself; and rows that go around in a circle.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn references_that_are_never_null_arrive() {
    let (dir, sides) = (tempfile::tempdir().unwrap(), sides());
    let a = file(
        dir.path(),
        "CREATE TABLE folder (id INTEGER PRIMARY KEY, above INTEGER NOT NULL REFERENCES folder (id));
         WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
         INSERT INTO folder SELECT i, min(i + 1, 3000) FROM n;
         CREATE TABLE ring (id INTEGER PRIMARY KEY, next INTEGER REFERENCES ring (id));
         INSERT INTO ring SELECT id, id % 3000 + 1 FROM folder;",
    );
    for b in &sides {
        assert_arrived(&sync(&a, b), b);
    }
}

/// What refers to a row that A does not have is held, with all that depends on it; nothing of it stays in B without its
/// reference. The others arrive.
#[test]
fn orphans_are_held_and_not_altered() {
    let (dir, sides) = (tempfile::tempdir().unwrap(), sides());
    let a = file(
        dir.path(),
        "CREATE TABLE t (id INTEGER PRIMARY KEY, up INTEGER REFERENCES t (id));
         INSERT INTO t VALUES (1, 9), (2, 77), (3, 2), (4, 3), (5, 1), (9, NULL);",
    );
    for b in &sides {
        for _ in 0..2 {
            let report = sync(&a, b);
            let held: Vec<&str> = report.tables[0].held.iter().map(|held| &*held.shown).collect();
            assert_eq!(held, ["2", "3", "4"], "{}", b.url);
            assert_eq!((b.sql)("SELECT id, up FROM t WHERE id IN (2, 3, 4)"), "", "{}", b.url);
            assert_eq!((b.sql)("SELECT count(*) FROM t"), "3");
        }
    }
    change(&a, "INSERT INTO t VALUES (77, NULL)");
    for b in &sides {
        assert_arrived(&sync(&a, b), b);
    }
}

/// A long chain hangs on one missing row. A pass over all rows for each link would take minutes.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_long_chain_of_orphans_is_held_at_once() {
    let (dir, sides) = (tempfile::tempdir().unwrap(), sides());
    let a = file(
        dir.path(),
        "CREATE TABLE t (id INTEGER PRIMARY KEY, up INTEGER REFERENCES t (id));
         WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
         INSERT INTO t SELECT i, i + 1 FROM n;
         INSERT INTO t VALUES (5000, NULL);",
    );
    for b in &sides {
        let began = Instant::now();
        assert_eq!(sync(&a, b).tables[0].held.len(), 3_000, "{}", b.url);
        // One pass for each link of the chain would take hours.
        assert!(began.elapsed() < Duration::from_secs(300), "{}: {:?}", b.url, began.elapsed());
        assert_eq!((b.sql)("SELECT id FROM t"), "5000", "{}", b.url);
    }
}

/// 12,000 rows were refused for one reason, and each was tried: two minutes passed before anything was said.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn rows_that_are_refused_alike_are_not_tried_one_by_one() {
    let (dir, sides) = (tempfile::tempdir().unwrap(), sides());
    let a = file(
        dir.path(),
        "CREATE TABLE price (id INTEGER PRIMARY KEY, cents INTEGER);
         WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 12000)
         INSERT INTO price SELECT i, -i FROM n;
         CREATE TABLE other (id INTEGER PRIMARY KEY); INSERT INTO other VALUES (1);",
    );
    for b in &sides {
        (b.sql)("CREATE TABLE price (id integer PRIMARY KEY, cents integer, CHECK (cents > 0))");
        let report = sync(&a, b);
        let of = |name: &str| report.tables.iter().find(|table| table.table == name).unwrap();
        let price = of("price");
        assert_eq!(price.held.len() as u64 + price.put_aside, 12_000, "{}", b.url);
        assert!(price.held.len() < 1_000 && !price.why_put_aside.is_empty(), "{}", b.url);
        assert!(of("other").proved() && !report.done(), "{}: the other table arrives", b.url);
    }
    change(&a, "UPDATE price SET cents = id");
    for b in &sides {
        assert_arrived(&sync(&a, b), b);
    }
}
