//! What the decisions about a rejected transaction share: when one may be made, and what its caller is told if it loses.
//!
//! A decision is an ordinary transaction of this writer. The entry stays listed until its decision is read back.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::message::{Operation, WriterBatch};
use syncline_protocol::merge::replay::Planner;
use syncline_protocol::merge::state::DISCARDED;

use crate::database::Database;
use crate::database::held::unknown;
use crate::options::Role;
use crate::state::commit_kind::not_writers;

impl Database {
    pub(super) fn ensure_many_writers(&self) -> Result<()> {
        self.shared().merge_state().map(drop).ok_or_else(not_writers)
    }

    pub(super) fn ensure_may_decide(&self) -> Result<()> {
        if self.role() == Role::Writer {
            return Ok(());
        }
        let leader = self.writer_url().map(|url| format!(", which serves clients at {url}"));
        Err(Error::retry(
            codes::NOT_WRITER,
            "a follower can show held transactions, but not decide them",
        )
        .hint(format!("use the admin address of its leader{}", leader.unwrap_or_default())))
    }

    /// Runs a decision about `id`. The decision must wait for its confirmation, and fail with `HELD_UNKNOWN` unless the
    /// entry is open.
    pub(super) async fn decide_entry<T>(
        &self,
        id: i64,
        decision: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.ensure_many_writers()?;
        self.ensure_may_decide()?;
        self.ensure_verdicts_are_shared().await?;
        let error = match decision.await {
            Err(error) if matches!(error.code(), codes::HELD_UNKNOWN | codes::WRITE_HELD) => error,
            decided => return decided,
        };
        let has_lost = error.code() == codes::WRITE_HELD;
        let is_held = || self.blocking(move |it| it.is_rejected(id));
        if !has_lost && is_held().await? {
            // An earlier decision of this writer is under way, and a repeated command must report its outcome.
            ignore_loss(self.confirm_unchanged(self.position()).await)?;
        }
        if is_held().await? {
            return Err(lost_to_write(id));
        }
        let discarded = self.blocking(move |it| it.merge_rows::<bool>(DISCARDED, Some(id))).await?;
        Err(if has_lost || !discarded.is_empty() { already_decided(id) } else { error })
    }

    /// Discards `id` and these other entries in one transaction.
    pub(super) async fn discard_rejected(&self, id: i64, mut entries: Vec<i64>) -> Result<()> {
        entries.insert(0, id);
        let discard = self.decide(move |store| {
            let planner = Planner::load(store)?;
            for entry in &entries {
                if !planner.is_open(store, *entry)? {
                    return Err(unknown(*entry));
                }
            }
            Ok((WriterBatch::default(), entries.into_iter().map(Operation::Discard).collect()))
        });
        self.decide_entry(id, discard).await.map(drop)
    }
}

/// For a wait that only needs the stream to have judged a position, whatever the verdict on its last transaction.
pub(super) fn ignore_loss(waited: Result<()>) -> Result<()> {
    waited.or_else(|error| if error.code() == codes::WRITE_HELD { Ok(()) } else { Err(error) })
}

pub(super) fn lost_to_write(id: i64) -> Error {
    let message = format!("the decision lost a conflict with another write, so {id} is still held");
    Error::diverged(codes::WRITE_HELD, message).hint(
        "nothing was changed; check the current rows with `syncline held show`, and decide again",
    )
}

fn already_decided(id: i64) -> Error {
    Error::invalid(
        codes::HELD_UNKNOWN,
        format!("{id} was already replayed or discarded, or was resolved"),
    )
    .hint("check the rows before you write them again; `syncline held list` shows what is left")
}
