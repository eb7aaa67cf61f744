//! Two oracles for the order of generated keys and times. Unlike the twin in `interleaved`, neither accepts whatever order
//! Syncline has chosen.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use rusqlite::Connection;
use syncline_base::change::{Value, Version};
use syncline_engine::{
    Database, DatabaseOptions, Limits, Outcome, RequestOptions, Session, StepOutcome,
    TransactionMode,
};
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::{Random, sized};

const TABLES: [&str; 3] = ["a", "b", "r"];
const SCHEMA: [&str; 4] = [
    "CREATE TABLE a (id INTEGER PRIMARY KEY, v, x DEFAULT 0)",
    "CREATE TABLE b (id INTEGER PRIMARY KEY, v, x DEFAULT 0)",
    "CREATE TABLE r (id INTEGER PRIMARY KEY, v, x DEFAULT 0)",
    "CREATE INDEX by_x ON a (x)",
];
const RESET: [&str; 6] = [
    "DELETE FROM a",
    "DELETE FROM b",
    "DELETE FROM r",
    "INSERT INTO a (v) VALUES (100)",
    "INSERT INTO b (v) VALUES (100)",
    "INSERT INTO r (v) VALUES (1), (2)",
];

type Rows = Vec<Vec<i64>>;

fn open() -> (Database, Connection) {
    let minute = Duration::from_secs(60);
    let database = Database::open(DatabaseOptions {
        disk: Arc::new(MemoryDisk::new()),
        data_dir: "/a".into(),
        transactions: TransactionMode::Concurrent,
        limits: Limits {
            contended_idle_transaction: minute,
            busy_timeout: minute,
            ..Limits::default()
        },
        ..DatabaseOptions::writer("/main.db")
    });
    let database = database.unwrap();
    ok(&mut database.session(), &SCHEMA);
    let oracle = Connection::open_in_memory().unwrap();
    oracle.execute_batch(&SCHEMA.join(";")).unwrap();
    (database, oracle)
}

fn reset(database: &Database, oracle: &Connection) {
    ok(&mut database.session(), &RESET);
    oracle.execute_batch(&RESET.join(";")).unwrap();
}

/// Returns None after a conflict.
fn send(session: &mut Session, sql: &[&str]) -> Option<Outcome> {
    try_run(session, program(sql), &RequestOptions::default())
        .inspect_err(|error| {
            assert_eq!(error.extended(), "SQLITE_BUSY_SNAPSHOT", "{sql:?}: {error}")
        })
        .ok()
}

fn integers(rows: &[Vec<Value>]) -> Rows {
    let integer = |value: &Value| match value {
        Value::Integer(n) => *n,
        other => panic!("{other:?}"),
    };
    rows.iter().map(|row| row.iter().map(integer).collect()).collect()
}

fn query(oracle: &Connection, sql: &str) -> Rows {
    let mut statement = oracle.prepare(sql).unwrap();
    let columns = statement.column_count();
    let rows = statement.query_map([], |row| (0..columns).map(|it| row.get(it)).collect());
    rows.unwrap().map(Result::unwrap).collect()
}

/// Transactions that insert into `a` and run a statement of the same family all depend on each other.
const FAMILIES: [&[&str]; 3] = [
    &[
        "INSERT INTO a (v) SELECT v - 10 FROM a ORDER BY id DESC LIMIT 1",
        "INSERT INTO b (v) SELECT v FROM a WHERE id = (SELECT max(id) FROM a)",
        "INSERT INTO b (v) SELECT count(*) FROM a",
    ],
    &["UPDATE r SET v = ME WHERE id = 1", "REPLACE INTO r (id, v) VALUES (1, ME)"],
    &[
        "INSERT INTO b (v) SELECT count(*) FROM a WHERE x = 0",
        "DELETE FROM a WHERE id = (SELECT id FROM a WHERE x = 0 ORDER BY id DESC LIMIT 1 OFFSET 2)",
    ],
];

