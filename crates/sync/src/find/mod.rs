//! The second stage of a round: finds the rows that differ, in one snapshot of A.
//!
//! `snapshot` takes that snapshot without blocking A's writers, and `look` runs the stage. For a table with a version
//! column, `recent` checks the saved position and finds the new rows, `surplus` finds the deleted ones, and `walk`
//! chooses a range of the old ones. [`compare`] narrows a range down to rows, which [`work`] keeps until they are written.

mod clock;
pub(super) mod compare;
mod excerpt;
pub(super) mod look;
pub(super) mod questions;
pub(super) mod read_only;
mod recent;
pub(super) mod row_store;
pub(super) mod snapshot;
pub(super) mod surplus;
pub(super) mod versions;
mod walk;
pub(super) mod work;
