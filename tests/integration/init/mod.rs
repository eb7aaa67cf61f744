//! `syncline init`: the files that it writes, and the nodes and commands that use them.

mod commands;
mod files;
mod mirrors;
mod replicas;
mod running;
