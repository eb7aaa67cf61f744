//! The commands `diff`, `sync` and `gateway`.

mod commands;
mod compared;
mod create;
mod extensions;
mod gateway;
mod gateway_links;
mod gateway_locks;
#[cfg(all(feature = "mysql", feature = "postgres"))]
mod gateway_pool;
mod gateway_tables;
mod gateway_uploads;
mod kept;
mod node_endpoint;
mod pausing;
#[cfg(feature = "postgres")]
mod postgres;
mod protected_rows;
mod proxy;
pub(crate) mod registry;
#[cfg(all(feature = "mysql", feature = "postgres"))]
mod servers;
mod site_scope;
#[cfg(feature = "postgres")]
mod slow_links;
#[cfg(all(feature = "mysql", feature = "postgres"))]
mod unattended;
mod values;
