//! What a database's threads know about its queue.

use std::collections::BTreeMap;

use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_transport::queue::Bookmark;
use syncline_transport::shipment::DestinationReport;

#[derive(Default, Clone)]
pub(crate) struct QueueView {
    /// Why the last request to the queue failed.
    pub problem: Option<String>,
    pub warnings: Vec<String>,
    /// At a leader: how far the queue has its log.
    pub published: Option<Position>,
    /// The same, as an earlier process has noted it.
    pub published_earlier: Option<Position>,
    /// The last report of each, with the time at which it arrived here.
    pub destinations: BTreeMap<String, DestinationReport>,
    pub resend_from: Option<Position>,
    /// At a node that reads the queue. None until it has reached the queue, and after a failed read.
    pub unread: Option<u64>,
    /// The leader's address, as the queue names it.
    pub named_leader: Option<String>,
    pub rereads: u64,
    pub resends: u64,
    pub asks_resend: bool,
    pub bookmark: Option<Bookmark>,
}

impl QueueView {
    /// How far the queue is known to have taken this node's log, even if it has not been reached since the start.
    pub fn last_published(&self) -> Option<Position> {
        self.published.or(self.published_earlier)
    }

    pub fn record<T>(&mut self, request: &Result<T>, warnings: &[String]) {
        self.problem = request.as_ref().err().map(ToString::to_string);
        warnings.clone_into(&mut self.warnings);
    }
}
