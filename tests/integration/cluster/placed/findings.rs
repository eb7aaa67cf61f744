//! States that an operator has chosen, and losses of the past. Both are findings until they are dismissed.

use std::fs;

use super::BRIEF;
use crate::support::program::exit_and_text;
use crate::support::tenants::folders_of;
use crate::support::voters::{QUORUM, Voters};
use crate::support::{retry, wait_until};

/// Waits until the node's own status and the cluster's both fail with this text.
#[track_caller]
fn wait_reported(voters: &Voters, i: usize, part: &str) {
    for command in ["status URL", "cluster status URL"] {
        retry(command, || match voters.cli(i, command) {
            (1, said) if said.contains(part) => Ok(()),
            (exit, said) => Err(format!("{exit}: {said}")),
        });
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn fewer_copies_and_a_lower_level_are_findings_until_they_are_dismissed() {
    let mut voters = Voters::configured(&[&*format!("{QUORUM}{BRIEF}"); 3]).started();
    voters.create(0, "small", &[1]);
    voters.create(0, "shop", &[0, 1, 2]);
    voters.operate(0, "cluster status URL");

    voters.operate(0, "database move URL shop --to n0,n1");
    voters.operate(0, "cluster set URL --database main --acknowledge disk");
    voters.wait_entry(0, "shop", |it| it.state == "closed");
    voters.group.nodes[0].stop();
    voters.start(0);
    wait_reported(&voters, 0, "it is set to 2 of its 3 copies");
    wait_reported(&voters, 2, "it is set to acknowledge at disk, below the configured quorum");
    voters.operate(0, "health URL/main");

    voters.assert_refused(2, "dismiss URL no-leader", "cannot be dismissed");
    assert_eq!(voters.operate(2, "dismiss URL few-copies"), "shop: dismissed few-copies\n");
    voters.operate(2, "dismiss URL low-level --database main");
    voters.operate(1, "cluster status URL");
    voters.operate(0, "status URL");

    voters.operate(0, "database move URL shop --to n0");
    wait_reported(&voters, 0, "it is set to 1 of its 2 copies");
    for level in ["quorum", "disk"] {
        voters.operate(0, &format!("cluster set URL --database main --acknowledge {level}"));
    }
    wait_reported(&voters, 1, "it is set to acknowledge at disk");
}

/// Only the lost node has seen the backup fail, and it dies as soon as a status has shown that.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_tenant_that_comes_back_from_a_failing_backup_is_a_finding() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("[backup]\nto = {:?}\nrestore = 'if-empty'\n", dir.path().join("all"));
    let mut voters = Voters::for_tenants(3, &config);
    voters.create(0, "shop", &[2]);
    voters.write_to(0, "shop", "INSERT INTO t VALUES (1)");
    let backup = voters.wait_entry(0, "shop", |_| true).backup.unwrap();
    wait_until("the row is stored", || {
        let out = tempfile::tempdir().unwrap();
        let file = out.path().join("shop.db");
        exit_and_text(&["restore", &backup, "--to", file.to_str().unwrap()]);
        let stored = rusqlite::Connection::open(file).unwrap();
        stored.query_row("SELECT n FROM t", [], |_| Ok(())).is_ok()
    });
    let away = dir.path().join("away");
    fs::rename(&backup, &away).unwrap();
    fs::write(&backup, "no folder").unwrap();
    voters.write_to(0, "shop", "INSERT INTO t VALUES (2)");
    voters.wait_problem(0, "the backup fails");
    voters.kill(2);
    fs::remove_dir_all(&folders_of(&voters.group.nodes[2], "shop")[0]).unwrap();
    fs::remove_file(&backup).unwrap();
    fs::rename(away, backup).unwrap();

    voters.start(2);
    assert_eq!(voters.rows_of(0, "shop"), [1]);
    wait_reported(&voters, 2, "restored from a backup that was known to be behind");
    voters.operate(0, "dismiss URL restored-behind --database shop");
    voters.operate(0, "cluster status URL");
}
