//! What becomes of writes that meet.

use std::time::Duration;

use syncline_base::change::Value;
use syncline_engine::{Confirmation, RequestOptions, Resolution, Role, StepOutcome, VerifyMode};
use syncline_protocol::acknowledge::Level;

use crate::support::brokers::finish;
use crate::support::engine::{behind_its_back, program};
use crate::support::hosted::Hosted;
use crate::support::writers::{A, B, C, NAMES, Writers};
use crate::support::{Random, retry, sized, wait_until};

const CUSTOMERS: &str = "SELECT id, name, mail FROM customers";

/// `a` writes first, but comes second in the stream; then `b`. A query, its rows, and how much is held.
#[rustfmt::skip]
const CASES: [(&str, &str, &str, &str, u64); 12] = [
    ("UPDATE customers SET name = 'a', mail = 'z' WHERE id = 1", "UPDATE customers SET name = 'b' WHERE id = 1", CUSTOMERS, "1 b z, 2 two y", 0),
    ("UPDATE customers SET name = 'a'", "DELETE FROM customers WHERE id = 2", CUSTOMERS, "1 one x", 1),
    ("DELETE FROM customers WHERE id = 2", "REPLACE INTO customers (id, name, mail) VALUES (2, 'new', 'y')", CUSTOMERS, "1 one x, 2 new y", 1),
    ("DELETE FROM customers WHERE id = 1", "DELETE FROM customers WHERE id = 1", CUSTOMERS, "2 two y", 0),
    ("INSERT INTO customers (id, name, mail) VALUES (3, 'a', 'Z'), (5, 'a', 'w')", "INSERT INTO customers (id, name, mail) VALUES (4, 'b', 'z')", CUSTOMERS, "1 one x, 2 two y, 4 b z", 1),
    ("UPDATE customers SET mail = 'z' WHERE id = 1", "INSERT INTO customers (id, name, mail) VALUES (3, 'b', 'z')", CUSTOMERS, "1 one x, 2 two y, 3 b z", 1),
    ("BEGIN; UPDATE customers SET mail = NULL; UPDATE customers SET mail = iif(id = 1, 'y', 'x'); COMMIT", "UPDATE customers SET name = 'b'", CUSTOMERS, "1 b y, 2 b x", 0),
    ("DELETE FROM customers WHERE id = 2", "INSERT INTO orders VALUES (2, 2)", "SELECT * FROM orders", "1 1, 2 2", 1),
    ("INSERT INTO orders VALUES (2, 2)", "DELETE FROM customers WHERE id = 2", "SELECT * FROM orders", "1 1", 1),
    ("UPDATE customers SET stock = stock - 3, price = 4.5, cart = '{\"a\":1,\"n\":1}'", "UPDATE customers SET stock = stock - 3, price = 6, cart = '{\"n\":2}'", "SELECT DISTINCT stock, price, cart FROM customers", "4 Real(4.5) {\"a\":1,\"n\":2}", 0),
    ("UPDATE customers SET stock = stock - 6", "UPDATE customers SET stock = stock - 7", "SELECT stock FROM customers", "3, 3", 1),
    ("INSERT INTO hits VALUES ('/', 2)", "INSERT INTO hits VALUES ('/', 3)", "SELECT * FROM hits", "/ 5", 0),
];

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn each_conflict_ends_as_the_table_of_outcomes_says() {
    let writers = Writers::start();
    for (of_a, of_b, query, rows, held) in CASES {
        let receipts = writers.race(A, &[(A, of_a), (B, of_b)]);
        assert_eq!(
            (writers.text(C, query).as_str(), writers[C].status().held),
            (rows, held),
            "{of_a}"
        );
        let id = writers[C].held_list().unwrap().pop().map(|held| held.id);
        assert_eq!(
            writers[A].confirmation(receipts[0]).unwrap(),
            Some(id.map_or(Confirmation::Confirmed, Confirmation::Held))
        );
        writers.reset();
        // The reset has discarded what was held.
        assert_eq!(
            (
                writers[A].confirmation(receipts[0]).unwrap(),
                writers[A].level_reached(receipts[0]) == Some(Level::All)
            ),
            (Some(id.map_or(Confirmation::Confirmed, |_| Confirmation::Discarded)), id.is_none())
        );
    }
    writers.wait_equal();
    assert_eq!(writers.reloads(), 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_conflict_without_a_chosen_rule_is_listed_everywhere_and_is_no_finding() {
    let writers = Writers::start_with(|rules| _ = rules.columns.remove("customers.stock"));
    let sales = [3, 2].map(|n| format!("UPDATE customers SET stock = stock - {n} WHERE id = 1"));
    writers.race(A, &[(A, &sales[0]), (B, &sales[1])]);
    writers.wait_equal();
    let [conflict] = &writers[C].conflicts().unwrap()[..] else { panic!("one is listed") };
    let values: Vec<_> = conflict.versions.iter().map(|it| it.value.clone()).collect();
    assert_eq!(values, [8, 7].map(Value::Integer));
    for writer in [A, B, C] {
        assert_eq!(writers[writer].conflict(conflict.id).unwrap(), *conflict);
        let status = writers[writer].status();
        assert_eq!((status.conflicts, status.expiring_conflicts), (0, 1));
        assert!(status.health.findings.is_empty(), "{:?}", status.health);
    }
    finish(writers[C].resolve_conflict(conflict.id, Resolution::Value(Value::Integer(5)))).unwrap();
    writers.wait_merged();
    assert_eq!(writers.text(A, "SELECT stock FROM customers"), "5, 10");
    assert!(writers[A].conflicts().unwrap().is_empty());
}

#[test]
fn taking_a_writers_version_takes_its_whole_group_of_columns() {
    let writers = Writers::start_with(|rules| rules.together.push("customers.name,note".into()));
    let set = |it| format!("UPDATE customers SET name = '{it}', note = '{it}' WHERE id = 1");
    writers.race(A, &[(A, &set("a")), (B, &set("b"))]);
    writers.wait_equal();
    let conflict = writers[C].conflicts().unwrap().pop().unwrap();
    let loser = &conflict.versions[1].writer;
    finish(writers[C].resolve_conflict(conflict.id, Resolution::Take(loser.clone()))).unwrap();
    writers.wait_merged();
    assert_eq!(writers.text(A, "SELECT name || note FROM customers WHERE id = 1"), loser.repeat(2));
    assert!(writers[A].conflicts().unwrap().is_empty());
}

/// Resolving reported success without writing after a rename, and wrote into a new table of the old name.
#[test]
fn a_conflict_is_not_resolved_under_names_that_mean_something_else() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE items (id INTEGER PRIMARY KEY, n)");
    writers[A].sql("INSERT INTO items VALUES (1, 0)");
    writers.wait_merged();
    writers.race(A, &[(A, "UPDATE items SET n = 1"), (B, "UPDATE items SET n = 2")]);
    let id = writers[A].conflicts().unwrap()[0].id;
    let take =
        |writer: &str| finish(writers[A].resolve_conflict(id, Resolution::Take(writer.into())));
    for sql in [
        "ALTER TABLE items RENAME TO old_items",
        "CREATE TABLE items (id INTEGER PRIMARY KEY, n); INSERT INTO items VALUES (1, 7)",
    ] {
        writers[A].sql(sql);
        writers.wait_merged();
        assert!(take("a").unwrap_err().contains("CONFLICT_UNKNOWN"), "{sql}");
    }
    take("b").unwrap();
    assert!(writers[A].conflicts().unwrap().is_empty());
    assert_eq!(writers.text(A, "SELECT n FROM items"), "7");
}

#[test]
fn values_that_differ_only_after_a_nul_meet_under_nocase() {
    let writers = Writers::start();
    let inserts = ["610062", "610063"]
        .map(|hex| format!("INSERT INTO customers (mail) VALUES (CAST(x'{hex}' AS TEXT))"));
    writers.race(A, &[(A, &inserts[0]), (B, &inserts[1])]);
    assert_eq!(writers.text(A, "SELECT hex(mail) FROM customers WHERE id > 2"), "610063");
    assert_eq!(writers.reloads(), 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn what_lost_is_replayed_or_decided_at_any_writer() {
    let writers = Writers::start();
    let notes = ["a", "b"].map(|name| {
        format!("UPDATE customers SET note = '{name}'; INSERT INTO customers (mail) VALUES ('z')")
    });
    writers.race(A, &[(A, &notes[0]), (B, &notes[1])]);
    let (conflicts, held) =
        (writers[C].conflicts().unwrap(), writers[C].held_list().unwrap()[0].id);
    let [first, _] =
        [1, 2].map(|id| conflicts.iter().find(|it| it.key == [Value::Integer(id)]).unwrap());
    assert!(
        first
            .versions
            .iter()
            .map(|it| (it.writer.as_str(), it.value.clone()))
            .eq(["b", "a"].map(|it| (it, Value::Text(it.into()))))
    );
    finish(writers[C].resolve_conflict(first.id, Resolution::Take("a".into()))).unwrap();
    assert!(
        finish(writers[C].held_replay(held))
            .unwrap_err()
            .contains("UNIQUE constraint failed: customers.mail (REPLAY_CONFLICT)")
    );
    writers[C].sql("UPDATE customers SET note = 'seen' WHERE id = 2; UPDATE customers SET mail = 'w' WHERE mail = 'z'");
    finish(writers[C].held_replay(held)).unwrap();
    writers.wait_merged();
    assert_eq!(
        writers.text(A, "SELECT mail, note FROM customers ORDER BY 1"),
        "w Null, x a, y seen, z Null"
    );
    assert_eq!((writers.status(B).conflicts, writers[B].status().held), (0, 0));

    writers.race(
        A,
        &[
            (A, "UPDATE customers SET name = 'back' WHERE id = 2"),
            (B, "DELETE FROM customers WHERE id = 2"),
        ],
    );
    finish(writers[B].held_replay(writers[B].held_list().unwrap()[0].id)).unwrap();
    writers.wait_equal();
    assert_eq!(writers.text(A, "SELECT name FROM customers WHERE id = 2"), "back");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn acknowledge_all_waits_for_the_verdict() {
    let (writers, all) = (
        Writers::start(),
        RequestOptions { acknowledge: Some(Level::All), ..RequestOptions::default() },
    );
    writers.queue.lies().cut_off = vec!["a"];
    let insert = "INSERT INTO customers (mail) VALUES ('z')";
    let won = writers[B].try_sql(insert, &all).unwrap().unwrap();
    assert_eq!(
        (writers[B].level_reached(won), writers[A].receipt_state(won).unwrap_err().code()),
        (Some(Level::All), "RECEIPT_FOREIGN")
    );
    let soon = RequestOptions { timeout: Some(Duration::from_secs(1)), ..all.clone() };
    assert_eq!(
        writers[A].try_sql("INSERT INTO hits VALUES ('/', 1)", &soon).unwrap_err().code(),
        "OUTCOME_UNKNOWN"
    );
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| writers[A].try_sql(insert, &all));
        wait_until("both are unconfirmed", || writers.status(A).unconfirmed == 2);
        writers.queue.lies().cut_off.clear();
        assert_eq!(waiting.join().unwrap().unwrap_err().code(), "WRITE_HELD");
    });
}

#[test]
fn a_merge_fails_only_the_transactions_that_read_its_tables() {
    let (writers, options) = (Writers::start(), RequestOptions::default());
    writers[A].sql("CREATE VIEW pages AS SELECT * FROM hits");
    for (read, succeeds) in [("customers", true), ("HITS", false), ("pages", false)] {
        let mut session = writers[A].session();
        // Only what the client is told counts, and a sequence gives no rows.
        let reading = program(&["BEGIN", &format!("SELECT count(*) FROM {read}")]);
        finish(session.run(reading, &options)).unwrap();
        writers[B].sql("INSERT INTO hits VALUES (random(), 1)");
        writers.wait_merged();
        match finish(session.sequence("UPDATE customers SET stock = stock + 1; COMMIT", &options)) {
            Ok(outcome) => {
                assert!(succeeds && matches!(outcome.steps[1], StepOutcome::Done(_)), "{read}")
            }
            Err(error) => {
                assert!(!succeeds && error.contains("SQLITE_BUSY_SNAPSHOT"), "{read}: {error}")
            }
        }
    }
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_table_that_was_rewritten_a_hundred_times_leaves_no_state() {
    let writers = Writers::start();
    writers[A].sql("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200) INSERT INTO hits SELECT i, 0 FROM n");
    writers.wait_merged();
    for turn in 0..100 {
        writers[turn % 3].sql("UPDATE hits SET n = n + 1");
    }
    writers.wait_merged();
    assert_eq!(writers.text(B, "SELECT DISTINCT n FROM hits"), "100");
    let bytes = ["recent", "row", "outbox", "undo", "writer", "origin"]
        .map(|table| format!("(SELECT total(length(key) + length(value)) FROM syncline_{table})"));
    wait_until("the state is gone", || {
        (0..3).all(|writer| {
            writers.text(writer, &format!("SELECT {} < 400", bytes.join(" + "))) == "1"
        })
    });
}

const MORE_SCHEMA: &str = "
    CREATE TABLE seats (id INT NOT NULL, part TEXT NOT NULL, line NUMERIC, place, mail REFERENCES customers (mail) ON DELETE SET NULL,
        twice AS (2 * line), PRIMARY KEY (id, part), UNIQUE (line, place));
    CREATE TABLE tree (id INTEGER PRIMARY KEY, up REFERENCES tree DEFERRABLE INITIALLY DEFERRED, open) WITHOUT ROWID;
    CREATE UNIQUE INDEX one_open ON tree (up) WHERE open = 1;
    CREATE TRIGGER counts AFTER INSERT ON orders BEGIN INSERT INTO hits VALUES ('orders', 1) ON CONFLICT DO UPDATE SET n = n + 1; END";

/// Each `#` becomes a digit from 1 to 4.
const STATEMENTS: [&str; 20] = [
    "INSERT INTO customers (id, mail) VALUES (#, 'm#')",
    "REPLACE INTO customers (id, mail) VALUES (#, 'M#')",
    "UPDATE customers SET mail = 'm#', name = random() WHERE id = #",
    "UPDATE OR FAIL customers SET stock = stock + # - 3.0, price = #",
    "UPDATE customers SET note = #, cart = json_object('k#', #) WHERE id = #",
    "UPDATE customers SET id = # WHERE id = #",
    "DELETE FROM customers WHERE id = #",
    "INSERT INTO orders (customer) VALUES ('#')",
    "UPDATE orders SET customer = # WHERE customer = #",
    "INSERT INTO seats (id, part, line, place, mail) VALUES (#, 'p', #, # % 2, nullif('m#', 'm1'))",
    "UPDATE seats SET line = #.0 WHERE id = #",
    "UPDATE seats SET place = # % 2 WHERE id = #",
    "DELETE FROM seats WHERE id = #",
    "BEGIN; REPLACE INTO tree (id, up) VALUES (#, #); REPLACE INTO tree (id, up) VALUES (#, #); COMMIT",
    "UPDATE tree SET open = # % 2 WHERE id = #",
    "PRAGMA foreign_keys = OFF; DELETE FROM tree WHERE id = #",
    "ALTER TABLE seats ADD COLUMN c# DEFAULT #",
    "ALTER TABLE seats DROP COLUMN c#",
    "UPDATE seats SET c# = random()",
    "PRAGMA user_version = #",
];

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn random_sql_at_all_writers_ends_equal_without_healing() {
    check_random_sql(Random::fresh());
}

/// The seed fixes the statements but not their timing, and it failed in a round of `--long`.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_seed_that_once_failed_passes() {
    check_random_sql(Random::new(1_798_203_612_941_764_397));
}

/// A reload would hide a wrong merge, so there must be none.
fn check_random_sql(mut chance: Random) {
    let (writers, mut written) = (Writers::start(), 0);
    writers[A].sql(MORE_SCHEMA);
    let turns = sized(300, 1500, 30_000);
    for turn in 0..turns {
        if turn % 100 == 0 {
            writers.queue.lies().cut_off.clear();
            writers.wait_merged();
            writers.queue.lies().cut_off.extend(NAMES.get(chance.below(9)));
        }
        let template = STATEMENTS[chance.below(STATEMENTS.len())];
        let sql: String = template
            .chars()
            .map(|c| if c == '#' { (b'1' + chance.below(4) as u8).into() } else { c })
            .collect();
        written += usize::from(matches!(
            writers[chance.below(3)].try_sql(&sql, &RequestOptions::default()),
            Ok(Some(_))
        ));
    }
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert!(written > turns / 5 && writers.reloads() == 0, "{written} writes");
    // A small round may have no conflict.
    assert!(writers[A].status().held >= sized(0, 1, 1));
    assert!(writers.all.iter().all(|writer| writer.verify(VerifyMode::Report).unwrap().equal));
    assert_eq!(writers.text(B, "PRAGMA user_version"), writers.text(C, "PRAGMA user_version"));
}

/// An adoption recreates tables in the log, which no other writer can merge.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn changed_rows_cannot_be_adopted_and_a_repair_keeps_the_writers_together() {
    let writers = Writers::start();
    let options = writers[A].options();
    let file = behind_its_back(&*options.disk, options.backing.file().unwrap());
    file.execute_batch("INSERT INTO hits VALUES ('/', 2)").unwrap();
    assert_eq!(writers[A].verify(VerifyMode::Adopt).unwrap_err().code(), "WRITERS_REFUSED");

    assert!(writers[A].verify(VerifyMode::Repair).unwrap().equal);
    assert_eq!(writers[A].verify(VerifyMode::Adopt).unwrap_err().code(), "WRITERS_REFUSED");
    writers[A].sql("INSERT INTO hits VALUES ('/', 2)");
    writers.wait_equal();
    assert_eq!(writers.text(B, "SELECT * FROM hits"), "/ 2");
}

