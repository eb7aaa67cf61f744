//! The acknowledged position, and the reads that go by it: `latest`, the change feed and its snapshots.
//!
//! ```text
//! leader     holds promises, or asks ──────────────────► reads ─► holds the answer until its snapshot is acknowledged
//! follower   asks the leader ─► waits for that position ─► reads ─► the same, asking the leader again
//! ```
//!
//! The first step makes the read see every acknowledged write, and the last one keeps from it what a failover can undo.
//! The feed takes only the last step. [`read_promise`](crate::state::read_promise) has the rules of promises.
//!
//! # Invariants
//!
//! - A leader vouches for its position only in a complete epoch, and on promises or echoes of that epoch.
//! - A read relies only on a question that was sent after it arrived.
//! - An acknowledged position names its epoch and tag, so a copy with another history does not take it for its own.

use std::time::{Duration, Instant};

use syncline_base::change::member::Acknowledged;
use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::timer;
use syncline_base::uptime::Uptime;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::{Confirmed, needed};
use syncline_transport::message::{AcknowledgedResponse, Carrier, HEARTBEAT, PeerRequest};
use syncline_transport::tunnel::PUSHING_SOURCE;

use super::Database;
use super::acknowledge::are_followers_at_work;
use super::preset::Demand;
use crate::options::{OnTimeout, Role, leader_wait};
use crate::state::lock;
use crate::state::read_promise::RELIED_ON;

/// A node answers a question within three heartbeats, whether or not it has what was asked for.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(2);

/// A failed attempt is repeated after this long, unless news come first.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A follower that lacks the leader's position for this long leaves the read to the leader.
const CATCH_UP: Duration = Duration::from_millis(250);

/// A leader that is being read renews its promises when they have this long left, and asks at most so often.
const RENEW_BEFORE: Duration = RELIED_ON.checked_div(2).expect("it is not zero");
const RENEW_EVERY: Duration = Duration::from_millis(100);

/// What has become of a position that a read has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Acknowledged,
    Undone,
}

/// Whether this copy has every acknowledged write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Currency {
    Current,
    /// The leader has answered, and this copy is far behind it.
    Lagging,
}

enum Attempt<T> {
    Done(T),
    /// Followers are applying commits. A write would go on waiting for them, and so does a read.
    FollowersAtWork,
    Failed,
}

impl Database {
    /// The last version of this copy that is known to be acknowledged at the database's level.
    pub fn acknowledged_version(&self) -> Version {
        let shared = self.shared();
        if self.role() == Role::Writer
            && let Some(version) = self.acknowledged_by_own_followers()
        {
            return version;
        }
        let state = shared.membership.state();
        let heard = state.acknowledged.filter(|_| shared.membership.has_own_disk());
        // A leader that waits for no follower acknowledges what it has synced, and this copy remembers that over a restart.
        let is_asynchronous = state.recorded_level().is_some_and(|level| level <= Level::Disk);
        let vouched = is_asynchronous.then_some(state.file.record.vouched);
        drop(state);

        // A backing database has only what is committed for good. Any other source that does not say is taken to be the same.
        if heard.is_none() && self.role() == Role::Reader {
            return self.position().version;
        }
        self.end_of(heard.unwrap_or_default()).max(vouched).unwrap_or_default()
    }

    /// None until enough followers have confirmed something in this leader's epoch.
    fn acknowledged_by_own_followers(&self) -> Option<Version> {
        let (shared, level) = (self.shared(), self.policy());
        let here = if level == Level::Memory { self.position().version } else { shared.durable() };
        let demand = Demand { level: None, timeout: None };
        if level <= Level::Disk || self.preset().order.demand_on_followers(self, demand).is_none() {
            return Some(here);
        }
        let state = shared.membership.state();
        let (led, roster) = (state.leadership.epoch()?, &state.file.record.roster);
        // Such a leader acknowledges alone whatever waits, also the commits from before its restart.
        let may_degrade = self.options().replication.on_timeout == OnTimeout::Degrade;
        let count = match roster.granted {
            Some(count) => state.complete_epoch().map(|_| count)?,
            None if state.leadership.is_degraded() => 0,
            None if may_degrade && led.able(roster).next().is_none() => 0,
            None => needed(level, roster),
        };
        led.confirmations.shared_version(roster, count, here)
    }

