//! A held transaction takes effect once after a replay, and never after a discard.

use std::time::Duration;

use syncline_api::client::held::ReplayOptions;
use syncline_api::client::{Client, Endpoint};

use crate::support::brokers::finish;
use crate::support::program::exit_and_text;
use crate::support::writers::{A, B, C, NAMES, Writers};
use crate::support::{PATIENCE, retry, wait_until};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_library_and_its_client_can_force_a_replay() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE t (id INTEGER PRIMARY KEY, price)");
    writers.wait_merged();
    let migration = "ALTER TABLE t DROP COLUMN price; ALTER TABLE t ADD COLUMN price";
    let inserts = ["INSERT INTO t VALUES (1, 7)", "INSERT INTO t VALUES (2, 8)"];
    writers.race(B, &[(A, migration), (B, inserts[0]), (B, inserts[1])]);
    writers.wait_equal();
    let held = writers[A].held_list().unwrap();

    let refused = finish(writers[A].held_replay(held[0].id)).unwrap_err();
    assert!(refused.contains("REPLAY_CONFLICT"), "{refused}");
    finish(writers[A].held_replay_forced(held[0].id)).unwrap();
    writers.wait_equal();

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let endpoint = Endpoint::parse(&writers[A].admin_url()).unwrap();
        let client = Client::new(endpoint, PATIENCE).unwrap();
        let mut options = ReplayOptions::default();
        let refused = client.held_replay_with("shop", held[1].id, &options).await.unwrap_err();
        assert_eq!(refused.code(), "REPLAY_CONFLICT");
        options.force = true;
        client.held_replay_with("shop", held[1].id, &options).await.unwrap();
    });
    assert_eq!(writers.text(A, "SELECT id, price FROM t ORDER BY id"), "1 7, 2 8");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn nothing_is_decided_while_another_writer_may_have_applied_it() {
    let mut writers = Writers::start();
    // No writer can fetch another's rows, so the difference lasts.
    writers.all.iter_mut().for_each(|writer| writer.stop_serving());
    writers.queue.lies().cut_off = vec!["b", "c"];
    let kept = writers.queue.end();
    writers[A].sql("INSERT INTO customers (id, mail) VALUES (3, 'z')");
    writers.wait_confirmed(A);
    let merged = writers.status(A).merged;
    writers.queue.lies().cut_off = NAMES.into();
    writers.queue.truncate(kept);
    writers[C].sql("INSERT INTO customers (id, mail) VALUES (4, 'z')");
    writers.queue.lies().cut_off = vec!["a"];
    wait_until("b applies it", || writers.text(B, "SELECT max(id) FROM customers") == "4");
    writers.queue.lies().cut_off.clear();
    wait_until("a holds it", || writers.status(A).merged > merged);

    let id = writers[A].held_list().unwrap()[0].id;
    assert_eq!(writers[A].held_discard(id).unwrap_err().code(), "HELD_UNSETTLED");
    let replayed = finish(writers[A].held_replay(id)).unwrap_err();
    assert!(replayed.contains("HELD_UNSETTLED"), "{replayed}");
    assert_eq!(writers[A].held_list().unwrap().len(), 1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_replay_that_lost_to_another_is_told_so_and_leaves_no_entry() {
    let writers = Writers::start();
    let take = "UPDATE customers SET stock = stock - 6 WHERE id = 1";
    writers.race(A, &[(A, take), (B, take)]);
    writers[B].sql("UPDATE customers SET stock = 100 WHERE id = 1");
    writers.wait_equal();
    let only_held = || writers[B].held_list().unwrap()[0].id;
    let original = only_held();

    writers.queue.lies().cut_off = vec!["a"];
    std::thread::scope(|scope| {
        let late = scope.spawn(|| finish(writers[A].held_replay(original)));
        wait_until("a has replayed it", || {
            writers.text(A, "SELECT stock FROM customers WHERE id = 1") == "94"
        });
        finish(writers[B].held_replay(original)).unwrap();
        writers.queue.lies().cut_off.clear();
        assert!(late.join().unwrap().unwrap_err().contains("HELD_UNKNOWN"));
    });
    writers.wait_merged();

    assert!(writers[B].held_list().unwrap().is_empty());
    assert_eq!(writers.text(C, "SELECT stock FROM customers WHERE id = 1"), "94");
}

#[test]
fn a_replay_does_not_drop_rows_that_its_writer_never_saw() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE notes (id INTEGER PRIMARY KEY, v, w)");
    writers.wait_merged();
    for step in ["DROP TABLE notes", "ALTER TABLE notes DROP COLUMN v"] {
        writers.race(A, &[(A, step), (B, "INSERT INTO notes (v) VALUES ('newer')")]);
        let id = writers[A].held_list().unwrap().pop().unwrap().id;
        let refused = finish(writers[A].held_replay(id)).unwrap_err();
        assert!(refused.contains("drops or rewrites"), "{refused}");
    }
    assert_eq!(writers.text(A, "SELECT v FROM notes"), "newer, newer");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_repeated_command_stays_unknown_until_the_stream_confirms_the_first() {
    let mut writers = Writers::start();
    writers.add(|options| options.limits.busy_timeout = Duration::from_millis(300));
    writers.wait_equal();
    let take = "UPDATE customers SET stock = stock - 6 WHERE id = 1";
    writers.race(A, &[(A, take), (B, take)]);
    writers[B].sql("UPDATE customers SET stock = 100 WHERE id = 1");
    writers.wait_equal();
    let impatient = &writers[3];
    let id = impatient.held_list().unwrap()[0].id;
    let replay_fails = |text: &str| {
        let error = finish(impatient.held_replay(id)).unwrap_err();
        error.contains(text).then_some(()).ok_or(error)
    };

    writers.queue.lies().cut_off = vec!["d"];
    replay_fails("OUTCOME_UNKNOWN").unwrap();
    replay_fails("OUTCOME_UNKNOWN").unwrap();

    // This restore has nothing to change, but its rows are not confirmed.
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("export.db").display().to_string();
    let url = format!("{}/shop", impatient.options().advertise);
    assert_eq!(exit_and_text(&["export", &url, "--to", &file]).0, 0);
    let restore = || exit_and_text(&["restore", &file, "--into", &url, "--yes"]);
    let (exit, said) = restore();
    assert_eq!(exit, 3, "{said}");

    writers.queue.lies().cut_off.clear();
    retry("the replay is confirmed", || replay_fails("already replayed or discarded"));
    writers.wait_merged();
    assert_eq!(writers.text(C, "SELECT stock FROM customers WHERE id = 1"), "94");
    retry("the restore is confirmed", || {
        let (exit, said) = restore();
        (exit == 0).then_some(()).ok_or(said)
    });
}
