//! A twin for interactive transactions. Threads run random ones side by side, serial and concurrent, among single
//! statements that make groups run again. Plain SQLite then runs the committed ones alone, in the order of their receipts,
//! with the keys, times and random numbers that they drew. Every answer and every row must be equal.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::types::ValueRef;
use syncline_base::change::{Value, Version};
use syncline_engine::{Database, DatabaseOptions, Limits, RequestOptions, Session, StepOutcome};
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::{Random, sized};

const CLIENTS: u64 = 6;
const TRANSACTIONS: u64 = 40;

const NOW: &str = "unixepoch('now', 'subsec')";
const TABLES: [&str; 5] = ["account", "item", "part", "audit", "ticket"];
const SCHEMA: [&str; 7] = [
    "CREATE TABLE account (id INTEGER PRIMARY KEY, n CHECK (n >= 0))",
    "CREATE TABLE item (id INTEGER PRIMARY KEY AUTOINCREMENT, tag UNIQUE, owner, chance, at)",
    "CREATE TABLE part (item REFERENCES item DEFERRABLE INITIALLY DEFERRED, tag PRIMARY KEY) WITHOUT ROWID",
    "CREATE TABLE audit (id INTEGER PRIMARY KEY, tag UNIQUE, chance, at)",
    "CREATE TABLE ticket (tag PRIMARY KEY) WITHOUT ROWID",
    "CREATE TRIGGER pay AFTER DELETE ON item BEGIN UPDATE account SET n = n + 1 WHERE id = old.owner; END",
    "INSERT INTO account VALUES (0, 9), (1, 9), (2, 9), (3, 9), (4, 9), (5, 9), (6, 9), (7, 9)",
];

/// `K` becomes an account, and `TAG` a number of the statement's own.
const STATEMENTS: [&str; 17] = [
    "UPDATE account SET n = n + 2 WHERE id = K",
    "UPDATE account SET n = n - 5 WHERE id = K",
    "UPDATE account SET n = n + 1 WHERE id = K RETURNING n",
    "UPDATE OR FAIL account SET n = n - 1 WHERE id >= K",
    "UPDATE OR ROLLBACK account SET n = n - 9 WHERE id = K",
    "SELECT n FROM account WHERE id = K",
    "SELECT id, chance, at FROM item WHERE owner = K ORDER BY id",
    "SELECT * FROM audit ORDER BY id DESC LIMIT 1",
    INSERT_ITEM,
    INSERT_ITEM,
    "INSERT INTO part SELECT id, TAG FROM item WHERE owner = K ORDER BY id LIMIT 1",
    "DELETE FROM item WHERE id = (SELECT max(id) FROM item WHERE owner = K)",
    "DELETE FROM part WHERE item IN (SELECT id FROM item WHERE owner = K)",
    // This key may be reserved.
    "INSERT INTO item (id, tag, owner) SELECT seq + 1, TAG, K FROM (SELECT coalesce(max(id), 0) AS seq FROM item) WHERE K < 3",
    "SAVEPOINT s",
    "ROLLBACK TO s",
    "RELEASE s",
];

/// The twin gets what this has drawn in place of `DRAWN`.
const INSERT_ITEM: &str =
    "INSERT INTO item (tag, owner, id, chance, at) VALUES (TAG, K, DRAWN) RETURNING id, chance, at";

/// The rows and the count of changed ones, or the error's code.
type Answer = Result<(Vec<Vec<Value>>, u64), String>;

#[derive(Debug)]
struct Told {
    sql: String,
    answer: Answer,
}

#[derive(Default)]
struct History {
    committed: Vec<(Version, Vec<Told>)>,
    /// What triggers have drawn, also for rows that a savepoint has undone.
    audit_rows: Vec<Vec<Value>>,
    conflicts: usize,
}

struct Client {
    session: Session,
    random: Random,
    next_tag: u64,
    history: History,
    told: Vec<Told>,
}

impl Client {
    fn tag(&mut self) -> u64 {
        self.next_tag += 1;
        self.next_tag
    }

    fn statement(&mut self) -> (String, u64) {
        let tag = self.tag();
        let sql = self.random.pick(&STATEMENTS).replace("TAG", &tag.to_string());
        (sql.replace(" K", &format!(" {}", self.random.below(8))), tag)
    }

