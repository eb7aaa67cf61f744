//! Map.

pub(super) mod held;
pub(super) mod log;
pub(super) mod requests;
pub(super) mod state;
