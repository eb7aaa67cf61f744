//! How a stream recovers after it has lost its session: to the idle limit, a failover or a broken link to the writer.
//!
//! Connection pools keep a stream for as long as its socket is open, so the stream must work again, or the socket must
//! close. Two rules make that safe:
//!
//! - Statements fail until the client ends the lost transaction or begins another. Otherwise the rest of the
//!   transaction would commit statement by statement.
//! - The new session has the lock fence, levels, PRAGMAs and receipt of the old one. If this node does not know them,
//!   the socket closes instead.

use super::execute::{RequestFailure, RequestResult, SocketCaller, StreamAction};
use crate::api::auth::principal::Principal;
use crate::api::hrana::operation::Operation;
use crate::api::hrana::stream::{SqlStream, StreamGuard, StreamHolder, StreamLocation, expired};
use crate::codes;
use crate::engine::{Program, StepOutcome, StreamState as SessionState};
use crate::error::Error;
use crate::store::sqlite::text::{self, Control};

/// The transaction control in a request, as far as its text tells.
#[derive(Default)]
pub(super) struct RequestControl {
    /// The first statement, if it is transaction control without a condition.
    first: Option<Control>,
    is_single_statement: bool,
    /// Whether the client may still consider a transaction open after the request has failed. `None` if the request
    /// neither begins nor ends one.
    leaves_open: Option<bool>,
}

impl RequestControl {
    /// Returns `None` for a request that needs no session.
    pub fn of(action: &StreamAction) -> Option<RequestControl> {
        match action {
            StreamAction::Operation(Operation::Execute(program) | Operation::Batch(program))
            | StreamAction::OpenCursor(program) => Some(Self::of_program(program)),
            StreamAction::Operation(Operation::Sequence(sql)) => {
                Some(Self::of_program(&Program::sequence(sql)))
            }
            StreamAction::Operation(Operation::Describe(_) | Operation::GetAutocommit) => {
                Some(RequestControl::default())
            }
            StreamAction::FetchCursor(_)
            | StreamAction::CloseCursor
            | StreamAction::CloseStream
            | StreamAction::Touch => None,
        }
    }

    fn of_program(program: &Program) -> RequestControl {
        let mut first = None;
        let mut leaves_open = None;
        let mut outcomes = Vec::new();
        for step in &program.steps {
            let control = text::control(&step.statement.sql);
            match control {
                Some(Control::Begin(_) | Control::Savepoint(_)) => leaves_open = Some(true),
                Some(Control::Commit | Control::Rollback) if step.runs(&outcomes, false) => {
                    leaves_open = Some(false);
                }
                _ => {}
            }
            if outcomes.is_empty() && step.condition.is_none() {
                first = control;
            }
            // Conditions treat a skipped step as a failed one.
            outcomes.push(StepOutcome::Skipped);
        }
        RequestControl { first, is_single_statement: program.steps.len() == 1, leaves_open }
    }

    pub fn begins(&self) -> bool {
        matches!(self.first, Some(Control::Begin(_)))
    }

    pub fn is_rollback(&self) -> bool {
        self.is_single_statement && self.first == Some(Control::Rollback)
    }

    pub fn is_commit_or_rollback(&self) -> bool {
        self.is_single_statement && matches!(self.first, Some(Control::Commit | Control::Rollback))
    }
}

/// What remains of a stream without its session. It does not count among the node's open streams.
pub(super) struct LostSession {
    principal: Principal,
    /// `None` if the session may have changed without this node's knowledge.
    state: Option<SessionState>,
    /// Whether the client has yet to end the lost transaction.
    pub in_transaction: bool,
}

impl LostSession {
    pub fn of(stream: &SqlStream) -> LostSession {
        LostSession {
            principal: stream.principal().clone(),
            state: stream.session_state(),
            in_transaction: stream.is_in_transaction(),
        }
    }

    /// What remains if a cursor is abandoned while its batch still runs.
    pub fn during_cursor(stream: &SqlStream, program: &Program) -> LostSession {
        let mut lost = LostSession::of(stream);
        if program.steps.len() > 1 {
            // The steps that have completed may have changed a setting or begun a transaction.
            lost.state = None;
        }
        lost
    }

    /// Accounts for a failed request. A failed COMMIT ends the transaction, because some clients send nothing after it.
    pub fn request_failed(&mut self, request: &RequestControl) {
        self.in_transaction = request.leaves_open.unwrap_or(self.in_transaction);
    }

    pub fn belongs_to(&self, caller: &SocketCaller) -> bool {
        self.principal == caller.principal
    }

    /// Opens the session in which `request` runs, unless the request is part of the lost transaction.
    pub fn revive(
        &self,
        caller: &SocketCaller,
        request: &RequestControl,
    ) -> RequestResult<StreamGuard> {
        if !self.belongs_to(caller) {
            return Err(expired().into());
        }
        if self.in_transaction && !request.begins() && !request.is_rollback() {
            return Err(transaction_lost().into());
        }
        let Some(state) = &self.state else {
            // Many clients close the stream after ROLLBACK. They can keep the socket and its other streams.
            if request.is_rollback() {
                return Err(transaction_lost().into());
            }
            return Err(RequestFailure::CloseSocket);
        };
        let mut guard = caller.node.streams.enter(
            caller.node.shared_streams(),
            &caller.database,
            &caller.principal,
        )?;
        let StreamLocation::Local(session) = &mut guard.stream().place else {
            unreachable!("a new stream is local")
        };
        session.recall_after_rollback(state)?;
        if request.is_rollback() {
            session.expect_rollback();
        }
        Ok(guard)
    }
}

pub(super) fn transaction_lost() -> Error {
    let message = "the transaction was rolled back: it was idle for too long, or lost its connection to the writer";
    Error::invalid(codes::STREAM_EXPIRED, message).hint("roll back, and begin it again")
}
