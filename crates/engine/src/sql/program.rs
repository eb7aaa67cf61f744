//! What a client asks to run, and what it gets back.

use syncline_base::buffers::Share;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_store::sqlite::text::{self, Begin, Control, StatementKind};
use syncline_store::sqlite::{Arguments, Statement, StatementResult};

/// When a step of a program runs.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Condition {
    /// That step ran and did not fail.
    Ok(usize),
    /// That step failed, or was skipped: it is not ok.
    Error(usize),
    /// Not so.
    Not(Box<Condition>),
    /// All of them.
    And(Vec<Condition>),
    /// Any of them.
    Or(Vec<Condition>),
    /// The stream is in no transaction.
    IsAutocommit,
}

/// One step of a program.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// What runs.
    pub statement: Statement,
    /// When; always, if none.
    pub condition: Option<Condition>,
}

/// What one request runs: a single statement, or several that see each other's outcomes.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Program {
    /// The steps, in order.
    pub steps: Vec<Step>,
}

impl Program {
    /// A program of one statement.
    pub fn single(statement: Statement) -> Self {
        Program { steps: vec![Step { statement, condition: None }] }
    }

    /// The statements of a text. Each runs only if the previous one has succeeded.
    pub fn sequence(sql: &str) -> Self {
        let steps = text::split(sql).into_iter().enumerate().map(|(i, sql)| Step {
            condition: i.checked_sub(1).map(Condition::Ok),
            statement: Statement { sql: sql.into(), arguments: Arguments::None, want_rows: false },
        });
        Program { steps: steps.collect() }
    }
}

/// A program with the kind of each statement. The session classifies it once, and no later stage reads the text.
pub(crate) struct ClassifiedProgram {
    pub steps: Vec<Step>,
    pub kinds: Vec<StatementKind>,
}

impl ClassifiedProgram {
    pub fn of(Program { steps }: Program) -> ClassifiedProgram {
        let kinds = steps.iter().map(|step| StatementKind::of(&step.statement.sql)).collect();
        ClassifiedProgram { steps, kinds }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Step, &StatementKind)> {
        self.steps.iter().zip(&self.kinds)
    }

    pub fn has_control(&self, wanted: fn(&Control) -> bool) -> bool {
        self.kinds.iter().any(|kind| matches!(kind, StatementKind::Control(c) if wanted(c)))
    }

    /// Whether it only reads, as far as its text tells. Preparing a WITH or a PRAGMA may still show a write.
    pub fn seems_to_read(&self) -> bool {
        use StatementKind::{Empty, Pragma, Query, UnparsedPragma};
        self.kinds.iter().all(|kind| match kind {
            StatementKind::Control(control) => !control.takes_writer(),
            _ => matches!(kind, Empty | Query | Pragma { .. } | UnparsedPragma),
        })
    }

    /// Whether it begins a transaction that may write later.
    pub fn may_write_later(&self) -> bool {
        self.has_control(|control| match control {
            Control::Begin(begin) => *begin != Begin::ReadOnly,
            other => matches!(other, Control::Savepoint(_)),
        })
    }

    pub fn begins_concurrent(&self) -> bool {
        self.has_control(|control| *control == Control::Begin(Begin::Concurrent))
    }

    pub fn begins_exclusive(&self) -> bool {
        self.has_control(|control| *control == Control::Begin(Begin::Exclusive))
    }

    pub fn may_commit(&self) -> bool {
        self.has_control(|control| matches!(control, Control::Commit | Control::Release(_)))
    }

    pub fn has_rollback(&self) -> bool {
        self.has_control(|control| *control == Control::Rollback)
    }

    /// Whether it is this one statement, without a condition.
    pub fn is_only(&self, control: Control) -> bool {
        self.kinds == [StatementKind::Control(control)] && self.steps[0].condition.is_none()
    }

    /// Whether it is a BEGIN and one ordinary statement, which cannot run outside that transaction.
    pub fn is_begin_with_statement(&self) -> bool {
        use StatementKind::{Other, Query};
        matches!(self.kinds[..], [StatementKind::Control(Control::Begin(_)), Query | Other])
            && self.steps[1].condition == Some(Condition::Ok(0))
    }

