//! Clients at all nodes use many databases, while those are created, dropped and moved, and nodes fail, join and leave.
//!
//! A write appends a unique number, and a read returns all of them. So a database's final rows give the order of its
//! writes, and its history is linearizable if each read is a prefix of them that agrees with real time.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::support::client::run_on;
use crate::support::links::forget_unsynced;
use crate::support::load::under_load;
use crate::support::tenants::{LINEARIZABLE, admin};
use crate::support::voters::Voters;
use crate::support::{Random, back_off, retry, scenario_size, sized};

const NODES: usize = 6;
const SETTINGS: &str = "replace_after = '12s'\n[template]\nclose_after = '3s'\n";
const TIMEOUT: &str = "Syncline-Timeout: 3s";
/// The end of a write whose outcome is unknown.
const NEVER: u64 = u64::MAX;
/// Half of the requests go to so many databases, which therefore stay open.
const BUSY: usize = 4;
/// The names that are dropped and used again.
const REUSED: [&str; 2] = ["reused_0", "reused_1"];

#[derive(Default)]
struct History {
    /// By the number written, which is also its start: its end.
    writes: HashMap<u64, u64>,
    /// Start, end, rows.
    reads: Vec<(u64, u64, Vec<u64>)>,
}

impl History {
    fn check(&self, name: &str, rows: &[u64]) {
        let places: HashMap<u64, usize> = rows.iter().copied().zip(0..).collect();
        assert_eq!(places.len(), rows.len(), "{name}: a write took effect twice");
        let mut latest_start = 0;
        for row in rows {
            let end = *self
                .writes
                .get(row)
                .unwrap_or_else(|| panic!("{name}: {row} was refused, or is another's"));
            assert!(end > latest_start, "{name}: {row} stands behind a later write");
            latest_start = latest_start.max(*row);
        }
        for (row, end) in &self.writes {
            assert!(
                *end == NEVER || places.contains_key(row),
                "{name}: {row} was acknowledged, and is lost"
            );
        }
        for (start, end, seen) in &self.reads {
            assert!(
                rows.starts_with(seen),
                "{name}: a read saw {seen:?}, and the rows are {rows:?}"
            );
            assert!(
                rows[seen.len()..].iter().all(|row| self.writes[row] > *start),
                "{name}: a read at {start} is stale"
            );
            let later = self.reads.iter().filter(|(other, ..)| other > end);
            assert!(
                later.into_iter().all(|(.., more)| more.len() >= seen.len()),
                "{name}: reads went back"
            );
        }
    }
}

/// The writes 10, 20 and 30 follow each other, and the last has no answer.
#[test]
fn the_checker_refuses_each_kind_of_wrong_history() {
    let verdict = |rows: &[u64], reads: &[(u64, u64, Vec<u64>)]| {
        let writes = [(10, 11), (20, 21), (30, NEVER)].into();
        let history = History { writes, reads: reads.to_vec() };
        match std::panic::catch_unwind(|| history.check("t", rows)) {
            Ok(()) => "linearizable".to_owned(),
            Err(panic) => *panic.downcast::<String>().unwrap(),
        }
    };
    assert_eq!(verdict(&[10, 20], &[(12, 13, vec![10])]), "linearizable");
    assert!(verdict(&[10], &[]).contains("is lost"));
    assert!(verdict(&[10, 20, 20], &[]).contains("twice"));
    assert!(verdict(&[10, 20, 25], &[]).contains("was refused"));
    assert!(verdict(&[20, 10], &[]).contains("behind a later write"));
    assert!(verdict(&[10, 20], &[(31, 32, vec![10, 20, 30])]).contains("a read saw"));
    assert!(verdict(&[10, 20], &[(22, 23, vec![10])]).contains("is stale"));
    let reads = [(31, 32, vec![10, 20, 30]), (33, 34, vec![10, 20])];
    assert!(verdict(&[10, 20, 30], &reads).contains("went back"));
}

struct Clients {
    /// For clients and for operators.
    nodes: Mutex<Vec<(SocketAddr, SocketAddr)>>,
    paused: Mutex<Option<usize>>,
    chance: Mutex<Random>,
    clock: AtomicU64,
    histories: Vec<Mutex<History>>,
    acknowledged: AtomicU64,
    /// For each reused name: every row below this is of a database whose drop was acknowledged.
    dropped_before: [AtomicU64; REUSED.len()],
    drops: AtomicU64,
}

