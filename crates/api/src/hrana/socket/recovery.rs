//! How a stream recovers after it has lost its session: to the idle limit, a failover or a broken link to the writer.
//!
//! Connection pools keep a stream for as long as its socket is open, so the stream must work again, or the socket must
//! close. Two rules make that safe:
//!
//! - The new session starts inside the lost transaction, and refuses statements until the client ends it.
//! - It has the lock fence, levels, PRAGMAs and receipt of the old one. If this node does not know them,
//!   the socket closes instead.

use syncline_engine::{
    Assumed, Program, StreamState as SessionState, begins_again, is_open_after, only_nests,
    session_lost,
};
use syncline_store::sqlite::text::{self, Control};

use super::execute::{RequestFailure, RequestResult, SocketCaller, StreamAction};
use crate::auth::principal::Principal;
use crate::hrana::stream::{SqlStream, StreamGuard, StreamHolder, StreamLocation, expired};

/// The transaction control in a request, as far as its text tells.
pub(super) struct RequestControl {
    pub begins: bool,
    pub only_nests: bool,
    /// The only statement, if it is transaction control without a condition.
    only: Option<Control>,
    /// Whether the client may consider a transaction open after the request has failed: if none was open before, and if
    /// one was.
    is_open_after_failure: [bool; 2],
}

impl RequestControl {
    /// Returns `None` for a request that needs no session.
    pub fn of(action: &StreamAction) -> Option<RequestControl> {
        match action {
            StreamAction::Operation(operation) => {
                Some(Self::of_program(&operation.program().unwrap_or_default()))
            }
            StreamAction::OpenCursor(program) => Some(Self::of_program(program)),
            StreamAction::FetchCursor(_)
            | StreamAction::CloseCursor
            | StreamAction::CloseStream
            | StreamAction::Touch => None,
        }
    }

    fn of_program(Program { steps }: &Program) -> RequestControl {
        let only = match &steps[..] {
            [step] if step.condition.is_none() => text::control(&step.statement.sql),
            _ => None,
        };
        let is_open_after_failure =
            [false, true].map(|was_open| is_open_after(steps, was_open, Assumed::Failure));
        RequestControl {
            begins: begins_again(steps),
            only_nests: only_nests(steps),
            only,
            is_open_after_failure,
        }
    }

    pub fn is_rollback(&self) -> bool {
        self.only == Some(Control::Rollback)
    }

    pub fn is_commit_or_rollback(&self) -> bool {
        matches!(self.only, Some(Control::Commit | Control::Rollback))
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

    /// Accounts for a request that has failed without a session.
    pub fn request_failed(&mut self, request: &RequestControl) {
        self.in_transaction = request.is_open_after_failure[usize::from(self.in_transaction)];
    }

    pub fn belongs_to(&self, caller: &SocketCaller) -> bool {
        self.principal == caller.principal
    }

    /// Opens the session in which `request` runs.
    pub fn revive(
        &self,
        caller: &SocketCaller,
        request: &RequestControl,
    ) -> RequestResult<StreamGuard> {
        if !self.belongs_to(caller) {
            return Err(expired().into());
        }
        let Some(state) = &self.state else {
            // Many clients close the stream after ROLLBACK. They can keep the socket and its other streams.
            if request.is_rollback() {
                return Err(session_lost().into());
            }
            return Err(RequestFailure::CloseSocket);
        };
        let SocketCaller { node, database, principal, .. } = caller;
        let mut guard = match node.streams.enter(node.shared_streams(), database, principal) {
            // Repeating the statement would not help.
            Err(_) if self.in_transaction && !request.begins => return Err(session_lost().into()),
            entered => entered?,
        };
        let StreamLocation::Local(session) = &mut guard.stream().place else {
            unreachable!("a new stream is local")
        };
        session.replace_lost(state, self.in_transaction)?;
        Ok(guard)
    }
}
