//! Transactions over several databases, by two-phase commit in which the last database's commit is the decision.
//!
//! The node that receives the transaction is its *coordinator*. The database that runs last is the *decider*, and the
//! others are *participants*.
//!
//! ```text
//! orders (participant)   Prepare: run, undo, store the changes ──────────────► Finish: redo them
//! stock  (decider)                               Decide: run, commit with "yes" ─┘
//! ```
//!
//! # Invariants
//!
//! 1. **A prepared part can always commit.** Its database takes no other write until the part is finished, so the stored
//!    changes still apply. The prepared row is in the log, so the next leader has it, too.
//! 2. **The first decision stands.** It is a row at the decider. `Decide` writes "commit" in the transaction of the
//!    decider's own part. `Inquire` writes "abort" if it finds no decision, so a late `Decide` fails.
//! 3. **A part is finished only as the decision says.** The coordinator aborts by itself only if its `Decide` was never
//!    sent, or has certainly not committed.
//! 4. **A phase is answered only when it is acknowledged** at its database's level, and at least at `disk`.
//!
//! The coordinator stores nothing. If it stops, each prepared participant asks the decider after a timeout.
//!
//! | file | subject |
//! | --- | --- |
//! | `plan` | pure: the order of the parts, and the conditions between them |
//! | `round` | the coordinator's steps |
//! | `commit`, `joint` | a round for one transaction; for several, which share its three commits |
//! | `line` | which transactions join |
//! | `message`, `route` | the phases, and their way to a database's leader |
//! | `participant` | what a leader does in each phase |
//! | `recover` | finishes a part without its coordinator |
//!
//! The two tables are in `engine::write::prepared`.
//!
//! # Left out
//!
//! Isolation: a reader can see one part a moment before another. Progress without the decider: a prepared database
//! refuses writes until the decider has a leader, or an operator decides in its place. Atomicity across a failover that
//! loses acknowledged writes, or a restore of one database alone. `backup::fleet` restores several together, and
//! finds the transactions that a cluster's database has lost alone.

mod commit;
mod joint;
mod line;
mod message;
mod participant;
mod plan;
mod recover;
mod round;
mod route;

use std::sync::Arc;

use syncline_base::error::Result;
use syncline_base::wire_error::WireError;

use crate::database::Database;
use crate::database::lookup::Databases;
use crate::database::session::{RequestOptions, Session};
use crate::sql::program::Outcome;
use line::Lines;
pub use message::{Phase, PhaseRequest};
pub use plan::TransactionPart;
pub use recover::ensure_awaits;
pub use route::Requester;
use route::{Router, ThisNode};

/// Runs transactions over several databases: atomic, but a reader can see one part a moment before another.
///
/// While it lives, it also finishes the transactions that a crash or a dropped future has left prepared.
#[derive(Clone)]
pub struct Coordinator {
    router: Arc<Router>,
    lines: Arc<Lines>,
}

impl Coordinator {
    /// The databases may have any role. Panics outside a Tokio runtime.
    pub fn start(databases: impl IntoIterator<Item = Database>) -> Coordinator {
        Coordinator::start_with(Arc::new(Databases::new(databases, None)))
    }

    pub fn start_with(databases: Arc<Databases>) -> Coordinator {
        let router = Arc::new(Router::new(databases));
        tokio::spawn(recover::watch(Arc::downgrade(&router)));
        Coordinator { router, lines: Arc::default() }
    }

    /// Commits all parts or none, and returns an outcome for each. Only after `OUTCOME_UNKNOWN` can either be true.
    ///
    /// A part lacks its receipt if its leader was lost after the decision; the next leader applies it.
    pub async fn run(
        &self,
        parts: &[TransactionPart],
        options: &RequestOptions,
    ) -> Result<Vec<Outcome>> {
        self.run_for(Arc::new(ThisNode), parts, options).await
    }

    pub async fn run_for(
        &self,
        requester: Arc<dyn Requester>,
        parts: &[TransactionPart],
        options: &RequestOptions,
    ) -> Result<Vec<Outcome>> {
        line::run(&self.router, &self.lines, requester, parts, options).await
    }

    /// Ends a [prepared transaction](crate::PreparedTransaction) as its decider says, and returns whether it was
    /// committed. If the decider gives no answer, `fallback` decides for this database alone.
    pub async fn end(&self, database: &str, id: i64, fallback: Option<bool>) -> Result<bool> {
        self.end_for(&ThisNode, self.router.database(database)?, id, fallback).await
    }

    pub async fn end_for(
        &self,
        requester: &dyn Requester,
        database: &Database,
        id: i64,
        fallback: Option<bool>,
    ) -> Result<bool> {
        match database.blocking(Database::prepared).await? {
            Some(row) if row.id.version == id => {
                recover::end(&self.router, requester, database, row, fallback).await
            }
            _ => Err(message::not_prepared(id)),
        }
    }

    /// Answers another node's coordinator.
    pub async fn answer(
        &self,
        database: &Database,
        session: Session,
        request: PhaseRequest,
    ) -> Vec<u8> {
        let reply = self.router.run_here(database, session, Arc::new(request)).await;
        let reply = reply.map_err(|error| WireError::from(&error));
        postcard::to_vec(&reply).expect("it is plain data")
    }
}