    /// How far this copy's history is that of `acknowledged`. None if it has not entered that epoch.
    fn end_of(&self, acknowledged: Acknowledged) -> Option<Version> {
        let lineage = lock(&self.shared().lineage);
        acknowledged.end_in(&lineage, self.position().version)
    }

    /// The acknowledged position, as this node tells it to others.
    pub(crate) fn acknowledged(&self) -> Acknowledged {
        let version = self.acknowledged_version();
        let last = lock(&self.shared().lineage).last().copied();
        last.map(|it| Acknowledged { epoch: it.epoch, tag: it.tag, version }).unwrap_or_default()
    }

    /// None while it is open.
    pub(super) fn fate(&self, seen: Position) -> Option<Fate> {
        // In this order: an acknowledged commit is never undone, so the history still has it afterwards.
        if seen.version <= self.acknowledged_version() && self.has(seen) {
            return Some(Fate::Acknowledged);
        }
        self.is_superseded(seen).then_some(Fate::Undone)
    }

    /// Waits until a position of this copy is acknowledged, or undone.
    pub(crate) async fn wait_for_fate(
        &self,
        seen: Position,
        timeout: Option<Duration>,
    ) -> Result<Fate> {
        let attempt = || async {
            if let Some(fate) = self.fate(seen) {
                return Attempt::Done(fate);
            }
            let is_at_work = match self.role() {
                Role::Reader => self.ask_source().await.is_some_and(|it| it.are_followers_at_work),
                Role::Writer => {
                    // A write at the level `memory` would wait for the next flush.
                    if self.shared().durable() < seen.version.min(self.position().version)
                        && let Ok(flushed) = self.confirm()
                    {
                        let _ = flushed.get().await;
                    }
                    self.are_followers_at_work()
                }
            };
            self.fate(seen).map_or(Attempt::unfinished(is_at_work), Attempt::Done)
        };
        self.repeat_until_done(timeout, attempt).await
    }

    /// False if more may have been acknowledged than this node knows of, as after its restart or promotion.
    pub fn knows_what_is_acknowledged(&self) -> bool {
        match self.role() {
            Role::Writer => self.acknowledged_by_own_followers().is_some(),
            Role::Reader => self.shared().membership.state().source.is_some(),
        }
    }

    /// Fails unless `position` is acknowledged `within` that time, or else as soon as a write would have to be.
    pub async fn wait_until_stable(
        &self,
        position: Position,
        within: Option<Duration>,
    ) -> Result<()> {
        match self.wait_for_fate(position, within).await {
            Ok(Fate::Acknowledged) => Ok(()),
            Ok(Fate::Undone) => Err(read_undone()),
            Err(_) => Err(Error::unavailable(
                codes::LEADER_UNCONFIRMED,
                format!(
                    "version {} of this copy is not known to be acknowledged",
                    position.version
                ),
            )
            .hint(
                "try again, or ask another node; `syncline status` shows what this one waits for",
            )),
        }
    }

    /// Whether this node leads, and needs no message to know that it has every acknowledged write.
    pub(crate) fn is_known_current(&self) -> bool {
        self.holds_promises() && lock(&self.shared().coordination.prepared_since).is_none()
    }

    /// Waits until this member of a cluster has every write that was acknowledged before the call.
    pub(super) async fn become_current(
        &self,
        timeout: Option<Duration>,
        may_lag: bool,
    ) -> Result<Currency> {
        self.shared().serving.file().map_err(|error| self.shared().explain_unformed(error))?;
        let last_beat = self.shared().membership.state().beat;
        let attempt = || async {
            match self.role() {
                Role::Writer => self.confirm_lead(last_beat),
                Role::Reader => self.catch_up_with_leader(may_lag).await,
            }
        };
        let currency = self.repeat_until_done(timeout, attempt).await?;
        self.wait_for_prepared_part(timeout).await?;
        Ok(currency)
    }

