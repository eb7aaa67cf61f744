//! Transactions over several databases.

use super::{Database, Outcome, RequestOptions, TransactionPart};
use crate::error::Result;

/// Runs transactions over several databases. They are atomic, but a reader can see one part a moment before another.
///
/// While it lives, it also finishes the transactions that a crash or a dropped future has left prepared.
#[derive(Clone)]
pub struct Coordinator(syncline_engine::Coordinator);

impl Coordinator {
    /// Starts a coordinator for these databases, which may have any role. Panics outside a Tokio runtime.
    pub fn start(databases: impl IntoIterator<Item = Database>) -> Coordinator {
        Coordinator(syncline_engine::Coordinator::start(databases.into_iter().map(|it| it.0)))
    }

    /// Commits all parts or none, and returns an outcome for each. Only after `OUTCOME_UNKNOWN` can either be true.
    ///
    /// A part lacks its receipt if its leader was lost after the decision. The next leader applies that part.
    pub async fn run(
        &self,
        parts: &[TransactionPart],
        options: &RequestOptions,
    ) -> Result<Vec<Outcome>> {
        self.0.run(parts, options).await
    }
}
