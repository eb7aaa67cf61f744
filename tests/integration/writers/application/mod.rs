//! Writers that end equal can still agree on something that no client wrote. These tests run an application at three
//! writers that are cut off in turn, and account for every value that its clients wrote.

mod actions;
mod decisions;
mod operator;
mod oracle;

use std::time::Duration;

use syncline_base::change::{Position, Value};
use syncline_engine::{Confirmation, Program, RequestOptions, Session, Statement, StepOutcome};

use crate::support::brokers::finish;
use crate::support::writers::{A, B, C, NAMES, Writers};
use crate::support::{Random, sized};
use actions::Action::{self, *};
use actions::{Migration, SCHEMA, SUMS};
use oracle::{Effect, Tables};

/// A transaction that its writer acknowledged.
struct Acknowledged {
    writer: usize,
    action: Action,
    receipt: Position,
    effect: Effect,
    /// Whether a command has reported that it replayed, resolved or discarded the transaction.
    is_decided: bool,
}

struct Application {
    writers: Writers,
    acknowledged: Vec<Acknowledged>,
    /// What replays and resolutions have done to the tables.
    decisions: Vec<Effect>,
    /// How many transactions have begun. The values that one writes carry its number.
    begun: u32,
}

impl Application {
    fn start() -> Application {
        let mut writers = Writers::none();
        for _ in 0..3 {
            writers.add(|options| {
                let rules = &mut options.replication.writers.as_mut().unwrap().rules;
                rules.columns = SUMS.map(|column| (column.into(), "sum".into())).into();
            });
        }
        writers[A].sql(SCHEMA);
        writers.wait_equal();
        Application { writers, acknowledged: Vec::new(), decisions: Vec::new(), begun: 0 }
    }

    /// Runs one transaction. Returns false if there was nothing to do, or if its writer refused it.
    fn run(&mut self, writer: usize, action: Action) -> bool {
        self.begun += 1;
        let mut client = Client(self.writers[writer].session());
        if action.is_barrier() {
            // Dropping the old table must not delete its children.
            client.query("PRAGMA foreign_keys = OFF");
        }
        // No merge comes between the two reads, so they differ by this transaction alone.
        client.query("BEGIN IMMEDIATE");
        let before = Tables::read(|sql| client.query(sql));
        let Some(statements) = action.statements(&before, self.begun) else {
            client.query("ROLLBACK");
            return false;
        };
        let outcome =
            statements.iter().try_for_each(|sql| client.run(sql).map(drop)).and_then(|()| {
                let effect = Effect::between(&before, &Tables::read(|sql| client.query(sql)));
                let (_, receipt) = client.run("COMMIT")?;
                Ok((effect, receipt.expect("every action changes something")))
            });
        match outcome {
            Ok((effect, receipt)) => {
                self.acknowledged.push(Acknowledged {
                    writer,
                    action,
                    receipt,
                    effect,
                    is_decided: false,
                });
                true
            }
            // A migration neither writes nor removes a value, so the oracle need not know a barrier's outcome.
            // Other writes are busy while a barrier has paused their table.
            Err(error) => {
                eprintln!("{action:?}: {error}");
                assert!(action.is_barrier() || error.contains("BUSY"), "{statements:?}");
                false
            }
        }
    }

    fn cut_off(&self, writers: &[usize]) {
        self.writers.queue.lies().cut_off = writers.iter().map(|writer| NAMES[*writer]).collect();
    }

    /// Runs actions that all writers have merged when it returns.
    fn prepare(&mut self, actions: &[Action]) {
        for action in actions {
            assert!(self.run(A, *action), "{action:?}");
        }
        self.check();
    }

    /// Runs actions at two writers that cannot see each other. Those of `late` come last in the stream.
    fn collide(&mut self, first: (usize, &[Action]), late: (usize, &[Action])) {
        self.cut_off(&[late.0]);
        for (writer, actions) in [first, late] {
            for action in actions {
                assert!(self.run(writer, *action), "{action:?}");
            }
        }
        self.writers.wait_confirmed(first.0);
        self.check();
    }

    fn is_confirmed(&self, it: &Acknowledged) -> bool {
        match self.writers[it.writer].confirmation(it.receipt).unwrap() {
            Some(Confirmation::Confirmed) => true,
            Some(Confirmation::Held(_)) if !it.is_decided => false,
            Some(Confirmation::Discarded) if it.is_decided => false,
            other => panic!("{:?} is {other:?}", it.action),
        }
    }

    fn tables(&self, writer: usize) -> Tables {
        Tables::read(|sql| self.writers[writer].rows(sql).unwrap())
    }

    /// Ends all cuts and asks the oracle. Returns how many transactions have lost a conflict.
    fn check(&self) -> usize {
        self.cut_off(&[]);
        self.writers.wait_merged();
        let mut confirmed = Vec::new();
        let mut history = String::new();
        for it in &self.acknowledged {
            let is_confirmed = self.is_confirmed(it);
            if is_confirmed {
                confirmed.push(&it.effect);
            }
            let verdict = if is_confirmed { "confirmed" } else { "held" };
            history += &format!("{} {:?}, {verdict}: {}\n", NAMES[it.writer], it.action, it.effect);
        }
        let lost = self.acknowledged.len() - confirmed.len();
        confirmed.extend(&self.decisions);
        let tables = self.tables(C);
        let faults = [tables.broken_invariants(), tables.unaccounted(&confirmed)].concat();
        assert!(faults.is_empty(), "{faults:#?}\n{history}");
        assert_eq!(self.writers.reloads(), 0, "a reload would hide a wrong merge");
        lost
    }
}

