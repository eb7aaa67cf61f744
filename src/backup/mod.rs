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
//! | `standing`, `notes`, `survey`, `claims` | which branch counts (pure); the objects that say so; reading them; writing them |
//! | `lease`, `emptiness` | how one `run` waits for another, or replaces it; whether a location without a backup is the right one |
//! | `incomplete` | what a process says if it stops before its backup is complete |
//! | `origin`, `remote`, `export` | what a backup asks of a node; the same over HTTP; a database file as a response |
//! | `shipper`, `maintenance` | stores new commits; takes snapshots, merges and expires |
//! | `restore`, `verify`, `revert` | builds a moment; checks all of them; brings a running database back to one |
//! | `fleet` | the backups of several databases together |
//! | `later` | the commits that such a restore undoes |
//!
//! # What is left out
//!
//! A backup cannot know of commits after its last object. If that object is lost, the backup ends earlier, until the
//! running shipper notices and stores those commits again.

mod archive;
mod catalog;
mod cipher;
mod claims;
mod emptiness;
pub(crate) mod export;
pub(crate) mod fleet;
mod history;
pub(crate) mod incomplete;
pub(crate) mod later;
pub(crate) mod lease;
mod maintenance;
mod moment;
mod name;
mod notes;
mod objects;
pub(crate) mod origin;
mod recent;
mod records;
mod remote;
pub(crate) mod restore;
mod retention;
pub(crate) mod revert;
mod scratch;
mod segment;
mod shipper;
mod standing;
mod survey;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use archive::Archive;
pub(crate) use catalog::Catalog;
pub(crate) use cipher::check_key_file;
pub(crate) use emptiness::Surroundings;
pub(crate) use history::History;
pub(crate) use maintenance::BackupJob;
pub(crate) use name::BranchId;
pub(crate) use notes::Begun;
pub(crate) use objects::Place;
pub(crate) use remote::RemoteNode;
pub(crate) use retention::Shortening;
pub(crate) use scratch::{Scratch, scratch_failed};
pub(crate) use shipper::Shipper;
pub(crate) use standing::{Branch, BranchState, LeftOut};
pub(crate) use survey::Survey;
pub(crate) use verify::{Verification, verify};
