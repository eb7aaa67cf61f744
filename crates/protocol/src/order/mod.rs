//! ORDER: which write comes first?
//!
//! | answer | who gives the version |
//! | --- | --- |
//! | [`leader`] | the one writer counts, in an epoch that it took in the backing database, or by a promotion |
//! | `manager` | the leader counts, in an epoch that a cluster's consensus group gave it: see `grant` |
//! | `clock` | many writers each count their own history, and a shared log orders their transactions: see `merge` |
//!
//! `fence` decides what a later epoch means for the writer and the commits of an earlier one. Among nodes with
//! disks of their own, `promotion` decides who may lead, and `succession` whose history a node follows. `lossless`
//! decides whether a commit that a cluster has undone can have been acknowledged.
//!
//! Left out: ordering the writes of other programs. A node detects those in its backing database, and
//! `syncline sync` copies a database that others write to.

pub mod fence;
#[doc(hidden)]
pub mod grant;
pub mod leader;
#[doc(hidden)]
pub mod lossless;
#[doc(hidden)]
pub mod placement;
#[doc(hidden)]
pub mod promotion;
#[doc(hidden)]
pub mod remarks;
#[doc(hidden)]
pub mod succession;

#[cfg(test)]
mod rare_cases;
