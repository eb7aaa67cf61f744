//! From a request to its handler. Every request is authorized here, and errors and panics become responses.
//!
//! ```text
//! guard.check ──▶ routes::find ──▶ authenticate ──▶ authorize ──▶ dispatch
//! ```
//!
//! The table in [`routes`] lists every request with the permission that it needs.

use std::convert::Infallible;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::{FutureExt, StreamExt};
use hyper::body::Incoming;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, CONNECTION, CONTENT_TYPE, HeaderValue, ORIGIN,
    SEC_WEBSOCKET_KEY, VARY,
};
use hyper::http::request::Parts;
use hyper::{Request, StatusCode};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::http::WRONG_PORT;
use syncline_engine::{Database, Location};
use tokio::sync::oneshot;
use tracing::Instrument;

use super::auth::grants::Scopes;
use super::auth::guard::bearer;
use super::auth::principal::Principal;
use super::authorization::{Authorized, authorize};
use super::http::connection::{Busy, ClientConnection};
use super::http::handler::{ApiRequest, panicked};
use super::http::headers::NODE;
use super::http::reply::{self, ApiResult, Body, Response};
use super::http::routes::{
    self, Listener, MatchedRoute, Method, Permission, Route, RouteLookup, ServedBy,
};
use super::node::Node;
use super::request_log::RequestLog;
use super::{
    admin, backup, cluster, console, databases, feed, health, hrana, locks, metrics, relay,
    replicate, wake,
};

