//! Locks and transactions over HTTP, at nodes that do not lead, and in an operator's hands.

use serde_json::{Value as Json, json};

use crate::support::peers::{Peer, Site};
use crate::support::trio::{Trio, http, insist, numbers, operate, status};
use crate::support::wait_until;

const TABLE: &str = "CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, v)";
const LOCK: &str = "/v1/databases/main/locks/caf%C3%A9";

fn acquire(node: &Peer, owner: &str) -> u128 {
    insist(node.listen, &format!("POST {LOCK}"), "", &json!({"owner": owner, "ttl": "10m"}))["token"].as_str().unwrap().parse().unwrap()
}

fn a_lock_outlives_its_leader(preset: &'static str) {
    let mut trio = Trio::start(preset, "").with(&[TABLE]);
    let (first, old) = (acquire(&trio.nodes[2], "one"), trio.leader("main"));
    let fence = |token| format!("syncline-lock: café={token}");
    if preset == "readers" {
        trio.nodes[old].stop()
    } else {
        trio.nodes[old].kill()
    }
    trio.promote((old + 1) % 3, "main");
    let follower = &trio.nodes[(old + 2) % 3];
    assert_eq!(acquire(follower, "one"), first);
    let (code, held) = http(
        follower.listen,
        &format!("POST {LOCK}"),
        "",
        &json!({"owner": "two", "wait": "100ms"}),
    );
    assert_eq!(json!([code, held["code"], held["owner"]]), json!([409, "LOCK_HELD", "one"]));
    assert_eq!(follower.write(1, &fence(first)).code, "");
    assert!(operate(follower, "status URL").contains("main/café"));
    assert_eq!(operate(follower, "end lock URL/main café"), "one no longer holds \"café\"\n");
    let second = acquire(follower, "two");
    assert!(second > first);
    assert_eq!(follower.write(2, &fence(first)).code, "LOCK_LOST");
    let by_sql = |token, id| {
        follower
            .send(
                &[
                    &format!("SELECT syncline_lock('café={token}')"),
                    &format!("INSERT INTO t VALUES ({id}, 0)"),
                ],
                "",
            )
            .code
    };
    assert_eq!([by_sql(first, 3), by_sql(second, 4)], ["LOCK_LOST", ""]);
    let spanning =
        json!({"databases": {"main": [], "north": [{"sql": "INSERT INTO t VALUES (5, 0)"}]}});
    assert_eq!(
        [first, second].map(|token| http(
            follower.listen,
            "POST /v1/transactions",
            &format!("syncline-lock: main/café={token}"),
            &spanning
        )
        .0),
        [409, 200]
    );
    assert_eq!(
        [first, second, second].map(|token| http(
            follower.listen,
            &format!("DELETE {LOCK}?token={token}"),
            "",
            &Json::Null
        )
        .0),
        [409, 200, 409]
    );
    assert_eq!(numbers(follower, "main", "SELECT id FROM t"), [1, 4]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_lock_outlives_its_leader_under_each_preset() {
    ["readers", "leader", "quorum"].into_iter().for_each(a_lock_outlives_its_leader);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_operator_ends_a_transaction_whose_decider_is_gone() {
    let mut trio = Trio::start("leader", "").with(&[TABLE]);
    let insert = json!([{"sql": "INSERT INTO t VALUES (1, 0)"}]);
    let (body, at) =
        (json!({"databases": {"main": insert, "north": insert}}), trio.nodes[0].listen);
    trio.nodes[1].signal(libc::SIGSTOP);
    let client = std::thread::spawn(move || {
        http(at, "POST /v1/transactions", "syncline-timeout: 2s", &body)
    });
    wait_until("it is prepared", || {
        status(&trio.nodes[0], "main")["prepared"]["age_ms"].as_u64() > Some(1500)
    });
    trio.nodes[1].kill();
    assert_eq!(client.join().unwrap().1["code"], "OUTCOME_UNKNOWN");
    let (node, id) = (&trio.nodes[2], status(&trio.nodes[0], "main")["prepared"]["id"].take());
    assert!(operate(node, "status URL").contains("writes wait until north decides it"));
    assert!(
        operate(node, &format!("end transaction URL/main {id}")).contains("--commit or --abort")
    );
    assert_eq!(
        operate(node, &format!("end transaction URL/main {id} --abort")),
        format!("transaction {id} is aborted in main\n")
    );
    node.insert(1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_degraded_leader_gives_up_a_part_without_its_follower() {
    let site = Site::new();
    let both = |role: &str| {
        let settings = format!("preset = 'leader'\non_timeout = 'degrade'\n{role}");
        format!("{settings}\n[databases.north]\n{settings}")
    };
    let a = site.start("a", &both(""));
    let mut b = site.start("b", &both(&format!("role = 'follower'\nfollow = ['{}']", a.url())));
    for database in ["main", "north"] {
        numbers(&b, database, TABLE);
    }
    // The decider's part waits behind this transaction, while its coordinator dies.
    let begin = json!({"requests": [{"type": "execute", "stmt": {"sql": "BEGIN IMMEDIATE"}}]});
    assert_eq!(http(a.listen, "POST /north/v2/pipeline", "", &begin).0, 200);
    let insert = json!([{"sql": "INSERT INTO t VALUES (1, 0)"}]);
    let body = json!({"databases": {"main": insert, "north": insert}});
    let coordinator = b.listen;
    let client = std::thread::spawn(move || http(coordinator, "POST /v1/transactions", "", &body));
    wait_until("it is prepared", || status(&a, "main")["prepared"].is_object());
    b.kill();
    client.join().unwrap();
    wait_until("it is finished", || status(&a, "main")["prepared"].is_null());
    assert_eq!(a.write(2, "syncline-timeout: 1s").code, "");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_part_that_no_follower_has_does_not_overwrite_the_previous_decision() {
    let mut trio = Trio::start("leader", "").with(&[TABLE]);
    trio.nodes[1..].iter_mut().for_each(|node| node.kill());
    let (leader, body) = (&trio.nodes[0], json!({"databases": {"main": [], "west": []}}));
    let before = status(leader, "west")["position"].take();
    assert_eq!(
        http(leader.listen, "POST /v1/transactions", "syncline-timeout: 1s", &body).1["code"],
        "TRANSACTION_ABORTED"
    );
    wait_until("it has tried to recover", || leader.logged().contains("wait for the decision"));
    assert_eq!(status(leader, "west")["position"], before);
    trio.nodes[1..].iter_mut().for_each(Peer::restart);
    trio.wait_equal();
}

#[test]
fn a_transaction_needs_the_scope_write_on_each_database_at_each_node() {
    let site = Site::new();
    let tool = site.node("tool", "");
    let folder = tool.folder().display();
    let [_, all, one] = [("node", "*:replicate"), ("all", "*:write"), ("one", "main:write")].map(
        |(name, scope)| {
            let said = operate(
                &tool,
                &format!("token create {name} --scope {scope} --file {folder}/tokens"),
            );
            let token = said.lines().next().unwrap();
            std::fs::write(tool.folder().join(name), token).unwrap();
            format!("authorization: Bearer {token}")
        },
    );
    let trio = Trio::start(
        "leader",
        &format!(
            "[auth]\nmode = 'tokens'\ntokens_file = '{folder}/tokens'\nnode_token_file = '{folder}/node'"
        ),
    );
    let body =
        json!({"databases": {"main": [{"sql": "SELECT 1"}], "north": [{"sql": "SELECT 2"}]}});
    let answer = insist(trio.nodes[2].listen, "POST /v1/transactions", &all, &body);
    assert_eq!(answer["databases"]["north"]["results"][0]["rows"][0][0]["value"], "2");
    assert_eq!(http(trio.nodes[2].listen, "POST /v1/transactions", &one, &body).0, 403);
}
