//! Rounds of random work, without the program. `SYNCLINE_SEED` repeats one.

mod sync;

#[path = "../support/mod.rs"]
mod support;
