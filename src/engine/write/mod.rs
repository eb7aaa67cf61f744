//! A writer's side of a database: runs clients' programs on the replica, and commits them in groups.
//!
//! ```text
//! session ─► write_queue ─► intake ─► writer ─┬─► group ─► run ─┬─► Leader: begin, commit
//!                                             └─── alone ─► run ┘
//! ```
//!
//! `job` is what travels that way, and `idempotency` answers retries. Between groups run tasks: `repair` has those that
//! write rows, and `recounter` checks the stored rows in the background.
//! `locks` and `prepared` are the tables behind locks and spanning transactions. `format` switches a database to format 2.

pub(super) mod format;
mod group;
pub(super) mod idempotency;
mod intake;
pub(super) mod job;
pub(super) mod leader;
pub(super) mod locks;
pub(super) mod prepared;
pub(super) mod recounter;
pub(super) mod repair;
pub(super) mod run;
pub(super) mod write_queue;
pub(super) mod writer;
