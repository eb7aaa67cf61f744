//! The program `syncline`: its configuration, its commands, and the import of files.

pub mod cli;
pub mod config;
mod exit;
mod import;
mod text;
