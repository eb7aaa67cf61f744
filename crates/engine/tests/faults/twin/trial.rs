//! One program on all copies, and beside them on plain SQLite.

use std::panic;

use syncline_engine::{Session, StepOutcome, WorkingCopy};

use super::catalogue::{Catalogue, QUERIES};
use super::compare::{Finding, catalogue};
use super::nodes::Nodes;
use super::plain::{Plain, Settings};
use super::requests::{self, Refusal};
use super::script::{Script, Step, Who};
use super::server::Server;

pub type Checked = Result<(), Finding>;

pub struct Trial {
    pub(super) nodes: Nodes,
    stream: Session,
    /// What the stream has set.
    settings: Settings,
    /// None once the writer and SQLite have parted for a reason of the writer's own.
    pub(super) plain: Option<Plain>,
    /// Whether it counts as a difference that a statement fails in only one of them.
    unlike: bool,
    steps: usize,
    pub(super) server: Option<Server>,
}

impl Trial {
    /// Opens the copies that a script asks for.
    pub fn new(script: &Script, unlike: bool) -> Result<Trial, Finding> {
        let server = script.on_postgres.then(Server::new);
        let copy = if script.writer_in_memory { WorkingCopy::Memory } else { WorkingCopy::Disk };
        let nodes = Nodes::open(&script.before, server.as_ref().map(Server::place), copy)?;
        let (stream, settings) = (nodes.writer.session(), Settings::default());
        let plain = Some(Plain::new(&script.before));
        Ok(Trial { nodes, stream, settings, plain, unlike, steps: 0, server })
    }

    pub fn is_in_transaction(&self) -> bool {
        !self.stream.is_autocommit()
    }

    pub fn run(&mut self, step: &Step) -> Checked {
        let ran = match step {
            Step::Statement(sql) => self.statement(sql),
            Step::Steps(all) => self.steps(all),
            Step::Transaction(all) => self.transaction(all),
            // These come between transactions.
            _ if self.is_in_transaction() => Ok(()),
            Step::Restart(who) => self.restart(*who),
            Step::Refill => self.has_not_mended().and_then(|()| self.nodes.refill()),
            Step::Compare => self.compare(),
        };
        self.wake_a_reader();
        ran
    }

    /// Each applies other commits together.
    fn wake_a_reader(&mut self) {
        self.steps += 1;
        if self.steps.is_multiple_of(3) {
            self.nodes.readers[self.steps % 2].wake();
        }
    }

    pub(super) fn statement(&mut self, sql: &str) -> Checked {
        let said = requests::run(&mut self.stream, &[sql.to_owned()]).remove(0);
        if said.is_err() && self.is_in_transaction() {
            self.end_if_rolled_back()?;
        }
        if self.is_refused(&said)? {
            return Ok(());
        }
        let Some(plain) = &mut self.plain else { return Ok(()) };
        let there = plain.run_setting(sql);
        self.settings = plain.settings();
        let (open, there_open) = (!self.stream.is_autocommit(), plain.is_in_transaction());
        self.agree(sql, &said, &there)?;
        if open != there_open {
            return self.part(format!("{sql}: in a transaction {open}, SQLite {there_open}"));
        }
        Ok(())
    }

    /// Sends the ROLLBACK that a stream waits for after the writer has rolled its transaction back.
    fn end_if_rolled_back(&mut self) -> Checked {
        let mut run = |sql: &str| requests::run(&mut self.stream, &[sql.to_owned()]).remove(0);
        if run("SELECT 1").is_err_and(|refusal| refusal.code == "TRANSACTION_ROLLED_BACK") {
            run("ROLLBACK").map_err(|refusal| refusal.finding())?;
        }
        Ok(())
    }

    /// Several autocommit statements of another stream.
    fn steps(&mut self, all: &[String]) -> Checked {
        let outcomes = requests::run(&mut self.nodes.writer.session().blocking(), all);
        for (sql, said) in all.iter().zip(outcomes) {
            if self.is_refused(&said)? {
                continue;
            }
            let Some(plain) = &mut self.plain else { return Ok(()) };
            plain.set(Settings::default());
            let there = plain.run(sql);
            plain.set(self.settings);
            self.agree(sql, &said, &there)?;
        }
        Ok(())
    }

