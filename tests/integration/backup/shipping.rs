//! What a continuous backup stores, and what its leader says of it.

use std::process::{Child, Stdio};

use serde_json::Value as Json;

use super::{backup_to, exported, refused, run, succeed, version, wait_backed_up, written_by};
use crate::support::peers::Site;
use crate::support::process::request;
use crate::support::program::command;
use crate::support::{retry, wait_until};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_commit_that_is_not_acknowledged_is_not_stored() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let leader = site.leader(&backup_to(place.path()));
    let mut follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    leader.insert(1);
    let acknowledged = wait_backed_up(&leader);

    follower.kill();
    assert_eq!(leader.write(2, "syncline-timeout: 100ms").code, "OUTCOME_UNKNOWN");
    wait_until("the backup gives up waiting", || leader.status()["backup"]["problem"].is_string());
    let listed = succeed(&format!("backup list {}", place.path().display()));
    assert!(listed.contains(&format!(" to {acknowledged}\n")), "{listed}");

    follower.restart();
    assert_eq!(wait_backed_up(&leader), acknowledged + 1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_failing_place_shows_in_the_status_and_the_log_is_kept_for_it() {
    let site = Site::new();
    let folder = tempfile::tempdir().unwrap();
    let [place, away] = ["place", "away"].map(|name| folder.path().join(name));
    let log = "log = { keep_for = '1ms' }\nlease = '300ms'";
    let mut node = site.start("a", &format!("{}\n{log}", backup_to(&place)));
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    wait_backed_up(&node);
    let status = format!("status http://{}", node.admin);
    assert!(succeed(&status).contains("has stored all commits"));

    std::fs::rename(&place, &away).unwrap();
    std::fs::write(&place, "no folder").unwrap();
    let mut id = 0;
    wait_until("the newest moment grows old", || {
        id += 1;
        node.insert(id);
        node.status()["backup"]["age_ms"].as_u64() > Some(2000)
    });
    refused(&status, 1, "BACKUP_UNAVAILABLE");
    let metrics = request(node.admin, "GET", "/metrics", "").unwrap().1;
    assert!(metrics.contains("syncline_backup_up{database=\"main\"} 0"), "{metrics}");

    std::fs::remove_file(&place).unwrap();
    std::fs::rename(&away, &place).unwrap();
    wait_backed_up(&node);
    wait_until("all is well", || run(&status).0 == 0);
    node.insert(0);
    let expected = exported(&node);
    node.stop();
    assert!(succeed(&format!("backup verify {}", place.display())).contains("1 snapshot and"));
    assert_eq!(written_by(&format!("restore {}", place.display())), expected);
}

#[test]
fn a_node_that_stops_stores_its_last_commits() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let mut node = site.start("a", &backup_to(place.path()).replace("50ms", "1h"));
    wait_backed_up(&node);
    node.sql("CREATE TABLE t AS SELECT 1 AS x");
    let expected = exported(&node);
    node.stop();
    assert_eq!(written_by(&format!("restore {}", place.path().display())), expected);
}

struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_backup_in_another_process_survives_kills_and_a_failover() {
    let site = Site::new();
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("place").display().to_string();
    let [mut a, b, c] = site.three();
    let line = format!("backup {},{} --to {place} --follow --every 20ms", a.url(), c.url());
    let start = || {
        let mut backup = command(&line.split(' ').collect::<Vec<_>>());
        Killed(backup.env("TMPDIR", folder.path()).stderr(Stdio::null()).spawn().unwrap())
    };
    let mut backup = start();
    wait_backed_up(&a);
    for id in 1..=30 {
        a.insert(id);
        if id % 6 == 0 {
            drop(backup);
            backup = start();
        }
    }
    a.kill();
    retry("a promotion", || b.promote(false).map_err(|it| it.to_string()));
    b.wait_counted(1);
    b.insert(31);
    wait_backed_up(&b);

    let verified: Json =
        serde_json::from_str(&succeed(&format!("backup verify {place} --json"))).unwrap();
    assert_eq!(verified["snapshots"], 1);
    assert!(verified["position"].as_str().unwrap().contains(&format!(".{}.", version(&b))));
    assert_eq!(written_by(&format!("restore {place}")), exported(&b));
}

#[test]
fn an_encrypted_backup_opens_only_with_its_key() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE TABLE t AS SELECT 1 AS x");
    let [place, key, wrong, short] = ["place", "key", "wrong", "short"]
        .map(|name| node.folder().join(name).display().to_string());
    std::fs::write(&key, "k".repeat(32)).unwrap();
    std::fs::write(&wrong, "w".repeat(32)).unwrap();
    std::fs::write(&short, "password").unwrap();
    let backup = format!("backup {} --to {place}", node.url());
    refused(&format!("{backup} --key-file {short}"), 2, "fewer than 32 bytes");
    succeed(&format!("{backup} --key-file {key}"));
    node.sql("INSERT INTO t VALUES (2)");
    assert_eq!(node.status()["backup"], Json::Null, "a single run is not watched");

    for line in [&backup, &format!("backup verify {place}")] {
        assert!(refused(line, 2, "no key is given").contains("/commits/"));
        refused(&format!("{line} --key-file {wrong}"), 2, "another key");
    }
    std::fs::write(&key, "k".repeat(32) + "\r\n").unwrap();
    succeed(&format!("{backup} --key-file {key}"));
    assert_eq!(written_by(&format!("restore {place} --key-file {key}")), exported(&node));
    refused(&format!("restore {place} --key-file {key} --at 1h --to {place}.db"), 2, "begins at");
}
