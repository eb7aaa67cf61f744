use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use syncline_engine::ClusterStatus;

use super::BRIEF;
use crate::support::client::run_on;
use crate::support::sickness::Sickness;
use crate::support::tenants::{admin, folders_of, index_of};
use crate::support::voters::{QUORUM, Voters};
use crate::support::{retry, wait_until};

fn names(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("tenant_{n}")).collect()
}

fn create_all(voters: &Voters, names: &[String]) {
    for (n, name) in names.iter().enumerate() {
        voters.create(0, name, &[]);
        voters.write_to(0, name, &format!("INSERT INTO t VALUES ({n})"));
    }
}

fn assert_rows(voters: &Voters, i: usize, names: &[String]) {
    for (n, name) in names.iter().enumerate() {
        assert_eq!(voters.rows_of(i, name), [n as u64]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn six_nodes_have_five_voters_and_spread_each_database_over_the_zones() {
    let mut voters = Voters::steady(&[BRIEF; 6]);
    for i in voters.all().rev() {
        voters.environment = vec![("SYNCLINE__NODE__ZONE", format!("z{}", i / 2))];
        voters.start(i);
    }
    let count_voters =
        |status: &ClusterStatus| status.nodes.iter().filter(|node| node.voter).count();
    voters.wait(5, "five vote", |status| status.problems.is_empty() && count_voters(status) == 5);
    let names = names(6);
    create_all(&voters, &names);
    for name in &names {
        let members = voters.wait_entry(5, name, |_| true).members;
        assert_eq!(members.iter().map(|node| index_of(node) / 2).collect::<BTreeSet<_>>().len(), 3);
    }
    assert!(voters.settled(5).nodes.iter().all(|node| node.placed == 3));
    assert_rows(&voters, 5, &names);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_new_node_gets_its_share_and_a_dead_one_is_replaced() {
    let rest = format!("replace_after = '6s'\n{BRIEF}");
    let mut voters = Voters::for_tenants(3, &rest);
    let names = names(8);
    create_all(&voters, &names);

    let new = voters.join(0, &rest);
    voters.wait(0, "it has its share", |status| {
        status.nodes.get(new).is_some_and(|node| node.placed >= 5 && node.leads > 0)
    });
    voters.settled(0);
    wait_until("the copies that have moved are deleted", || {
        names.iter().all(|name| {
            voters.group.nodes.iter().flat_map(|node| folders_of(node, name)).count() == 3
        })
    });

    voters.kill(1);
    for name in &names {
        voters.wait_entry(0, name, |entry| entry.members == ["n0", "n2", "n3"]);
    }
    // Two of the three first nodes are gone now, so the new one has what is needed.
    voters.kill(0);
    voters.start(1);
    assert_rows(&voters, new, &names);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_copy_that_has_moved_away_is_kept_while_it_holds_something() {
    let voters = Voters::configured(&[BRIEF; 4]).with_faults().started_empty();
    voters.create(0, "shop", &[0, 1, 2]);
    voters.cut(|from, to| from == 0 || to == 0);
    let alone = |sql, header| run_on(voters.group.nodes[0].listen, "shop", sql, &[header]);
    alone("INSERT INTO t (rowid, n) VALUES (100, 1)", "Syncline-Acknowledge: disk").unwrap();
    // This one is never acknowledged, so it neither counts nor keeps the copy.
    let unknown = alone("INSERT INTO t VALUES (3)", "Syncline-Timeout: 200ms").unwrap_err();
    assert!(unknown.contains("UNKNOWN"), "{unknown}");
    voters.write_to(1, "shop", "INSERT INTO t VALUES (2)");
    voters.cut(|_, _| false);

    let status = || admin(voters.group.nodes[0].admin, "GET", "/v1/status", &Json::Null).unwrap();
    wait_until("the closed copy says what it holds", || {
        status()["placed"]["holding"] == json!([{"name": "shop", "held": 1}])
    });
    assert!(matches!(voters.cli(0, "status URL"), (1, said) if said.contains("shop: 1 held")));
    voters.wait_problem(1, "at n0: writes were undone, and are held: 1");

    retry("it moves", || voters.manage(1, "POST", "shop/move", json!({"to": ["n1", "n2", "n3"]})));
    voters.wait_problem(1, "has 1 held entries");
    let held = voters.operate(0, "held list URL --database shop --json");
    let id = &serde_json::from_str::<Json>(held.lines().next().unwrap()).unwrap()["id"];
    voters.operate(0, &format!("held replay URL {id} --database shop"));
    wait_until("the copy is deleted", || folders_of(&voters.group.nodes[0], "shop").is_empty());
    assert_eq!(voters.rows_of(0, "shop").len(), 2);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_creation_does_without_a_node_that_has_just_failed() {
    let mut voters = Voters::for_tenants(4, BRIEF);
    // These three have a copy more, so the next database is placed on the fourth.
    voters.create(0, "first", &[0, 1, 2]);
    voters.kill(3);
    let entry = voters.manage(0, "PUT", "second", Json::Null).unwrap();
    assert_eq!(entry.members, ["n0", "n1", "n2"]);
}

/// The node goes on answering and has the fewest copies, so every new database would be placed on it.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_creation_does_without_a_node_whose_disk_hangs() {
    let voters = Voters::configured(&[BRIEF; 4]).with_faults().started_empty();
    // The manager's own leader would hold up every change until it is replaced.
    let sick = if voters.settled(0).manager.as_deref() == Some("n3") { 2 } else { 3 };
    let well: Vec<usize> = voters.all().filter(|node| *node != sick).collect();
    voters.create(0, "first", &well);
    Sickness::SyncsHang.begin(&voters.group.nodes[sick]);
    let entry = voters.manage(0, "PUT", "second", Json::Null).unwrap();
    assert_eq!(entry.members.iter().map(|name| index_of(name)).collect::<Vec<_>>(), well);

    // Once the node has noticed, it is not even tried.
    wait_until("the node takes no copies", || {
        let pinned = voters.manage(0, "PUT", "third", json!({"to": [format!("n{sick}")]}));
        pinned.is_err_and(|refusal| refusal.contains("stalled"))
    });
}

#[test]
fn a_database_in_the_url_is_refused_where_it_could_mean_less_than_the_node() {
    let voters = Voters::for_tenants(3, QUORUM);
    voters.create(0, "shop", &[0]);
    for command in [
        "remove URL/main n2",
        "remove URL n2 --database main",
        "remove URL/shop n2",
        "drain URL/shop n2",
    ] {
        let (exit, printed) = voters.cli(0, &format!("cluster {command}"));
        assert!(exit == 2 && printed.contains("CLUSTER_MANAGED"), "{command}: {printed}");
    }
    // No drain moves a configured database, so its name cannot mean that.
    let drained = voters.operate(0, "cluster drain URL/main n2 --no-wait");
    assert!(drained.contains("main in the URL has no effect"), "{drained}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_copy_that_no_node_can_replace_is_reported() {
    let mut voters = Voters::for_tenants(4, "");
    voters.create(0, "shop", &[0, 1, 2, 3]);
    voters.kill(3);
    voters.operate(0, "cluster remove URL n3");
    let status = voters.wait_problem(0, "fewer copies than configured");
    assert_eq!(status.placed.lacking_copies, 1);
    voters.operate(0, "database move URL shop --copies 3 --anywhere");
    assert_eq!(voters.settled(0).placed.lacking_copies, 0);
}
