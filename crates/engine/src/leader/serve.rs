//! Answers the requests of other nodes, in any role.
//!
//! Streaming is long polling. A `Fetch` confirms the follower's position, waits until this node has news, and returns
//! the next commits. They come from the tail in memory or from the log, so nothing is queued for a slow follower.
//!
//! # Invariants
//!
//! - A fetch is counted as a confirmation before it is held, so a waiting client never waits for the long poll.
//! - The position, the chain hash and the commits in one answer are read together: under the state lock, or in one
//!   snapshot of the log.
//! - A follower gets commits with its fetch only if its chain hash equals this node's at its version.
//! - A node that cannot record a promise does not answer a candidate.

use std::time::{Duration, Instant};

use bytes::Bytes;
use syncline_base::change::Epoch;
use syncline_base::change::member::{Contact, NodeView};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::pacing::Pace;
use syncline_protocol::acknowledge::{Level, roster};
use syncline_protocol::order::grant::PreVoteReply;
use syncline_protocol::order::succession::{Succession, judge};
use syncline_store::disk_watch::disk_stalled;
use syncline_store::sqlite::{ReadConnection, in_snapshot};
use syncline_store::{Source, frames};
use syncline_transport::message::{
    Beat, Carrier, FetchResponse, HEARTBEAT, IDLE_FETCH, LARGEST_REQUEST, LogRequest, PeerRequest,
    decode, encode, encode_uncompressed,
};
use syncline_transport::snapshot::pages::BlockRequest;

use super::confirm::{Echo, handle_confirmation, register};
use super::introductions;
use super::transitions::{ensure_not_managed, seal, try_lock_role};
use crate::database::Database;
use crate::options::Role;
use crate::state::health::State;
use crate::state::lock;
use crate::state::membership::MemberState;

/// Bytes of commits in one response.
const BATCH_BYTES: usize = 4 << 20;
/// The same on a channel. The follower reads the rest over a link.
const CHANNEL_BATCH_BYTES: usize = 256 << 10;
/// How long a cluster's leader that is awake holds an idle fetch. A follower trims its log only between fetches.
const AWAKE_IDLE_FETCH: Duration = Duration::from_secs(10);

impl Database {
    pub async fn answer_peer(&self, message: &[u8], carrier: Carrier) -> Result<Bytes> {
        let shared = self.shared();
        shared.ensure_not_failed()?;
        let request = decode(message, LARGEST_REQUEST)?;
        let received = Instant::now();
        if let PeerRequest::Fetch { view, beat, is_able, support, .. }
        | PeerRequest::Confirm { view, beat, is_able, support } = &request
        {
            register(shared, view, *support)?;
            let promises = matches!(request, PeerRequest::Fetch { promises: Some(true), .. });
            let echo = Echo { beat: *beat, is_able: *is_able, promises };
            handle_confirmation(self, view, echo).await?;
        }
        // A promotion must not count on a node that cannot record a promise.
        let is_for_promotion =
            matches!(request, PeerRequest::Hello | PeerRequest::PreVote | PeerRequest::Seal(_));
        if is_for_promotion && shared.membership.disk.is_stalled() {
            return Err(disk_stalled());
        }
        // A cluster's candidates seal over its channel. A seal over a link is a promotion by hand.
        if matches!(request, PeerRequest::Seal(_)) && carrier == Carrier::Link {
            ensure_not_managed(shared)?;
        }
        match request {
            PeerRequest::PreVote => Ok(encode(&self.ballot())),
            PeerRequest::Hello => Ok(encode(&shared.own_view())),
            PeerRequest::Seal(promise) => {
                self.catch_up_for_handover().await?;
                let sealed = self.blocking(move |node| {
                    let _role = try_lock_role(node)?;
                    seal(node, &promise)
                });
                Ok(encode(&self.unless_stalled(sealed).await??))
            }
            PeerRequest::Fetch { view, beat, wait, .. } => {
                shared.ensure_mirror_is_loaded()?;
                if wait {
                    self.wait_for_news(&view, beat, carrier).await;
                }
                let common = Some(shared.common_version());
                // The follower subtracts this from the round trip, to learn how old the answer is.
                let held = Some(received.elapsed());
                let acknowledged = Some(self.acknowledged());
                // A channel is shared by all databases, so one large answer must not hold it up.
                if let Some(fetched) = self.response_from_memory(&view)
                    && (carrier == Carrier::Link || fetched.frames.len() <= CHANNEL_BATCH_BYTES)
                {
                    return Ok(encode(&FetchResponse { held, acknowledged, common, ..fetched }));
                }
                self.blocking(move |node| {
                    let fetched = node.response_from_log(&view, carrier)?;
                    Ok(encode(&FetchResponse { held, acknowledged, common, ..fetched }))
                })
                .await
            }
            PeerRequest::Confirm { view, .. } => {
                Ok(encode(&self.fetch_response(&shared.membership.state(), &view).beat))
            }
            PeerRequest::Acknowledged(theirs) => {
                Ok(encode(&self.answer_question(theirs, carrier).await))
            }
            PeerRequest::Log(epoch, request) => {
                self.blocking(move |node| node.read_log(epoch, &request)).await
            }
            PeerRequest::Transfer(request) => {
                self.blocking(move |node| node.transfer(&request)).await
            }
            PeerRequest::Pages(request) => self.blocking(move |node| node.pages(&request)).await,
            PeerRequest::Introduce { url, proof } => {
                Ok(encode(&introductions::answer(shared, &url, &proof)))
            }
            PeerRequest::Push(response) => {
                Ok(encode(&shared.membership.tunnel.exchange(response).await))
            }
        }
    }

