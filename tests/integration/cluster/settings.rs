//! Members whose settings differ.

use std::fs;

use syncline_engine::ClusterStatus;

use crate::support::voters::Voters;

const SQLITES_DEFAULT: &str = "lease = '1s'\n[databases.main]\nforeign_keys = false\n";
const FORGOTTEN: &str = "lease = '1s'\n[databases.main]\n";

fn leader<'a>(status: &'a ClusterStatus, database: &str) -> Option<&'a str> {
    status.databases.iter().find(|it| it.name == database)?.leader.as_deref()
}

fn has_three_members(status: &ClusterStatus) -> bool {
    let in_step = |state: &str| matches!(state, "leader" | "follower");
    status.databases.iter().any(|it| it.members.iter().filter(|it| in_step(&it.state)).count() == 3)
}

/// n2 is preferred, so only its settings keep it from leading.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_member_with_other_settings_leads_only_once_the_majority_has_them() {
    let mut voters = Voters::configured(&[SQLITES_DEFAULT, SQLITES_DEFAULT, FORGOTTEN]);
    voters.all().for_each(|i| voters.start(i));
    voters.wait_problem(0, "databases.main.foreign_keys: false at n0, n1; true at n2");
    for sql in [
        "CREATE TABLE customers (id INTEGER PRIMARY KEY)",
        "CREATE TABLE orders (customer REFERENCES customers ON DELETE CASCADE)",
        "INSERT INTO customers VALUES (1)",
        "INSERT INTO orders VALUES (1)",
    ] {
        voters.group.write(0, sql);
    }
    voters.wait(0, "all are in step", has_three_members);
    voters.operate(0, "cluster set URL --prefer n2");
    voters.assert_refused(0, "promote URL --to n2", "databases.main.foreign_keys");

    // Neither survivor has heard from n0 since it started, and still its values count.
    voters.all().for_each(|i| voters.kill(i));
    voters.start(2);
    voters.start(1);
    voters.group.write(2, "INSERT OR REPLACE INTO customers VALUES (1)");
    let status = voters.wait(2, "a node leads", |it| leader(it, "main").is_some());
    assert_eq!(leader(&status, "main"), Some("n1"));
    assert_eq!(voters.group.numbers(1, "SELECT count(*) FROM orders"), [1]);

    let file = voters.group.nodes[0].folder().join("syncline.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("foreign_keys = false", ""))
        .unwrap();
    voters.operate(1, "cluster set URL --prefer n1");
    voters.start(0);
    voters.wait(1, "n1 hands over", |it| matches!(leader(it, "main"), Some("n0" | "n2")));
}

#[test]
fn a_tenant_is_not_led_by_a_node_with_other_limits_or_another_template() {
    let odd = ["[template]\nmax_size = '1MiB'\nread = 'any'\n", "[limits]\nstatement = '1s'\n"];
    let mut voters = Voters::configured(&[odd[0], odd[1], ""]);
    voters.all().for_each(|i| voters.start(i));
    voters.wait_problem(2, "template.max_size");
    voters.wait_problem(2, "template.read");
    voters.wait_problem(2, "limits.statement");
    voters.create(2, "shop", &[0, 1, 2]);
    let status = voters.wait(2, "a node leads", |it| leader(it, "shop").is_some());
    assert_eq!(leader(&status, "shop"), Some("n2"));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_tenant_is_not_placed_only_on_a_node_with_another_template() {
    let usual = "[template]\nforeign_keys = false\n";
    let mut voters = Voters::steady(&[usual, usual, ""]);
    voters.all().for_each(|i| voters.start(i));
    voters.wait_problem(2, "template.foreign_keys: false at n0, n1; true at n2");
    let nodes_of = |name: &str| voters.wait_entry(2, name, |_| true).nodes;
    for name in ["one", "two", "three", "four"] {
        voters.operate(2, &format!("database create URL {name} --copies 1"));
        assert_ne!(nodes_of(name), ["n2"]);
    }
    voters.assert_refused(2, "database create URL five --to n2", "template.foreign_keys");
    voters.assert_refused(0, "database move URL one --to n2", "template.foreign_keys");

    // n0 has more copies, which would otherwise make it the one to go.
    voters.create(2, "shop", &[0, 2]);
    voters.operate(2, "database move URL shop --copies 1 --anywhere");
    assert_ne!(nodes_of("shop"), ["n2"]);
}
