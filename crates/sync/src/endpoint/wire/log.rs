//! The calls by which `sync --log` reads a node's log.

use serde::{Deserialize, Serialize};
use syncline_base::change::Position;

use crate::endpoint::Plan;
use crate::endpoint::watch::Cause;

/// An opaque call to a node's log.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LogRequest(pub LogCall);

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogCall {
    /// Returns the node's position, and a [`Cause`] if its log does not contain all of these positions.
    Start { known: Vec<Position> },
    /// Sets the session's followed tables.
    Follow { plans: Vec<Plan> },
    /// Returns whether the node has left this position within the time.
    Wait { at: Position, millis: u64 },
    /// Begins a snapshot. Returns a [`LogSnapshot`], or null if the tables must be described and followed again.
    Begin { floor: Position, witness: Position },
    /// Returns a position that includes every acknowledged write.
    CatchUp,
    /// Returns descriptions of the transactions that may still commit.
    OpenWriters,
}

/// What has changed between the floor and a snapshot. A frame of keys follows for each table in `keyed`.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogSnapshot {
    pub position: Position,
    pub compared: Vec<(String, Cause)>,
    pub keyed: Vec<String>,
}
