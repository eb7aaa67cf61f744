//! What an operator sees of a mirror: its configuration, its commands and its page. `tests/mirror` has the applications.

mod commands;
mod configuration;
mod page;
