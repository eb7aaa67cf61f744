//! Serial and concurrent transactions of several requests stay strictly serializable while leaders fail.
//!
//! Each transaction counts the entries of two keys, and adds one to the first. Its entry gets the next number of a clock
//! that no answer shows, so the final table has the order of all commits. What each client read must be what that order
//! gives, and the order must agree with real time.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value as Json, json};

use crate::support::links::forget_unsynced;
use crate::support::load::under_load;
use crate::support::pipeline::{execute, row, taken_apart};
use crate::support::trio::http;
use crate::support::voters::{QUORUM, Voters};
use crate::support::{Random, back_off, retry, sized, wait_until};

const NODES: usize = 3;
const KEYS: u64 = 12;
const BEGINS: [&str; 3] = ["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"];

#[derive(Debug, Clone, Copy, PartialEq)]
enum End {
    Committed(u64),
    Failed,
    Unknown,
}

#[derive(Debug)]
struct Transaction {
    begin: &'static str,
    /// Also its name.
    began: u64,
    /// Keys with the counts that it read. It adds to the first.
    read: Vec<(u64, u64)>,
    end: End,
}

struct Stream {
    node: SocketAddr,
    baton: Json,
}

impl Stream {
    /// The result, or the error's code, which is empty if no answer came.
    fn send(&mut self, requests: Json) -> Result<Json, String> {
        let body = json!({"baton": self.baton, "requests": requests});
        let (status, answer) = http(self.node, "POST /v2/pipeline", "syncline-timeout: 3s", &body);
        if status != 200 {
            return Err(String::new());
        }
        self.baton = answer["baton"].clone();
        taken_apart(&answer["results"][0])
    }

    fn prepare(&mut self, transaction: &mut Transaction, keys: [u64; 2]) -> Result<(), String> {
        self.send(json!([execute(transaction.begin)]))?;
        for key in keys {
            let result = self
                .send(json!([execute(&format!("SELECT count(*) FROM entry WHERE key = {key}"))]))?;
            transaction.read.push((key, row(&result)[0].as_str().unwrap().parse().unwrap()));
        }
        let insert =
            format!("INSERT INTO entry SELECT {}, {}, n FROM clock", transaction.began, keys[0]);
        self.send(json!([execute("UPDATE clock SET n = n + 1")]))?;
        self.send(json!([execute(&insert)])).map(drop)
    }
}

fn transact(node: SocketAddr, begin: &'static str, time: &AtomicU64) -> Transaction {
    let tick = || time.fetch_add(1, Ordering::SeqCst);
    let mut transaction = Transaction { begin, began: tick(), read: Vec::new(), end: End::Failed };
    let mut random = Random::new(transaction.began);
    let mut stream = Stream { node, baton: Json::Null };
    if stream.prepare(&mut transaction, [random.below(KEYS), random.below(KEYS)]).is_err() {
        let _ = stream.send(json!([execute("ROLLBACK"), {"type": "close"}]));
        back_off();
        return transaction;
    }
    transaction.end = match stream.send(json!([execute("COMMIT"), {"type": "close"}])) {
        Ok(_) => End::Committed(tick()),
        Err(code) if code == "SQLITE_BUSY" || code.starts_with("TRANSACTION_") => End::Failed,
        Err(_) => End::Unknown,
    };
    transaction
}

/// `order` has the names of the transactions that have survived, by the clock.
fn check(history: &[Transaction], order: &[u64]) {
    let by_name: HashMap<u64, &Transaction> = history.iter().map(|it| (it.began, it)).collect();
    let mut counts = [0; KEYS as usize];
    let mut latest_begin = 0;
    for name in order {
        let transaction = by_name[name];
        assert_ne!(transaction.end, End::Failed, "it took effect: {transaction:?}");
        for (key, count) in &transaction.read {
            assert_eq!(counts[*key as usize], *count, "key {key}: {transaction:?}");
        }
        counts[transaction.read[0].0 as usize] += 1;
        if let End::Committed(ended) = transaction.end {
            assert!(ended > latest_begin, "it comes after one that began later: {transaction:?}");
        }
        latest_begin = latest_begin.max(transaction.began);
    }
    for transaction in history.iter().filter(|it| matches!(it.end, End::Committed(_))) {
        assert!(order.contains(&transaction.began), "lost: {transaction:?}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn interactive_transactions_stay_strictly_serializable_under_failovers_and_power_loss() {
    let configuration = format!("lease = \"1s\"\n{QUORUM}");
    let mut voters = Voters::configured(&[&configuration[..]; NODES]).with_faults().started();
    voters.group.write(0, "CREATE TABLE entry (name INTEGER PRIMARY KEY, key, place UNIQUE)");
    voters.group.write(0, "CREATE TABLE clock AS SELECT 0 AS n");
    voters.group.wait_equal();
    let addresses = voters.group.addresses();
    let time = AtomicU64::new(1);
    let history = Mutex::new(Vec::new());
    let step = |client: usize, turn: usize| {
        let transaction = transact(addresses[client % NODES], BEGINS[(client + turn) % 3], &time);
        history.lock().unwrap().push(transaction);
    };
    let wait_for_progress = || {
        let from = history.lock().unwrap().len();
        for begin in BEGINS {
            wait_until(&format!("{begin} commits"), || {
                let is_done =
                    |it: &&Transaction| it.begin == begin && matches!(it.end, End::Committed(_));
                history.lock().unwrap()[from..].iter().filter(is_done).count() >= 8
            });
        }
    };
    under_load(2 * NODES, step, || {
        for round in 0..sized(2, 6, 200) {
            wait_for_progress();
            let old = voters.healthy();
            if round % 2 == 0 {
                voters.kill(old);
                forget_unsynced(voters.group.nodes[old].folder());
            } else {
                voters.cut(|from, to| from == old || to == old);
            }
            voters.wait((old + 1) % NODES, "another node leads", |status| {
                status.databases[0].leader.as_ref().is_some_and(|it| *it != format!("n{old}"))
            });
            if round % 2 == 0 { voters.start(old) } else { voters.cut(|_, _| false) }
        }
        wait_for_progress();
    });
    voters.healthy();
    voters.group.wait_equal();
    let order = voters.group.numbers(0, "SELECT name FROM entry ORDER BY place");
    check(&history.into_inner().unwrap(), &order);
}

/// The follower would otherwise send every further request of the stream to the node that no longer leads.
#[test]
fn a_stream_at_a_follower_ends_with_the_leader_that_had_its_transaction() {
    let configuration = format!("lease = \"1s\"\n{QUORUM}");
    let mut voters = Voters::configured(&[&configuration[..]; NODES]).started().with_table();
    for is_killed in [false, true] {
        let old = voters.healthy();
        let follower = (old + 1) % NODES;
        let node = voters.group.nodes[follower].listen;
        let mut stream = Stream { node, baton: Json::Null };
        stream
            .send(json!([execute("BEGIN CONCURRENT"), execute("INSERT INTO t VALUES (1)")]))
            .unwrap();
        if is_killed {
            voters.kill(old);
        } else {
            voters.operate((old + 2) % NODES, "promote URL");
        }
        let body = json!({"baton": stream.baton, "requests": [execute("COMMIT")]});
        retry("the stream ends", || match http(node, "POST /v2/pipeline", "", &body) {
            (404, _) => Ok(()),
            (200, answer) if answer["results"][0]["type"] == "error" => Ok(()),
            other => Err(format!("{other:?}")),
        });
        voters.wait_rows(follower, &[]);
    }
}
