//! An idle database of a cluster gives up its threads and closes its file. It keeps its role and its epoch.
//!
//! A sleeping leader answers fetches from memory, and wakes for the next write. A sleeping follower leaves one fetch open
//! in a task, and wakes when that brings news or fails. Reads have connections of their own, and wake neither.
//!
//! # Invariants
//!
//! - The position does not move during a sleep, so a sleeping follower's view remains a true confirmation.
//! - A leader sleeps only when all its commits are synced and its epoch has not ended. So it resumes that epoch.
//! - `asleep` is locked from the check for idleness until it holds the closure that wakes the database. A write that
//!   arrives in between waits for that lock, and then wakes it.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use syncline_base::error::Result;
use syncline_base::net::spawn;
use syncline_protocol::acknowledge::roster;
use syncline_protocol::order::grant;
use syncline_transport::message::{
    Beat, FetchResponse, FollowerSupport, HEARTBEAT, IDLE_FETCH, PeerRequest,
};
use tokio::sync::oneshot;

use crate::database::{Database, DatabaseInner};
use crate::leader::own_disk_leader::OwnDiskLeader;
use crate::leader::transitions::{start_follower, start_writer, try_lock_role};
use crate::options::Role;
use crate::replica::Replica;
use crate::state::{Shared, lock};

/// Does nothing if the database turns out to be in use. Blocks on storage.
pub(crate) fn fall_asleep(database: &Database) -> Result<()> {
    let shared = database.shared();
    let position = database.position();
    // A short write-ahead log makes the next opening quick.
    database.with_replica(|replica| {
        while replica.shared.role() == Role::Reader && replica.trim()? {}
        while replica.refresh_statistics()? {}
        replica.store.checkpoint_rest(true)
    })?;
    let _role = try_lock_role(database)?;
    let mut asleep = lock(&database.0.asleep);
    if database.role() == Role::Writer {
        // In this order: once the queue is unused, the others cannot change.
        let is_idle = lock(&database.0.writer).as_ref().is_some_and(|writer| writer.is_unused())
            && lock(&shared.counters.writing).is_none()
            && shared.position() == position
            && shared.durable() == position.version
            && !shared.membership.state().leadership.has_ended();
        if is_idle {
            lock(&database.0.writer).take();
            shared.membership.state().tail = Default::default();
            *asleep = Some(Box::new(|database| {
                let replica = Replica::resume(database.shared())?;
                start_writer(database, OwnDiskLeader::resume(replica)?)
            }));
        }
    } else if shared.position() == position && database.stop_follower() {
        // A task takes over the follower's fetch, so that the leader still gets its beats echoed.
        let (stop, stopped) = oneshot::channel();
        spawn(watch_leader(Arc::downgrade(&database.0), shared.clone(), stopped));
        *asleep = Some(Box::new(move |database| {
            drop(stop);
            let replica = Replica::resume(database.shared())?;
            start_follower(database, Some(replica))
        }));
    }
    Ok(())
}

/// Wakes a sleeping follower when it has work. It ends at once if the database was woken for another reason.
async fn watch_leader(
    database: Weak<DatabaseInner>,
    shared: Arc<Shared>,
    stopped: oneshot::Receiver<()>,
) {
    tokio::select! {
        biased;
        _ = stopped => return,
        () = shared.membership.alarm.notified() => {}
        () = confirm_until_news(&shared) => {}
    }
    shared.membership.state().cluster.fetching_since = None;
    tokio::task::spawn_blocking(move || {
        if let Some(inner) = database.upgrade() {
            drop(Database(inner).awake());
        }
    });
}

/// Fetches from the leader, and returns when a fetch fails or brings something that needs the follower's thread.
async fn confirm_until_news(shared: &Shared) {
    let (mut beat, mut promises) = (Beat::default(), None);
    loop {
        // Read both anew each time: this node may have been sealed for another candidate.
        let me;
        let leader;
        {
            let mut state = shared.membership.state();
            state.cluster.fetching_since = Some(Instant::now());
            me = shared.view(&state);
            let promise = state.file.record.promises.last();
            let Some(source) = grant::source(state.cluster.complete.as_ref(), promise) else {
                return;
            };
            leader = source.clone();
        }
        let sent = Instant::now();
        let request = PeerRequest::Fetch {
            view: me.clone(),
            beat,
            wait: true,
            is_able: Some(shared.is_able()),
            support: FollowerSupport::OWN,
            promises,
        };
        let timeout = IDLE_FETCH + 10 * HEARTBEAT;
        let fetched =
            shared.membership.link.call::<FetchResponse>(&leader.url, &request, timeout).await;
        let Ok(response) = fetched else { return };
        shared.hear_of_leader(&response.view);

        // Another leader, new commits and a new roster all need storage. A new beat does not.
        let followed_backups = shared.membership.state().followed_backups.clone();
        if response.route != [leader.id]
            || response.followed_backups.as_ref().is_some_and(|it| *it != followed_backups)
            || response.view.position != me.position
            || roster::is_due(&me, &response.view.record.roster)
        {
            return;
        }
        // The answer has aged on its way, but not while the leader held the request.
        let in_transit = sent.elapsed().saturating_sub(response.held.unwrap_or(Duration::MAX));
        shared.was_fresh(response.stale.saturating_add(in_transit));
        shared.hear_acknowledged(response.acknowledged);
        beat = response.beat;
        promises = Some(shared.promise(&response));
    }
}
