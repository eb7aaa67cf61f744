//! When a lost transaction is over for its client.
//!
//! A transaction is *lost* if Syncline has rolled it back without being asked: after a time limit, a conflict, a restart
//! or a change of leader. Its client may not know yet, or may ignore an error. If the stream simply left the transaction,
//! the remaining statements would commit one by one. So every statement fails until the client itself ends the
//! transaction, or begins another. Sessions and all transports decide that with the functions here.

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_store::sqlite::text::{Control, control};

use super::program::Step;

/// What a client may assume about the steps of its program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Assumed {
    /// All steps have succeeded.
    Success,
    /// All steps have failed. A failed COMMIT ends the transaction, because some clients send nothing after it.
    Failure,
    /// All steps have failed for a conflict. As in SQLite, a COMMIT then leaves a ROLLBACK to be sent.
    Conflict,
}

/// Whether the steps replace a lost transaction. A BEGIN whose condition skips it inside a transaction does not.
pub fn begins_again(steps: &[Step]) -> bool {
    steps.first().is_some_and(|step| {
        matches!(control(&step.statement.sql), Some(Control::Begin(_))) && step.runs(&[], false)
    })
}

/// Whether the steps are a lone SAVEPOINT or ROLLBACK TO, which succeed in a lost transaction and change nothing. If they
/// failed, TypeORM would miscount its nesting, and end the whole transaction while the application is still in it.
pub fn only_nests(steps: &[Step]) -> bool {
    let [Step { statement, condition: None }] = steps else { return false };
    matches!(control(&statement.sql), Some(Control::Savepoint(_) | Control::RollbackTo(_)))
}

/// Whether the client may consider a transaction open after the steps. In doubt it is open, because that only refuses
/// statements.
pub fn is_open_after(steps: &[Step], mut is_open: bool, assumed: Assumed) -> bool {
    let mut outermost_savepoint = None;
    for step in steps {
        let Some(control) = control(&step.statement.sql) else { continue };
        let runs = |have_succeeded| step.runs_if_all(have_succeeded, !is_open);
        let (may_run, does_run) = (runs(true) || runs(false), runs(assumed == Assumed::Success));
        match control {
            Control::Begin(_) if may_run => (is_open, outermost_savepoint) = (true, None),
            Control::Savepoint(name) if may_run && !is_open => {
                (is_open, outermost_savepoint) = (true, Some(name));
            }
            // A RELEASE of this name now refers to the inner savepoint.
            Control::Savepoint(name) => {
                outermost_savepoint.take_if(|outermost| outermost.eq_ignore_ascii_case(&name));
            }
            Control::Release(name) => is_open &= !does_run || outermost_savepoint != Some(name),
            Control::Commit => is_open &= !does_run || assumed == Assumed::Conflict,
            Control::Rollback => is_open &= !does_run,
            Control::Begin(_) | Control::RollbackTo(_) => {}
        }
    }
    is_open
}

/// The error of a statement whose transaction was lost with its session. The client may be repeating a COMMIT that has
/// succeeded, so the message does not say that nothing was written.
pub fn session_lost() -> Error {
    let message = "the transaction has ended with its session: it was idle for too long, \
                   its node or the writer has changed, or its baton was used";
    Error::invalid(codes::STREAM_EXPIRED, message).hint(
        "what it had not committed was rolled back; send ROLLBACK, and begin it again; \
         limits.idle_transaction and limits.idle_stream say how long it may be idle",
    )
}
