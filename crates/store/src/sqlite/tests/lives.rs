//! Capture under random SQL.
//!
//! A seed gives a life of a database: tables of every kind, and groups of transactions with whatever
//! SQL can do to rows and schema, much of it failing. After every group a recount must agree with the
//! digest that was kept up to date, and at the end the log must tell it all: applied to an empty copy
//! it gives the same rows, also after the copy went back to some version and forward again.
//!
//! `SYNCLINE_SEED=n` runs one life and prints it; `SYNCLINE_LONG=1` runs many more of them, and with a
//! seed begins there.

use syncline_base::change::{Commit, Timestamp, Version};
use syncline_base::codes;
use syncline_test_kit::tier::{is_long, seed_asked_for, sized};

use crate::sqlite::random::checks::{assert_replicates, assert_same, dump, empty, integrity};
use crate::sqlite::random::{Dice, Transcript, fresh, rows, steps, tables};
use crate::sqlite::source::{self, Rowids};
use crate::sqlite::{Budget, Point, SqliteStore, Statement, StatementFailure};
use crate::{SnapshotItem, Source, Store};

/// One life, with all that was run: printed if it fails.
struct Life {
    store: SqliteStore,
    dice: Dice,
    transcript: Transcript,
    transactions: usize,
}

/// How a transaction ended.
#[derive(PartialEq, Eq)]
enum End {
    /// Committed or undone: the group goes on.
    Alone,
    /// SQLite ended the group.
    WithGroup,
}

impl Life {
    fn new(seed: u64, store: SqliteStore) -> Life {
        let transcript = Transcript { seed, lines: Vec::new() };
        Life { store, dice: Dice::new(seed), transcript, transactions: 0 }
    }

    fn note(&mut self, line: impl Into<String>) {
        self.transcript.lines.push(line.into());
    }

    /// Runs one statement; gives how it failed.
    fn run(&mut self, sql: &str) -> Result<(), StatementFailure> {
        let ran = self.store.run(&Statement::new(sql, []), Budget::ample()).map(|_| ());
        self.note(match &ran {
            Ok(()) => format!("{sql};"),
            Err(StatementFailure::Statement(e)) => format!("{sql}; -- {}", e.message()),
            Err(StatementFailure::Unit(e)) => format!("{sql}; -- unit: {}", e.message()),
            Err(StatementFailure::Transaction(e)) => {
                format!("{sql}; -- transaction: {}", e.message())
            }
        });
        ran
    }

    /// The tables of every kind, and what hangs on them.
    fn begin(&mut self) {
        for _ in 0..3 + self.dice.below(4) {
            let sql = tables::create(&mut self.dice, &self.store);
            let mut sql = Some(sql);
            self.group(|life| {
                life.transaction(|life| sql.take().map_or(Ok(()), |sql| life.run(&sql)))
            });
        }
    }

    /// A group with the settings that its streams have.
    fn group(&mut self, mut body: impl FnMut(&mut Life) -> End) {
        for setting in ["foreign_keys", "recursive_triggers"] {
            let on = if setting == "foreign_keys" {
                !self.dice.once_in(5)
            } else {
                self.dice.once_in(4)
            };
            self.store.db().execute_batch(&format!("PRAGMA {setting} = {}", u8::from(on))).unwrap();
            self.note(format!("PRAGMA {setting} = {};", u8::from(on)));
        }
        self.note("BEGIN;");
        self.store.begin().unwrap();
        for _ in 0..1 + self.dice.below(4) {
            if body(self) == End::WithGroup {
                self.store.rollback().unwrap();
                self.note("-- the group is gone");
                return self.check();
            }
        }
        if self.dice.once_in(12) {
            self.store.rollback().unwrap();
            self.note("ROLLBACK;");
        } else {
            self.store.commit().unwrap();
            self.note("COMMIT;");
        }
        self.check();
    }

    /// One unit of the group.
    fn transaction(&mut self, body: impl FnOnce(&mut Life) -> Result<(), StatementFailure>) -> End {
        self.transactions += 1;
        self.note("SAVEPOINT unit;");
        self.store.begin_unit(true).unwrap();
        match body(self) {
            Ok(()) | Err(StatementFailure::Statement(_)) if !self.dice.once_in(15) => {
                match self.store.commit_unit(Timestamp(self.transactions as u64), None) {
                    Ok(_) => self.note("RELEASE unit;"),
                    Err(error) => self.undo_unit(error.message()),
                }
            }
            Err(StatementFailure::Transaction(_)) => return End::WithGroup,
            _ => self.undo_unit("the client says so"),
        }
        End::Alone
    }

    fn undo_unit(&mut self, why: &str) {
        self.store.rollback_unit().unwrap();
        self.note(format!("ROLLBACK TO unit; RELEASE unit; -- {why}"));
    }

    /// A transaction of a few statements, with savepoints in it.
    fn statements(&mut self) -> Result<(), StatementFailure> {
        let mut points: Vec<(usize, Point)> = Vec::new();
        for i in 0..1 + self.dice.below(6) {
            match self.dice.below(12) {
                0 => points.push((i, self.savepoint(i))),
                1 if !points.is_empty() => self.back_to(&points),
                2 if !points.is_empty() => {
                    let (name, _) = points.pop().expect("not empty");
                    self.control(&format!("RELEASE s{name}"));
                }
                _ => self.statement()?,
            }
        }
        Ok(())
    }

