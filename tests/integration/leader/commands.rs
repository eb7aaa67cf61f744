//! What an operator sees of a leader and its followers: status, metrics, `cluster`, `promote` and `explain`.

use std::path::Path;

use crate::support::process::{Node, execute, request};
use crate::support::program::exit_and_text;
use crate::support::retry;

#[track_caller]
fn expect(arguments: &[&str], exit: i32, parts: &[&str]) {
    let (code, text) = exit_and_text(arguments);
    assert_eq!(code, exit, "{arguments:?}: {text}");
    for part in parts {
        assert!(text.contains(part), "{arguments:?} does not say {part:?}: {text}");
    }
}

fn admin(node: &Node) -> String {
    format!("http://{}", node.admin)
}

fn wait_for(node: &Node, path: &str, holds: impl Fn(&str) -> bool) {
    retry(path, || {
        let (_, text) = request(node.admin, "GET", path, "").unwrap();
        if holds(&text) { Ok(()) } else { Err(format!("{text}\n{}", node.logged())) }
    });
}

fn wait_for_series(node: &Node, name: &str, value: &str, count: usize) {
    let matches = |line: &&str| {
        line.starts_with(&format!("{name}{{")) && line.ends_with(&format!(" {value}"))
    };
    wait_for(node, "/metrics", |text| text.lines().filter(matches).count() == count);
}

/// A leader and two followers that have confirmed its one commit.
fn three_nodes(dir: &Path, settings: &str) -> [Node; 3] {
    let start = |name, settings: &str| {
        let mut node = Node::new(dir, name, &format!("preset = 'leader'\n{settings}\n"));
        node.start();
        node.wait_ready();
        node
    };
    let a = start("a", settings);
    let [b, c] = ["b", "c"].map(|name| start(name, &format!("follow = ['http://{}']", a.listen)));
    wait_for_series(&a, "syncline_followers", "2", 1);
    execute(a.listen, "CREATE TABLE t (x INTEGER PRIMARY KEY)", &[]).unwrap();
    wait_for_series(&a, "syncline_follower_confirmed_version", "1", 2);
    wait_for_series(&a, "syncline_follower_lag_commits", "0", 2);
    [a, b, c]
}

#[test]
fn status_shows_both_roles_before_and_after_a_hand_over() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b, _c] = three_nodes(dir.path(), "");
    expect(&["status", &admin(&a)], 0, &["leader", "followers(1)", "CONFIRMED", "counts"]);
    expect(&["status", &admin(&b)], 0, &[&format!("follows http://{}; the leader is", a.listen)]);
    expect(&["cluster", "status", &admin(&b)], 0, &["the leader is a", "MEMBER"]);
    expect(
        &["promote", &admin(&b), "--accept-loss"],
        0,
        &["b is the leader", "has every write", "survives restarts"],
    );
    expect(
        &["cluster", "status", &admin(&b), "--json"],
        0,
        &[r#""role":"leader""#, r#""type":"cluster""#],
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn dead_followers_degrade_the_leader_and_can_be_removed() {
    let dir = tempfile::tempdir().unwrap();
    let [a, mut b, mut c] = three_nodes(dir.path(), "on_timeout = 'degrade'");
    b.kill();
    c.kill();
    execute(a.listen, "INSERT INTO t VALUES (1)", &[]).unwrap();
    wait_for_series(&a, "syncline_degraded", "1", 1);
    let url = admin(&a);
    expect(&["status", &url], 1, &["degraded", "silent"]);
    expect(&["cluster", "remove", &url, "x/y"], 2, &["FOLLOWER_UNKNOWN"]);
    expect(&["cluster", "remove", &url, "b"], 0, &["removed follower b"]);
    expect(&["cluster", "remove", &url, "c"], 4, &["--accept-loss"]);
    expect(&["cluster", "remove", &url, "c", "--accept-loss"], 0, &["removed follower c"]);
    wait_for_series(&a, "syncline_follower_lag_commits", "1", 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn two_forced_promotions_name_their_risk_and_need_a_decision() {
    let dir = tempfile::tempdir().unwrap();
    let [mut a, mut b, mut c] = three_nodes(dir.path(), "");
    a.kill();
    c.kill();
    expect(&["promote", &admin(&b)], 4, &["LOSS_POSSIBLE"]);
    expect(&["promote", &admin(&b), "--accept-loss"], 0, &["may be lost", &c.listen.to_string()]);
    b.kill();
    c.start();
    c.wait_ready();
    expect(&["promote", &admin(&c), "--accept-loss"], 0, &["may be lost"]);
    b.start();
    wait_for_series(&c, "syncline_history_disputed", "1", 1);
    expect(&["status", &admin(&c)], 4, &["--keep peer"]);
    expect(&["resolve", &admin(&c), "--keep", "peer"], 0, &["following continues"]);
    wait_for_series(&b, "syncline_followers", "1", 1);
}

#[test]
fn explain_says_what_the_loss_of_the_leaders_disk_costs() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (setting, lost) in [
        ("", "nothing that was acknowledged"),
        ("acknowledge = 'disk'", "acknowledged writes that no follower has"),
        ("on_timeout = 'degrade'", "writes acknowledged while degraded"),
    ] {
        std::fs::write(&file, format!("[databases.main]\npreset = 'leader'\n{setting}")).unwrap();
        let cost = format!("leader's disk\n    lost:      {lost}");
        expect(
            &["explain", "-c", file.path().to_str().unwrap()],
            0,
            &["leader of preset leader", &cost],
        );
    }
}

#[test]
fn explain_says_what_a_change_of_policy_changes_and_how_to_make_it() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = "[node]\nname = 'a'\n[cluster]\nmembers = 'a=http://localhost:1,b=http://b:1,c=http://c:1'\n[databases.main]\n";
    let [single, quorum, disk] = [
        ("single", String::new()),
        ("quorum", cluster.into()),
        ("disk", format!("{cluster}acknowledge = 'disk'")),
    ]
    .map(|(name, text)| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    });
    expect(&["explain", "-c", &quorum], 0, &["manager", "majority of the members"]);
    expect(
        &["explain", "-c", &quorum, "--from", &single],
        0,
        &["- ORDER leader", "+ ORDER manager", "with [cluster]"],
    );
    expect(
        &["explain", "-c", &disk, "--from", &quorum],
        0,
        &["no automatic failover", "--acknowledge disk`"],
    );
    expect(&["explain", "-c", &disk, "--from", &disk, "--json"], 0, &["\"ends\":[]"]);
}
