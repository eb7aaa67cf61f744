//! Finds the rows that differ, in one snapshot of A.
//!
//! `snapshot` takes that snapshot without blocking A's writers. For a table with a version column, `recent` checks the
//! saved position and finds the new rows, `surplus` finds the deleted ones, and `walk` chooses a range of the old ones,
//! which `ranges` compares.

mod clock;
mod excerpt;
pub(crate) mod ranges;
pub(crate) mod recent;
pub(crate) mod snapshot;
pub(crate) mod surplus;
pub(crate) mod versions;
pub(crate) mod walk;
