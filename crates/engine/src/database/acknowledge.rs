//! Waits for followers. The client's task waits, never the writer, so the next group starts at once.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::timer;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::{Confirmed, needed, stricter};
use syncline_protocol::acknowledge::decision::{Decision, Evidence, Tally};
use syncline_store::disk_watch::disk_stalled;

use super::Database;
use super::preset::{AckWait, Demand};
use crate::options::OnTimeout;
use crate::state::blank::no_first_follower;
use crate::state::leadership::Leadership;
use crate::state::membership::MemberState;
use crate::state::tail::Tail;
use crate::state::task::closing;

/// How long a leader that stops waits for its last writes to be confirmed.
const DRAIN: Duration = Duration::from_secs(1);

/// A client that waits for less than this cannot degrade the database for all others.
const DEGRADE_AFTER: Duration = Duration::from_millis(200);

/// How often a client that has waited for `limits.busy_timeout` checks that the followers are still at work.
const PROGRESS_EVERY: Duration = Duration::from_millis(250);

/// What the followers are to confirm.
#[derive(Clone, Copy)]
enum Subject {
    Commit(Position),
    /// An answer that wrote nothing. It rests on the commits up to here, and on this node still leading at that beat.
    Answer(Position, u64),
}

impl Subject {
    fn position(self) -> Position {
        let (Subject::Commit(position) | Subject::Answer(position, _)) = self;
        position
    }
}

fn unconfirmed() -> Error {
    Error::unavailable(
        codes::LEADER_UNCONFIRMED,
        "too few followers confirm that this node is still the leader",
    )
    .hint("try again, or read with `Syncline-Read: writer`; `syncline status` shows the followers")
}

impl Database {
    /// The level of writes that ask for none.
    pub fn policy(&self) -> Level {
        self.shared().membership.policy(self.options())
    }

    pub(crate) fn level_of(&self, demand: Demand) -> Level {
        demand.level.unwrap_or_else(|| self.policy())
    }

    /// The level that waits for more of this database's followers.
    pub(crate) fn stricter(&self, one: Level, other: Level) -> Level {
        if one == other {
            return one;
        }
        let followers = self.shared().membership.state().file.record.roster.followers.len();
        stricter(one, other, followers)
    }

    /// Refuses a level that this database can never reach, before anything is written.
    pub(super) fn check_level(&self, level: Level) -> Result<()> {
        let membership = &self.shared().membership;
        let has_followers = || {
            membership.has_own_disk() || !membership.state().file.record.roster.followers.is_empty()
        };
        let (lacks, hint) = match level {
            // The queue may be this node's own, which takes nothing once the listeners have closed.
            _ if self.options().replication.queue.is_some() && membership.state().is_draining => {
                return Err(closing());
            }
            Level::Memory | Level::Disk => return Ok(()),
            _ if !has_followers() => ("followers", "write memory or disk"),
            Level::Quorum if !self.preset().election.has_quorum() => {
                ("cluster manager", "write followers(N) or all")
            }
            _ if membership.state().is_draining => return Err(closing()),
            _ if self.shared().awaits_first_follower() => return Err(no_first_follower()),
            _ => return Ok(()),
        };
        let message =
            format!("this database has no {lacks}, so nothing can be acknowledged at {level}");
        Err(Error::invalid(codes::ACKNOWLEDGE_UNAVAILABLE, message).hint(hint))
    }

    /// Waits until a commit that is synced here has reached its level.
    pub(super) async fn acknowledge(&self, receipt: Position, demand: Demand) -> Result<()> {
        if let Some(demand) = self.preset().order.demand_on_followers(self, demand)
            && !self.wait_until_acknowledged(Subject::Commit(receipt), demand).await
        {
            let level = self.level_of(demand);
            let message = format!(
                "the write {receipt} is on this node's disk, but was not confirmed at {level}"
            );
            return Err(Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
                .hint("ask with this receipt, or repeat with the same Idempotency-Key; `syncline status` shows the followers"));
        }
        self.shared().acknowledged.fetch_max(receipt.version.0, Ordering::AcqRel);
        match self.preset().order.wait_until_sequenced(self, receipt, demand) {
            Some(sequenced) => sequenced.await,
            None => Ok(()),
        }
    }

