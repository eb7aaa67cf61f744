//! Waits for followers. The client's task waits, never the writer, so the next group starts at once.

use std::time::Duration;

use super::Database;
use crate::acknowledge::Level;
use crate::acknowledge::confirmations::{Confirmations, Confirmed, needed, needed_of};
use crate::change::Position;
use crate::change::member::{Roster, term_of};
use crate::dial::timer;
use crate::engine::options::OnTimeout;
use crate::engine::state::membership::MemberState;
use crate::engine::state::task::closing;
use crate::error::{Error, Kind, Result};
use crate::ship::tail::Tail;

/// How long a leader that stops waits for its last writes to be confirmed.
const DRAIN: Duration = Duration::from_secs(1);

/// A client that waits for less than this cannot degrade the database for all others.
const DEGRADE_AFTER: Duration = Duration::from_millis(200);

impl Database {
    /// The level of writes that ask for none.
    pub(crate) fn policy(&self) -> Level {
        self.shared().membership.policy(self.options())
    }

    /// Refuses a level that this database can never reach, before anything is written.
    pub(super) fn check_level(&self, level: Level) -> Result<()> {
        let membership = &self.shared().membership;
        let has_followers = || {
            membership.has_own_disk() || !membership.state().file.record.roster.followers.is_empty()
        };
        let (lacks, hint) = match level {
            Level::Memory | Level::Disk => return Ok(()),
            _ if !has_followers() => ("followers", "write memory or disk"),
            Level::Quorum if !membership.is_managed() => {
                ("cluster manager", "write followers(N) or all")
            }
            _ if membership.state().is_draining => return Err(closing()),
            _ => return Ok(()),
        };
        let message =
            format!("this database has no {lacks}, so nothing can be acknowledged at {level}");
        Err(Error::invalid("ACKNOWLEDGE_UNAVAILABLE", message).hint(hint))
    }

    /// Waits until a commit that is synced here has reached the level that its client `asked` for, or else the
    /// database's. Only the database's level degrades.
    pub(super) async fn acknowledge(
        &self,
        receipt: Position,
        asked: Option<Level>,
        within: Duration,
    ) -> Result<()> {
        if self.shared().exchange.is_none() || asked.unwrap_or_else(|| self.policy()) != Level::All
        {
            return self.wait_for_followers(receipt, asked, within).await;
        }
        if !self.shared().membership.state().file.record.roster.followers.is_empty() {
            self.wait_for_followers(receipt, None, within).await?;
        }
        Box::pin(self.wait_until_confirmed(receipt, within)).await
    }

    async fn wait_for_followers(
        &self,
        receipt: Position,
        asked: Option<Level>,
        within: Duration,
    ) -> Result<()> {
        let level = asked.unwrap_or_else(|| self.policy());
        let may_degrade =
            asked.is_none() && self.options().replication.on_timeout == OnTimeout::Degrade;
        let degrades = || {
            may_degrade
                && within >= DEGRADE_AFTER.min(self.options().limits.busy_timeout)
                && self.degrade(receipt)
        };
        let is_acknowledged = if self.shared().membership.is_managed() {
            // In a cluster, degrading only asks for an epoch with w = 0, which the write then waits for.
            let wait = || {
                self.wait_for(within, |state| {
                    self.is_acknowledged_in_cluster(state, receipt, asked)
                })
            };
            wait().await || (degrades() && wait().await)
        } else {
            self.confirmed(receipt, 0, level, may_degrade, within).await || degrades()
        };
        if is_acknowledged {
            return Ok(());
        }
        let message =
            format!("the write {receipt} is on this node's disk, but was not confirmed at {level}");
        Err(Error::new(Kind::Unknown, "OUTCOME_UNKNOWN", message)
            .hint("ask with this receipt, or repeat with the same Idempotency-Key; `syncline status` shows the followers"))
    }

