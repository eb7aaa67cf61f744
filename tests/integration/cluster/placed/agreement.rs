//! One node's view or settings do not speak for the cluster.

use serde_json::{Value as Json, json};

use crate::support::tenants::{admin, has_rows_of};
use crate::support::voters::Voters;
use crate::support::{retry, wait_until};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_drop_is_kept_for_as_long_as_its_node_has_promised() {
    let short = "[template]\nkeep_dropped = '1s'\n";
    let mut voters = Voters::for_tenants(3, short);
    voters.create(0, "promised", &[0, 1, 2]);
    voters.create(0, "brief", &[0, 1, 2]);
    let generous = voters.join(0, "[template]\nkeep_dropped = '30d'\n");
    voters.wait_problem(0, "template.keep_dropped: 1s at n0, n1, n2; 30d at n3");

    retry("it is dropped", || voters.manage(generous, "DELETE", "promised", Json::Null));
    retry("it is dropped", || voters.manage(0, "DELETE", "brief", Json::Null));
    wait_until("the later drop has expired", || !has_rows_of(&voters.group.nodes[0], "brief"));
    assert!(has_rows_of(&voters.group.nodes[0], "promised"));

    // A purge ends the promise, and does not claim the files of a node that is down.
    voters.kill(2);
    wait_until("the purge is recorded", || {
        let (exit, printed) = voters.cli(0, "database purge URL promised --yes");
        assert_ne!(exit, 0, "{printed}");
        // An attempt with an unknown outcome may have purged it already.
        printed.contains("n2 may still have") || printed.contains("DATABASE_UNKNOWN")
    });
    voters.start(2);
    wait_until("all files are gone", || {
        voters.group.nodes.iter().all(|node| !has_rows_of(node, "promised"))
    });
}

#[test]
fn of_two_drains_that_leave_too_few_nodes_one_is_refused() {
    let voters = Voters::steady(&[""; 4]).started_empty();
    voters.create(0, "shop", &[0, 1, 2]);
    let results = std::thread::scope(|scope| {
        let threads = [2, 3].map(|i| {
            let node = voters.group.nodes[i].admin;
            let drain = json!({"action": "drain", "node": format!("n{i}")});
            scope.spawn(move || admin(node, "POST", "/v1/cluster", &drain))
        });
        threads.map(|thread| thread.join().unwrap())
    });
    assert_eq!(results.iter().filter(|it| it.is_ok()).count(), 1, "{results:?}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_removed_node_strands_no_drain_silently_and_vouches_for_no_list() {
    let mut voters = Voters::for_tenants(4, "");
    voters.create(0, "shop", &[0, 1, 2]);
    voters.kill(3);
    voters.wait(0, "n3 is down", |it| it.manager.is_some() && !it.nodes[3].answers);
    voters.operate(0, "cluster drain URL n2 --no-wait");
    voters.operate(0, "cluster remove URL n3");
    voters.wait_problem(0, "the drain of n2 cannot finish");

    voters.start(3);
    wait_until("it lists", || voters.cli(3, "database list URL").1.contains("LIST_UNCONFIRMED"));
    voters.assert_refused(
        3,
        "database run URL --all --retry-for 1ms SELECT(1)",
        "LIST_UNCONFIRMED",
    );
}
