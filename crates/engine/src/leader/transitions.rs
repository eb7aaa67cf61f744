//! How a node starts to lead or to follow, steps down, and is sealed. Callers hold the database's role lock.
//!
//! ```text
//!                  lead: after a promotion
//!   follower ─────────────────────────────────────► leader
//!    │    ▲  ◄─────────────────────────────────────
//!    └────┘   step_down: sealed, deposed or demoted
//!     seal
//! ```
//!
//! # Invariants
//!
//! - The writer's thread has ended before the follower's thread gets the copy.
//! - A node records that it no longer leads before it follows, so a restart does not make it lead again.
//! - A sealed node states its position only after its writer has ended and its promise is synced.
//! - A member is sealed only after its [promises](crate::state::read_promise) to the old leader have ended.
//! - A leader that has lost commits draws a new member id, so that no promotion takes its copy for complete.

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use syncline_base::change::Version;
use syncline_base::change::member::{
    Contact, MemberId, NodeRecord, NodeView, Promise, Promotion, Roster,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{run_blocking, timer};
use syncline_protocol::order::promotion;
use syncline_protocol::order::succession::{Deposed, deposed_by};
use syncline_store::sqlite::Sync;
use syncline_transport::message::PeerRequest;

use super::own_disk_leader::{OwnDiskLeader, open_roster};
use super::upstream::known_urls;
use crate::database::{Database, WriterRole};
use crate::follow::follower::Follower;
use crate::follow::thread::FollowerThread;
use crate::options::Role;
use crate::replica::Replica;
use crate::replica::files::{make_current, random};
use crate::state::backup_view::Host;
use crate::state::health::State;
use crate::state::membership::MemberState;
use crate::state::registry::Registry;
use crate::state::task::closing;
use crate::state::{Shared, lock};
use crate::write::recounter::Recounter;

/// How long a node may take to say where it stands.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a mirror may take to read its source before it hands over. A candidate waits longer for its seal.
const HANDOVER_ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// The same for an application to finish its requests and to exit.
const APPLICATION_STOP_TIMEOUT: Duration = Duration::from_secs(35);

impl Database {
    /// A leader that hands over vouches for every write. A mirror can do that only if it can read its source.
    pub(crate) async fn catch_up_for_handover(&self) -> Result<()> {
        let _stopped = self.stop_application().await?;
        self.catch_up_for_backup(HANDOVER_ROUND_TIMEOUT).await
    }

    /// Lets an application behind a published port finish its requests, and stops it until the result is dropped.
    pub(crate) async fn stop_application(&self) -> Result<Option<Box<dyn Send>>> {
        let Some(stopped) = self.preset().order.stop_application(self.shared()) else {
            return Ok(None);
        };
        tokio::select! {
            stopped = stopped => Ok(Some(stopped)),
            () = timer(APPLICATION_STOP_TIMEOUT) => {
                Err(Error::retry(codes::ROLE_CHANGING, "the application has not stopped yet").hint("try again"))
            }
        }
    }
}

/// The role lock, for work that another node causes. Waiting for it could deadlock two candidates.
pub(crate) fn try_lock_role(database: &Database) -> Result<MutexGuard<'_, impl Sized>> {
    let Ok(directory) = database.0.directory_lock.try_lock() else {
        return Err(Error::retry(codes::ROLE_CHANGING, "this node is changing its role")
            .hint("try again in a moment"));
    };
    // A database that is closed has given up its directory.
    if directory.is_none() {
        return Err(closing());
    }
    Ok(directory)
}

pub(super) fn ensure_not_managed(shared: &Shared) -> Result<()> {
    if !shared.membership.is_managed() {
        return Ok(());
    }
    Err(Error::invalid(
        codes::CLUSTER_MANAGED,
        "a cluster's manager decides this database's leader and members",
    )
    .hint("use `syncline promote` or `syncline cluster` at a node of that cluster"))
}

/// Runs `work` while clients' requests wait. Calls may nest: a promotion can make its own node step down.
pub(crate) fn while_clients_wait<T>(shared: &Shared, work: impl FnOnce() -> T) -> T {
    let was_changing = shared.membership.changing_role.send_replace(true);
    let result = work();
    shared.membership.changing_role.send_replace(was_changing);
    result
}

