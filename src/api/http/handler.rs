//! What handlers share: the authorized request, and running work that blocks.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::http::request::Parts;

use super::connection::Connection;
use crate::api::auth::principal::Principal;
use crate::engine::Database;
use crate::error::{Error, Kind, Result};

/// A request that was let in.
pub(crate) struct Call {
    /// Its head.
    pub head: Parts,
    /// Its body, not yet read.
    pub body: Incoming,
    /// Who sent it.
    pub principal: Principal,
    /// What it came in on.
    pub connection: Arc<Connection>,
}

/// The error of a request that met a bug.
pub(crate) fn panicked() -> Error {
    tracing::error!("a request handler panicked; the node goes on");
    Error::new(Kind::Unknown, "INTERNAL", "this request met a bug in Syncline")
        .hint("the node's log has the details; please report it")
}

/// Runs `work` where it may block, in the span of its request; a panic in it is an error.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let span = tracing::Span::current();
    tokio::task::spawn_blocking(move || span.in_scope(work)).await.unwrap_or_else(|error| {
        Err(Error::new(Kind::Unknown, "INTERNAL", "this request met a bug in Syncline")
            .source(error))
    })
}

/// Nobody reads this error: it ends the work for a client that went away.
pub(crate) fn client_gone() -> Error {
    Error::new(Kind::Invalid, "CLIENT_GONE", "the client closed the stream")
}

/// Runs a [`blocking`] method of `database`.
pub(crate) async fn on_database<T: Send + 'static>(
    database: &Database,
    work: impl FnOnce(&Database) -> Result<T> + Send + 'static,
) -> Result<T> {
    let database = database.clone();
    blocking(move || work(&database)).await
}