    /// Waits until all commits up to `head` are synced here, and acknowledged at the database's level. Unlike a client,
    /// it never makes a leader degrade.
    pub(crate) async fn wait_until_final(&self, head: Position, within: Duration) -> Result<()> {
        if head.version > self.shared().durable() {
            self.unless_stalled(self.confirm()?.get()).await??;
        }
        let demand = Demand { level: None, timeout: Some(within) };
        let Some(demand) = self.preset().order.demand_on_followers(self, demand) else {
            return Ok(());
        };
        let level = self.policy();
        let may_degrade = self.options().replication.on_timeout == OnTimeout::Degrade;
        let decide = |state: &MemberState| match self.decision(
            state,
            Subject::Commit(head),
            demand,
            level,
            may_degrade,
        ) {
            Decision::Acknowledged => Some(self.has(head)),
            Decision::Never => Some(false),
            Decision::Wait => None,
        };
        if !self.preset().election.must_wait(level) || self.wait_for(within, decide).await {
            return Ok(());
        }
        let message = format!("version {} is not acknowledged at {level}", head.version);
        Err(Error::unavailable(codes::LEADER_UNCONFIRMED, message)
            .hint("`syncline status` shows the followers that it waits for"))
    }

    /// Makes an answer safe that wrote nothing, began at `before` and has just ended: a linearizable read, or a write that
    /// found nothing to change. Followers confirm a new beat, so this node was still the leader, and they confirm all that
    /// the client can have seen, so no promotion undoes it.
    pub(super) async fn acknowledge_answer(&self, before: Position, demand: Demand) -> Result<()> {
        let Some(demand) = self.preset().order.demand_on_followers(self, demand) else {
            return Ok(());
        };
        if !self.preset().election.must_wait(self.level_of(demand)) {
            return Ok(());
        }
        // A read can see a commit a moment before the writer publishes its position.
        self.confirm_for_read(self.write_queue().map_err(|_| unconfirmed())?).await?;
        let seen = self.position();
        let beat = self.begin_beat();
        if seen.epoch == before.epoch
            && self.wait_until_acknowledged(Subject::Answer(seen, beat), demand).await
        {
            return Ok(());
        }
        Err(unconfirmed())
    }

    /// Asks the followers whether this node still leads. If so, its copy was fresh when the call began.
    pub(super) async fn verify_leadership(&self, within: Duration) -> bool {
        let began = Instant::now();
        let wanted = Confirmed { version: Version(0), beat: self.begin_beat() };
        let is_verified = |state: &MemberState| {
            let Leadership::Leading(led) = &state.leadership else { return Some(false) };
            let confirmed = led.confirmations.names(&state.file.record.roster, wanted).count();
            (confirmed >= state.needed()).then_some(true)
        };
        let is_verified = self.wait_for(within, is_verified).await;
        if is_verified {
            self.shared().was_fresh(began.elapsed());
        }
        is_verified
    }

    fn begin_beat(&self) -> u64 {
        let membership = &self.shared().membership;
        let beat = membership.state().next_beat();
        membership.wake_held_fetches();
        beat
    }

