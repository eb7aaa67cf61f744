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
//! [`compare`] narrows; [`work`] keeps what was found until it is applied; [`apply`] writes in batches that tune
//! themselves ([`tuner`]) and holds the rows that cannot be written ([`held`]); `deferred` brings in rows that refer to
//! each other; `recent` finds what is new; [`mod@diff`] and [`run`] are the two commands.
//!
//! # What is left out
//!
//! A and B are not locked against each other: `sync` makes B equal to what A was when the round began. Two
//! writers, one on each side, are another matter: B's own changes are overwritten. Of A's schema changes, `--create` follows
//! only new tables and columns.

pub mod apply;
pub mod compare;
mod create;
mod cycle;
mod deadlock;
mod deferred;
pub mod diff;
mod dry_run;
pub mod event;
mod fill;
pub(crate) mod finished;
mod give_way;
mod guard;
pub mod held;
mod hidden;
mod identity;
mod indexes;
mod job;
pub mod keep;
pub mod key_collisions;
pub(crate) mod log;
mod long_reads;
mod look;
pub(crate) mod loops;
pub mod options;
mod outgrown_key;
pub mod pair;
mod parents;
mod pause;
pub mod position;
mod prepare;
mod questions;
mod rate;
mod recent;
mod refused;
mod relink;
pub(crate) mod reporter;
mod retry;
pub mod run;
mod shadows;
mod site;
mod source_check;
mod sources;
mod stamp;
pub mod tuner;
mod unequal_keys;
mod version_scan;
pub mod versions;
mod walk;
pub mod work;

pub use diff::{DiffReport, RowDifference, TableDiff, diff};
#[allow(deprecated, reason = "the released name stays available")]
pub use dry_run::{DRY_RUN_ROWS, FORESEEN};
pub use event::Event;
pub use options::{DiffOptions, MaxDelete, SyncOptions};
pub use pair::{NotCompared, Pair, Selection};
pub use pause::Paused;
pub use run::{SyncReport, TableReport, sync_once};

/// Use [`key_collisions`].
#[deprecated(note = "renamed to `key_collisions`")]
pub mod collide {
    pub use super::key_collisions::refuse_collisions;
}
