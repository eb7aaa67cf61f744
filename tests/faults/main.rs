//! Rounds of random faults and random work, with a check of what clients were told. `tests/README.md` has the map.
//!
//! `SYNCLINE_SEED` repeats the choice of faults, but not their timing.

mod cluster;
mod coordination;
mod leader;
mod readers;
mod relay;
mod sync;
mod writers;

#[path = "../support/mod.rs"]
mod support;
