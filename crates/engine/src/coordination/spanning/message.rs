//! What a coordinator asks of a database's leader: `POST /v1/databases/{db}/transaction`, in postcard.
//!
//! Postcard has no names, so the order of the fields and variants here is the wire format.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::change::{Position, RequestId};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::wire_error::WireError;
use syncline_store::sqlite::{Arguments, Statement, StatementResult};
use syncline_transport::added_field::if_sent;

use crate::sql::fence::Fence;
use crate::sql::program::{Condition, Step, StepOutcome};
use crate::write::prepared::PreparedId;

#[derive(Clone, Serialize, Deserialize)]
pub struct PhaseRequest {
    pub phase: Phase,
    pub(crate) timeout: Duration,
    /// The level that the client asked for.
    pub(crate) acknowledge: Option<String>,
    /// A lock that has to be held while the statements run.
    pub(crate) fence: Option<Fence>,
    /// An idempotency key, with a hash of the whole transaction.
    pub key: Option<(RequestId, String)>,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Phase {
    /// Runs a part, undoes it, and stores its changes as the prepared row.
    Prepare { steps: Vec<PartStep>, decider: String },
    /// Runs the last part, and commits it together with the decision. `earlier` is stored under the key.
    Decide { steps: Vec<PartStep>, prepared: Vec<PreparedId>, earlier: Vec<StepResult> },
    /// Fails unless the part is prepared, and acknowledged as such.
    Confirm(PreparedId),
    /// Asks for the decision, and makes it "aborted" if there is none.
    Inquire(PreparedId),
    /// Applies or drops the prepared changes. It does nothing if the part is finished already.
    Finish { id: PreparedId, commit: bool },
    /// Writes nothing: waits until the database is not prepared, and looks up the key.
    Recall,
    /// As `Prepare`, for several transactions. The first participant leaves out those that fail. A later one then
    /// prepares nothing.
    PrepareJointly { members: Vec<JointMember>, decider: String, is_first: bool },
    /// As `Decide`, for several transactions. If one fails, or its key came before, it writes nothing.
    DecideJointly { members: Vec<JointMember>, prepared: Vec<PreparedId> },
}

/// What one of several transactions does in a database. Only the decider gets `key` and `earlier`.
#[derive(Clone, Serialize, Deserialize)]
pub struct JointMember {
    pub(crate) steps: Vec<PartStep>,
    pub(crate) key: Option<(RequestId, String)>,
    pub(crate) earlier: Vec<StepResult>,
}

impl Phase {
    pub(crate) fn runs_statements(&self) -> bool {
        use Phase::{Decide, DecideJointly, Prepare, PrepareJointly};
        matches!(
            self,
            Prepare { .. } | Decide { .. } | PrepareJointly { .. } | DecideJointly { .. }
        )
    }

    /// The databases that it affects, beside the one at which it runs.
    pub fn databases(&self) -> Vec<&str> {
        match self {
            Phase::Prepare { decider, .. } | Phase::PrepareJointly { decider, .. } => vec![decider],
            Phase::Decide { prepared, .. } | Phase::DecideJointly { prepared, .. } => {
                prepared.iter().map(|id| id.database.as_str()).collect()
            }
            Phase::Confirm(id) | Phase::Inquire(id) | Phase::Finish { id, .. } => {
                vec![&id.database]
            }
            Phase::Recall => Vec::new(),
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct PhaseReply {
    /// A position of the database that includes the phase.
    pub position: Position,
    pub results: Vec<StepResult>,
    /// The answer to `Prepare`.
    pub prepared: Option<PreparedId>,
    /// The answer to `Inquire` and to `DecideJointly`.
    pub is_committed: bool,
    /// The key came before, and `results` are those of the whole transaction.
    pub is_repeated: bool,
    /// The places of the members of a joint phase that have failed. `results` has the steps of the others.
    #[serde(deserialize_with = "if_sent")]
    pub failed_members: Option<Vec<usize>>,
}

/// A statement with its condition, which names only steps of the same part.
#[derive(Clone, Serialize, Deserialize)]
pub struct PartStep {
    sql: String,
    arguments: Arguments,
    want_rows: bool,
    /// As JSON, whose parser limits the depth of nesting.
    condition: String,
    /// A condition handles its failure, which otherwise aborts the transaction.
    pub(crate) may_fail: bool,
}

impl PartStep {
    pub(crate) fn new(
        statement: &Statement,
        condition: Option<&Condition>,
        may_fail: bool,
    ) -> PartStep {
        let condition = serde_json::to_string(&condition).expect("it is plain data");
        PartStep {
            sql: statement.sql.to_string(),
            arguments: statement.arguments.clone(),
            want_rows: statement.want_rows,
            condition,
            may_fail,
        }
    }

    pub(crate) fn step(&self) -> Result<Step> {
        let condition = serde_json::from_str(&self.condition)
            .map_err(|error| invalid(format!("a condition cannot be read: {error}")))?;
        Ok(Step {
            statement: Statement {
                sql: self.sql.as_str().into(),
                arguments: self.arguments.clone(),
                want_rows: self.want_rows,
            },
            condition,
        })
    }
}

/// None for a step that was skipped.
pub type StepResult = Option<Result<StatementResult, WireError>>;

pub(super) fn result_of(outcome: StepOutcome) -> StepResult {
    match outcome {
        StepOutcome::Skipped => None,
        StepOutcome::Done(result) => Some(Ok(result)),
        StepOutcome::Failed(error) => Some(Err(WireError::from(&error))),
    }
}

pub(super) fn outcome_of(result: StepResult) -> StepOutcome {
    match result {
        None => StepOutcome::Skipped,
        Some(Ok(result)) => StepOutcome::Done(result),
        Some(Err(fault)) => StepOutcome::Failed(fault.into_error()),
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::invalid(codes::TRANSACTION_INVALID, message)
}

pub(super) fn aborted(why: &str) -> Error {
    Error::retry(codes::TRANSACTION_ABORTED, format!("the transaction was aborted: {why}"))
        .hint("nothing was written; send it again")
}

pub(super) fn not_prepared(id: i64) -> Error {
    Error::invalid(codes::TRANSACTION_UNKNOWN, format!("no transaction {id} is prepared"))
        .hint("it may have ended by itself; see `syncline status`")
}
