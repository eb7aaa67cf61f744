//! Many writers over real stores. `tests/merge` checks the rules themselves.

mod application;
mod decisions;
mod migrations;
mod outcomes;
mod rules;
mod schema;
mod status;
