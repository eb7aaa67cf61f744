//! An idle database of a cluster gives up its threads and closes its file. It keeps its role and its epoch.
//!
//! A sleeping leader answers fetches from memory, and wakes for the next write. A sleeping follower leaves one fetch open
//! in a task, and wakes when that brings news or fails. Reads have connections of their own, and wake neither.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::leader::OwnDiskLeader;
use super::transitions::{start_follower, start_writer, try_lock_role};
use crate::acknowledge::roster;
use crate::dial::spawn;
use crate::engine::database::{Database, DatabaseInner};
use crate::engine::options::Role;
use crate::engine::replica::Replica;
use crate::engine::state::{Shared, lock};
use crate::error::Result;
use crate::order::grant;
use crate::ship::message::{Beat, HEARTBEAT, IDLE_FETCH, PeerRequest, Stand};

/// Does nothing if the database turns out to be in use. Blocks on storage.
pub(crate) fn fall_asleep(database: &Database) -> Result<()> {
    let (shared, position) = (database.shared(), database.position());
    // A short write-ahead log makes the next opening quick.
    database.with_replica(|replica| {
        while replica.shared.role() == Role::Reader && replica.trim()? {}
        replica.store.checkpoint_rest(true)
    })?;
    let (_role, mut asleep) = (try_lock_role(database)?, lock(&database.0.asleep));
    if database.role() == Role::Writer {
        // In this order: once the queue is unused, the others cannot change.
        let is_idle = lock(&database.0.writer).as_ref().is_some_and(|writer| writer.is_unused())
            && lock(&shared.counters.writing_since).is_none()
            && (shared.position(), shared.durable()) == (position, position.version)
            && !shared.membership.state().leadership.has_ended();
        if is_idle {
            lock(&database.0.writer).take();
            shared.membership.state().tail = Default::default();
            *asleep = Some(Box::new(|database| {
                start_writer(database, OwnDiskLeader::resume(Replica::resume(database.shared())?)?)
            }));
        }
    } else if shared.position() == position && database.stop_follower() {
        let (stop, stopped) = oneshot::channel();
        spawn(watch_leader(Arc::downgrade(&database.0), shared.clone(), stopped));
        *asleep = Some(Box::new(move |database| {
            drop(stop);
            start_follower(database, Some(Replica::resume(database.shared())?))
        }));
    }
    Ok(())
}

async fn watch_leader(
    database: Weak<DatabaseInner>,
    shared: Arc<Shared>,
    stopped: oneshot::Receiver<()>,
) {
    tokio::select! {
        biased;
        _ = stopped => return,
        () = shared.membership.alarm.notified() => {}
        _ = confirm_until_news(&shared) => {}
    }
    shared.membership.state().cluster.fetching_since = None;
    tokio::task::spawn_blocking(move || {
        database.upgrade().map(|inner| drop(Database(inner).awake()))
    });
}

async fn confirm_until_news(shared: &Shared) -> Option<()> {
    let mut beat = Beat::default();
    loop {
        let (me, leader) = {
            let mut state = shared.membership.state();
            state.cluster.fetching_since = Some(Instant::now());
            (
                shared.view(&state),
                grant::source(state.cluster.complete.as_ref(), state.file.record.promises.last())?
                    .clone(),
            )
        };
        let sent = Instant::now();
        let request = PeerRequest::Fetch {
            view: me.clone(),
            beat,
            wait: true,
            is_able: Some(shared.is_able()),
        };
        let stand: Stand = shared
            .membership
            .link
            .call(&leader.url, &request, IDLE_FETCH + 10 * HEARTBEAT)
            .await
            .ok()?;
        if stand.route != [leader.id]
            || stand.view.position != me.position
            || roster::is_due(&me, &stand.view.record.roster)
        {
            return Some(());
        }
        let in_transit = sent.elapsed().saturating_sub(stand.held.unwrap_or(Duration::MAX));
        shared.was_fresh(stand.stale.saturating_add(in_transit));
        beat = stand.beat;
    }
}
