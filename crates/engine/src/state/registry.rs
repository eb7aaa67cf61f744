//! The readers that a writer has heard of, and for which it keeps its log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use syncline_base::change::capability::{Capabilities, Capability};
use syncline_base::change::{Position, Timestamp, Version};
use syncline_transport::readers::Report;

/// A writer registers no more readers than this.
const MOST_READERS: usize = 64;

/// A reader that has been silent for this long does not count as lagging.
const SILENT: Duration = Duration::from_secs(30);

/// The refusal of one copy is logged so often.
const LOG_REFUSAL_EVERY: Duration = Duration::from_secs(60);

/// A reader that registered with this writer.
#[derive(Debug, Clone, PartialEq)]
pub struct ReaderStatus {
    /// Its node's name.
    pub node: String,
    /// Where it stands.
    pub position: Position,
    /// When it was last heard of.
    pub seen: Timestamp,
    /// How many commits it lacked at that moment.
    pub behind: u64,
    /// Whether its history up to there, and with it every digest, is this writer's; none where the log
    /// no longer tells.
    pub agrees: Option<bool>,
    /// The log no longer reaches back to where it stands: it has to copy everything.
    pub lost: bool,
    /// It said that it keeps its copy on disk.
    pub on_disk: bool,
}

/// The last report of each reader.
#[derive(Default)]
pub(crate) struct Registry {
    readers: BTreeMap<String, ReaderStatus>,
    /// What each reader's last report has shown.
    capabilities: BTreeMap<String, Capabilities>,
    /// Where each reader says that it can be reached.
    addresses: BTreeMap<String, String>,
    /// When the refusal of each copy was last logged.
    refusals: BTreeMap<String, Instant>,
    listens_since: Option<Instant>,
    /// The oldest version in the writer's log, as far as this process knows.
    log_start: Version,
    /// How many readers the log has stopped reaching, since start.
    pub lost: u64,
}

impl Registry {
    /// Records a report that arrived at `seen`, when the writer stood at `head`, and drops expired readers.
    pub fn record(
        &mut self,
        node: &str,
        report: &Report,
        head: Version,
        seen: Timestamp,
        expiry: Duration,
    ) {
        self.readers.retain(|_, reader| seen.since(reader.seen) < expiry);
        if self.readers.len() >= MOST_READERS && !self.knows(node) {
            return;
        }
        let Report { position, on_disk, .. } = *report;
        let behind = head.0.saturating_sub(position.version.0);
        let (node, lost) = (node.to_owned(), position.version.next() < self.log_start);
        let status = ReaderStatus { node, position, seen, behind, agrees: None, lost, on_disk };
        self.readers.insert(status.node.clone(), status);
    }

    pub fn knows(&self, node: &str) -> bool {
        self.readers.contains_key(node)
    }

    /// Call it after [`record`](Self::record), with what that report has shown.
    pub fn set_capabilities(&mut self, node: &str, capabilities: Capabilities) {
        self.capabilities.retain(|known, _| self.readers.contains_key(known));
        if self.knows(node) && self.capabilities.get(node) != Some(&capabilities) {
            self.capabilities.insert(node.to_owned(), capabilities);
        }
    }

    pub fn set_address(&mut self, node: &str, address: String) {
        self.addresses.retain(|known, _| self.readers.contains_key(known));
        if self.knows(node) {
            self.addresses.insert(node.to_owned(), address);
        }
    }

    /// By node.
    pub fn addresses(&self) -> BTreeMap<String, String> {
        let mut addresses = self.addresses.clone();
        addresses.retain(|node, _| self.knows(node));
        addresses
    }

    /// Whether all copies that have reported support the capability, and all `listed` ones have reported.
    pub fn all_support<'a>(
        &'a self,
        capability: Capability,
        listed: impl Iterator<Item = &'a str>,
    ) -> bool {
        let names = self.readers.keys().map(String::as_str).chain(listed);
        capability.check(names.map(|name| (name, self.capabilities.get(name).copied()))).is_ok()
    }

    /// Records that a copy was refused, and returns whether to log that.
    pub fn note_refusal(&mut self, who: &str) -> bool {
        self.refusals.retain(|_, logged| logged.elapsed() < LOG_REFUSAL_EVERY);
        if self.refusals.len() >= MOST_READERS || self.refusals.contains_key(who) {
            return false;
        }
        self.refusals.insert(who.to_owned(), Instant::now());
        true
    }

    /// Call it when this node begins to write, for copies report only from then on.
    pub fn begin_listening(&mut self) {
        self.listens_since = Some(Instant::now());
    }

    pub fn listened_for(&self) -> Duration {
        self.listens_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns whether it was known.
    pub fn forget(&mut self, node: &str) -> bool {
        self.readers.remove(node).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = &ReaderStatus> {
        self.readers.values()
    }

    pub fn all(&self) -> Vec<ReaderStatus> {
        self.iter().cloned().collect()
    }

    /// Records where the log begins, and returns the readers that it has just stopped reaching.
    pub fn log_trimmed_to(&mut self, oldest: Version) -> Vec<ReaderStatus> {
        self.log_start = oldest;
        let mut lost = Vec::new();
        for reader in self.readers.values_mut() {
            if !reader.lost && reader.position.version.next() < oldest {
                reader.lost = true;
                lost.push(reader.clone());
            }
        }
        self.lost += lost.len() as u64;
        lost
    }

    /// How many commits the slowest live reader lacked.
    pub fn largest_lag(&self, now: Timestamp) -> u64 {
        let live = self.readers.values().filter(|reader| now.since(reader.seen) < SILENT);
        live.map(|reader| reader.behind).max().unwrap_or(0)
    }
}
