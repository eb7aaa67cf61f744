//! One attempt to run a script on one database.
//!
//! ```text
//! BEGIN IMMEDIATE
//! INSERT INTO applied_scripts …     fails if the name is there, and then nothing below runs
//! the script's statements
//! the check of foreign keys         if they are off
//! COMMIT
//! ```
//!
//! It is one request, and the record commits with the script. So an attempt may be repeated whatever became of the last
//! one, also by another process at the same time.

use syncline_api::client::{self, Arguments, Client, SqlError, StepError, Transaction};
use syncline_base::change::{Value, ValueRef};
use syncline_base::codes;
use syncline_base::error::Retry;

use super::script::{ForeignKeys, Script};

const CREATE: &str = "CREATE TABLE IF NOT EXISTS applied_scripts \
    (name TEXT PRIMARY KEY NOT NULL, hash TEXT NOT NULL, applied_at TEXT NOT NULL)";
const RECORD: &str = "INSERT INTO applied_scripts (name, hash, applied_at) \
    VALUES (?1, ?2, strftime('%Y-%m-%dT%H:%M:%SZ', 'now'))";
/// Violates NOT NULL if a row refers to a missing one.
const CHECK_FOREIGN_KEYS: &str =
    "INSERT INTO applied_scripts (name) SELECT NULL FROM pragma_foreign_key_check LIMIT 1";
/// The script's own record, and the newest others.
const READ: &str = "SELECT name, hash, applied_at FROM applied_scripts \
    ORDER BY name = ?1 DESC, applied_at DESC LIMIT 20";
const AMEND: &str = "UPDATE applied_scripts SET hash = ?2 WHERE name = ?1";

/// What a database has done with the script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Applied,
    AppliedBefore,
    /// It ran an earlier text, which the operator has declared equivalent.
    Amended,
    Pending,
}

/// A row of `applied_scripts`.
pub(crate) struct Record {
    pub name: String,
    hash: String,
    pub applied_at: String,
}

/// An error as the report shows it. Databases with equal errors form a group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunError {
    pub code: String,
    pub message: String,
    pub hint: String,
    /// The line of the statement that failed.
    pub line: Option<usize>,
}

/// Why an attempt failed, and what follows from that.
#[derive(Debug)]
pub(crate) struct Setback {
    pub error: RunError,
    pub cause: Cause,
    /// The transaction may have committed, or may still commit.
    pub is_in_doubt: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The database refuses the script, which proves that no earlier attempt has committed it.
    Script,
    /// The request was refused, and would be again.
    Request,
    /// The database is busy or unavailable.
    Database,
    /// No node answers at this address.
    Address,
}

/// A script as a request.
pub(crate) struct Attempt<'a> {
    script: &'a Script,
    transaction: Transaction,
    /// With `--amend`: replaces the record of an earlier text.
    amendment: Option<Transaction>,
}

