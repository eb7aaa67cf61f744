//! ORDER: which write comes first?
//!
//! | answer | who gives the version |
//! | --- | --- |
//! | [`leader`] | the one writer counts, in an epoch it took in the backing database |
//!
//! `fence` decides what a later epoch means for the writer and the commits of an earlier one.
//!
//! Left out for now: a cluster manager, consensus, hybrid clocks, and databases that others write to.

pub(crate) mod fence;
pub mod leader;