/// Runs a random transaction, cut into random requests. Returns its version and its SQL if it commits.
fn run_dependent(
    database: &Database,
    random: &mut Random,
    family: &[&str],
) -> Option<(Version, String)> {
    let mut body = vec!["INSERT INTO a (v) VALUES (ME)", random.pick(family)];
    if random.percent(20) {
        body.push("SAVEPOINT s; INSERT INTO a (v) VALUES (0); ROLLBACK TO s");
    }
    random.shuffle(&mut body);
    let begin = if random.percent(10) { "BEGIN EXCLUSIVE" } else { "BEGIN" };
    let name = random.below(1_000_000_u64).to_string();
    let script = format!("{begin}; {}; COMMIT", body.join("; ")).replace("ME", &name);
    let statements: Vec<&str> = script.split("; ").collect();
    let per_request = random.pick(&[1, 1, 2, statements.len()]);

    let mut session = database.session();
    if random.percent(15) {
        // This makes the open group run again.
        run(&mut session, &["INSERT OR ROLLBACK INTO r (id) VALUES (2)"]);
    }
    let mut receipt = None;
    for request in statements.chunks(per_request) {
        thread::sleep(Duration::from_micros(random.below(500)));
        let outcome = send(&mut session, request);
        let may_conflict = begin == "BEGIN" && per_request < statements.len();
        assert!(outcome.is_some() || may_conflict, "{script}");
        receipt = outcome?.receipt;
    }
    Some((receipt.unwrap().version, script))
}

/// Plain SQLite runs the committed transactions one by one, and generates its own keys.
#[test]
fn dependent_transactions_equal_plain_sqlite_with_its_own_keys() {
    for seed in 0..sized(6, 60, 3000) {
        let (database, oracle) = open();
        reset(&database, &oracle);
        let committed = Mutex::new(BTreeMap::new());
        let run_client = |client: u64| {
            let mut random = Random::new(seed * 5 + client);
            for _ in 0..25 {
                let commit = run_dependent(&database, &mut random, FAMILIES[seed as usize % 3]);
                committed.lock().unwrap().extend(commit);
            }
        };
        thread::scope(|scope| {
            for client in 0..5 {
                scope.spawn(move || run_client(client));
            }
        });
        for script in committed.into_inner().unwrap().values() {
            oracle.execute_batch(script).unwrap();
        }
        for table in TABLES {
            let sql = format!("SELECT v FROM {table} ORDER BY id");
            let actual = integers(&rows(&mut database.session(), &sql));
            assert_eq!(actual, query(&oracle, &sql), "seed {seed}: {table}");
        }
        assert_proved(&database, database.position());
        database.close();
    }
}

/// `$t` and `$u` are tables, `$k` is 1 or 2, and `$own` is the transaction's first key in `$t`.
const STATEMENTS: [&str; 15] = [
    "INSERT INTO $t (id, v) VALUES ($new, $me) RETURNING id",
    "INSERT INTO $t (id, v) VALUES ($new, $me) RETURNING id",
    "INSERT INTO $t (id, v) VALUES ($new, $me) RETURNING id",
    "INSERT INTO $t (id, v) VALUES ($new, (SELECT v - 10 FROM $u ORDER BY id DESC)) RETURNING id",
    "INSERT INTO $t (id, v) VALUES ($new, (SELECT v FROM r WHERE id = $k)) RETURNING id",
    "UPDATE r SET v = v + $me WHERE id = $k",
    "UPDATE r SET v = $me WHERE id = $k",
    "UPDATE r SET v = x < $now, x = $now WHERE id = $k RETURNING x",
    "UPDATE r SET v = (SELECT v * 3 FROM r WHERE id = 3 - $k) WHERE id = $k",
    "UPDATE r SET v = (SELECT max(id) FROM $t) WHERE id = $k",
    "UPDATE $t SET v = v + $me WHERE id = $own",
    "SELECT v FROM $t WHERE id = $own",
    "SELECT v FROM r WHERE id = $k",
    "SELECT count(*) FROM $t WHERE id < $own",
    "DELETE FROM $t WHERE id < $own",
];

