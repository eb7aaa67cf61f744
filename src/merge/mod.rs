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
//! | file | subject |
//! | --- | --- |
//! | `tables`, `state`, `stamps` | the seam to a database; what merging keeps in it; when rows were written |
//! | `message`, `packing`, `rules` | what writers exchange, and its bytes; what an operator configures |
//! | `apply`, `cell`, `journal` | one transaction at its place; one column written twice; undoable writes |
//! | `outbox`, `footprint` | a writer's own batches; whether their order matters |
//! | `progress`, `merger` | what counts, and the horizon; a round |
//! | `agreement`, `reload` | whether writers are equal; taking over another writer's state |
//!
//! Nothing here knows SQLite, a socket or a clock: `tests/merge` builds this folder alone, beside a dumb twin.
//!
//! # What merging cannot promise
//!
//! Invariants that no constraint states, and that an acknowledged transaction stays: until it is confirmed it may be held.

pub(crate) mod agreement;
mod apply;
mod cell;
mod footprint;
mod journal;
pub(crate) mod merger;
pub(crate) mod message;
pub(crate) mod outbox;
pub(crate) mod packing;
pub(crate) mod progress;
pub(crate) mod reload;
mod rules;
pub(crate) mod stamps;
pub(crate) mod state;
pub(crate) mod tables;

pub use rules::{Rule, Rules};
