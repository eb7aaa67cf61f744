//! One scenario a test, without the program. `tests/README.md` in the repository has the map.

mod sync;

#[path = "../support/mod.rs"]
mod support;
