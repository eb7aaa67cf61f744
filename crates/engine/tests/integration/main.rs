//! One scenario a test, with databases in this process. `tests/README.md` in the repository has the map.

mod coordination;
mod engine;
mod postgres;
mod sql;

#[path = "../support/mod.rs"]
mod support;
