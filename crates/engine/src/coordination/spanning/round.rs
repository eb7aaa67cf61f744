//! One pass through the three phases, for one transaction or for several that have joined.
//!
//! ```text
//! 1 prepare each participant, in turn ─► 2 decide ─► 3 finish all participants at once
//! ```
//!
//! Before step 2 the coordinator may abort freely. Once `Decide` may have reached a leader, only the decider knows the
//! outcome, so the coordinator finishes no part until the decider has told it. [`Decision`] lists what it can learn.

use std::time::Duration;

use futures_util::future::join_all;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::message::{Phase, PhaseReply, PhaseRequest, aborted};
use super::route::{Requester, Router};
use crate::write::prepared::PreparedId;

/// Every deadlock has a part that runs against the order of names. Such a part waits no longer than this.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Round<'a> {
    pub router: &'a Router,
    pub requester: &'a dyn Requester,
    pub decider: &'a str,
    /// What all requests share.
    pub template: &'a PhaseRequest,
    /// The parts that have confirmed their prepared row. The decider is never among them.
    pub prepared: Vec<PreparedId>,
}

/// What the coordinator knows after step 2.
pub(super) enum Decision {
    /// The reply says whether the decider has committed.
    Answered(PhaseReply),
    /// It committed, but the decider's reply was lost, and the results with it.
    CommittedWithoutResults(Error),
    /// This round has not committed, and never will.
    Aborted(Error),
    /// The decider may have committed.
    Unknown(Error),
}

/// Whether the phase has certainly not committed.
fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), Kind::Invalid | Kind::Conflict | Kind::Forbidden | Kind::Retry)
}

pub(super) fn outcome_unknown(why: &str) -> Error {
    Error::new(
        Kind::Unknown,
        codes::OUTCOME_UNKNOWN,
        format!("the transaction happens in all databases or in none: {why}"),
    )
    .hint("repeat it with the same Idempotency-Key, or look for its rows")
}

impl Round<'_> {
    /// A request without fence and key.
    pub fn request(&self, phase: Phase) -> PhaseRequest {
        PhaseRequest { phase, ..self.template.clone() }
    }

    /// Step 1, for one participant. After an error the round must be aborted.
    pub async fn prepare(&mut self, database: &str, request: PhaseRequest) -> Result<PhaseReply> {
        assert_ne!(database, self.decider, "the decider commits without preparing");
        match self.run_part(database, request).await {
            Ok(reply) => {
                self.prepared.extend(reply.prepared.clone());
                Ok(reply)
            }
            // The part may be prepared, but no `Decide` will name it. It will ask the decider, and abort.
            Err(error) if error.kind() == Kind::Unknown => Err(aborted(error.message())),
            Err(error) => Err(error),
        }
    }

    /// Step 2: the decider runs its part, and commits it together with the decision.
    pub async fn decide(&self, request: PhaseRequest) -> Decision {
        match self.run_part(self.decider, request).await {
            Ok(reply) => Decision::Answered(reply),
            Err(error) if is_refusal(&error) => Decision::Aborted(error),
            Err(error) => self.inquire(error).await,
        }
    }

    /// Finds out what became of a `Decide` that failed with `cause`, and may have committed.
    async fn inquire(&self, cause: Error) -> Decision {
        assert!(!is_refusal(&cause), "a refused decision is not in doubt");
        // A transaction of one database is a plain write, and leaves no decision to ask for.
        let Some(id) = self.prepared.first() else { return Decision::Unknown(cause) };
        // One question is enough: it records "abort" for this part, and `Decide` commits for all parts or for none.
        match self.send(self.decider, self.request(Phase::Inquire(id.clone()))).await {
            Ok(reply) if reply.is_committed => {
                Decision::CommittedWithoutResults(outcome_unknown(cause.message()))
            }
            Ok(_) => Decision::Aborted(aborted(cause.message())),
            Err(_) => Decision::Unknown(outcome_unknown(cause.message())),
        }
    }

    /// Step 3. Returns a receipt for each prepared part. A database that cannot be reached gets none, and asks for the
    /// decision later. The requests have no fence: a lost lock must not keep a decided part from finishing.
    pub async fn finish(&self, commit: bool) -> Vec<Option<Position>> {
        let mut requests = Vec::new();
        for id in &self.prepared {
            let phase = Phase::Finish { id: id.clone(), commit };
            requests.push(self.send(&id.database, self.request(phase)));
        }
        let replies = join_all(requests).await;
        replies.into_iter().map(|reply| reply.ok().map(|reply| reply.position)).collect()
    }

    /// Sends a phase that runs statements.
    async fn run_part(&self, database: &str, mut request: PhaseRequest) -> Result<PhaseReply> {
        // This round blocks a database with a later name. Another may be waiting for that, while it blocks this one.
        if self.prepared.iter().any(|other| other.database.as_str() > database) {
            request.timeout = request.timeout.min(DEADLOCK_TIMEOUT);
        }
        self.send(database, request).await
    }

    pub async fn send(&self, database: &str, request: PhaseRequest) -> Result<PhaseReply> {
        self.router.send(database, self.requester, request).await
    }
}
