//! Nodes of the previous release and new ones back up to one folder, and lead in turn.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::Command;

use rusqlite::Connection;

use super::deployment::{A, B, C, Deployment};
use super::{operate, upgrade_node, version};
use crate::support::ports::Ports;
use crate::support::program::{PROGRAM, previous_version};
use crate::support::retry;

#[test]
fn old_and_new_leaders_share_a_backup_during_a_rolling_upgrade() {
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path();
    let settings = format!("backup = {{ to = {location:?}, every = '50ms' }}");
    let ports = [(); 3].map(|()| Ports::reserve(3));
    let mut deployment = Deployment::with_settings("leader", ports, &settings);
    deployment.create();
    let mut written = 0;
    write_more(&deployment, &mut written);
    wait_backed_up(&deployment, A);
    assert_both_restore(location, written);

    for (leader, is_upgraded) in [(B, true), (C, false), (A, true)] {
        if is_upgraded {
            upgrade_node(&mut deployment.nodes[leader]);
        }
        // Nothing waits for the backup here, so either leader may store these rows, or both.
        write_more(&deployment, &mut written);
        retry("it is promoted", || operate("promote", &deployment.nodes[leader], &[]));
        write_more(&deployment, &mut written);
        wait_backed_up(&deployment, leader);
        assert_both_restore(location, written);
    }

    upgrade_node(&mut deployment.nodes[C]);
    write_more(&deployment, &mut written);
    // The leader's clean stop lists the folder, and exits with 0 only if a default restore gives its history.
    for node in &mut deployment.nodes {
        node.stop();
        // The log has every problem that a backup has had. An upload that meets a handover fails with another code.
        for alarm in ["BACKUP_", "the backup has lost"] {
            assert!(!node.logged().contains(alarm), "a false alarm: {alarm}");
        }
    }
    assert_both_restore(location, written);
    assert_nothing_is_claimed(location);
}

fn write_more(deployment: &Deployment, written: &mut usize) {
    deployment.write_everywhere(*written);
    *written += deployment.nodes.len();
}

fn wait_backed_up(deployment: &Deployment, leader: usize) {
    assert_eq!(deployment.status(leader)["replication"]["role"], "leader");
    let latest = version(&deployment.nodes[leader]);
    retry("the backup has every commit and no problem", || {
        let backup = deployment.status(leader)["backup"].take();
        let is_well = backup["problem"].is_null() && backup["version"].as_u64() >= Some(latest);
        is_well.then_some(()).ok_or_else(|| backup.to_string())
    });
}

fn assert_both_restore(location: &Path, written: usize) {
    for program in previous_version().into_iter().chain([PROGRAM.into()]) {
        succeed(&program, &["backup", "verify"], location);
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("restored.db");
        let printed = succeed(&program, &["restore", "--to", file.to_str().unwrap()], location);
        assert!(!printed.contains("left out"), "{printed}");

        let restored = Connection::open(file).unwrap();
        let mut select = restored.prepare("SELECT id FROM items ORDER BY id").unwrap();
        let rows = select.query_map([], |row| row.get(0)).unwrap();
        let ids: Vec<i64> = rows.map(Result::unwrap).collect();
        assert_eq!(ids, Vec::from_iter(0..written as i64), "{program:?}");
    }
}

/// Runs a command on the backup, and returns what it printed.
fn succeed(program: &OsStr, arguments: &[&str], location: &Path) -> String {
    let output = Command::new(program).args(arguments).arg(location).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{program:?} {arguments:?}: {printed}");
    printed
}

/// A needless claim is silent while the successor has all its commits, so only the notes show it.
fn assert_nothing_is_claimed(location: &Path) {
    let database = fs::read_dir(location).unwrap().next().unwrap().unwrap().path();
    for entry in fs::read_dir(database.join("notes")).unwrap() {
        let note = entry.unwrap().path();
        assert_eq!(note.extension().unwrap(), "begun", "{}", note.display());
    }
}