/// Asks the nodes at `urls` at the same time, and returns the views of those that answer.
pub(crate) fn ask(
    shared: &Shared,
    urls: &[String],
    request: &PeerRequest,
    within: Duration,
) -> Vec<NodeView> {
    let answers = join_all(urls.iter().map(|url| ask_one(shared, url, request, within)));
    run_blocking(answers).into_iter().flatten().collect()
}

pub(crate) async fn ask_one(
    shared: &Shared,
    url: &str,
    request: &PeerRequest,
    within: Duration,
) -> Option<NodeView> {
    let answer = shared.membership.link.call::<NodeView>(url, request, within).await;
    let mut view =
        answer.inspect_err(|error| tracing::debug!(%error, "a node did not answer")).ok()?;
    // This address is known to work from here.
    url.clone_into(&mut view.contact.url);
    Some(view)
}

/// Begins an epoch, and takes clients' writes in it.
pub(super) fn lead(
    database: &Database,
    replica: Replica,
    promotion: Option<(Promotion, Roster)>,
) -> Result<()> {
    start_writer(database, OwnDiskLeader::new(replica, promotion)?)
}

pub(crate) fn start_writer(database: &Database, leader: OwnDiskLeader) -> Result<()> {
    let shared = database.shared().clone();
    let mut writer = WriterRole::start(Box::new(leader))?;
    shared.set_health(State::Ok, "");
    shared.source.unreachable.store(false, Ordering::Relaxed);
    writer.maintenance.extend(database.preset().order.start_source(&shared, &writer.queue)?);
    let recounter = Recounter { shared, queue: writer.queue.clone(), backing: None };
    writer.maintenance.push(recounter.start()?);
    database.lead(writer);
    Ok(())
}

pub(crate) fn follow(database: &Database, replica: Option<Replica>) -> Result<()> {
    let shared = database.shared();
    shared.set_role(Role::Reader);
    if replica.is_some() {
        shared.set_health(State::Stale, "looking for the leader");
    }
    start_follower(database, replica)
}

/// Lets a writer of the preset `readers` list followers, unless one of them was promoted while it was down.
pub(crate) fn accept_followers(database: &Database) -> Result<()> {
    if database.shared().state() == State::Restored {
        return Ok(());
    }
    check_before_leading(database)?;
    // That check may have deposed this node.
    if database.role() == Role::Writer {
        open_roster(database.shared(), None)?;
    }
    Ok(())
}

/// Deposes a starting leader that was restored or replaced. If it reaches no other node it leads on, and then gets no
/// confirmation from a follower that was sealed.
pub(super) fn check_before_leading(database: &Database) -> Result<()> {
    let shared = database.shared();
    let me = shared.own_view();
    let roster = &me.record.roster;
    // `run` and `backup FILE` compare their copy with the backup instead, and leave no node running to promote.
    let is_node = lock(&shared.backup).host == Host::Node;
    // A backup with an empty roster may be older than the first follower. One of many writers reads back what it lacks.
    let may_have_followers = !roster.followers.is_empty()
        || (shared.membership.has_own_disk()
            && is_node
            && roster.serial > 0
            && !shared.write_rules.has_shared_log());
    // The roster names another id if this directory was copied or restored. Its followers may have more than it has.
    if roster.leader.id != me.contact.id && may_have_followers {
        return step_down_deposed(database, Deposed::LostCommits, None);
    }
    let others = ask(shared, &known_urls(shared, None), &PeerRequest::Hello, HELLO_TIMEOUT);
    for other in &others {
        depose(database, other)?;
    }
    Ok(())
}

/// Asks the other nodes whether this leader was replaced. Changes nothing, and needs no role lock.
pub(crate) fn is_deposed(shared: &Shared) -> bool {
    let others = ask(shared, &known_urls(shared, None), &PeerRequest::Hello, HELLO_TIMEOUT);
    let me = shared.own_view();
    others.iter().any(|other| deposed_by(&me, other).is_some())
}

/// Makes a leader follow, if the view of `witness` shows that it must.
pub(super) fn depose(database: &Database, witness: &NodeView) -> Result<()> {
    // Judge here: the caller may have looked before it had the role lock.
    let me = database.shared().own_view();
    match deposed_by(&me, witness) {
        Some(why) if me.record.leads => step_down_deposed(database, why, Some(witness)),
        _ => Ok(()),
    }
}

