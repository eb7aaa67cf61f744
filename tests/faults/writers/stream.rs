//! Writers that come and go, wrong clocks, and a stream that lies.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use syncline_engine::{Keep, RequestOptions};

use crate::support::brokers::finish;
use crate::support::program::exit_and_text;
use crate::support::wait_until;
use crate::support::writers::{A, B, C, NAMES, Writers};

const HIT: &str = "INSERT INTO hits VALUES ('/', 1) ON CONFLICT DO UPDATE SET n = n + 1";

fn expire_all(writers: &Writers) {
    let end = writers.queue.end();
    writers.queue.lies().oldest = end;
}

/// Run for each broker.
pub fn the_stream_repeats_loses_and_expires(url: &str) {
    let mut writers = Writers::on(url);
    writers.queue.lies().repeats = true;
    writers.race(
        A,
        &[
            (A, HIT),
            (B, HIT),
            (C, "UPDATE customers SET name = hex(randomblob(1100000)) WHERE id = 1"),
            (C, "UPDATE customers SET name = 1"),
        ],
    );
    writers.queue.lies().repeats = false;

    writers.queue.lies().swallows = true;
    writers[B].sql(HIT);
    wait_until("b has published", || writers.status(B).unconfirmed == 1);
    writers.queue.truncate(0);
    writers.queue.lies().swallows = false;
    writers[C].sql(HIT);
    writers.wait_equal();

    expire_all(&writers);
    writers.add(|_| ());
    writers.wait_equal();
    writers[3].sql(HIT);
    writers.wait_merged();
    assert_eq!(writers.text(A, "SELECT n FROM hits"), "5");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_lost_tail_is_published_again_and_needs_no_other_connection() {
    let mut writers = Writers::start();
    writers.all.iter_mut().for_each(|writer| writer.stop_serving());
    writers.queue.lies().cut_off = vec!["c"];
    let kept = writers.queue.end();
    writers[A].sql("INSERT INTO customers (id, mail) VALUES (3, 'z')");
    wait_until("b reads it", || writers.text(B, "SELECT max(id) FROM customers") == "3");
    writers.wait_confirmed(A);
    writers.queue.lies().cut_off = NAMES.into();
    let read = writers.queue.end();
    writers.queue.truncate(kept);
    writers.queue.lies().cut_off = vec!["a", "b"];
    wait_until("the offsets are used again", || {
        writers[C].sql(HIT).is_some() && writers.queue.end() > read + 2
    });
    writers[B].sql("INSERT INTO customers (id, mail) VALUES (4, 'w')");
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert_eq!(writers.text(C, "SELECT id FROM customers ORDER BY 1"), "1, 2, 3, 4");
    assert_eq!(
        writers[B].queue_status().unwrap().rereads,
        1,
        "b has noticed it by the message at its offset"
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn writers_that_a_lost_tail_has_given_two_orders_end_with_one() {
    let writers = Writers::start();
    writers.queue.lies().cut_off = vec!["c"];
    let kept = writers.queue.end();
    writers[A].sql("INSERT INTO customers (id, mail) VALUES (3, 'z')");
    writers.wait_confirmed(A);
    writers.queue.lies().cut_off = NAMES.into();
    writers.queue.truncate(kept);
    writers.race(A, &[(C, "INSERT INTO customers (id, mail) VALUES (4, 'z')")]);
    writers.wait_equal();
    assert!(writers.reloads() > 0 && writers[B].status().held == 1);

    // Both were confirmed, but c has missed a part of the stream. Its write loses, and it must say so.
    assert_eq!(writers.text(B, "SELECT max(id) FROM customers"), "3");
    let reason = &writers[C].held_list().unwrap()[0].reason;
    assert!(reason.contains("it had been confirmed"), "{reason}");
}

/// Its history is the heavier one, but the others have released what it lacks.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_new_writer_that_began_on_a_lost_stream_takes_the_older_history() {
    let mut writers = Writers::start();
    wait_until("all is released", || {
        writers.text(A, "SELECT count(*) FROM syncline_outbox") == "0"
    });
    writers.queue.lies().cut_off = vec!["a", "b", "c"];
    writers.queue.truncate(0);
    writers.add(|options| options.replication.writers.as_mut().unwrap().schema_writer = None);
    writers[3].sql("CREATE TABLE customers (id INTEGER PRIMARY KEY, other)");
    for id in 1..=30 {
        writers[3].sql(&format!("INSERT INTO customers VALUES ({id}, 0)"));
    }
    writers.wait_confirmed(3);
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert_eq!(writers.text(3, "SELECT count(*) FROM customers"), "2");
    assert_eq!(writers[3].status().held, 31);
}

/// It gets the increments again in another order, and judges most of them too old. The others once took its rows.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_that_returns_to_a_lost_stream_undoes_no_confirmed_write() {
    let writers = Writers::start();
    let increment = "UPDATE customers SET stock = stock + 1 WHERE id = 1";
    let stock = |writer| writers.text(writer, "SELECT stock FROM customers WHERE id = 1");
    writers.queue.lies().cut_off = vec!["c"];
    for (count, writer) in (11..).zip([A, B, A, B, A, B]) {
        writers[writer].sql(increment);
        wait_until("both have it", || [A, B].map(stock) == [count, count].map(|n| n.to_string()));
        writers.wait_confirmed(writer);
    }
    writers[C].sql(increment);
    writers.queue.truncate(0);
    wait_until("both have begun again", || {
        [A, B].iter().all(|writer| writers[*writer].queue_status().unwrap().rereads > 0)
    });
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert_eq!((stock(C), writers[C].status().held), ("17".into(), 0));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_that_was_removed_and_whose_place_has_expired_comes_back() {
    let mut writers = Writers::start();
    writers.add(|options| options.reader_expiry = Duration::from_secs(1));
    writers.queue.lies().cut_off = vec!["c"];
    writers[C].sql("UPDATE customers SET name = 'c' WHERE id = 1; UPDATE customers SET name = 'c' WHERE id = 2; UPDATE orders SET customer = 2");
    writers[A].sql("UPDATE customers SET name = 'a' WHERE id = 1; DELETE FROM orders; ALTER TABLE hits ADD day");
    let has_expired =
        || writers.status(A).others.iter().any(|it| it.writer == "c" && it.state == "expired");
    let left = "SELECT (SELECT count(*) FROM syncline_recent) + (SELECT count(*) FROM syncline_row) + (SELECT count(*) FROM syncline_outbox)";
    wait_until("the horizon passes c", || has_expired() && writers.text(A, left) == "0");
    expire_all(&writers);
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert_eq!(
        writers.text(C, "SELECT name FROM customers UNION ALL SELECT count(*) FROM orders"),
        "a, c, 0"
    );
    let held = writers[C].held_list().unwrap();
    assert!(
        held.len() == 2 && held[0].reason.contains("too old to merge") && writers.reloads() == 1,
        "{held:?}"
    );
    // The marks that could tell a changed row from a replaced one are gone.
    let refused = finish(writers[C].held_replay(held[0].id)).unwrap_err();
    assert!(refused.contains("may not be the one its writer saw"), "{refused}");
    let id = held[0].id.to_string();
    let (exit, text) = exit_and_text(&["held", "replay", &writers[C].admin_url(), &id, "--force"]);
    assert_eq!(exit, 0, "{text}");
    assert_eq!(writers.text(C, "SELECT name FROM customers"), "c, c");
}

/// Its clients' transactions are small, but undoing and repeating them all is one commit.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_returns_with_a_backlog_above_its_commit_limit() {
    let mut writers = Writers::start();
    writers.add(|options| options.limits.commit_bytes = 20_000);
    writers.wait_equal();
    let rename = |bytes: usize| {
        format!(
            "UPDATE customers SET name = hex(randomblob({bytes})), stock = stock + 1 WHERE id = 1"
        )
    };
    writers.queue.lies().cut_off = vec!["d"];
    (0..50).for_each(|_| assert!(writers[3].sql(&rename(1000)).is_some()));
    writers[A].sql(&rename(1000));
    writers.wait_confirmed(A);
    writers.queue.lies().cut_off.clear();
    writers.wait_equal();
    assert_eq!(writers.text(3, "SELECT stock FROM customers WHERE id = 1"), "61");
    assert!(writers.refusal(3, &rename(20_000)).contains("COMMIT_TOO_LARGE"));
}

#[test]
fn a_clock_that_is_ahead_stops_its_writer_and_one_that_is_behind_loses_nothing() {
    let writers = Writers::start();
    writers.clocks[B].0.store(-3600, SeqCst);
    writers.clocks[C].0.store(3600, SeqCst);
    wait_until("c says so", || writers.status(C).problem.is_some_and(|it| it.contains("s ahead")));
    assert!(writers.refusal(C, HIT).contains("CLOCK_AHEAD"));
    for writer in [A, B] {
        writers[writer].sql("UPDATE customers SET name = syncline_node()");
        writers.wait_equal();
        assert_eq!(writers.text(C, "SELECT DISTINCT name FROM customers"), NAMES[writer]);
    }
    let soon = writers[A].options().clock.now() + Duration::from_secs(600);
    assert!(
        writers.status(A).others.iter().all(|other| other.heard < soon.to_string()),
        "c's beats have moved the others' clocks"
    );
    writers.clocks[C].0.store(0, SeqCst);
    writers[C].try_sql(HIT, &RequestOptions::default()).unwrap();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn existing_rows_reach_empty_writers_but_replace_no_others() {
    let mut writers = Writers::none();
    let with_row = |n: i64| {
        move |options: &mut syncline_engine::DatabaseOptions| {
            let sql = format!(
                "CREATE TABLE hits (page TEXT PRIMARY KEY, n INT) WITHOUT ROWID; INSERT INTO hits VALUES ('/', {n})"
            );
            rusqlite::Connection::open(options.backing.file().unwrap())
                .unwrap()
                .execute_batch(&sql)
                .unwrap();
        }
    };
    writers.add(with_row(10));
    writers.add(|_| ());
    writers.wait_equal();
    writers[B].sql(HIT);
    writers.add(with_row(70));
    let says_so = |writer| {
        writers.status(writer).problem.is_some_and(|it| it.contains("resolve --keep peer"))
    };
    wait_until("they say that they differ", || says_so(A) && says_so(C));
    assert_eq!(writers.text(A, "SELECT n FROM hits"), "11");
    writers[C].resolve(Keep::Peer).unwrap();
    writers[C].sql(HIT);
    writers.wait_equal();
    assert_eq!(writers.text(A, "SELECT n FROM hits"), "12");
    let mut files =
        std::fs::read_dir(&writers[C].options().data_dir).unwrap().map(|file| file.unwrap().path());
    let saved = rusqlite::Connection::open(
        files.find(|it| it.to_str().unwrap().contains("before-resolve")).unwrap(),
    )
    .unwrap();
    assert!(saved.query_row("SELECT n >= 70 FROM hits", [], |row| row.get::<_, bool>(0)).unwrap());
}
