//! Backups that released versions wrote, with and without a key. Each has a snapshot with rows, and later commits.

use std::fs;
use std::path::Path;

use rusqlite::Connection;
use serde_json::{Value as Json, json};

use super::sample::{self, FIRST, LATER, SECOND};
use super::{
    assert_recorded, assert_verified, copy_data, expected, fixture_to_write, fixtures, operate,
    pass_for_the_original, save, version,
};
use crate::support::process::{Node, request};
use crate::support::program::{exit_and_text, previous_version};
use crate::support::tenants::admin;
use crate::support::{retry, wait_until};

const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const LEADER: &str = "preset = 'leader'\nacknowledge = 'disk'\nformat_upgrade = 'now'\n";
const RESTORE_POINTS: &str = "/v1/databases/main/restore-points";

#[test]
fn plain_backups_restore_and_go_on() {
    all_versions_restore("backup", None);
}

#[test]
fn encrypted_backups_restore_and_go_on() {
    all_versions_restore("encrypted-backup", Some(KEY));
}

fn all_versions_restore(kind: &str, key: Option<&str>) {
    if let Some(fixture) = fixture_to_write(kind) {
        write_fixture(&Backup::new(key), &fixture);
    }
    for fixture in fixtures(kind) {
        eprintln!("{}", fixture.display());
        restores_and_goes_on(&Backup::new(key), &fixture);
    }
}

fn restores_and_goes_on(backup: &Backup, fixture: &Path) {
    copy_data(fixture, backup.dir.path());
    let after_first = expected(fixture)["version_after_first"].to_string();
    backup.run(&["backup", "verify"]);
    assert_eq!(backup.restore(&["--position", &after_first]), sample::contents_after(&[FIRST]));
    assert_eq!(backup.restore(&[]), sample::contents_after(&[FIRST, SECOND]));

    // An empty node starts from the old backup, and adds its own commits to it.
    let mut node = backup.node();
    node.start();
    node.wait_ready();
    sample::wait_for(&node, "main", &[FIRST, SECOND]);
    sample::write(&node, "main", LATER);
    assert_verified(&node);
    wait_backed_up(&node);
    node.stop();
    backup.run(&["backup", "verify"]);
    assert_eq!(backup.restore(&[]), sample::contents_after(&[FIRST, SECOND, LATER]));
}

fn write_fixture(backup: &Backup, fixture: &Path) {
    // The first rows are written before the backup is configured, so that they are in its snapshot.
    let mut node = Node::new(backup.dir.path(), "a", LEADER);
    node.program = previous_version();
    node.start();
    sample::write(&node, "main", FIRST);
    node.stop();

    let mut node = backup.node();
    node.program = previous_version();
    node.start();
    node.wait_ready();
    wait_backed_up(&node);
    let after_first = version(&node);
    sample::write(&node, "main", SECOND);
    wait_backed_up(&node);
    node.stop();
    copy_data(Path::new(&backup.location), &fixture.join("objects"));
    save(fixture, &[], &json!({"version_after_first": after_first}));
}

/// The backup was damaged only while it was checked, so nothing but the stored result tells of that.
#[test]
fn a_failed_check_is_reported_until_a_new_one_lets_the_node_go_on() {
    if let Some(fixture) = fixture_to_write("backup-check") {
        write_check_fixture(&Backup::new(None), &fixture);
    }
    for fixture in fixtures("backup-check") {
        eprintln!("{}", fixture.display());
        let backup = Backup::new(None);
        copy_data(&fixture, backup.dir.path());
        pass_for_the_original(backup.dir.path());
        let mut node = backup.node();
        // A result holds only for its own location, which an upgrade does not move.
        let mut recorded = expected(&fixture);
        let file = node.folder().join("main.backup-check");
        let stored = fs::read_to_string(&file).unwrap();
        let old_location = recorded["location"].to_string();
        recorded["location"] = json!(backup.location);
        fs::write(file, stored.replace(&old_location, &recorded["location"].to_string())).unwrap();

        node.start();
        node.wait_ready();
        let points = retry("it lists", || admin(node.admin, "GET", RESTORE_POINTS, &Json::Null));
        assert_recorded(&[points["last_check"].clone()], &json!([recorded]));
        let status = operate("status", &node, &[]).unwrap_err();
        assert!(status.contains("the last check of the backup has failed"), "{status}");

        wait_backed_up(&node);
        assert_eq!(check(&node)["problems"], json!([]));
        retry("all is well", || operate("status", &node, &[]));
    }
}

