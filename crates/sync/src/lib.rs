//! Table sync: compares two databases, lists the rows that differ, and makes them equal.
//!
//! ```text
//!            ┌── versions ── rows above the mark ────────────────┐
//!   A ───────┤                                                   ├─ batches ─▶ B, with the position
//!            └── ranges ──── digests, narrowed where they differ ┘             in one transaction
//! ```
//!
//! A version column finds new rows quickly. It misses deletes, restores and late commits of old versions, and equal
//! counts or maximum versions prove nothing. So rounds also compare one key range of each table by digests. This
//! *walk* covers the table within a configured time.
//!
//! ```text
//!   both hold            1:210  2:221  3:234  4:245
//!   a snapshot of A is taken; row 3 is updated and synced
//!                        A, B   3:257
//!   the snapshot is restored
//!                        A      3:234                    B      3:257
//!   "delete all above A's maximum" removes row 3 from B, and no comparison of versions brings it back.
//!   Here: B's rows above A's maximum are looked up in A; row 3 is there, and is written over.
//! ```
//!
//! [`mod@diff`] and [`run`] are the two commands, and `log` follows a source by its log instead. The folders are the
//! stages of a round, which pass one `job` for each table along:
//!
//! ```text
//!   pair ─▶ find ─▶ guard ─▶ write ─▶ record          repeat: the next round, after a pause or an error
//! ```
//!
//! # What is left out
//!
//! A and B are not locked against each other: `sync` makes B equal to what A was when the round began. Two
//! writers, one on each side, are another matter: B's own changes are overwritten. Of A's schema changes, `--create` follows
//! only new tables and columns.

#![cfg_attr(
    not(all(feature = "mysql", feature = "postgres")),
    allow(dead_code, unused_imports, reason = "those features use the rest")
)]

mod contention;
pub mod diff;
mod dry_run;
pub mod endpoint;
mod event;
mod find;
mod guard;
mod job;
pub mod log;
mod memory;
mod options;
mod pair;
mod record;
pub mod repeat;
mod run;
mod sides;
pub mod write;

pub use diff::{DiffReport, RowDifference, TableDiff, diff};
pub use dry_run::DRY_RUN_ROWS;
pub use event::Event;
pub use find::compare::Totals;
pub use find::work::Counts;
pub use options::{DiffOptions, SyncOptions};
pub use pair::{NotCompared, Selection};
pub use run::{SyncReport, TableReport, sync_once};
