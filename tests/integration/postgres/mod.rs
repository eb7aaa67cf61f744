//! PostgreSQL as the backing database, with commands and with nodes that run as processes.

mod adopting;
mod long_commits;
mod outages;
