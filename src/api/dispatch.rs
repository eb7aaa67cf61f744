//! From a request to its handler: one choke point, panics caught, errors made answers.
//!
//! ```text
//! guard::check ──▶ table::find ──▶ guard::authenticate ──▶ authorise ──▶ dispatch
//! meant for us?    what is it?     who is it?              may they?     the answer
//! ```
//!
//! Everything that is answered has a row in [`table`], and each row says what it needs.

use std::convert::Infallible;
use std::future::Future;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::{FutureExt, StreamExt};
use hyper::body::Incoming;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, CONNECTION, CONTENT_TYPE, HeaderValue, ORIGIN, VARY,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use tokio::sync::oneshot;
use tracing::Instrument;

use super::auth::guard::bearer;
use super::auth::principal::Principal;
use super::http::connection::{Busy, Connection};
use super::http::handler::{Call, panicked};
use super::http::headers::NODE;
use super::http::reply::{self, Answer, Body, Response};
use super::http::routes::{self, Door, Found, Need, Route, Way, What};
use super::node::Node;
use super::request_log::Watch;
use super::{admin, console, feed, health, hrana, metrics, wake};
use crate::error::{Error, Result};

/// Answers one request; a panic on the way is an answer too.
pub(super) async fn answer(
    node: &Arc<Node>,
    door: Door,
    connection: &Arc<Connection>,
    mut request: Request<Incoming>,
) -> std::result::Result<Response, Infallible> {
    let busy = connection.busy();
    let origin = request.headers().get(ORIGIN).cloned();
    let mut watch = Watch::begin(request.headers_mut());
    let span = watch.span.clone();
    // On the heap: where it lies it would be moved with each layer around it.
    let handled = caught(Box::pin(handle(node, door, connection, request, &mut watch)));
    let answer = handled.instrument(span).await;
    let mut response = answer.unwrap_or_else(|error| {
        watch.refused(&error);
        reply::error(&error)
    });
    watch.end(&mut response);
    response.headers_mut().insert(NODE, node.name.clone());
    if node.opening {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if let Some(origin) = origin.filter(|origin| node.guard.listed(origin)) {
        allow_origin(&mut response, origin);
    }
    Ok(keep_busy(response, busy))
}

/// A connection is busy until its stream of pieces ends.
fn keep_busy(response: Response, busy: Busy) -> Response {
    response.map(|body| match body {
        Body::Full(bytes) => Body::Full(bytes),
        Body::Stream(pieces) => Body::Stream(
            pieces
                .map(move |piece| {
                    let _ = &busy;
                    piece
                })
                .boxed(),
        ),
    })
}

/// The answer of a handler; a panic is an error.
async fn caught(handler: impl Future<Output = Answer>) -> Answer {
    let answer = AssertUnwindSafe(handler).catch_unwind().await;
    answer.unwrap_or_else(|_| Err(panicked()))
}

async fn handle(
    node: &Arc<Node>,
    door: Door,
    connection: &Arc<Connection>,
    request: Request<Incoming>,
    watch: &mut Watch,
) -> Answer {
    let (head, body) = request.into_parts();
    node.guard.check(&head, connection.local)?;
    // A browser asks so before it sends anything, and without its token.
    if head.method == Method::OPTIONS {
        return Ok(reply::full(StatusCode::NO_CONTENT, "text/plain", ""));
    }
    let uri = head.uri.clone();
    let found = routes::find(door, &head.method, uri.path(), hrana::wants_socket(&head));
    watch.what = found.what();
    let principal = authenticate(node, &found, &head, connection.peer)?;
    watch.principal = Some(principal.clone());
    if node.opening && !matches!(found, Found::Route(Route { what: What::Console, .. })) {
        return health::while_opening(&head);
    }
    match found {
        Found::Route(route) => {
            authorise(node, &route, &principal)?;
            let connection = connection.clone();
            answer_route(node, route, Call { head, body, principal, connection }).await
        }
        Found::Takes(way) => Err(unspoken(&head).unwrap_or_else(|| wrong_method(&head, way))),
        Found::Nothing => Err(nothing(&head)),
    }
}

/// Who it is. Without a token nobody learns even that there is nothing.
fn authenticate(
    node: &Node,
    found: &Found<'_>,
    head: &Parts,
    from: Option<IpAddr>,
) -> Result<Principal> {
    let shown = bearer(&head.headers);
    match found {
        Found::Route(Route { need: Need::Nothing, .. }) => Ok(Principal::stranger()),
        Found::Route(Route { need: Need::Hello, .. }) if shown.is_none() => {
            Ok(node.guard.authenticate(None).unwrap_or_else(|_| Principal::stranger()))
        }
        _ => node.guard.login(shown, from),
    }
}

/// The choke point: whether it may be answered.
fn authorise(node: &Node, route: &Route<'_>, principal: &Principal) -> Result<()> {
    let default = || node.default.as_ref().map(|database| database.options().name.as_str());
    let (wanted, scopes, place) = match route.need {
        Need::Nothing | Need::Token | Need::Hello => return Ok(()),
        Need::Everywhere(wanted) => (wanted, principal.everywhere(), Some("*")),
        Need::On(wanted) => match route.database.or_else(default) {
            Some(name) => (wanted, principal.on(name), route.database),
            // A gateway's database has no name.
            None => (wanted, principal.everywhere(), None),
        },
    };
    if scopes.has(wanted) { Ok(()) } else { Err(principal.denied(wanted, place)) }
}

/// Answers what may be answered.
async fn answer_route(node: &Arc<Node>, route: Route<'_>, call: Call) -> Answer {
    match route.what.audited() {
        None => dispatch(node, route, call).await,
        Some(name) => decide(node, route, call, name).await,
    }
}

/// Carries out what was decided, and writes it down, whatever becomes of who asked: with a connection that closes all
/// that answers it is dropped, which would leave it half done, or done and without its line. The connection keeps
/// its place until then.
async fn decide(node: &Arc<Node>, route: Route<'_>, call: Call, name: &'static str) -> Answer {
    let (node, connection) = (node.clone(), call.connection.clone());
    let (database, item) = (route.database.map(str::to_owned), route.item.to_owned());
    let Route { what, need, .. } = route;
    let (ends, ended) = oneshot::channel::<Infallible>();
    let work = async move {
        let _ends = ends;
        let principal = call.principal.clone();
        let route = Route { what, need, database: database.as_deref(), item: &item };
        let answer = caught(dispatch(&node, route, call)).await;
        let outcome = answer.as_ref().map_or_else(Error::code, |_| "ok");
        node.audit.by(&principal, name, route.database, outcome);
        answer
    };
    let working = tokio::spawn(work.in_current_span());
    connection.go_on_as(ended.map(drop).boxed());
    working.await.unwrap_or_else(|_| Err(panicked()))
}

/// The handler of each request. What all the rare ones keep while they wait is several times as large as what a
/// pipeline does, so it lies elsewhere: no pipeline has to make room for it.
async fn dispatch(node: &Arc<Node>, route: Route<'_>, call: Call) -> Answer {
    match route.what {
        What::Pipeline => {
            let database = node.named(route.database, &call.principal)?;
            hrana::answer(node, database, call).await
        }
        _ => Box::pin(rarely(node, route, call)).await,
    }
}

async fn rarely(node: &Arc<Node>, route: Route<'_>, call: Call) -> Answer {
    let item = route.item;
    let gateway = || node.endpoint(route.database, &call.principal);
    let database = || node.named(route.database, &call.principal);
    match route.what {
        What::Health => health::health(),
        What::Ready => health::ready(node, &call).await,
        What::Version => health::version(),
        What::Greeting => greet(node, &route, &call),
        What::Pipeline => unreachable!("it is handled before"),
        What::Cursor => hrana::answer_cursor(node, database()?, call).await,
        What::Stateless => hrana::answer_stateless(node, database()?, call).await,
        What::Statements if !is_there(node, &route) => Err(nothing(&call.head)),
        What::Statements => hrana::answer_statements(node, database()?, call).await,
        What::Socket => hrana::answer_socket(node, route.database, call),
        What::Position => health::position(database()?).await,
        What::Receipt => health::receipt(database()?, item).await,
        What::Changes => feed::changes(node, database()?, &call).await,
        What::Snapshot => feed::snapshot(node, database()?, &call).await,
        What::Wake => wake::wake(node, database()?, &call.principal),
        What::Readers => wake::register(node, database()?, call).await,
        What::Replay => admin::replay_here(node, database()?, call).await,
        What::SessionBegin => gateway()?.begin(&node.limits, &node.audit, call).await,
        What::SessionCall => gateway()?.call(&node.limits, &node.audit, item, call).await,
        What::SessionEnd => gateway()?.end(item, &call),
        What::Metrics => metrics::render(node).await,
        What::Status => admin::status(node, &call.principal).await,
        What::HeldList => admin::held_list(database()?).await,
        What::HeldShow => admin::held_show(database()?, item).await,
        What::HeldReplay => admin::held_replay(node, database()?, item, &call).await,
        What::HeldDiscard => admin::held_discard(database()?, item).await,
        What::Verify => admin::verify(node, database()?, call).await,
        What::Promote => admin::promote(node, database()?, call).await,
        What::Resolve => admin::resolve(node, database()?, call).await,
        What::Console => console::answer(&call.head, item),
        What::History => node.histories.answer(database()?, &call.head.uri),
        What::Compare => {
            admin::compare(node, database()?, (&call.principal, &call.head.headers)).await
        }
        What::Query => admin::query(node, database()?, call).await,
    }
}

fn wrong_method(head: &Parts, way: Way) -> Error {
    let way = way.as_str();
    let what = format!("{} takes {way}, not {}", head.uri.path(), head.method);
    Error::invalid("METHOD_NOT_ALLOWED", what)
}

/// Whether the path of one word names a database.
fn is_there(node: &Node, route: &Route<'_>) -> bool {
    route.database.is_none_or(|name| node.databases.contains_key(name))
}

/// A client asks whether a version of the protocol is spoken.
fn greet(node: &Node, route: &Route<'_>, call: &Call) -> Answer {
    if !is_there(node, route) {
        return Err(nothing(&call.head));
    }
    Ok(reply::full(
        StatusCode::OK,
        "text/plain",
        "Syncline: SQL at /v2/pipeline and /v3/pipeline\n",
    ))
}

fn nothing(head: &Parts) -> Error {
    unspoken(head).unwrap_or_else(|| reply::not_found(head.uri.path()))
}

/// Protocols of the same SDKs that are not spoken here get a sentence.
fn unspoken(head: &Parts) -> Option<Error> {
    let path = head.uri.path().trim_matches('/');
    let kind = head.headers.get(CONTENT_TYPE);
    let grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let embedded = ["sync", "info", "export", "pull-updates"];
    // A database's name may stand before them.
    let unspoken = grpc || path.split('/').take(2).any(|part| embedded.contains(&part));
    unspoken.then(|| {
        reply::not_implemented(
            "embedded replicas and sync modes of the libSQL SDKs are another protocol, not spoken here",
            "use the SDK in remote mode: give it this node's http:// address and no sync URL",
        )
    })
}

fn allow_origin(response: &mut Response, origin: HeaderValue) {
    let headers = response.headers_mut();
    let allowed = "content-type, authorization, idempotency-key, syncline-read, \
                   syncline-acknowledge, syncline-timeout, traceparent, tracestate";
    let exposed = "syncline-receipt, syncline-position, syncline-node, syncline-stale-ms, \
                   traceresponse";
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST"));
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static(allowed));
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(exposed));
    headers.insert(VARY, HeaderValue::from_static("origin"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_handler_is_an_answer() {
        let hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(|_| {}));
        let answer = caught(async { panic!("a bug") }).await;
        std::panic::set_hook(hook);
        let error = answer.err().expect("no answer comes of a panic");
        assert_eq!(reply::error(&error).status(), StatusCode::INTERNAL_SERVER_ERROR);
    }
}
