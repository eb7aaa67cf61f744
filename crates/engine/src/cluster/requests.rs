//! What one node of a cluster asks another, apart from the manager's and the databases' own messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use syncline_backup::fleet::Cuts;
use syncline_base::change::Timestamp;
use syncline_base::change::member::Contact;
use syncline_base::error::Result;
use syncline_base::wire_error::WireError;
use syncline_manager::{MANAGER, Manager, call_json, changes_voters, from_json};

use crate::database::verdict::Finding;
use crate::mirror::published::ApplicationStatus;

/// The node's address on a channel. No database can have this name.
pub(super) const NODE: &str = "/node";

/// What a new database gets its rows from.
#[derive(Clone, Serialize, Deserialize)]
pub enum FillSource {
    /// By name.
    Database(String),
    /// As the leader sees that place. Without a time, the newest moment.
    Backup { place: String, at: Option<Timestamp> },
}

#[derive(Serialize, Deserialize)]
pub(super) enum NodeRequest {
    Inspect,
    Tokens,
    Promote { database: String, accept_loss: bool },
    PreparedParts,
    LocalOnly { keys: Vec<String>, wait: Duration },
    UnmanagedLocalOnly,
    Usage { keys: Vec<String> },
    Versions { keys: Vec<String> },
    Memories { keys: Vec<String> },
    Verify { database: String },
    Fill { key: String, source: FillSource },
    Halves { cuts: Cuts },
}

impl NodeRequest {
    pub async fn send<T: DeserializeOwned>(
        self,
        manager: &Manager,
        to: &Contact,
        within: Duration,
    ) -> Result<T> {
        call_json(&manager.channels, (&to.url, NODE), &self, within).await
    }
}

/// A call on a channel that does what an operator's command does.
pub enum ClusterCommand {
    ChangeVoters,
    Promote { database: String },
    Verify { database: String },
}

impl ClusterCommand {
    pub fn of(recipient: &str, request: &[u8]) -> Option<ClusterCommand> {
        match recipient {
            MANAGER if changes_voters(request) => Some(ClusterCommand::ChangeVoters),
            NODE => match from_json(request).ok()? {
                NodeRequest::Promote { database, .. } => Some(ClusterCommand::Promote { database }),
                NodeRequest::Verify { database } => Some(ClusterCommand::Verify { database }),
                NodeRequest::Inspect
                | NodeRequest::Tokens
                | NodeRequest::Usage { .. }
                | NodeRequest::Versions { .. }
                | NodeRequest::Memories { .. }
                | NodeRequest::PreparedParts
                | NodeRequest::Halves { .. }
                | NodeRequest::LocalOnly { .. }
                | NodeRequest::UnmanagedLocalOnly
                | NodeRequest::Fill { .. } => None,
            },
            _ => None,
        }
    }
}

/// What changes too often for a beat.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct CopyDetail {
    pub version: u64,
    /// Why it cannot begin an epoch.
    pub obstacle: Option<WireError>,
    /// Why a placed copy cannot be opened or deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<WireError>,
    /// Set for the first file of an application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<ApplicationStatus>,
    /// Set only in the entry with the key [`NODE`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<FindingsReport>,
    /// In the same entry: the node still looks for databases that it remembers from before a reset.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_searching: bool,
}

/// Everything that one node finds wrong.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FindingsReport {
    /// The findings about the node as a whole.
    pub node: Vec<Finding>,
    pub databases: Vec<SharedFinding>,
    /// Whether the node reaches the manager. A node that does not cannot become a leader.
    pub has_manager: bool,
    /// The nodes that this node does not reach, or that do not reach it.
    pub disconnected: Vec<String>,
    /// The settings that must be the same at all nodes, by key.
    pub settings: BTreeMap<String, String>,
    /// The databases of this node that the cluster does not manage.
    pub unmanaged: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct SharedFinding {
    pub finding: Finding,
    pub databases: BTreeSet<String>,
}

pub(super) type CopyDetails = BTreeMap<String, CopyDetail>;
