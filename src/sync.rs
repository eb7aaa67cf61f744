//! Comparing two databases, and making the second equal to the first. They are called A and B.
//!
//! # Example: copy the tables of one file to another
//!
//! ```no_run
//! use std::sync::atomic::AtomicBool;
//! use syncline::endpoint::{open::open, sqlite::Access};
//! use syncline::sync::{SyncOptions, sync_once};
//!
//! # fn main() -> syncline::error::Result<()> {
//! let (mut a, mut b) = (open("a.db", Access::Read)?, open("b.db", Access::Write)?);
//! let options = SyncOptions { create: true, ..SyncOptions::default() };
//! let report = sync_once(&mut (&mut *a, &mut *b), &options, &AtomicBool::new(false), &mut |_| {})?;
//! assert!(report.done());
//! # Ok(())
//! # }
//! ```

use std::sync::atomic::AtomicBool;

pub use syncline_base::max_delete::MaxDelete;
pub use syncline_sync::endpoint::Applied;
pub use syncline_sync::{
    Counts, DiffOptions, DiffReport, Event, Held, NotCompared, RowDifference, Selection,
    SyncOptions, SyncReport, TableDiff, TableReport, Totals,
};

use crate::endpoint::Endpoint;
use crate::error::Result;

/// Compares A and B, as `syncline diff` does, and reports its progress to `events`. Blocks.
pub fn diff(
    (a, b): &mut (&mut dyn Endpoint, &mut dyn Endpoint),
    options: &DiffOptions,
    events: &mut dyn FnMut(Event<'_>),
) -> Result<DiffReport> {
    syncline_sync::diff(&mut (&mut *a.opened().0, &mut *b.opened().0), options, events)
}

/// Makes B equal to A, as one run of `syncline sync` does, and reports its progress to `events`. Blocks.
///
/// Set `stop` from another thread to interrupt it. Each entry of [`SyncReport::paused`] names its table in `subject`,
/// and the cause in `code`, `what` and `hint`.
pub fn sync_once(
    (a, b): &mut (&mut dyn Endpoint, &mut dyn Endpoint),
    options: &SyncOptions,
    stop: &AtomicBool,
    events: &mut dyn FnMut(Event<'_>),
) -> Result<SyncReport> {
    syncline_sync::sync_once(&mut (&mut *a.opened().0, &mut *b.opened().0), options, stop, events)
}
