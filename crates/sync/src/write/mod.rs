//! The fourth stage of a round: writes the differences to B.
//!
//! `fill` reads the wanted rows from A, and [`apply`] writes them in batches that tune themselves ([`tuner`]). `refused`
//! finds the rows that B does not take, which are then [`held`] until `retry` succeeds. `blocked` writes the rows that
//! only wait for each other, and `large` sends a large row between the others.

pub(super) mod apply;
pub(super) mod blocked;
pub(super) mod fill;
pub mod held;
pub(super) mod large;
pub(super) mod rate;
pub(super) mod refused;
pub(super) mod retry;
pub(super) mod schedule;
pub(super) mod tuner;