    /// A write is acknowledged by the followers of a complete epoch that this node leads or has just led, or by being in
    /// the history with which a later epoch became complete. None while either may still happen.
    fn is_acknowledged_in_cluster(
        &self,
        state: &MemberState,
        receipt: Position,
        asked: Option<Level>,
    ) -> Option<bool> {
        if asked.is_some_and(|level| level <= Level::Disk) {
            return Some(true);
        }
        let (complete, wanted) =
            (state.cluster.complete.as_ref()?, Confirmed { version: receipt.version, beat: 0 });
        let is_confirmed = |(confirmations, roster): (&Confirmations, &Roster)| {
            let is_complete =
                roster.epoch == receipt.epoch || term_of(roster.epoch) == complete.promotion.term;
            let needed = asked.map(|level| needed(level, roster)).or(roster.granted);
            is_complete
                && needed
                    .is_some_and(|needed| confirmations.names(roster, wanted).count() >= needed)
        };
        let current = state
            .confirmations
            .as_ref()
            .map(|confirmations| (confirmations, &state.file.record.roster));
        let retired = state.retired.as_ref().filter(|(epoch, ..)| *epoch == receipt.epoch);
        if current
            .into_iter()
            .chain(retired.map(|(_, confirmations, roster)| (confirmations, roster)))
            .any(is_confirmed)
        {
            return Some(self.has(receipt));
        }
        let is_enough = asked
            .is_none_or(|level| needed_of(level, complete.members.len() - 1) <= complete.needed);
        let is_inherited = complete.promotion.term > term_of(receipt.epoch)
            && complete.promotion.term == term_of(self.position().epoch);
        (is_inherited && is_enough).then(|| self.has(receipt))
    }

    fn degrade(&self, receipt: Position) -> bool {
        let membership = &self.shared().membership;
        let mut state = membership.state();
        let leads = state.confirmations.is_some() && self.has(receipt);
        if leads && !std::mem::replace(&mut state.degraded, true) {
            state.degraded_at = receipt.version;
            tracing::warn!(database = %self.options().name, "too few followers confirm: acknowledging at disk until they are back");
            membership.confirmed.send_replace(());
        }
        leads
    }

    /// Makes a read linearizable that began at `before` and has just ended. Followers confirm a new beat, so this node
    /// was still the leader, and they confirm all that the read can have seen, so no promotion undoes it.
    pub(super) async fn confirm_read(&self, before: Position, within: Duration) -> Result<()> {
        let (membership, level) = (&self.shared().membership, self.policy());
        if level <= Level::Disk && !membership.is_managed() {
            return Ok(());
        }
        let unconfirmed = || {
            Error::unavailable("LEADER_UNCONFIRMED", "too few followers confirm that this node is still the leader")
                .hint("try again, or read with `Syncline-Read: writer`; `syncline status` shows the followers")
        };
        // A read can see a commit a moment before the writer publishes its position.
        self.confirm().map_err(|_| unconfirmed())?.get().await?;
        let (seen, beat) = {
            let mut state = membership.state();
            state.beat += 1;
            (self.position(), state.beat)
        };
        membership.news.send_replace(());
        if seen.epoch == before.epoch && self.confirmed(seen, beat, level, false, within).await {
            return Ok(());
        }
        Err(unconfirmed())
    }

    pub(crate) async fn last_writes_confirmed(&self) {
        if self.shared().membership.state().can_confirm() {
            self.confirmed(self.position(), 0, self.policy(), true, DRAIN).await;
        }
    }

    /// Before the server closes its connections: refuses new writes that would wait for followers, and lets the accepted
    /// ones be confirmed.
    pub(crate) async fn drain_writes(&self) {
        self.set_draining(true);
        if self.policy() > Level::Disk
            && let Ok(queue) = self.running_queue()
        {
            let written = async {
                while queue.waiting() > 0 {
                    timer(DRAIN / 100).await;
                }
            };
            let _ = tokio::time::timeout(DRAIN, written).await;
            self.last_writes_confirmed().await;
        }
    }

