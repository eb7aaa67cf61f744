//! Schema steps that meet other writers' rows: drops, renames and rebuilds.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use syncline_base::change::RequestId;
use syncline_engine::RequestOptions;

use crate::support::brokers::finish;
use crate::support::writers::{A, B, C, Writers};
use crate::support::{scenario_size, wait_until};

const PEOPLE: &str = "BEGIN; DROP TABLE IF EXISTS pets; DROP TABLE IF EXISTS people; DROP TABLE IF EXISTS folk;
    CREATE TABLE people (id INTEGER PRIMARY KEY, mail, age); INSERT INTO people VALUES (1, 'm', 30), (2, 'n', 40);
    CREATE TABLE pets (id INTEGER PRIMARY KEY, owner REFERENCES people); INSERT INTO pets VALUES (1, 1); COMMIT";
const COPY_AND_DROP: &str = "BEGIN; ALTER TABLE people ADD email; UPDATE people SET email = mail; ALTER TABLE people DROP mail; COMMIT";
const ALL: &str = "SELECT * FROM people";

/// As ORMs alter a table.
fn rebuild(select: &str) -> String {
    format!(
        "PRAGMA foreign_keys = OFF; BEGIN; CREATE TABLE new_people (id INTEGER PRIMARY KEY, mail NOT NULL, age);
        INSERT INTO new_people SELECT {select} FROM people; DROP TABLE people; ALTER TABLE new_people RENAME TO people; COMMIT"
    )
}

/// The same steps without a transaction.
fn as_prisma(rebuild: &str) -> String {
    rebuild.replace("BEGIN;", "").replace("; COMMIT", "")
}

