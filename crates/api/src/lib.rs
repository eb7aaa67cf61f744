//! HTTP: SQL for clients, the change feed, status and administration.
//!
//! From the top; a module imports only from the rows below its own, or from its neighbours:
//!
//! | modules | do |
//! | --- | --- |
//! | [`client`] | send requests to a node, for the commands and for library users |
//! | [`server`], [`accept`] | build the node, serve connections, shut down |
//! | [`dispatch`] | check, authenticate and authorize each request, then call its handler |
//! | [`hrana`], [`feed`], [`wake`], [`health`], [`admin`], [`databases`], [`metrics`], [`console`] | handle requests |
//! | [`node`] | hold the handlers' shared state, whose types stand beside the handlers |
//! | [`gateway`], [`forward`], [`relay`] | serve `diff` and `sync`; send requests on to the writer, or to a node with a copy |
//! | [`publish`] | be the reverse proxy of `syncline run --publish` |
//! | [`request_log`], [`trace`] | observe requests |
//! | [`http`] | routes, bodies, headers, responses, connection slots, TLS |
//! | [`auth`] | tokens, scopes, the audit log |
//!
//! # SQL
//!
//! The protocol is that of the libSQL and Turso client SDKs in remote mode ([`hrana`]): a pipeline
//! of requests over one stream, where most pipelines are one-shot. Those touch no table of streams
//! and start no task: the request is parsed in place, run on a session of the engine, and written
//! into one buffer.
//!
//! # Readers forward
//!
//! Clients of these protocols expect that the node they reached runs their first request, so a reader
//! does not redirect: it runs what it can, and the rest of the pipeline, from the first request that
//! the engine refuses with `NOT_WRITER` (before anything of it has run), goes to the writer as it
//! came. A stream that is still open then lives on at the writer, and the reader only passes it
//! on. Before it answers a forwarded write, a reader waits until its own copy has the receipt.
//!
//! # What is left out
//!
//! The protobuf forms of the protocol; HTTP/2 (a client that begins with it is refused by the first line);
//! compression; certificates of clients.

mod accept;
mod admin;
mod auth;
mod authorization;
mod backup;
mod budget;
pub mod client;
mod cluster;
mod console;
mod databases;
mod dispatch;
mod feed;
mod findings;
mod forward;
mod gateway;
mod health;
mod hrana;
mod http;
mod locks;
mod metrics;
mod names;
mod node;
#[cfg(feature = "otlp")]
mod otlp;
mod publish;
mod queue;
mod relay;
mod replicate;
mod request_log;
mod server;
mod topics;
mod trace;
mod uploads;
mod wake;

pub use auth::audit::Audit;
pub use auth::grants::Grants;
pub use auth::guard::Logins;
pub use auth::jwt::Jwt;
pub use auth::token_file::TokenFile;
pub use auth::tokens::{Entry, Tokens, hash_of, new_token};
pub use gateway::ServedTables;
pub use gateway::{Gateway, Opener};
pub use http::limits::HttpLimits;
pub use http::open_files::{copies_that_fit, raised_limit};
pub(crate) use http::routes::is_admin_only;
pub use http::routes::routes;
pub use http::tls::Tls;
pub use metrics::serve_sync_metrics;
pub use metrics::{metrics_reference, record_metrics};
pub use names::{RESERVED, check_name};
pub use publish::{Proxy, ProxyOptions, Serving};
pub use server::Server;
pub use trace::{export_ended, export_layer};

/// The suite for endpoints, which the gateway must pass too.
#[cfg(test)]
#[path = "../../sync/src/endpoint"]
mod endpoint {
    pub mod conformance;

    use syncline_sync::endpoint::*;
}
