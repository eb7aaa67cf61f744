//! Writes that SQL would accept in any order, and that would still leave rows which no client wrote.

use std::sync::atomic::Ordering::SeqCst;

use syncline_engine::{Confirmation, RequestOptions};

use crate::support::brokers::finish;
use crate::support::wait_until;
use crate::support::writers::{A, B, C, Writers};

const SCHEMA: &str = "BEGIN;
    CREATE TABLE users (name TEXT PRIMARY KEY, mail TEXT UNIQUE, password);
    CREATE TABLE cards (id INTEGER PRIMARY KEY, owner REFERENCES users, mail REFERENCES users (mail));
    CREATE TABLE tags (name TEXT COLLATE NOCASE PRIMARY KEY, n);
    CREATE TABLE labels (post NOT NULL, tag NOT NULL); CREATE UNIQUE INDEX once ON labels (post, tag);
    CREATE TABLE addresses (id INTEGER PRIMARY KEY, city, country, note);
    CREATE TABLE lines (id INTEGER PRIMARY KEY, page);
    CREATE TRIGGER moves AFTER UPDATE OF page ON lines BEGIN
        UPDATE hits SET n = n - 1 WHERE page = old.page; UPDATE hits SET n = n + 1 WHERE page = new.page; END;
    CREATE TRIGGER warns AFTER UPDATE ON customers WHEN new.stock < 3 BEGIN INSERT INTO addresses (note) VALUES ('low'); END;
    COMMIT";
const START: &str = "BEGIN; DELETE FROM cards; DELETE FROM users; DELETE FROM tags; DELETE FROM labels;
    DELETE FROM addresses; DELETE FROM lines;
    INSERT INTO users VALUES ('ann', 'a@', 'old'); INSERT INTO addresses VALUES (1, 'Berlin', 'DE', '');
    INSERT INTO hits VALUES ('x', 1), ('y', 0), ('z', 0); INSERT INTO lines VALUES (1, 'x'); COMMIT";

const USERS: &str = "SELECT name, password, (SELECT count(*) FROM cards) FROM users ORDER BY 1";
const HITS: &str = "SELECT * FROM hits";

/// What comes first in the stream; what another writer does meanwhile; a query, its rows, and how much is held.
type Case = (&'static str, &'static str, &'static str, &'static str, u64);

#[rustfmt::skip]
const WHOLE_OR_HELD: [Case; 11] = [
    ("DELETE FROM hits WHERE page = 'y'", "BEGIN; UPDATE hits SET n = n - 1 WHERE page = 'x'; UPDATE hits SET n = n + 1 WHERE page = 'y'; COMMIT", HITS, "x 1, z 0", 1),
    ("UPDATE users SET password = 'new'", "DELETE FROM users", USERS, "ann new 0", 1),
    ("DELETE FROM users", "DELETE FROM users", USERS, "", 0),
    ("UPDATE users SET name = 'anna'", "DELETE FROM users", USERS, "anna old 0", 1),
    ("REPLACE INTO hits VALUES ('x', 2)", "REPLACE INTO hits VALUES ('x', 2)", HITS, "x 2, y 0, z 0", 1),
    ("UPDATE lines SET page = 'y'", "UPDATE lines SET page = 'z'", HITS, "x 0, y 1, z 0", 1),
    // The table has a trigger, but it does not fire.
    ("UPDATE customers SET stock = stock - 1", "UPDATE customers SET stock = stock - 2", "SELECT stock FROM customers", "7, 7", 0),
    ("INSERT INTO labels VALUES (1, 2)", "INSERT OR IGNORE INTO labels VALUES (1, 2), (1, 3); DELETE FROM labels WHERE tag = 2", "SELECT * FROM labels", "1 3", 0),
    ("INSERT INTO labels VALUES (1, 2)", "INSERT INTO labels VALUES (1, 2), (1, 3)", "SELECT * FROM labels", "1 2", 1),
    ("INSERT INTO labels VALUES (1, 2)", "BEGIN; INSERT INTO labels VALUES (1, 2) ON CONFLICT DO NOTHING; UPDATE hits SET n = n + 1; COMMIT", HITS, "x 1, y 0, z 0", 1),
    ("INSERT INTO tags VALUES ('red', 1)", "INSERT INTO tags VALUES ('Red', 1); UPDATE tags SET n = n + 1", "SELECT * FROM tags", "red 3", 0),
];

#[rustfmt::skip]
const ONLY_THE_ROW_SEEN: [Case; 6] = [
    ("REPLACE INTO users VALUES ('ann', 'a@', 'old')", "UPDATE users SET password = 'new'", USERS, "ann old 0", 1),
    ("REPLACE INTO users VALUES ('ann', 'a@', 'old')", "DELETE FROM users", USERS, "ann old 0", 1),
    ("REPLACE INTO users VALUES ('ann', 'b@', 'new')", "INSERT INTO cards (owner) VALUES ('ann')", USERS, "ann new 0", 1),
    ("INSERT INTO cards (owner) VALUES ('ann')", "REPLACE INTO users VALUES ('ann', 'b@', 'new')", USERS, "ann old 1", 1),
    ("UPDATE users SET mail = NULL; INSERT INTO users VALUES ('bob', 'a@', 'new')", "INSERT INTO cards (mail) VALUES ('a@')", USERS, "ann old 0, bob new 0", 1),
    ("UPDATE users SET password = 'new'", "INSERT INTO cards (owner, mail) VALUES ('ann', 'a@')", USERS, "ann new 1", 0),
];