    /// Whether it begins a transaction and does not end it, as far as its text tells.
    pub fn leaves_transaction_open(&self) -> bool {
        let opens = self.has_control(|c| matches!(c, Control::Begin(_) | Control::Savepoint(_)));
        opens && !self.may_commit() && !self.has_rollback()
    }

    /// A PRAGMA may leave a setting on the connection, and a VACUUM cannot run in a transaction.
    pub fn needs_own_connection(&self) -> bool {
        self.kinds
            .iter()
            .any(|kind| matches!(kind, StatementKind::Pragma { .. } | StatementKind::Vacuum))
    }
}

/// How a step ended.
#[derive(Debug)]
pub enum StepOutcome {
    /// Its condition did not hold.
    Skipped,
    /// It ran.
    Done(StatementResult),
    /// It failed.
    Failed(Error),
}

/// How a program ended.
#[derive(Debug)]
pub struct Outcome {
    /// One for each step, unless the steps were streamed to an HTTP client.
    pub steps: Vec<StepOutcome>,
    /// The receipt, if something was written.
    pub receipt: Option<Position>,
    /// The memory that the rows of the steps take.
    #[doc(hidden)]
    pub share: Share,
}

impl Outcome {
    /// Of a program of one step that has written nothing.
    pub(crate) fn of_step(step: StepOutcome) -> Outcome {
        Outcome { steps: vec![step], receipt: None, share: Share::default() }
    }
}

impl Step {
    /// Whether the step runs after steps with these outcomes.
    pub(crate) fn runs(&self, outcomes: &[StepOutcome], autocommit: bool) -> bool {
        let is_ok = |step: usize| outcomes.get(step).map(|it| matches!(it, StepOutcome::Done(_)));
        self.condition.as_ref().is_none_or(|condition| holds(condition, &is_ok, autocommit))
    }

    /// Whether the step runs after steps that have all succeeded or all failed.
    pub(super) fn runs_if_all(&self, have_succeeded: bool, autocommit: bool) -> bool {
        let is_ok = |_: usize| Some(have_succeeded);
        self.condition.as_ref().is_none_or(|condition| holds(condition, &is_ok, autocommit))
    }
}

/// Whether a condition holds. `is_ok` says whether a step has succeeded, if it has had its turn.
fn holds(condition: &Condition, is_ok: &impl Fn(usize) -> Option<bool>, autocommit: bool) -> bool {
    match condition {
        Condition::Ok(step) => is_ok(*step) == Some(true),
        Condition::Error(step) => is_ok(*step) == Some(false),
        Condition::Not(not) => !holds(not, is_ok, autocommit),
        Condition::And(all) => all.iter().all(|c| holds(c, is_ok, autocommit)),
        Condition::Or(any) => any.iter().any(|c| holds(c, is_ok, autocommit)),
        Condition::IsAutocommit => autocommit,
    }
}

/// The error of a write in a transaction that was begun READONLY.
pub(crate) fn write_in_readonly() -> Error {
    Error::invalid(
        codes::SQLITE_READONLY,
        "attempt to write in a transaction that was begun READONLY",
    )
    .hint("begin the transaction with BEGIN or BEGIN IMMEDIATE")
}

/// The error of a statement in a transaction that Syncline has rolled back.
pub(crate) fn transaction_aborted() -> Error {
    Error::invalid(
        codes::TRANSACTION_ROLLED_BACK,
        "the transaction was rolled back after an earlier error",
    )
    .hint("nothing of it was written; send ROLLBACK, and begin it again")
}

/// SQLite's own error for transaction control that does not fit the stream's state.
pub(crate) fn misplaced(control: &Control) -> Error {
    let message = match control {
        Control::Begin(_) | Control::Savepoint(_) => {
            "cannot start a transaction within a transaction"
        }
        Control::Commit => "cannot commit - no transaction is active",
        Control::Rollback => "cannot rollback - no transaction is active",
        Control::Release(name) | Control::RollbackTo(name) => return no_savepoint(name),
    };
    Error::invalid(codes::SQLITE_ERROR, message)
}

pub(crate) fn no_savepoint(name: &str) -> Error {
    Error::invalid(codes::SQLITE_ERROR, format!("no such savepoint: {name}"))
}
