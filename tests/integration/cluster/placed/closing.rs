//! Closing a database changes nothing but its cost.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};

use super::BRIEF;
use crate::support::client::run_on;
use crate::support::process::{Node, request};
use crate::support::program::exit_and_text;
use crate::support::tenants::{admin, folders_of};
use crate::support::voters::Voters;
use crate::support::{retry, wait_until};

const BALANCE: &str = "SELECT CAST(substr(n, 9) AS INTEGER) FROM t";

fn single_with_tenant(dir: &Path, config: &str) -> Node {
    let mut node = Node::new(dir, "n0", &format!("{BRIEF}{config}"));
    node.start();
    node.wait_ready();
    admin(node.admin, "PUT", "/v1/databases/shop", &json!({})).unwrap();
    run_on(node.listen, "shop", "CREATE TABLE t AS SELECT 1 AS n", &[]).unwrap();
    node
}

fn restart_with(node: &mut Node, edit: impl FnOnce(String) -> String) {
    node.kill();
    let path = node.folder().join("syncline.toml");
    fs::write(&path, edit(fs::read_to_string(&path).unwrap())).unwrap();
    node.start();
    node.wait_ready();
}

/// Returns the status that shows it.
fn wait_closed(node: &Node) -> Json {
    retry("the copy closes", || {
        let is_finished = !folders_of(node, "shop")[0].join("unfinished").exists();
        let status = admin(node.admin, "GET", "/v1/status", &Json::Null)?;
        let is_closed = is_finished && status["placed"]["open"] == 0;
        if is_closed { Ok(status) } else { Err(status.to_string()) }
    })
}

fn files_below(folder: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { [path].into() }).collect()
}

/// `None` unless the file is a segment of commits, named `EPOCH-TAG-AFTER-LAST-LATEST.zst`.
fn last_version_in(file: &Path) -> Option<u64> {
    let (_, name) = file.to_str()?.rsplit_once("/commits/")?;
    name.split('-').nth(3)?.parse().ok()
}

fn location(node: &Node) -> String {
    let entry =
        retry("it is listed", || admin(node.admin, "GET", "/v1/databases/shop", &Json::Null));
    entry["backup"].as_str().unwrap().into()
}

fn is_backed_up(location: &str) -> bool {
    exit_and_text(&["backup", "verify", location]).0 == 0
}

