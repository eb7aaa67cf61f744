//! One scenario a test, with a server in this process. `tests/README.md` in the repository has the map.

mod http;

#[path = "../support/mod.rs"]
mod support;