/// Neither the log nor the stream has the old rows, and one write has not left the writer. The test follows the hint.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_that_cannot_repair_its_rows_is_rebuilt_from_another_without_loss() {
    const D: usize = 3;
    let mut writers = Writers::start();
    writers.add(|options| {
        options.log_keep_for = Duration::ZERO;
        options.mark_every = Duration::from_millis(5);
    });
    writers.wait_equal();
    let options = writers[D].options();
    let file = behind_its_back(&*options.disk, options.backing.file().unwrap());
    wait_until("the log is trimmed", || {
        let first_commits = "SELECT count(*) FROM _syncline_log WHERE first = 1";
        file.query_row(first_commits, [], |row| row.get::<_, i64>(0)).unwrap() == 0
    });
    writers.queue.lies().cut_off = vec![NAMES[D]];
    writers[D].sql("INSERT INTO hits VALUES ('/before', 1)");
    retry("the file is changed", || {
        file.execute_batch("DELETE FROM customers WHERE id = 2").map_err(|error| error.to_string())
    });
    drop(file);
    let error = writers[D].verify(VerifyMode::Repair).unwrap_err();
    assert_eq!(error.code(), "REPAIR_IMPOSSIBLE");
    assert!(error.hint_text().contains("rebuild from another writer"), "{error}");

    assert!(writers.status(D).unconfirmed > 0);
    writers.queue.lies().cut_off.clear();
    wait_until("nothing is unconfirmed", || writers.status(D).unconfirmed == 0);
    drop(writers.all.pop());
    wait_until("the write arrives", || writers.text(A, "SELECT page FROM hits") == "/before");
    writers.wait_merged();
    let end = writers.queue.end();
    writers.queue.lies().oldest = end;
    writers.add(|_| ());
    writers.wait_equal();
    writers[D].sql("INSERT INTO hits VALUES ('/after', 1)");
    writers.wait_equal();
    assert_eq!(writers.text(D, CUSTOMERS), "1 one x, 2 two y");
    assert_eq!(writers.text(D, "SELECT page FROM hits"), "/after, /before");
    assert!(writers[D].verify(VerifyMode::Report).unwrap().equal);
}

