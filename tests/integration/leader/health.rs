//! A leader and followers that are slow, frozen or wiped, and what their clients are told.

use std::fs;
use std::time::Instant;

use crate::support::peers::{Peer, SOON, Site, TABLE, equal};
use crate::support::program::exit_and_text;
use crate::support::sickness::{
    Sickness, attempt, health, is_ready, start_with_shim, wait_finding,
};
use crate::support::{SHIM, retry, wait_until};

fn set_busy_timeout(node: &Peer, timeout: &str) {
    let file = node.folder().join("syncline.toml");
    let settings = fs::read_to_string(&file).unwrap();
    fs::write(
        &file,
        settings.replace("busy_timeout = '30s'", &format!("busy_timeout = '{timeout}'")),
    )
    .unwrap();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_is_ready_to_write_only_while_a_follower_confirms() {
    let site = Site::new();
    let a = site.leader("");
    let status = || exit_and_text(&["status", &format!("http://{}", a.admin)]);
    assert!(is_ready(&a, "") && !is_ready(&a, "?role=writer"));
    assert!(matches!(status(), (1, said) if said.contains("needs 1 of the followers, and 0 can")));

    let b = site.follower("b", &a, "");
    wait_until("it is ready", || is_ready(&a, "?role=writer&max_stale=200ms") && status().0 == 0);
    b.signal(libc::SIGSTOP);
    wait_finding(&a, "no-quorum");
    assert!(is_ready(&a, "") && !is_ready(&a, "?role=writer"));
    assert_eq!(attempt(&a, "SELECT * FROM t", "syncline-read: max-stale=2s"), Err("STALE".into()));
}

#[test]
fn a_follower_is_not_well_while_its_leader_takes_no_writes() {
    let site = Site::new();
    let a = site.leader("acknowledge = 'followers(2)'");
    let b = site.follower("b", &a, "");
    wait_finding(&b, "leader-read-only");
    let _c = site.follower("c", &a, "");
    wait_until("it is well", || health(&b)["grade"] == "ok");
    b.insert(1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_repeated_write_that_changes_nothing_still_needs_a_follower() {
    let site = Site::new();
    let mut a = site.leader("");
    let b = site.follower("b", &a, "");
    set_busy_timeout(&a, "500ms");
    a.restart();
    wait_until("b confirms", || is_ready(&a, "?role=writer"));
    b.signal(libc::SIGSTOP);
    let insert = "INSERT OR IGNORE INTO t VALUES (1, 1)";
    let (exit, said) = exit_and_text(&["shell", &a.url(), "-c", insert]);
    assert!(exit == 3 && said.contains("OUTCOME_UNKNOWN"), "{exit}: {said}");
    assert_eq!(a.send(&[insert], SOON).code, "LEADER_UNCONFIRMED");
    b.signal(libc::SIGCONT);
    retry("it is acknowledged", || attempt(&a, insert, ""));
    assert_eq!(b.ids(), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_schema_step_that_a_follower_needs_long_for_is_acknowledged() {
    let site = Site::new();
    let mut a = site.node("a", "preset = 'leader'");
    set_busy_timeout(&a, "200ms");
    a.restart();
    let _b = site.follower("b", &a, "");
    retry("b confirms", || {
        attempt(&a, "CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, v)", "")
    });
    wait_until("b counts", || is_ready(&a, "?role=writer"));

    // An index of four seconds, which is longer than a follower may be silent.
    let work = "length(hex(zeroblob(2000000 + id)))";
    let numbers = |count: u128| {
        format!(
            "WITH RECURSIVE s(id) AS (VALUES (1) UNION ALL SELECT id + 1 FROM s WHERE id < {count})"
        )
    };
    let ten_rows = |_| {
        let began = Instant::now();
        a.sql(&format!("{} SELECT sum({work}) FROM s", numbers(10)));
        began.elapsed().as_micros()
    };
    let rows = 10 * 4_000_000 / (0..3).map(ten_rows).min().unwrap();
    a.sql(&format!("{} INSERT INTO t SELECT id, 0 FROM s", numbers(rows)));
    assert_eq!(a.send(&[&format!("CREATE INDEX slow ON t ({work})")], "").code, "");
}

#[test]
fn a_clock_that_is_set_back_does_not_make_a_follower_fresh() {
    let site = Site::new();
    let mut a = site.leader("acknowledge = 'disk'");
    let mut b = site.node("b", &format!("follow = ['{}']", a.url()));
    start_with_shim(&mut b);
    equal(&[&a, &b]);
    a.kill();
    wait_until("it misses its leader", || b.status()["state"] == "stale");
    Sickness::ClockSetBack.begin(&b);
    wait_until("it is stale", || !is_ready(&b, "?max_stale=1s"));
    assert_eq!(attempt(&b, "SELECT * FROM t", "syncline-read: max-stale=1s"), Err("STALE".into()));
}

#[test]
fn a_first_leader_on_a_new_disk_follows_its_successor() {
    let site = Site::new();
    let [mut a, b, c] = site.three();
    a.insert(1);
    a.wipe();
    b.promote(false).unwrap();
    a.restart();
    assert_eq!(equal(&[&a, &b, &c]), [1]);
    assert_eq!(a.role(), "follower");
}

/// Neither a restart, nor `degrade`, nor the commit of a format switch may make the empty copy count.
#[test]
fn a_leader_on_a_new_disk_answers_nothing_from_its_empty_copy() {
    let site = Site::new();
    let mut a = site.leader("on_timeout = 'degrade'\nformat_upgrade = 'now'");
    let mut b = site.follower("b", &a, "");
    a.wait_counted(1);
    a.insert(1);
    b.kill();
    a.wipe();
    let briefly = "syncline-timeout: 20ms";
    for _ in 0..2 {
        a.restart();
        assert!(!is_ready(&a, ""));
        for sql in ["SELECT count(*) FROM sqlite_schema", TABLE, "INSERT INTO t VALUES (7, 7)"] {
            assert_eq!(a.send(&[sql], briefly).code, "NOT_READY", "{sql}");
        }
        let (exit, said) =
            exit_and_text(&["export", &a.url(), "--to", site.path("out.db").to_str().unwrap()]);
        assert!(exit != 0 && said.contains("first follower"), "{said}");
    }

    b.start();
    wait_until("it has the rows", || {
        let code = a.send(&["SELECT * FROM t"], briefly).code;
        assert!(matches!(code.as_str(), "" | "NOT_READY"), "{code}");
        code.is_empty()
    });
    assert_eq!(equal(&[&a, &b]), [1]);
    assert!(a.role() == "follower" && a.status()["held"] == 0, "{}", a.status());
}

#[test]
fn a_new_leader_serves_the_clients_that_have_waited_for_its_first_follower() {
    let site = Site::new();
    let a = site.start("a", "preset = 'leader'");
    std::thread::scope(|scope| {
        let clients = [TABLE, "SELECT 1"].map(|sql| {
            let a = &a;
            scope.spawn(move || a.send(&[sql], "").code)
        });
        let _b = site.follower("b", &a, "");
        assert_eq!(clients.map(|client| client.join().unwrap()), ["", ""]);
    });
    assert!(is_ready(&a, ""));
}

#[test]
fn a_new_leader_with_a_backup_stops_cleanly_before_its_first_follower() {
    let site = Site::new();
    site.start("a", &format!("preset = 'leader'\nbackup.to = {:?}", site.path("backup"))).stop();
}

#[test]
fn a_first_leader_that_wrote_on_a_new_disk_asks_for_a_decision() {
    let site = Site::new();
    let [mut a, b, c] = site.three();
    a.wipe();
    b.promote(false).unwrap();
    equal(&[&b, &c]);
    b.signal(libc::SIGSTOP);
    c.signal(libc::SIGSTOP);
    a.restart();
    assert_eq!(a.send(&[TABLE], "syncline-acknowledge: disk").code, "");
    b.signal(libc::SIGCONT);
    c.signal(libc::SIGCONT);
    wait_until("it asks", || health(&a)["needs_decision"] == true);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_whose_disk_hung_during_a_promotion_follows_afterwards() {
    let site = Site::new();
    let [mut a, b, c] = site.three();
    a.kill();
    start_with_shim(&mut a);
    a.insert(1);
    Sickness::SyncsHang.begin(&a);
    b.promote(false).unwrap();
    b.insert(2);
    Sickness::SyncsHang.end(&a);
    assert_eq!(equal(&[&a, &b, &c]), [1, 2]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_deposed_leader_is_not_fresh_while_it_steps_down() {
    let site = Site::new();
    let [mut a, b, c] = site.three();
    a.kill();
    b.promote(false).unwrap();
    b.insert(1);

    // It comes back as the leader, because no node can tell it otherwise. Its slow disk draws out what follows.
    b.signal(libc::SIGSTOP);
    c.signal(libc::SIGSTOP);
    a.start_with(&[("LD_PRELOAD", SHIM.clone()), ("SHIM_DELAY_US", "100000".into())]);
    a.wait_ready();
    assert_eq!(a.role(), "leader");
    b.signal(libc::SIGCONT);
    c.signal(libc::SIGCONT);

    let rows = retry("it reads", || attempt(&a, "SELECT id FROM t", "syncline-read: max-stale=1s"));
    assert_eq!(rows[0][0]["value"], "1", "{rows}");
}

#[test]
fn a_promotion_that_meets_one_under_way_leaves_it_its_followers() {
    let site = Site::new();
    let [a, mut b, c] = site.three();
    b.kill();
    start_with_shim(&mut b);
    a.insert(1);
    equal(&[&a, &b, &c]);

    // The first candidate has sealed the leader, and then waits for its own disk.
    Sickness::SyncsHang.begin(&b);
    // A node trusts its last probe of the disk for 50 ms. Within them it would hang under its lock, and seem dead.
    std::thread::sleep(std::time::Duration::from_millis(100));
    std::thread::scope(|scope| {
        let first = scope.spawn(|| b.promote(false));
        wait_until("the leader has stored its promise", || {
            let member = fs::read(a.folder().join("main.member")).unwrap();
            let member: serde_json::Value = serde_json::from_slice(&member).unwrap();
            member["record"]["promises"][0]["candidate"]["name"] == "b"
        });
        let second = c.promote(false);
        Sickness::SyncsHang.end(&b);
        assert_eq!(second.unwrap_err(), "PROMOTION_OVERTAKEN");
        first.join().unwrap().unwrap();
    });
    b.insert(2);
    assert_eq!(equal(&[&a, &b, &c]), [1, 2]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_gets_the_followers_back_that_a_broken_off_promotion_has_sealed() {
    let site = Site::new();
    let [a, mut b, mut c] = site.three();
    a.insert(1);
    equal(&[&a, &b, &c]);
    b.kill();
    c.kill();
    let read = |node: &Peer| -> serde_json::Value {
        serde_json::from_slice(&fs::read(node.folder().join("main.member")).unwrap()).unwrap()
    };
    let candidate = serde_json::json!({"id": read(&b)["id"], "name": "b", "url": b.url()});
    for node in [&mut b, &mut c] {
        let mut member = read(node);
        member["record"]["promises"] =
            serde_json::json!([{"promotion": {"term": 1, "tag": 7}, "candidate": candidate}]);
        fs::write(node.folder().join("main.member"), member.to_string()).unwrap();
        node.restart();
    }
    retry("it takes writes", || attempt(&a, "INSERT OR IGNORE INTO t VALUES (2, 2)", ""));
    assert_eq!(equal(&[&a, &b, &c]), [1, 2]);
    assert_eq!(a.role(), "leader");
}

#[test]
fn a_follower_that_promised_the_term_to_a_loser_follows_the_winner() {
    let site = Site::new();
    let [a, b, mut c] = site.three();
    equal(&[&a, &b, &c]);
    c.kill();
    let file = c.folder().join("main.member");
    let mut member: serde_json::Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let loser = serde_json::json!({"id": member["id"], "name": "c", "url": c.url()});
    member["record"]["promises"] =
        serde_json::json!([{"promotion": {"term": 1, "tag": 7}, "candidate": loser}]);
    fs::write(&file, member.to_string()).unwrap();
    b.promote(false).unwrap();
    b.insert(1);
    c.restart();
    assert_eq!(equal(&[&a, &b, &c]), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_write_that_was_forwarded_to_a_frozen_leader_is_answered() {
    let site = Site::new();
    let [a, b, _c] = site.three();
    b.insert(1);
    a.signal(libc::SIGSTOP);
    assert_eq!(b.write(2, "").code, "OUTCOME_UNKNOWN");
}

#[test]
fn the_write_ahead_log_shrinks_after_a_long_read() {
    let site = Site::new();
    let a = site.leader("acknowledge = 'disk'");
    let megabytes = || fs::metadata(a.folder().join("main.db-wal")).unwrap().len() >> 20;
    let backup = rusqlite::Connection::open(a.folder().join("main.db")).unwrap();
    backup.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
    while megabytes() < 40 {
        a.sql("REPLACE INTO t VALUES (1, randomblob(4000000))");
    }
    drop(backup);
    wait_until("it shrinks", || {
        a.sql("REPLACE INTO t VALUES (2, random())");
        megabytes() <= 32
    });
}