fn name_of(database: usize) -> String {
    format!("tenant_{database}")
}

impl Clients {
    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    fn below(&self, end: usize) -> usize {
        self.chance.lock().unwrap().below(end)
    }

    fn any_node(&self) -> (SocketAddr, SocketAddr) {
        let nodes = self.nodes.lock().unwrap();
        let node = self.below(nodes.len());
        let is_paused = *self.paused.lock().unwrap() == Some(node);
        nodes[(node + usize::from(is_paused)) % nodes.len()]
    }

    fn any_database(&self) -> usize {
        self.below(if self.below(2) == 0 { BUSY } else { self.histories.len() })
    }

    fn write(&self) {
        let (database, start) = (self.any_database(), self.tick());
        let end = match run_on(
            self.any_node().0,
            &name_of(database),
            &format!("INSERT INTO t VALUES ({start})"),
            &[TIMEOUT],
        ) {
            Ok(_) => {
                self.acknowledged.fetch_add(1, Ordering::SeqCst);
                self.tick()
            }
            Err(refusal) if refusal.contains("nothing was") => return back_off(),
            Err(refusal) => {
                assert!(!refusal.contains("DATABASE_UNKNOWN"), "{refusal}");
                NEVER
            }
        };
        self.histories[database].lock().unwrap().writes.insert(start, end);
    }

    fn read(&self) {
        let (database, start) = (self.any_database(), self.tick());
        match run_on(
            self.any_node().0,
            &name_of(database),
            "SELECT n FROM t ORDER BY rowid",
            &[LINEARIZABLE, TIMEOUT],
        ) {
            Ok(answer) => self.histories[database].lock().unwrap().reads.push((
                start,
                self.tick(),
                answer.numbers(),
            )),
            Err(refusal) => assert!(
                !refusal.contains("DATABASE_UNKNOWN") && !refusal.contains("no such table"),
                "{refusal}"
            ),
        }
    }

    /// Any copy may answer.
    fn read_reused(&self, node: SocketAddr, which: usize) {
        let dropped_before = self.dropped_before[which].load(Ordering::SeqCst);
        if let Ok(answer) = run_on(node, REUSED[which], "SELECT n FROM t", &[TIMEOUT]) {
            assert!(
                answer.numbers().iter().all(|row| *row > dropped_before),
                "a dropped database has returned at {node}"
            );
        }
    }

    /// Any step may fail. The next turn goes on from whatever became of it.
    fn drop_and_create(&self, which: usize) {
        let (path, began) = (format!("/v1/databases/{}", REUSED[which]), self.tick());
        if admin(self.any_node().1, "DELETE", &path, &Json::Null).is_ok() {
            self.dropped_before[which].store(began, Ordering::SeqCst);
            self.drops.fetch_add(1, Ordering::SeqCst);
        }
        if admin(self.any_node().1, "PUT", &path, &Json::Null).is_ok() {
            let _ = run_on(
                self.any_node().0,
                REUSED[which],
                &format!("CREATE TABLE t AS SELECT {} AS n", self.tick()),
                &[TIMEOUT],
            );
        }
    }

    /// To three of the first nodes, or back to where the cluster wants it.
    fn move_one(&self) {
        let first = self.below(NODES);
        let to: Vec<String> =
            (0..3 * self.below(2)).map(|step| format!("n{}", (first + step) % NODES)).collect();
        let path = format!("/v1/databases/{}/move", name_of(self.any_database()));
        let _ = admin(self.any_node().1, "POST", &path, &json!({"to": to}));
    }

    fn step(&self, client: usize, turn: usize) {
        match client {
            0 => self.drop_and_create(turn % REUSED.len()),
            1 => self.move_one(),
            2 => self.read_reused(self.any_node().0, turn % REUSED.len()),
            3 | 4 => self.read(),
            _ => self.write(),
        }
        // Clients that never wait would take the processor from the beats.
        std::thread::sleep(Duration::from_millis(if client < 2 { 600 } else { 50 }));
    }

