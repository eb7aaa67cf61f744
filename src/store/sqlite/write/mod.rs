//! Map.

pub(super) mod group;
mod replay;
mod restate;
pub(super) mod run;
mod schema_steps;
