//! What is sent to the writer, and what comes back.

use std::time::Instant;

use tokio::sync::oneshot;

use super::idempotency::IdempotentRequest;
use super::leader::Leader;
use crate::acknowledge::Level;
use crate::engine::sql::program::{ClassifiedProgram, Outcome};
use crate::engine::sql::snapshot::ReadSnapshot;
use crate::engine::sql::stream::Stream;
use crate::engine::state::task::Task;
use crate::error::Result;

/// What a program runs under.
#[derive(Debug, Clone)]
pub(crate) struct JobOptions {
    pub level: Level,
    pub request: Option<IdempotentRequest>,
    /// If it has not begun by then, it is refused.
    pub deadline: Instant,
}

/// A program that ran.
pub(crate) struct JobResult {
    pub outcome: Outcome,
    pub stream: Stream,
    /// The transaction that it left open.
    pub transaction: Option<u64>,
}

/// The result sent back to the caller.
pub(crate) struct JobReply {
    pub ran: Result<JobResult>,
    /// It goes back to the thread that made it: freeing what another thread allocated is slow, and the
    /// writer has enough to do.
    pub _program: ClassifiedProgram,
}

/// A program, with the channel for its result.
pub(crate) struct WriteJob {
    pub program: ClassifiedProgram,
    pub stream: Stream,
    pub options: JobOptions,
    /// The open transaction that it belongs to.
    pub transaction: Option<u64>,
    /// A transaction that began by reading: it may write only if that is still current.
    pub snapshot: Option<ReadSnapshot>,
    /// Whether it may join a group: it ends its own transactions, continues none, and has default settings.
    pub is_groupable: bool,
    pub reply: oneshot::Sender<JobReply>,
}

impl WriteJob {
    pub fn new(
        program: ClassifiedProgram,
        stream: Stream,
        options: JobOptions,
        transaction: Option<u64>,
        snapshot: Option<ReadSnapshot>,
    ) -> (Box<WriteJob>, oneshot::Receiver<JobReply>) {
        let (reply, answer) = oneshot::channel();
        let continues = transaction.is_some() || snapshot.is_some();
        let is_groupable = !continues && stream.has_default_settings() && program.ends_by_itself();
        let job = WriteJob { program, stream, options, transaction, snapshot, is_groupable, reply };
        (Box::new(job), answer)
    }
}

pub(super) enum WriterMessage {
    Run(Box<WriteJob>),
    /// The stream of this transaction is gone.
    Abandon(u64),
    /// A task inside this open transaction; dropped if the transaction is over.
    Within(u64, Task<dyn Leader>),
    /// A task between groups. Like a waiting write, it shortens the time that a transaction may be idle.
    Urgent(Task<dyn Leader>),
    /// A task between groups that waits until clients' transactions are over.
    Deferred(Task<dyn Leader>),
    Close,
}
