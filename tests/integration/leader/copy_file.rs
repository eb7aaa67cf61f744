//! A copy under a fixed name. The test's process reads it with plain SQLite.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rusqlite::{Connection, OpenFlags};
use serde_json::json;

use crate::support::links::forget_unsynced;
use crate::support::peers::{Peer, Site, equal};
use crate::support::process::ask;
use crate::support::{SHIM, sized, wait_until};

const ALONE: &str = "acknowledge = 'disk'";

fn key(file: &Path) -> String {
    format!("copy_file = {file:?}")
}

/// A leader with row 1, its follower, and the follower's file.
fn pair(site: &Site) -> (Peer, Peer, PathBuf) {
    let file = site.path("replica.db");
    let a = site.leader(ALONE);
    a.insert(1);
    let b = site.follower("b", &a, &key(&file));
    equal(&[&a, &b]);
    (a, b, file)
}

/// The follower has every acknowledged write, so only its own rows can keep it from leading.
fn promotable_pair(site: &Site) -> (Peer, Peer, PathBuf) {
    let (a, file) = (site.leader(""), site.path("replica.db"));
    let b = site.follower("b", &a, &key(&file));
    a.wait_counted(1);
    a.insert(1);
    equal(&[&a, &b]);
    (a, b, file)
}

fn reader(file: &Path) -> Connection {
    Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap()
}

fn ids(reader: &Connection) -> String {
    reader.query_row("SELECT group_concat(id ORDER BY id) FROM t", [], |row| row.get(0)).unwrap()
}

fn pragma(reader: &Connection, name: &str) -> String {
    let sql = format!("SELECT CAST({name} AS TEXT) FROM pragma_{name}");
    reader.query_row(&sql, [], |row| row.get(0)).unwrap()
}

/// Adds a row behind the node's back, which only a rebuild removes. The returned connection's lock delays that rebuild.
fn damage(file: &Path) -> Connection {
    let tool = Connection::open(file).unwrap();
    tool.execute_batch("INSERT INTO t VALUES (99, 0); BEGIN IMMEDIATE").unwrap();
    tool
}

fn rebuild(node: &Peer) {
    node.admin("verify", json!({"mode": "repair"})).unwrap();
}

fn copies_in_data_dir(node: &Peer) -> usize {
    let files = fs::read_dir(node.folder()).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|it| it == "db")).count()
}

fn assert_refused(node: &mut Peer) {
    node.start();
    assert_eq!(node.wait_ended(), 2);
    assert!(node.logged().contains("COPY_FILE_REFUSED"));
}

/// A connection stays with its file. If a rebuild put another file there, it would serve old rows for ever.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_open_connection_sees_the_rows_of_a_rebuild() {
    let site = Site::new();
    let (a, b, file) = pair(&site);
    let tool = damage(&file);
    let [idle, busy] = [reader(&file), reader(&file)];
    busy.execute_batch("BEGIN").unwrap();
    assert_eq!([ids(&idle), ids(&busy)], ["1,99", "1,99"]);
    drop(tool);

    rebuild(&b);
    a.insert(2);
    equal(&[&a, &b]);
    assert_eq!([ids(&idle), ids(&busy)], ["1,2", "1,99"]);
    busy.execute_batch("COMMIT").unwrap();
    assert_eq!(ids(&busy), "1,2");
    assert_eq!(copies_in_data_dir(&b), 0);
}

#[test]
fn a_tools_write_is_removed_at_once_and_keeps_the_node_from_leading() {
    let site = Site::new();
    let (mut a, mut b, file) = promotable_pair(&site);
    damage(&file);
    wait_until("the running node has removed the row", || ids(&reader(&file)) == "1");
    b.stop();
    damage(&file);
    b.restart();
    wait_until("the restarted node has removed the row", || ids(&reader(&file)) == "1");

    a.kill();
    damage(&file);
    assert_eq!(b.promote(false).unwrap_err(), "LOSS_POSSIBLE");
    b.promote(true).unwrap();
    assert_eq!(b.status()["state"], "source-damaged");
    a.restart();
    b.wait_counted(1);
    b.admin("verify", json!({"mode": "adopt"})).unwrap();
    assert_eq!(equal(&[&b, &a]), [1, 99]);
}