/// The other columns of each row, by table and key.
type State = BTreeMap<(&'static str, i64), (i64, i64)>;

#[derive(Debug, Default)]
struct Transaction {
    /// Each statement with its generated values written in, and its result.
    statements: Vec<(String, Rows)>,
    /// By table, or "clock".
    generated: BTreeMap<&'static str, Vec<i64>>,
}

impl Transaction {
    fn run_statement(&mut self, session: &mut Session, random: &mut Random) -> Option<()> {
        let table = random.pick(&["a", "a", "b"]);
        let own = self.generated.get(table).map_or(0, |keys| keys[0]);
        let name = random.below(1_000_000_u64).to_string();
        let sql = random
            .pick(&STATEMENTS)
            .replace("$t", table)
            .replace("$u", random.pick(&["a", "b"]))
            .replace("$k", random.pick(&["1", "2"]))
            .replace("$own", &own.to_string())
            .replace("$me", &name);
        if sql.contains("$now") {
            // The clock counts milliseconds.
            thread::sleep(Duration::from_millis(1));
        }
        let now = "CAST(round(unixepoch('subsec') * 1000) AS INT)";
        // The comment keeps the statement from becoming hot, which would make the schedule depend on timing.
        let sent = format!("{} -- {name}", sql.replace("$new", "NULL").replace("$now", now));
        let outcome = send(session, &[&sent])?;
        let StepOutcome::Done(result) = &outcome.steps[0] else { panic!("{outcome:?}") };
        let result = integers(&result.rows);
        let mut literal = sql;
        for (parameter, source) in [("$new", table), ("$now", "clock")] {
            if literal.contains(parameter) {
                self.generated.entry(source).or_default().push(result[0][0]);
                literal = literal.replace(parameter, &result[0][0].to_string());
            }
        }
        self.statements.push((literal, result));
        Some(())
    }

    fn generated_before(&self, other: &Transaction) -> bool {
        self.generated.iter().all(|(source, values)| {
            other.generated.get(source).is_none_or(|later| values.last() < later.first())
        })
    }

    /// The state after running alone on `snapshot`, unless a result differs.
    fn run_on(&self, oracle: &Connection, snapshot: &State) -> Option<State> {
        oracle.execute_batch(&RESET[..3].join(";")).unwrap();
        for ((table, id), (v, x)) in snapshot {
            oracle.execute(&format!("INSERT INTO {table} VALUES (?, ?, ?)"), [id, v, x]).unwrap();
        }
        let is_same = self.statements.iter().all(|(sql, result)| query(oracle, sql) == *result);
        is_same.then(|| read_state(|sql| query(oracle, sql)))
    }
}

fn read_state(mut read: impl FnMut(&str) -> Rows) -> State {
    let mut state = State::new();
    for table in TABLES {
        for row in read(&format!("SELECT * FROM {table}")) {
            state.insert((table, row[0]), (row[1], row[2]));
        }
    }
    state
}

/// Interleaves a few transactions on one thread, and returns those that commit.
fn play(database: &Database, random: &mut Random) -> Vec<Transaction> {
    let mut open = BTreeMap::new();
    let mut requests = Vec::new();
    for client in 0..2 + random.below(4_u64) {
        let mut session = database.session();
        // Waiting would only select another schedule.
        one_by_one(&mut session, &["PRAGMA busy_timeout = 0", "BEGIN"]);
        let length = 1 + random.below(3_usize);
        open.insert(client, (session, length, Transaction::default()));
        let start = random.below(1000_u64);
        let duration = random.pick(&[1_u64, 500, 2000]);
        requests.extend((0..=length).map(|_| (start + random.below(duration), client)));
    }
    requests.sort_unstable();
    let mut committed = Vec::new();
    for (_, client) in requests {
        let Some((mut session, length, mut transaction)) = open.remove(&client) else { continue };
        if transaction.statements.len() == length {
            committed.extend(send(&mut session, &["COMMIT"]).map(|_| transaction));
        } else if transaction.run_statement(&mut session, random).is_some() {
            open.insert(client, (session, length, transaction));
        }
    }
    committed
}

/// Searches for a history of a database with snapshots and sequences, such as PostgreSQL. There, a transaction generates
/// its values after all transactions in its snapshot did, and two overlapping transactions do not write the same row.
struct Search<'a> {
    oracle: &'a Connection,
    goal: &'a State,
    done: Vec<&'a Transaction>,
    /// The initial state, and the state after each of `done`.
    states: Vec<State>,
}

