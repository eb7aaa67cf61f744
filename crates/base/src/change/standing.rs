//! What a copy stores about itself.

use super::{Lineage, Position, Tag, Timestamp, Version};

/// A copy's stored metadata.
#[derive(Debug, Clone, PartialEq)]
pub struct Standing {
    /// The copy's position.
    pub position: Position,
    /// The epoch's random tag.
    pub tag: Tag,
    /// When its last commit was made.
    pub at: Timestamp,
    /// The last version at which stored rows were recounted and agreed.
    pub verified: Version,
    /// The writer that holds the epoch, if any.
    pub holder: Option<Holder>,
    /// The epochs in a copy's history, oldest first.
    pub lineage: Lineage,
}

/// The writer that holds the epoch of a backing database.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Holder {
    /// The node's name.
    pub node: String,
    /// The random id of its data directory. Readers prove their reports with it, so it must stay in the database.
    pub directory: String,
    /// Its process.
    pub pid: u32,
    /// The address at which other nodes reach it.
    pub advertise: String,
    /// When its lease expires.
    pub lease: Timestamp,
}