    /// Returns the answer, and the version if it has committed.
    fn send(&mut self, sql: &str) -> (Answer, Option<Version>) {
        let text = sql.replace("DRAWN", &format!("NULL, random(), {NOW}"));
        let (answer, version) =
            match wait(self.session.run(program(&[&text]), &RequestOptions::default())) {
                Ok(mut outcome) => match outcome.steps.remove(0) {
                    StepOutcome::Done(result) => {
                        (Ok((result.rows, result.affected)), outcome.receipt)
                    }
                    StepOutcome::Failed(error) => (Err(error.extended().into()), outcome.receipt),
                    StepOutcome::Skipped => unreachable!("it has no condition"),
                },
                Err(error) => {
                    assert_eq!(error.extended(), "SQLITE_BUSY_SNAPSHOT", "{sql}: {error}");
                    (Err(error.extended().into()), None)
                }
            };
        self.told.push(Told { sql: sql.into(), answer: answer.clone() });
        (answer, version.map(|receipt| receipt.version))
    }

    fn single_statement(&mut self) {
        let (sql, _) = self.statement();
        let (_, version) = if sql.ends_with(" s") { return } else { self.send(&sql) };
        let told = std::mem::take(&mut self.told);
        self.history.committed.extend(version.map(|version| (version, told)));
    }

    fn transaction(&mut self) {
        let begin =
            self.random.pick(&["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT", "BEGIN CONCURRENT"]);
        self.send(begin).0.unwrap();
        let mut script = vec![format!("INSERT INTO ticket VALUES ({})", self.tag())];
        for _ in 0..self.random.below(5) {
            let (sql, tag) = self.statement();
            let is_insert = sql.starts_with("INSERT INTO item");
            script.push(sql);
            if is_insert {
                script.push(format!("SELECT * FROM audit WHERE tag = {tag}"));
            }
        }
        // Sometimes it begins by reading.
        if self.random.percent(40) {
            script.insert(0, format!("SELECT n FROM account WHERE id = {}", self.random.below(8)));
        }
        script.push("COMMIT".into());

        let mut holds_writer = begin == "BEGIN IMMEDIATE";
        for sql in script {
            if self.random.percent(20) {
                thread::sleep(Duration::from_micros(self.random.below(3000)));
            }
            let (answer, version) = self.send(&sql);
            if answer == Err("SQLITE_BUSY_SNAPSHOT".into()) {
                assert!(!holds_writer, "a serial transaction has failed: {:#?}", self.told);
                self.history.conflicts += 1;
                break;
            }
            holds_writer |= begin == "BEGIN" && sql.starts_with("INSERT");
            if let (Ok((rows, _)), true) = (answer, sql.starts_with("SELECT * FROM audit WHERE")) {
                self.history.audit_rows.extend(rows);
            }
            if let Some(version) = version {
                self.history.committed.push((version, std::mem::take(&mut self.told)));
            }
            if self.session.is_autocommit() {
                break;
            }
        }
        if !self.session.is_autocommit() {
            ok(&mut self.session, &["ROLLBACK"]);
        }
        self.told.clear();
    }
}

fn run_client(database: &Database, seed: u64, number: u64) -> History {
    let mut client = Client {
        session: database.session(),
        random: Random::new(seed * CLIENTS + number),
        next_tag: number * 1_000_000,
        history: History::default(),
        told: Vec::new(),
    };
    for _ in 0..TRANSACTIONS {
        if client.random.percent(35) { client.single_statement() } else { client.transaction() }
    }
    client.history
}

fn literal(value: &Value) -> String {
    match value {
        Value::Integer(n) => n.to_string(),
        // Milliseconds since 1970, divided as SQLite does it.
        Value::Real(seconds) => format!("{} / 1000.0", (seconds * 1000.0).round()),
        other => panic!("{other:?} was not drawn"),
    }
}

fn literals(row: &[Value]) -> String {
    row.iter().map(literal).collect::<Vec<_>>().join(", ")
}

fn on_twin(twin: &Connection, sql: &str) -> Result<(Vec<Vec<Value>>, u64), rusqlite::Error> {
    let before = twin.total_changes();
    let mut statement = twin.prepare(sql)?;
    let columns = statement.column_count();
    let value = |row: &rusqlite::Row<'_>, column| match row.get_ref_unwrap(column) {
        ValueRef::Integer(n) => Value::Integer(n),
        ValueRef::Real(x) => Value::Real(x),
        _ => Value::Null,
    };
    let rows =
        statement.query_map([], |row| Ok((0..columns).map(|it| value(row, it)).collect()))?;
    let rows = rows.collect::<Result<_, _>>()?;
    Ok((rows, if twin.total_changes() == before { 0 } else { twin.changes() }))
}

