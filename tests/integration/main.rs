//! One scenario a test, with the whole program. `tests/README.md` has the map.

mod backup;
mod cli;
mod cluster;
mod coordination;
mod engine;
mod http;
mod init;
mod leader;
mod library;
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
