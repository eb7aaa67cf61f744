//! What a leader does with a follower's view: counts it, keeps the roster, and notices that it was deposed.
//!
//! ```text
//! view ─► deposed? ─► same history? ─► record its version and beat ─► wake the clients ─► sync a new roster, if due
//! ```
//!
//! A follower confirms by stating the position that it has synced. This file only records that. Each waiting client
//! then decides with `acknowledge::decision` whether its write is on enough nodes.
//!
//! # Invariants
//!
//! - A view counts only if it is of the leader's epoch and has the leader's chain hash at its version.
//! - The check and the record happen under one hold of the state lock, so no confirmation overtakes a seal or a
//!   change of the roster.
//! - A new roster is synced before another thread sees it. The roster of a granted epoch never changes.

use std::time::{Duration, Instant};

use syncline_base::change::member::{ListedFollower, MemberId, NodeView, Roster};
use syncline_base::change::{Chain, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::acknowledge::confirmations::{Confirmed, is_confirmation, needed};
use syncline_protocol::acknowledge::{Level, roster};
use syncline_protocol::order::succession::{Succession, deposed_by, judge};
use syncline_store::Source;
use syncline_transport::message::{Beat, FollowerSupport};
use syncline_transport::readers::Report;

use super::transitions::{depose, ensure_not_managed, try_lock_role};
use super::upstream::dispute;
use crate::database::Database;
use crate::state::leadership::LedEpoch;
use crate::state::membership::{MemberState, PinnedSource};
use crate::state::{Shared, lock};

/// A degraded leader waits for followers again when they are no further behind than this.
const CAUGHT_UP_COMMITS: u64 = 1_000;

/// A leader by hand begins a beat when a follower calls and the last one is this old. The echoes keep it fresh.
const BEAT_EVERY: Duration = Duration::from_millis(250);

/// Bounds a follower's name and address together, because the roster carries them in every view.
const MAX_CONTACT_BYTES: usize = 1_000;

/// What a follower says beside its view.
#[derive(Clone, Copy)]
pub(super) struct Echo {
    /// The last of the leader's beats that the follower has received.
    pub beat: Beat,
    /// Whether it can apply commits. None if it does not say.
    pub is_able: Option<bool>,
    /// Whether it has answered that beat with a promise.
    pub promises: bool,
}

/// Handles the view in a `Fetch` or `Confirm`. A node that does not lead ignores it.
pub(super) async fn handle_confirmation(
    database: &Database,
    follower: &NodeView,
    echo: Echo,
) -> Result<()> {
    let shared = database.shared();
    let version = follower.position.version;
    let level = shared.membership.level(database.options());
    let me;
    let mut chain;
    {
        let mut state = shared.membership.state();
        if !state.leadership.leads() {
            return Ok(());
        }
        me = shared.view(&state);
        // A cluster learns this from its heartbeats, and a rival leader is a dispute of this node's own.
        if !shared.membership.is_managed() && !follower.record.leads {
            let does_refuse = dispute(judge(follower, &me), &me.contact.url).is_some();
            state.refusals.record(&follower.contact.name, does_refuse);
        }
        chain = state.tail.chain_at(version);
    }

    // The view may show a later term, or commits that this leader has lost. In a cluster the manager acts on that.
    if !shared.membership.is_managed() && deposed_by(&me, follower).is_some() {
        let witness = follower.clone();
        let step_down = move |database: &Database| {
            let _role = try_lock_role(database)?;
            depose(database, &witness)
        };
        return database.blocking(step_down).await;
    }
    if follower.record.leads
        && me.record.roster.followers.is_empty()
        && let verdict @ Succession::Unrelated = judge(&me, follower)
        && let Some(error) = dispute(verdict, &follower.contact.url)
    {
        // This node has taken writes on a new disk, while its successor leads the database that it once had.
        let mut state = shared.membership.state();
        state.note = error.to_string();
        state.disputed = Some(PinnedSource::of(&follower.contact.url, follower));
        return Ok(());
    }

    // Equal versions do not prove equal commits, so the leader needs its own chain hash at the follower's version.
    // Only a follower that is off the tail costs a read of the log.
    if chain.is_none() && version == me.position.version {
        chain = Some(me.position.chain);
    }
    if chain.is_none() {
        chain = database
            .blocking(move |database| database.with_reader(|log| log.chain_at(version)))
            .await?;
    }

    // Count in memory and wake the clients first, so that they do not wait for the member file.
    let due_roster =
        count_confirmation(shared, &mut shared.membership.state(), follower, echo, chain, level);
    shared.membership.wake_waiting_clients();
    if due_roster.is_none() {
        return Ok(());
    }

    // The lock was released, so that roster may be outdated. Derive it again under the lock that covers its sync.
    // Counting a view twice is harmless, because confirmed versions and beats only rise.
    let follower = follower.clone();
    let revise = move |database: &Database| {
        let shared = database.shared();
        shared.membership.change(&shared.options, |state| {
            if let Some(roster) = count_confirmation(shared, state, &follower, echo, chain, level) {
                install_roster(shared, state, roster);
            }
            Ok(())
        })
    };
    database.blocking(revise).await
}

/// Registers a follower, listed or not, for `status` and for the log's retention. Refuses one that is too old.
pub(super) fn register(
    shared: &Shared,
    follower: &NodeView,
    support: FollowerSupport,
) -> Result<()> {
    if follower.contact.name.len() + follower.contact.url.len() > MAX_CONTACT_BYTES {
        return Err(Error::invalid(
            codes::NODE_NAME_INVALID,
            "the follower's name or address is too long",
        )
        .hint("shorten node.name"));
    }
    if !support.is_supported() {
        return Err(shared.refuse_older_copy(&format!("the follower {}", follower.contact.name)));
    }
    let report = Report { position: follower.position, ..Report::default() };
    let head = shared.position().version;
    let expiry = shared.options.reader_expiry;
    let mut readers = lock(&shared.readers);
    readers.record(&follower.contact.name, &report, head, shared.now(), expiry);
    readers.set_capabilities(&follower.contact.name, support.capabilities());
    Ok(())
}

/// Counts a confirmation, and returns the roster that is due after it. `chain` is the leader's chain hash at the
/// follower's version.
fn count_confirmation(
    shared: &Shared,
    state: &mut MemberState,
    follower: &NodeView,
    echo: Echo,
    chain: Option<Chain>,
    level: Level,
) -> Option<Roster> {
    // This node may have stepped down or begun another epoch since the caller looked, so check under this lock.
    let me = shared.view(state);
    let durable = shared.durable();
    let current = &me.record.roster;
    let led = state.leadership.epoch_mut()?;
    if !is_confirmation(&me, follower, chain) {
        return None;
    }

    // A beat of another epoch proves nothing about this one.
    let (beat_epoch, echoed) = echo.beat;
    let beat = if beat_epoch == me.position.epoch { echoed } else { 0 };
    led.confirmations.record(current, follower, beat);
    // After a restart, a member assumes a promise only if its stored roster lists it.
    if echo.promises && follower.record.roster.lists(follower.contact.id) {
        led.note_promise(follower.contact.id, beat);
    }

    // A later leader would have sealed one of the followers that a write needs. So this copy was current when the
    // last beat began that enough of them have echoed.
    let now = Instant::now();
    let is_newer_beat = record_contact(led, follower.contact.id, beat, echo.is_able, now);
    led.followers.retain(|id, _| current.lists(*id));
    if is_newer_beat {
        let followers_needed = current.granted.unwrap_or(needed(level, current));
        if let Some(at) = led.unchallenged_at(current, followers_needed) {
            shared.was_fresh(at.elapsed());
        }
    }
    let is_beat_due = led.last_beat().is_none_or(|last| now >= last + BEAT_EVERY);

    // A degraded leader waits again once the followers have the write that timed out, and are near its head.
    if let Some(degraded_at) = led.degraded_at {
        let version = Version(durable.0.saturating_sub(CAUGHT_UP_COMMITS)).max(degraded_at);
        if led.confirmations.satisfy(level, current, Confirmed { version, beat: 0 }) {
            led.degraded_at = None;
            shared.membership.announce(state);
            tracing::info!(database = %shared.options.name, %level, "the followers are back: waiting for them again");
        }
    }

    // In a cluster, a change of members takes another epoch, and the manager's heartbeats replace the periodic beat.
    if current.granted.is_some() {
        return None;
    }
    // Each roster of this epoch has the present level.
    if follower.record.roster.epoch == current.epoch {
        state.file.unaware.retain(|id| *id != follower.contact.id);
    }
    if is_beat_due && shared.membership.relies_on_followers() {
        state.next_beat();
        shared.membership.wake_held_fetches();
    }

    // A promotion reads from the roster whether the leader waited for followers, so a change of that is due too.
    let is_synchronous = needed(level, current) > 0 && !state.leadership.is_degraded();
    let mut revised = roster::after_confirmation(current, follower, durable);
    if revised.is_none() && is_synchronous != current.is_synchronous {
        revised = Some(roster::revised(current, current.followers.clone(), durable));
    }
    revised.map(|roster| Roster { is_synchronous, ..roster })
}

/// Records that a follower has called. Returns whether it proves loyalty as of a later moment than before.
fn record_contact(
    led: &mut LedEpoch,
    id: MemberId,
    beat: u64,
    is_able: Option<bool>,
    now: Instant,
) -> bool {
    // The message may have been on its way for long, so it proves loyalty only as of the beat that it echoes.
    let loyal_at = led.beat_began(beat);
    let contact = led.followers.entry(id).or_default();
    let is_newer_beat = loyal_at > contact.loyal_at;
    contact.loyal_at = contact.loyal_at.max(loyal_at);
    contact.heard = Some(now);
    contact.able_at = if is_able == Some(false) { None } else { Some(now) };
    contact.reports_ability |= is_able.is_some();
    is_newer_beat
}

/// Replaces the roster. Call it inside `Membership::change`, which syncs it before another thread can see it.
fn install_roster(shared: &Shared, state: &mut MemberState, roster: Roster) {
    assert!(state.leadership.leads(), "only a leader revises the roster");
    debug_assert!(
        roster.stamp() > state.file.record.roster.stamp(),
        "a new roster outranks the last"
    );
    let name = |listed: &ListedFollower| {
        format!("{}{}", listed.contact.name, if listed.counts { "" } else { " (joining)" })
    };
    let followers = roster.followers.iter().map(name).collect::<Vec<_>>().join(", ");
    tracing::info!(database = %shared.options.name, followers, synchronous = roster.is_synchronous, "the list of followers changed");
    state.file.record.roster = roster;
}

impl Database {
    /// Takes a follower off the leader's list, by its name or member id. Stop it first, or it joins again. Of several
    /// with one name, the one that was listed first goes. Blocks on storage.
    ///
    /// Removing the last follower that counts needs `accept_loss`: no follower is left to tell it so, and it would
    /// take its own old copy for complete if it were promoted.
    pub fn remove_follower(&self, follower: &str, accept_loss: bool) -> Result<()> {
        let shared = self.shared();
        ensure_not_managed(shared)?;
        shared.membership.change(&shared.options, |state| {
            if !state.leadership.leads() {
                return Err(Error::invalid(
                    codes::NOT_WRITER,
                    "only the leader changes the list of followers",
                )
                .hint("give the leader's admin address"));
            }
            let current = &state.file.record.roster;
            let mut contacts = current.followers.iter().map(|listed| &listed.contact);
            let found = contacts.find(|it| it.name == follower || it.id.to_string() == follower);
            let Some(id) = found.map(|contact| contact.id) else {
                return Err(Error::invalid(
                    codes::FOLLOWER_UNKNOWN,
                    format!("no follower {follower:?} is listed"),
                )
                .hint("`syncline cluster status` shows the list"));
            };
            let another_counts =
                current.followers.iter().any(|other| other.counts && other.contact.id != id);
            if !accept_loss && !another_counts {
                let message = format!(
                    "{follower} is the last follower that confirms writes: if its \
                    directory were promoted later, newer writes would be lost without a warning"
                );
                return Err(Error::diverged(codes::LOSS_POSSIBLE, message)
                    .hint("if that directory is gone for good, repeat with --accept-loss"));
            }
            let revised = roster::without(current, id, shared.durable());
            install_roster(shared, state, revised);
            Ok(())
        })
    }
}
