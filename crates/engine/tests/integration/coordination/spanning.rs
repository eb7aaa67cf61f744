//! Spanning transactions in the library.

use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use syncline_base::change::{RequestId, Value};
use syncline_base::error::{Kind, Result};
use syncline_engine::{
    Condition, Coordinator, Database, DatabaseOptions, Outcome, RequestOptions, Statement,
    StepOutcome, TransactionPart,
};
use tokio::runtime::Runtime;

use super::locks::take;
use crate::support::engine::{
    assert_equal, assert_proved, count, ok, options, reader_options, rows, run_with,
};
use crate::support::expect_soon;

const TABLE: &str = "CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER)";
const INSERT: &str = "INSERT INTO t VALUES (1, 7) RETURNING n";

struct Shop {
    runtime: Runtime,
    coordinator: Coordinator,
    databases: Vec<Database>,
}

impl Shop {
    fn of(databases: Vec<Database>) -> Shop {
        databases
            .iter()
            .filter(|it| it.status().tables.is_empty())
            .for_each(|it| ok(&mut it.session(), &[TABLE]));
        let runtime = Runtime::new().unwrap();
        Shop {
            coordinator: runtime.block_on(async { Coordinator::start(databases.clone()) }),
            runtime,
            databases,
        }
    }

    fn open(dir: &Path) -> Shop {
        Shop::of(
            ["a", "b", "c"]
                .map(|name| {
                    Database::open(DatabaseOptions {
                        name: name.into(),
                        ..options(&dir.join(name))
                    })
                    .unwrap()
                })
                .into(),
        )
    }

    fn run(&self, parts: &[TransactionPart]) -> Result<Vec<Outcome>> {
        self.runtime.block_on(self.coordinator.run(parts, &RequestOptions::default()))
    }

    fn counts(&self) -> Vec<i64> {
        expect_soon("nothing is prepared", || {
            self.databases.iter().all(|it| it.status().prepared.is_none())
        });
        self.databases.iter().map(|it| count(&mut it.session(), "t")).collect()
    }

    /// Lets the coordinator send its next phase, to this database.
    fn step(&self, future: Pin<&mut impl Future>, to: usize) {
        let (before, _inside, mut future) =
            (self.databases[to].position(), self.runtime.enter(), future);
        expect_soon("the phase is committed", || {
            // Checked right before the poll: a poll after the commit would send the following phase.
            if self.databases[to].position() != before {
                return true;
            }
            assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            std::thread::sleep(Duration::from_millis(300));
            false
        });
    }
}

fn part(database: &str, sql: &[&str]) -> TransactionPart {
    TransactionPart::new(database, sql.iter().map(|sql| Statement::new(*sql, [])))
}

fn when(condition: Condition, mut part: TransactionPart) -> TransactionPart {
    part.steps[0].condition = Some(condition);
    part
}

/// Long enough that no phase is over before its coordinator has begun to wait for it.
fn slow(database: &str) -> TransactionPart {
    part(
        database,
        &[
            INSERT,
            "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 100000) SELECT count(*) FROM c",
        ],
    )
}

#[test]
fn a_failure_in_any_part_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let shop = Shop::open(dir.path());
    for database in &shop.databases {
        ok(
            &mut database.session(),
            &["CREATE TABLE child (parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)"],
        );
    }
    for failing in ["a", "b", "c"] {
        for (sql, code) in [
            (INSERT, "SQLITE_CONSTRAINT"),
            ("INSERT OR ROLLBACK INTO t VALUES (1, 1)", "SQLITE_CONSTRAINT"),
            ("INSERT INTO child VALUES (9)", "SQLITE_CONSTRAINT"),
            ("COMMIT", "TRANSACTION_INVALID"),
            ("DROP TABLE t", "TRANSACTION_INVALID"),
        ] {
            let parts = ["c", "a", "b"]
                .map(|name| part(name, &[INSERT, if name == failing { sql } else { "SELECT 1" }]));
            assert_eq!(shop.run(&parts).unwrap_err().code(), code, "{sql} in {failing}");
            assert_eq!(shop.counts(), [0; 3]);
        }
    }
    assert_eq!(
        shop.run(&[
            part("a", &["INSERT INTO t VALUES (1, zeroblob(5e6)), (2, zeroblob(5e6))"]),
            part("b", &[])
        ])
        .unwrap_err()
        .code(),
        "TRANSACTION_TOO_LARGE"
    );
    shop.databases.iter().for_each(|it| assert_proved(it, it.position()));
}

