//! Rounds of random faults and random work in this process. `SYNCLINE_SEED` repeats a simulation or the twin exactly.

mod engine;
mod simulation;
mod twin;

#[path = "../support/mod.rs"]
mod support;
