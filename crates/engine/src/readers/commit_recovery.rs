//! When the answer to the backing database's COMMIT was lost.
//!
//! ```text
//! COMMIT ──✂── ?      take the next epoch     waits for whatever the old connection still does,
//!                          │                  and whatever of it comes later finds itself fenced
//!                          ▼
//!                     what stands there?      the group's end: it was committed, the copy commits
//!                                             what stood there before: nothing of it was done
//! ```
//!
//! If the server cannot be reached, the clients hear that the outcome is unknown and the replica undoes the group.
//! Before the next group it catches up with whatever was committed.
//!
//! A COMMIT whose wait for a synchronous standby was cancelled is in doubt too. The next epoch's COMMIT waits for that
//! standby again, and the standby then has both.
//!
//! A failover is a likely reason for a lost answer, and the new server may lack earlier commits. The next epoch would hide
//! that restore from the fence, so the writer looks for one first.
//!
//! Left out: flushing again what was acknowledged from memory. It carries the old epoch: it is held.

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::heal::restore::restore_evidence;
use syncline_protocol::order::fence::was_committed;

use super::backed_leader::BackedLeader;
use super::condition::Event;
use super::epoch::take_epoch;
use crate::replica::catch_up::{CatchUp, HealError};
use crate::replica::{Replica, held_store};
use crate::write::leader::Leader;

fn not_done(cause: &Error) -> Error {
    Error::retry(
        codes::BACKING_UNAVAILABLE,
        format!("the backing database was lost before the commit: {}", cause.message()),
    )
    .hint("nothing of it was done: try again")
}

impl BackedLeader {
    /// Finds out whether the commit that ends at `attempted` took effect.
    ///
    /// Fails with a retriable error if nothing of it was done, and with `OUTCOME_UNKNOWN` if the server
    /// cannot be reached, was restored, or has another writer.
    pub fn recover_commit(&mut self, attempted: Position, cause: Error) -> Result<()> {
        let before = self.durable().position();
        self.condition.apply(Event::Doubted);
        tracing::warn!(database = %self.shared.options.name, error = %cause, "the outcome of a COMMIT is in doubt");
        if let Err(error) = self.take_next_epoch() {
            tracing::warn!(database = %self.shared.options.name, %error, "the outcome of the COMMIT remains unknown");
            return Err(cause);
        }
        match was_committed(before.chain, attempted.chain, self.durable().position().chain) {
            Some(true) => Ok(()),
            Some(false) => Err(not_done(&cause)),
            None => Err(cause),
        }
    }

    /// Catches up after a lost COMMIT answer, before the next write.
    pub fn ensure_recovered(&mut self) -> Result<()> {
        if !self.condition.is_in_doubt() {
            return Ok(());
        }
        if self.durable().lineage().0.len() == self.replica.store.lineage().0.len() {
            self.take_next_epoch()?;
        }
        self.catch_up()
    }

    /// Recovers if the lost COMMIT has moved the server's position, which another flush would mistake for a restore.
    /// Otherwise the flush can simply be repeated, and no commit needs to be held.
    pub fn recover_before_flush(&mut self) -> Result<()> {
        if !self.condition.is_in_doubt() {
            return Ok(());
        }
        let acknowledged = self.replica.store.position().version;
        match self.durable().confirm() {
            Err(error) if error.code() == codes::FENCED => self.ensure_recovered()?,
            confirmed => confirmed.map_err(|error| self.failed(error))?,
        }
        if self.replica.store.position().version < acknowledged {
            let message =
                "commits that were acknowledged from memory did not reach the backing database";
            return Err(Error::retry(codes::BACKING_UNAVAILABLE, message)
                .hint("`syncline held list` shows them"));
        }
        Ok(())
    }

    /// Brings this copy to where the backing database is.
    pub fn catch_up(&mut self) -> Result<()> {
        // A replica with externally changed rows cannot apply commits: it is reloaded instead.
        if self.condition.damage().is_none() {
            // Without clients' triggers and key actions.
            self.replica.store.follow()?;
            let followed = self.follow_backing();
            self.replica.serve_clients()?;
            followed?;
        }
        self.condition.apply(Event::DoubtEnded);
        Ok(())
    }

    /// The replica must follow neither a restore nor another writer, so the fence is checked before and after.
    fn follow_backing(&mut self) -> Result<()> {
        let mut reached = CatchUp::Behind;
        loop {
            self.ensure_not_fenced()?;
            let Some(backing) = self.backing.beside() else { return Ok(()) };
            match reached {
                CatchUp::InStep => break,
                CatchUp::Behind => {
                    reached = self.replica.catch_up(backing).map_err(HealError::into_error)?
                }
                CatchUp::NeedsRebuild(why) => {
                    tracing::info!(database = %self.shared.options.name, why, "copying everything");
                    held_store::hold_all_of(&self.shared, &mut self.replica.store, backing)?;
                    self.replica = Replica::rebuild(&self.shared, backing)?;
                    self.serve()?;
                    reached = CatchUp::InStep;
                }
            }
        }
        self.condition.apply(Event::Flushed);
        Ok(())
    }

    /// Fails with `RESTORED` if the server has lost commits, and with `FENCED` if another writer took an epoch meanwhile.
    /// An unknown epoch that this node holds is from an earlier attempt whose answer was lost too.
    fn take_next_epoch(&mut self) -> Result<()> {
        let shared = self.shared.clone();
        let known = self.durable().lineage().clone();
        let seen = self.durable().position();
        let there = self.durable().standing()?;
        let chain = self.durable().chain_at(seen.version)?;
        if let Some(why) = restore_evidence(seen, &known, &there, chain) {
            return Err(self.stop_for_restore(&why));
        }
        let ours = there.holder.is_some_and(|holder| holder.directory == shared.directory);
        if there.lineage != known && !ours {
            return Err(self.fenced());
        }
        match take_epoch(&shared, self.durable(), false) {
            Err(error) if error.code() == codes::HOLDER_ALIVE => Err(self.fenced()),
            Ok(_) if self.durable().position().version < seen.version => {
                Err(self.stop_for_restore("it lost commits while this writer reconnected"))
            }
            taken => taken.map(drop),
        }
    }

    /// Ends the recovery, because catching up would undo acknowledged commits in the replica.
    fn stop_for_restore(&mut self, why: &str) -> Error {
        self.condition.apply(Event::DoubtEnded);
        self.restored(why)
    }
}
