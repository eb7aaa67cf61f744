//! Nothing is called equal that was not compared; and what is only read can be written meanwhile.

use std::process::Stdio;
use std::time::Duration;

use rusqlite::Connection;
use serde_json::json;

use crate::support::files::{Place, Running, TABLE};
use crate::support::wait_until;

/// The last line before the one that says how long it took.
fn verdict(out: &str) -> &str {
    out.lines().rev().nth(1).unwrap_or_default()
}

#[test]
fn the_note_on_a_table_without_a_key_ends_its_line() {
    let place = Place::with("CREATE TABLE t (v)");
    place.sql("a.db", "INSERT INTO t VALUES (1)");
    let out = place.run(&["diff", "a.db", "b.db"]).exits(1).out();
    assert!(out.contains("rows are compared as a whole\n"), "{out}");
}

/// Sides with few keys in common share no chunk boundary, so the comparison cuts their range by other means.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_few_rows_are_compared_with_very_many() {
    let place = Place::with("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    for (few, many) in [("a.db", "b.db"), ("b.db", "a.db")] {
        place.sql(
            few,
            "DELETE FROM t; INSERT INTO t VALUES (-1, 0), (7, 0), (70000, 1), (200000, 0)",
        );
        place.sql(
            many,
            "DELETE FROM t; WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 150000) \
             INSERT INTO t SELECT i, 0 FROM n",
        );
        let lines = place.sync(&["--yes", "--json"]).exits(0).lines();
        let table = lines.iter().find(|line| line["type"] == "table").unwrap();
        let expected = if few == "a.db" { [2, 1, 149_998] } else { [149_998, 1, 2] };
        assert_eq!(["inserted", "updated", "deleted"].map(|count| table[count].clone()), expected);
    }
}

/// A full-text table may hold the only copy of its text. It was passed over: files that differ there were "equal", and a
/// copy without it was complete.
#[test]
fn virtual_tables_are_named_and_not_equal() {
    let place = Place::with("CREATE TABLE t (id INTEGER PRIMARY KEY)");
    place.sql(
        "a.db",
        "CREATE VIRTUAL TABLE notes USING fts5(body); INSERT INTO notes VALUES ('the only copy')",
    );
    let out = place.run(&["diff", "a.db", "b.db"]).exits(1).out();
    assert!(out.contains("table notes: only in A"), "{out}");
    assert!(place.sync(&[]).exits(1).out().contains("notes: a virtual table in A"));
    place.sql(
        "b.db",
        "CREATE VIRTUAL TABLE notes USING fts5(title); INSERT INTO notes VALUES ('the only copy')",
    );
    for command in ["diff", "sync"] {
        let out = place.run(&[command, "a.db", "b.db"]).exits(1).out();
        assert!(out.contains("not compared: notes: a virtual table in both"), "{out}");
        assert!(verdict(&out).starts_with("not all was"), "{out}");
        let lines = place.run(&[command, "a.db", "b.db", "--json"]).exits(1).lines();
        let summary = lines.last().unwrap();
        assert_eq!(
            (&summary["equal"], &summary["not_compared"]),
            (&json!(false), &json!(["notes"]))
        );
        place.run(&[command, "a.db", "b.db", "--exclude", "notes"]).exits(0);
        let named = place.run(&[command, "a.db", "b.db", "--tables", "notes"]).exits(2).err();
        assert!(named.contains("a virtual table in both"), "{named}");
    }
}

/// Views have no rows of their own, and columns that are computed none either: both are named, and are no difference.
#[test]
fn views_and_computed_columns_are_named() {
    let place = Place::with(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, twice INTEGER AS (id * 2)); CREATE VIEW v AS SELECT * FROM t",
    );
    for command in ["diff", "sync"] {
        let out = place.run(&[command, "a.db", "b.db"]).exits(0).out();
        assert!(out.contains("views are not compared: v"), "{out}");
        assert!(out.contains("t: computed columns are not compared: twice"), "{out}");
        place.run(&[command, "a.db", "b.db", "--tables", "v"]).exits(2);
    }
}

/// "equal: 0 tables": of a slip of the pen in the name of a schema, for instance.
#[test]
fn an_empty_selection_is_not_equal() {
    let place = Place::with(TABLE);
    for command in ["diff", "sync"] {
        let out = place.run(&[command, "a.db", "b.db", "--exclude", "t"]).exits(1).out();
        assert!(verdict(&out).starts_with("nothing was"), "{out}");
        let lines =
            place.run(&[command, "a.db", "b.db", "--exclude", "t", "--json"]).exits(1).lines();
        assert_eq!(lines.last().unwrap()["equal"], json!(false));
    }
}

