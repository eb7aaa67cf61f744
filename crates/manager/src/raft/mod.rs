//! The consensus group under the cluster manager: a small map with compare-and-set, replicated by openraft.
//!
//! The group does not interpret its values. Nodes of different versions therefore apply its log alike, and the rules
//! that compute the next value stay pure functions elsewhere.
//!
//! | file | subject |
//! | --- | --- |
//! | `register` | the map, and the one command that changes it |
//! | `file` | the SQLite file, and the voter's id in it |
//! | `storage` | openraft's log and state machine over that file |
//!
//! Left out: the network, which `manager` brings, and linearizable reads. A stale read only makes a swap fail.

mod file;
mod register;
mod storage;
#[cfg(test)]
mod tests;

pub use file::RaftFile;
pub use register::{RaftTypes, Register, Swap};
pub use storage::{LastState, RaftStorage};
