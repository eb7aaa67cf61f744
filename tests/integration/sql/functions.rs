//! Functions in a schema work at every copy.

use std::collections::BTreeSet;

use syncline_engine::Database;

use super::answer;
use crate::support::engine::{ok, options, rows, run};
use crate::support::peers::{Site, equal};
use crate::support::writers::{A, B, Writers};

const TABLE: &str = r"CREATE TABLE people (id TEXT PRIMARY KEY NOT NULL DEFAULT (uuid7()),
    mail TEXT CHECK (mail REGEXP '^\w+@'), age, decade AS (floor(age / 10.0)) STORED)";
const INDEX: &str = "CREATE UNIQUE INDEX by_mail ON people (sha256(mail))";

#[test]
fn followers_apply_load_and_take_over_a_schema_with_functions() {
    let site = Site::new();
    let mut leader = site.leader("");
    let streaming = site.follower("b", &leader, "");
    leader.wait_counted(1);
    for sql in [TABLE, INDEX, "CREATE VIRTUAL TABLE areas USING geopoly(name)"] {
        leader.sql(sql);
    }
    leader.sql(
        "INSERT INTO people (mail, age) SELECT value || '@x', value FROM generate_series(1, 50)",
    );
    leader.sql("INSERT INTO areas (_shape, name) VALUES (geopoly_regular(0, 0, 1, 6), 'hexagon')");
    leader.sql("ALTER TABLE people ADD COLUMN spare");
    leader.sql("ALTER TABLE people DROP COLUMN spare");
    leader.sql("VACUUM");
    let loading = site.follower("c", &leader, "");
    leader.wait_counted(2);
    equal(&[&leader, &streaming, &loading]);

    let all = "SELECT id || decade FROM people ORDER BY mail";
    for copy in [&streaming, &loading] {
        assert_eq!(answer(copy, all), answer(&leader, all));
        assert_eq!(answer(copy, "PRAGMA integrity_check"), "ok");
        assert_eq!(
            answer(
                copy,
                "SELECT name FROM areas WHERE geopoly_overlap(_shape, geopoly_regular(1, 0, 1, 4))"
            ),
            "hexagon"
        );
    }
    leader.kill();
    streaming.promote(false).unwrap();
    for mail in ["no address", "7@x"] {
        let insert = format!("INSERT INTO people (mail) VALUES ('{mail}')");
        assert_eq!(streaming.send(&[&insert], "").code, "SQLITE_CONSTRAINT");
    }
}

#[test]
fn a_new_library_database_accepts_functions_in_its_schema() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    let mut session = database.session();
    ok(&mut session, &[TABLE, INDEX, "ALTER TABLE people ADD COLUMN root AS (sqrt(age))"]);
    ok(&mut session, &["INSERT INTO people (mail, age) VALUES ('a@x', 25)"]);
    let computed = "SELECT 1 FROM people WHERE length(id) = 36 AND decade = 2 AND root = 5";
    assert_eq!(rows(&mut session, computed).len(), 1);
    let unchecked = run(&mut session, &["INSERT INTO people (mail) VALUES ('no address')"]);
    assert!(unchecked[0].starts_with("SQLITE_CONSTRAINT"), "{unchecked:?}");
    drop(session);
    database.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn many_writers_merge_rows_under_such_a_schema() {
    let writers = Writers::start();
    writers.text(A, TABLE);
    writers.wait_merged();
    writers.race(
        B,
        &[
            (A, "INSERT INTO people (mail, age) VALUES ('a@x', 15)"),
            (B, "INSERT INTO people (mail, age) VALUES ('b@x', 25)"),
        ],
    );
    writers.text(A, "ANALYZE");
    writers.wait_equal();
    assert_eq!(
        writers.text(B, "SELECT mail, CAST(decade AS INTEGER) FROM people ORDER BY 1"),
        "a@x 1, b@x 2"
    );
}

#[test]
fn a_transaction_that_is_resumed_keeps_the_uuids_that_it_has_shown() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    let mut session = database.session();
    ok(&mut session, &["CREATE TABLE drawn (a, b, c)", "CREATE TABLE other (a)"]);
    ok(&mut session, &["BEGIN CONCURRENT"]);
    let shown =
        rows(&mut session, "INSERT INTO drawn VALUES (uuid(), uuid7(), rand()) RETURNING *");
    // The next millisecond would give another UUID of version 7.
    std::thread::sleep(std::time::Duration::from_millis(2));
    ok(&mut database.session(), &["INSERT INTO other VALUES (1)"]);
    ok(&mut session, &["COMMIT"]);
    assert_eq!(rows(&mut session, "SELECT * FROM drawn"), shown);
    drop(session);
    database.close();
}

#[test]
fn the_page_lists_every_function_that_is_added_to_sqlite() {
    let site = Site::new();
    let node = site.start("a", "");
    let page = include_str!("../../../docs/reference/sql.md");
    let words: BTreeSet<&str> = page.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    let is_sqlites = |name: &str| {
        plain
            .query_row("SELECT 1 FROM pragma_function_list WHERE name = ?", [name], |_| Ok(()))
            .is_ok()
    };
    let names = answer(&node, "SELECT DISTINCT name FROM pragma_function_list");
    let missing: Vec<&str> =
        names.split(", ").filter(|name| !is_sqlites(name) && !words.contains(name)).collect();
    assert_eq!(missing, [""; 0]);

    let examples = page.split("```sql\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    for line in examples.flat_map(str::lines) {
        let (sql, expected) = line.split_once("-- ").unwrap_or((line, ""));
        assert_eq!(answer(&node, sql), expected, "{sql}");
    }
}

#[test]
fn the_temporary_schema_is_empty_for_clients() {
    let site = Site::new();
    let node = site.start("a", "");
    assert_eq!(answer(&node, "SELECT count(*) FROM sqlite_temp_master"), "0");
}
