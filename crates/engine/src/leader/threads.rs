//! Background work that dials other nodes. None of it is joined at close, for a call may wait for its timeout.
//!
//! | worker | runs at | does |
//! | --- | --- | --- |
//! | [`PeerProber`] | a leader by hand | asks the other nodes whether it was replaced |
//! | [`PeerProber`] | its followers | confirms straight to the leader, where a fetch does not do that in time |
//! | [`Pusher`] | a node with `push_to` | carries the requests of a follower that cannot dial it |
//!
//! Safety does not depend on the probing: a replaced leader that never learns of it gets no confirmations from sealed
//! followers. Probing makes it follow, so that its clients are served again.

use std::time::{Duration, Instant};

use bytes::Bytes;
use syncline_base::change::member::{NodeView, Roster};
use syncline_base::error::Result;
use syncline_base::net::{run_blocking, wait};
use syncline_protocol::order::succession::{Deposed, Succession, deposed_by, judge};
use syncline_transport::message::{Beat, Carrier, FollowerSupport, HEARTBEAT, PeerRequest};

use super::introductions;
use super::promote::renew_leadership;
use super::transitions::{HELLO_TIMEOUT, ask, depose, try_lock_role};
use super::upstream::{dispute, known_urls};
use crate::database::Database;
use crate::options::{Role, Ship};
use crate::state::membership::PinnedSource;
use crate::state::{Shared, lock};

const SAVE_EVERY: Duration = Duration::from_secs(1);

/// How often a follower in a chain asks the leader for its beat.
const BEAT_EVERY: Duration = Duration::from_millis(100);

/// A follower that has not fetched for this long is receiving or applying something large.
const BUSY_AFTER: Duration = Duration::from_millis(750);

const PUSH_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn start_threads(database: &Database) -> Result<()> {
    let membership = &database.shared().membership;
    let has_peers = membership.has_own_disk() || membership.state().leadership.leads();
    // In a cluster, the manager's heartbeats do this for all databases at once.
    if has_peers && !membership.is_managed() {
        let mut prober =
            PeerProber { saved: Instant::now(), confirmed: None, beat: Beat::default() };
        database.repeat("syncline-liaison", move |database| prober.turn(database))?;
    }
    for url in database.options().replication.push_to.clone() {
        let mut pusher = Pusher { url, response: None, is_failing: false };
        database.repeat("syncline-push", move |database| pusher.turn(database))?;
    }
    introductions::start(database)
}

/// Serves one follower over connections that this node opens.
struct Pusher {
    url: String,
    /// The answer to the follower's last request, with that request's id.
    response: Option<(u64, Result<Bytes, String>)>,
    /// Only the first failure in a row is logged.
    is_failing: bool,
}

impl Pusher {
    fn turn(&mut self, database: &Database) -> Duration {
        let Err(error) = run_blocking(self.push(database)) else {
            self.is_failing = false;
            return Duration::ZERO;
        };
        if !self.is_failing {
            tracing::warn!(database = %database.options().name, %error, "cannot push; trying again");
        }
        self.is_failing = true;
        HEARTBEAT
    }

    /// Delivers the last response, and answers the follower's next request. If the delivery fails, the response is
    /// dropped: the follower asks again.
    async fn push(&mut self, database: &Database) -> Result<()> {
        let link = &database.shared().membership.link;
        let delivery = PeerRequest::Push(self.response.take());
        let next: Option<(u64, Bytes)> = link.call(&self.url, &delivery, PUSH_TIMEOUT).await?;
        if let Some((id, request)) = next {
            let answer = database.answer_peer(&request, Carrier::Link).await;
            self.response = Some((id, answer.map_err(|error| error.to_string())));
        }
        Ok(())
    }
}

/// Keeps in touch with the nodes that this one exchanges no commits with.
struct PeerProber {
    saved: Instant,
    /// What the leader was told last.
    confirmed: Option<NodeView>,
    beat: Beat,
}

impl PeerProber {
    fn turn(&mut self, database: &Database) -> Duration {
        let state = database.shared().membership.state();
        let is_member = state.file.anchor.is_some();
        let leads = state.leadership.leads();
        let hops = state.source.as_ref().map_or(0, |(_, route)| route.len());
        let is_busy = state.fetched.is_some_and(|sent| sent.elapsed() > BUSY_AFTER);
        drop(state);
        // A rise of `vouched` is not synced when it happens. Saving it now and then lets a start notice a restore.
        if is_member && self.saved.elapsed() >= SAVE_EVERY {
            self.saved = Instant::now();
            database.save_membership();
        }
        let is_pulling = matches!(database.options().replication.ship, Ship::Pull(_));
        if leads && is_member {
            look_for_successor(database);
        } else if hops > 1 || (hops == 1 && is_pulling) {
            // In a chain, fetches do not reach the leader. After a pull, the next fetch comes only with the next pull.
            return self.confirm(database, is_pulling);
        } else if hops == 1 && is_busy {
            report_progress(database);
        } else if hops == 1 {
            return_to_leader(database.shared());
        }
        HEARTBEAT
    }

