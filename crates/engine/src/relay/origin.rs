//! Where a forwarder reads the log: a store in this process, or a node over the network.
//!
//! An origin gives commits only if its log has the very position that was asked for, chain hash included. So a forwarder
//! never joins two histories in one message.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use syncline_base::change::member::{Acknowledged, Contact, NodeView};
use syncline_base::change::{Clock, Commit, Position, SystemClock, Timestamp, Version};
use syncline_base::error::Result;
use syncline_base::net::run_blocking;
use syncline_store::{Source, frames};
use syncline_transport::link::Link;
use syncline_transport::message::{Beat, FetchResponse, FollowerSupport, LogRequest, PeerRequest};
use syncline_transport::shipment::{DestinationReport, SourceHead};

/// Bytes of commits in one message.
const BATCH_BYTES: usize = 2 << 20;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

pub struct LogSlice {
    pub(crate) head: SourceHead,
    /// None if the log does not go on from the position that was asked for.
    pub(crate) commits: Option<Vec<Commit>>,
    pub(crate) acknowledged: Option<Acknowledged>,
}

impl LogSlice {
    pub(crate) fn read(
        source: &mut dyn Source,
        after: Position,
        now: Timestamp,
    ) -> Result<LogSlice> {
        let stored = source.standing()?;
        let mut commits = Vec::new();
        if after.version < stored.position.version
            && source.chain_at(after.version)? == Some(after.chain)
        {
            commits = source.after(after.version, BATCH_BYTES)?;
            // The log may have grown since `stored` was read, and a message must not go beyond its own head.
            commits.retain(|commit| commit.version() <= stored.position.version);
        }
        let is_at_head = after.chain == stored.position.chain;
        let commits = if is_at_head || !commits.is_empty() { Some(commits) } else { None };

        let leader = stored.holder.map(|holder| Contact {
            name: holder.node,
            url: holder.advertise,
            ..Contact::default()
        });
        let head = SourceHead {
            position: stored.position,
            lineage: stored.lineage,
            verified: stored.verified,
            leader,
            at: now,
        };
        Ok(LogSlice { head, commits, acknowledged: None })
    }
}

pub trait LogOrigin: Send {
    /// The commits after a position. If there are none, it first waits for up to half a second.
    fn read(&mut self, after: Position) -> Result<LogSlice>;

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>>;
}

/// A node, read as a follower without a durable copy would.
#[derive(Clone)]
pub struct NodeOrigin {
    link: Link,
    url: String,
    name: String,
    /// The node's own view and beat in its last response. It holds a request only for a follower that has both.
    last: Option<(NodeView, Beat)>,
}

impl NodeOrigin {
    pub fn new(link: Link, url: String, name: String) -> NodeOrigin {
        NodeOrigin { link, url, name, last: None }
    }

    fn call<T: DeserializeOwned>(&self, request: &PeerRequest) -> Result<T> {
        run_blocking(self.link.call(&self.url, request, CALL_TIMEOUT))
    }

    /// Registers a destination with the node, which then keeps its log for it.
    pub fn pass_on(&self, report: &DestinationReport) -> Result<()> {
        let view = view_of(&report.node, report.position);
        let request = PeerRequest::Confirm {
            view,
            beat: Beat::default(),
            is_able: None,
            support: FollowerSupport::FORWARDER,
        };
        self.call::<Beat>(&request)?;
        Ok(())
    }
}

fn view_of(name: &str, position: Position) -> NodeView {
    NodeView {
        contact: Contact { name: name.into(), ..Contact::default() },
        position,
        ..NodeView::default()
    }
}

impl LogOrigin for NodeOrigin {
    fn read(&mut self, after: Position) -> Result<LogSlice> {
        // A forwarder has no copy. It repeats the node's own epoch, lineage and roster, so that the node has nothing new
        // to tell it, and holds the request until there is a commit.
        let (theirs, beat) = self.last.take().unwrap_or_default();
        let mut view = view_of(&self.name, Position { epoch: theirs.position.epoch, ..after });
        view.lineage = theirs.lineage;
        view.record.roster = theirs.record.roster;
        let request = PeerRequest::Fetch {
            view,
            beat,
            wait: true,
            is_able: None,
            support: FollowerSupport::FORWARDER,
            promises: None,
        };
        let response: FetchResponse = self.call(&request)?;
        response.ensure_supported(&self.url)?;

        // With another chain hash at this version, the frames continue another history.
        let mut commits = None;
        if response.chain == Some(after.chain) {
            commits = Some(frames::read(&response.frames)?);
        }
        // The node may itself be a follower that lags.
        let staleness = response.stale.as_micros() as u64;
        let head = SourceHead {
            position: response.view.position,
            lineage: response.view.lineage.clone(),
            verified: response.verified,
            leader: response.leader,
            at: Timestamp(SystemClock.now().0.saturating_sub(staleness)),
        };
        self.last = Some((response.view, response.beat));
        Ok(LogSlice { head, commits, acknowledged: response.acknowledged })
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        let epoch = self.last.as_ref().map(|(view, _)| view.position.epoch).unwrap_or_default();
        let request = PeerRequest::Log(epoch, LogRequest::Part(version, index));
        let body: Bytes = self.call(&request)?;
        Ok(body.into())
    }
}
