//! Where a forwarder reads the log.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::shipment::{DestinationReport, SourceHead};
use crate::change::member::{Contact, NodeView};
use crate::change::{Clock, Commit, Position, SystemClock, Timestamp, Version};
use crate::dial::complete;
use crate::error::Result;
use crate::ship::link::Link;
use crate::ship::message::{Beat, LogRequest, PeerRequest, Stand};
use crate::store::{Source, frames};

/// Bytes of commits in one message.
const BATCH: usize = 2 << 20;
const SILENCE: Duration = Duration::from_secs(10);

pub(crate) struct LogSlice {
    pub head: SourceHead,
    /// None if the log does not go on from the position that was asked for.
    pub commits: Option<Vec<Commit>>,
}

impl LogSlice {
    pub fn read(source: &mut dyn Source, after: Position, now: Timestamp) -> Result<LogSlice> {
        let stored = source.standing()?;
        let mut commits = Vec::new();
        if after.version < stored.position.version
            && source.chain_at(after.version)? == Some(after.chain)
        {
            commits = source.after(after.version, BATCH)?;
            commits.retain(|commit| commit.version() <= stored.position.version);
        }
        let continues = !commits.is_empty() || after.chain == stored.position.chain;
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
        Ok(LogSlice { head, commits: continues.then_some(commits) })
    }
}

pub(crate) trait LogOrigin: Send {
    /// The commits after a position. If there are none, it first waits for up to half a second.
    fn read(&mut self, after: Position) -> Result<LogSlice>;

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>>;
}

/// A node, read as a follower without a durable copy would.
#[derive(Clone)]
pub(crate) struct NodeOrigin {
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
        complete(self.link.call(&self.url, request, SILENCE))
    }

    /// Registers a destination with the node, which then keeps its log for it.
    pub fn pass_on(&self, report: &DestinationReport) -> Result<()> {
        let view = view_of(&report.node, report.position);
        self.call::<Beat>(&PeerRequest::Confirm { view, beat: Beat::default(), is_able: None })
            .map(drop)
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
        let (theirs, beat) = self.last.take().unwrap_or_default();
        let mut view = view_of(&self.name, Position { epoch: theirs.position.epoch, ..after });
        (view.lineage, view.record.roster) = (theirs.lineage, theirs.record.roster);
        let stand: Stand =
            self.call(&PeerRequest::Fetch { view, beat, wait: true, is_able: None })?;
        let commits =
            (stand.chain == Some(after.chain)).then(|| frames::read(&stand.frames)).transpose()?;
        let at = Timestamp(SystemClock.now().0.saturating_sub(stand.stale.as_micros() as u64));
        let (view, _) = self.last.insert((stand.view, stand.beat));
        let head = SourceHead {
            position: view.position,
            lineage: view.lineage.clone(),
            verified: stand.verified,
            leader: stand.leader,
            at,
        };
        Ok(LogSlice { head, commits })
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        let epoch = self.last.as_ref().map(|(view, _)| view.position.epoch).unwrap_or_default();
        self.call::<Bytes>(&PeerRequest::Log(epoch, LogRequest::Part(version, index)))
            .map(Vec::from)
    }
}
