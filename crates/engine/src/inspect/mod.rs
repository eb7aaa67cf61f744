//! What an operator sees of a database, put together from all its parts: its `health` and its `status`.

mod data;
mod health;
pub(super) mod peers;
pub(super) mod status;
