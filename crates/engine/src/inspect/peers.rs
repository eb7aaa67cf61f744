//! The other nodes that a copy knows of.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::database::Database;
use crate::state::lock;

/// Another node. A follower may know its leader only by its address.
pub struct KnownPeer {
    pub name: Option<String>,
    pub address: String,
    /// False if only a queue names the address, so that it must not get this node's token.
    pub may_dial: bool,
}

/// What the other nodes of a database do not hear of this copy through replication.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyFacts {
    member: Option<String>,
    /// The member from which it gets its commits.
    source: Option<String>,
    /// The undone commits that it holds.
    undone: u64,
}

impl Database {
    /// Never waits for storage.
    pub fn known_peers(&self) -> Vec<KnownPeer> {
        let shared = self.shared();
        let mut direct = lock(&shared.readers).addresses();
        let followers = self.replication_status().into_iter().flat_map(|it| it.followers);
        direct.extend(followers.map(|follower| (follower.node, follower.url)));

        let mut by_queue = BTreeMap::new();
        for report in lock(&shared.queue).destinations.values() {
            by_queue.insert(Some(report.node.clone()), report.url.clone());
        }
        if let Some(merge_state) = shared.merge_state() {
            for (name, _, other) in &lock(&merge_state.view).writers {
                by_queue.extend(other.as_ref().map(|it| (Some(name.clone()), it.beat.url.clone())));
            }
        }

        let mut direct: Vec<_> = direct.into_iter().map(|(name, url)| (Some(name), url)).collect();
        // Clients' writes and tokens are forwarded to this address.
        direct.extend(self.writer_url().map(|url| (None, url)));
        // In a chain, its source is another node than the leader.
        let source = shared.membership.state().source.clone().filter(|(_, route)| route.len() > 1);
        direct.extend(source.map(|(url, _)| (None, url)));
        let direct =
            direct.into_iter().map(|(name, address)| KnownPeer { name, address, may_dial: true });
        let by_queue = by_queue.into_iter().map(|(name, address)| {
            let may_dial = shared.addresses.may_dial(&shared.options, &address);
            KnownPeer { name, address, may_dial }
        });
        direct.chain(by_queue).filter(|peer| !peer.address.is_empty()).collect()
    }

    /// Never waits for storage.
    pub fn copy_facts(&self) -> CopyFacts {
        let state = self.shared().membership.state();
        let source = state.source.as_ref().and_then(|(_, route)| route.last());
        CopyFacts {
            member: state.file.anchor.map(|_| state.file.id.to_string()),
            source: source.map(ToString::to_string),
            undone: self.shared().undone_count(),
        }
    }
}