/// Steps down without waiting for confirmations, and records where to look for the next leader.
fn step_down_deposed(database: &Database, why: Deposed, witness: Option<&NodeView>) -> Result<()> {
    let shared = database.shared();
    let note = match why {
        Deposed::Superseded => {
            "another node was promoted; this node follows it, and holds the writes that only it had"
        }
        Deposed::LostCommits if shared.write_rules.has_source() => {
            "this node was the mirror, but its data was restored, copied or wiped, so nothing mirrors the application's file. Run `syncline promote` here, and `syncline resolve --keep source` if the file has changed meanwhile"
        }
        Deposed::LostCommits => {
            "this node was the leader, but its data was restored, copied or wiped, so it does not lead. \
             `syncline promote` here or at a follower continues with the newest commits that any \
             follower has"
        }
    };
    tracing::warn!(database = %shared.options.name, "{note}");
    // This comes before anything that can block or fail: from now on, no confirmation counts.
    database.stop_confirming();
    let new_id = MemberId(random()?);
    let own_origin = lock(&shared.lineage).0.first().copied();
    let their_origin = witness.and_then(|witness| witness.lineage.0.first().copied());
    shared.membership.change(&shared.options, |state| {
        // A wiped leader has begun another database. This lets it follow the original without an operator.
        if their_origin.is_some() && their_origin != own_origin {
            state.file.rejoins = their_origin;
        }
        if why == Deposed::LostCommits {
            // It can no longer vouch for what it once had, and what it wrote since must not outrank that.
            state.file.id = new_id;
            state.file.record.vouched = Version::default();
        }
        state.note = note.into();
        // The witness may be gone by the time that this node needs another.
        state.file.other_urls.clear();
        if let Some(witness) = witness {
            for contact in [&witness.contact].into_iter().chain(promotion::contacts(witness)) {
                state.file.other_urls.push(contact.url.clone());
            }
        }
        Ok(())
    })?;
    if let Some(witness) = witness {
        // The witness's roster may still name this node, or no leader at all.
        let leader = &witness.record.roster.leader;
        let names_successor = leader.url != shared.options.advertise && !leader.url.is_empty();
        redirect(shared, if names_successor { leader } else { &witness.contact });
    }
    step_down(database)
}

/// Sends the follower, and clients' writes, to the node that leads next.
fn redirect(shared: &Shared, leader: &Contact) {
    *lock(&shared.source.writer_url) = Some(leader.url.clone());
    shared.membership.state().redirect = Some(leader.url.clone());
}

/// Records that this node no longer leads, and turns its writer into a follower if it has one.
pub(crate) fn step_down(database: &Database) -> Result<()> {
    let shared = database.shared();
    let stepped = while_clients_wait(shared, || turn_into_follower(database));
    // Half a change of role serves no purpose, and a restart completes it.
    stepped.inspect_err(|error| shared.storage_failed(error))
}

fn turn_into_follower(database: &Database) -> Result<()> {
    let shared = database.shared();
    // A sleeping leader has no writer to take the copy from.
    drop(database.awake());

    // New writes wait already. Let the admitted ones finish, then end the writer, which syncs its last commits.
    database.finish_admitted_writes();
    let writer = lock(&database.0.writer).take();
    let leader = match writer {
        Some(writer) => Some(writer.close().ok_or_else(closing)?),
        None => None,
    };
    // After a failed sync, this node must not state its position as durable.
    shared.ensure_not_failed()?;

    // Confirmations count only while this node leads. Wait for them, so that a hand-over fails no client's write.
    run_blocking(database.last_writes_confirmed());
    stop_leading(database)?;

    // A leader that is deposed while it opens has no writer yet. Its caller starts the follower.
    let Some(leader) = leader else { return Ok(()) };
    *lock(&shared.readers) = Registry::default();
    let replica = match leader.into_replica().into_following()? {
        Some(replica) => replica,
        // A writer of the preset `readers` goes on with its backing file as its copy.
        None => Replica::serve_copy(shared, 0)?,
    };
    // A follower's position is a confirmation, so each of its commits is synced.
    replica.store.set_sync(Sync::Full)?;
    tracing::info!(database = %shared.options.name, position = %shared.position(), "stepped down");
    follow(database, Some(replica))
}

