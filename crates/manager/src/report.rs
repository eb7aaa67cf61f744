//! What the nodes of a cluster tell each other in their heartbeats. None of it changes with a write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use syncline_base::change::capability::{Capabilities, Capability, release_too_old};
use syncline_base::change::member::{Contact, MemberId};
use syncline_base::change::{Epoch, Version};
use syncline_base::error::Result;

/// One node's copy of one database.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyReport {
    /// The directory that holds the copy.
    pub id: MemberId,
    /// The term of its position.
    pub term: u64,
    /// The last term that it was sealed for.
    pub promised: u64,
    pub activity: Activity,
    /// Until the first epoch is complete: where it stands, if it has data.
    pub first_rank: Option<(Epoch, Version)>,
    /// Set by a leader whose followers are too slow, under `on_timeout = "degrade"`.
    pub wants_degrade: bool,
    /// Its disk is full, except for the reserve.
    pub is_disk_low: bool,
    /// Its rows or its schema are known to differ from its commits.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// A placed copy is known to have no commit: it is new, or its files are gone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_empty: bool,
    /// This node needs a placed database open: for a client, or for work of its own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_wanted: bool,
    /// A placed copy has just opened, and gets a moment to find its leader before that counts as a problem.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_opening: bool,
    /// Whether the node backs up this configured database when it leads. For placed databases, see [`NodeTraits`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_backup: bool,
    /// Until the first epoch is complete: whether the node would restore a backup as the first leader.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub starts_from_backup: bool,
    /// Where a closed copy stands, if this process has had it open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed_at: Option<Version>,
    /// Until the first epoch is complete: a hash of the application's file, if the node has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_hash: Option<u64>,
    /// The node's command has failed, so it leaves the lead to others.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub declines: bool,
    /// Set for a further file of a command: whether the node leads the first one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leads_main: Option<bool>,
}

impl CopyReport {
    pub fn leads(&self) -> bool {
        self.activity == Activity::Leader
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Activity {
    Leader,
    Candidate,
    /// It keeps up with its source.
    Follower,
    /// It has another database, until an operator decides.
    Disputed,
    /// Its disk is full.
    Full,
    /// Its disk has stopped syncing.
    Stalled,
    /// A placed copy that is not in use. It opens when any copy is wanted.
    Closed,
    /// A placed copy that does not open.
    Failed,
    /// A placed copy that has stored its tombstone, and is closed for good.
    Dropped,
    /// A placed copy that the register has no record of, with the serial of the placement that it has stored.
    Unrecorded(u64),
    /// It loads a copy, or reaches no leader. An activity that only a later version knows is read as this one.
    #[default]
    #[serde(other)]
    Behind,
}

impl Activity {
    /// Whether asking this copy for a promise has no point.
    pub fn is_out(self) -> bool {
        matches!(
            self,
            Activity::Stalled | Activity::Failed | Activity::Dropped | Activity::Unrecorded(_)
        )
    }

    /// Whether it can neither lead nor follow at the moment.
    pub fn is_inactive(self) -> bool {
        self.is_out() || self == Activity::Closed
    }
}

/// What a node says about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeTraits {
    pub zone: String,
    /// Where it serves clients.
    pub advertise: String,
    pub takes_copies: bool,
    /// The digest of its list of tokens. Release 0.5.0 has none, and is not asked for that list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens: Option<u64>,
    /// It backs up the placed databases that it leads.
    pub has_backup: bool,
    pub is_disk_low: bool,
    pub is_disk_stalled: bool,
    /// Its settings ask it to restore several databases together.
    pub plans_restores: bool,
    pub capabilities: Capabilities,
    /// The files of the command that it would run, the first one first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
}

/// What the node `name` supports, which has answered with these traits. Fails if its release is too old.
pub(super) fn supported_capabilities(
    name: &str,
    traits: Option<&NodeTraits>,
) -> Result<Capabilities> {
    match traits {
        Some(traits) if traits.capabilities.is_supported() => Ok(traits.capabilities),
        _ => Err(release_too_old(name)),
    }
}

/// By the name of the database, or by its key if it is a placed one. Every decision takes a snapshot of thousands of them, so
/// clones share their entries.
pub type CopyReports = RedBlackTreeMapSync<String, CopyReport>;

/// By node: the keys of the configuration in which a majority agrees on another value than its own.
pub type Outvoted = BTreeMap<String, Arc<BTreeSet<String>>>;

/// A node as this one sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Neighbour {
    pub contact: Contact,
    pub is_voter: bool,
    /// It belongs to the cluster, and learns the register, but has no vote.
    pub is_learner: bool,
    /// As of its last answer, however old that is.
    pub traits: Option<NodeTraits>,
    /// Its place among the nodes that an operator wants to lead all databases.
    pub preference: Option<usize>,
    /// The settings in which a majority agrees on another value than its own. None until it has recorded them.
    pub outvoted_in: Option<Arc<BTreeSet<String>>>,
    /// It has answered within the last lease. Otherwise the fields below are empty.
    pub answers: bool,
    /// Another directory answers under this voter's name, and has yet to join.
    pub is_replaced: bool,
    /// It is shutting down.
    pub is_leaving: bool,
    /// The names of the nodes whose heartbeats it has answered within the last lease.
    pub reached_by: BTreeSet<String>,
    pub copies: CopyReports,
}

impl Neighbour {
    /// None unless it would run a command.
    pub fn files(&self) -> Option<&[String]> {
        self.traits.as_ref().map(|it| &it.files[..]).filter(|files| !files.is_empty())
    }

    pub fn plans_restores(&self) -> bool {
        self.traits.as_ref().is_some_and(|it| it.plans_restores)
    }

    /// Whether its settings are about to be recorded. Release 0.5.0 records none.
    pub fn has_unrecorded_settings(&self) -> bool {
        let announced =
            (self.contact.name.as_str(), self.traits.as_ref().map(|it| it.capabilities));
        self.belongs()
            && self.outvoted_in.is_none()
            && Capability::Settings.check([announced]).is_ok()
    }

    /// False before it has joined, and after it was removed.
    pub fn belongs(&self) -> bool {
        self.is_voter || self.is_learner
    }
}
