//! Checks a request's permission: before its handler runs, and again for as long as the handler or its response does.
//!
//! A token may be revoked, lose a scope or expire. Its running requests then end within [`REAUTHORIZE_EVERY`], as if their
//! client had disconnected. No handler has to ask.
//!
//! Left out: an operator's decision, which must not be half done, and WebSockets, whose token may come later and change.

use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::auth::grants::Scopes;
use super::auth::guard::REAUTHORIZE_EVERY;
use super::auth::principal::Principal;
use super::http::reply::{ApiResult, Body, ErrorChunk, Response};
use super::http::routes::{MatchedRoute, Permission, Route};
use super::node::Node;

/// The one place that enforces a route's permission.
pub(super) fn authorize(
    node: &Node,
    matched: &MatchedRoute<'_>,
    principal: &Principal,
) -> Result<()> {
    if principal.site().is_some() {
        // The gateway checks the site and the scopes of each session and call.
        return match matched.route {
            Route::SessionBegin | Route::SessionCall | Route::SessionEnd => Ok(()),
            _ => Err(principal.denied_to_site("use this route", "use a token without --site")),
        };
    }
    let default = || node.default.as_ref().map(|database| database.options().name.as_str());
    let (wanted, scopes, place) = match matched.permission {
        Permission::Public | Permission::Token | Permission::Hello => return Ok(()),
        Permission::Everywhere(wanted) => (wanted, principal.everywhere(), Some("*")),
        Permission::On(wanted) => match matched.database.or_else(default) {
            Some(name) => (wanted, principal.on(name), matched.database),
            // A gateway's database has no name.
            None => (wanted, principal.everywhere(), None),
        },
    };
    if scopes.has(wanted) { Ok(()) } else { Err(principal.denied(wanted, place)) }
}

/// A request that was authorized.
pub(super) struct Authorized<'a> {
    pub node: &'a Arc<Node>,
    pub matched: MatchedRoute<'a>,
    pub principal: Principal,
    /// Whether its method says that it changes nothing.
    pub is_safe: bool,
}

impl Authorized<'_> {
    /// Returns the handler's response, unless the permission ends first.
    pub async fn watch(self, handler: impl Future<Output = ApiResult>) -> ApiResult {
        if self.principal.token().is_none() {
            return handler.await;
        }
        let began = Instant::now();
        let response = tokio::select! {
            biased;
            answer = handler => answer?,
            error = self.revoked() => return Err(self.interrupted(error)),
        };
        // What a long wait has brought may be newer than the revocation.
        if self.is_safe && began.elapsed() >= REAUTHORIZE_EVERY {
            self.check_again()?;
        }
        Ok(self.watch_body(response))
    }

    /// Ends when the caller has lost the permission.
    pub async fn revoked(&self) -> Error {
        loop {
            tokio::time::sleep(REAUTHORIZE_EVERY).await;
            if let Err(error) = self.check_again() {
                return error;
            }
        }
    }

    fn check_again(&self) -> Result<()> {
        let now = self.node.guard.reauthenticate(&self.principal)?;
        authorize(self.node, &self.matched, &now)?;
        if let Some(database) = self.sql_database()
            && now.on(database).rights() < self.principal.on(database).rights()
        {
            let lost =
                if now.on(database).has(Scopes::WRITE) { Scopes::DDL } else { Scopes::WRITE };
            return Err(now.denied(lost, Some(database)));
        }
        Ok(())
    }

    /// The database in which the request runs SQL, if it does.
    fn sql_database(&self) -> Option<&str> {
        let default = || Some(self.node.default.as_ref()?.options().name.as_str());
        self.matched.database.or_else(default).filter(|_| self.matched.route.runs_sql())
    }

    /// A write that had begun goes on without its handler. A lock that was granted just then expires by itself.
    fn interrupted(&self, cause: Error) -> Error {
        let only_reads =
            self.sql_database().is_some_and(|it| !self.principal.on(it).has(Scopes::WRITE));
        if self.is_safe
            || only_reads
            || matches!(self.matched.route, Route::LockAcquire | Route::Query)
        {
            return cause;
        }
        let message = format!(
            "the request was stopped, and may have written: {}: {}",
            cause.code(),
            cause.message()
        );
        Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
            .hint("check with a valid token whether its writes are there")
    }

    fn watch_body(self, response: Response) -> Response {
        if matches!(response.body(), Body::Full(_)) {
            return response;
        }
        let Authorized { node, matched, principal, is_safe } = self;
        let (node, database) = (node.clone(), matched.database.map(str::to_owned));
        let MatchedRoute { route, permission, .. } = matched;
        let revoked = async move {
            let matched =
                MatchedRoute { route, permission, database: database.as_deref(), item: "" };
            Authorized { node: &node, matched, principal, is_safe }.revoked().await
        };
        let error_chunk = response.extensions().get::<ErrorChunk>().cloned();
        response.map(|body| match body {
            Body::Full(_) => unreachable!("it has been returned"),
            Body::Stream(chunks) => {
                let last =
                    revoked.map(move |error| error_chunk.map_or(Bytes::new(), |it| it.0(&error)));
                Body::Stream(until(chunks, last))
            }
            Body::Relayed(chunks) => {
                Body::Relayed(until(chunks, revoked.map(|error| Err(std::io::Error::other(error)))))
            }
        })
    }
}

/// The items of `chunks`, until `last` gives the final one. It is polled first, also after a client has paused.
fn until<T: 'static>(
    chunks: BoxStream<'static, T>,
    last: impl Future<Output = T> + Send + 'static,
) -> BoxStream<'static, T> {
    let mut running = Some((chunks, Box::pin(last)));
    let poll = move |context: &mut std::task::Context<'_>| {
        let Some((chunks, last)) = &mut running else { return Poll::Ready(None) };
        let Poll::Ready(item) = last.poll_unpin(context) else {
            return chunks.poll_next_unpin(context);
        };
        running = None;
        Poll::Ready(Some(item))
    };
    stream::poll_fn(poll).boxed()
}
