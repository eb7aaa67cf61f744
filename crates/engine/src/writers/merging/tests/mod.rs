//! Simulated writers that merge through the engine's own rounds.

mod lost_stream;
mod simulation;
