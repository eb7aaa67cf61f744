//! Beats: five times in a lease each node asks every other one how it is. The reports on its copies travel only when
//! one of them has changed, so an idle database costs nothing here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::task::{AbortHandle, JoinSet};

use super::group::Introduction;
use super::network::{MANAGER, ManagerRequest, call_json};
use super::report::{CopyReport, CopyReports, Neighbour};
use crate::change::member::{Contact, MemberId};
use crate::error::Result;
use crate::ship::channel::Channels;
use crate::ship::message::refused;

const BEATS_PER_LEASE: u32 = 5;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct BeatAnswer {
    name: String,
    id: MemberId,
    is_leaving: bool,
    reached_by: BTreeSet<String>,
    revision: u64,
    copies: Option<CopyReports>,
}

/// What the beats to one node have brought.
#[derive(Default)]
struct Watched {
    beats: Option<AbortHandle>,
    node: Neighbour,
    revision: u64,
    /// When the last answered beat was sent.
    answered: Option<Instant>,
    /// Why the last one failed.
    failure: Option<String>,
}

#[derive(Default)]
struct PresenceState {
    own: Neighbour,
    revision: u64,
    callers: BTreeMap<String, Instant>,
    others: BTreeMap<String, Watched>,
    beats: JoinSet<()>,
}

#[derive(Clone)]
pub(crate) struct Presence {
    channels: Channels,
    state: Arc<Mutex<PresenceState>>,
}

impl Presence {
    /// `revision` is random, so that a restart is not mistaken for "nothing has changed".
    pub(super) fn new(contact: Contact, channels: Channels, revision: u64) -> Presence {
        let own = Neighbour { contact, answers: true, ..Neighbour::default() };
        Presence {
            channels,
            state: Arc::new(Mutex::new(PresenceState {
                own,
                revision,
                ..PresenceState::default()
            })),
        }
    }

