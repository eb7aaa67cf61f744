//! Many writers over real stores. `tests/merge` checks the rules themselves.

mod outcomes;
mod schema;
mod status;
