use serde_json::{Value as Json, json};

use super::{BRIEF, assert_refused};
use crate::support::client::run_on;
use crate::support::process::request;
use crate::support::tenants::admin;
use crate::support::voters::{QUORUM, Voters};

#[test]
fn names_and_numbers_past_the_limits_are_refused_and_leave_nothing() {
    let voters = Voters::steady(&[&format!("[limits]\ndatabases = 2\n{QUORUM}")[..]; 3]).started();
    let long = "x".repeat(65);
    for name in ["..", "a.b", "a%2Fb", "%2e%2e", "a@1", "a%00", "caf%C3%A9", "v1", "ready", &long] {
        assert_refused(voters.manage(0, "PUT", name, Json::Null), "DATABASE_NAME_INVALID");
    }
    for (body, code) in [
        (json!({"copies": 0}), "PLACEMENT_INVALID"),
        (json!({"copies": 10}), "PLACEMENT_INVALID"),
        (json!({"copies": 4}), "TOO_FEW_MEMBERS"),
        (json!({"to": ["n0", "n0"]}), "PLACEMENT_INVALID"),
        (json!({"to": ["n0", "n9"]}), "MEMBER_UNKNOWN"),
        (json!({"from": "missing"}), "DATABASE_UNKNOWN"),
        (json!({"from": "../main"}), "DATABASE_NAME_INVALID"),
        (json!({"from": "main", "from_backup": "x"}), "REQUEST_INVALID"),
        (json!({"colour": 1}), "JSON_INVALID"),
    ] {
        assert_refused(voters.manage(0, "PUT", "shop", body), code);
    }
    assert_refused(voters.manage(0, "PUT", "main", Json::Null), "DATABASE_EXISTS");
    assert_eq!(voters.settled(0).placed.databases, 0);

    voters.create(0, "a", &[]);
    voters.create(1, &long[1..], &[]);
    assert_refused(voters.manage(2, "PUT", "c", Json::Null), "DATABASES_FULL");
    let key = format!("a@{}", voters.wait_entry(0, "a", |_| true).id.unwrap());
    assert_refused(run_on(voters.group.nodes[0].listen, &key, "SELECT 1", &[]), "DATABASE_UNKNOWN");

    voters.manage(0, "DELETE", "a", Json::Null).unwrap();
    voters.create(0, "c", &[]);
    assert_refused(voters.manage(0, "POST", "a/undrop", Json::Null), "DATABASES_FULL");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn beyond_keep_open_the_databases_asked_for_longest_ago_close() {
    let voters =
        Voters::steady(&["[template]\nclose_after = '1h'\nkeep_open = 2\n"; 3]).started_empty();
    for name in ["a", "b", "c", "d"] {
        voters.create(0, name, &[0]);
    }
    for name in ["a", "b"] {
        voters.wait_entry(0, name, |entry| entry.state == "closed");
    }
    assert_eq!(voters.wait_entry(0, "d", |_| true).state, "open");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn they_change_neither_readiness_nor_the_number_of_series() {
    let mut voters =
        Voters::configured(&[&format!("{QUORUM}{BRIEF}")[..]; 3]).started().with_table();
    let (clients, operators) = (voters.group.nodes[0].listen, voters.group.nodes[0].admin);
    let metrics = || request(operators, "GET", "/metrics", "").unwrap().1;
    for n in 0..5 {
        voters.create(0, &format!("tenant_{n}"), &[]);
    }
    voters.create(0, "tenant_alone", &[2]);
    assert!(!metrics().contains("tenant_"));
    assert!(metrics().contains("\nsyncline_placed_databases 6\n"));

    let page = admin(operators, "GET", "/v1/databases?limit=4", &Json::Null).unwrap();
    let next = format!("/v1/databases?after={}", page["next"].as_str().unwrap());
    let rest = admin(operators, "GET", &next, &Json::Null).unwrap();
    assert_eq!(
        (&page["databases"][0]["name"], &rest["databases"][0]["name"]),
        (&json!("main"), &json!("tenant_3"))
    );
    assert_eq!((rest["databases"].as_array().unwrap().len(), &rest["next"]), (3, &Json::Null));

    voters.kill(2);
    let status = voters.wait(0, "one is unavailable", |status| status.placed.unavailable == 1);
    assert!(
        status.problems.iter().any(|problem| problem.databases == ["tenant_alone"]),
        "{status:?}"
    );
    assert_refused(run_on(clients, "tenant_alone", "SELECT 1", &[]), "WRITER_UNAVAILABLE");
    voters.insert(0, 1);
    voters.write_to(0, "tenant_0", "INSERT INTO t VALUES (2)");
    voters.wait_rows(0, &[1]);
    voters.group.nodes[0].wait_ready();
}