    fn state(&self) -> MutexGuard<'_, PresenceState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn interval(&self) -> Duration {
        self.channels.lease / BEATS_PER_LEASE
    }

    pub fn report(&self, database: &str, copy: CopyReport) {
        let mut state = self.state();
        Arc::make_mut(&mut state.own.copies).insert(database.into(), copy);
        state.revision = state.revision.wrapping_add(1);
    }

    pub fn announce_leaving(&self) {
        self.state().own.is_leaving = true;
    }

    /// Beats exactly these nodes from now on: the voters, and removed nodes that are still members of an epoch.
    pub fn watch(&self, voters: &[Contact], members: &[Contact]) {
        let PresenceState { own, others, beats, .. } = &mut *self.state();
        let mut wanted: BTreeMap<_, _> =
            members.iter().chain(voters).map(|contact| (&contact.name, contact)).collect();
        wanted.remove(&own.contact.name);
        own.is_voter = voters.iter().any(|voter| voter.id == own.contact.id);
        others.retain(|name, watched| {
            let stays =
                wanted.get(name).is_some_and(|contact| contact.url == watched.node.contact.url);
            watched.beats.iter().filter(|_| !stays).for_each(AbortHandle::abort);
            stays
        });
        while beats.try_join_next().is_some() {}
        for (name, contact) in wanted {
            let watched = others.entry(name.clone()).or_default();
            (watched.node.contact, watched.node.is_voter) =
                (contact.clone(), voters.contains(contact));
            watched
                .beats
                .get_or_insert_with(|| beats.spawn(self.clone().beat_for_ever(contact.clone())));
        }
    }

    /// This node, and then the others.
    pub fn nodes(&self) -> Vec<Neighbour> {
        let state = &mut *self.state();
        let own = Neighbour { reached_by: self.callers(state), ..state.own.clone() };
        let seen = |Watched { node, answered, .. }: &Watched| match self.is_recent(*answered) {
            true => Neighbour { answers: true, ..node.clone() },
            false => Neighbour {
                contact: node.contact.clone(),
                is_voter: node.is_voter,
                ..Neighbour::default()
            },
        };
        std::iter::once(own).chain(state.others.values().map(seen)).collect()
    }

    /// For each node, when the last beat that it answered was sent.
    pub fn answered(&self) -> BTreeMap<String, Instant> {
        let state = self.state();
        state
            .others
            .iter()
            .filter_map(|(name, watched)| Some((name.clone(), watched.answered?)))
            .collect()
    }

    pub fn failure(&self, name: &str) -> Option<String> {
        self.state().others.get(name)?.failure.clone()
    }

    fn is_recent(&self, moment: Option<Instant>) -> bool {
        moment.is_some_and(|moment| moment.elapsed() < self.channels.lease)
    }

    fn callers(&self, state: &mut PresenceState) -> BTreeSet<String> {
        state.callers.retain(|_, called| self.is_recent(Some(*called)));
        state.callers.keys().cloned().collect()
    }

    pub(super) fn answer(&self, from: Option<String>, known: u64) -> BeatAnswer {
        let state = &mut *self.state();
        let caller = from.filter(|name| state.others.contains_key(name));
        state.callers.extend(caller.map(|name| (name, Instant::now())));
        BeatAnswer {
            reached_by: self.callers(state),
            name: state.own.contact.name.clone(),
            id: state.own.contact.id,
            is_leaving: state.own.is_leaving,
            revision: state.revision,
            copies: (known != state.revision).then(|| CopyReports::clone(&state.own.copies)),
        }
    }

    async fn beat_for_ever(self, Contact { name, url, .. }: Contact) {
        loop {
            let failure =
                self.beat(&name, &url).await.err().map(|error| error.message().to_owned());
            if let Some(watched) = self.state().others.get_mut(&name) {
                match (&watched.failure, &failure) {
                    (None, Some(why)) => tracing::warn!(node = name, why, "a node does not answer"),
                    (Some(_), None) => tracing::info!(node = name, "a node answers again"),
                    _ => {}
                }
                watched.failure = failure;
            }
            tokio::time::sleep(self.interval()).await;
        }
    }

    /// Another directory under a voter's name is about to join, unless it has voters of its own.
    async fn ensure_same_cluster(&self, name: &str, url: &str, id: MemberId) -> Result<()> {
        let ours: Vec<_> = {
            let state = self.state();
            let listed = state.others.get(name).map(|watched| &watched.node);
            if listed.is_none_or(|node| !node.is_voter || node.contact.id == id) {
                return Ok(());
            }
            state
                .others
                .values()
                .map(|watched| &watched.node)
                .chain([&state.own])
                .map(|node| node.contact.id)
                .collect()
        };
        let request = ManagerRequest::Introduce;
        let Introduction { voters, .. } =
            call_json(&self.channels, (url, MANAGER), &request, self.channels.lease).await?;
        if voters.is_empty() || voters.iter().any(|voter| ours.contains(&voter.id)) {
            return Ok(());
        }
        Err(refused(url, "the node there belongs to another cluster"))
    }

    async fn beat(&self, name: &str, url: &str) -> Result<()> {
        let (sent, request) = {
            let state = self.state();
            let (answered, known) = state
                .others
                .get(name)
                .map_or((None, 0), |watched| (watched.answered, watched.revision));
            (
                Instant::now(),
                ManagerRequest::Beat {
                    from: self.is_recent(answered).then(|| state.own.contact.name.clone()),
                    known,
                },
            )
        };
        let answer: BeatAnswer =
            call_json(&self.channels, (url, MANAGER), &request, self.channels.lease).await?;
        if answer.name != name {
            return Err(refused(url, format_args!("the node there is called {}", answer.name)));
        }
        self.ensure_same_cluster(name, url, answer.id).await?;
        if let Some(Watched { node, revision, answered, .. }) = self.state().others.get_mut(name) {
            (*revision, *answered) = (answer.revision, Some(sent));
            (node.is_leaving, node.reached_by) = (answer.is_leaving, answer.reached_by);
            node.is_replaced = node.is_voter && node.contact.id != answer.id;
            if let Some(copies) = answer.copies {
                node.copies = Arc::new(copies);
            }
        }
        Ok(())
    }
}
