//! A node's databases under a cluster's [manager](syncline_manager).
//!
//! | file | subject |
//! | --- | --- |
//! | `node` | the handle: starts the voter, opens databases, stops |
//! | `supervisor` | one loop for all databases: reports on them, and starts a candidacy when `manager::duty` says so |
//! | `hosted` | one database in that loop |
//! | `candidacy`, `election` | the steps of becoming the leader; whose acks count in a granted epoch |
//! | `application`, `founding` | the files of `syncline run`: who runs the command; their first epoch |
//! | `idle`, `sleep` | which databases sleep, where a node has many; a database without threads and open files |
//! | `placed` | databases that are created at run time: their copies, and how they move |
//! | `operations`, `requests` | what operators and other nodes ask for; the messages for that |
//! | `verify` | checks another node's copy for an operator |
//! | `drain` | whether the copies of a node have somewhere to go |
//! | `reset`, `recovery` | what an operator does when most voters are lost; when most copies of a database are |
//! | `restore_point` | where a database begins that is restored together with others |
//! | `status` | the cluster as this node sees it, with what is wrong and what to do |
//! | `tokens` | spreads revocations, and compares the nodes' tokens |
//! | `findings` | what each node finds wrong, and how that enters the status |
//!
//! Commits travel as they do between nodes that were joined by hand, through `engine::leader`.

mod application;
mod candidacy;
mod drain;
mod election;
mod findings;
mod founding;
mod hosted;
mod idle;
mod node;
mod operations;
mod placed;
mod recovery;
mod requests;
mod reset;
mod restore_point;
mod sleep;
mod status;
mod supervisor;
mod tokens;
mod verify;

pub use application::{ClusterApplication, Lead};
pub use node::{Cluster, ClusterOptions};
pub use placed::DatabaseEntry;
pub use placed::{CreateRequest, ListQuery, LocalCopies, Placed, PlacedHandle, PlacedOptions};
pub use recovery::{RecoveryPlan, StrandedDatabase};
pub use requests::{ClusterCommand, FillSource};
pub use status::ClusterReport;
pub use status::{ClusterDatabase, ClusterMember, ClusterNode, ClusterStatus, PlacedSummary};
pub use tokens::{ListedToken, TokenId, TokenList};