    pub(crate) fn ballot(&self) -> PreVoteReply {
        let state = self.shared().membership.state();
        PreVoteReply {
            view: self.shared().view(&state),
            misses_leader: state.cluster.misses_leader,
        }
    }

    /// Holds a fetch until this node has something for the `follower`, or a timeout passes.
    async fn wait_for_news(&self, follower: &NodeView, beat: Beat, carrier: Carrier) {
        let shared = self.shared();
        // Subscribe before the first look, so that no change is missed in between.
        let mut news = shared.membership.watch_news();
        let mut positions = self.watch();
        let led = shared.membership.state().leadership.leads();
        let has_news = || {
            let state = shared.membership.state();
            let me = shared.view(&state);
            let differs = me.position != follower.position
                || (me.position.epoch, state.beat) != beat
                || roster::is_due(follower, &me.record.roster);
            let has_stepped_down = led && !state.leadership.leads();
            // A difference that the follower would refuse is no news: answering at once would make it spin.
            (differs && judge(follower, &me) == Succession::Follow) || has_stepped_down
        };
        let wait = async {
            while !has_news() {
                tokio::select! {
                    _ = news.changed() => {}
                    _ = positions.changed() => {}
                }
            }
        };
        // A cluster has heartbeats of its own, so an idle follower's fetch may stay open for long.
        let is_idle = carrier == Carrier::Channel && led && follower.position == self.position();
        let idle_timeout = if self.is_asleep() { IDLE_FETCH } else { AWAKE_IDLE_FETCH };
        let timeout = if is_idle { idle_timeout } else { HEARTBEAT };
        let _ = tokio::time::timeout(timeout, wait).await;
    }

    /// The part of an answer that describes this node. The caller adds what it has for the follower's position.
    fn fetch_response(&self, state: &MemberState, follower: &NodeView) -> FetchResponse {
        let shared = self.shared();
        let view = shared.view(state);
        let is_leader = self.role() == Role::Writer || state.leadership.leads();
        // A route begins at the leader, or at a healthy reader of a backing database. A node that is cut off has none.
        let is_root =
            is_leader || (!shared.membership.has_own_disk() && shared.state() == State::Ok);
        let route = if is_root {
            vec![view.contact.id]
        } else if let Some((_, upstream)) = &state.source {
            [upstream.as_slice(), &[view.contact.id]].concat()
        } else {
            Vec::new()
        };
        let leader = if is_leader {
            Some(view.contact.clone())
        } else if let Some(url) = self.writer_url() {
            let name = lock(&shared.source.writer).clone().unwrap_or_default();
            Some(Contact { name, url, ..Contact::default() })
        } else {
            None
        };
        let beat = (view.position.epoch, state.beat);
        // Where one follower confirms a write, a later epoch has to seal this leader or the follower that asks.
        let is_witness = state.leadership.leads()
            && state.needed() == 1
            && view.record.roster.counts(follower.contact.id);
        let stale = if is_witness { Duration::ZERO } else { self.stale() };
        FetchResponse {
            view,
            beat,
            leader,
            route,
            stale,
            is_read_only: Some(self.is_leader_read_only(state)),
            may_degrade: Some(state.file.leader_may_degrade),
            settings: super::settings::of_leader(shared, state),
            lossless: state.lossless,
            followed_backups: Some(state.followed_backups.clone()),
            verified: self.verified(),
            ..FetchResponse::default()
        }
    }

