//! `restore = "if-empty"`: a database starts from its backup after the loss of every copy.

use std::fs;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::{exported, run, succeed, wait_backed_up, written_by};
use crate::support::peers::{Peer, Site, TABLE, equal};
use crate::support::process::request;
use crate::support::sickness::{health, wait_finding};
use crate::support::voters::Voters;
use crate::support::{retry, wait_until};

fn recovering_from(place: &Path, every: &str) -> String {
    format!("backup = {{ to = {place:?}, every = '{every}', restore = 'if-empty' }}")
}

fn lose_disk(node: &mut Peer) {
    node.kill();
    let _ = fs::remove_dir_all(node.folder().join("main.scratch"));
    node.wipe();
}

#[test]
fn a_node_starts_empty_only_if_the_place_is_and_else_goes_on_with_its_backup() {
    let site = Site::new();
    let folder = tempfile::tempdir().unwrap();
    let [place, away] = ["place", "away"].map(|name| folder.path().join(name));
    let mut node = site.start("a", &recovering_from(&place, "50ms"));
    node.sql(TABLE);
    node.insert(1);
    wait_backed_up(&node);
    lose_disk(&mut node);

    fs::rename(&place, &away).unwrap();
    fs::write(&place, "no folder").unwrap();
    node.start();
    assert_eq!(node.wait_ended(), 5);
    assert!(
        node.logged().contains("BACKUP_UNAVAILABLE") && !node.folder().join("main.db").exists()
    );
    fs::remove_file(&place).unwrap();
    fs::rename(&away, &place).unwrap();

    for id in 2..=3 {
        node.restart();
        node.insert(id);
        assert_eq!(node.ids(), Vec::from_iter(1..=id));
        wait_backed_up(&node);
        assert_eq!(written_by(&format!("restore {}", place.display())), exported(&node));
        lose_disk(&mut node);
    }
    assert!(succeed(&format!("backup verify {}", place.display())).starts_with("intact"));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_follower_that_returns_with_more_than_the_backup_stops_and_asks() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let mut leader = site.leader(&recovering_from(place.path(), "1h"));
    let mut ahead = site.follower("b", &leader, "");
    let mut level = site.follower("c", &leader, "");
    leader.wait_counted(2);
    leader.insert(1);
    equal(&[&leader, &ahead, &level]);
    level.kill();
    leader.stop();
    leader.restart();
    leader.wait_counted(1);
    wait_backed_up(&leader);
    leader.insert(2);
    ahead.kill();
    lose_disk(&mut leader);

    // A configured member that is silent may have more.
    let config = leader.folder().join("syncline.toml");
    let without_members = fs::read(&config).unwrap();
    leader.configure(&format!("role = 'leader'\nfollow = ['{}']", ahead.url()));
    leader.start();
    assert_eq!(leader.wait_ended(), 5);
    fs::write(&config, without_members).unwrap();

    leader.restart();
    level.restart();
    leader.wait_counted(1);
    leader.insert(3);
    ahead.start();
    wait_until("it asks", || ahead.status()["health"]["needs_decision"] == true);
    assert_eq!(ahead.ids(), [1, 2]);
    wait_finding(&leader, "history-refused");

    ahead.admin("resolve", json!({"keep": "peer"})).unwrap();
    equal(&[&leader, &level, &ahead]);
    ahead.replay_held();
    assert_eq!(equal(&[&leader, &level, &ahead]), [1, 2, 3]);
    wait_until("all is well", || [&leader, &ahead].iter().all(|it| health(it)["grade"] == "ok"));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_starts_from_the_backup_only_when_all_members_answer_and_are_empty() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("place");
    let section = format!("[databases.main]\n{}", recovering_from(&place, "50ms"));
    let mut voters = Voters::configured(&[section.as_str(); 3]).started();
    voters.group.write(0, "CREATE TABLE t (n INTEGER PRIMARY KEY)");
    let wait_stored = |voters: &Voters| {
        let leader = &voters.group.nodes[voters.healthy()];
        wait_until("the backup has all", || {
            let status = request(leader.admin, "GET", "/v1/status", "").unwrap().1;
            serde_json::from_str::<Json>(&status).unwrap()["databases"][0]["backup"]["behind"] == 0
        });
    };
    voters.insert(0, 1);
    wait_stored(&voters);

    // The place misses a write, and the leader's directory, which has it, is put aside.
    let away = tempfile::tempdir().unwrap();
    let leader = voters.healthy();
    fs::rename(&place, away.path().join("place")).unwrap();
    fs::write(&place, "no folder").unwrap();
    voters.insert(0, 9);
    voters.all().for_each(|i| voters.kill(i));
    fs::remove_file(&place).unwrap();
    fs::rename(away.path().join("place"), &place).unwrap();
    let old_directory = |i: usize| away.path().join(i.to_string());
    for i in voters.all() {
        let folder = voters.group.nodes[i].folder();
        fs::rename(folder, old_directory(i)).unwrap();
        fs::create_dir(folder).unwrap();
        fs::copy(old_directory(i).join("syncline.toml"), folder.join("syncline.toml")).unwrap();
    }

    voters.start(0);
    voters.start(1);
    voters.wait_problem(0, "waits for its cluster");
    assert!(voters.group.nodes.iter().all(|node| !node.logged().contains("restoring the backup")));
    voters.start(2);
    voters.healthy();
    voters.insert(1, 2);
    voters.all().for_each(|i| voters.wait_rows(i, &[1, 2]));
    wait_stored(&voters);
    assert!(succeed(&format!("backup verify {}", place.display())).starts_with("intact"));

    voters.kill(leader);
    let home = voters.group.nodes[leader].folder().to_owned();
    fs::remove_dir_all(&home).unwrap();
    fs::rename(old_directory(leader), &home).unwrap();
    voters.start(leader);
    voters.wait(leader, "it names the way on", |status| {
        status.problems.iter().any(|it| it.hint.contains("cluster reset"))
    });
    voters.kill(leader);
    voters.operate(leader, &format!("cluster reset -c {}/syncline.toml", home.display()));
    voters.start(leader);
    voters.wait_problem(leader, "has a conflicting history");
    voters.operate(leader, "resolve URL --keep peer");
    voters.wait_problem(leader, "are held");
    retry("the write is replayed", || match voters.cli(leader, "held replay URL 1") {
        (0, _) => Ok(()),
        (_, said) => Err(said),
    });
    voters.all().for_each(|i| voters.wait_rows(i, &[1, 2, 9]));
}

