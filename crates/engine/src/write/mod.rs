//! A writer's side of a database: runs clients' programs on the replica, and commits them in groups.
//!
//! ```text
//! session ─► write_queue ─► intake ─► writer ─► schedule ─┬─► in the group ─┬─► attempt: resume, run
//!                                                         └─► alone ────────┘
//! ```
//!
//! `commit` admits every commit, and makes those that need a group of their own. `unacknowledged` is its result.
//! `group` has the programs that wait for the next sync, and `transactions` those that are open. `brief` spares
//! their short statements the way to the writer's thread, and `lone_commit` does so for a lone client's commits.
//! `commit_wait` delays a commit for transactions with earlier keys.
//! `job` is what travels that way, and `idempotency` answers retries. Between groups run tasks: `replay` and `repair` have those that
//! write rows, and `recounter` checks the stored rows in the background. `outline`, `key_history` and `key_values` read
//! the log for `replay`.
//! `locks` and `prepared` are the tables behind locks and spanning transactions. `format` switches a database to format 2.
//! `former_mirror` makes a mirror's copy an ordinary database.

mod attempt;
mod brief;
pub(super) mod commit;
mod commit_wait;
pub(super) mod format;
mod former_mirror;
mod group;
pub(super) mod idempotency;
pub(super) mod intake;
pub(super) mod job;
pub(super) mod key_history;
pub(super) mod key_values;
pub(super) mod leader;
pub(super) mod locks;
mod lone_commit;
pub(super) mod outline;
pub(super) mod prepared;
pub(super) mod recounter;
pub(super) mod repair;
pub(super) mod replay;
mod resume;
pub(super) mod run;
mod schedule;
pub(super) mod transactions;
pub(super) mod unacknowledged;
pub(super) mod write_queue;
mod writer;