    /// Confirms straight to the leader, then waits a moment for more to confirm. Returns the next pause.
    ///
    /// With `only_news`, a view that the leader has already is not sent again.
    fn confirm(&mut self, database: &Database, only_news: bool) -> Duration {
        let shared = database.shared();
        // Subscribe before the view is read, so that a commit in between ends the wait below.
        let mut positions = database.watch();
        let Some(url) = lock(&shared.source.writer_url).clone() else { return HEARTBEAT };
        let view = shared.own_view();
        if !only_news || self.confirmed.as_ref() != Some(&view) {
            // Progress also depends on the nodes in between, so this follower promises none.
            let is_able = if shared.is_able() { None } else { Some(false) };
            let request = PeerRequest::Confirm {
                view: view.clone(),
                beat: self.beat,
                is_able,
                support: FollowerSupport::OWN,
            };
            let answer =
                run_blocking(shared.membership.link.call::<Beat>(&url, &request, HELLO_TIMEOUT));
            let Ok(beat) = answer else { return HEARTBEAT };
            self.confirmed = Some(view);
            // A linearizable read may be waiting for the echo of a new beat.
            if beat != self.beat {
                self.beat = beat;
                return Duration::ZERO;
            }
        }
        wait(BEAT_EVERY, positions.changed());
        Duration::ZERO
    }
}

/// Redirects a listed follower to the leader if its route begins at another node, such as a queue's destination.
///
/// Such a source delivers every commit, so the follower would never leave it. But the leader gets no confirmations that
/// way, and its writes may be waiting for them. While the leader is unreachable, the follower keeps its source.
///
/// A former leader on a new disk is in no list yet, and may have learned of its successor from a destination.
fn return_to_leader(shared: &Shared) {
    let replication = &shared.options.replication;
    let has_published = shared.options.role == Role::Writer
        && replication.queue.is_some()
        && replication.ship != Ship::Queue;
    let state = shared.membership.state();
    let Some(&root) = state.source.as_ref().and_then(|(_, route)| route.first()) else { return };
    let id = state.file.id;
    let roster = &state.file.record.roster;
    let is_expected = |roster: &Roster| has_published || roster.lists(id);
    if root == roster.leader.id || !is_expected(roster) {
        return;
    }
    drop(state);
    for other in ask(shared, &known_urls(shared, None), &PeerRequest::Hello, HELLO_TIMEOUT) {
        let is_waiting = other.record.leads && is_expected(&other.record.roster);
        let may_follow = judge(&shared.own_view(), &other) == Succession::Follow;
        if is_waiting && may_follow && other.contact.id != root {
            shared.membership.state().redirect.get_or_insert(other.contact.url);
            return;
        }
    }
}

/// Keeps the leader's clients waiting while this follower is busy.
fn report_progress(database: &Database) {
    let shared = database.shared();
    let Some(url) = lock(&shared.source.writer_url).clone() else { return };
    let request = PeerRequest::Confirm {
        view: shared.own_view(),
        beat: Beat::default(),
        is_able: Some(shared.is_able()),
        support: FollowerSupport::OWN,
    };
    let _ = run_blocking(shared.membership.link.call::<Beat>(&url, &request, HELLO_TIMEOUT));
}

/// Shows the operator that `other` leads a separate promotion, and clears the note when that has ended.
fn record_split(shared: &Shared, me: &NodeView, other: &NodeView) {
    let url = &other.contact.url;
    let mut state = shared.membership.state();
    if other.record.leads
        && let verdict @ Succession::Split = judge(me, other)
        && let Some(error) = dispute(verdict, url)
    {
        state.note = error.to_string();
        state.disputed = Some(PinnedSource::of(url, other));
    } else if state.disputed.as_ref().is_some_and(|disputed| disputed.url == *url) {
        state.disputed = None;
        state.note.clear();
    }
}

/// A promoted follower no longer calls its old leader, so the leader asks.
fn look_for_successor(database: &Database) {
    let shared = database.shared();
    let mut has_sealed_follower = false;
    for other in ask(shared, &known_urls(shared, None), &PeerRequest::Hello, HELLO_TIMEOUT) {
        // Read this node's view after the other's, or commits made in between would look lost.
        let me = shared.own_view();
        let url = &other.contact.url;
        if deposed_by(&me, &other).is_some() {
            // If the lock is busy, the next turn tries again.
            if let Ok(_role) = try_lock_role(database) {
                let _ = depose(database, &other);
            }
            return;
        }
        let is_unrelated =
            judge(&me, &other) == Succession::Unrelated && !shared.write_rules.has_shared_log();
        let is_replaced = shared.options.replication.queue.is_some()
            && deposed_by(&other, &me) == Some(Deposed::Superseded);
        if other.record.leads && (is_unrelated || is_replaced) {
            // A former leader on a new disk knows of no other node, and that of a relay may have no address that it
            // trusts. This view makes it follow, or ask an operator.
            let request = PeerRequest::Confirm {
                view: me,
                beat: Beat::default(),
                is_able: None,
                support: FollowerSupport::OWN,
            };
            let _ = run_blocking(shared.membership.link.call::<Beat>(url, &request, HELLO_TIMEOUT));
            continue;
        }
        // A follower that has promised a later term confirms nothing here, even if that promotion has failed.
        has_sealed_follower |= me.record.roster.lists(other.contact.id)
            && other.promised().is_some_and(|promised| promised.term > me.term());
        record_split(shared, &me, &other);
    }
    // A writer of the preset `readers` would give up its backing database, which only an operator decides.
    if has_sealed_follower && shared.membership.has_own_disk() {
        // If the lock is busy or the promotion is refused, the next turn tries again.
        let Ok(_role) = try_lock_role(database) else { return };
        let _ = renew_leadership(database);
    }
}