/// Syncs the end of this node's leadership, and wakes the clients and followers that wait for it.
pub(crate) fn stop_leading(database: &Database) -> Result<()> {
    let shared = database.shared();
    let options = &shared.options;
    debug_assert!(lock(&database.0.writer).is_none(), "the writer ends before the leadership does");
    // A writer of the preset `readers` has a disk of its own from here on, with the backing file as its copy.
    let was_backed = !shared.membership.has_own_disk();
    if was_backed {
        make_current(options, 0)?;
    }
    shared.membership.change(options, |state| {
        state.file.record.leads = false;
        state.file.own_disk = true;
        // Its configuration still says that it writes, which the next start must not take for a promotion.
        state.file.configured_to_lead |= was_backed;
        Ok(())
    })?;
    shared.set_role(Role::Reader);
    database.stop_confirming();
    shared.membership.wake_held_fetches();
    Ok(())
}

pub(super) fn promotion_overtaken() -> Error {
    Error::retry(codes::PROMOTION_OVERTAKEN, "another promotion is under way or has completed")
        .hint("look at `syncline status`, and repeat if no node leads")
}

/// Promises a candidate to confirm nothing older than its promotion, and then states this node's position.
pub(crate) fn seal(database: &Database, promise: &Promise) -> Result<NodeView> {
    let shared = database.shared();
    // Check before anything changes, so that an outdated candidate stops no leader. A repeated request changes nothing.
    let me = shared.own_view();
    if sealed_record(&me, promise)? == me.record {
        return Ok(me);
    }
    shared.membership.state().read_promise.seal_began();
    wait_until_promises_end(database);
    let sealed = seal_now(database, promise);
    shared.membership.state().read_promise.seal_ended();
    sealed
}

/// The old leader may be reading on the strength of this member's promise.
fn wait_until_promises_end(database: &Database) {
    let time_left = |state: &MemberState| {
        state.read_promise.end().and_then(|end| end.checked_duration_since(Instant::now()))
    };
    loop {
        let Some(left) = time_left(&database.shared().membership.state()) else { return };
        run_blocking(database.wait_for(left, |state| time_left(state).is_none().then_some(true)));
    }
}

fn seal_now(database: &Database, promise: &Promise) -> Result<NodeView> {
    let shared = database.shared();
    if shared.membership.is_managed() {
        // Clients' writes wait until the candidate says where it takes them.
        lock(&shared.source.writer_url).take();
    } else if shared.membership.state().source.as_ref().is_none_or(|(_, route)| route.len() == 1) {
        // A follower in a chain keeps its source.
        redirect(shared, &promise.candidate);
    }
    // A leader's position is final only when its writer has ended.
    if database.role() == Role::Writer {
        step_down(database)?;
    }
    shared.membership.change(&shared.options, |state| {
        // The record may have changed since the check above, so derive the new one under the lock.
        let record = sealed_record(&shared.view(state), promise)?;
        assert_eq!(record.promises.last(), Some(promise), "the last promise binds");
        state.file.record = record;
        Ok(())
    })?;
    tracing::info!(database = %shared.options.name, candidate = promise.candidate.name, term = promise.promotion.term, "stopped confirming the old leader's writes, because of a promotion");
    // End the open fetch from the old leader, so that the follower turns to the candidate.
    shared.membership.interrupt.notify_one();
    database.wake();
    // Read after the promise: whatever this node has confirmed to an earlier leader is at or below this position.
    Ok(shared.own_view())
}

/// The record with `promise`. Fails if this node knows of that term or a later one, or has no disk to keep a promise.
fn sealed_record(me: &NodeView, promise: &Promise) -> Result<NodeRecord> {
    match promotion::seal(me, promise) {
        Some(record) if me.is_durable => Ok(record),
        _ => Err(promotion_overtaken()),
    }
}

pub(crate) fn start_follower(database: &Database, replica: Option<Replica>) -> Result<()> {
    let shared = database.shared();
    let upstream = (database.preset().upstream)(shared);
    let follower = Follower::new(shared.clone(), upstream, replica)?;
    let thread = FollowerThread::start(follower)?;
    *lock(&database.0.follower) = Some(thread);
    Ok(())
}
