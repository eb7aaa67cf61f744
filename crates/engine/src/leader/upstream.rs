//! Chooses the node that a follower follows, and fetches from it.
//!
//! A follower stays with a source for as long as that has a route to the leader. Otherwise it tries the configured
//! nodes in their order, and then every node that it knows of. A node without a route still gives what it has.
//! A member of a cluster follows only the node that the manager or its own promise names.
//!
//! # Invariants
//!
//! - Each answer is judged by `order::succession` before a commit of it is applied, and against a view of this node
//!   that was read after the answer arrived. Only a source that a promotion or an operator has pinned is exempt.
//! - `vouched` is lowered on disk before commits are undone, and rises only after they are applied.
//! - A roster is stored only when this copy has the commits that precede it.
//! - A copy that turns to another database draws a new member id.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use syncline_base::change::member::{Contact, MemberId, NodeRecord, NodeView, rank};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::acknowledge::roster;
use syncline_protocol::order::grant::{self, Grant};
use syncline_protocol::order::promotion::{concede, contacts};
use syncline_protocol::order::succession::{Succession, judge_rejoining};
use syncline_store::Source;
use syncline_transport::message::{FetchResponse, FollowerSupport, PeerRequest};
use syncline_transport::tunnel::PUSHING_SOURCE;

use super::first_copy;
use super::remote_source::{RemoteSource, call};
use crate::database::Database;
use crate::follow::follower::Upstream;
use crate::options::Ship;
use crate::replica::files::random;
use crate::state::membership::PinnedSource;
use crate::state::{Shared, lock};

pub(crate) struct PeerUpstream {
    pub shared: Arc<Shared>,
    pub source: Option<RemoteSource>,
}

/// The addresses of the other nodes that this one knows of, each once: `first`, the configured ones, the rest.
pub(super) fn known_urls(shared: &Shared, first: impl IntoIterator<Item = String>) -> Vec<String> {
    let me = shared.own_view();
    let leader = lock(&shared.source.writer_url).clone();
    let learned = leader.into_iter().chain(contacts(&me).map(|contact| contact.url.clone()));
    let mut other_urls = shared.membership.state().file.other_urls.clone();
    let queue = lock(&shared.queue);
    let destinations = queue.destinations.values().map(|report| &report.url);
    let from_queue = queue.named_leader.iter().chain(destinations);
    // A queue's messages are not signed, and a request carries this node's token.
    other_urls.extend(from_queue.filter(|url| !url.is_empty() && shared.may_dial(url)).cloned());
    drop(queue);
    let configured = shared.options.replication.follow.clone();
    let mut urls = Vec::new();
    for url in first.into_iter().chain(configured).chain(learned).chain(other_urls) {
        if url != me.contact.url && !urls.contains(&url) {
            urls.push(url);
        }
    }
    urls
}

impl PeerUpstream {
    /// Sends one fetch, which also confirms this node's position. Returns this node's view after the answer, too.
    fn fetch(&self, url: &str, wait: bool) -> Result<(NodeView, RemoteSource)> {
        // A beat is echoed only to the node that sent it.
        let last = self.source.as_ref().filter(|last| last.url == url);
        let beat = last.map(|last| last.response.beat).unwrap_or_default();
        let promises = last.map(|last| self.shared.promise(&last.response));
        let mut me = self.shared.own_view();
        // A destination of a queue must not join the followers that writes and promotions wait for.
        me.is_durable &= self.shared.options.replication.ship != Ship::Queue;
        let sent = Instant::now();
        self.shared.membership.state().fetched = Some(sent);
        let request = PeerRequest::Fetch {
            view: me.clone(),
            beat,
            wait,
            is_able: Some(self.shared.is_able()),
            support: FollowerSupport::OWN,
            promises,
        };
        let response: FetchResponse = call(&self.shared, url, &request)?;
        response.ensure_supported(url)?;
        self.shared.hear_of_leader(&response.view);
        let source = RemoteSource::new(&self.shared, url, response, me.position.version, sent);
        // Read again, for this node may have been sealed meanwhile.
        Ok((self.shared.own_view(), source))
    }

