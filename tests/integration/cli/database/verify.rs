//! `verify --all`.

use serde_json::Value as Json;

use super::{Single, assert_has, cluster_of, expect, finish, objects, program, sql};
use crate::support::corruption::misspell;
use crate::support::process::Node;
use crate::support::retry;
use crate::support::tenants::folders_of;

/// Each result of `--json`, such as `acme n0 equal`.
fn outcomes(node: &Node) -> (i32, Vec<String>) {
    let (exit, text) = finish(program(node, "verify ADMIN --all --json", &[]));
    let results = text.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok());
    let words = |it: Json| {
        ["database", "node", "outcome"].map(|key| it[key].as_str().unwrap().to_owned()).join(" ")
    };
    (exit, results.filter(|it| it["type"] == "result").map(words).collect())
}

#[test]
fn all_finds_a_corrupt_tenant_and_goes_on() {
    let mut single = Single::start("[databases.shop]\n");
    expect(0, &single.node, "database create ADMIN acme", &[]);
    sql(&single.node, "acme", "CREATE TABLE t AS SELECT 'hello' AS word");
    sql(&single.node, "acme", "CREATE INDEX words ON t (word)");
    let summary = "copies of 3 databases: 3 equal\n";
    assert_has(&expect(0, &single.node, "verify ADMIN --all", &[]), summary);
    assert_eq!(
        objects(&expect(0, &single.node, "verify ADMIN/shop --json", &[]))[0]["outcome"],
        "equal"
    );
    assert_has(&expect(2, &single.node, "verify ADMIN/shop --all", &[]), "ARGUMENT_INVALID");

    single.node.stop();
    misspell(&folders_of(&single.node, "acme")[0].join("acme.db"), "words", "hello");
    single.node.start();
    single.node.wait_ready();
    assert_has(
        &expect(1, &single.node, "verify ADMIN --all", &[]),
        "acme at n0: the file is corrupt",
    );
    assert_eq!(outcomes(&single.node).1, ["acme n0 failed", "main n0 equal", "shop n0 equal"]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn all_checks_the_copies_at_other_nodes_of_a_cluster() {
    let mut cluster = cluster_of(3);
    cluster.create(0, "acme", &[1, 2]);
    let copies = ["acme n1", "acme n2", "main n0", "main n1", "main n2"];
    let expected = (0, copies.map(|copy| format!("{copy} equal")).to_vec());
    retry("all copies agree", || match outcomes(&cluster.group.nodes[0]) {
        found if found == expected => Ok(()),
        found => Err(format!("{found:?}")),
    });

    cluster.kill(2);
    let (exit, found) = outcomes(&cluster.group.nodes[0]);
    assert!(exit == 1 && found.contains(&"acme n2 failed".to_owned()), "{exit}: {found:?}");
}