/// A running node whose backup has row 1.
fn backed_up_node(site: &Site, settings: &str) -> Peer {
    let node = site.start("a", settings);
    node.sql("CREATE TABLE t (n INTEGER PRIMARY KEY)");
    node.sql("INSERT INTO t VALUES (1)");
    wait_backed_up(&node);
    node
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_restores_even_if_only_one_member_has_the_setting() {
    // At most one of the two is first in line by its name.
    for restoring in 0..2 {
        let site = Site::new();
        let settings = recovering_from(&site.path("place"), "50ms");
        backed_up_node(&site, &settings).stop();
        let with = format!("[databases.main]\n{settings}");
        let without = with.replace("if-empty", "never");
        let mut sections = [without.as_str(); 3];
        sections[restoring] = &with;
        Voters::steady(&sections).started().wait_rows(2, &[1]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_that_found_the_writer_running_restores_only_after_a_restart() {
    let site = Site::new();
    let settings = recovering_from(&site.path("place"), "50ms");
    let mut production = backed_up_node(&site, &settings);
    let section = format!("[databases.main]\n{settings}");
    let without = section.replace("if-empty", "never");
    let mut voters = Voters::steady(&[&section, &without, &without]);
    voters.all().for_each(|i| voters.start(i));
    voters.wait_problem(0, "was found running");

    production.stop();
    let promote = format!("promote http://{}", voters.group.nodes[0].admin);
    wait_until("another attempt is refused", || run(&promote).1.contains("BACKUP_IN_USE"));
    voters.kill(0);
    voters.start(0);
    voters.wait_rows(0, &[1]);
}
