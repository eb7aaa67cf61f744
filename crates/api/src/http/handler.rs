//! What handlers share: the authorized request, and running work that blocks.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::http::request::Parts;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::Database;

use super::connection::ClientConnection;
use crate::auth::principal::Principal;
pub(crate) use syncline_engine::client_gone;

/// An authorized request whose body is not read yet.
pub(crate) struct ApiRequest {
    pub head: Parts,
    pub body: Incoming,
    pub principal: Principal,
    pub connection: Arc<ClientConnection>,
}

/// The error of a request that met a bug.
pub(crate) fn panicked() -> Error {
    tracing::error!("a request handler panicked; the node keeps running");
    Error::new(Kind::Unknown, codes::INTERNAL, "this request hit an internal error in Syncline")
        .hint("the node's log has the details; please report it")
}

/// Runs `work` where it may block, in the span of its request; a panic in it is an error.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let span = tracing::Span::current();
    tokio::task::spawn_blocking(move || span.in_scope(work)).await.unwrap_or_else(|error| {
        Err(Error::new(
            Kind::Unknown,
            codes::INTERNAL,
            "this request hit an internal error in Syncline",
        )
        .source(error))
    })
}

/// Stops the work for a client that has disconnected.
/// Runs a [`blocking`] method of `database`.
pub(crate) async fn on_database<T: Send + 'static>(
    database: &Database,
    work: impl FnOnce(&Database) -> Result<T> + Send + 'static,
) -> Result<T> {
    let database = database.clone();
    blocking(move || work(&database)).await
}