    pub(crate) fn set_draining(&self, is_draining: bool) {
        self.shared().membership.state().is_draining = is_draining;
    }

    /// False after `within`, or as soon as this node stops leading.
    async fn confirmed(
        &self,
        position: Position,
        beat: u64,
        level: Level,
        may_degrade: bool,
        within: Duration,
    ) -> bool {
        if level <= Level::Disk {
            return true;
        }
        let wanted = Confirmed { version: position.version, beat };
        let decided = |state: &MemberState| {
            let Some(confirmations) = &state.confirmations else {
                let retired = state.retired.as_ref().filter(|(epoch, ..)| *epoch == position.epoch);
                return Some(retired.is_some_and(|(_, confirmations, roster)| {
                    confirmations.satisfy(level, roster, wanted)
                }));
            };
            let is_reached = confirmations.satisfy(level, &state.file.record.roster, wanted);
            (is_reached || (may_degrade && state.degraded)).then(|| self.has(position))
        };
        self.wait_for(within, decided).await
    }

    /// Asks `decide` after every confirmation until it has an answer. False after `within`.
    pub(in crate::engine) async fn wait_for(
        &self,
        within: Duration,
        decide: impl Fn(&MemberState) -> Option<bool>,
    ) -> bool {
        let membership = &self.shared().membership;
        let decided = || decide(&membership.state());
        let (mut changes, mut timeout) =
            (membership.confirmed.subscribe(), Box::pin(timer(within)));
        loop {
            if let Some(is_confirmed) = decided() {
                return is_confirmed;
            }
            tokio::select! {
                biased;
                () = &mut timeout => return decided() == Some(true),
                _ = changes.changed() => {}
            }
        }
    }

    /// The followers that have confirmed a write to this leader; none if this node does not lead followers.
    pub(crate) fn confirmed_by(&self, receipt: Position) -> Option<Vec<String>> {
        let state = self.shared().membership.state();
        let confirmations = state.confirmations.as_ref().filter(|_| state.file.anchor.is_some())?;
        let wanted = Confirmed { version: receipt.version, beat: 0 };
        Some(confirmations.names(&state.file.record.roster, wanted).map(str::to_owned).collect())
    }

    /// The level that a write has reached by now, if this node leads followers.
    pub fn level_reached(&self, receipt: Position) -> Option<Level> {
        if self
            .shared()
            .exchange
            .as_ref()
            .is_some_and(|it| receipt.version <= *it.confirmed.borrow())
            && self.is_kept(receipt)
        {
            return Some(Level::All);
        }
        self.confirmed_by(receipt).map(|names| match names.len() {
            _ if receipt.version > self.shared().durable() => Level::Memory,
            0 => Level::Disk,
            count => Level::Followers(count as u32),
        })
    }

    /// Ends the waits of writes and reads: this node no longer leads.
    pub(crate) fn stop_confirming(&self) {
        let membership = &self.shared().membership;
        let mut state = membership.state();
        if let Some(confirmations) = state.confirmations.take() {
            let roster = state.file.record.roster.clone();
            state.retired = Some((roster.epoch, confirmations, roster));
        }
        (state.cluster.is_cut_off, state.cluster.has_epoch_ended) = (false, false);
        (state.degraded, state.tail) = (false, Tail::default());
        membership.confirmed.send_replace(());
    }

    /// Records how far this copy is vouched for. A copy that is found behind that was restored.
    pub(crate) fn save_membership(&self) {
        let (shared, membership) = (self.shared(), &self.shared().membership);
        let mut state = membership.state();
        if state.confirmations.is_some() {
            state.file.record.vouched = shared.durable();
        }
        drop(state);
        if let Err(error) = membership.save(&shared.options) {
            tracing::warn!(database = %shared.options.name, %error, "could not save the member file");
        }
    }
}
