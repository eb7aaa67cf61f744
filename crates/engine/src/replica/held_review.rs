//! Takes the undone commits that nobody was told of off the operator's hands.
//!
//! `order::lossless` has the proof. Such a commit is marked in its reason, is no longer pending, and is deleted
//! `log.keep_for` after it was undone. It stays pending while a later one does, which may build on it.
//!
//! Left out: waking or opening a copy for the expiry. Like its log, its entries wait until it runs again.

use std::time::Duration;

use syncline_base::change::member::{Lossless, rank};
use syncline_base::change::{BodyReader, Decoder, Lineage, LineageEntry, Timestamp};
use syncline_base::error::Result;
use syncline_protocol::order::lossless::has_left_out;
use syncline_store::sqlite::{HeldCommit, SqliteStore};

use super::{Replica, held_store};
use crate::state::Shared;

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// What a review has known, so that the next one runs only if it can find something new.
pub(super) struct Review {
    lossless: Option<Lossless>,
    /// A copy undoes commits only on its way into another epoch.
    epoch: Option<LineageEntry>,
    next_due: Option<Timestamp>,
}

impl Replica {
    /// Call it between groups, and as often as you like.
    pub(crate) fn review_held(&mut self) {
        let lossless = self.shared.membership.state().lossless;
        let epoch = self.store.lineage().last().copied();
        if let Some(last) = &self.last_review
            && (last.lossless, last.epoch) == (lossless, epoch)
            && last.next_due.is_none_or(|due| self.shared.now() < due)
        {
            return;
        }
        let next_due = self.review_both_places(lossless).unwrap_or_else(|error| {
            tracing::warn!(database = %self.shared.options.name, %error, "could not review the held commits");
            Some(self.shared.now() + RETRY_AFTER)
        });
        self.last_review = Some(Review { lossless, epoch, next_due });
    }

    /// Returns when the next entry expires.
    fn review_both_places(&mut self, lossless: Option<Lossless>) -> Result<Option<Timestamp>> {
        let lineage = self.store.lineage().clone();
        let in_copy = review(&self.shared, &mut self.store, lossless, &lineage)?;
        self.publish_held()?;
        let Some(mut store) = held_store::existing(&self.shared.options)? else {
            return Ok(in_copy);
        };
        let in_store = review(&self.shared, &mut store, lossless, &lineage)?;
        held_store::publish_count(&self.shared, &store)?;
        Ok(in_copy.into_iter().chain(in_store).min())
    }
}

/// Returns when the next entry of `store` expires.
fn review(
    shared: &Shared,
    store: &mut SqliteStore,
    lossless: Option<Lossless>,
    lineage: &Lineage,
) -> Result<Option<Timestamp>> {
    let proven = lossless.map_or(Ok(Vec::new()), |it| unacknowledged(store, it, lineage))?;
    if !proven.is_empty() {
        store.mark_unacknowledged(&proven)?;
        tracing::info!(database = %shared.options.name, commits = proven.len(), "a failover has undone writes that were never acknowledged");
    }
    let keep_for = shared.options.log_keep_for;
    let cutoff = Timestamp(shared.now().0.saturating_sub(keep_for.as_micros() as u64));
    Ok(store.expire_held(cutoff)?.map(|oldest| oldest + keep_for))
}

/// The ids of the pending commits that were never acknowledged, from the last one back to the first in doubt.
fn unacknowledged(store: &SqliteStore, lossless: Lossless, lineage: &Lineage) -> Result<Vec<i64>> {
    let mut pending = store.held()?;
    pending.retain(HeldCommit::is_pending);
    pending.sort_by_key(|held| rank(held.commit.position()));
    let mut proven = Vec::new();
    for held in pending.iter().rev() {
        if !has_left_out(lossless, lineage, held.commit.header())
            || !has_awaited_quorum(&store.held_bodies(held)?)?
        {
            break;
        }
        proven.push(held.id);
    }
    Ok(proven)
}

fn has_awaited_quorum(bodies: &[Vec<u8>]) -> Result<bool> {
    let mut reader = BodyReader::default();
    for body in bodies {
        let mut decoder = Decoder(body);
        while let Some(change) = reader.next(&mut decoder)? {
            if change.awaits_quorum() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
