//! Transfers between four databases on three nodes, which are killed while transactions are prepared.

use std::sync::Mutex;

use serde_json::{Value as Json, json};

use crate::support::load::under_load;
use crate::support::trio::{DATABASES, Trio, http, numbers, status};
use crate::support::{Random, retry, scenario_size, wait_until};

const SCHEMA: [&str; 3] = [
    "CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance CHECK (balance >= 0))",
    "INSERT OR IGNORE INTO accounts VALUES (0, 100), (1, 100)",
    "CREATE TABLE IF NOT EXISTS entries (transfer)",
];

/// So many clients move money between the same two databases through one node, so that their transactions join.
const JOINING: usize = 4;

/// One database pays, and one or two receive. Returns their numbers too.
fn transfer(id: i64, is_joining: bool, chance: &mut Random) -> (Vec<usize>, Json) {
    let (from, payees, amount) = (chance.below(4), 1 + chance.below(2), chance.below(40) as i64);
    let (from, payees) = if is_joining { (from % 2, 1) } else { (from, payees) };
    let databases = if is_joining { 2 } else { 4 };
    let involved: Vec<_> = (from..=from + payees).map(|d| d % databases).collect();
    let mut body = json!({});
    for &d in &involved {
        let change = if d == from { -amount * payees as i64 } else { amount };
        let update = format!(
            "UPDATE accounts SET balance = balance + {change} WHERE id = {}",
            chance.below(2)
        );
        body["databases"][DATABASES[d]] =
            json!([{"sql": update}, {"sql": format!("INSERT INTO entries VALUES ({id})")}]);
    }
    (involved, body)
}

fn kill_and_restart(trio: &mut Trio, victim: usize) {
    let led = DATABASES.map(|database| (trio.leader(database) == victim).then_some(database));
    wait_until("a transaction is prepared", || {
        DATABASES.iter().any(|it| status(&trio.nodes[victim], it)["prepared"].is_object())
    });
    trio.nodes[victim].kill();
    for database in led.into_iter().flatten() {
        match trio.preset {
            "leader" => trio.promote((victim + 1) % 3, database),
            "quorum" => assert_ne!(trio.leader(database), victim),
            _ => {}
        }
    }
    trio.nodes[victim].restart();
}

fn the_bank_keeps_its_money(preset: &'static str, kills: usize) {
    let mut trio = Trio::start(preset, "").with(&SCHEMA);
    let (addresses, chance, done) = (
        trio.nodes.each_ref().map(|node| node.listen),
        Mutex::new(Random::fresh()),
        Mutex::new(Vec::new()),
    );
    let client = |client: usize, turn: usize| {
        let id = (turn * 10 + client) as i64;
        let (involved, body) = transfer(id, client < JOINING, &mut chance.lock().unwrap());
        let mut node = client.max(JOINING);
        let is_committed = retry("a transfer ends", || {
            node += 1;
            match http(
                addresses[node % 3],
                "POST /v1/transactions",
                &format!("idempotency-key: c{client}, {turn}\r\nsyncline-timeout: 3s"),
                &body,
            ) {
                (200, _) => Ok(true),
                (400, refusal) if refusal["code"] == "SQLITE_CONSTRAINT" => Ok(false),
                other => Err(format!("{other:?}")),
            }
        });
        done.lock().unwrap().extend(is_committed.then_some((id, involved)));
    };
    under_load(JOINING + 3, client, || {
        for round in 0..kills {
            let victim = trio.leader(DATABASES[round % 4]);
            kill_and_restart(&mut trio, victim);
            let before = done.lock().unwrap().len();
            wait_until("transfers go on", || done.lock().unwrap().len() > before + 20);
            if preset != "readers" {
                trio.promote(victim, DATABASES[round % 4]);
            }
        }
    });
    trio.wait_equal();
    let mut done = done.into_inner().unwrap();
    done.sort();
    for (d, database) in DATABASES.iter().enumerate() {
        let expected: Vec<_> =
            done.iter().filter(|(_, involved)| involved.contains(&d)).map(|(id, _)| *id).collect();
        assert_eq!(
            numbers(&trio.nodes[0], database, "SELECT transfer FROM entries ORDER BY 1"),
            expected,
            "{database}"
        );
    }
    assert_eq!(
        DATABASES
            .iter()
            .flat_map(|it| numbers(&trio.nodes[0], it, "SELECT balance FROM accounts"))
            .sum::<i64>(),
        800
    );
    let recovered: usize = trio
        .nodes
        .iter()
        .map(|node| node.logged().matches("without its coordinator").count())
        .sum();
    eprintln!(
        "{preset}: {} transfers, {kills} kills, {recovered} parts finished without their coordinator",
        done.len()
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_quorum() {
    the_bank_keeps_its_money("quorum", scenario_size(1, 4, 50));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn under_leader() {
    the_bank_keeps_its_money("leader", scenario_size(1, 3, 50));
}

#[test]
fn under_readers() {
    the_bank_keeps_its_money("readers", scenario_size(1, 3, 50));
}