/// Merging needs no follower, because the stream can repeat it. An operator's decision exists only at this writer.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_decision_about_a_held_transaction_waits_for_the_writers_follower() {
    const D: usize = 3;
    let mut writers = Writers::start();
    writers.race(
        A,
        &[
            (A, "INSERT INTO customers (id, mail) VALUES (3, 'z')"),
            (A, "INSERT INTO customers (id, mail) VALUES (4, 'w')"),
            (B, "INSERT INTO customers (id, mail) VALUES (5, 'z'), (6, 'w')"),
        ],
    );
    writers[B].sql("DELETE FROM customers WHERE id > 4");
    writers.add(|options| {
        options.acknowledge = Level::Followers(1);
        options.limits.busy_timeout = Duration::from_millis(300);
    });
    writers.wait_merged();

    let held = writers[D].held_list().unwrap();
    let replayed = finish(writers[D].held_replay(held[0].id)).unwrap_err();
    assert!(replayed.contains("not confirmed at followers(1)"), "{replayed}");
    let discarded = writers[D].held_discard(held[1].id).unwrap_err();
    assert_eq!(discarded.code(), "OUTCOME_UNKNOWN");
    assert!(discarded.message().contains("not confirmed at followers(1)"), "{discarded}");

    let follower = Hosted::start("standby", "shop", &writers.queue, |options| {
        options.role = Role::Reader;
        options.replication = writers[D].options().replication.clone();
        options.replication.follow = vec![writers[D].options().advertise.clone()];
    });
    writers.wait_merged();
    assert_eq!(writers.text(A, "SELECT id FROM customers ORDER BY id"), "1, 2, 3");
    assert!(writers[A].held_list().unwrap().is_empty());
    wait_until("the follower has both decisions", || follower.position() == writers[D].position());
}