fn begin_case(writers: &Writers) {
    writers.reset();
    writers[A].sql(PEOPLE);
    writers.wait_merged();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn old_and_concurrent_rows_get_the_default_of_an_added_column() {
    let writers = Writers::start();
    let insert = "INSERT INTO typed (id) VALUES (2)";
    for (column, expected) in
        [("ANY DEFAULT '7'", "'7', '7'"), ("TEXT DEFAULT new", "'new', 'new'")]
    {
        for late in [A, B] {
            writers[A].sql(
                "BEGIN; DROP TABLE IF EXISTS typed; CREATE TABLE typed (id INTEGER PRIMARY KEY) STRICT;
                INSERT INTO typed VALUES (1); COMMIT",
            );
            writers.wait_merged();
            writers.race(late, &[(A, &format!("ALTER TABLE typed ADD x {column}")), (B, insert)]);
            assert_eq!(writers.text(C, "SELECT quote(x) FROM typed"), expected);
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_step_destroys_only_what_its_writer_saw() {
    let writers = Writers::start();
    let steps = [COPY_AND_DROP, "BEGIN; DROP TABLE pets; DROP TABLE people; COMMIT"];
    for step in steps {
        begin_case(&writers);
        writers.race(A, &[(A, step), (B, "UPDATE people SET mail = 'new' WHERE id = 1")]);
        assert_eq!(writers.text(C, "SELECT mail FROM people"), "new, n", "{step}");
        assert_eq!(writers[C].status().held, 1);
    }

    // What was written for the held step's column is held with it.
    begin_case(&writers);
    let later =
        format!("{COPY_AND_DROP}; UPDATE people SET email = 'e'; UPDATE people SET age = 1");
    writers.race(A, &[(A, &later), (B, "INSERT INTO people VALUES (3, 'o', 50)")]);
    let held = writers[C].held_list().unwrap();
    assert_eq!(held.len(), 3);
    assert!(finish(writers[C].held_replay(held[0].id)).unwrap_err().contains("it is a migration"));
    assert_eq!(writers.reloads(), 0);
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_write_that_comes_after_a_step_applies_only_where_its_names_mean_the_same() {
    let writers = Writers::start();
    let anew = "ALTER TABLE people DROP mail; ALTER TABLE people ADD mail";
    let recreate = "BEGIN; DROP TABLE pets; DROP TABLE people; CREATE TABLE people (id INTEGER PRIMARY KEY, mail, age); COMMIT";
    let copy_back = "PRAGMA foreign_keys = OFF; BEGIN; CREATE TABLE copy AS SELECT * FROM people; DROP TABLE people;
        CREATE TABLE people (id INTEGER PRIMARY KEY, mail, age); INSERT INTO people SELECT * FROM copy; DROP TABLE copy; COMMIT";
    let set_mail = "UPDATE people SET mail = 'x' WHERE id = 2";
    let set_age = "UPDATE people SET age = 41 WHERE id = 2";
    let insert = "INSERT INTO people VALUES (3, 'o', 50)";
    let adopt = "INSERT INTO pets VALUES (2, 2)";
    let pets = "SELECT count(*) FROM pets";
    #[rustfmt::skip]
    let cases = [
        (COPY_AND_DROP.into(), set_mail, ALL, "1 30 m, 2 40 n", 1),
        (COPY_AND_DROP.into(), set_age, ALL, "1 30 m, 2 41 n", 0),
        (anew.into(), set_mail, ALL, "1 30 Null, 2 40 Null", 1),
        (recreate.into(), insert, ALL, "", 1),
        ("ALTER TABLE people RENAME mail TO email".into(), set_mail, "SELECT email FROM people", "m, n", 1),
        ("ALTER TABLE people RENAME mail TO email".into(), set_age, ALL, "1 m 30, 2 n 41", 0),
        ("ALTER TABLE people RENAME TO folk".into(), insert, "SELECT id FROM folk", "1, 2", 1),
        ("REPLACE INTO people VALUES (2, 'other', 1); ALTER TABLE people RENAME TO folk".into(), adopt, pets, "1", 1),
        (rebuild("*"), set_mail, ALL, "1 m 30, 2 x 40", 0),
        (rebuild("*"), insert, ALL, "1 m 30, 2 n 40, 3 o 50", 0),
        (rebuild("*"), adopt, pets, "2", 0),
        (as_prisma(&rebuild("*")), insert, ALL, "1 m 30, 2 n 40, 3 o 50", 0),
        (copy_back.into(), set_mail, ALL, "1 m 30, 2 x 40", 0),
        (rebuild("id, mail, age * 12"), insert, ALL, "1 m 360, 2 n 480", 1),
        (rebuild("3 - id, mail, age"), adopt, pets, "1", 1),
        (rebuild("id * id, mail, age"), "DELETE FROM people WHERE id = 2", ALL, "1 m 30, 4 n 40", 1),
    ];
    for (step, write, query, rows, held) in cases {
        let step: String = step;
        begin_case(&writers);
        writers.race(B, &[(A, &step), (B, write)]);
        assert_eq!(writers.text(C, query), rows, "{step}; {write}");
        assert_eq!(writers[C].status().held, held, "{step}; {write}");
    }
    writers.wait_equal();
    assert_eq!(writers.reloads(), 0);
}

#[test]
fn a_rename_needs_the_stream_and_a_rebuild_keeps_the_foreign_keys() {
    let writers = Writers::start();
    begin_case(&writers);
    assert!(writers.refusal(A, &rebuild("id + 2, mail, age")).contains("FOREIGN KEY"));
    assert!(writers.refusal(A, &as_prisma(&rebuild("id + 2, mail, age"))).contains("FOREIGN KEY"));

    // Statement by statement, the rows are checked when their parent is back.
    writers[A].sql("CREATE TABLE new_people (id INTEGER PRIMARY KEY, mail, age); INSERT INTO new_people SELECT id + 2, mail, age FROM people");
    writers[A].sql("PRAGMA foreign_keys = OFF; DROP TABLE people");
    assert!(writers.refusal(A, "ALTER TABLE new_people RENAME TO people").contains("FOREIGN KEY"));
    writers[A].sql("UPDATE new_people SET id = id - 2; ALTER TABLE new_people RENAME TO people");
    writers.wait_merged();

    writers.queue.lies().cut_off = vec!["a"];
    assert!(writers.refusal(A, "ALTER TABLE people RENAME TO folk").contains("STREAM_NEEDED"));
    assert!(writers.refusal(A, &as_prisma(&rebuild("*"))).contains("STREAM_NEEDED"));
    assert!(writers.text(A, "SELECT * FROM new_people").contains("no such table"));
    assert_eq!(writers.text(A, ALL), "1 m 30, 2 n 40");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_rebuild_of_a_busy_table_succeeds_at_the_second_try_and_loses_no_row() {
    let writers = Writers::start();
    begin_case(&writers);
    let is_over = AtomicBool::new(false);
    let options = RequestOptions::default();
    let inserted = std::thread::scope(|scope| {
        let inserting = scope.spawn(|| {
            let mut inserted = 2;
            while !is_over.load(SeqCst) {
                match writers[B].try_sql("INSERT INTO people (mail) VALUES ('b')", &options) {
                    Ok(_) => inserted += 1,
                    Err(error) => assert_eq!(error.code(), "SQLITE_BUSY", "{error}"),
                }
            }
            inserted
        });
        // The first try may be lucky.
        let with_key = |sequence| {
            let request = Some(RequestId { client: "migrate".into(), sequence });
            writers[A].try_sql(&rebuild("*"), &RequestOptions { request, ..options.clone() })
        };
        let failed = (0..50).find(|key| with_key(*key).is_err_and(|it| it.code() == "WRITE_HELD"));
        let second = writers[A].try_sql(&as_prisma(&rebuild("*")), &options);
        is_over.store(true, SeqCst);
        let repeated = with_key(failed.expect("no try met an insert"));
        assert_eq!(repeated.unwrap_err().code(), "WRITE_HELD");
        second.unwrap();
        inserting.join().unwrap()
    });
    writers.wait_merged();
    writers[B].sql("INSERT INTO people (mail) VALUES ('after the pause')");
    writers.wait_equal();
    assert_eq!(writers.text(C, "SELECT count(*) - 1 FROM people"), inserted.to_string());
    assert_eq!((writers[C].status().held, writers.reloads()), (1, 0));
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_table_larger_than_a_transaction_is_altered_and_dropped() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE files (id INTEGER PRIMARY KEY, body, spare)");
    // Only the full size goes past 64 MiB; less already fills several chunks.
    let rows = scenario_size(4, 10, 10);
    for _ in 0..7 {
        writers[A].sql(&format!(
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
            INSERT INTO files (body) SELECT zeroblob({}) FROM n",
            scenario_size(100_000, 1_000_000, 1_000_000)
        ));
    }
    writers[A].sql("ALTER TABLE files ADD checked_at; ALTER TABLE files ADD default_language");
    writers.wait_confirmed(A);
    let count = "SELECT count(*) FROM files";
    wait_until("it has arrived", || {
        writers.text(B, "SELECT count(default_language) FROM files") == "0"
    });

    // The drop is undone, and all rows come back.
    writers.queue.lies().cut_off = vec!["a"];
    writers[A].sql("DROP TABLE files");
    writers[B].sql("INSERT INTO files (body) VALUES ('unseen')");
    writers.wait_confirmed(B);
    writers.queue.lies().cut_off.clear();
    writers.wait_confirmed(A);
    assert_eq!(writers.text(A, count), (7 * rows + 1).to_string());

    writers[A].sql("DROP TABLE files");
    writers.wait_equal();
    assert!(writers.text(C, count).contains("no such table"));
    assert_eq!(writers.text(A, "SELECT count(*) FROM syncline_undo"), "0");
    assert_eq!(writers.reloads(), 0);
}
