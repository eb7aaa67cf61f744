//! Rounds of random faults and random work, with a check of what clients were told. `tests/README.md` has the map.
//!
//! `SYNCLINE_SEED` repeats a simulation exactly. With processes it repeats the choice of faults, but not their timing.

mod cluster;
mod coordination;
mod engine;
mod leader;
mod readers;
mod relay;
mod simulation;
mod sync;
#[cfg(feature = "postgres")]
mod twin;
mod writers;

#[path = "../support/mod.rs"]
mod support;
