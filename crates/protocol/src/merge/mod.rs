//! MERGE: what if two disagree?
//!
//! With one writer the answer is `refuse`, and nothing here runs. Many writers exchange whole transactions through one
//! ordered stream. **The stream's order decides what SQL decides; stamps decide columns.**
//!
//! ```text
//! stream      a1  b1  c1  a2 │ b2  a3          tables at a  =  the stream up to │, then a3 a4, unconfirmed
//!                            └ merged up to    a round      =  undo a4 a3; apply b2 a3; repeat a4
//! ```
//!
//! Only batches that share a row, a unique value or a parent with what came are undone. Stamps, conflicts and held
//! transactions are written when a transaction is confirmed, so they depend on the stream alone.
//!
//! Equal rows are not enough: they must be rows that clients wrote. Four rules hold a transaction that SQL would accept.
//!
//! 1. **Whole or held.** An operation that misses its row holds all. A delete must find its row as its writer saw it, and
//!    so must a write whose trigger has counted it. Deleting what is deleted is done, and some inserts *join* a row.
//! 2. **A write reaches only the row that its writer saw**, and a reference only that parent. Clocks never decide this.
//! 3. **What builds on a held transaction is held**, if its writer's tables still showed that.
//! 4. **Schema steps conflict too.** A step destroys only what its writer saw, and no value goes to a name that has lost
//!    its meaning.
//!
//! | file | subject |
//! | --- | --- |
//! | `tables`, `state` | the seam to a database; what merging keeps in it |
//! | `stamps`, `marks`, `sight` | when rows were written; what became of keys and names; how much a writer had seen |
//! | `message`, `packing`, `rules` | what writers exchange, and its bytes; what an operator configures |
//! | `apply`, `judge`, `migration`, `legacy` | one transaction at its place; the rules for rows, for steps, and for old batches |
//! | `transaction`, `cell`, `expiring` | a row that is written; one column written twice; its conflicts if no rule was chosen |
//! | `journal`, `parking` | undoable writes; the rows of a dropped table |
//! | `outbox`, `footprint` | a writer's own batches; whether their order matters |
//! | `progress`, `merger` | what counts, and the horizons; a round |
//! | `agreement`, `weight`, `reload` | whether writers are equal; whose history stays; taking over another writer's state |
//! | `notes`, `key_use`, `watch` | which rows the writer of a held transaction saw, and what has become of them |
//! | `backlog`, `replay`, `hazard` | the order of held transactions; the plan of a replay; what may forbid it |
//! | `rebase`, `recognition` | a held transaction's writes on the present rows; whether those are the rows it meant |
//!
//! A batch names the rules that judge it, and a writer makes batches only under the current ones. Outboxes and streams
//! also hold batches of earlier releases. Another writer may have merged those already, so their rules never change.
//!
//! Nothing here knows SQLite, a socket or a clock: `tests/merge` builds this folder alone, beside a dumb twin.
//!
//! # What merging cannot promise
//!
//! Invariants that no constraint states, and that an acknowledged transaction stays: until it is confirmed it may be held.
//! Nor what a client has only read: a column that is copied in one transaction and dropped in another can lose writes.

pub mod agreement;
mod apply;
pub mod backlog;
mod cell;
pub mod expiring;
mod footprint;
pub mod hazard;
mod journal;
mod judge;
pub mod key_use;
mod legacy;
pub(crate) mod marks;
pub mod merger;
pub mod message;
pub mod migration;
mod notes;
pub mod outbox;
pub mod packing;
mod parking;
pub mod progress;
mod rebase;
mod recognition;
pub mod reload;
pub mod replay;
mod rules;
mod sight;
pub mod stamps;
pub mod state;
pub mod tables;
mod transaction;
mod watch;
pub mod weight;

pub use rules::{Rule, Rules};