    /// Fetches from `url`, if its history may be followed and it has a route to the leader or something new.
    fn try_source(&self, url: &str, wait: bool) -> Result<RemoteSource> {
        let (mut me, source) = self.fetch(url, wait)?;
        let FetchResponse { view, route, .. } = &source.response;
        // A rival may have won the term that this node has promised. Without conceding, it would stay sealed for ever.
        if !self.shared.membership.is_managed() && concede(&me, view).is_some() {
            self.shared.membership.change(&self.shared.options, |state| {
                if let Some(record) = concede(&self.shared.view(state), view) {
                    state.file.record = record;
                }
                Ok(())
            })?;
            me = self.shared.own_view();
        }
        let mut state = self.shared.membership.state();
        let verdict = judge_rejoining(&me, view, state.file.rejoins);
        if let Some(error) = dispute(verdict, url) {
            // Either history may have acknowledged writes, so only `resolve` chooses.
            if state.disputed.replace(PinnedSource::of(url, view)).is_none() {
                tracing::warn!(database = %self.shared.options.name, "{}; an operator must decide", error.message());
            }
            if self.shared.membership.is_managed() {
                return Err(error.hint(
                    "`syncline resolve --keep peer` here follows the cluster, and \
                    keeps the writes that only this copy has as held entries",
                ));
            }
            return Err(error);
        }
        // A route through this node is a loop of followers.
        let has_route = !route.is_empty() && !route.contains(&me.contact.id);
        let was_leader = self
            .source
            .as_ref()
            .is_some_and(|last| last.url == url && last.response.view.record.leads);
        // A leader that has stepped down may know its successor.
        if was_leader && !view.record.leads {
            state.redirect = source.response.leader.as_ref().map(|leader| leader.url.clone());
        }
        if verdict != Succession::Follow || (!has_route && view.position == me.position) {
            return Err(no_leader(match verdict {
                Succession::Sealed => {
                    "this node has stopped following the old leader because of a promotion that has not completed".into()
                }
                _ => format!("{url} has nothing newer than this copy"),
            }));
        }
        // This comes first, because reads take a source that has told nothing for one of the previous release.
        drop(state);
        self.shared.hear_acknowledged(source.response.acknowledged);
        let mut state = self.shared.membership.state();
        state.source = has_route.then(|| (url.to_owned(), route.clone()));
        // A member's fetch stays open for long, so it goes by the beats.
        state.is_leader_read_only =
            source.response.is_read_only == Some(true) && !self.shared.membership.is_managed();
        if has_route {
            state.disputed = None;
            state.note = String::new();
        }
        Ok(source)
    }

    /// In a cluster: fetches from the leader of the last complete epoch, or from a later candidate.
    fn fetch_from_assigned(&self, may_wait: bool) -> Result<RemoteSource> {
        let membership = &self.shared.membership;
        let assigned = {
            let mut state = membership.state();
            state.cluster.fetching_since = Some(Instant::now());
            let source =
                grant::source(state.cluster.complete.as_ref(), state.file.record.promises.last());
            source.filter(|source| source.name != self.shared.options.node).cloned()
        };
        let fetched = self.try_assigned(assigned, may_wait);
        let mut state = membership.state();
        state.cluster.fetching_since = None;
        match fetched {
            Err(error) if !matches!(error.code(), codes::CLOSING | codes::HISTORY_DISPUTED) => {
                // Clients' writes wait for the next leader, instead of going to one that does not answer.
                state.source = None;
                *lock(&self.shared.source.writer_url) = None;
                Err(error.hint("`syncline cluster status` says what the cluster waits for"))
            }
            fetched => fetched,
        }
    }

    fn try_assigned(&self, assigned: Option<Contact>, may_wait: bool) -> Result<RemoteSource> {
        let Some(assigned) = assigned else {
            return Err(no_leader("the cluster has yet to choose one".into()));
        };
        let source = self.try_source(&assigned.url, may_wait)?;
        // The epoch was granted to a data directory, not to an address.
        if source.response.view.contact.id != assigned.id {
            return Err(no_leader(format!("{} has a new data directory", assigned.name)));
        }
        Ok(source)
    }

    /// Fetches from the source that a promotion or an operator has chosen, without judging its history.
    fn fetch_from_pinned(&self, pinned: PinnedSource) -> Result<RemoteSource> {
        let PinnedSource { url, id, position } = pinned;
        let (_, source) = self.fetch(&url, false)?;
        // It was chosen for what it had then, and may have been wiped or restored since.
        let view = &source.response.view;
        if view.contact.id != id || rank(view.position) < rank(position) {
            return Err(no_leader(format!("{url} has lost commits")));
        }
        Ok(source)
    }

