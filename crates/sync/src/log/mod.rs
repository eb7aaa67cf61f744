//! `sync --log`: follows a source by its log.
//!
//! The log supplies keys, a snapshot supplies rows, and anything that the log does not explain causes a comparison.
//!
//! ```text
//!   in A's snapshot   the rows of the log's keys, and a slice of the tables under comparison     reading, slices
//!   afterwards        compare the slices with B, and check their deletes                         differences
//!                     store the witness, then the rows, then the floor and the cursors           writing
//!                     confirm the floor to A
//! ```
//!
//! # Invariants
//!
//! - After a round, B equals that round's snapshot, apart from held rows and the ranges that wait for a comparison.
//! - The snapshot ends before anything is written, so a stuck B holds no lock in A.
//! - A comparison is stored no later than the witness of the round that caused it. Its cursor is stored no earlier
//!   than the rows up to that cursor.
//! - A round visits only the tables that it reads, and their parents.
//!
//! # What is left out
//!
//! Changes between two rounds arrive as their net effect. A large round takes several transactions in B. Only the walk
//! finds what another program has written in B.

mod ahead;
mod audit;
mod closing;
mod describe;
mod differences;
mod failures;
mod fetched;
mod finish;
mod follower;
mod guard;
mod hidden_writes;
pub mod monitor;
mod new_indexes;
mod reading;
mod related;
mod renames;
mod review;
mod saved;
mod schedule;
mod schemas;
mod slice_size;
mod slices;
mod stall;
mod state;
mod status;
mod surplus;
mod together;
mod triggers;
mod writing;

pub use finish::Finished;
pub(crate) use finish::{CutOver, ensure_no_open_writer};
pub use follower::{Follower, RoundSummary};
pub(crate) use follower::{RunHistory, SlotOrigin};
pub use status::PendingComparison;