fn write_check_fixture(backup: &Backup, fixture: &Path) {
    let mut node = backup.node();
    node.program = previous_version();
    node.start();
    node.wait_ready();
    sample::write(&node, "main", FIRST);
    wait_backed_up(&node);

    let first_in = |folder: &Path| fs::read_dir(folder).unwrap().next().unwrap().unwrap().path();
    let snapshot = first_in(&first_in(Path::new(&backup.location)).join("snapshots"));
    let intact = fs::read(&snapshot).unwrap();
    fs::write(&snapshot, vec![0; intact.len()]).unwrap();
    let failed = check(&node);
    assert_ne!(failed["problems"], json!([]));
    fs::write(&snapshot, intact).unwrap();

    node.stop();
    copy_data(Path::new(&backup.location), &fixture.join("objects"));
    save(fixture, &[node], &failed);
}

/// Has the node replay its backup, and returns the result that it keeps.
fn check(node: &Node) -> Json {
    let path = format!("{RESTORE_POINTS}/verify");
    let (status, answer) = request(node.admin, "POST", &path, "{}").unwrap();
    assert_eq!(status, 200, "{answer}");
    admin(node.admin, "GET", RESTORE_POINTS, &Json::Null).unwrap()["last_check"].take()
}

fn wait_backed_up(node: &Node) {
    let latest = version(node);
    wait_until("the backup has every commit", || {
        let (_, body) = request(node.admin, "GET", "/v1/status", "").unwrap();
        let status: Json = serde_json::from_str(&body).unwrap();
        status["databases"][0]["backup"]["version"].as_u64() >= Some(latest)
    });
}

/// A backup location in a temporary folder.
struct Backup {
    dir: tempfile::TempDir,
    location: String,
    key_file: Option<String>,
}

impl Backup {
    fn new(key: Option<&str>) -> Backup {
        let dir = tempfile::tempdir().unwrap();
        let location = dir.path().join("objects").display().to_string();
        let mut key_file = None;
        if let Some(key) = key {
            let path = dir.path().join("backup.key");
            fs::write(&path, key).unwrap();
            key_file = Some(path.display().to_string());
        }
        Backup { dir, location, key_file }
    }

    /// Configures a leader that backs up to this location. Nothing expires, however old the fixture is.
    fn node(&self) -> Node {
        let mut settings = format!(
            "{LEADER}[databases.main.backup]\nto = {:?}\nevery = '50ms'\nkeep_for = '10000d'\n\
             restore = 'if-empty'\n",
            self.location
        );
        if let Some(key_file) = &self.key_file {
            settings += &format!("key_file = {key_file:?}\n");
        }
        Node::new(self.dir.path(), "a", &settings)
    }

    /// Runs a command on this backup, and expects it to succeed.
    fn run(&self, command: &[&str]) {
        let mut arguments = command.to_vec();
        arguments.push(&self.location);
        if let Some(key_file) = &self.key_file {
            arguments.extend(["--key-file", key_file]);
        }
        let (exit, printed) = exit_and_text(&arguments);
        assert_eq!(exit, 0, "{arguments:?}: {printed}");
    }

    /// Restores to a file, and returns the file's contents.
    fn restore(&self, options: &[&str]) -> String {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("restored.db");
        self.run(&[&["restore", "--to", file.to_str().unwrap()], options].concat());
        sample::contents(&Connection::open(file).unwrap())
    }
}