struct Client(Session);

impl Client {
    fn run(&mut self, sql: &str) -> Result<(Vec<Vec<Value>>, Option<Position>), String> {
        // A held barrier waits for writers that are cut off, until this timeout.
        let timeout = (sql == "COMMIT").then_some(Duration::from_secs(10));
        let options = RequestOptions { timeout, ..RequestOptions::default() };
        let mut outcome = finish(self.0.run(Program::single(Statement::new(sql, [])), &options))?;
        match outcome.steps.remove(0) {
            StepOutcome::Done(result) => Ok((result.rows, outcome.receipt)),
            other => Err(format!("{other:?}")),
        }
    }

    fn query(&mut self, sql: &str) -> Vec<Vec<Value>> {
        self.run(sql).expect(sql).0
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn random_transactions_keep_every_confirmed_value() {
    let mut random = Random::fresh();
    let mut application = Application::start();
    let mut held = 0;
    for _ in 0..sized(4, 12, 300) {
        let mut cut_off = vec![A, B, C];
        random.shuffle(&mut cut_off);
        cut_off.truncate(1 + random.below(2));
        application.cut_off(&cut_off);
        for _ in 0..40 {
            let action = Action::random(&mut random);
            let writer = if matches!(action, Migrate(..)) { A } else { random.below(3) };
            if action.is_barrier() {
                // A barrier needs the stream. If it is held, it pauses the table until the second try.
                if !cut_off.contains(&A) && !application.run(A, action) {
                    application.run(A, action);
                }
            } else {
                application.run(writer, action);
            }
            if random.percent(10) && !cut_off.contains(&writer) {
                application.writers.wait_confirmed(writer);
            }
            if random.percent(2) {
                cut_off.pop();
                application.cut_off(&cut_off);
            }
        }
        held = application.check();
    }
    application.writers.wait_equal();
    // Holding everything would satisfy the oracle, and so would a run without collisions.
    let all = application.acknowledged.len();
    eprintln!("{held} of {all} transactions are held");
    assert!(held >= sized(0, 1, 1) && held < all * 2 / 3);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transaction_is_whole_or_held() {
    let mut application = Application::start();
    application.prepare(&[SignUp("ann"), Hit("pages", "x")]);
    application.collide((B, &[Close("x", "z")]), (C, &[Transfer("y", "x", 5)]));
    application.collide((B, &[Transfer("z", "y", 5)]), (C, &[Close("y", "z")]));
    application.collide((B, &[Edit("ann", 0)]), (C, &[Leave("ann")]));
    application.collide((B, &[HitByReplace("x")]), (C, &[HitByReplace("x")]));
    application.prepare(&[SignUp("bob"), Order("bob", "tags", "x", None)]);
    application.collide((B, &[DeleteLine(0)]), (C, &[DeleteLine(0)]));
    application.collide((B, &[Once("x")]), (C, &[Once("x")]));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_write_reaches_only_the_row_that_its_writer_saw() {
    let mut application = Application::start();
    application.prepare(&[SignUp("ann"), SignUp("bob")]);
    application.collide((B, &[HandOver("ann")]), (C, &[Edit("ann", 0)]));
    application.collide((B, &[HandOver("bob")]), (C, &[Order("bob", "tags", "x", None)]));
    application.collide((B, &[Order("ann", "tags", "x", None)]), (C, &[HandOver("ann")]));
    application.collide((B, &[SignUp("cyd")]), (C, &[SignUp("cyd"), Edit("cyd", 0)]));
}

/// The late writer has seen the insertion of the row that stays, so only its held transaction tells the two apart.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn what_builds_on_a_held_transaction_is_held() {
    let mut application = Application::start();
    application.prepare(&[SignUp("ann"), SignUp("bob")]);
    application.collide((B, &[Edit("ann", 0)]), (C, &[HandOver("ann"), Edit("ann", 1)]));
    let order = Order("bob", "tags", "x", None);
    application.collide((B, &[Edit("bob", 0)]), (C, &[HandOver("bob"), order]));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn schema_steps_conflict_with_writes() {
    let mut application = Application::start();
    application.prepare(&[SignUp("ann")]);
    let edits: &[Action] = &[Edit("ann", 0), Edit("ann", 1)];
    application.collide((B, edits), (A, &[Migrate(Migration::Copy, 0)]));
    for migration in Migration::ALL {
        // The second migration reuses the name that the first has given up.
        application.collide((A, &[Migrate(migration, 0), Migrate(migration, 1)]), (B, edits));
    }
}

#[test]
fn equal_tags_and_counters_hold_nothing() {
    let mut application = Application::start();
    application.prepare(&[SignUp("ann")]);
    let actions: &[Action] = &[
        Order("ann", "tags", "x", None),
        Hit("pages", "x"),
        Transfer("x", "y", 5),
        Edit("ann", 0),
    ];
    application.collide((B, actions), (C, actions));
    assert_eq!(application.check(), 0);
}