impl<'a> Search<'a> {
    /// Tries every commit order of `left`, with every snapshot for each transaction.
    fn reaches_goal(&mut self, left: &[&'a Transaction]) -> bool {
        for (index, transaction) in left.iter().enumerate() {
            let visible =
                self.done.iter().take_while(|it| it.generated_before(transaction)).count();
            for snapshot in (0..=visible).rev() {
                let Some(state) = self.commit(transaction, snapshot) else { continue };
                self.done.push(transaction);
                self.states.push(state);
                if self.reaches_goal(&[&left[..index], &left[index + 1..]].concat()) {
                    return true;
                }
                self.done.pop();
                self.states.pop();
            }
        }
        left.is_empty() && self.states.last() == Some(self.goal)
    }

    fn commit(&self, transaction: &Transaction, snapshot: usize) -> Option<State> {
        let before = &self.states[snapshot];
        let after = transaction.run_on(self.oracle, before)?;
        let mut state = self.states.last()?.clone();
        for key in before.keys().chain(after.keys()).filter(|it| before.get(it) != after.get(it)) {
            if self.states[snapshot..].iter().any(|later| later.get(key) != before.get(key)) {
                return None;
            }
            match after.get(key) {
                Some(row) => state.insert(*key, *row),
                None => state.remove(key),
            };
        }
        Some(state)
    }
}

/// Whether some history leads from the oracle's rows to `goal`.
fn is_explained(oracle: &Connection, committed: &[Transaction], goal: &State) -> bool {
    let states = vec![read_state(|sql| query(oracle, sql))];
    Search { oracle, goal, done: Vec::new(), states }.reaches_goal(&Vec::from_iter(committed))
}

/// The seeds are fixed, because this oracle asks for slightly more than is promised: it rejects the rare schedule in which
/// a reader sees key 3 before both 1 and 2, where 2 builds on 1.
#[test]
fn snapshots_and_sequences_explain_random_schedules() {
    let (database, oracle) = open();
    let schedules = sized(300, 3000, 3000);
    let mut commits = 0;
    for seed in 0..schedules {
        reset(&database, &oracle);
        let committed = play(&database, &mut Random::new(seed));
        commits += committed.len() as u64;
        let goal = read_state(|sql| integers(&rows(&mut database.session(), sql)));
        assert!(
            is_explained(&oracle, &committed, &goal),
            "seed {seed}: {committed:?} gave {goal:?}"
        );
    }
    assert!(commits > 3 * schedules, "only {commits} transactions committed");
    database.close();
}

/// Two transactions each insert a row, and add 10 to the same number.
#[test]
fn no_history_explains_a_lost_update_or_keys_in_the_wrong_order() {
    let transaction = |(key, sum): (i64, i64)| Transaction {
        statements: vec![
            (format!("INSERT INTO a (id, v) VALUES ({key}, 0)"), Vec::new()),
            ("UPDATE r SET v = v + 10 WHERE id = 1 RETURNING v".into(), vec![vec![sum]]),
        ],
        generated: [("a", vec![key])].into(),
    };
    let explains = |keys_and_sums: [(i64, i64); 2], last_sum| {
        let oracle = Connection::open_in_memory().unwrap();
        oracle.execute_batch(&[&SCHEMA[..], &RESET[..]].concat().join(";")).unwrap();
        let mut goal = read_state(|sql| query(&oracle, sql));
        goal.extend([(("a", 2), (0, 0)), (("a", 3), (0, 0)), (("r", 1), (last_sum, 0))]);
        is_explained(&oracle, &keys_and_sums.map(transaction), &goal)
    };
    assert!(explains([(2, 11), (3, 21)], 21));
    assert!(!explains([(2, 11), (3, 21)], 11), "the rows differ from the answers");
    assert!(!explains([(2, 11), (3, 11)], 11), "an update is lost");
    assert!(!explains([(3, 11), (2, 21)], 21), "the smaller key builds on the larger one");
}