    /// The answer to a follower that is in step or on the tail. It needs no storage.
    fn response_from_memory(&self, follower: &NodeView) -> Option<FetchResponse> {
        let state = self.shared().membership.state();
        let at = follower.position;
        let fetched = self.fetch_response(&state, follower);
        let frames =
            if fetched.view.position == at { Vec::new() } else { state.tail.frames_after(at)? };
        Some(FetchResponse {
            chain: Some(at.chain),
            oldest: Some(at.version.next()),
            frames: frames.into(),
            ..fetched
        })
    }

    /// The answer to any other follower. Blocks on storage.
    fn response_from_log(&self, follower: &NodeView, carrier: Carrier) -> Result<FetchResponse> {
        let batch = if carrier == Carrier::Channel { CHANNEL_BATCH_BYTES } else { BATCH_BYTES };
        let mut fetched = self.fetch_response(&self.shared().membership.state(), follower);
        self.in_snapshot(|log| {
            let stored = log.standing()?;
            let at = follower.position;
            // The view was read before this snapshot. Its record and beat hold only for its own epoch.
            if stored.position.epoch != fetched.view.position.epoch {
                return Err(epoch_changed());
            }
            fetched.view.position = stored.position;
            fetched.view.lineage = stored.lineage;
            if at.version <= stored.position.version {
                fetched.chain = log.chain_at(at.version)?;
            }
            fetched.oldest = log.oldest()?;
            // Compare chain hashes, because another history can have the same version numbers.
            if fetched.chain == Some(at.chain) && !follower.lineage.0.is_empty() {
                fetched.frames = frames::write(&log.after(at.version, batch)?).into();
            }
            // One commit can exceed the batch by far.
            if carrier == Carrier::Channel && fetched.frames.len() > 2 * batch {
                fetched.frames.clear();
            }
            Ok(fetched)
        })
    }

    fn read_log(&self, epoch: Epoch, request: &LogRequest) -> Result<Bytes> {
        self.in_snapshot(|log| {
            let head = log.position()?;
            // The follower has judged the history of this epoch. In another, its versions may name other commits.
            if head.epoch != epoch {
                return Err(epoch_changed());
            }
            Ok(match *request {
                LogRequest::After(version) => {
                    encode(&Bytes::from(frames::write(&log.after(version, BATCH_BYTES)?)))
                }
                LogRequest::Part(version, index) => encode(&Bytes::from(log.part(version, index)?)),
                LogRequest::ChainAt(version) => {
                    encode(&log.chain_at(version.min(head.version.next()))?)
                }
            })
        })
    }

    fn in_snapshot<T>(&self, work: impl FnOnce(&mut ReadConnection) -> Result<T>) -> Result<T> {
        self.with_reader(|reader| in_snapshot(reader.db, || work(reader)))
    }

    /// A copy for a peer yields only if no acknowledgement, election or promotion can be waiting for it.
    fn transfer_pace(&self) -> Pace {
        let shared = self.shared();
        let needs_no_peer = self.role() == Role::Writer
            && !shared.membership.is_managed()
            && self.policy() <= Level::Disk;
        if needs_no_peer { shared.copy_pace() } else { Pace::Full }
    }

    fn pages(&self, request: &BlockRequest) -> Result<Bytes> {
        let shared = self.shared();
        let block = shared.membership.pages.answer(request, self.transfer_pace(), || {
            self.preset().order.snapshot_for_peer(self)
        })?;
        Ok(encode_uncompressed(&block))
    }

    fn transfer(&self, request: &[u8]) -> Result<Bytes> {
        let shared = self.shared();
        let open = || Ok(Box::new(self.preset().order.snapshot_for_peer(self)?) as _);
        let pace = self.transfer_pace();
        let transfers = &shared.membership.transfers;
        let response = transfers.answer(request, &shared.options.folder(), pace, &open);
        if response.is_err() {
            transfers.failures().iter().for_each(|error| shared.note_if_corrupt(error));
        }
        Ok(encode(&Bytes::from(response?)))
    }
}

fn epoch_changed() -> Error {
    Error::retry(codes::EPOCH_CHANGED, "the source entered another epoch during the request")
        .hint("the follower asks again by itself")
}