impl Attempt<'_> {
    pub fn new(script: &Script, may_amend: bool) -> Attempt<'_> {
        let mut transaction = Transaction::new(match script.foreign_keys {
            ForeignKeys::Default => &[],
            ForeignKeys::On => &["PRAGMA foreign_keys = ON"],
            ForeignKeys::CheckedAtEnd | ForeignKeys::Off => &["PRAGMA foreign_keys = OFF"],
        });
        let mut record = Arguments::default();
        record.push(ValueRef::Text(&script.name));
        record.push(ValueRef::Text(&script.hash));
        transaction.push(RECORD, &record);
        for statement in &script.statements {
            transaction.push(&statement.sql, &Arguments::default());
        }
        if script.foreign_keys == ForeignKeys::CheckedAtEnd {
            transaction.push(CHECK_FOREIGN_KEYS, &Arguments::default());
        }
        let mut amendment = Transaction::new(&[]);
        amendment.push(AMEND, &record);
        Attempt { script, transaction, amendment: may_amend.then_some(amendment) }
    }

    /// Runs the script, unless the database has its record.
    pub async fn apply(&self, client: &Client) -> Result<State, Setback> {
        let failed = match client.transact(&self.transaction, CREATE, &Arguments::default()).await {
            Ok(Ok(())) => return Ok(State::Applied),
            Ok(Err(failed)) => failed,
            Err(failure) => return Err(request_failed(&failure)),
        };
        if failed.statement != Some(0) || !is_constraint(&failed.error) {
            return Err(self.step_failed(failed));
        }
        // The record that was in the way may not be acknowledged yet. Only a linearizable read shows that it stays.
        match self.state(&self.read_records(client).await?)? {
            State::Pending => Err(Setback { cause: Cause::Database, ..sql_failed(failed.error) }),
            State::Amended => self.amend(client).await,
            state => Ok(state),
        }
    }

    async fn amend(&self, client: &Client) -> Result<State, Setback> {
        let amendment = self.amendment.as_ref().expect("only --amend accepts another text");
        let setback = match client.transact(amendment, CREATE, &Arguments::default()).await {
            Ok(Ok(())) => return Ok(State::Amended),
            Ok(Err(failed)) => sql_failed(failed.error),
            Err(failure) => request_failed(&failure),
        };
        // Whatever became of the record, the script has not run.
        Err(Setback { is_in_doubt: false, ..setback })
    }

    pub async fn read_records(&self, client: &Client) -> Result<Vec<Record>, Setback> {
        let name = [Value::Text(self.script.name.clone())];
        let rows = match client.read_linearizable(READ, &name).await {
            Ok(Ok(answer)) => answer.rows,
            Ok(Err(error)) if error.message.contains("no such table") => Vec::new(),
            Ok(Err(error)) => return Err(Setback { is_in_doubt: false, ..sql_failed(error) }),
            Err(failure) => return Err(Setback { is_in_doubt: false, ..request_failed(&failure) }),
        };
        let record = |row: &Vec<Value>| {
            let text = |column| match row.get(column) {
                Some(Value::Text(text)) => text.clone(),
                _ => String::new(),
            };
            Record { name: text(0), hash: text(1), applied_at: text(2) }
        };
        Ok(rows.iter().map(record).collect())
    }

    /// What a database with these records has done with the script.
    pub fn state(&self, records: &[Record]) -> Result<State, Setback> {
        match records.iter().find(|record| record.name == self.script.name) {
            None => Ok(State::Pending),
            Some(record) if record.hash == self.script.hash => Ok(State::AppliedBefore),
            Some(_) if self.amendment.is_some() => Ok(State::Amended),
            Some(_) => Err(refused(
                codes::SCRIPT_CHANGED,
                format!("a different script has already run under the name {:?}", self.script.name),
                "if these databases do not need the correction, add --amend; otherwise give the new script a different --name",
            )),
        }
    }

    fn step_failed(&self, StepError { statement, error, .. }: StepError) -> Setback {
        // The transaction's statement 0 is the record.
        let Some(index) = statement.and_then(|n| n.checked_sub(1)) else {
            return sql_failed(error);
        };
        let line = self.script.statements.get(index).map(|statement| statement.line);
        if line.is_none() && is_constraint(&error) {
            return refused(
                codes::SCRIPT_FOREIGN_KEYS,
                "after the script, rows would refer to missing ones".into(),
                "it runs with foreign keys off, so nothing cascades: delete or correct such rows in it. If \
                 `PRAGMA foreign_key_check` lists them already, --no-foreign-key-check accepts them",
            );
        }
        let mut setback = sql_failed(error);
        setback.error.line = line;
        if setback.cause == Cause::Request {
            setback.cause = Cause::Script;
        }
        setback
    }
}

fn is_constraint(error: &SqlError) -> bool {
    error.code.starts_with(codes::SQLITE_CONSTRAINT)
}

fn refused(code: &str, message: String, hint: &str) -> Setback {
    let error = RunError { code: code.into(), message, hint: hint.into(), line: None };
    Setback { error, cause: Cause::Script, is_in_doubt: false }
}

fn sql_failed(error: SqlError) -> Setback {
    let retry = if error.is_busy() { Some(Retry::Yes) } else { codes::retry_of(&error.code) };
    let cause = match retry {
        Some(Retry::Yes | Retry::Unknown) => Cause::Database,
        Some(Retry::No) | None => Cause::Request,
    };
    let SqlError { code, message, hint, .. } = error;
    let error = RunError { code, message, hint: hint.unwrap_or_default(), line: None };
    Setback { error, cause, is_in_doubt: retry == Some(Retry::Unknown) }
}

fn request_failed(failure: &client::Failure) -> Setback {
    let is_in_doubt = match failure {
        client::Failure::Unreachable { perhaps_done, .. } => *perhaps_done,
        client::Failure::Refused(refusal) => refusal.retry == "unknown",
        client::Failure::Strange { status, .. } => !matches!(status, 400..=499),
        client::Failure::Address { .. } => false,
    };
    let cause = match failure {
        _ if !failure.is_transient() => Cause::Request,
        client::Failure::Refused(_) => Cause::Database,
        _ => Cause::Address,
    };
    let hint = match cause {
        Cause::Address => "is the node running? --clients names other client addresses".into(),
        _ => failure.hint().unwrap_or_default(),
    };
    let error =
        RunError { code: failure.code().into(), message: failure.to_string(), hint, line: None };
    Setback { error, cause, is_in_doubt }
}
