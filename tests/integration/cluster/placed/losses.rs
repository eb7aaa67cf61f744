//! Databases that lose most or all of their copies.

use serde_json::Value as Json;

use super::BRIEF;
use crate::support::retry;
use crate::support::tenants::folders_of;
use crate::support::voters::Voters;

#[track_caller]
fn wait_missing(voters: &Voters, node: usize, names: &[&str]) {
    voters.wait(node, "only missing databases are left", |status| {
        matches!(&status.problems[..], [it] if it.what.contains("no copy") && it.databases == names)
    });
}

/// Waits until the copy of n0 has closed after its leader. On a busy machine it can miss that, and needs another epoch.
fn wait_ended(voters: &Voters, name: &str) {
    let mark = folders_of(&voters.group.nodes[0], name)[0].join("ended");
    retry("its last epoch has ended", || {
        voters.wait_entry(0, name, |entry| entry.state == "closed");
        let status = voters.settled(0);
        let database = status.databases.iter().find(|it| it.name == name).unwrap();
        let text = std::fs::read_to_string(&mark).unwrap_or_default();
        let is_current = text.starts_with(&format!("{} ", database.epoch / 1_000_000));
        if !is_current && database.members.iter().all(|member| member.version.is_none()) {
            voters.rows_of(0, name);
        }
        if is_current { Ok(()) } else { Err(text) }
    });
}

#[test]
fn a_cluster_forms_without_a_lost_node_and_names_what_only_that_node_had() {
    let mut voters = Voters::for_tenants(4, "");
    voters.create(1, "kept", &[0, 1]);
    voters.write_to(1, "kept", "INSERT INTO t VALUES (1)");
    for name in ["dropped", "lost", "restored"] {
        voters.create(1, name, &[0]);
    }
    // n3 remembers the dropped database as live.
    voters.reset(3, "");
    retry("it is dropped", || voters.manage(1, "DELETE", "dropped", Json::Null));
    voters.kill(0);
    // What is missing outlasts another reset.
    for _ in 0..2 {
        (1..4).for_each(|i| drop(voters.reset(i, "")));
        voters.reset(2, " --without n0");
        (1..4).for_each(|i| voters.start(i));
        wait_missing(&voters, 1, &["lost", "restored"]);
    }
    assert_eq!(voters.rows_of(2, "kept"), [1]);

    voters.create(1, "restored", &[]);
    wait_missing(&voters, 2, &["lost"]);
    voters.operate(2, "cluster recover URL --forget-missing --yes");
    voters.settled(3);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_last_copy_continues_by_itself_only_if_it_has_every_write() {
    let mut voters = Voters::for_tenants(5, BRIEF);
    voters.create(0, "led", &[0, 3, 4]);
    for name in ["idle", "late_1", "late_2"] {
        voters.create(0, name, &[3, 4, 0]);
    }
    for name in ["led", "idle", "late_1", "late_2"] {
        voters.write_to(0, name, "INSERT INTO t VALUES (1)");
    }
    ["idle", "late_1", "late_2"].into_iter().for_each(|name| wait_ended(&voters, name));
    voters.wait_entry(0, "led", |entry| entry.state == "closed");
    voters.kill(0);
    for name in ["late_1", "late_2"] {
        voters.write_to(3, name, "INSERT INTO t VALUES (2)");
    }
    (3..5).for_each(|i| voters.kill(i));
    voters.start(0);
    for lost in ["n3", "n4"] {
        voters.operate(0, &format!("cluster remove URL {lost}"));
    }
    for name in ["led", "idle"] {
        assert_eq!(voters.rows_of(0, name), [1]);
    }

    voters.wait_problem(1, "acknowledged writes may be only on");
    voters.assert_refused(1, "cluster recover URL --accept-loss", "NOT_CONFIRMED");
    let (exit, preview) = voters.cli(1, "cluster recover URL");
    assert_eq!((exit, preview.matches("may be only on n3, n4").count()), (4, 2), "{preview}");
    voters.operate(1, "cluster recover URL --accept-loss --yes");
    for name in ["late_1", "late_2"] {
        voters.write_to(1, name, "INSERT INTO t VALUES (3)");
        assert_eq!(voters.rows_of(2, name), [1, 3]);
    }
    voters.settled(0);
}