/// `a` is prepared and redone, while `b` simply commits.
#[test]
fn a_redone_part_equals_the_same_sql_run_directly() {
    let dir = tempfile::tempdir().unwrap();
    let shop = Shop::open(dir.path());
    let reader = Database::open(DatabaseOptions {
        name: "a".into(),
        ..reader_options(&dir.path().join("a"), "r")
    })
    .unwrap();
    for database in &shop.databases {
        ok(
            &mut database.session(),
            &[
                "CREATE TABLE p (id INTEGER PRIMARY KEY AUTOINCREMENT, name UNIQUE, price REAL, twice AS (price * 2))",
                "CREATE TABLE child (parent REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE)",
                "CREATE VIRTUAL TABLE words USING fts5(text)",
                "CREATE TRIGGER more AFTER INSERT ON p BEGIN INSERT INTO child VALUES (new.id); INSERT INTO words VALUES (new.name); END",
                "INSERT INTO p (name) VALUES ('old')",
                "ALTER TABLE p ADD COLUMN late DEFAULT 5",
            ],
        );
    }
    for sql in [
        "INSERT INTO p (name, price) VALUES ('x', 1), ('y', 2.5)",
        "UPDATE p SET id = id + 100",
        "REPLACE INTO p (name) VALUES ('x')",
        "INSERT OR IGNORE INTO p (name) VALUES ('y')",
        "DELETE FROM p WHERE name = 'y'",
        "DELETE FROM words WHERE words MATCH 'y'",
    ] {
        let outcomes = shop.run(&[part("a", &[sql]), part("b", &[sql])]).unwrap();
        assert_eq!(outcomes[0].receipt, Some(shop.databases[0].position()));
        for database in &shop.databases[..2] {
            ok(
                &mut database.session(),
                &[
                    "INSERT INTO p (name) VALUES (NULL)",
                    "INSERT INTO words (words) VALUES ('integrity-check')",
                ],
            );
        }
        assert_equal(&shop.databases[0], &reader);
        for table in ["p", "child", "sqlite_sequence", "words('x OR y')"] {
            let [redone, followed, direct] = [&shop.databases[0], &reader, &shop.databases[1]]
                .map(|it| rows(&mut it.session(), &format!("SELECT rowid, * FROM {table}")));
            assert_eq!([&redone, &followed], [&direct; 2], "{table} after {sql}");
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transaction_that_stops_after_any_step_is_finished_after_a_restart() {
    std::thread::scope(|scope| {
        for steps in 1..=4 {
            scope.spawn(move || {
                let (dir, parts, options) = (
                    tempfile::tempdir().unwrap(),
                    ["a", "b", "c"].map(slow),
                    RequestOptions::default(),
                );
                let shop = Shop::open(dir.path());
                // Its own runtime never runs, so nothing is recovered before the restart.
                let idle =
                    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                let shop = Shop {
                    coordinator: idle
                        .block_on(async { Coordinator::start(shop.databases.clone()) }),
                    ..{ shop }
                };
                let mut running = Box::pin(shop.coordinator.run(&parts, &options));
                (0..steps.min(3)).for_each(|to| shop.step(running.as_mut(), to));
                drop(running);
                let soon = RequestOptions { timeout: Some(Duration::from_millis(50)), ..options };
                assert_eq!(
                    run_with(&mut shop.databases[0].session(), &[INSERT], &soon),
                    ["SQLITE_BUSY"]
                );
                let mut linearizable = soon.clone();
                linearizable.read.linearizable = true;
                assert_eq!(
                    run_with(&mut shop.databases[0].session(), &["SELECT * FROM t"], &linearizable),
                    ["TRANSACTION_UNDECIDED"],
                    "its client may have heard that it is done"
                );
                if steps == 4 {
                    let id = shop.databases[0].status().prepared.unwrap().id;
                    assert!(
                        shop.runtime.block_on(shop.coordinator.end("a", id, Some(false))).unwrap(),
                        "the decision outranks the operator"
                    );
                }
                shop.databases.iter().for_each(Database::close);
                assert_eq!(
                    Shop::open(dir.path()).counts(),
                    [i64::from(steps >= 3); 3],
                    "after {steps} steps"
                );
            });
        }
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_late_coordinator_cannot_commit_what_was_given_up() {
    let (dir, parts, options) =
        (tempfile::tempdir().unwrap(), ["a", "b", "c"].map(slow), RequestOptions::default());
    let shop = Shop::open(dir.path());
    let mut running = Box::pin(shop.coordinator.run(&parts, &options));
    shop.step(running.as_mut(), 0);
    assert_eq!(shop.counts(), [0; 3]);
    assert_eq!(shop.runtime.block_on(running).unwrap_err().code(), "TRANSACTION_ABORTED");
    assert_eq!(shop.counts(), [0; 3]);
}

#[test]
fn of_two_that_wait_for_each_other_one_is_told_to_retry() {
    let dir = tempfile::tempdir().unwrap();
    let (shop, options) = (Shop::open(dir.path()), RequestOptions::default());
    let parts = [["a", "b"], ["b", "a"]]
        .map(|[first, then]| [slow(first), when(Condition::Ok(0), slow(then))]);
    let [one, other] = parts.each_ref().map(|parts| shop.coordinator.run(parts, &options));
    let (won, lost) = shop.runtime.block_on(futures_util::future::join(one, other));
    assert_eq!(
        lost.map(drop).map_err(|error| (error.kind(), error.code())),
        Err((Kind::Retry, "SQLITE_BUSY"))
    );
    assert_eq!((won.unwrap().len(), shop.counts()), (2, vec![1, 1, 0]));
}

#[test]
fn conditions_reach_across_databases_but_not_in_a_circle() {
    let dir = tempfile::tempdir().unwrap();
    let shop = Shop::open(dir.path());
    let outcomes = shop
        .run(&[
            when(Condition::Ok(3), part("a", &[INSERT])),
            when(Condition::Error(3), part("b", &[INSERT])),
            part("c", &[INSERT, INSERT]),
        ])
        .unwrap();
    assert!(matches!(
        (&outcomes[0].steps[0], &outcomes[2].steps[1]),
        (StepOutcome::Skipped, StepOutcome::Failed(_))
    ));
    assert_eq!(shop.counts(), [0, 1, 1]);
    assert_eq!(
        shop.run(&[when(Condition::Ok(1), slow("a"))]).unwrap_err().code(),
        "TRANSACTION_INVALID"
    );
    assert_eq!(
        shop.run(&[when(Condition::Ok(2), slow("a")), when(Condition::Ok(0), slow("b"))])
            .unwrap_err()
            .code(),
        "TRANSACTION_INVALID"
    );
}

fn repeats_have_no_second_effect(shop: &Shop) {
    let fence = Some(take(&shop.databases[0], "job", "me", Duration::from_secs(600)).fence());
    // The repeat of the first fails in `a`; that of the second reaches the decider.
    for (sequence, sql) in [(1, INSERT), (2, "INSERT INTO t (n) VALUES (random()) RETURNING n")] {
        let options = RequestOptions {
            request: Some(RequestId { client: "me".into(), sequence }),
            ..RequestOptions::default()
        };
        let parts = [
            part("b", &[sql]),
            TransactionPart { fence: fence.clone(), ..part("a", &["SELECT 1", sql]) },
        ];
        let [first, again] = [(); 2].map(|()| {
            let outcomes = shop.runtime.block_on(shop.coordinator.run(&parts, &options)).unwrap();
            assert!(outcomes.iter().all(|it| it.receipt.is_some()));
            outcomes
                .into_iter()
                .flat_map(|it| it.steps)
                .map(
                    |step| {
                        if let StepOutcome::Done(result) = step { result.rows } else { panic!() }
                    },
                )
                .collect::<Vec<_>>()
        });
        assert_eq!(first, again);
        assert_eq!(
            shop.runtime
                .block_on(shop.coordinator.run(&[part("a", &[]), part("b", &[sql])], &options))
                .unwrap_err()
                .code(),
            "IDEMPOTENCY_KEY_REUSED"
        );
    }
    assert_eq!(shop.counts()[..2], [2, 2]);
    shop.databases.iter().for_each(|it| assert_proved(it, it.position()));
}

#[test]
fn an_idempotency_key_gives_the_first_answer_again() {
    let dir = tempfile::tempdir().unwrap();
    repeats_have_no_second_effect(&Shop::open(dir.path()));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn locks_and_transactions_work_on_postgresql() {
    let (Some(server), dir) =
        (crate::support::postgres::Server::get(), tempfile::tempdir().unwrap())
    else {
        return;
    };
    let urls = [("a", server.database()), ("b", server.database())];
    let open = || {
        Shop::of(
            urls.iter()
                .map(|(name, url)| {
                    Database::open(DatabaseOptions {
                        name: (*name).into(),
                        ..crate::support::on_postgres::writer_options(url, dir.path(), name)
                    })
                    .unwrap()
                })
                .collect(),
        )
    };
    let shop = open();
    repeats_have_no_second_effect(&shop);
    shop.databases.iter().for_each(Database::close);
    let shop = open();
    assert_eq!(shop.databases[0].locks().unwrap().len(), 1);
    repeats_have_no_second_effect(&shop);
}

impl Shop {
    /// Runs the transactions so that all wait in one line, behind one that writes the row 0 of `a`, `b` and `c`.
    fn run_in_line(
        &self,
        all: Vec<(Vec<TransactionPart>, Option<u64>)>,
    ) -> Vec<Result<Vec<Outcome>>> {
        let first =
            ["a", "b", "c"].map(|name| part(name, &["REPLACE INTO t VALUES (0, 0)"])).into();
        let mut blocker = self.databases[0].session();
        ok(&mut blocker, &["BEGIN IMMEDIATE"]);
        let run = |(parts, key): (Vec<TransactionPart>, Option<u64>)| async move {
            let request = key.map(|sequence| RequestId { client: "c".into(), sequence });
            self.coordinator.run(&parts, &RequestOptions { request, ..Default::default() }).await
        };
        let mut outcomes = self.runtime.block_on(async {
            let all = [(first, None)].into_iter().chain(all).map(|it| Box::pin(run(it)));
            let mut all: Vec<_> = all.collect();
            for future in &mut all {
                assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            }
            drop(blocker);
            futures_util::future::join_all(all).await
        });
        outcomes.remove(0).unwrap();
        outcomes
    }
}

/// Inserts the row `id` everywhere, except that it fails in `failing`.
fn insert_everywhere(id: u64, failing: &str) -> Vec<TransactionPart> {
    let insert = format!("INSERT INTO t VALUES ({id}, last_insert_rowid()) RETURNING id, n");
    let parts = ["a", "b", "c"].map(|name| match name == failing {
        true => part(name, &[&insert, "INSERT INTO t VALUES (0, 0)"]),
        false => part(name, &[&insert]),
    });
    parts.into()
}

fn first_rows(outcomes: &[Outcome]) -> Vec<Vec<Value>> {
    let first_row = |outcome: &Outcome| match &outcome.steps[0] {
        StepOutcome::Done(result) => result.rows[0].clone(),
        other => panic!("{other:?}"),
    };
    outcomes.iter().map(first_row).collect()
}

#[test]
fn transactions_that_wait_together_share_their_commits_and_keep_their_keys() {
    let dir = tempfile::tempdir().unwrap();
    let shop = Shop::open(dir.path());
    let all = || (1..=10).map(|id| (insert_everywhere(id, ""), Some(id))).collect();
    let before = shop.databases[2].position().version.0;
    // The second time, each key has come before.
    for _ in 0..2 {
        for (id, outcomes) in (1..).zip(shop.run_in_line(all())) {
            let outcomes = outcomes.unwrap();
            assert_eq!(first_rows(&outcomes), vec![[id, 0].map(Value::Integer); 3]);
            for (database, outcome) in shop.databases.iter().zip(&outcomes) {
                assert!(outcome.receipt.unwrap().version <= database.position().version);
            }
        }
        assert_eq!(shop.counts(), [11; 3]);
    }
    assert_eq!(shop.databases[2].position().version.0, before + 3, "two in front, and one for all");
    shop.databases.iter().for_each(|it| assert_proved(it, it.position()));
}

#[test]
fn a_member_that_fails_anywhere_is_taken_out_alone() {
    let dir = tempfile::tempdir().unwrap();
    let shop = Shop::open(dir.path());
    let failing = ["", "a", "", "b", "c", "", "c"];
    let mut all: Vec<_> =
        (1..).zip(failing).map(|(id, it)| (insert_everywhere(id, it), Some(id))).collect();
    // The same transaction again, with its key, and then another one with that key.
    all.push((insert_everywhere(1, ""), Some(1)));
    all.push((insert_everywhere(9, ""), Some(1)));
    let codes: Vec<&str> = shop
        .run_in_line(all)
        .iter()
        .map(|it| it.as_ref().map_or_else(|error| error.code(), |_| ""))
        .collect();
    let refused = "SQLITE_CONSTRAINT";
    assert_eq!(
        codes,
        ["", refused, "", refused, refused, "", refused, "", "IDEMPOTENCY_KEY_REUSED"]
    );
    assert_eq!(shop.counts(), [4; 3]);
    for database in &shop.databases {
        let ids = rows(&mut database.session(), "SELECT id FROM t");
        assert_eq!(ids, [0, 1, 3, 6].map(|id| [Value::Integer(id)]));
        assert_proved(database, database.position());
    }
}
