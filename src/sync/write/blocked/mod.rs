//! Rows that block each other.

pub(in crate::sync) mod cycle;
pub(in crate::sync) mod deadlock;
pub(in crate::sync) mod deferred;
pub(in crate::sync) mod relink;
