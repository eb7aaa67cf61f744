//! `diff` and `sync`, and the endpoints that they read and write.

mod commands;
mod compared;
mod create;
mod engines;
mod extensions;
mod gateway;
mod gateway_links;
mod gateway_locks;
#[cfg(all(feature = "mysql", feature = "postgres"))]
mod gateway_pool;
mod gateway_tables;
mod gateway_uploads;
mod kept;
#[cfg(feature = "mysql")]
mod mysql;
mod node_endpoint;
mod pausing;
#[cfg(feature = "postgres")]
mod postgres;
mod protected_rows;
mod proxy;
pub(crate) mod registry;
mod related;
#[cfg(all(feature = "mysql", feature = "postgres"))]
mod servers;
mod site_scope;
#[cfg(feature = "postgres")]
mod slow_links;
#[cfg(all(feature = "mysql", feature = "postgres"))]
mod unattended;
mod values;