#[rustfmt::skip]
const BUILDS_ON_HELD: [Case; 3] = [
    ("INSERT INTO users VALUES ('sam', NULL, 'first')", "INSERT INTO users (name) VALUES ('sam'); UPDATE users SET password = 'second' WHERE name = 'sam'; INSERT INTO cards (owner) VALUES ('sam')", USERS, "ann old 0, sam first 0", 3),
    // Only rule 3 can tell: the row that the update meets is one that its writer had seen.
    ("INSERT INTO users VALUES ('bob', 'b@', '')", "REPLACE INTO users VALUES ('ann', 'b@', 'old'); UPDATE users SET password = 'new'", USERS, "ann old 0, bob  0", 2),
    // A row that the held transaction only updated does not count.
    ("INSERT INTO labels VALUES (1, 2)", "BEGIN; INSERT INTO labels VALUES (1, 2); UPDATE hits SET n = n + 1; COMMIT; UPDATE hits SET n = n + 2", HITS, "x 3, y 2, z 2", 1),
];

#[rustfmt::skip]
const TOGETHER: [Case; 2] = [
    ("UPDATE addresses SET city = 'Paris', country = 'FR', note = 'moved'", "UPDATE addresses SET city = 'Bonn'", "SELECT * FROM addresses", "1 Bonn DE moved", 0),
    ("UPDATE addresses SET city = 'Paris', country = 'FR'", "UPDATE addresses SET note = 'call'", "SELECT * FROM addresses", "1 Paris FR call", 0),
];

fn start() -> Writers {
    let writers = Writers::start_with(|rules| {
        rules.columns.insert("tags.n".into(), "sum".into());
        rules.together.push("Addresses.city, Country".into());
    });
    writers[A].sql(SCHEMA);
    writers
}

fn check(cases: &[Case]) {
    let writers = start();
    for (first, second, query, rows, held) in cases {
        writers.reset();
        writers[A].sql(START);
        writers.wait_merged();
        writers.race(B, &[(A, first), (B, second)]);
        assert_eq!(writers.text(C, query), *rows, "{second}");
        assert_eq!(writers[C].status().held, *held, "{second}");
    }
    writers.wait_equal();
    assert_eq!(writers.reloads(), 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transaction_applies_whole_or_is_held() {
    check(&WHOLE_OR_HELD);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_write_reaches_only_the_row_that_its_writer_saw() {
    check(&ONLY_THE_ROW_SEEN);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn what_builds_on_a_held_transaction_is_held() {
    check(&BUILDS_ON_HELD);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn columns_that_belong_together_win_or_lose_as_one() {
    check(&TOGETHER);
}

#[test]
fn a_held_delete_is_replayed_on_the_row_as_it_is_now() {
    let writers = Writers::start();
    let delete = "DELETE FROM customers WHERE id = 2";
    writers.race(B, &[(A, "UPDATE customers SET name = 'new'"), (B, delete)]);
    let held = writers[C].held_list().unwrap().remove(0);
    assert!(held.reason.contains("changes that its writer had not seen"), "{}", held.reason);
    finish(writers[C].held_replay(held.id)).unwrap();
    writers.wait_merged();
    assert_eq!(writers.text(A, "SELECT id, name FROM customers"), "1 new");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn one_write_under_a_clock_a_year_ahead_moves_no_stamps() {
    let mut writers = Writers::start();
    // A writer that starts while the stream is away cannot compare its clock.
    writers.queue.lies().cut_off = vec!["c"];
    writers.all[C].restart();
    writers.clocks[C].0.store(365 * 86_400, SeqCst);
    let ahead = writers[C].sql("UPDATE customers SET name = 'ahead'").unwrap();
    writers.clocks[C].0.store(0, SeqCst);
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert_eq!(writers[C].confirmation(ahead).unwrap(), Some(Confirmation::Confirmed));

    // With stamps in the future, the writer with more writes would win.
    let earlier = "UPDATE customers SET name = random();".repeat(30);
    for (busy, late) in [(A, B), (C, A)] {
        let later = format!("UPDATE customers SET name = 'later {late}'");
        writers.race(late, &[(busy, &earlier), (late, &later)]);
        assert_eq!(writers.text(B, "SELECT DISTINCT name FROM customers"), format!("later {late}"));
    }
    wait_until("the outbox is empty", || {
        writers.text(C, "SELECT count(*) FROM syncline_outbox") == "0"
    });
    assert_eq!(writers.status(A).problem, None);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_note_on_a_row_survives_a_restart_before_it_is_published() {
    let mut writers = start();
    writers.wait_merged();
    writers.queue.lies().cut_off = vec!["b"];
    let insert = "INSERT OR IGNORE INTO labels VALUES (1, 2)";
    writers[A].try_sql(insert, &RequestOptions::default()).unwrap();
    writers.wait_confirmed(A);
    writers[B].sql(insert);
    writers.all[B].restart();
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert_eq!(writers[A].status().held, 0);
}
