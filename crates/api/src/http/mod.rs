//! The HTTP plumbing below the handlers. Nothing here imports a handler or the node.
//!
//! | concern | modules |
//! | --- | --- |
//! | sockets | [`connection`] slots, each database's [`shares`], [`open_files`], [`tls`], the write timeout in [`stall`], [`repoll`] |
//! | requests | the table of [`routes`], [`headers`], query [`params`], the [`body`] |
//! | responses | [`reply`]: bodies, and the status of each error |
//! | shared | [`limits`], and what a [`handler`] is given |

pub(super) mod body;
pub(super) mod connection;
pub(super) mod handler;
pub(super) mod headers;
pub(super) mod limits;
pub(super) mod open_files;
pub(super) mod params;
pub(super) mod reply;
pub(super) mod repoll;
pub(super) mod routes;
pub(super) mod serve;
pub(super) mod shares;
pub(super) mod stall;
pub(super) mod tls;
