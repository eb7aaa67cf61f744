//! Many writers over real stores. `tests/merge` checks the rules themselves.

mod application;
mod commands;
mod decisions;
mod held_routes;
mod migrations;
mod outcomes;
mod rules;
mod schema;
mod status;