    fn statement(&mut self) -> Result<(), StatementFailure> {
        let sql = if self.dice.once_in(5) {
            steps::statement(&mut self.dice, &self.store)
        } else {
            rows::statement(&mut self.dice, &self.store)
        };
        match self.run(&sql) {
            Err(StatementFailure::Statement(_)) => Ok(()),
            ran => ran,
        }
    }

    fn control(&mut self, sql: &str) {
        self.note(format!("{sql};"));
        self.store.db().execute_batch(sql).unwrap();
    }

    fn savepoint(&mut self, name: usize) -> Point {
        self.control(&format!("SAVEPOINT s{name}"));
        self.store.point()
    }

    /// To one of the savepoints; those after it are gone, it stays.
    fn back_to(&mut self, points: &[(usize, Point)]) {
        let (name, point) = points.last().expect("not empty");
        self.control(&format!("ROLLBACK TO s{name}"));
        self.store.went_back_to(point).unwrap();
    }

    /// The digest that was kept up to date against the dumb count.
    fn check(&mut self) {
        let recount = self.store.recount().unwrap();
        let kept = self.store.digests().unwrap();
        for (name, table) in recount.tables() {
            assert_eq!(Some(table), kept.get(name), "counted, and kept, of {name}");
        }
        assert_eq!(recount, kept);
        assert_eq!(recount.total(), self.store.position().digest);
    }

    /// A copy goes by the log to the end, back to any version, and forward again.
    fn check_rewind(&mut self) {
        let store = &mut self.store;
        let commits = store.after(Version(0), usize::MAX).unwrap();
        let lineage = store.lineage().clone();
        let mut copy = empty();
        copy.follow().unwrap();
        let mut apply = |copy: &mut SqliteStore, commits: &[Commit]| {
            copy.apply(&lineage, commits, &mut |c, i| store.part(c.version(), i)).unwrap();
        };
        apply(&mut copy, &commits);
        let full = dump(&copy);
        for _ in 0..2 {
            let to = self.dice.below(commits.len() + 1);
            match copy.rewind(Version(to as u64), "undone", Timestamp(1)) {
                Ok(position) => {
                    let digest = copy.recount().unwrap().total();
                    assert_eq!(digest, position.digest, "after the rewind to {to}");
                    let stood = to.checked_sub(1).map(|last| commits[last].position());
                    assert_eq!(stood.map_or(digest, |p| p.digest), digest, "rewind to {to}");
                    integrity(&copy);
                }
                Err(error) => assert_eq!(error.code(), codes::UNDO_IMPOSSIBLE, "{error}"),
            }
            let at = copy.position().version.0 as usize;
            apply(&mut copy, &commits[at..]);
            assert_same(&dump(&copy), &full, &format!("forward again from {at}"));
        }
    }
}

fn live(store: SqliteStore, seed: u64, groups: usize) -> Life {
    let mut life = Life::new(seed, store);
    life.begin();
    for _ in 0..groups {
        life.group(|life| life.transaction(Life::statements));
    }
    life
}

/// Lives a life in a store of the caller's, and gives it back.
pub(super) fn live_in(store: SqliteStore, seed: u64, groups: usize) -> SqliteStore {
    live(store, seed, groups).store
}

/// Lives one life, and checks it; gives how many transactions it had.
fn checked(seed: u64) -> usize {
    let mut life = live(fresh(seed), seed, 12);
    assert_replicates(&mut life.store);
    life.check_rewind();
    life.transactions
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn whatever_sql_does_the_log_tells_it_all() {
    let wanted =
        if seed_asked_for().is_some() && !is_long() { 1 } else { sized(500, 3_000, 100_000) };
    let (mut seed, mut transactions) = (seed_asked_for().unwrap_or(1), 0);
    while transactions < wanted {
        transactions += checked(seed);
        seed += 1;
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_seed_that_once_failed_passes() {
    checked(1_195);
}

/// Vacuums, and checks that nothing but the free pages has changed.
fn vacuum_and_compare(store: &mut SqliteStore) {
    let everything = |store: &mut SqliteStore| {
        let mut lines = vec![format!("{:?}", store.after(Version(0), usize::MAX).unwrap())];
        let mut note = |item: SnapshotItem<'_>| {
            lines.push(format!("{item:?}").replace("Real(-0.0)", "Real(0.0)"));
            Ok(())
        };
        source::snapshot(store.db(), Rowids::All, &mut note).unwrap();
        lines.sort();
        lines
    };
    let before = everything(store);
    store.vacuum().unwrap();
    assert_same(&everything(store), &before, "after VACUUM");
    assert_eq!(store.db().query_i64("PRAGMA freelist_count", &[]).unwrap(), Some(0));
    integrity(store);
}

#[test]
fn whatever_sql_does_survives_a_vacuum_and_the_switch_to_format_2() {
    let seeds = seed_asked_for().map_or(1..=sized(8, 60, 3_000), |seed| seed..=seed);
    for seed in seeds {
        let mut life = live(fresh(seed), seed, 6);
        vacuum_and_compare(&mut life.store);
        life.store.begin().unwrap();
        life.store.begin_unit(false).unwrap();
        life.store.switch_to_format_2().unwrap();
        life.store.end_plain_writes().unwrap();
        life.store.commit_unit(Timestamp(1), None).unwrap();
        life.store.commit().unwrap();
        life.note("-- format 2");
        life.check();
        for _ in 0..6 {
            life.group(|life| life.transaction(Life::statements));
        }
        vacuum_and_compare(&mut life.store);
        assert!(!life.store.needs_rowids());
        assert_replicates(&mut life.store);
        life.check_rewind();
    }
}