    /// Succeeds once there is evidence, newer than the call, that this node leads and has every acknowledged write.
    pub(crate) async fn confirm_current_leader(&self, within: Duration) -> Result<()> {
        let last_beat = self.shared().membership.state().beat;
        let attempt = || std::future::ready(self.confirm_lead(last_beat));
        self.repeat_until_done(Some(within), attempt).await.map(drop)
    }

    /// Renews the promises before they end, so that a steady stream of reads never waits.
    fn holds_promises(&self) -> bool {
        if self.role() != Role::Writer {
            return false;
        }
        let membership = &self.shared().membership;
        let mut state = membership.state();
        let Some(led) = state.complete_epoch() else { return false };
        let (roster, count, now) = (&state.file.record.roster, state.needed(), Uptime::now());
        if led.promises_at(roster, Uptime(now.0 + RENEW_BEFORE)) >= count {
            return true;
        }
        let holds = led.promises_at(roster, now) >= count;
        if holds && led.last_beat().is_none_or(|last| last.elapsed() >= RENEW_EVERY) {
            state.next_beat();
            drop(state);
            membership.wake_held_fetches();
        }
        holds
    }

    /// Succeeds on promises, or once enough followers have echoed a beat that began after `last_beat`.
    fn confirm_lead(&self, last_beat: u64) -> Attempt<Currency> {
        if self.holds_promises() {
            return Attempt::Done(Currency::Current);
        }
        let membership = &self.shared().membership;
        let mut state = membership.state();
        let Some(led) = state.complete_epoch().filter(|_| self.role() == Role::Writer) else {
            return Attempt::Failed;
        };
        let wanted = Confirmed { version: Version(0), beat: last_beat + 1 };
        if led.confirmations.names(&state.file.record.roster, wanted).count() >= state.needed() {
            return Attempt::Done(Currency::Current);
        }
        if state.beat == last_beat {
            state.next_beat();
            membership.wake_held_fetches();
        }
        drop(state);
        Attempt::unfinished(self.are_followers_at_work())
    }

    async fn catch_up_with_leader(&self, may_lag: bool) -> Attempt<Currency> {
        // A leader of the previous release cannot be asked, and its cluster reads as it did.
        let is_leader_older = {
            let state = self.shared().membership.state();
            state.acknowledged.is_none() && state.source.is_some()
        };
        if is_leader_older {
            return Attempt::Done(Currency::Current);
        }
        let answer = match self.ask_source().await {
            Some(answer) if answer.is_latest => answer.acknowledged,
            other => return Attempt::unfinished(other.is_some_and(|it| it.are_followers_at_work)),
        };
        let has_answer = || self.end_of(answer) == Some(answer.version);
        if has_answer() {
            return Attempt::Done(Currency::Current);
        }
        let mut positions = self.watch();
        let caught_up = async {
            while !has_answer() {
                let _ = positions.changed().await;
            }
        };
        tokio::select! {
            () = caught_up => Attempt::Done(Currency::Current),
            () = timer(CATCH_UP) => match may_lag {
                true => Attempt::Done(Currency::Lagging),
                false => Attempt::Failed,
            },
        }
    }

    /// The answer to a question that was sent after this call began. None if there is no source, or it does not answer.
    async fn ask_source(&self) -> Option<AcknowledgedResponse> {
        self.0.questions.ask(self.send_question()).await
    }

    async fn send_question(&self) -> Option<AcknowledgedResponse> {
        let (shared, membership) = (self.shared(), &self.shared().membership);
        let mut changes = membership.watch_acks();
        // Neither a queue, which has no route, nor a source that pushes can be dialled. They tell by themselves.
        let source_url = || {
            let (url, route) = membership.state().source.clone()?;
            (!route.is_empty() && url != PUSHING_SOURCE).then_some(url)
        };
        let url = source_url()?;
        let request = PeerRequest::Acknowledged(self.position());
        let is_replaced = async {
            while changes.changed().await.is_ok() && source_url().as_ref() == Some(&url) {}
        };
        let answer: AcknowledgedResponse = tokio::select! {
            answer = membership.link.call(&url, &request, QUESTION_TIMEOUT) => answer.ok()?,
            () = is_replaced => return None,
        };
        shared.hear_acknowledged(Some(answer.acknowledged));
        Some(answer)
    }

