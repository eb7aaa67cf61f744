//! What an operator sees of a database, put together from all its parts: its `health` and its `status`.

mod health;
pub(super) mod status;
