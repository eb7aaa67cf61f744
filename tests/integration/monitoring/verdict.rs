//! What a node outside a cluster knows to be wrong, although its database's state is `ok`.

use std::fs;

use serde_json::json;

use crate::support::brokers::TestBroker;
use crate::support::peers::{Site, TABLE, equal};
use crate::support::relay::{east, status_text, west};
use crate::support::sickness::{attempt, is_ready, wait_finding};
use crate::support::wait_until;

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_is_not_well_while_another_program_keeps_its_file_locked() {
    let check = |preset: &str| {
        let site = Site::new();
        let node =
            site.start("a", &format!("preset = '{preset}'\nacknowledge = 'disk'\nlease = '1s'"));
        node.sql(TABLE);
        let other = rusqlite::Connection::open(node.folder().join("main.db")).unwrap();
        other.busy_timeout(std::time::Duration::from_secs(30)).unwrap();
        other.execute_batch("BEGIN IMMEDIATE").unwrap();
        assert_eq!(attempt(&node, "INSERT INTO t VALUES (1, 1)", ""), Err("SQLITE_BUSY".into()));
        wait_finding(&node, "writes-failing");
        assert_eq!(status_text(&node).0, 1);
        assert!(is_ready(&node, "") && !is_ready(&node, "?role=writer"), "{preset}");

        // A load balancer would send no write that could show the recovery.
        drop(other);
        wait_until("it is ready", || is_ready(&node, "?role=writer"));
        node.insert(2);
        assert_eq!(node.ids(), [2]);
    };
    std::thread::scope(|scope| {
        for preset in ["readers", "leader"] {
            scope.spawn(move || check(preset));
        }
    });
}

#[test]
fn a_node_is_not_well_while_it_holds_an_undone_write() {
    let site = Site::new();
    let mut a = site.leader("");
    let mut b = site.follower("b", &a, "");
    a.insert(1);
    b.kill();
    assert_eq!(a.write(2, "syncline-acknowledge: disk").code, "");
    a.kill();
    b.restart();
    b.promote(true).unwrap();
    a.restart();
    wait_finding(&a, "held");

    a.restart();
    assert!(matches!(status_text(&a), (1, said) if said.contains("1 held")));
    assert!(is_ready(&a, ""));
    b.wait_counted(1);
    a.replay_held();
    assert_eq!(equal(&[&a, &b]), [1, 2]);
    wait_until("it is well", || status_text(&a).0 == 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_restored_leader_reports_the_destination_that_refuses_its_history() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let backup = site.path("backup");
    let settings = format!("backup = {{ to = {backup:?}, every = '50s', restore = 'if-empty' }}");
    let mut east = east(&site, &broker.url, &settings);
    let mut west = west(&site, "west", &east, &broker.url);
    east.stop();
    east.restart();
    for id in 1..=3 {
        east.insert(id);
        equal(&[&east, &west]);
    }
    east.kill();
    for entry in fs::read_dir(east.folder()).unwrap() {
        let path = entry.unwrap().path();
        if !path.ends_with("syncline.toml") {
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
        }
    }
    east.restart();
    assert_ne!(east.ids(), west.ids());
    wait_until("its table says so", || {
        let (exit, said) = status_text(&east);
        exit == 1 && said.lines().any(|it| it.starts_with("west") && it.ends_with("history"))
    });

    // The destination's last report outlasts the leader's process.
    wait_until("the report is saved", || east.folder().join("main.queue").exists());
    west.kill();
    east.restart();
    wait_finding(&east, "history-refused");

    west.restart();
    wait_finding(&west, "disputed");
    west.admin("resolve", json!({"keep": "peer"})).unwrap();
    east.insert(100);
    equal(&[&east, &west]);
    wait_until("it is well", || status_text(&east).0 == 0);
}
