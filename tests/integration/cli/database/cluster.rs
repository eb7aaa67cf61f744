//! Moving, preferring and draining, and what the commands show of it.

use serde_json::json;

use super::{
    assert_has, cluster_of, counters, create_tenants, entry, expect, finish, objects, program, sql,
    wait_entry,
};
use crate::support::retry;
use crate::support::voters::{QUORUM, Voters};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn move_returns_when_the_copies_have_arrived() {
    let cluster = cluster_of(4);
    let nodes = &cluster.group.nodes;
    let node = &nodes[0];
    assert_has(&expect(0, node, "database create ADMIN acme --to n0,n1", &[]), "(pinned)");
    sql(node, "acme", "CREATE TABLE t AS SELECT 7 AS n");

    let moved = objects(&expect(0, node, "database move ADMIN acme --to n2,n3 --json", &[]));
    assert_eq!(moved[0]["members"], json!(["n2", "n3"]));
    assert_eq!(sql(node, "acme", "SELECT n FROM t"), "7");
    expect(0, &nodes[3], "verify ADMIN --database acme", &[]);
    retry("the old copy is gone", || match finish(program(node, "verify ADMIN/acme", &[])) {
        (1.., text) if text.contains("DATABASE_ELSEWHERE") && text.contains("n2") => Ok(()),
        (_, text) => Err(text),
    });

    assert_has(&expect(2, node, "database move ADMIN acme --copies 3", &[]), "--anywhere");
    expect(0, node, "database move ADMIN acme --copies 3 --anywhere", &[]);
    let unpinned = entry(node, "acme");
    assert_eq!(unpinned["pinned"], false);
    assert_eq!(unpinned["members"].as_array().unwrap().len(), 3);

    let moved = expect(0, node, "database move ADMIN acme --to n1 --no-wait", &[]);
    assert_has(&moved, "this leaves 1 of the 3 copies of acme");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn leaders_go_where_they_are_preferred_or_promoted() {
    let cluster = cluster_of(3);
    let node = &cluster.group.nodes[0];
    let names = create_tenants(node, 2);
    cluster.operate(0, "cluster set URL --prefer n2");
    cluster.operate(0, "cluster set URL --database tenant_01 --prefer n1");
    wait_entry(node, "tenant_00", |it| it["leader"] == "n2");
    wait_entry(node, "tenant_01", |it| it["leader"] == "n1");
    assert_has(&cluster.operate(0, "cluster status URL"), "leaders are preferred at n2");

    cluster.operate(0, "cluster set URL --prefer none");
    cluster.wait(0, "the default is cleared", |status| status.prefer.is_empty());
    cluster.operate(0, "promote URL/tenant_00 --to n0");
    wait_entry(node, "tenant_00", |it| it["leader"] == "n0");
    assert_eq!(entry(node, "tenant_01")["prefer"], json!(["n1"]));

    let set = cluster.operate(0, "cluster set URL --acknowledge quorum");
    assert_has(&set, "main acknowledges writes at the level quorum");
    cluster.operate(0, "cluster set URL/tenant_00 --acknowledge all");
    retry("the level is in force", || {
        let status = cluster.operate(0, "cluster status URL --database tenant_00");
        if status.contains("all: leader + 2") { Ok(()) } else { Err(status) }
    });
    assert_eq!(counters(node, &names), "00");
    cluster.assert_refused(0, "cluster set URL", "--prefer");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn drain_returns_when_the_node_has_no_placed_copy() {
    let zones = ["a", "b", "c", "c"].map(|zone| format!("zone = \"{zone}\"\n[cluster]"));
    let cluster = Voters::steady(&[QUORUM; 4]);
    for (node, zone) in cluster.group.nodes.iter().zip(&zones) {
        let file = node.folder().join("syncline.toml");
        let config = std::fs::read_to_string(&file).unwrap();
        std::fs::write(file, config.replace("[cluster]", zone)).unwrap();
    }
    let cluster = cluster.started();
    let node = &cluster.group.nodes[0];
    let names = create_tenants(node, 6);
    let on_n3 = || {
        let all = objects(&finish(program(node, "database list ADMIN --prefix t --json", &[])).1);
        all.iter().filter(|it| it["members"].as_array().unwrap().contains(&json!("n3"))).count()
    };
    assert!(on_n3() > 0);

    assert_has(&expect(0, node, "cluster drain ADMIN n3", &[]), "n3 is drained");
    assert_eq!(on_n3(), 0);
    assert_eq!(counters(node, &names), "000000");
    let status = cluster.operate(0, "cluster status URL");
    for part in ["ZONE", ", drained", "placed databases: 6"] {
        assert_has(&status, part);
    }
    assert!(!status.contains("tenant_"), "{status}");

    expect(0, node, "cluster drain ADMIN n3 --undo", &[]);
    cluster.wait(0, "n3 takes copies", |status| status.nodes.iter().all(|it| !it.drained));
    expect(2, node, "cluster drain ADMIN n9", &[]);
}

#[test]
fn a_database_with_a_problem_is_listed_first() {
    let mut cluster = Voters::configured(&[QUORUM; 3]).started();
    cluster.operate(0, "database create URL acme --to n0,n1");
    cluster.operate(0, "database create URL zebra --to n2");
    cluster.kill(2);
    let node = &cluster.group.nodes[0];
    wait_entry(node, "zebra", |it| it["state"] == "unavailable");
    assert_has(&expect(1, node, "database list ADMIN", &[]), "PROBLEM\nzebra ");
    assert_has(&expect(1, node, "cluster status ADMIN", &[]), "1 unavailable");
    expect(0, node, "database list ADMIN acme", &[]);
}

#[test]
fn the_first_database_is_created_while_a_node_is_down() {
    let mut cluster = Voters::for_tenants(3, "");
    cluster.kill(2);
    cluster.operate(0, "database create URL acme --to n0,n1");
    cluster.write_to(0, "acme", "CREATE TABLE t (n INTEGER)");
}