    fn connect_to_chosen(&mut self, may_wait: bool) -> Result<&mut dyn Source> {
        let source = self.choose(may_wait)?;
        let shared = &self.shared;
        let me = shared.own_view();
        let has_past = !me.lineage.0.is_empty() || me.record.roster.serial > 0;
        if has_past && me.lineage.0.first() != source.response.view.lineage.0.first() {
            // The record is about a database that this copy is giving up.
            become_new_member(shared, &source.url)?;
        }
        // Lowered before commits are undone, or the next start would take this copy for a restored one.
        let fork = me.fork_with(&source.response.view);
        if fork < me.record.vouched {
            shared.membership.change(&shared.options, |state| {
                state.file.record.vouched = fork;
                Ok(())
            })?;
        }
        Ok(self.source.insert(source))
    }

    /// Fetches from the first source that may be followed.
    fn choose(&self, may_wait: bool) -> Result<RemoteSource> {
        let membership = &self.shared.membership;
        let mut state = membership.state();
        let redirect = state.redirect.take().filter(|url| *url != self.shared.options.advertise);
        let forced = state.forced.clone();
        let current = redirect.or_else(|| state.source.as_ref().map(|(url, _)| url.clone()));
        drop(state);

        if let Some(pinned) = forced {
            return self.fetch_from_pinned(pinned);
        }
        if membership.is_managed() {
            return self.fetch_from_assigned(may_wait);
        }
        self.search(current)
    }

    /// Outside a cluster: tries `current`, and then each other node that this one knows of.
    fn search(&self, current: Option<String>) -> Result<RemoteSource> {
        let membership = &self.shared.membership;
        let ship = self.shared.options.replication.ship;
        let pushing = (ship == Ship::Push).then(|| PUSHING_SOURCE.to_owned());
        // The others are listed only once the current source has failed, which keeps that work off the usual path.
        let others = std::iter::once_with(|| known_urls(&self.shared, pushing)).flatten();
        let others = others.filter(|url| Some(url) != current.as_ref());

        let mut failure: Option<Error> = None;
        for url in current.clone().into_iter().chain(others) {
            // Only the current source may hold the fetch: a search must move on, and a pull has its own pace.
            let wait = Some(&url) == current.as_ref() && !matches!(ship, Ship::Pull(_));
            let error = match self.try_source(&url, wait) {
                Ok(source) => return Ok(source),
                Err(error) => error,
            };
            let mut state = membership.state();
            if error.code() == codes::CLOSING {
                // An interrupted attempt is repeated.
                if state.redirect.is_none() {
                    state.redirect.clone_from(&current);
                }
                return Err(error);
            }
            state.source = None;
            // The next leader has become known meanwhile. Interrupt the search, so that the next one begins there.
            if state.redirect.is_some() {
                membership.interrupt.notify_one();
            }
            // Report the first failure, unless a later one needs an operator.
            if failure.is_none() || error.code() == codes::HISTORY_DISPUTED {
                failure = Some(error);
            }
        }
        Err(failure.unwrap_or_else(|| no_leader("it knows of no other node".into())))
    }
}

impl Database {
    /// Takes note of an epoch that the manager has marked complete, and turns the follower to its leader.
    pub(crate) fn learn_complete(&self, granted: &Grant) {
        let membership = &self.shared().membership;
        let term = granted.promotion.term;
        let mut state = membership.state();
        // This news may come twice or late. The known term never falls.
        if state.cluster.complete.as_ref().is_some_and(|known| known.promotion.term >= term) {
            return;
        }
        state.cluster.complete = Some(granted.clone());
        state.cluster.misses_leader = false;
        state.hear_lossless(granted.lossless());
        // A new beat ends the followers' open fetches, so that they hear of it, too.
        if granted.leader.id == state.file.id && state.leadership.leads() {
            state.next_beat();
            membership.wake_held_fetches();
        }
        let promise = state.file.record.promises.last();
        let is_sealed_for_it = promise.is_some_and(|promise| promise.promotion.term >= term);
        drop(state);

        // A sealed follower has turned to its candidate already, and may be loading a copy from it.
        if !is_sealed_for_it {
            membership.interrupt.notify_one();
        }
        // Writes that were waiting when this node stepped down may be acknowledged by that epoch.
        membership.wake_waiting_clients();
        self.wake();
    }
}

