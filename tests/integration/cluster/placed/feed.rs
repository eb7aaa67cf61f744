//! The change feed follows its database.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;

use serde_json::{Value as Json, json};

use crate::support::process::{ask, request};
use crate::support::retry;
use crate::support::voters::Voters;

const CHANGES: &str = "/v1/databases/shop/changes";

/// The objects of a feed. There is a limit, because heartbeats would go on for ever.
fn follow(node: SocketAddr) -> impl Iterator<Item = Json> {
    // An election can outlast the short busy timeout.
    let lines = retry("the feed begins", || {
        let feed = ask(node, "GET", &format!("{CHANGES}?follow=true"), "").unwrap();
        let mut lines = BufReader::new(feed).lines().map(Result::unwrap);
        let status = lines.next().unwrap();
        if status.contains("200") { Ok(lines) } else { Err(status) }
    });
    lines
        .filter(|line| line.starts_with('{'))
        .map(|line| serde_json::from_str(&line).unwrap())
        .take(12)
}

#[track_caller]
fn wait_answer(node: SocketAddr, after: &str, part: &str) {
    retry(part, || {
        let (_, body) = request(node, "GET", &format!("{CHANGES}?after={after}"), "")?;
        if body.contains(part) { Ok(()) } else { Err(body) }
    });
}

#[test]
fn a_feed_ends_with_its_copy_and_resumes_while_any_member_has_the_log() {
    let voters = Voters::for_tenants(3, "lease = '1s'\n[limits]\nbusy_timeout = '500ms'\n");
    let [leaving, staying, new] = [0, 1, 2].map(|i| voters.group.nodes[i].listen);
    let move_to = |nodes: &[&str]| {
        retry("it moves", || voters.manage(0, "POST", "shop/move", json!({"to": nodes})));
        // If clients have used only the copy that leaves, the database closes as soon as the move ends.
        voters.wait_entry(2, "shop", |it| {
            matches!(it.state.as_str(), "open" | "closed") && it.nodes == nodes
        });
    };
    let position = |object: Option<Json>| object.unwrap()["position"].as_str().unwrap().to_owned();
    voters.create(0, "shop", &[0, 1]);
    let mut feed = follow(leaving);
    voters.write_to(0, "shop", "INSERT INTO t VALUES (1)");
    let before = position(feed.next());
    voters.write_to(0, "shop", "INSERT INTO t VALUES (424242)");

    move_to(&["n2", "n1"]);
    assert!(feed.any(|it| it["error"]["code"] == "NOT_READY"));
    for node in [leaving, staying, new] {
        wait_answer(node, &before, "424242");
    }
    move_to(&["n2"]);
    wait_answer(new, &before, "no other copy");

    let mut feed = follow(new);
    voters.write_to(2, "shop", "INSERT INTO t VALUES (2)");
    let last = position(feed.next());
    retry("it is dropped", || voters.manage(0, "DELETE", "shop", Json::Null));
    voters.create(0, "shop", &[0, 1]);
    assert!(feed.any(|it| it["error"]["code"] == "DATABASE_UNKNOWN"));
    wait_answer(staying, &last, "DIVERGED");
}
