//! One scenario a test, through the library, HTTP or the program. `tests/README.md` has the map.

mod backup;
mod change;
mod cli;
mod cluster;
mod coordination;
mod engine;
mod http;
mod init;
mod leader;
mod local_only;
mod mirror;
mod monitoring;
#[cfg(feature = "postgres")]
mod postgres;
mod project;
mod readers;
mod relay;
mod releases;
mod sql;
mod sync;
mod writers;

#[path = "../support/mod.rs"]
mod support;