/// A table that only B has was "equal" to `sync`, and so was a column: its next `diff` said the opposite.
#[test]
fn what_only_b_has_is_named() {
    let place = Place::with(TABLE);
    place.sql("a.db", "INSERT INTO t VALUES (1, 1, 'a')");
    place.sql("b.db", "CREATE TABLE more (x); ALTER TABLE t ADD COLUMN extra TEXT");
    let out = place.sync(&[]).exits(0).out();
    assert!(
        out.contains("which stay as they are: more") && out.contains("only B has extra"),
        "{out}"
    );
    assert!(verdict(&out).starts_with("A's rows are in B, which has more"), "{out}");
    for command in ["diff", "sync"] {
        let part = place.run(&[command, "a.db", "b.db", "--tables", "t", "--columns", "t.content"]);
        assert!(verdict(&part.exits(0).out()).starts_with("equal in the named columns only"));
    }
    let out = place.sync(&["--columns", "t.content"]).exits(0).out();
    assert!(verdict(&out).starts_with("A's rows are in B, which has more"), "{out}");
    let lines = place.sync(&["--json"]).exits(0).lines();
    let summary = lines.last().unwrap();
    assert_eq!((&summary["done"], &summary["equal"]), (&json!(true), &json!(false)));
    let out = place.run(&["diff", "a.db", "b.db"]).exits(1).out();
    assert_eq!(verdict(&out), "different: 0 rows, 1 table only in B, 1 column on one side only");
    let named = place.sync(&["--tables", "more"]).exits(2).err();
    assert!(named.contains("has no table more"), "{named}");
    let part = place.run(&["diff", "a.db", "b.db", "--tables", "t", "--columns", "t.content"]);
    assert!(verdict(&part.exits(0).out()).ends_with("of the columns that --columns names"));
}

/// A counter of each row, as optimistic locks have: new rows begin at 1, which was old news, and six runs said that what
/// is new had arrived.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_version_that_does_not_grow_is_noticed() {
    let place = Place::with(TABLE);
    let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 60000) \
                INSERT INTO t SELECT i, 1 + (i % 1000 = 0) * 40, 'row ' || i FROM n";
    place.sql("a.db", rows);
    place.versioned(&[]).exits(0);
    place.sql("a.db", "INSERT INTO t VALUES (7000000000, 1, 'a large id makes no large table')");
    let said = place.versioned(&[]).exits(0);
    assert!(
        said.err()
            .contains("does not increase across the whole table with every insert and update"),
        "{}",
        said.err()
    );
    assert!(verdict(&said.out()).starts_with("B equals A"), "{}", said.out());
    place.assert_equal("SELECT * FROM t");
    // From now on all is compared: an update that versions do not tell of arrives, too.
    place.sql("a.db", "UPDATE t SET version = 2, content = 'changed' WHERE id = 59999");
    place.versioned(&[]).exits(0);
    place.assert_equal("SELECT * FROM t");
}

/// Without a write-ahead log a reader keeps others from writing. A sync over a slow line held up the application for as
/// long as it took.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_source_can_be_written_while_it_is_read() {
    let place = Place::with(TABLE);
    place.sql(
        "a.db",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 30000) \
                       INSERT INTO t SELECT i, i, hex(randomblob(20)) FROM n",
    );
    let arguments = ["sync", "a.db", "b.db", "--limit-rate", "500KiB/s"];
    let mut command = place.command(&arguments);
    let command = command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut running = Running(command.spawn().unwrap());
    wait_until("it writes", || place.rows("b.db", "SELECT count(*) FROM t") != ["Integer(0)"]);
    let application = Connection::open(place.file("a.db")).unwrap();
    application.busy_timeout(Duration::ZERO).unwrap();
    application.execute_batch("INSERT INTO t VALUES (90000, 90000, 'meanwhile')").unwrap();
    assert!(running.0.try_wait().unwrap().is_none(), "it was over by then");
    assert!(running.0.wait().unwrap().success());
    assert_eq!(place.rows("b.db", "SELECT count(*) FROM t"), ["Integer(30000)"], "A as it was");
    place.sync(&[]).exits(0);
    place.assert_equal("SELECT * FROM t");
}

/// Thousands of lines about held rows buried the one reason for all of them.
#[test]
fn many_unique_conflicts_are_reported_briefly() {
    let place = Place::with(TABLE);
    let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200) \
                INSERT INTO t SELECT i, i, 'same' FROM n";
    place.sql("a.db", rows);
    place.sql("b.db", "CREATE UNIQUE INDEX u ON t (content)");
    let said = place.sync(&[]).exits(1);
    let all = said.err() + &said.out();
    let times = ["has refused 50 rows", "held: t", "179 more held rows"]
        .map(|text| all.matches(text).count());
    assert_eq!(times, [1, 20, 1], "{all}");
    let lines = place.sync(&["--json"]).exits(1).lines();
    assert_eq!(lines.iter().filter(|line| line["type"] == "held").count(), 199);
}