fn twin_with(audit_rows: Vec<Vec<Value>>) -> Connection {
    let twin = Connection::open_in_memory().unwrap();
    twin.execute_batch(&SCHEMA.join(";")).unwrap();
    twin.execute_batch(
        "CREATE TABLE drawn (id, tag PRIMARY KEY, chance, at);
         CREATE TRIGGER log AFTER INSERT ON item BEGIN INSERT INTO audit SELECT * FROM drawn WHERE tag = new.tag; END",
    )
    .unwrap();
    let by_tag: HashMap<String, Vec<Value>> =
        audit_rows.into_iter().map(|row| (literal(&row[1]), row)).collect();
    for row in by_tag.values() {
        twin.execute_batch(&format!("INSERT INTO drawn VALUES ({})", literals(row))).unwrap();
    }
    twin
}

/// Runs the transactions on the twin in the order of their versions. Each must get the answers that its client got.
fn replay(twin: &Connection, committed: &mut [(Version, Vec<Told>)], seed: u64) {
    committed.sort_by_key(|(version, _)| *version);
    for (version, told) in &*committed {
        for Told { sql, answer } in told {
            let drawn = match answer {
                Ok((rows, _)) if sql.contains("DRAWN") => literals(&rows[0]),
                _ => "NULL, 0, 0".into(),
            };
            let sql = sql.replace("DRAWN", &drawn).replace(" CONCURRENT", "");
            let expected = on_twin(twin, &sql).ok();
            assert_eq!(
                answer.clone().ok(),
                expected,
                "seed {seed}, version {version}: {sql} in {told:#?}"
            );
        }
        assert!(twin.is_autocommit());
    }
}

/// Returns how many transactions have committed, and how many have met a conflict.
fn compare(seed: u64) -> (usize, usize) {
    let minute = Duration::from_secs(60);
    let limits =
        Limits { contended_idle_transaction: minute, busy_timeout: minute, ..Limits::default() };
    let disk = Arc::new(MemoryDisk::new());
    let options = DatabaseOptions {
        disk,
        limits,
        data_dir: "/a".into(),
        ..DatabaseOptions::writer("/main.db")
    };
    let database = Database::open(options).unwrap();
    let mut session = database.session();
    ok(&mut session, &SCHEMA);
    let log = format!(
        "CREATE TRIGGER log AFTER INSERT ON item BEGIN INSERT INTO audit VALUES (NULL, new.tag, random(), {NOW}); END"
    );
    ok(&mut session, &[&log]);

    let mut all = History::default();
    thread::scope(|scope| {
        let database = &database;
        let clients: Vec<_> =
            (0..CLIENTS).map(|n| scope.spawn(move || run_client(database, seed, n))).collect();
        for client in clients {
            let history = client.join().unwrap();
            all.committed.extend(history.committed);
            all.audit_rows.extend(history.audit_rows);
            all.conflicts += history.conflicts;
        }
    });
    // What the clients were told counts, so it comes last.
    let twin = twin_with([rows(&mut session, "SELECT * FROM audit"), all.audit_rows].concat());
    replay(&twin, &mut all.committed, seed);
    for table in TABLES {
        let sql =
            format!("SELECT * FROM {table} ORDER BY 1, {}", if table == "ticket" { 1 } else { 2 });
        assert_eq!(
            rows(&mut session, &sql),
            on_twin(&twin, &sql).unwrap().0,
            "seed {seed}: {table}"
        );
    }
    assert_eq!(select(&mut session, "PRAGMA integrity_check"), [Value::Text("ok".into())]);
    assert_proved(&database, database.position());
    database.close();
    (all.committed.len(), all.conflicts)
}

#[test]
fn interleaved_transactions_equal_the_same_ones_in_commit_order() {
    let mut committed = 0;
    let mut conflicts = 0;
    for seed in 0..sized(4, 25, 2_000) {
        let (more_committed, more_conflicts) = compare(seed);
        committed += more_committed;
        conflicts += more_conflicts;
    }
    eprintln!("{committed} committed, {conflicts} conflicts");
    assert!(committed > conflicts && conflicts > 0, "{committed} committed, {conflicts} conflicts");
}

/// Two clients add 1 to a balance of 9, and both are told that it is now 10.
#[test]
#[should_panic = "version 2: UPDATE account"]
fn the_twin_sees_a_lost_update() {
    let told = || Told {
        sql: "UPDATE account SET n = n + 1 WHERE id = 0 RETURNING n".into(),
        answer: Ok((vec![vec![Value::Integer(10)]], 1)),
    };
    let mut committed = [2, 1].map(|version| (Version(version), vec![told()]));
    replay(&twin_with(Vec::new()), &mut committed, 0);
}
