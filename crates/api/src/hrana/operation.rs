//! A request for a session, with its stored SQL resolved and its arguments parsed.

use std::borrow::Cow;
use std::sync::Arc;

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Outcome, Program, RequestOptions, Session, StepOutcome};

use super::json::Json;
use super::program::{StoredSql, batch, missing, statement};
use super::request::{Request, RequestType};

#[derive(Clone)]
pub(super) enum Operation {
    Execute(Program),
    Batch(Program),
    Sequence(Arc<str>),
    Describe(Arc<str>),
    GetAutocommit,
}

impl Operation {
    /// Resolves stored SQL against the current `texts`.
    pub fn of(request: Request<'_>, texts: &StoredSql) -> Result<Operation> {
        let text = || texts.resolve(request.sql.as_ref(), request.sql_id);
        Ok(match request.verb {
            RequestType::Execute => {
                Operation::Execute(Program::single(statement(request.stmt, texts)?))
            }
            RequestType::Batch => Operation::Batch(batch(request.batch, texts)?),
            RequestType::Sequence => Operation::Sequence(text()?),
            RequestType::Describe => Operation::Describe(text()?),
            RequestType::GetAutocommit => Operation::GetAutocommit,
            _ => return Err(out_of_place()),
        })
    }

    /// The statements that it runs, if any.
    pub fn program(&self) -> Option<Cow<'_, Program>> {
        match self {
            Operation::Execute(program) | Operation::Batch(program) => Some(Cow::Borrowed(program)),
            Operation::Sequence(sql) => Some(Cow::Owned(Program::sequence(sql))),
            Operation::Describe(_) | Operation::GetAutocommit => None,
        }
    }

    /// Runs it on `session` and writes its response. What it wrote leaves its receipt in `receipt`, even if
    /// it failed later.
    pub async fn run(
        self,
        session: &mut Session,
        options: &RequestOptions,
        out: &mut Json,
        receipt: &mut Option<Position>,
    ) -> Result<()> {
        match self {
            Operation::Execute(program) => {
                let mut outcome = seen(session.run(program, options).await?, receipt);
                let step = outcome.steps.pop().ok_or_else(|| missing("stmt"))?;
                out.raw(r#"{"type":"execute","result":"#);
                match step {
                    StepOutcome::Done(result) => out.result(&result),
                    StepOutcome::Failed(error) => return Err(error),
                    StepOutcome::Skipped => out.raw("null"),
                };
                out.raw("}");
            }
            Operation::Batch(program) => {
                let outcome = seen(session.run(program, options).await?, receipt);
                out.raw(r#"{"type":"batch","result":"#).batch(&outcome.steps).raw("}");
            }
            Operation::Sequence(sql) => {
                let outcome = seen(session.sequence(&sql, options).await?, receipt);
                if let Some(StepOutcome::Failed(error)) = outcome.steps.into_iter().find(failed) {
                    return Err(error);
                }
                out.raw(r#"{"type":"sequence"}"#);
            }
            Operation::Describe(sql) => {
                let description = session.describe(&sql).await?;
                out.raw(r#"{"type":"describe","result":"#).description(&description).raw("}");
            }
            Operation::GetAutocommit => {
                let is = session.is_autocommit();
                out.raw(r#"{"type":"get_autocommit","is_autocommit":"#).put(&is).raw("}");
            }
        }
        Ok(())
    }
}

fn seen(outcome: Outcome, receipt: &mut Option<Position>) -> Outcome {
    *receipt = outcome.receipt.or(*receipt);
    outcome
}

fn failed(step: &StepOutcome) -> bool {
    matches!(step, StepOutcome::Failed(_))
}

/// A request that the other form of the protocol has.
pub(super) fn out_of_place() -> Error {
    Error::invalid(codes::REQUEST_INVALID, "this form of the protocol has no request of this type")
        .hint("streams and cursors are opened over WebSocket; `close` ends a stream over HTTP")
}
