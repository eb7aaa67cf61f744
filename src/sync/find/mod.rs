//! The second stage of a round: finds the rows that differ, in one snapshot of A.
//!
//! `look` runs the stage. For a table with a version column, `recent` checks the saved position and finds the new rows,
//! and `walk` chooses a range of the old ones. [`compare`] narrows a range down to rows, which [`work`] keeps until they
//! are written.

pub(super) mod compare;
pub(super) mod long_reads;
pub(super) mod look;
pub(super) mod questions;
pub(super) mod recent;
mod version_scan;
pub mod versions;
pub(super) mod walk;
pub mod work;
