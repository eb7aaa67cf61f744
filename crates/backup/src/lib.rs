//! Continuous backups: snapshots of a database, and the commits after them, in a folder or an object store.
//!
//! ```text
//! version     0        1000                 2400          3100
//! snapshots   S                             S
//! epoch 1     ├─ segment ─┼─── segment ───┼─ segment ─╌╌┤          ╌╌ undone by the failover
//! epoch 2                                            ├─ segment ─┤
//! ```
//!
//! A commit states its time, the chain that it continues, and the digest after it. So a restore applies commits as a
//! follower does, and every moment that it builds is checked against what the leader stated then.
//!
//! # Invariants
//!
//! - An object is written whole or not at all. A snapshot or segment never changes, and its name determines its content,
//!   so two processes that back up one database only write some commits twice.
//! - Only acknowledged commits are stored.
//! - There is no index. The names, and the lineage in each segment, say what can be restored.
//! - A second writer costs no stored commit, and no restore chooses between two histories that both went on.
//! - An object is deleted only after others have taken over every moment that is to be kept.
//!
//! | file | subject |
//! | --- | --- |
//! | `name`, `history` | the objects' names; what they can restore, and what may be merged. Both are pure |
//! | `moment`, `retention` | which version a time means (pure); which objects have expired |
//! | `objects`, `cipher`, `archive`, `recent` | folders and buckets; encryption; compressed objects on top of both; a cache for merging |
//! | `records`, `segment`, `catalog` | the format of a file of commits; reading a backup's commits across its files |
//! | `patch` | stores only what an update has changed in a large value |
//! | `standing`, `notes`, `survey`, `claims` | which branch counts (pure); the objects that say so; reading them; writing them |
//! | `lease`, `emptiness` | how one `run` waits for another, or replaces it; whether a location without a backup is the right one |
//! | `incomplete` | what a process says if it stops before its backup is complete |
//! | `origin`, `remote`, `export` | what a backup asks of a node; the same over HTTP; a database file as a response |
//! | `current_copy` | whether an export has all acknowledged writes, and no others |
//! | `shipper`, `maintenance` | stores new commits; takes snapshots, merges and expires |
//! | `uplink` | stores a commit at once, because an answer waits for it |
//! | `restore`, `verify`, `revert` | builds a moment; checks all of them; brings a running database back to one |
//! | `activity` | what the commits have changed, for choosing a moment |
//! | `scan` | finds damaged objects by their checksums |
//! | `fleet` | the backups of several databases together |
//! | `later` | the commits that such a restore undoes |
//!
//! # What is left out
//!
//! A backup cannot know of commits after its last object. If that object is lost, the backup ends earlier, until the
//! running shipper notices and stores those commits again.

pub mod activity;
mod archive;
mod catalog;
mod cipher;
mod claims;
mod current_copy;
mod emptiness;
pub mod export;
pub mod fleet;
mod history;
pub mod incomplete;
pub mod later;
pub mod lease;
mod maintenance;
mod moment;
mod name;
mod notes;
mod objects;
pub mod origin;
mod patch;
mod recent;
mod records;
mod remote;
pub mod restore;
mod retention;
pub mod revert;
mod scan;
mod scratch;
mod segment;
mod shipper;
mod standing;
mod survey;
#[cfg(test)]
mod tests;
mod uplink;
mod verify;

pub use archive::Archive;
pub use catalog::Catalog;
pub use cipher::check_key_file;
pub use emptiness::Surroundings;
pub use history::History;
pub use maintenance::BackupJob;
pub use name::BranchId;
pub use notes::Begun;
pub use objects::Place;
pub use remote::RemoteNode;
pub use retention::Shortening;
pub use scan::DamagedObject;
pub use scratch::{Scratch, scratch_failed};
pub use shipper::Shipper;
pub use standing::{Branch, BranchState, LeftOut};
pub use survey::Survey;
pub use uplink::Uplink;
pub use verify::{Verification, verify};
