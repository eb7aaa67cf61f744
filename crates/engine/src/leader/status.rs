//! What a node reports about its leader and its followers.

use serde::{Deserialize, Serialize};
use syncline_base::change::member::{ListedFollower, Roster};
use syncline_base::quoting;

use crate::database::Database;
use crate::options::{Role, Ship};
use crate::state::lock;

/// A node's place among nodes with disks of their own.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationStatus {
    /// `leader` or `follower`.
    pub role: String,
    /// The id of its data directory.
    pub member: String,
    /// The leader's name, as far as this node knows.
    pub leader: Option<String>,
    /// The address that a follower gets its commits from; none while it reaches no source.
    pub source: Option<String>,
    /// `stream`, `pull`, `push` or `queue`.
    pub ship: String,
    /// Whether the leader acknowledges at `disk` because too few followers confirm.
    pub degraded: bool,
    /// Whether another node has a history that needs `syncline resolve`.
    pub needs_decision: bool,
    /// What an operator should know, with the next step; empty if all is well.
    pub note: String,
    /// In a cluster: how many followers confirm a write in this epoch.
    pub needed: Option<usize>,
    /// The listed followers.
    pub followers: Vec<FollowerStatus>,
}

/// A listed follower. Only the leader knows how far it is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FollowerStatus {
    /// Its node's name.
    pub node: String,
    /// The id of its data directory.
    pub member: String,
    /// Its address.
    pub url: String,
    /// False while it is joining.
    pub counts: bool,
    /// The last version that it has confirmed in this epoch.
    pub confirmed: Option<u64>,
    /// How many commits the leader has beyond that.
    pub behind: Option<u64>,
    /// How long ago it last confirmed.
    pub silent_ms: Option<u64>,
}

impl Database {
    /// None for a database that has neither a disk of its own nor followers.
    pub fn replication_status(&self) -> Option<ReplicationStatus> {
        let (shared, head) = (self.shared(), self.position().version.0);
        let state = shared.membership.state();
        state.file.anchor?;
        let follower = |ListedFollower { contact, counts }: &ListedFollower| {
            let led = state.leadership.epoch();
            let confirmed =
                led.and_then(|led| led.confirmations.of(contact.id)).map(|has| has.version.0);
            let heard = led.and_then(|led| led.followers.get(&contact.id)?.heard);
            FollowerStatus {
                node: contact.name.clone(),
                member: contact.id.to_string(),
                url: contact.url.clone(),
                counts: *counts,
                confirmed,
                behind: confirmed.map(|version| head.saturating_sub(version)),
                silent_ms: heard.map(|heard| heard.elapsed().as_millis() as u64),
            }
        };
        let (role, leader) = match self.role() {
            Role::Writer => ("leader", Some(shared.options.node.clone())),
            Role::Reader => ("follower", lock(&shared.source.writer).clone()),
        };
        let ship = match shared.options.replication.ship {
            Ship::Stream => "stream",
            Ship::Pull(_) => "pull",
            Ship::Push => "push",
            Ship::Queue => "queue",
        };
        Some(ReplicationStatus {
            role: role.into(),
            member: state.file.id.to_string(),
            leader,
            source: state.source.as_ref().map(|(url, _)| url.clone()),
            ship: ship.into(),
            degraded: state.leadership.is_degraded(),
            needed: state.file.record.roster.granted,
            needs_decision: state.disputed.is_some(),
            note: Some(state.note.clone())
                .filter(|note| !note.is_empty())
                .or_else(|| replaced(&state.file.record.roster))
                .unwrap_or_default(),
            followers: state.file.record.roster.followers.iter().map(follower).collect(),
        })
    }
}

/// A note on a listed follower whose address another directory has taken over.
fn replaced(roster: &Roster) -> Option<String> {
    let contacts = || roster.followers.iter().map(|listed| &listed.contact);
    let (_, old) = contacts()
        .enumerate()
        .find(|(i, old)| contacts().skip(i + 1).any(|new| new.url == old.url))?;
    Some(format!(
        "follower {} has a new data directory, and its old one is still listed: `{}` takes that off",
        old.name,
        quoting::command("syncline cluster remove URL {}", &[&old.id])
    ))
}