    /// Whether the writer did not do it for a reason of its own: then SQLite does not, either.
    fn is_refused(&mut self, said: &Result<(), Refusal>) -> Result<bool, Finding> {
        let Err(refusal) = said else { return Ok(false) };
        if refusal.is_serious() {
            return Err(refusal.finding());
        }
        // PRAGMA foreign_keys = OFF does not count yet when a lone statement is prepared.
        let about_keys = ["foreign key mismatch", "no such table: main."];
        let about_keys = about_keys.iter().any(|text| refusal.message.contains(text));
        if !refusal.is_own() && (self.settings.foreign_keys || !about_keys) {
            return Ok(false);
        }
        let ended = self.stream.is_autocommit();
        if let Some(plain) = self.plain.as_mut().filter(|plain| plain.is_in_transaction() && ended)
        {
            plain.run("ROLLBACK").expect("a transaction is open");
        }
        Ok(true)
    }

    fn agree(
        &mut self,
        sql: &str,
        here: &Result<(), Refusal>,
        there: &Result<(), String>,
    ) -> Checked {
        match (here, there) {
            (Ok(()), Ok(())) | (Err(_), Err(_)) => Ok(()),
            _ => self.part(format!("{sql}: writer {here:?}, SQLite {there:?}")),
        }
    }

    /// From now on SQLite says nothing about the writer's rows.
    fn part(&mut self, why: String) -> Checked {
        self.plain = None;
        if self.unlike { Err(Finding::new("unlike SQLite", why)) } else { Ok(()) }
    }

    /// BEGIN, each statement if the last one went well, COMMIT; ROLLBACK if that did not happen.
    fn transaction(&mut self, all: &[String]) -> Checked {
        let program = requests::as_transaction(all);
        let outcome = requests::run_program(&mut self.nodes.writer.session(), program);
        let outcome = match outcome {
            Ok(outcome) => outcome,
            Err(refusal) => return self.is_refused(&Err(refusal)).map(drop),
        };
        let committed = matches!(outcome.steps[all.len() + 1], StepOutcome::Done(_));
        let refusals =
            outcome.steps[..all.len() + 2].iter().filter_map(|s| requests::said(s).err());
        let refusals: Vec<Refusal> = refusals.collect();
        if let Some(serious) = refusals.iter().find(|refusal| refusal.is_serious()) {
            return self.is_refused(&Err(serious.clone())).map(drop);
        }
        if !committed && refusals.iter().any(Refusal::is_own) {
            return Ok(());
        }
        let Some(plain) = &mut self.plain else { return Ok(()) };
        plain.set(Settings::default());
        let there = commits(plain, all);
        plain.set(self.settings);
        if there != committed {
            return self.part(format!("committed {committed}, in SQLite {there}: {refusals:?}"));
        }
        Ok(())
    }

    fn restart(&mut self, who: Who) -> Checked {
        self.has_not_mended()?;
        self.nodes.restart(who)?;
        if who != Who::Readers {
            self.stream = self.nodes.writer.session();
            self.settings = Settings::default();
            if let Some(plain) = &mut self.plain {
                plain.set(self.settings);
            }
        }
        Ok(())
    }

    /// What there is now, also inside the open transaction.
    pub fn catalogue(&mut self) -> Result<Catalogue, Finding> {
        let queries = QUERIES.map(str::to_owned);
        if let Some(plain) = &self.plain {
            // After an ALTER that failed, SQLite knows its schema again only when it is read.
            plain.ask(&queries[..1]);
        }
        catalogue(match self.is_in_transaction() {
            true => requests::ask_in(&mut self.stream, &queries)?,
            false => requests::ask(&self.nodes.writer, &queries)?,
        })
    }
}

/// Whatever panics is a finding, too.
pub fn without_panic(work: impl FnOnce() -> Checked) -> Checked {
    let done = panic::catch_unwind(panic::AssertUnwindSafe(work));
    done.unwrap_or_else(|_| Err(Finding::new("a panic", "its message was printed before")))
}

/// Whether plain SQLite commits all of it.
fn commits(plain: &mut Plain, all: &[String]) -> bool {
    let statements = ["BEGIN"].into_iter().chain(all.iter().map(String::as_str)).chain(["COMMIT"]);
    let done = statements.map(|sql| plain.run(sql)).all(|said| said.is_ok());
    if plain.is_in_transaction() {
        plain.run("ROLLBACK").expect("a transaction is open");
    }
    done
}
