//! The backup of all databases of a node: their list, and the notes that say which branch stands.
//!
//! `archive` was dropped. A staging node has written to the backup of `main` in a higher epoch, and the operator has kept
//! production's branch. Without the notes, a restore would give the rows of staging.

use std::fs;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::sample::{self, FIRST, LATER, SECOND};
use super::{
    Folder, assert_recorded, copy_data, expected, fixture_to_write, fixtures, operate, save,
};
use crate::support::ports::Ports;
use crate::support::process::Node;
use crate::support::retry;

const LEADER: &str = "preset = 'leader'\nacknowledge = 'disk'\n";

/// Nothing expires, however old the fixture is.
const BACKUP: &str = "every = '50ms'\nkeep_for = '10000d'\nrestore = 'if-empty'\n";

/// The notes have their writers' addresses, at which a restore looks for a running writer.
const PORTS: [u16; 2] = [31_070, 31_073];

#[test]
fn the_backups_of_a_fleet_restore_and_go_on() {
    if let Some(fixture) = fixture_to_write("fleet-backup") {
        write_fixture(&fixture);
    }
    for fixture in fixtures("fleet-backup") {
        restores_and_goes_on(&fixture);
    }
}

fn restores_and_goes_on(fixture: &Path) {
    let [ports, _of_staging] = PORTS.map(|first| Ports::wait_for(first, 3));
    let (folder, expected) = (Folder::copy_of(fixture), expected(fixture));
    assert_recorded(&listing(&folder, "backup", "database"), &expected["databases"]);
    assert_recorded(&listing(&folder, "backup/main", "branch"), &expected["branches"]);
    assert_restores(&folder, &[FIRST, SECOND]);
    let branch = expected["staging"].as_str().unwrap();
    folder.run(&format!("restore backup/main --branch {branch} --to staging.db")).exits(0);
    let of_staging = sample::contents(&folder.open("staging.db"));
    assert_eq!(of_staging, sample::contents_after(&[FIRST, LATER]));

    // An empty node gets every database back, and adds its own commits to the backup.
    let mut node = production(&folder, ports);
    for database in ["main", "shop"] {
        sample::wait_for(&node, database, &[FIRST, SECOND]);
        sample::write(&node, database, LATER);
    }
    insist("database undrop", &node, &["archive"]);
    sample::wait_for(&node, "archive", &[FIRST]);
    node.stop();
    assert_restores(&folder, &[FIRST, SECOND, LATER]);
}

fn assert_restores(folder: &Folder, steps: &[&[&str]]) {
    folder.run("backup verify backup").exits(0);
    fs::create_dir(folder.path("restored")).unwrap();
    folder.run("restore backup --to restored").exits(0);
    for database in ["main", "shop"] {
        let contents = sample::contents(&folder.open(&format!("restored/{database}.db")));
        assert_eq!(contents, sample::contents_after(steps), "{database}");
    }
    fs::remove_dir_all(folder.path("restored")).unwrap();
}

fn write_fixture(fixture: &Path) {
    let [ports, of_staging] = PORTS.map(|first| Ports::wait_for(first, 3));
    let folder = Folder::for_previous();
    let mut node = production(&folder, ports);
    insist("database create", &node, &["shop"]);
    insist("database create", &node, &["archive"]);
    for database in ["main", "shop", "archive"] {
        sample::write(&node, database, FIRST);
    }
    node.stop();

    let to = folder.path("backup/main");
    let settings = format!("{LEADER}[databases.main.backup]\nto = {to:?}\n{BACKUP}");
    let mut staging = start(&folder, Node::on(of_staging, folder.dir.path(), "staging", &settings));
    sample::write(&staging, "main", LATER);
    staging.stop();

    node.start();
    node.wait_ready();
    insist("database drop", &node, &["archive", "--yes"]);
    sample::write(&node, "main", SECOND);
    sample::write(&node, "shop", SECOND);
    let [kept, closed] = [&node, &staging].map(|node| newest_branch(&folder, node));
    folder.run(&format!("backup keep backup/main {kept} --yes")).exits(0);
    retry("production has recovered", || operate("status", &node, &[]));
    node.stop();

    copy_data(&folder.path("backup"), &fixture.join("backup"));
    let databases = listing(&folder, "backup", "database");
    let branches = listing(&folder, "backup/main", "branch");
    save(fixture, &[], &json!({"databases": databases, "branches": branches, "staging": closed}));
}

fn newest_branch(folder: &Folder, node: &Node) -> String {
    let address = format!("http://{}", node.listen);
    retry("the backup has two branches", || {
        let branches = listing(folder, "backup/main", "branch");
        let own = branches.iter().rfind(|line| line["address"] == address);
        let name = own.filter(|_| branches.len() > 1).and_then(|line| line["branch"].as_str());
        name.map(String::from).ok_or(format!("{branches:?}"))
    })
}

/// The lines of `backup list` that have this type.
fn listing(folder: &Folder, location: &str, kind: &str) -> Vec<Json> {
    let mut lines = folder.run(&format!("backup list {location} --json")).lines();
    lines.retain(|line| line["type"] == kind);
    for line in &mut lines {
        // This is a file's modification time, which a checkout does not keep.
        line.as_object_mut().unwrap().remove("stored_at");
    }
    lines
}

fn production(folder: &Folder, ports: Ports) -> Node {
    let settings = format!(
        "{LEADER}format_upgrade = 'now'\n[template]\nkeep_dropped = '10000d'\n\
         [backup]\nto = {:?}\n{BACKUP}",
        folder.path("backup")
    );
    start(folder, Node::on(ports, folder.dir.path(), "a", &settings))
}

fn start(folder: &Folder, mut node: Node) -> Node {
    node.program = Some(folder.program.clone());
    node.start();
    node.wait_ready();
    node
}

fn insist(command: &str, node: &Node, rest: &[&str]) {
    retry(command, || operate(command, node, rest));
}
