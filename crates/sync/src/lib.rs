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
//! [`mod@diff`] compares. A sync runs rounds, which find their changes by `polling` or in the source's [`log`]. Both kinds
//! pass one `job` for each table through the same stages. Each module names only those in the rows below its own:
//!
//! ```text
//!   repeat                       the next round, after a pause or an error
//!   polling  log                 one round
//!   diff
//!   schema  write                what B lacks: tables and counters; rows
//!   guard                        what must not be written
//!   find  site                   what differs; what a site tells its centre
//!   job                          a table's state during a round
//!   memory                       what a process keeps between rounds
//!   limit  report                the delete guard's rules; the result
//!   record  give_way             the saved state; waiting for other sessions
//!   options  contention  compare
//!   pair                         which tables belong together
//!   sides  event  display
//!   endpoint                     one database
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

mod compare;
mod contention;
pub mod diff;
mod display;
pub mod endpoint;
mod event;
mod find;
mod give_way;
mod guard;
mod job;
mod limit;
pub mod log;
mod memory;
mod options;
mod pair;
mod polling;
mod record;
pub mod repeat;
mod report;
mod schema;
mod sides;
mod site;
mod write;

pub use compare::Totals;
pub use compare::work::Counts;
pub use diff::{DiffReport, RowDifference, TableDiff, diff};
pub use display::show;
pub use event::Event;
pub use options::{DiffOptions, SyncOptions};
pub use pair::{NotCompared, Selection};
pub use polling::dry_run::DRY_RUN_ROWS;
pub use polling::run::sync_once;
pub use record::held::Held;
pub use report::{SyncReport, TableReport};
