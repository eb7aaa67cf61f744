//! A node without a copy serves what a node with one does.

use std::io::{BufRead, BufReader};

use serde_json::{Value as Json, json};
use syncline_api::{Entry, Grants, TokenFile, hash_of};

use crate::support::client::run_on;
use crate::support::process::ask;
use crate::support::program::command;
use crate::support::retry;
use crate::support::socket::{Socket, execute};
use crate::support::tenants::admin;
use crate::support::voters::{STEADY_LEASE, Voters};

/// `n3` has no copy of `shop`.
fn with_outsider(lease: &str) -> Voters {
    let voters = Voters::for_tenants(4, lease);
    voters.create(3, "shop", &[0, 1, 2]);
    voters
}

#[test]
fn transactions_receipts_large_results_locks_feeds_and_diffs() {
    let voters = with_outsider(STEADY_LEASE);
    let outsider = voters.group.nodes[3].listen;
    let pipeline = |baton: &Json, sql: &str| {
        let body = json!({"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": sql}}]});
        let answer = admin(outsider, "POST", "/shop/v2/pipeline", &body).unwrap();
        assert_eq!(answer["results"][0]["type"], "ok", "{answer}");
        answer["baton"].clone()
    };
    let mut baton = Json::Null;
    for sql in [
        "BEGIN",
        "INSERT INTO t VALUES (1)",
        "ROLLBACK",
        "BEGIN",
        "INSERT INTO t VALUES (2)",
        "COMMIT",
    ] {
        baton = pipeline(&baton, sql);
    }
    assert_eq!(voters.rows_of(3, "shop"), [2]);

    let feed = ask(outsider, "GET", "/v1/databases/shop/changes?follow=true", "").unwrap();
    let mut feed = BufReader::new(feed).lines().map(Result::unwrap);
    assert!(feed.next().unwrap().contains("200"));
    let written = run_on(outsider, "shop", "INSERT INTO t VALUES (424242)", &[]).unwrap();
    assert!(feed.any(|line| line.contains("424242")));
    let after = format!("Syncline-Read: after={}", written.receipt());
    assert_eq!(
        run_on(voters.group.nodes[2].listen, "shop", "SELECT max(n) FROM t", &[&after])
            .unwrap()
            .numbers(),
        [424242]
    );

    let many = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 20000) SELECT n FROM c";
    assert_eq!(run_on(outsider, "shop", many, &[]).unwrap().numbers().len(), 20_000);
    voters.operate(3, &format!("lock http://{outsider}/shop nightly -- true"));
    voters.operate(
        3,
        &format!("diff http://{outsider}/shop http://{}/shop", voters.group.nodes[0].listen),
    );
    voters.assert_refused(3, "verify URL --database shop", "n0, n1, n2");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transaction_spans_databases_that_share_no_node() {
    let voters = Voters::steady(&["[template]\nclose_after = '1s'\n"; 5]).started_empty();
    voters.create(0, "a", &[0, 1]);
    voters.create(0, "b", &[2, 3]);
    voters.write_to(0, "b", "CREATE UNIQUE INDEX once ON t (n)");
    voters.wait_entry(4, "b", |entry| entry.state == "closed");
    // Between the nodes, this text is not JSON, and must not be taken for a lone surrogate.
    let insert = json!([{"sql": r"INSERT INTO t VALUES (instr('\ud800', 'd800') - 2)"}]);
    let both = json!({"databases": {"a": insert, "b": insert}});
    let run = |i: usize| admin(voters.group.nodes[i].listen, "POST", "/v1/transactions", &both);
    run(4).unwrap();
    for i in [0, 2, 4] {
        assert!(run(i).unwrap_err().contains("UNIQUE"));
    }
    assert_eq!((voters.rows_of(4, "a"), voters.rows_of(4, "b")), (vec![1], vec![1]));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_that_freezes_costs_an_unknown_outcome_and_the_retry_happens_once() {
    let voters = with_outsider("lease = '2s'\n");
    let (outsider, key) = (voters.group.nodes[3].listen, ["Idempotency-Key: client, 1"]);
    voters.group.nodes[0].signal(libc::SIGSTOP);
    let refusal = run_on(outsider, "shop", "INSERT INTO t VALUES (1)", &key).unwrap_err();
    assert!(refusal.contains("OUTCOME_UNKNOWN"), "{refusal}");
    retry("the retry", || run_on(outsider, "shop", "INSERT INTO t VALUES (1)", &key));
    voters.group.nodes[0].signal(libc::SIGCONT);
    voters.settled(3);
    assert_eq!(voters.rows_of(3, "shop"), [1]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_socket_shows_its_token_in_hello_and_ends_with_its_database() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = dir.path().join("tokens");
    for (name, scopes) in [("node", "*:admin"), ("shop", "sho*:ddl"), ("other", "other:ddl")] {
        let entry = Entry {
            name: name.into(),
            grants: Grants::parse(scopes).unwrap(),
            hash: hash_of(name),
            expires: None,
        };
        TokenFile::at(&tokens).add(&entry).unwrap();
    }
    let auth = format!("[auth]\nmode = 'tokens'\ntokens_file = {tokens:?}\nnode_token = 'node'\n");
    let mut voters = Voters::steady(&[&auth[..]; 3]);
    voters.group.nodes.iter_mut().for_each(|node| node.start());
    let operators = format!("http://{}", voters.group.nodes[2].admin);
    let operate = |action: &str, rest: &[&str]| {
        retry(action, || {
            let mut run = command(&["database", action, &operators, "shop"]);
            let output = run.args(rest).env("SYNCLINE_TOKEN", "node").output().unwrap();
            output.status.success().then_some(()).ok_or(format!("{output:?}"))
        })
    };
    operate("create", &["--to", "n0,n1"]);

    let hello = async |i: usize, path: &str, token: &str| {
        let address = voters.group.nodes[i].listen.to_string();
        let mut socket = Socket::connect(&address, path, "hrana3", None).await.unwrap();
        socket.say(&json!({"type": "hello", "jwt": token})).await;
        let answer = socket.hear().await;
        (socket, answer)
    };
    let mut sockets = Vec::new();
    for i in [1, 2] {
        for path in ["/shop", "/missing"] {
            assert_eq!(hello(i, path, "other").await.1["error"]["code"], "AUTH_SCOPE");
            assert_eq!(hello(i, path, "wrong").await.1["error"]["code"], "AUTH_REQUIRED");
        }
        let (mut socket, answer) = hello(i, "/shop", "shop").await;
        assert_eq!(answer, json!({"type": "hello_ok"}));
        socket.open(1).await;
        socket.run(1, &format!("CREATE TABLE t{i} (n)")).await.unwrap();
        // More than the sockets' buffers hold, in both directions.
        let large = format!("SELECT '{}'", "x".repeat(100_000));
        for _ in 0..20 {
            socket.send(execute(1, &large)).await;
        }
        for _ in 0..20 {
            assert_eq!(socket.hear().await["type"], "response_ok");
        }
        sockets.push(socket);
    }

    operate("drop", &["--yes"]);
    operate("create", &[]);
    for mut socket in sockets {
        socket.send(execute(1, "SELECT 1")).await;
        let closed = futures_util::StreamExt::next(&mut socket.inner).await.unwrap().unwrap();
        assert!(closed.is_close() && closed.to_string().contains("dropped"), "{closed:?}");
    }
}
