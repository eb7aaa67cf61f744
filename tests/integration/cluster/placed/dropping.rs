use serde_json::{Value as Json, json};

use super::assert_refused;
use crate::support::client::run_on;
use crate::support::process::{answer, ask};
use crate::support::tenants::{admin, folders_of, has_rows_of, index_of};
use crate::support::voters::Voters;
use crate::support::{retry, wait_until};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_that_was_away_never_serves_the_rows_of_a_dropped_database() {
    let mut voters = Voters::configured(&[""; 4]).with_faults().started_empty();
    voters.create(0, "shop", &[0, 1, 2]);
    voters.write_to(0, "shop", "INSERT INTO t VALUES (1)");
    let away = voters.group.nodes[0].listen;

    // The leader is alive, and its clients still reach it.
    voters.cut(|from, to| from == 0 || to == 0);
    voters
        .wait_entry(1, "shop", |entry| entry.leader.as_ref().is_some_and(|leader| leader != "n0"));
    voters.manage(1, "DELETE", "shop", Json::Null).unwrap();
    assert_refused(run_on(away, "shop", "SELECT n FROM t", &[]), "WRITER_UNAVAILABLE");
    voters.create(1, "shop", &[1, 2, 3]);
    voters.write_to(1, "shop", "INSERT INTO t VALUES (2)");

    voters.kill(0);
    voters.start(0);
    assert!(run_on(away, "shop", "SELECT n FROM t", &[]).is_err());
    voters.cut(|_, _| false);
    assert_eq!(retry("it serves", || run_on(away, "shop", "SELECT n FROM t", &[])).numbers(), [2]);
    assert!(has_rows_of(&voters.group.nodes[0], "shop"), "the dropped one is kept");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_that_was_paused_never_serves_the_rows_of_a_dropped_database() {
    let voters = Voters::for_tenants(4, "lease = '1s'\n");
    let read =
        json!({"requests": [{"type": "execute", "stmt": {"sql": "SELECT 'row ' || n FROM t"}}]});
    for name in ["first", "second"] {
        voters.create(0, name, &[0, 1, 2]);
        voters.write_to(0, name, "INSERT INTO t VALUES (1)");
        let paused =
            index_of(&voters.wait_entry(1, name, |it| it.leader.is_some()).leader.unwrap());
        let others: Vec<usize> = voters.all().filter(|i| *i != paused).collect();

        // The followers' last heartbeats wait in its sockets, and say that they reach it.
        voters.group.nodes[paused].signal(libc::SIGSTOP);
        retry("it is dropped", || match voters.manage(3, "DELETE", name, Json::Null) {
            Err(refusal) if !refusal.contains("DATABASE_UNKNOWN") => Err(refusal),
            _ => Ok(()),
        });
        voters.create(3, name, &others);
        voters.write_to(3, name, "INSERT INTO t VALUES (2)");

        let (listen, path) = (voters.group.nodes[paused].listen, format!("/{name}/v2/pipeline"));
        let waiting: Vec<_> =
            (0..20).map(|_| ask(listen, "POST", &path, &read.to_string()).unwrap()).collect();
        voters.group.nodes[paused].signal(libc::SIGCONT);
        for request in waiting {
            let (_, body) = answer(request).unwrap();
            assert!(!body.contains("row 1"), "{body}");
        }
        assert_eq!(voters.rows_of(paused, name), [2]);
        voters.settled(paused);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_name_is_not_free_while_the_only_copy_may_still_serve_it() {
    let mut voters = Voters::for_tenants(4, "lease = '1s'\n[template]\nkeep_dropped = '1s'\n");
    for name in ["early", "shop", "gone"] {
        voters.create(0, name, &[3]);
    }
    voters.manage(0, "DELETE", "early", Json::Null).unwrap();
    voters.group.nodes[3].signal(libc::SIGSTOP);
    voters.create(0, "early", &[0]);
    std::thread::scope(|scope| {
        for name in ["shop", "gone"] {
            let (node, path) = (voters.group.nodes[0].admin, format!("/v1/databases/{name}"));
            scope.spawn(move || {
                let wait_for_refusal = |method: &str, codes: &[&str]| {
                    retry(method, || match admin(node, method, &path, &json!({})) {
                        Ok(entry) => panic!("{method} has succeeded: {entry}"),
                        Err(refusal) if codes.iter().any(|code| refusal.contains(code)) => Ok(()),
                        Err(refusal) => Err(refusal),
                    })
                };
                // An attempt with an unknown outcome may have dropped it already.
                wait_for_refusal("DELETE", &["DROP_PENDING", "DATABASE_UNKNOWN"]);
                wait_for_refusal("PUT", &["DATABASE_NAME_NOT_FREE"]);
            });
        }
    });

    // It is free once the node has closed its copy, or was removed.
    voters.group.nodes[3].signal(libc::SIGCONT);
    voters.create(0, "shop", &[0]);
    voters.kill(3);
    voters.operate(0, "cluster remove URL n3");
    voters.create(0, "gone", &[0]);
}

#[test]
fn the_files_go_after_keep_dropped_also_at_a_node_that_was_down() {
    let mut voters = Voters::for_tenants(3, "lease = '1s'\n[template]\nkeep_dropped = '1s'\n");
    voters.create(0, "shop", &[]);
    voters.kill(2);
    retry("it is dropped", || voters.manage(0, "DELETE", "shop", Json::Null));
    wait_until("the files are gone", || {
        (0..2).all(|i| !has_rows_of(&voters.group.nodes[i], "shop"))
    });
    assert_refused(voters.manage(0, "POST", "shop/undrop", Json::Null), "DATABASE_UNKNOWN");

    assert!(has_rows_of(&voters.group.nodes[2], "shop"));
    voters.start(2);
    wait_until("its files are gone, too", || !has_rows_of(&voters.group.nodes[2], "shop"));
    assert_eq!(folders_of(&voters.group.nodes[2], "shop").len(), 1, "the tombstone stays");
    assert_refused(
        run_on(voters.group.nodes[2].listen, "shop", "SELECT 1", &[]),
        "DATABASE_UNKNOWN",
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn of_two_creations_of_one_name_one_succeeds() {
    let voters = Voters::steady(&[""; 3]).started_empty();
    voters.create(0, "first", &[]);
    for name in ["a", "b", "c", "d"] {
        let path = format!("/v1/databases/{name}");
        let results: Vec<_> = std::thread::scope(|scope| {
            let addresses = voters.group.nodes.iter().map(|node| node.admin);
            let path = &path;
            let threads: Vec<_> = addresses
                .map(|node| scope.spawn(move || admin(node, "PUT", path, &json!({}))))
                .collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        let refused = results
            .iter()
            .filter(|it| it.as_ref().is_err_and(|why| why.contains("DATABASE_EXISTS")));
        assert_eq!(refused.count(), 2, "{results:?}");
    }
    assert_eq!(voters.settled(0).placed.databases, 5);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_does_not_leave_silently_with_the_only_copy_of_a_dropped_database() {
    let mut voters = Voters::for_tenants(4, "");
    voters.create(0, "shop", &[3]);
    voters.manage(0, "DELETE", "shop", Json::Null).unwrap();
    assert!(voters.operate(0, "cluster drain URL n3").contains("1 dropped database"));
    assert!(voters.operate(0, "cluster drain URL n3 --json").contains(r#""dropped":1"#));
    voters.assert_refused(0, "cluster remove URL n3", "shop could not be brought back");

    voters.kill(3);
    voters.operate(0, "cluster remove URL n3");
    voters.assert_refused(0, "database undrop URL shop", "is unavailable");
}