    fn wait_for_progress(&self) {
        let count =
            || (self.acknowledged.load(Ordering::SeqCst), self.drops.load(Ordering::SeqCst));
        let (writes, drops) = count();
        retry("writes and drops go on", || match count() {
            now if now.0 > writes + 30 && now.1 > drops => Ok(()),
            now => Err(format!("{} writes, {} drops", now.0 - writes, now.1 - drops)),
        });
    }
}

/// Copies move a few at a time, so this waits for as long as their number falls.
fn wait_until_emptied(voters: &Voters, asked: usize, node: usize) {
    let mut left = usize::MAX;
    while left > 0 {
        let status =
            voters.wait(asked, "its copies move", |status| status.nodes[node].placed < left);
        left = status.nodes[node].placed;
    }
}

fn fail_one(voters: &mut Voters, clients: &Clients, node: usize, round: usize) {
    eprintln!("round {round} fails n{node}");
    match round % 4 {
        0 | 1 => voters.kill(node),
        2 => voters.cut(|from, to| from == node || to == node),
        _ => {
            // Or all clients would soon hang there.
            *clients.paused.lock().unwrap() = Some(node);
            voters.group.nodes[node].signal(libc::SIGSTOP);
        }
    }
    clients.wait_for_progress();
    if round % 8 == 4 {
        wait_until_emptied(voters, (node + 1) % NODES, node);
    }
    match round % 4 {
        0 => voters.start(node),
        1 => {
            forget_unsynced(voters.group.nodes[node].folder());
            voters.start(node);
        }
        2 => voters.cut(|_, _| false),
        _ => voters.group.nodes[node].signal(libc::SIGCONT),
    }
    *clients.paused.lock().unwrap() = None;
    (0..REUSED.len()).for_each(|which| clients.read_reused(voters.group.nodes[node].listen, which));
    clients.wait_for_progress();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn many_databases_lose_nothing_and_no_dropped_one_returns() {
    let count = sized(12, 40, 300);
    let mut voters = Voters::configured(&[SETTINGS; NODES]).with_faults().started_empty();
    (0..count).for_each(|database| voters.create(database % NODES, &name_of(database), &[]));
    let clients = Clients {
        nodes: Mutex::new(
            voters.group.nodes.iter().map(|node| (node.listen, node.admin)).collect(),
        ),
        paused: Mutex::default(),
        chance: Mutex::new(Random::fresh()),
        clock: 1.into(),
        histories: (0..count).map(|_| Mutex::default()).collect(),
        acknowledged: 0.into(),
        dropped_before: Default::default(),
        drops: 0.into(),
    };

    under_load(
        9,
        |client, turn| clients.step(client, turn),
        || {
            clients.wait_for_progress();
            let new = voters.join(0, SETTINGS);
            let node = &voters.group.nodes[new];
            clients.nodes.lock().unwrap().push((node.listen, node.admin));
            for round in 0..scenario_size(1, 5, 12) {
                fail_one(&mut voters, &clients, clients.below(NODES), round);
            }
            let drained = clients.below(NODES);
            retry("the drain", || {
                admin(
                    voters.group.nodes[new].admin,
                    "POST",
                    "/v1/cluster",
                    &json!({"action": "drain", "node": format!("n{drained}")}),
                )
            });
            wait_until_emptied(&voters, new, drained);
        },
    );

    voters.wait(0, "the moves end", |status| {
        status.placed.moving == 0 && status.placed.unavailable == 0
    });
    let (mut reads, mut unknown) = (0, 0);
    for (database, history) in clients.histories.iter().enumerate() {
        let (name, history) = (name_of(database), history.lock().unwrap());
        history.check(&name, &voters.rows_of(database % NODES, &name));
        assert!(voters.wait_entry(0, &name, |_| true).members.len() >= 3);
        reads += history.reads.len();
        unknown += history.writes.values().filter(|end| **end == NEVER).count();
    }
    assert!(voters.group.nodes.iter().all(|node| !node.logged().contains("panicked")));
    assert!(voters.group.nodes.iter().all(|node| !node.logged().contains("cannot be deleted")));
    eprintln!(
        "{:?} writes, {unknown} unknown, {reads} reads, {:?} drops",
        clients.acknowledged, clients.drops
    );
}
