//! Sequences of faults in which simpler rules for promotion lose an acknowledged write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::proxy;
use crate::support::client::run;
use crate::support::group::{Group, PROMOTE, idempotency_key, leads, status};
use crate::support::process::ask;
use crate::support::{retry, wait_until};

const ROWS: &str = "SELECT n FROM t ORDER BY n";

fn insert(n: u64) -> String {
    format!("INSERT INTO t VALUES ({n})")
}

/// A group whose nodes all have row 1.
fn group_with_row(followers: usize) -> Group {
    let group = Group::start(followers);
    group.write(0, "CREATE TABLE t (n INTEGER PRIMARY KEY)");
    group.write(0, &insert(1));
    group.wait_equal();
    group
}

/// Returns the error.
#[track_caller]
fn assert_not_acknowledged(group: &Group, i: usize, n: u64) -> String {
    let sql = insert(n);
    let answer =
        run(group.nodes[i].listen, &sql, &["Syncline-Timeout: 1s", &idempotency_key(&sql)]);
    answer.expect_err("the write must not be acknowledged")
}

/// The node commits the row, and its client hears that the outcome is unknown.
fn write_unconfirmed(group: &Group, i: usize, n: u64) {
    retry("the write is committed but not confirmed", || {
        let error = assert_not_acknowledged(group, i, n);
        let is_committed = error.contains("OUTCOME_UNKNOWN") && group.numbers(i, ROWS).contains(&n);
        is_committed.then_some(()).ok_or(error)
    });
}

#[track_caller]
fn assert_promotion_misses(group: &Group, candidate: usize, missing: &str) {
    let refusal = group.try_promote(candidate).expect_err("the promotion must be refused");
    assert!(refusal.contains("LOSS_POSSIBLE") && refusal.contains(missing), "{refusal}");
}

#[track_caller]
fn assert_ends_with(group: &Group, leader: usize, rows: &[u64]) {
    group.wait_all_count(leader);
    group.wait_equal();
    (0..group.nodes.len()).for_each(|i| assert_eq!(group.numbers(i, ROWS), rows, "n{i}"));
}

fn wait_held(group: &Group, i: usize, commits: u64) {
    group.wait_status(i, "it holds its tail", |status| status["held"].as_u64() >= Some(commits));
}

/// n2 joins while n1 is down. A promotion of n1 cannot ask n2, so n2's confirmation must not count.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_joining_follower_that_no_promotion_would_ask_does_not_count() {
    let mut group = group_with_row(1);
    group.nodes[1].kill();
    group.add_follower(group.nodes[0].listen);
    group.wait_status(0, "n2 is listed", |it| it["replication"]["followers"][1]["node"] == "n2");
    write_unconfirmed(&group, 0, 2);
    wait_until("n2 has the write", || group.numbers(2, ROWS) == [1, 2]);
    assert_not_acknowledged(&group, 0, 2);
    assert_eq!(group.replication(0)["followers"][1]["counts"], false);

    group.wipe(0, 1);
    group.nodes[2].kill();
    group.restart(1);
    group.promote(1);
    group.restart(0);
    group.write(1, &insert(3));
    group.restart(2);
    assert_ends_with(&group, 1, &[1, 3]);
    wait_held(&group, 2, 1);
}

/// n1 dies as soon as n2 counts, and n2 alone confirms a write. n1 must know that it has to ask n2.
#[test]
fn a_promotion_asks_the_new_follower_that_alone_confirmed_a_write() {
    let mut group = group_with_row(1);
    group.add_follower(group.nodes[0].listen);
    group.wait_status(0, "n2 counts", |it| it["replication"]["followers"][1]["counts"] == true);
    group.nodes[1].kill();
    group.write(0, &insert(2));

    group.wipe(0, 1);
    group.nodes[2].kill();
    group.restart(1);
    assert_promotion_misses(&group, 1, "n2");
    group.restart(2);
    group.promote(1);
    group.restart(0);
    assert_ends_with(&group, 1, &[1, 2]);
}

/// The old leader restarts alone until it has begun more epochs, and has a longer log, than its successor.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn restarts_of_the_old_leader_do_not_outrank_a_promotion() {
    let mut group = group_with_row(2);
    group.nodes[0].kill();
    group.promote(1);
    group.write(1, &insert(2));
    group.nodes[1].kill();
    group.nodes[2].kill();
    for n in 10..13 {
        group.restart(0);
        write_unconfirmed(&group, 0, n);
    }

    // n2 is still configured to follow n0.
    group.restart(2);
    assert_not_acknowledged(&group, 0, 13);
    group.wait_status(0, "it steps down", |status| !leads(status));
    assert_eq!(group.numbers(2, ROWS), [1, 2]);
    group.restart(1);
    group.write(0, &insert(3));
    assert_ends_with(&group, 1, &[1, 2, 3]);
    wait_held(&group, 0, 3);
}

/// n0 steps down for n2, but its answer is lost and n2 is killed. All nodes are then up again, and none leads.
fn broken_hand_over() -> Group {
    let mut group = group_with_row(1);
    let (admin, is_lossy) = (group.nodes[0].admin, Arc::new(AtomicBool::new(false)));
    let lossy = is_lossy.clone();
    let loses = move || lossy.load(Ordering::SeqCst) && !status(admin).is_ok_and(|it| leads(&it));
    group.add_follower(proxy::start(group.nodes[0].listen, loses));
    group.wait_all_count(0);
    group.write(0, &insert(2));

    is_lossy.store(true, Ordering::SeqCst);
    let _unanswered = ask(group.nodes[2].admin, "POST", PROMOTE, "{}").unwrap();
    wait_until("n0 is sealed", || {
        group.nodes[0].logged().contains("old leader's writes, because of a promotion")
    });
    group.nodes[2].kill();
    is_lossy.store(false, Ordering::SeqCst);

    // The others cannot tell whether n2 leads. n0's configuration still says that n0 does.
    group.restart(0);
    assert_not_acknowledged(&group, 0, 10);
    assert_promotion_misses(&group, 1, "n2");
    group.restart(2);
    (0..3).for_each(|i| assert_eq!(group.replication(i)["role"], "follower", "n{i}"));
    group
}

fn repeat_broken_hand_over_at(leader: usize) {
    let group = broken_hand_over();
    group.promote(leader);
    group.write(leader, &insert(3));
    assert_ends_with(&group, leader, &[1, 2, 3]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_broken_hand_over_is_repeated_at_the_candidate() {
    repeat_broken_hand_over_at(2);
}

#[test]
fn a_broken_hand_over_is_repeated_at_another_follower() {
    repeat_broken_hand_over_at(1);
}

#[test]
fn a_broken_hand_over_is_taken_back_by_the_old_leader() {
    repeat_broken_hand_over_at(0);
}
