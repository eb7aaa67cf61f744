//! Which nodes have other settings than the majority. `duty` keeps those from leading, and `plan` from
//! having all copies of a database.
//!
//! Each node records its settings in the register when it starts. Heartbeats would not do: a failover is decided while
//! one node is down, and its values are what tells the right one of two survivors from the wrong one.
//!
//! Each key is decided on its own, among the nodes that have recorded it. So a key that a release adds is no difference,
//! and a second difference does not hide the first.
//!
//! Left out: the finding, which `findings` makes from what the running nodes report.

use std::sync::Arc;

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_protocol::order::placement::is_key;

use super::directory::{NODE_SETTINGS_PREFIX, NodeSettings, Settings};
use super::group::Manager;
use super::report::{Neighbour, Outvoted};
use crate::raft::Swap;

pub const LIMITS: &str = "limits.";
pub const TEMPLATE: &str = "template.";

/// What the keys of a database begin with. `database` is its key in the register.
pub fn section_of(database: &str) -> String {
    if is_key(database) { TEMPLATE.into() } else { format!("databases.{database}.") }
}

pub fn outvoted(nodes: &NodeSettings) -> Outvoted {
    let is_outvoted = |key: &String, own: &String| {
        let values = || nodes.values().filter_map(|settings| settings.get(key));
        let has_majority =
            |value| 2 * values().filter(|it| *it == value).count() > values().count();
        values().any(|value| value != own && has_majority(value))
    };
    let keys_of = |settings: &Settings| {
        let lost = settings.iter().filter(|(key, own)| is_outvoted(key, own));
        Arc::new(lost.map(|(key, _)| key.clone()).collect())
    };
    nodes.iter().map(|(name, settings)| (name.clone(), keys_of(settings))).collect()
}

/// A limit, or a key of `section`, in which a majority agrees on another value than that of `node`.
pub fn outvoted_key<'n>(node: &'n Neighbour, section: &str) -> Option<&'n String> {
    let keys = node.outvoted_in.as_ref()?;
    keys.iter().find(|key| key.starts_with(section) || key.starts_with(LIMITS))
}

/// Refuses a command that would make `node` lead with its own value of `key`.
pub fn differs_from_most(node: &str, key: &str) -> Error {
    Error::invalid(codes::CONFIG_CONFLICT, format!("{node} differs from most nodes in {key}")).hint(
        "correct its configuration and restart it, or first change the other nodes; `syncline cluster status` shows the values",
    )
}

impl Manager {
    /// Ends once the register has this node's settings.
    pub async fn record_settings(self: Arc<Self>, own: Arc<Settings>) {
        let key = format!("{NODE_SETTINGS_PREFIX}{}", self.contact.name);
        while self.directory().node_settings.get(&self.contact.name) != Some(&own) {
            let is_listed = self.nodes().iter().any(|node| node.id == self.contact.id);
            if is_listed && self.leader().is_some() {
                // Without a majority this fails, and is repeated.
                let _ = self.submit_and_learn(Swap::new(&key, self.revision(&key), &*own)).await;
            }
            tokio::time::sleep(self.channels.lease / 50).await;
        }
    }

    /// The settings of the cluster's nodes, as far as they are recorded. `own` may be newer than this node's record.
    pub fn node_settings(&self, own: &Arc<Settings>) -> NodeSettings {
        let nodes = self.nodes();
        let mut recorded = self.directory().node_settings.clone();
        recorded.insert(self.contact.name.clone(), own.clone());
        recorded.retain(|name, _| nodes.iter().any(|node| node.name == *name));
        recorded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each node has one character for each key, and `-` for a key that it lacks.
    fn lost_keys(nodes: &[&str]) -> Vec<String> {
        let settings = |values: &str| {
            let known = values.char_indices().filter(|(_, value)| *value != '-');
            Arc::new(known.map(|(key, value)| (key.to_string(), value.to_string())).collect())
        };
        let nodes = nodes.iter().enumerate().map(|(name, it)| (name.to_string(), settings(it)));
        outvoted(&nodes.collect()).values().map(|keys| keys.iter().cloned().collect()).collect()
    }

    #[test]
    fn only_a_majority_of_the_nodes_that_have_a_key_outvotes_another() {
        assert_eq!(lost_keys(&["a", "a", "b"]), ["", "", "0"]);
        assert_eq!(lost_keys(&["a", "a", "b", "b"]), [""; 4]);
        assert_eq!(lost_keys(&["a", "b", "c"]), [""; 3]);
        assert_eq!(lost_keys(&["a-", "a-", "ax"]), [""; 3], "a new key");
        assert_eq!(lost_keys(&["ax", "ay", "bz"]), ["", "", "0"], "beside another difference");
    }
}