/// Drops this node's promises and all that it has confirmed, together with the id under which it gave them.
pub(super) fn become_new_member(shared: &Shared, source_url: &str) -> Result<()> {
    shared.membership.change(&shared.options, |state| {
        // A former leader may know its source's address only from the record.
        let is_recorded = contacts(&shared.view(state)).any(|contact| contact.url == source_url);
        if is_recorded && !state.file.other_urls.iter().any(|url| url == source_url) {
            state.file.other_urls.push(source_url.to_owned());
        }
        state.file.id = MemberId(random()?);
        state.file.record = NodeRecord::default();
        Ok(())
    })
}

fn no_leader(why: String) -> Error {
    Error::unavailable(codes::NO_LEADER, format!("this follower reaches no leader: {why}"))
        .hint("start the leader, or `syncline promote` a follower")
}

/// The error for a history that only an operator can accept.
pub(super) fn dispute(verdict: Succession, url: &str) -> Option<Error> {
    let what = match verdict {
        Succession::Follow | Succession::Behind | Succession::Sealed => return None,
        Succession::Restored => "was restored, and lacks commits that this node has",
        Succession::Split => "has the history of a separate promotion",
        Succession::Unrelated => "has another database",
    };
    Some(Error::diverged(codes::HISTORY_DISPUTED, format!("{url} {what}")).hint(
        "`syncline resolve --keep node` here makes this copy lead; `--keep peer` follows the \
            other, and keeps the writes that only this copy has as held entries",
    ))
}

impl Upstream for PeerUpstream {
    fn connect(&mut self) -> Result<&mut dyn Source> {
        self.connect_to_chosen(true)
    }

    /// A damaged copy may lack no commit, and a cluster's idle leader would hold its fetch until the next write.
    fn connect_for_copy(&mut self) -> Result<&mut dyn Source> {
        self.connect_to_chosen(false)
    }

    fn disconnect(&mut self) {
        self.source = None;
    }

    fn copy_file(&mut self, path: &Path) -> Result<bool> {
        let Some(source) = &self.source else { return Ok(false) };
        first_copy::copy_file(&self.shared, source, path)
    }

    fn pace(&self) -> Option<Duration> {
        // Only a pulling follower pauses, and only once it has all that its source stated.
        if let Ship::Pull(every) = self.shared.options.replication.ship
            && let Some(source) = &self.source
            && rank(self.shared.position()) >= rank(source.response.view.position)
        {
            return Some(every);
        }
        Some(Duration::ZERO)
    }

    fn caught_up(&mut self) -> Result<Duration> {
        let Some(RemoteSource { response, read_at, .. }) = &self.source else {
            return Ok(Duration::MAX);
        };
        let shared = &self.shared;
        let me = shared.own_view();
        let theirs = &response.view.record;
        // Again, because this copy may only now have entered that epoch.
        shared.hear_acknowledged(response.acknowledged);
        // What the source says speaks of this copy only when both have the same history.
        let common = response.common.filter(|_| me.lineage == response.view.lineage);
        shared.source.common.store(common.unwrap_or_default().0, Ordering::Relaxed);
        if me.lineage == response.view.lineage {
            // This rise need not be synced: a lower value on disk can only miss a restore, never invent one.
            let vouched = me.record.vouched.max(theirs.vouched).min(me.position.version);
            let mut state = shared.membership.state();
            state.file.record.vouched = vouched;
            state.file.rejoins = None;
            state.hear_lossless(response.lossless);
            drop(state);
            if let Some(places) = &response.followed_backups {
                shared.membership.set_followed_backups(&shared.options, places)?;
            }
            super::settings::learn(shared, response.settings)?;
            // The leader takes the roster in the next fetch as stored, so it is synced first.
            if roster::is_due(&me, &theirs.roster) {
                shared.membership.change(&shared.options, |state| {
                    state.file.record.roster.clone_from(&theirs.roster);
                    state.file.leader_may_degrade = response.may_degrade == Some(true);
                    Ok(())
                })?;
            }
        }
        // A copy that lacks commits of the answer has no known age.
        if rank(me.position) < rank(response.view.position) {
            return Ok(Duration::MAX);
        }
        Ok(response.stale.saturating_add(read_at.elapsed()))
    }
}

pub(crate) fn follow_node(shared: &Arc<Shared>) -> Box<dyn Upstream> {
    Box::new(PeerUpstream { shared: shared.clone(), source: None })
}
