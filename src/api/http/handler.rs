//! What handlers share: the authorized request, and running work that blocks.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::http::request::Parts;

use super::connection::ClientConnection;
use crate::api::auth::principal::Principal;
use crate::codes;
use crate::engine::Database;
pub(crate) use crate::engine::client_gone;
use crate::error::{Error, Kind, Result};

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
