//! The cluster manager: a small consensus group that knows each database's epoch, members and leader, and nothing else.
//!
//! ```text
//!   presence ── heartbeats: who answers, what each copy does ──┐
//!                                                              ├──► duty: should this node ask for an epoch?
//!   group ───── the register: complete and tried epochs ───────┘
//! ```
//!
//! Commits never pass through here, so writes and reads go on while the manager is away. Only failovers and changes of
//! members wait for it.
//!
//! # Invariants
//!
//! 1. **A record changes only by compare-and-set**, in Raft's order. A node may read a stale record, but a swap that is
//!    based on one fails.
//! 2. **A voter is a data directory, not a name or an address.** A wiped node has forgotten its votes, so it has a new
//!    id, and joins as a new voter.
//! 3. **A cluster forms once**: only when every node that any participant knows of answers that it has none, or an
//!    operator has given that node up.
//! 4. **Heartbeats and timers decide only when to act.** A late or wrong report can cost a failover, and never a write.
//!    What makes an epoch safe is in `order::grant`; `engine::cluster` takes the steps.
//!
//! | file | subject |
//! | --- | --- |
//! | `group` | this node's voter: reads and swaps records |
//! | `directory` | the register's keys, and its values parsed |
//! | `voters` | adds and removes nodes; at most five of them vote |
//! | `formation`, `census` | forms the group once, or joins it; which nodes count for that |
//! | `memory`, `missing` | the nodes and databases that outlast a reset; the databases that are not found again |
//! | `presence`, `report` | one heartbeat between two nodes, whatever the number of databases |
//! | `agreement` | each node's settings, and in which of them a majority differs |
//! | `duty` | pure: when a node becomes a candidate, and with which members |
//! | `plan` | pure: where placed databases should be, and which nodes should vote |
//! | `raft`, `change_log` | the consensus group that keeps the register; which keys or reports have changed |
//! | `network` | the messages, as JSON over `transport::channel` |

pub mod agreement;
mod census;
mod change_log;
pub mod directory;
pub mod duty;
mod formation;
mod group;
mod memory;
mod missing;
mod network;
pub mod plan;
pub mod presence;
pub mod raft;
pub mod report;
mod voters;

pub use census::Seeds;
pub use group::Manager;
pub use memory::{FormerCluster, FormerDatabase};
pub use network::{MANAGER, call_json, changes_voters, from_json, to_json};
pub use voters::{check_reachable, unknown_node};