/// The leader's own damage delays the repair here. Its death, or a large copy, would do the same.
#[test]
fn a_tools_write_that_was_found_but_not_yet_removed_keeps_the_node_from_leading() {
    let site = Site::new();
    let (mut a, b, file) = promotable_pair(&site);
    a.change_file("INSERT INTO t VALUES (9, 0)");
    damage(&file);
    wait_until("the repair has failed", || b.status()["state"] == "source-damaged");
    a.kill();
    assert_eq!(b.promote(false).unwrap_err(), "LOSS_POSSIBLE");
}

/// A reader that may not write cannot create `-wal` and `-shm`, so they must outlast the node.
#[test]
fn the_group_may_read_all_three_files_also_while_the_node_is_down() {
    let site = Site::new();
    let (_a, mut b, _) = pair(&site);
    b.stop();
    for name in ["replica.db", "replica.db-wal", "replica.db-shm"] {
        let mode = fs::metadata(site.path(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640, "{name}");
    }
}

#[test]
fn the_file_stays_through_restarts_and_changes_of_role() {
    let site = Site::new();
    let (a, mut b, file) = pair(&site);
    let open = reader(&file);
    a.wait_counted(1);
    b.promote(false).unwrap();
    b.insert(2);
    assert_eq!(ids(&open), "1,2");
    b.restart();
    b.sql("VACUUM");
    b.wait_counted(1);
    a.promote(false).unwrap();
    a.insert(3);
    equal(&[&a, &b]);
    assert_eq!(ids(&open), "1,2,3");
}

/// A leader alone has no other node to copy from.
#[test]
fn a_node_keeps_its_rows_when_the_key_comes_changes_and_goes() {
    let site = Site::new();
    let [first, second] = ["first.db", "second.db"].map(|name| site.path(name));
    let mut a = site.leader(ALONE);
    a.insert(1);
    a.configure(&key(&first));
    a.restart();
    a.insert(2);
    assert_eq!(copies_in_data_dir(&a), 0);

    a.reconfigure(&key(&first), &key(&second));
    a.restart();
    a.insert(3);
    a.reconfigure(&key(&second), "");
    a.restart();
    a.insert(4);
    assert_eq!(a.ids(), [1, 2, 3, 4]);
    assert_eq!([ids(&reader(&first)), ids(&reader(&second))], ["1,2", "1,2,3"]);

    // Another program may have taken the abandoned file over.
    a.stop();
    a.configure(&key(&second));
    assert_refused(&mut a);
}

#[test]
fn a_file_that_was_moved_with_its_folder_is_still_the_copy() {
    let site = Site::new();
    fs::create_dir(site.path("old")).unwrap();
    let mut a = site.leader(&format!("{ALONE}\n{}", key(&site.path("old/replica.db"))));
    a.insert(1);
    a.kill();
    fs::rename(site.path("old"), site.path("new")).unwrap();
    assert_refused(&mut a);
    a.reconfigure("old/", "new/");
    a.restart();
    assert_eq!(a.ids(), [1]);
}

#[test]
fn a_file_that_is_not_the_nodes_copy_is_never_overwritten() {
    let site = Site::new();
    let (a, mut b, file) = pair(&site);
    assert_refused(&mut site.node("c", &format!("follow = ['{}']\n{}", a.url(), key(&file))));

    // The copy's WAL still lies beside it.
    b.kill();
    let other = site.path("other.db");
    Connection::open(&other).unwrap().execute_batch("CREATE TABLE mine (x)").unwrap();
    for content in [fs::read(other).unwrap(), b"no database".repeat(100)] {
        fs::write(&file, &content).unwrap();
        assert_refused(&mut b);
        assert!(fs::read(&file).unwrap() == content);
    }

    fs::remove_file(&file).unwrap();
    b.restart();
    equal(&[&a, &b]);
    assert_eq!(ids(&reader(&file)), "1");
}

/// A rebuild makes pages of 4 KiB, and a file in WAL mode cannot change their size.
#[test]
fn a_file_with_other_pages_and_another_encoding_is_rebuilt() {
    let site = Site::new();
    let file = site.path("replica.db");
    let mut a = site.node("a", &format!("preset = 'leader'\n{ALONE}\n{}", key(&file)));
    let sql = "PRAGMA page_size = 16384; PRAGMA encoding = 'UTF-16le'; \
               CREATE TABLE t (id INTEGER PRIMARY KEY, v); INSERT INTO t VALUES (1, 'größer')";
    Connection::open(a.folder().join("main.db")).unwrap().execute_batch(sql).unwrap();
    a.restart();
    let b = site.follower("b", &a, "");
    a.wait_counted(1);
    b.promote(false).unwrap();
    b.wait_counted(1);

    let open = reader(&file);
    let tool = damage(&file);
    assert_eq!(ids(&open), "1,99");
    drop(tool);
    rebuild(&a);
    b.insert(2);
    equal(&[&a, &b]);
    assert_eq!(ids(&open), "1,2");
    let found = ["page_size", "encoding", "integrity_check"].map(|name| pragma(&open, name));
    assert_eq!(found, ["16384", "UTF-16le", "ok"]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_that_is_killed_while_it_overwrites_the_file_leaves_a_whole_copy() {
    let site = Site::new();
    let (a, mut b, file) = pair(&site);
    a.sql("CREATE TABLE large AS SELECT randomblob(100000) AS v FROM generate_series(1, 100)");
    equal(&[&a, &b]);
    let wal = site.path("replica.db-wal");
    let inode = fs::metadata(&file).unwrap().ino();
    for _ in 0..sized(2, 5, 30) {
        let tool = damage(&file);
        let open = reader(&file);
        assert_eq!(ids(&open), "1,99");
        let written = fs::metadata(&wal).unwrap().modified().unwrap();
        drop(tool);
        let _asked = ask(b.admin, "POST", "/v1/databases/main/verify", r#"{"mode": "repair"}"#);
        wait_until("pages arrive", || fs::metadata(&wal).unwrap().modified().unwrap() > written);
        b.kill();
        drop(open);
        assert_eq!(pragma(&reader(&file), "integrity_check"), "ok");

        b.restart();
        assert_eq!(copies_in_data_dir(&b), 0);
        rebuild(&b);
        assert_eq!(equal(&[&a, &b]), [1]);
    }
    assert_eq!(fs::metadata(&file).unwrap().ino(), inode);
}

#[test]
fn a_power_loss_takes_no_confirmed_write_from_the_file() {
    let site = Site::new();
    let file = site.path("replica.db");
    let a = site.leader("");
    let mut b = site.follower("b", &a, &key(&file));
    b.stop();
    for (id, rebuilds, expected) in [(1, false, "1"), (2, true, "1,2"), (3, false, "1,2,3")] {
        b.start_with(&[("LD_PRELOAD", SHIM.clone()), ("SHIM_UNSYNCED", "1".into())]);
        b.wait_ready();
        a.wait_counted(1);
        if rebuilds {
            damage(&file);
        }
        a.insert(id);
        if rebuilds {
            rebuild(&b);
        }
        b.kill();
        forget_unsynced(b.folder());
        forget_unsynced(file.parent().unwrap());
        assert_eq!(pragma(&reader(&file), "integrity_check"), "ok");
        assert_eq!(ids(&reader(&file)), expected);
    }
}
