//! A node with an empty disk does not start empty beside its backup, and the way out that it names works.

use std::fs;

use super::damage::{backed_up, failed_start};
use super::{backup_to, run, succeed, wait_backed_up};
use crate::support::peers::{Peer, Site, TABLE};
use crate::support::process::request;
use crate::support::sickness::health;
use crate::support::voters::Voters;
use crate::support::wait_until;

#[test]
fn a_leader_refuses_until_it_is_told_to_restore() {
    let site = Site::new();
    let place = site.path("place");
    backed_up(&site, &place).stop();
    let host = site.start("host", "");
    for preset in ["readers", "leader", "relay"] {
        let settings = format!("preset = '{preset}'\nqueue = '{}'\n", host.url());
        let said = failed_start(&site, preset, &(settings + &backup_to(&place)));
        assert!(said.contains("BACKUP_FOREIGN") && said.contains("if-empty"), "{said}");
    }

    // `sqlite3` leaves such a file when you look for the database.
    let mut node = site.node("new", &backup_to(&place));
    fs::write(node.folder().join("main.db"), "").unwrap();
    node.start();
    assert_eq!(node.wait_ended(), 4);
    node.reconfigure("every =", "restore = 'if-empty', every =");
    node.restart();
    assert_eq!(node.ids(), [1, 2, 3]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_file_without_commits_or_tables_hides_no_backup() {
    let site = Site::new();
    for preset in ["readers", "leader"] {
        let site = Site::new();
        let place = site.path("place");
        backed_up(&site, &place).stop();
        let mut node = site.start("new", "");
        node.kill();
        node.configure(&format!("preset = '{preset}'\n{}", backup_to(&place)));
        node.start();
        assert_eq!(node.wait_ended(), 4);
        node.reconfigure("every =", "restore = 'if-empty', every =");
        node.restart();
        assert_eq!(node.ids(), [1, 2, 3]);
        assert_eq!(node.write(4, "syncline-acknowledge: disk").code, "");
    }

    let place = site.path("place");
    backed_up(&site, &place).stop();
    let mut clone = site.node("clone", &format!("backup = {{ restore_from = {place:?} }}"));
    let file = rusqlite::Connection::open(clone.folder().join("main.db")).unwrap();
    file.pragma_update(None, "journal_mode", "wal").unwrap();
    drop(file);
    clone.restart();
    assert_eq!(clone.ids(), [1, 2, 3]);
}

/// The guard ran only at a writer's start, so a reader that was promoted gave out the first keys again.
#[test]
fn an_empty_reader_is_promoted_only_beside_an_empty_location() {
    let site = Site::new();
    let place = site.path("place");
    backed_up(&site, &place).stop();
    let promote = |name: &str, backup: &str| {
        let backing = site.path(&format!("{name}.db"));
        let mut reader = site.node(
            name,
            &format!("role = 'reader'\nbacking = 'sqlite:{}'\n{backup}", backing.display()),
        );
        reader.start();
        wait_until("it is open", || {
            run(&format!("status http://{}", reader.admin)).1.contains("reader")
        });
        reader.promote(true)
    };
    for (name, backup) in [
        ("plain", backup_to(&place)),
        ("restores", format!("backup = {{ to = {place:?}, restore = 'if-empty' }}")),
        ("clone", format!("backup = {{ restore_from = {place:?} }}")),
    ] {
        assert_eq!(promote(name, &backup), Err("BACKUP_FOREIGN".into()), "{name}");
    }
    promote("first", &backup_to(&site.path("empty"))).unwrap();
}

#[test]
fn an_empty_database_starts_beside_its_own_backup_even_in_an_outage() {
    let site = Site::new();
    let place = site.path("place");
    let mut node = site.start("a", &backup_to(&place));
    wait_until("it has stored", || node.folder().join("main.backup-scan").exists());
    node.restart();
    node.kill();
    fs::remove_dir_all(&place).unwrap();
    fs::write(&place, "no folder").unwrap();
    node.restart();

    let mut new = site.start("new", "");
    new.kill();
    new.configure(&backup_to(&place));
    new.start();
    assert!(new.wait_ended() != 0 && new.logged().contains("BACKUP_UNAVAILABLE"));
}

#[test]
fn a_location_that_cannot_be_listed_is_not_taken_for_empty() {
    let site = Site::new();
    fs::write(site.path("place"), "no folder").unwrap();
    let said = failed_start(&site, "a", &backup_to(&site.path("place")));
    assert!(said.contains("BACKUP_UNAVAILABLE"), "{said}");
}

#[test]
fn a_node_that_gets_its_rows_from_a_peer_starts() {
    let site = Site::new();
    let settings = format!("acknowledge = 'disk'\n{}", backup_to(&site.path("place")));
    let mut leader = site.leader(&settings);
    leader.insert(1);
    wait_backed_up(&leader);
    let follower = site.follower("b", &leader, &settings);
    wait_until("it has the row", || follower.ids() == [1]);

    leader.kill();
    let _ = fs::remove_dir_all(leader.folder().join("main.scratch"));
    leader.wipe();
    leader.configure(&format!("role = 'leader'\nfollow = ['{}']", follower.url()));
    follower.promote(true).unwrap();
    leader.restart();
    assert_eq!(leader.ids(), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn one_of_many_writers_takes_no_write_until_it_has_rows() {
    let site = Site::new();
    let place = site.path("place");
    let [host, new_host] = ["host", "new-host"].map(|name| site.start(name, ""));
    let writer =
        |queue: String| format!("preset = 'writers'\nqueue = '{queue}'\n{}", backup_to(&place));
    let first = site.start("a", &writer(host.url()));
    first.sql(TABLE);
    first.insert(1);
    wait_backed_up(&first);

    let with_stream = site.start("b", &writer(host.url()));
    wait_until("it takes writes", || with_stream.write(2, "").code.is_empty());

    let status = |node: &Peer| run(&format!("status http://{}", node.admin)).1;
    wait_until("its backup fails", || status(&with_stream).contains("BACKUP_FOREIGN"));
    let said = status(&with_stream);
    assert!(said.contains("keep the data directory") && !said.contains("if-empty"), "{said}");

    let mut blank = site.node("c", &writer(new_host.url()));
    for _ in 0..2 {
        blank.kill();
        blank.start();
        wait_until("it is not ready", || {
            let answer = request(blank.listen, "GET", "/ready", "");
            answer.is_ok_and(|(status, why)| status == 503 && why.contains("would start empty"))
        });
        assert_eq!(blank.send(&[TABLE], "").code, "BACKUP_FOREIGN");
    }
    assert!(status(&blank).contains("--into URL"), "{}", status(&blank));
    assert!(health(&blank).to_string().contains("--into URL"), "{}", health(&blank));
    blank.reconfigure(&backup_to(&place), &backup_to(&site.path("new-place")));
    blank.restart();
    succeed(&format!("restore {} --into http://{} --yes", place.display(), blank.admin));
    assert!(blank.ids().contains(&1));
}

#[cfg(feature = "postgres")]
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_over_a_server_refuses_only_if_that_is_empty_too() {
    let Some(server) = crate::support::postgres::Server::get() else { return };
    let site = Site::new();
    let place = site.path("place");
    let over = |url: &str| format!("backing = '{url}'\n{}", backup_to(&place));
    let url = server.database();
    let mut node = site.start("a", &over(&url));
    wait_backed_up(&node);
    node.stop();
    // The backup is this empty database's own.
    let mut node = site.start("b", &over(&url));
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY)");
    wait_backed_up(&node);
    node.stop();
    site.start("c", &over(&url)).stop();

    let said = failed_start(&site, "d", &over(&server.database()));
    assert!(said.contains("--into URL") && !said.contains("if-empty"), "{said}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_waits_even_if_only_one_member_knows_the_backup() {
    let site = Site::new();
    let mut old = site.start("old", &backup_to(&site.path("place")));
    old.sql("CREATE TABLE t (n INTEGER PRIMARY KEY)");
    old.sql("INSERT INTO t VALUES (1)");
    old.stop();
    let section = format!("[databases.main]\n{}", backup_to(&site.path("place")));
    let mut voters = Voters::steady(&["[databases.main]", "[databases.main]", &section]);
    voters.all().for_each(|i| voters.start(i));
    voters.wait_problem(0, "would start empty");

    voters.kill(2);
    let file = voters.group.nodes[2].folder().join("syncline.toml");
    let settings = fs::read_to_string(&file).unwrap();
    fs::write(file, settings.replace("every = '50ms' }", "restore = 'if-empty' }")).unwrap();
    voters.start(2);
    voters.wait_rows(0, &[1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_restores_although_its_members_have_started_alone() {
    let site = Site::new();
    let place = site.path("place");
    let mut old = site.start("old", &backup_to(&place));
    old.sql("CREATE TABLE t (n INTEGER PRIMARY KEY)");
    old.sql("INSERT INTO t VALUES (1)");
    old.stop();
    let section = format!("[databases.main]\nbackup = {{ to = {place:?}, restore = 'if-empty' }}");
    let mut voters = Voters::steady(&[&section, &section, &section]);
    for i in voters.all() {
        let mut alone = site.start(&format!("alone-{i}"), "");
        alone.stop();
        for file in ["main.db", "main.db-wal"] {
            fs::copy(alone.folder().join(file), voters.group.nodes[i].folder().join(file)).unwrap();
        }
    }
    voters.all().for_each(|i| voters.start(i));
    voters.all().for_each(|i| voters.wait_rows(i, &[1]));
}