/// Answers one request, even if its handler panics.
pub(super) async fn answer(
    node: &Arc<Node>,
    listener: Listener,
    connection: &Arc<ClientConnection>,
    mut request: Request<Incoming>,
) -> std::result::Result<Response, Infallible> {
    let busy = connection.busy();
    node.connections.count_request(connection);
    let origin = request.headers().get(ORIGIN).cloned();
    let mut log = RequestLog::begin(request.headers_mut());
    let span = log.span.clone();
    // Boxed, or each wrapping future would copy it.
    let handled = catch_panic(Box::pin(handle(node, listener, connection, request, &mut log)));
    let answer = handled.instrument(span).await;
    let mut response = answer.unwrap_or_else(|error| {
        log.refused(&error);
        reply::error(&error)
    });
    log.end(&mut response);
    response.headers_mut().insert(NODE, node.name.clone());
    if node.opening {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if let Some(origin) = origin.filter(|origin| node.guard.listed(origin)) {
        allow_origin(&mut response, origin);
    }
    Ok(keep_busy(response, busy))
}

/// Keeps the connection busy until a streamed body ends.
fn keep_busy(response: Response, busy: Busy) -> Response {
    response.map(|body| match body {
        Body::Full(bytes) => Body::Full(bytes),
        Body::Stream(chunks) => Body::Stream(chunks.inspect(move |_| _ = &busy).boxed()),
        Body::Relayed(chunks) => Body::Relayed(chunks.inspect(move |_| _ = &busy).boxed()),
    })
}

async fn catch_panic(handler: impl Future<Output = ApiResult>) -> ApiResult {
    let answer = AssertUnwindSafe(handler).catch_unwind().await;
    answer.unwrap_or_else(|_| Err(panicked()))
}

async fn handle(
    node: &Arc<Node>,
    listener: Listener,
    connection: &Arc<ClientConnection>,
    request: Request<Incoming>,
    log: &mut RequestLog,
) -> ApiResult {
    let (head, body) = request.into_parts();
    node.guard.check(&head, connection.local)?;
    // A browser's preflight carries no token.
    if head.method == hyper::Method::OPTIONS {
        return Ok(reply::full(StatusCode::NO_CONTENT, "text/plain", ""));
    }
    let wants_socket = hrana::wants_socket(&head);
    // Before authentication, because the token of a client's WebSocket comes later.
    if !wants_socket && head.headers.contains_key(SEC_WEBSOCKET_KEY) {
        return Err(upgrade_dropped());
    }
    let uri = head.uri.clone();
    // A gateway has no admin address.
    let is_gateway_scrape = node.gateway.is_some() && uri.path() == "/metrics";
    let listener = if is_gateway_scrape { Listener::Operators } else { listener };
    let found = routes::find(listener, &head.method, uri.path(), wants_socket);
    log.route = found.route();
    let principal = authenticate(node, &found, &head, connection.peer)?;
    log.principal = Some(principal.clone());
    if node.opening && found.route() != Some(Route::Console) {
        return health::while_opening(&head);
    }
    match found {
        RouteLookup::Matched(matched) => {
            authorize(node, &matched, &principal)?;
            node.admit_request(&matched, &principal, connection)?;
            let connection = connection.clone();
            let is_safe = head.method.is_safe();
            let authorized = Authorized { node, matched, principal: principal.clone(), is_safe };
            let call = ApiRequest { head, body, principal, connection };
            match matched.route.audited() {
                None => authorized.watch(std::pin::pin!(dispatch(node, matched, call))).await,
                Some(name) => {
                    let pause = backup::pause_event(matched.route, &call);
                    run_audited(node, matched, call, pause.unwrap_or(name)).await
                }
            }
        }
        RouteLookup::WrongMethod(method) => {
            Err(unsupported_protocol(&head).unwrap_or_else(|| wrong_method(&head, method)))
        }
        RouteLookup::NotFound => {
            Err(wrong_port(node, listener, &head, wants_socket).unwrap_or_else(|| no_route(&head)))
        }
    }
}

/// Unknown paths need a token too, so that an anonymous client cannot probe for them.
fn authenticate(
    node: &Node,
    found: &RouteLookup<'_>,
    head: &Parts,
    from: Option<IpAddr>,
) -> Result<Principal> {
    let token = bearer(&head.headers);
    match found {
        RouteLookup::Matched(MatchedRoute { permission: Permission::Public, .. }) => {
            Ok(Principal::anonymous())
        }
        RouteLookup::Matched(MatchedRoute { permission: Permission::Hello, .. })
            if token.is_none() =>
        {
            Ok(node.guard.authenticate(None).unwrap_or_else(|_| Principal::anonymous()))
        }
        _ => node.guard.login(token, from),
    }
}

/// Runs and audits an operator's decision in its own task. A closing connection drops its handler, which would leave
/// the decision half done or unaudited. The connection keeps its slot until the task ends.
async fn run_audited(
    node: &Arc<Node>,
    matched: MatchedRoute<'_>,
    call: ApiRequest,
    name: &'static str,
) -> ApiResult {
    let (node, connection) = (node.clone(), call.connection.clone());
    let (database, item) = (matched.database.map(str::to_owned), matched.item.to_owned());
    let MatchedRoute { route, permission, .. } = matched;
    let (ends, ended) = oneshot::channel::<Infallible>();
    let work = async move {
        let _ends = ends;
        let principal = call.principal.clone();
        let matched =
            MatchedRoute { route, permission, database: database.as_deref(), item: &item };
        let answer = catch_panic(dispatch(&node, matched, call)).await;
        let outcome = answer.as_ref().map_or_else(Error::code, |_| "ok");
        node.audit.record_by(&principal, name, matched.database, outcome);
        answer
    };
    let working = tokio::spawn(work.in_current_span());
    connection.continue_as(ended.map(drop).boxed());
    working.await.unwrap_or_else(|_| Err(panicked()))
}

/// The futures of the rare handlers are several times larger than a pipeline's, so they are boxed.
async fn dispatch(node: &Arc<Node>, matched: MatchedRoute<'_>, call: ApiRequest) -> ApiResult {
    let mut found = None;
    if matched.route.served_by() != ServedBy::Handler {
        match node.locate(matched.database, matched.route, &call.head.headers).await? {
            Some(Location::Elsewhere(copies)) => {
                let name = matched.database.expect("the default database is always here");
                return Box::pin(relay::relay(node, name, matched.route, copies, call)).await;
            }
            Some(Location::Here(database)) => found = Some(database),
            None => {}
        }
    }
    // Only a look-up shows a node that lags, or has just started, that the name has passed to another database.
    if let Some(name) = matched.database.filter(|name| call.principal.names(name)) {
        if found.is_none() && matched.permission == Permission::On(Scopes::ADMIN) {
            Box::pin(node.serves(name)).await?;
        }
        authorize(node, &matched, &call.principal)?;
    }
    match matched.route {
        Route::Pipeline => {
            let database =
                found.as_ref().ok_or_else(|| node.not_found(matched.database, &call.principal))?;
            database.wait_until_serving().await;
            replicate::ensure_leads(&call.head.headers, database).await?;
            hrana::answer(node, database, call).await
        }
        _ => Box::pin(dispatch_cold(node, matched, found.as_ref(), call)).await,
    }
}

/// `found` is this node's copy of the database, if the route needs one and the database exists.
async fn dispatch_cold(
    node: &Arc<Node>,
    matched: MatchedRoute<'_>,
    found: Option<&Database>,
    call: ApiRequest,
) -> ApiResult {
    let (item, name) = (matched.item, matched.database.unwrap_or_default());
    let database = || found.ok_or_else(|| node.not_found(matched.database, &call.principal));
    let gateway = || node.endpoint(matched.database, database());
    if matches!(matched.route, Route::Cursor | Route::Stateless | Route::Statements)
        && let Ok(database) = database()
    {
        database.wait_until_serving().await;
    }
    match matched.route {
        Route::Health => health::health(),
        Route::Ready => health::ready(node, &call).await,
        Route::Version => health::version(),
        Route::Greeting => greet(node, &matched, &call).await,
        Route::Pipeline => unreachable!("it is handled before"),
        Route::Cursor => hrana::answer_cursor(node, database()?, call).await,
        Route::Stateless => hrana::answer_stateless(node, database()?, call).await,
        Route::Statements if matched.database.is_some() && database().is_err() => {
            Err(no_route(&call.head))
        }
        Route::Statements => hrana::answer_statements(node, database()?, call).await,
        Route::Socket => hrana::answer_socket(node, matched.database, call).await,
        Route::Position => health::position(database()?).await,
        Route::Receipt => health::receipt(database()?, item).await,
        Route::Changes => feed::changes(node, database()?, &call).await,
        Route::Snapshot => feed::snapshot(node, database()?, &call).await,
        Route::Export => backup::export(node, database()?, matched.database.is_some(), &call).await,
        Route::Backup => backup::read_log(node, database()?, call).await,
        Route::RestoreUpload => backup::upload(node, database()?, call).await,
        Route::Restore => backup::restore(node, database()?, call).await,
        Route::Wake => wake::wake(node, database()?),
        Route::Readers => wake::register(node, database()?, call).await,
        Route::Replicate => replicate::answer(node, database()?, call).await,
        Route::Queue => super::queue::answer(node, name, call).await,
        Route::Replay => admin::held_forward::accept(node, database()?, call).await,
        Route::LockAcquire => locks::acquire(node, database()?, item, call).await,
        Route::LockRelease | Route::LockEnd => locks::release(node, database()?, item, call).await,
        Route::Transaction => hrana::spanning::answer(node, call).await,
        Route::TransactionPhase => hrana::spanning::answer_phase(node, database()?, call).await,
        Route::TransactionEnd => admin::end_transaction(node, database()?, item, call).await,
        Route::SessionBegin => gateway()?.begin(&node.limits, &node.audit, call).await,
        Route::SessionCall => gateway()?.call(&node.limits, item, call).await,
        Route::SessionEnd => gateway()?.end(item, &call),
        Route::Metrics => metrics::render(node).await,
        Route::Status => admin::status(node, &call).await,
        Route::Dismiss => admin::dismiss(node, item, call).await,
        Route::HeldList => admin::held::list(node, database()?, &call).await,
        Route::HeldShow => admin::held::show(node, database()?, item).await,
        Route::HeldSql => admin::held::sql(database()?, item).await,
        Route::HeldReplay => admin::held::replay(node, database()?, item, call).await,
        Route::HeldReplayAll => admin::held::replay_all(node, database()?, call).await,
        Route::HeldResolve => admin::held::resolve(node, database()?, item, call).await,
        Route::HeldDiscard => admin::held::discard(node, database()?, item, call).await,
        Route::ConflictList => admin::conflicts::list(database()?).await,
        Route::ConflictShow => admin::conflicts::show(database()?, item).await,
        Route::ConflictResolve => admin::conflicts::resolve(node, database()?, item, call).await,
        Route::Verify => admin::verify(node, database()?, call).await,
        Route::VerifyCopy => cluster::verify(node, name, item).await,
        Route::Compact => admin::compact(node, database()?, call).await,
        Route::Promote => admin::promote(node, database()?, call).await,
        Route::Resolve => admin::resolve(node, database()?, call).await,
        Route::RemoveFollower => admin::remove_follower(node, database()?, item, call).await,
        Route::Channel => cluster::open_channel(node, matched, call),
        Route::Tunnel => cluster::open_tunnel(node, matched, call),
        Route::ClusterStatus => cluster::status(node, &call).await,
        Route::ClusterChange => cluster::change(node, call).await,
        Route::DatabaseList => databases::list(node, &call).await,
        Route::DatabaseShow => databases::show(node, name, &call.principal).await,
        Route::DatabaseCreate => databases::create(node, name, call).await,
        Route::DatabaseDrop => databases::drop_database(node, name, call).await,
        Route::DatabaseUndrop => databases::undrop(node, name, call).await,
        Route::DatabasePurge => databases::purge(node, name, call).await,
        Route::DatabaseMove => databases::move_database(node, name, call).await,
        Route::Console => console::answer(&call.head, item),
        Route::History => node.histories.answer(database()?, &call.head.uri),
        Route::Compare => {
            admin::compare(node, database()?, (&call.principal, &call.head.headers)).await
        }
        Route::Query => admin::query(node, database()?, call).await,
        Route::Tables => admin::inspect::tables(node, database()?, &call).await,
        Route::SlowStatements => admin::inspect::statements(database()?).await,
        Route::RestorePoints => admin::inspect::restore_points(node, database()?).await,
        Route::RestorePoint => admin::inspect::restore_point(node, database()?, &call).await,
        Route::BackupActivity => admin::inspect::backup_activity(node, database()?).await,
        Route::VerifyBackup => admin::inspect::verify_backup(node, database()?).await,
        Route::NodeShow => admin::nodes::describe(node, &call).await,
        Route::NodeList => admin::nodes::list(node, &call).await,
    }
}

/// The refusal of a request that another of the node's addresses serves.
fn wrong_port(node: &Node, listener: Listener, head: &Parts, wants_socket: bool) -> Option<Error> {
    let path = head.uri.path();
    let serves =
        |other: &Listener| routes::find(*other, &head.method, path, wants_socket).route().is_some();
    let right = [Listener::Clients, Listener::Operators].into_iter().find(serves)?;
    let names = |listener| match listener {
        Listener::Clients => ("client", "node.listen"),
        Listener::Operators => ("admin", "node.admin_listen"),
        Listener::Peers => ("peer", "node.peer_listen"),
    };
    let ((this, _), (other, key)) = (names(listener), names(right));
    let address = node.addresses.iter().find(|(listener, _)| *listener == right);
    let port =
        address.map_or("which it has not opened".into(), |(_, it)| format!("port {}", it.port()));
    let message =
        format!("{WRONG_PORT} {this} address, and {path} is at its {other} address, {port}");
    Some(Error::invalid(codes::NOT_FOUND, message).hint(format!("use the address in {key}")))
}

fn wrong_method(head: &Parts, method: Method) -> Error {
    let upgrade = "a WebSocket upgrade";
    let takes = if method == Method::Upgrade { upgrade } else { method.as_str() };
    let got = if hrana::wants_socket(head) { upgrade } else { head.method.as_str() };
    let message = format!("{} takes {takes}, not {got}", head.uri.path());
    Error::invalid(codes::METHOD_NOT_ALLOWED, message)
}

/// A proxy drops `Upgrade` unless it is told otherwise, but passes the other headers of the handshake on.
fn upgrade_dropped() -> Error {
    Error::invalid(
        codes::UPGRADE_DROPPED,
        "a WebSocket handshake arrived without its Upgrade header",
    )
    .hint("let the proxy in between pass on Upgrade and Connection, over HTTP/1.1; see `syncline help UPGRADE_DROPPED`")
}

/// A client asks whether a version of the protocol is spoken.
async fn greet(node: &Node, matched: &MatchedRoute<'_>, call: &ApiRequest) -> ApiResult {
    if let Some(name) = matched.database
        && !node.serves(name).await?
    {
        return Err(no_route(&call.head));
    }
    Ok(reply::full(
        StatusCode::OK,
        "text/plain",
        "Syncline: SQL at /v2/pipeline and /v3/pipeline\n",
    ))
}

fn no_route(head: &Parts) -> Error {
    unsupported_protocol(head).unwrap_or_else(|| reply::not_found(head.uri.path()))
}

/// Explains that the SDKs' other protocols are not supported.
fn unsupported_protocol(head: &Parts) -> Option<Error> {
    let path = head.uri.path().trim_matches('/');
    let kind = head.headers.get(CONTENT_TYPE);
    let grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let embedded = ["sync", "info", "export", "pull-updates"];
    // A database's name may stand before them.
    let unsupported_protocol = grpc || path.split('/').take(2).any(|part| embedded.contains(&part));
    unsupported_protocol.then(|| {
        reply::not_implemented(
            "embedded replicas and sync modes of the libSQL SDKs use another protocol, which Syncline \
             does not support",
            "use the SDK in remote mode: give it this node's http:// address and no sync URL",
        )
    })
}

fn allow_origin(response: &mut Response, origin: HeaderValue) {
    let headers = response.headers_mut();
    let allowed = "content-type, authorization, idempotency-key, syncline-read, \
                   syncline-acknowledge, syncline-timeout, syncline-lock, traceparent, tracestate";
    let exposed = "syncline-receipt, syncline-position, syncline-node, syncline-stale-ms, \
                   syncline-acknowledged, syncline-unknown-tables, traceresponse";
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers
        .insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST, PUT, DELETE"));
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
        let answer = catch_panic(async { panic!("a bug") }).await;
        std::panic::set_hook(hook);
        let error = answer.err().expect("no answer comes of a panic");
        assert_eq!(reply::error(&error).status(), StatusCode::INTERNAL_SERVER_ERROR);
    }
}
