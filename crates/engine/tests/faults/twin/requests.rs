//! What clients send to a node, and what they get back.

use syncline_base::error::Error;
use syncline_engine::{
    Condition, Database, Outcome, Program, RequestOptions, Rights, Session, Statement, Step,
    StepOutcome,
};

use super::answers::{Answer, Row};
use super::compare::Finding;
use crate::support::engine::wait;

/// What no client's SQL should ever meet.
const SERIOUS: [&str; 9] = [
    "STORAGE_FAILED",
    "OUTCOME_UNKNOWN",
    "BACKING_DIFFERS",
    "DIVERGED",
    "CAPTURE_UNKNOWN_TABLE",
    "SOURCE_DAMAGED",
    "WRITER_GONE",
    "CLOSING",
    "BACKING_REFUSED",
];

/// What a statement failed with.
#[derive(Debug, Clone)]
pub struct Refusal {
    pub code: &'static str,
    pub message: String,
}

impl From<&Error> for Refusal {
    fn from(error: &Error) -> Refusal {
        Refusal { code: error.code(), message: error.message().to_owned() }
    }
}

impl Refusal {
    /// Whether the writer refuses what SQLite would do.
    pub fn is_own(&self) -> bool {
        let is_sqlite = ["SQLITE_", "SQL_PARSE"].iter().any(|start| self.code.starts_with(start));
        self.code == "SQLITE_BUSY" || !is_sqlite || self.message.contains("may not be")
    }

    /// Where it should not have come.
    pub fn finding(&self) -> Finding {
        Finding::because(format!("a client's SQL met {}", self.code), &self.message)
    }

    pub fn is_serious(&self) -> bool {
        SERIOUS.contains(&self.code)
    }
}

/// Runs statements as one request, each whatever became of the last one.
pub fn run(session: &mut Session, sql: &[String]) -> Vec<Result<(), Refusal>> {
    let steps =
        sql.iter().map(|sql| Step { statement: Statement::new(&**sql, []), condition: None });
    match run_program(session, Program { steps: steps.collect() }) {
        Ok(outcome) => outcome.steps.iter().map(said).collect(),
        Err(refusal) => vec![Err(refusal); sql.len()],
    }
}

pub fn run_program(session: &mut Session, program: Program) -> Result<Outcome, Refusal> {
    wait(session.run(program, &RequestOptions::default())).map_err(|error| (&error).into())
}

/// BEGIN, each statement if the last one went well, COMMIT; ROLLBACK if that did not happen.
pub fn as_transaction(all: &[String]) -> Program {
    let step = |sql: &str, condition| {
        let statement = Statement::new(sql, []);
        Step { statement, condition }
    };
    let mut steps = vec![step("BEGIN", None)];
    for (i, sql) in all.iter().map(String::as_str).chain(["COMMIT"]).enumerate() {
        steps.push(step(sql, Some(Condition::Ok(i))));
    }
    let failed = Condition::Not(Box::new(Condition::Ok(steps.len() - 1)));
    steps.push(step("ROLLBACK", Some(failed)));
    Program { steps }
}

pub fn said(step: &StepOutcome) -> Result<(), Refusal> {
    match step {
        StepOutcome::Failed(error) => Err(error.into()),
        StepOutcome::Done(_) | StepOutcome::Skipped => Ok(()),
    }
}

/// The answers of several queries, all from one snapshot.
pub fn ask(database: &Database, queries: &[String]) -> Result<Vec<Answer>, Finding> {
    let mut all = vec!["BEGIN TRANSACTION READONLY".to_owned()];
    all.extend_from_slice(queries);
    let mut session = database.session().blocking();
    session.set_rights(Rights::Read);
    let mut answers = ask_in(&mut session, &all)?;
    Ok(answers.split_off(1))
}

/// The same, of what the stream's own transaction sees.
pub fn ask_in(session: &mut Session, queries: &[String]) -> Result<Vec<Answer>, Finding> {
    let steps =
        queries.iter().map(|sql| Step { statement: Statement::new(&**sql, []), condition: None });
    let outcome = run_program(session, Program { steps: steps.collect() });
    let outcome = outcome.map_err(|refusal| refusal.finding())?;
    Ok(outcome.steps.into_iter().map(answer).collect())
}

fn answer(step: StepOutcome) -> Answer {
    match step {
        StepOutcome::Done(result) => {
            let row = |row: Vec<_>| row.into_iter().map(Into::into).collect::<Row>();
            Ok(result.rows.into_iter().map(row).collect())
        }
        StepOutcome::Failed(error) => Err(error.message().to_owned()),
        StepOutcome::Skipped => Err("it was skipped".into()),
    }
}
