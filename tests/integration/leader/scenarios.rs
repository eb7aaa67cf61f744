//! A leader and followers with disks of their own, as real programs: one scenario a test.

use std::fs;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};

use serde_json::json;

use crate::support::peers::*;
use crate::support::{process, wait_until};

#[test]
fn one_flag_makes_a_replica_of_a_plain_writer_and_it_can_take_over() {
    let site = Site::new();
    let mut a = site.start("a", "");
    a.sql(TABLE);
    a.insert(1);
    let mut b = site.node("b", "");
    b.start_and(&["--follow", &format!("{}/main", a.url())]);
    b.wait_ready();
    b.insert(2);
    assert_eq!(b.ids(), [1, 2], "a forwarded write shows at once");
    a.wait_counted(1);
    assert_eq!(a.write(3, "syncline-acknowledge: all").level, "followers(1)");
    b.promote(false).unwrap();
    a.insert(4);
    a.kill();
    assert_eq!(b.write(5, "").level, "disk", "it keeps its leader's level");
    a.restart();
    assert_eq!(equal(&[&b, &a]), [1, 2, 3, 4, 5]);
    assert_eq!(a.role(), "follower");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn commits_travel_by_stream_pull_push_and_through_a_chain() {
    let site = Site::new();
    let mut pushed = site.node("pushed", "preset = 'leader'\nrole = 'follower'\nship = 'push'");
    pushed.start();
    let a = site.leader(&format!("acknowledge = 'all'\npush_to = ['{}']", pushed.url()));
    let b = site.follower("b", &a, "");
    let chained = site.follower("chained", &b, "");
    let pulling = site.follower("pulling", &a, "ship = 'pull'\npull_every = '200ms'");
    a.wait_counted(4);
    let written = chained.write(1, "");
    assert_eq!(written.level, "followers(4)");
    assert_eq!(a.durable_on(&written.receipt), ["a", "b", "chained", "pulling", "pushed"]);
    assert_eq!(chained.status()["replication"]["source"], b.url());
    assert_eq!(pushed.status()["replication"]["source"], "the node that pushes here");
    // Too large for the leader's tail.
    pushed.sql("INSERT INTO t VALUES (2, randomblob(3000000))");
    assert_eq!(equal(&[&a, &b, &chained, &pulling, &pushed]), [1, 2]);
}

#[test]
fn a_reader_of_a_backing_database_can_be_followed() {
    let site = Site::new();
    let a = site.start("a", "");
    a.sql(TABLE);
    let backing = a.folder().join("main.db");
    let reader = site.start(
        "r",
        &format!(
            "role = 'reader'\nworking_copy = 'memory'\nbacking = 'sqlite:{}'",
            backing.display()
        ),
    );
    let b = site.follower("b", &reader, "");
    b.insert(1);
    assert_eq!(equal(&[&a, &reader, &b]), [1]);
}

/// Two followers list each other first. Neither may take the other for a way to the leader.
#[test]
fn a_ring_finds_its_way_to_the_leader() {
    let site = Site::new();
    let mut a = site.leader("");
    let (mut b, mut c) = (site.node("b", ""), site.node("c", ""));
    b.configure(&format!("follow = ['{}', '{}']", c.url(), a.url()));
    c.configure(&format!("follow = ['{}', '{}']", b.url(), a.url()));
    b.restart();
    c.restart();
    a.insert(1);
    a.kill();
    wait_until("both know that they are cut off", || {
        [&b, &c].map(|node| node.status()["state"].clone()) == ["stale"; 2]
    });
    a.restart();
    a.insert(2);
    assert_eq!(equal(&[&a, &b, &c]), [1, 2]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_write_without_followers_is_unknown_or_degraded() {
    for degrades in [false, true] {
        let site = Site::new();
        let a = site.leader(if degrades { "on_timeout = 'degrade'" } else { "" });
        let mut b = site.follower("b", &a, "");
        assert_eq!(a.write(1, "").level, "followers(1)");
        b.kill();
        let alone = a.write(2, SOON);
        assert_eq!(
            (&*alone.code, &*alone.level),
            (if degrades { "" } else { "OUTCOME_UNKNOWN" }, "disk")
        );
        assert_eq!(a.durable_on(&alone.receipt), ["a"]);
        assert_eq!(a.status()["replication"]["degraded"], degrades);
        let asked = format!("{SOON}\r\nsyncline-acknowledge: followers(1)");
        assert_eq!(
            a.write(3, &asked).code,
            "OUTCOME_UNKNOWN",
            "a level that the client asks for never degrades"
        );
        assert_eq!(
            a.send(&["SELECT syncline_acknowledge('disk')", "INSERT INTO t VALUES (4, 0)"], "")
                .level,
            "disk"
        );
        assert_eq!(
            a.send(&["SELECT 1"], &format!("{SOON}\r\n{LINEARIZABLE}")).code,
            "LEADER_UNCONFIRMED"
        );
        b.restart();
        wait_until("the write is confirmed after all", || {
            a.durable_on(&alone.receipt) == ["a", "b"]
        });
        assert_eq!(a.write(5, "").level, "followers(1)");
        assert_eq!(b.send(&["SELECT 1"], LINEARIZABLE).code, "");
    }
}

#[test]
fn no_client_sees_an_error_during_hand_overs() {
    let site = Site::new();
    let nodes = site.three();
    let (next, done) = (AtomicI64::new(1), AtomicBool::new(false));
    std::thread::scope(|scope| {
        for node in &nodes {
            scope.spawn(|| {
                while !done.load(Relaxed) {
                    node.insert(next.fetch_add(1, Relaxed));
                }
            });
        }
        let handed = scope.spawn(|| {
            for to in [1, 2, 0, 2] {
                nodes[to].promote(false).unwrap();
                nodes[to].wait_counted(2);
            }
        });
        let handed = handed.join();
        done.store(true, Relaxed);
        handed.unwrap();
    });
    assert_eq!(equal(&nodes.each_ref()), (1..next.into_inner()).collect::<Vec<_>>());
    assert!(
        nodes.iter().all(|node| node.status()["held"] == 0 && node.status()["healed"]["full"] == 0)
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_paused_leader_acknowledges_nothing_more_and_its_tail_is_held() {
    let site = Site::new();
    let mut a = site.leader("");
    let mut b = site.follower("b", &a, "");
    a.insert(1);
    b.kill();
    assert_eq!(a.write(2, SOON).code, "OUTCOME_UNKNOWN");
    a.signal(libc::SIGSTOP);
    b.restart();
    b.promote(false).unwrap();
    // The old leader goes on, and cannot learn of the promotion yet.
    b.signal(libc::SIGSTOP);
    a.signal(libc::SIGCONT);
    assert_eq!(a.write(3, SOON).code, "OUTCOME_UNKNOWN");
    b.signal(libc::SIGCONT);
    b.insert(4);
    assert_eq!(equal(&[&b, &a]), [1, 4]);
    assert_eq!((&a.status()["held"], &a.status()["healed"]["full"]), (&json!(2), &json!(0)));
    a.replay_held();
    b.kill();
    a.restart();
    b.restart();
    assert_eq!(
        [a.role(), b.role()],
        ["follower", "leader"],
        "the recorded roles outrank the configuration"
    );
    assert_eq!(equal(&[&b, &a]), [1, 2, 3, 4]);
}

#[test]
fn a_copy_in_memory_and_a_wiped_node_confirm_nothing() {
    let site = Site::new();
    let a = site.leader("");
    let mut b = site.follower("b", &a, "");
    let memory = site.follower("m", &a, "working_copy = 'memory'");
    a.insert(1);
    b.wipe();
    b.restart();
    let written = a.write(2, SOON);
    assert_eq!(equal(&[&a, &b, &memory]), [1, 2]);
    wait_until("the new directory is listed", || {
        a.status()["replication"]["followers"][1]["behind"] == 0
    });
    assert_eq!(
        (&*written.code, a.durable_on(&written.receipt)),
        ("OUTCOME_UNKNOWN", vec!["a".to_owned()])
    );
    assert!(a.status()["replication"]["note"].to_string().contains("cluster remove"));
    assert_eq!(memory.promote(true).unwrap_err(), "LEADER_NEEDS_DISK");
    assert_eq!(a.admin("followers/b/remove", json!({})).unwrap_err(), "LOSS_POSSIBLE");
    a.admin("followers/b/remove", json!({"accept_loss": true})).unwrap();
    a.insert(3);
}

/// The whole directory is put back, or only the database file, or nothing is left at all.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn followers_do_not_forget_what_a_restored_leader_has_lost() {
    for restored in [&["main.db", "main.member", "main.anchor"][..], &["main.db"], &[]] {
        let site = Site::new();
        let mut a = site.leader("");
        let b = site.follower("b", &a, "");
        a.insert(1);
        a.stop();
        let backup: Vec<_> = restored
            .iter()
            .map(|name| (a.folder().join(name), fs::read(a.folder().join(name)).unwrap()))
            .collect();
        a.restart();
        a.insert(2);
        a.stop();
        if restored.len() != 1 {
            a.wipe();
        }
        backup.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        a.restart();
        wait_until("it steps aside", || a.role() == "follower");
        let note = a.status()["replication"]["note"].to_string();
        assert!(note.contains("restored") && note.contains("syncline promote"), "{note}");
        assert_eq!(equal(&[&b, &a]), [1, 2]);
        a.promote(false).unwrap();
        b.insert(3);
        assert_eq!(equal(&[&a, &b]), [1, 2, 3]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_follower_confirms_nothing_once_its_files_are_removed() {
    for suffix in [".db", ".db-wal"] {
        let site = Site::new();
        let a = site.leader("");
        let mut b = site.follower("b", &a, "");
        a.insert(1);
        let mut files = fs::read_dir(b.folder()).unwrap().map(|entry| entry.unwrap().path());
        fs::remove_file(files.find(|file| file.to_str().unwrap().ends_with(suffix)).unwrap())
            .unwrap();
        assert_ne!(a.write(2, SOON).code, "", "{suffix}");
        assert_eq!(b.wait_ended(), 5);
        assert!(b.logged().contains("removed or replaced"), "{}", b.logged());
        b.restart();
        assert_eq!(equal(&[&a, &b]), [1, 2]);
    }
}

#[test]
fn a_leader_that_has_lost_its_file_copies_its_follower() {
    let site = Site::new();
    let mut a = site.leader("");
    let b = site.follower("b", &a, "");
    a.insert(1);
    a.stop();
    fs::remove_file(a.folder().join("main.db")).unwrap();
    // A source without a route to a leader is not remembered from one fetch to the next.
    wait_until("the follower misses its leader", || b.status()["state"] == "stale");
    a.restart();
    assert_eq!(equal(&[&b, &a]), [1]);
    b.promote(false).unwrap();
    b.insert(2);
    assert_eq!(equal(&[&a, &b]), [1, 2]);
}

#[test]
fn a_node_that_has_lost_the_number_of_its_copy_does_not_start() {
    let site = Site::new();
    let a = site.leader("");
    let mut b = site.follower("b", &a, "");
    a.insert(1);
    equal(&[&a, &b]);
    b.stop();
    let number = b.folder().join("main.copy");
    fs::remove_file(&number).unwrap();
    b.start();
    assert_ne!(b.wait_ended(), 0);
    assert!(b.logged().contains("main.copy is missing"), "{}", b.logged());
    fs::write(number, "1").unwrap();
    b.restart();
    assert_eq!(equal(&[&a, &b]), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_former_leader_without_its_member_file_does_not_depose_its_successor() {
    let site = Site::new();
    let mut a = site.leader("acknowledge = 'disk'");
    let b = site.follower("b", &a, "");
    a.wait_counted(1);
    b.promote(false).unwrap();
    b.insert(1);
    assert_eq!(equal(&[&b, &a]), [1]);
    a.stop();
    assert_eq!(b.write(2, "syncline-acknowledge: disk").code, "");
    fs::remove_file(a.folder().join("main.member")).unwrap();
    a.start();
    assert_eq!(a.role(), "follower");
    wait_until("it says why", || a.logged().contains("member file was missing"));

    a.configure(&format!("follow = ['{}']", b.url()));
    a.restart();
    assert_eq!(equal(&[&b, &a]), [1, 2]);
    assert_eq!(b.role(), "leader");
}

/// Both copies then stand at the same epoch and version, with different rows.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn two_separate_promotions_wait_for_a_decision() {
    for keep in ["peer", "node"] {
        let site = Site::new();
        let [mut a, mut b, mut c] = site.three();
        a.kill();
        c.kill();
        for (node, id) in [(&mut b, 1), (&mut c, 2)] {
            node.restart();
            assert_eq!(node.promote(false).unwrap_err(), "LOSS_POSSIBLE");
            node.promote(true).unwrap();
            assert_eq!(node.write(id, "syncline-acknowledge: disk").code, "");
            node.kill();
        }
        b.restart();
        c.restart();
        wait_until("the conflict is reported", || {
            c.status()["replication"]["needs_decision"] == true
        });
        assert_eq!(
            b.send(&["SELECT 1"], &format!("{SOON}\r\n{LINEARIZABLE}")).code,
            "LEADER_UNCONFIRMED"
        );
        c.admin("resolve", json!({"keep": keep})).unwrap();
        let (winner, loser, id) = if keep == "peer" { (&b, &c, 1) } else { (&c, &b, 2) };
        assert_eq!(equal(&[winner, loser]), [id]);
        loser.replay_held();
        assert_eq!(equal(&[winner, loser]), [1, 2]);
    }
}

#[test]
fn a_role_that_is_changed_to_leader_acts_as_a_promotion() {
    let site = Site::new();
    let a = site.leader("");
    let mut b = site.follower("b", &a, "");
    a.insert(1);
    b.configure("role = 'leader'");
    b.restart();
    assert_eq!([a.role(), b.role()], ["follower", "leader"]);
    b.insert(2);
    a.promote(false).unwrap();
    b.restart();
    assert_eq!([a.role(), b.role()], ["leader", "follower"], "but only once");
}

#[test]
fn a_follower_that_the_log_no_longer_reaches_gets_only_the_difference() {
    let site = Site::new();
    let a = site.leader("acknowledge = 'disk'\nlease = '300ms'\nlog.keep_size = '1KiB'");
    a.sql("WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT 5000) INSERT INTO t SELECT i, random() FROM n");
    let mut b = site.follower("b", &a, "");
    a.wait_counted(1);
    b.kill();
    a.sql("UPDATE t SET v = randomblob(500) WHERE id % 500 = 0");
    // This also empties the leader's tail.
    a.sql("UPDATE t SET v = zeroblob(2000000) WHERE id = 7");
    a.sql("DELETE FROM t WHERE id = 7");
    wait_until("the log is trimmed", || a.status()["readers"][0]["lost"] == true);
    b.restart();
    assert_eq!(equal(&[&a, &b]).len(), 4999);
    wait_until("the heal is counted", || b.status()["healed"]["diff"] == 1);
    assert_eq!((&b.status()["healed"]["full"], &b.status()["held"]), (&json!(0), &json!(0)));
}

#[test]
fn an_orderly_stop_leaves_no_write_unknown() {
    let site = Site::new();
    let mut a = site.leader("");
    let b = site.follower("b", &a, "");
    let leader = a.listen;
    let write = move || process::execute(leader, "INSERT INTO t VALUES (NULL, 0)", &[]);
    let clients = [(); 4]
        .map(|()| std::thread::spawn(move || std::iter::repeat_with(write).find_map(Result::err)));
    wait_until("writes flow", || b.ids().len() > 20);
    a.stop();
    for error in clients.map(|client| client.join().unwrap().unwrap()) {
        assert!(!error.contains("OUTCOME_UNKNOWN"), "{error}");
    }
}
