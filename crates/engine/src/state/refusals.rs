//! The nodes that fetch from this leader, but refuse its history until an operator decides.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Such a node keeps asking. One that has been silent for this long has stopped, or follows another leader.
const SILENT: Duration = Duration::from_secs(15);
const MAX_NODES: usize = 64;

/// When each node last refused, by name.
#[derive(Default)]
pub(crate) struct Refusals(BTreeMap<String, Instant>);

impl Refusals {
    pub fn record(&mut self, node: &str, does_refuse: bool) {
        self.0.retain(|known, heard| known != node && heard.elapsed() < SILENT);
        if does_refuse && self.0.len() < MAX_NODES {
            self.0.insert(node.into(), Instant::now());
        }
    }

    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        let recent = self.0.iter().filter(|(_, heard)| heard.elapsed() < SILENT);
        recent.map(|(node, _)| node.as_str())
    }
}