    /// Answers a follower that stands at `theirs`, once that is acknowledged or a heartbeat has passed.
    ///
    /// A member of this node's cluster also learns whether the answer has every acknowledged write.
    pub(crate) async fn answer_question(
        &self,
        theirs: Position,
        carrier: Carrier,
    ) -> AcknowledgedResponse {
        let is_current = carrier == Carrier::Channel
            && self.role() == Role::Writer
            && (self.is_known_current() || self.confirm_lead_for_question().await);

        // A write at a lower level was acknowledged to its client before followers had it, so wait for the head.
        let own = self.position();
        let is_ahead = theirs.epoch == own.epoch && theirs.version > own.version;
        let wanted = if is_ahead { theirs } else { own };
        let may_ask = carrier == Carrier::Link || self.role() == Role::Writer;
        if may_ask && self.fate(wanted).is_none() {
            let _ = Box::pin(self.wait_for_fate(wanted, Some(HEARTBEAT))).await;
        }
        let acknowledged = self.acknowledged();
        let is_latest = is_current && acknowledged.version >= own.version;
        let are_followers_at_work = !is_latest && self.are_followers_at_work();
        AcknowledgedResponse { acknowledged, is_latest, are_followers_at_work }
    }

    async fn confirm_lead_for_question(&self) -> bool {
        self.confirm_current_leader(HEARTBEAT).await.is_ok()
            && self.wait_for_prepared_part(Some(HEARTBEAT)).await.is_ok()
    }

    fn are_followers_at_work(&self) -> bool {
        let level = self.policy();
        are_followers_at_work(&self.shared().membership.state(), level)
    }

    /// How long a write waits at this node. In a cluster, a follower holds it until a failover is over.
    fn wait_of_a_write(&self) -> Duration {
        let channels = self.shared().membership.link.channels.as_ref();
        let for_leader = channels.filter(|_| self.role() == Role::Reader);
        let for_leader = for_leader.map(|it| leader_wait(it.lease)).unwrap_or_default();
        for_leader.max(self.options().limits.busy_timeout)
    }

    /// Without a `timeout`, it waits as long as a write would.
    async fn repeat_until_done<T, F: Future<Output = Attempt<T>>>(
        &self,
        timeout: Option<Duration>,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let (limits, began) = (&self.options().limits, Instant::now());
        let mut deadline = began + timeout.unwrap_or_else(|| self.wait_of_a_write());
        let (mut acks, mut positions) = (self.shared().membership.watch_acks(), self.watch());
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let attempted = tokio::select! {
                biased;
                attempted = attempt() => attempted,
                () = async { timer(left).await } => Attempt::Failed,
            };
            match attempted {
                Attempt::Done(done) => return Ok(done),
                Attempt::FollowersAtWork if timeout.is_none() => {
                    // The next attempt may wait for another read's question, and then for its own.
                    let extended = Instant::now() + 2 * QUESTION_TIMEOUT;
                    deadline = deadline.max(extended.min(began + limits.schema_statement));
                }
                Attempt::FollowersAtWork | Attempt::Failed => {}
            }
            if Instant::now() >= deadline {
                return Err(not_latest());
            }
            tokio::select! {
                _ = acks.changed() => {}
                _ = positions.changed() => {}
                () = timer(RETRY_AFTER) => {}
            }
        }
    }
}

impl<T> Attempt<T> {
    fn unfinished(are_followers_at_work: bool) -> Attempt<T> {
        if are_followers_at_work { Attempt::FollowersAtWork } else { Attempt::Failed }
    }
}

fn not_latest() -> Error {
    Error::unavailable(
        codes::LEADER_UNCONFIRMED,
        "no leader with enough followers confirms that this node's data is current",
    )
    .hint(
        "try again, or at another node; to read this node's copy, however old, send \
         `Syncline-Read: any` or run `SELECT syncline_read('any')`",
    )
}

pub(super) fn read_undone() -> Error {
    Error::retry(codes::COMMIT_UNDONE, "the read saw a commit that a failover has undone")
        .hint("repeat the request")
}
