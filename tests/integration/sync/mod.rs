//! `diff` and `sync`, and the endpoints that they read and write.

mod commands;
mod compared;
mod create;
mod engines;
mod gateway;
mod kept;
#[cfg(feature = "mysql")]
mod mysql;
mod node_endpoint;
#[cfg(feature = "postgres")]
mod postgres;
mod related;
mod values;