fn has_metric(node: &Node, line: &str) -> bool {
    request(node.admin, "GET", "/metrics", "").unwrap().1.lines().any(|it| it == line)
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_single_node_reports_a_copy_that_does_not_open() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_with_tenant(dir.path(), "");
    wait_closed(&node);
    let mut files = files_below(&folders_of(&node, "shop")[0]).into_iter();
    let file = files.find(|path| path.extension().is_some_and(|it| it == "db")).unwrap();
    fs::File::options().write(true).open(file).unwrap().set_len(8192).unwrap();
    assert!(run_on(node.listen, "shop", "SELECT n FROM t", &[]).is_err());
    retry("the status has a finding", || {
        let (exit, said) = exit_and_text(&["status", &format!("http://{}", node.admin)]);
        if exit == 1 && said.contains("--from-backup") { Ok(()) } else { Err(said) }
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_damaged_leader_hands_over_and_is_repaired() {
    let voters = Voters::for_tenants(3, BRIEF);
    voters.create(0, "shop", &[0, 1, 2]);
    voters.write_to(0, "shop", "INSERT INTO t VALUES ('balance ' || 1000)");
    let node = &voters.group.nodes[0];
    let folder = folders_of(node, "shop").remove(0);
    let is_database = |path: &PathBuf| path.extension().is_some_and(|suffix| suffix == "db");
    let file = files_below(&folder).into_iter().find(is_database).unwrap();
    let outside = rusqlite::Connection::open(file).unwrap();
    outside.execute_batch("UPDATE t SET n = 'balance 9000'").unwrap();
    // With a corrupt log, `verify` ends with an error instead of a report.
    let first = "(SELECT min(version) FROM _syncline_log)";
    let corrupt = format!("UPDATE _syncline_log SET frames = x'00' WHERE version = {first}");
    outside.execute_batch(&corrupt).unwrap();
    drop(outside);
    voters.cli(0, "verify URL/shop");

    let kept = folder.join("shop.before-repair");
    wait_until("the copy is replaced", || kept.exists());
    assert_eq!(retry("a read", || run_on(node.listen, "shop", BALANCE, &[])).numbers(), [1000]);
    voters.settled(0);
    let kept = rusqlite::Connection::open(kept).unwrap();
    assert_eq!(kept.query_row(BALANCE, [], |row| row.get::<_, i64>(0)).unwrap(), 9000);
}

#[test]
fn damage_is_reported_after_a_restart_until_it_is_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = single_with_tenant(dir.path(), "");
    run_on(node.listen, "main", "CREATE TABLE t AS SELECT 1 AS n", &[]).unwrap();
    let url = format!("http://{}", node.admin);
    let verify = |name| exit_and_text(&["verify", &url, "--database", name]).0;
    for (name, folder, edit) in [
        ("shop", folders_of(&node, "shop").remove(0), "UPDATE t SET n = 9"),
        ("main", node.folder().into(), "CREATE INDEX theirs ON t (n)"),
    ] {
        let outside = rusqlite::Connection::open(folder.join(format!("{name}.db"))).unwrap();
        outside.execute_batch(edit).unwrap();
        assert_eq!(verify(name), 1);
    }
    node.kill();
    node.start();

    retry("it answers", || admin(node.admin, "GET", "/v1/status", &Json::Null));
    let (exit, printed) = exit_and_text(&["status", &url]);
    assert!(
        exit == 1 && printed.contains("index theirs") && printed.contains("table t"),
        "{printed}"
    );
    for name in ["main", "shop"] {
        let repair = ["verify", &url, "--database", name, "--repair"];
        wait_until("it is repaired", || exit_and_text(&repair).0 == 0);
    }
    restart_with(&mut node, |config| config);
    wait_until("all is well", || exit_and_text(&["status", &url]).0 == 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_database_closes_only_after_its_locks_have_expired() {
    let dir = tempfile::tempdir().unwrap();
    let node = single_with_tenant(dir.path(), "");
    let acquire = |owner| {
        let body = json!({"owner": owner, "ttl": "4s"});
        admin(node.listen, "POST", "/v1/databases/shop/locks/nightly", &body)
    };
    acquire("crashed").unwrap();
    wait_closed(&node);
    acquire("next").unwrap();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_read_stores_nothing_in_the_backup_and_the_next_write_does() {
    let dir = tempfile::tempdir().unwrap();
    let backups = dir.path().join("backups");
    let mut node = single_with_tenant(dir.path(), &format!("[backup]\nto = {backups:?}\n"));
    let location = location(&node);
    wait_closed(&node);
    let before = files_below(location.as_ref());
    run_on(node.listen, "shop", "SELECT n FROM t", &[]).unwrap();
    wait_closed(&node);
    // The maintenance may merge segments that were stored before, and delete redundant objects.
    let stored = before.iter().filter_map(|file| last_version_in(file)).max();
    for file in files_below(location.as_ref()).difference(&before) {
        let is_merged = last_version_in(file).is_some_and(|last| Some(last) <= stored);
        assert!(is_merged, "{file:?} is new, after {before:?}");
    }

    restart_with(&mut node, |config| config);
    assert!(has_metric(&node, "syncline_backup_up{database=\"*\"} 1"));
    run_on(node.listen, "shop", "INSERT INTO t VALUES (2)", &[]).unwrap();
    node.stop();
    let file = dir.path().join("restored.db");
    let (exit, printed) = exit_and_text(&["restore", &location, "--to", file.to_str().unwrap()]);
    assert_eq!(exit, 0, "{printed}");
    let restored = rusqlite::Connection::open(file).unwrap();
    assert_eq!(
        restored.query_row("SELECT sum(n) FROM t", [], |row| row.get::<_, i64>(0)).unwrap(),
        3
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_closed_database_reports_a_new_location_until_it_is_backed_up_there() {
    let dir = tempfile::tempdir().unwrap();
    let old = dir.path().join("old-backups");
    let mut node = single_with_tenant(dir.path(), &format!("[backup]\nto = {old:?}\n"));
    let location = location(&node).replace("old-backups", "new-backups");
    fs::create_dir(dir.path().join("new-backups")).unwrap();
    fs::write(&location, "a file is in the way of the folder").unwrap();
    wait_closed(&node);

    restart_with(&mut node, |config| config.replace("old-backups", "new-backups"));
    wait_until("the failure outlasts closing", || {
        assert!(has_metric(&node, "syncline_backup_up{database=\"*\"} 0"));
        wait_closed(&node)["health"].to_string().contains("shop: the backup fails")
    });
    restart_with(&mut node, |config| config);
    assert!(has_metric(&node, "syncline_placed_backups_failing 1"));

    fs::remove_file(&location).unwrap();
    wait_until("the finding ends", || has_metric(&node, "syncline_placed_backups_failing 0"));
    assert!(is_backed_up(&location));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_closed_database_stores_a_lost_backup_again() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("[backup]\nto = {:?}\nkeep_for = '16s'\n", dir.path().join("backups"));
    let node = single_with_tenant(dir.path(), &config);
    let location = location(&node);
    wait_closed(&node);
    fs::rename(&location, dir.path().join("lost")).unwrap();
    wait_until("it is back", || is_backed_up(&location));
}