    /// Ends a wait for the disk once that has stalled.
    pub(crate) async fn unless_stalled<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.shared().membership.disk.stalled() => Err(disk_stalled()),
        }
    }

    /// Waits until a write or an answer has reached its level, under every preset.
    /// False if the outcome is still open when the wait ends.
    async fn wait_until_acknowledged(&self, subject: Subject, demand: Demand) -> bool {
        let options = self.options();
        let level = self.level_of(demand);
        if !self.preset().election.must_wait(level) {
            return true;
        }
        let may_degrade =
            demand.level.is_none() && options.replication.on_timeout == OnTimeout::Degrade;
        let within = demand.timeout.unwrap_or(options.limits.busy_timeout);
        let began = Instant::now();
        let decide =
            |state: &MemberState| match self.decision(state, subject, demand, level, may_degrade) {
                Decision::Acknowledged => Some(self.has(subject.position())),
                Decision::Never => Some(false),
                Decision::Wait => None,
            };
        if self.wait_for(within, decide).await {
            return true;
        }

        if may_degrade {
            // In a cluster this only asks for an epoch with w = 0, which the write then waits for.
            let is_patient = within >= DEGRADE_AFTER.min(options.limits.busy_timeout);
            return is_patient
                && self.degrade(subject.position())
                && self.wait_for(within, decide).await;
        }

        // A follower repeats a schema step, and a large commit needs its time on a thin link.
        while demand.timeout.is_none() && began.elapsed() < options.limits.schema_statement {
            {
                let state = self.shared().membership.state();
                if let Some(is_acknowledged) = decide(&state) {
                    return is_acknowledged;
                }
                if !are_followers_at_work(&state, level) {
                    return false;
                }
            }
            if self.wait_for(PROGRESS_EVERY, decide).await {
                return true;
            }
        }
        false
    }

    fn decision(
        &self,
        state: &MemberState,
        subject: Subject,
        demand: Demand,
        level: Level,
        may_degrade: bool,
    ) -> Decision {
        let position = subject.position();
        let beat = match subject {
            Subject::Commit(_) => 0,
            Subject::Answer(_, beat) => beat,
        };
        let roster = &state.file.record.roster;
        let evidence = Evidence {
            epoch: position.epoch,
            wanted: Confirmed { version: position.version, beat },
            current: state
                .leadership
                .epoch()
                .map(|led| Tally { confirmations: &led.confirmations, roster }),
            retired: state
                .retired
                .as_ref()
                .map(|(confirmations, roster)| Tally { confirmations, roster }),
        };
        let is_read = matches!(subject, Subject::Answer(..));
        let wait = AckWait { evidence, is_read, demand, level, may_degrade };
        self.preset().election.decide(self.shared(), state, &wait)
    }

    /// False if this node no longer leads, or no longer has the write.
    fn degrade(&self, receipt: Position) -> bool {
        let membership = &self.shared().membership;
        let mut state = membership.state();
        let Some(led) = state.leadership.epoch_mut().filter(|_| self.has(receipt)) else {
            return false;
        };
        if led.degraded_at.is_none() {
            led.degraded_at = Some(receipt.version);
            tracing::warn!(database = %self.options().name, "too few followers confirm: acknowledging at disk until they are back");
            membership.announce(&state);
        }
        true
    }

    pub(crate) async fn last_writes_confirmed(&self) {
        let head = Subject::Commit(self.position());
        let demand = Demand { level: None, timeout: Some(DRAIN) };
        let level = self.policy();
        let is_done = |state: &MemberState| {
            let is_waiting = state.can_confirm()
                && !state.leadership.is_degraded()
                && self.decision(state, head, demand, level, false) == Decision::Wait;
            (!is_waiting).then_some(true)
        };
        self.wait_for(DRAIN, is_done).await;
    }

    /// Before the server closes its connections: refuses new writes that would need followers or a queue, and lets the
    /// accepted ones be confirmed.
    pub async fn drain_writes(&self) {
        self.set_draining(true);
        if (self.policy() > Level::Disk || self.options().replication.queue.is_some())
            && let Ok(queue) = self.running_queue()
        {
            let written = async {
                while queue.waiting() > 0 {
                    timer(DRAIN / 100).await;
                }
                // A task runs between two groups, so the last group has committed by then.
                let _ = queue.task(|_| Ok(())).get().await;
            };
            let _ = tokio::time::timeout(DRAIN, written).await;
            self.last_writes_confirmed().await;
        }
    }

    pub fn set_draining(&self, is_draining: bool) {
        self.shared().membership.state().is_draining = is_draining;
    }

    /// Asks `decide` after every confirmation until it has an answer. False after `within`.
    pub(crate) async fn wait_for(
        &self,
        within: Duration,
        decide: impl Fn(&MemberState) -> Option<bool>,
    ) -> bool {
        let membership = &self.shared().membership;
        let decided = || decide(&membership.state());
        let (mut changes, mut timeout) = (membership.watch_acks(), Box::pin(timer(within)));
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
        let led = state.leadership.epoch().filter(|_| state.file.anchor.is_some())?;
        let wanted = Confirmed { version: receipt.version, beat: 0 };
        Some(
            led.confirmations.names(&state.file.record.roster, wanted).map(str::to_owned).collect(),
        )
    }

    /// The level that a write has reached by now, if this node leads followers.
    pub fn level_reached(&self, receipt: Position) -> Option<Level> {
        if let Some(level) = self.preset().order.level_reached(self, receipt) {
            return Some(level);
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
        if let Some(led) = state.leadership.retire() {
            state.retired = Some((led.confirmations, state.file.record.roster.clone()));
        }
        state.tail = Tail::default();
        membership.announce(&state);
    }

    /// Records how far this copy is vouched for. A copy that is found behind that was restored.
    pub(crate) fn save_membership(&self) {
        let (shared, membership) = (self.shared(), &self.shared().membership);
        let mut state = membership.state();
        if state.leadership.leads() {
            state.file.record.vouched = shared.durable();
        }
        drop(state);
        if let Err(error) = membership.save(&shared.options) {
            tracing::warn!(database = %shared.options.name, %error, "could not save the member file");
        }
    }
}

/// Whether enough followers for `level` have said lately that they are applying what they get.
pub(super) fn are_followers_at_work(state: &MemberState, level: Level) -> bool {
    let Leadership::Leading(led) = &state.leadership else { return false };
    let roster = &state.file.record.roster;
    led.able(roster).filter(|contact| contact.reports_ability).count() >= needed(level, roster)
}
