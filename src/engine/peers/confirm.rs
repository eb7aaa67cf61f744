//! What a leader does with a follower's view: counts it, keeps the roster, and notices that it was deposed.

use std::time::Instant;

use super::transitions::{depose, ensure_by_hand, try_lock_role};
use crate::acknowledge::confirmations::{Confirmed, is_confirmation, needed};
use crate::acknowledge::{Level, roster};
use crate::change::member::{ListedFollower, NodeView, Roster};
use crate::change::{Chain, Version};
use crate::engine::database::Database;
use crate::engine::state::membership::MemberState;
use crate::engine::state::{Shared, lock};
use crate::error::{Error, Result};
use crate::order::succession::deposed_by;
use crate::ship::Report;
use crate::ship::message::Beat;
use crate::store::Source;

/// A degraded leader waits for followers again when they are no further behind than this.
const CAUGHT_UP: u64 = 1_000;

const LONGEST_CONTACT: usize = 1_000;

pub(super) async fn hear(database: &Database, follower: &NodeView, beat: Beat) -> Result<()> {
    let (shared, version, level) = (
        database.shared(),
        follower.position.version,
        database.shared().membership.level(database.options()),
    );
    let (me, mut chain) = {
        let state = shared.membership.state();
        if state.confirmations.is_none() {
            return Ok(());
        }
        (shared.view(&state), state.tail.chain_at(version))
    };
    if !shared.membership.is_managed() && deposed_by(&me, follower).is_some() {
        let witness = follower.clone();
        return database
            .blocking(move |database| {
                try_lock_role(database).and_then(|_role| depose(database, &witness))
            })
            .await;
    }
    chain = chain.or((version == me.position.version).then_some(me.position.chain));
    if chain.is_none() {
        chain = database
            .blocking(move |database| database.with_reader(|log| log.chain_at(version)))
            .await?;
    }
    let revision = count(shared, &mut shared.membership.state(), (follower, beat, chain), level);
    shared.membership.confirmed.send_replace(());
    if revision.is_some() {
        let follower = follower.clone();
        let revise = move |database: &Database| {
            let shared = database.shared();
            shared.membership.change(&shared.options, |state| {
                let revision = count(shared, state, (&follower, beat, chain), level);
                revision.into_iter().for_each(|roster| install(shared, state, roster));
                Ok(())
            })
        };
        database.blocking(revise).await?;
    }
    Ok(())
}

/// Registers a follower, listed or not, for `status` and for the log's retention.
pub(super) fn register(shared: &Shared, follower: &NodeView) -> Result<()> {
    if follower.contact.name.len() + follower.contact.url.len() > LONGEST_CONTACT {
        return Err(Error::invalid(
            "NODE_NAME_INVALID",
            "the follower's name or address is too long",
        )
        .hint("shorten node.name"));
    }
    let report = Report { position: follower.position, ..Report::default() };
    let (head, expiry) = (shared.position().version, shared.options.reader_expiry);
    lock(&shared.readers).record(&follower.contact.name, &report, head, shared.now(), expiry);
    Ok(())
}

/// Counts a confirmation, and returns the roster that is due after it.
fn count(
    shared: &Shared,
    state: &mut MemberState,
    (follower, beat, chain): (&NodeView, Beat, Option<Chain>),
    level: Level,
) -> Option<Roster> {
    let (me, durable) = (shared.view(state), shared.durable());
    let current = &me.record.roster;
    let confirmations =
        state.confirmations.as_mut().filter(|_| is_confirmation(&me, follower, chain))?;
    confirmations.record(current, follower, if beat.0 == me.position.epoch { beat.1 } else { 0 });
    let recent = Confirmed {
        version: Version(durable.0.saturating_sub(CAUGHT_UP)).max(state.degraded_at),
        beat: 0,
    };
    if state.degraded && confirmations.satisfy(level, current, recent) {
        state.degraded = false;
        tracing::info!(database = %shared.options.name, %level, "the followers are back: waiting for them again");
    }
    state.heard.insert(follower.contact.id, Instant::now());
    state.heard.retain(|id, _| current.lists(*id));
    if current.granted.is_some() {
        return None;
    }
    let is_synchronous = needed(level, current) > 0 && !state.degraded;
    let revised = roster::after_confirmation(current, follower, durable);
    let changed = || {
        (is_synchronous != current.is_synchronous)
            .then(|| roster::revised(current, current.followers.clone(), durable))
    };
    revised.or_else(changed).map(|roster| Roster { is_synchronous, ..roster })
}

fn install(shared: &Shared, state: &mut MemberState, roster: Roster) {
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
        ensure_by_hand(shared)?;
        shared.membership.change(&shared.options, |state| {
            if state.confirmations.is_none() {
                return Err(Error::invalid("NOT_WRITER", "only the leader changes the list of followers").hint("give the leader's admin address"));
            }
            let current = &state.file.record.roster;
            let mut contacts = current.followers.iter().map(|listed| &listed.contact);
            let found = contacts.find(|it| it.name == follower || it.id.to_string() == follower);
            let Some(id) = found.map(|contact| contact.id) else {
                return Err(Error::invalid("FOLLOWER_UNKNOWN", format!("no follower {follower:?} is listed")).hint("`syncline cluster status` shows the list"));
            };
            if !accept_loss && !current.followers.iter().any(|other| other.counts && other.contact.id != id) {
                let message = format!("{follower} is the last follower that counts: if its directory were promoted later, newer writes would be lost without a warning");
                return Err(Error::diverged("LOSS_POSSIBLE", message).hint("if that directory is gone for good, repeat with --accept-loss"));
            }
            install(shared, state, roster::without(current, id, shared.durable()));
            Ok(())
        })
    }
}
