//! The table of all routes and their permissions.
//!
//! A request is matched by listener, method and path before it is authenticated. [`dispatch`](crate::dispatch)
//! then enforces the row's permission. Even a 404 needs a token.
//!
//! To add a route: a variant of [`Route`], a row in [`ROUTES`] with its [`Permission`], and an arm in
//! `dispatch_cold`. This crate's `tests/integration/http/access.rs` fails until its own table has the row, too.
//!
//! ```text
//! /{db}?/v3/pipeline      `{db}?`: a database's name, or nothing for the default one
//! /v1/databases/{db}/…    `{db}`: a name that must be there
//! …/held/{item}           `{item}`: anything
//! ```

use crate::auth::grants::Scopes;
use crate::names::RESERVED;
use Method::{Delete, Get, Post, Put, Upgrade};

/// Which listener a request came in on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    /// `listen`.
    Clients,
    /// `admin_listen`.
    Operators,
    /// `peer_listen`: of the routes at `listen`, only [`Route::Replicate`], [`Route::Queue`], [`Route::Channel`],
    /// [`Route::Tunnel`] and [`Route::NodeShow`].
    Peers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    /// `GET`, and `HEAD`.
    Get,
    Post,
    Put,
    Delete,
    /// `GET`, to go on as a WebSocket.
    Upgrade,
}

impl Method {
    fn of(http_method: &hyper::Method, upgrade: bool) -> Option<Method> {
        match *http_method {
            hyper::Method::GET if upgrade => Some(Method::Upgrade),
            hyper::Method::GET | hyper::Method::HEAD => Some(Method::Get),
            hyper::Method::POST => Some(Method::Post),
            hyper::Method::PUT => Some(Method::Put),
            hyper::Method::DELETE => Some(Method::Delete),
            _ => None,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Method::Get | Method::Upgrade => "GET",
            Method::Post => "POST",
            Method::Put => "PUT",
            Method::Delete => "DELETE",
        }
    }
}

/// The variants' names are metric labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    Health,
    Ready,
    Version,
    Greeting,
    Pipeline,
    Cursor,
    Stateless,
    Statements,
    Socket,
    Position,
    Receipt,
    Changes,
    Snapshot,
    Export,
    Backup,
    RestoreUpload,
    Restore,
    Wake,
    Readers,
    Replicate,
    Queue,
    Replay,
    LockAcquire,
    LockRelease,
    LockEnd,
    Transaction,
    TransactionPhase,
    TransactionEnd,
    SessionBegin,
    SessionCall,
    SessionEnd,
    Metrics,
    Status,
    Dismiss,
    HeldList,
    HeldShow,
    HeldSql,
    HeldReplay,
    HeldReplayAll,
    HeldResolve,
    HeldDiscard,
    ConflictList,
    ConflictShow,
    ConflictResolve,
    Verify,
    Compact,
    VerifyCopy,
    Promote,
    Resolve,
    RemoveFollower,
    Channel,
    Tunnel,
    ClusterStatus,
    ClusterChange,
    DatabaseList,
    DatabaseShow,
    DatabaseCreate,
    DatabaseDrop,
    DatabaseUndrop,
    DatabasePurge,
    DatabaseMove,
    Console,
    History,
    Compare,
    Query,
    Tables,
    SlowStatements,
    RestorePoints,
    RestorePoint,
    BackupActivity,
    VerifyBackup,
    NodeShow,
    NodeList,
}

impl Route {
    /// The event's name in the audit log, if the route is audited.
    pub fn audited(self) -> Option<&'static str> {
        match self {
            Route::Dismiss => Some("dismiss"),
            Route::Replay => Some("replay"),
            Route::Restore => Some("restore"),
            Route::HeldReplay => Some("held_replay"),
            Route::HeldResolve => Some("held_resolve"),
            Route::HeldDiscard => Some("held_discard"),
            Route::Verify | Route::VerifyCopy => Some("verify"),
            Route::ConflictResolve => Some("conflict_resolve"),
            Route::LockEnd => Some("lock_end"),
            Route::TransactionEnd => Some("transaction_end"),
            Route::Compact => Some("compact"),
            Route::Promote => Some("promote"),
            Route::Resolve => Some("resolve"),
            Route::RemoveFollower => Some("remove_follower"),
            Route::ClusterChange => Some("cluster_change"),
            Route::DatabaseCreate => Some("database_create"),
            Route::DatabaseDrop => Some("database_drop"),
            Route::DatabaseUndrop => Some("database_undrop"),
            Route::DatabasePurge => Some("database_purge"),
            Route::DatabaseMove => Some("database_move"),
            _ => None,
        }
    }

    /// Whether it takes a client's SQL over HTTP.
    pub fn runs_sql(self) -> bool {
        matches!(self, Route::Pipeline | Route::Cursor | Route::Stateless | Route::Statements)
    }

    /// Which copy answers if the path names a placed database.
    pub fn served_by(self) -> ServedBy {
        use Route::*;
        match self {
            Pipeline | Cursor | Stateless | Statements | Position | Receipt | Changes
            | Snapshot | Export | Backup | RestoreUpload | Restore | Wake | Readers | Replicate
            | Replay | LockAcquire | LockRelease | TransactionPhase | SessionBegin
            | SessionCall | SessionEnd | Compact => ServedBy::AnyCopy,
            LockEnd | TransactionEnd | HeldList | HeldShow | HeldSql | HeldReplay
            | HeldReplayAll | HeldResolve | HeldDiscard | ConflictList | ConflictShow
            | ConflictResolve | Verify | Promote | Resolve | RemoveFollower | History | Compare
            | Query | Tables | SlowStatements | RestorePoints | RestorePoint | BackupActivity
            | VerifyBackup => ServedBy::OwnCopy,
            Health | Ready | Version | Greeting | Socket | Queue | Transaction | Metrics
            | Status | Channel | Tunnel | ClusterStatus | ClusterChange | Console
            | DatabaseList | DatabaseShow | DatabaseCreate | DatabaseDrop | DatabaseUndrop
            | DatabasePurge | DatabaseMove | Dismiss | VerifyCopy | NodeShow | NodeList => {
                ServedBy::Handler
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServedBy {
    /// A node without a copy relays the request.
    AnyCopy,
    /// The request is about this node's copy.
    OwnCopy,
    /// It needs no copy, or its handler finds one.
    Handler,
}

/// What the caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    Public,
    /// Any valid token.
    Token,
    /// A token, which may come later in a WebSocket's `hello`.
    Hello,
    /// One of these scopes on the database that is asked for.
    On(Scopes),
    /// One of these scopes on all databases.
    Everywhere(Scopes),
}

pub(crate) struct RouteSpec {
    pub listeners: &'static [Listener],
    pub method: Method,
    pub path: &'static str,
    pub route: Route,
    pub permission: Permission,
}

const fn row(
    listeners: &'static [Listener],
    method: Method,
    path: &'static str,
    route: Route,
    permission: Permission,
) -> RouteSpec {
    RouteSpec { listeners, method, path, route, permission }
}

const CLIENTS: &[Listener] = &[Listener::Clients];
const OPERATORS: &[Listener] = &[Listener::Operators];
const BOTH: &[Listener] = &[Listener::Clients, Listener::Operators];
const READ: Permission = Permission::On(Scopes::READ);
const WRITE: Permission = Permission::On(Scopes::WRITE);
/// The scopes that show how a database or a node is doing.
const OBSERVING: Scopes = Scopes::READ.or(Scopes::REPLICATE).or(Scopes::MONITOR);
const SEE: Permission = Permission::On(OBSERVING);
const FEED: Permission = Permission::On(Scopes::FEED.or(Scopes::REPLICATE));
const REPLICATE: Permission = Permission::On(Scopes::REPLICATE);
const ADMIN: Permission = Permission::On(Scopes::ADMIN);
const WATCH: Permission = Permission::Everywhere(OBSERVING);

/// Pipelines need only `read` here, because the engine authorizes their SQL.
#[rustfmt::skip]
pub(crate) const ROUTES: &[RouteSpec] = &[
    row(BOTH,      Get,     "/health",                                Route::Health,       Permission::Public),
    row(BOTH,      Get,     "/ready",                                 Route::Ready,        Permission::Token),
    row(BOTH,      Get,     "/version",                               Route::Version,      Permission::Token),
    row(CLIENTS,   Get,     "/{db}?",                                 Route::Greeting,     READ),
    row(CLIENTS,   Get,     "/{db}?/v2",                              Route::Greeting,     READ),
    row(CLIENTS,   Get,     "/{db}?/v3",                              Route::Greeting,     READ),
    row(CLIENTS,   Post,    "/{db}?/v2/pipeline",                     Route::Pipeline,     READ),
    row(CLIENTS,   Post,    "/{db}?/v3/pipeline",                     Route::Pipeline,     READ),
    row(CLIENTS,   Post,    "/{db}?/v3/cursor",                       Route::Cursor,       READ),
    row(CLIENTS,   Post,    "/{db}?/v1/execute",                      Route::Stateless,    READ),
    row(CLIENTS,   Post,    "/{db}?/v1/batch",                        Route::Stateless,    READ),
    row(CLIENTS,   Post,    "/{db}?",                                 Route::Statements,   READ),
    row(CLIENTS,   Upgrade, "/{db}?",                                 Route::Socket,       Permission::Hello),
    row(CLIENTS,   Get,     "/v1/databases/{db}/position",            Route::Position,     Permission::On(OBSERVING.or(Scopes::FEED))),
    row(CLIENTS,   Get,     "/v1/databases/{db}/receipts/{item}",     Route::Receipt,      SEE),
    row(CLIENTS,   Get,     "/v1/databases/{db}/changes",             Route::Changes,      FEED),
    row(CLIENTS,   Get,     "/v1/databases/{db}/snapshot",            Route::Snapshot,     FEED),
    row(BOTH,      Get,     "/{db}?/v1/export",                       Route::Export,       REPLICATE),
    row(BOTH,      Post,    "/{db}?/v1/backup",                       Route::Backup,       REPLICATE),
    row(BOTH,      Post,    "/{db}?/v1/restore/upload",               Route::RestoreUpload, ADMIN),
    row(BOTH,      Post,    "/{db}?/v1/restore",                      Route::Restore,      ADMIN),
    row(BOTH,      Post,    "/v1/databases/{db}/compact",             Route::Compact,      ADMIN),
    row(CLIENTS,   Get,     "/v1/databases/{db}/wake",                Route::Wake,         REPLICATE),
    row(CLIENTS,   Post,    "/v1/databases/{db}/readers",             Route::Readers,      REPLICATE),
    row(CLIENTS,   Post,    "/v1/databases/{db}/replicate",           Route::Replicate,    REPLICATE),
    row(CLIENTS,   Post,    "/v1/databases/{db}/queue",               Route::Queue,        REPLICATE),
    row(CLIENTS,   Post,    "/v1/databases/{db}/replay",              Route::Replay,       ADMIN),
    row(CLIENTS,   Post,    "/v1/databases/{db}/locks/{item}",        Route::LockAcquire,  WRITE),
    row(CLIENTS,   Delete,  "/v1/databases/{db}/locks/{item}",        Route::LockRelease,  WRITE),
    row(CLIENTS,   Post,    "/v1/locks/{item}",                       Route::LockAcquire,  WRITE),
    row(CLIENTS,   Delete,  "/v1/locks/{item}",                       Route::LockRelease,  WRITE),
    row(CLIENTS,   Post,    "/v1/transactions",                       Route::Transaction,  Permission::Token),
    row(CLIENTS,   Post,    "/v1/databases/{db}/transaction",         Route::TransactionPhase, Permission::On(Scopes::WRITE.or(Scopes::REPLICATE))),
    row(CLIENTS,   Post,    "/v1/gateway",                            Route::SessionBegin, REPLICATE),
    row(CLIENTS,   Post,    "/v1/gateway/{item}",                     Route::SessionCall,  REPLICATE),
    row(CLIENTS,   Delete,  "/v1/gateway/{item}",                     Route::SessionEnd,   REPLICATE),
    row(CLIENTS,   Post,    "/v1/databases/{db}/gateway",             Route::SessionBegin, REPLICATE),
    row(CLIENTS,   Post,    "/v1/databases/{db}/gateway/{item}",      Route::SessionCall,  REPLICATE),
    row(CLIENTS,   Delete,  "/v1/databases/{db}/gateway/{item}",      Route::SessionEnd,   REPLICATE),
    row(CLIENTS,   Upgrade, "/v1/cluster/channel",                    Route::Channel,      Permission::Everywhere(Scopes::REPLICATE)),
    row(CLIENTS,   Upgrade, "/v1/cluster/tunnel/{item}",              Route::Tunnel,       Permission::Everywhere(Scopes::REPLICATE)),
    row(OPERATORS, Get,     "/v1/cluster",                            Route::ClusterStatus, WATCH),
    row(OPERATORS, Post,    "/v1/cluster",                            Route::ClusterChange, Permission::Everywhere(Scopes::ADMIN)),
    row(OPERATORS, Get,     "/v1/databases",                          Route::DatabaseList, Permission::Token),
    row(OPERATORS, Get,     "/v1/databases/{db}",                     Route::DatabaseShow, SEE),
    row(OPERATORS, Put,     "/v1/databases/{db}",                     Route::DatabaseCreate, ADMIN),
    row(OPERATORS, Delete,  "/v1/databases/{db}",                     Route::DatabaseDrop, ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/undrop",              Route::DatabaseUndrop, ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/purge",               Route::DatabasePurge, ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/move",                Route::DatabaseMove, ADMIN),
    row(OPERATORS, Get,     "/metrics",                               Route::Metrics,      WATCH),
    row(OPERATORS, Get,     "/v1/status",                             Route::Status,       Permission::Token),
    row(OPERATORS, Post,    "/v1/findings/{item}/dismiss",            Route::Dismiss,      Permission::Everywhere(Scopes::ADMIN)),
    row(OPERATORS, Get,     "/v1/databases/{db}/held",                Route::HeldList,     ADMIN),
    row(OPERATORS, Get,     "/v1/databases/{db}/held/{item}",         Route::HeldShow,     ADMIN),
    row(OPERATORS, Delete,  "/v1/databases/{db}/held/{item}",         Route::HeldDiscard,  ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/held/{item}/discard", Route::HeldDiscard,  ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/held/{item}/replay",  Route::HeldReplay,   ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/held/{item}/resolve", Route::HeldResolve,  ADMIN),
    row(OPERATORS, Get,     "/v1/databases/{db}/held/{item}/sql",     Route::HeldSql,      ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/held/replay",         Route::HeldReplayAll, ADMIN),
    row(OPERATORS, Get,     "/v1/databases/{db}/conflicts",           Route::ConflictList, ADMIN),
    row(OPERATORS, Get,     "/v1/databases/{db}/conflicts/{item}",    Route::ConflictShow, ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/conflicts/{item}/resolve", Route::ConflictResolve, ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/locks/{item}/end",    Route::LockEnd,      ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/transactions/{item}/end", Route::TransactionEnd, ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/verify",              Route::Verify,       ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/copies/{item}/verify", Route::VerifyCopy,  ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/promote",             Route::Promote,      ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/resolve",             Route::Resolve,      ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/followers/{item}/remove", Route::RemoveFollower, ADMIN),
    row(OPERATORS, Get,     "/",                                      Route::Console,      Permission::Public),
    row(OPERATORS, Get,     "/console/{item}",                        Route::Console,      Permission::Public),
    row(OPERATORS, Get,     "/v1/databases/{db}/history",             Route::History,      SEE),
    row(OPERATORS, Get,     "/v1/databases/{db}/compare",             Route::Compare,      SEE),
    row(OPERATORS, Post,    "/v1/databases/{db}/query",               Route::Query,        READ),
    row(OPERATORS, Get,     "/v1/databases/{db}/tables",              Route::Tables,       READ),
    row(OPERATORS, Get,     "/v1/databases/{db}/statements",          Route::SlowStatements, READ),
    row(OPERATORS, Get,     "/v1/databases/{db}/restore-points",      Route::RestorePoints, ADMIN),
    row(OPERATORS, Get,     "/v1/databases/{db}/restore-points/find", Route::RestorePoint, ADMIN),
    row(OPERATORS, Get,     "/v1/databases/{db}/restore-points/activity", Route::BackupActivity, ADMIN),
    row(OPERATORS, Post,    "/v1/databases/{db}/restore-points/verify", Route::VerifyBackup, ADMIN),
    row(OPERATORS, Get,     "/v1/nodes",                              Route::NodeList,     WATCH),
    row(CLIENTS,   Get,     "/v1/node",                               Route::NodeShow,     WATCH),
];

/// Every route: its listener, its method (or `UPGRADE`), and its path pattern.
pub fn routes() -> Vec<(&'static str, &'static str, &'static str)> {
    let name = |listener: &Listener| match listener {
        Listener::Clients => "clients",
        Listener::Operators => "operators",
        Listener::Peers => "peers",
    };
    let of = |row: &'static RouteSpec| {
        let method = if row.method == Method::Upgrade { "UPGRADE" } else { row.method.as_str() };
        row.listeners.iter().map(move |listener| (name(listener), method, row.path))
    };
    ROUTES.iter().flat_map(of).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MatchedRoute<'a> {
    pub route: Route,
    pub permission: Permission,
    /// The database that its path names.
    pub database: Option<&'a str>,
    /// What else its path names.
    pub item: &'a str,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RouteLookup<'a> {
    Matched(MatchedRoute<'a>),
    /// The path exists, but with this method.
    WrongMethod(Method),
    NotFound,
}

impl RouteLookup<'_> {
    pub fn route(&self) -> Option<Route> {
        match self {
            RouteLookup::Matched(matched) => Some(matched.route),
            RouteLookup::WrongMethod(_) | RouteLookup::NotFound => None,
        }
    }
}

/// Matches a request; `upgrade` says whether it asks for a WebSocket.
pub(crate) fn find<'a>(
    listener: Listener,
    http_method: &hyper::Method,
    path: &'a str,
    upgrade: bool,
) -> RouteLookup<'a> {
    let method = Method::of(http_method, upgrade);
    // Nearly all requests: no need to search the table.
    if (method, listener) == (Some(Method::Post), Listener::Clients)
        && let Some(prefix) =
            path.strip_suffix("/v2/pipeline").or(path.strip_suffix("/v3/pipeline"))
        && let Some((database, item)) =
            if prefix.is_empty() { Some((None, "")) } else { matches("{db}?", prefix) }
    {
        let (route, permission) = (Route::Pipeline, READ);
        return RouteLookup::Matched(MatchedRoute { route, permission, database, item });
    }
    let mut takes = RouteLookup::NotFound;
    let is_served = |row: &&RouteSpec| {
        row.listeners.contains(&listener)
            || matches!(
                (listener, row.route),
                (
                    Listener::Peers,
                    Route::Replicate
                        | Route::Channel
                        | Route::Tunnel
                        | Route::Queue
                        | Route::NodeShow
                )
            )
    };
    for row in ROUTES.iter().filter(is_served) {
        let Some((database, item)) = matches(row.path, path) else { continue };
        if method == Some(row.method) {
            let RouteSpec { route, permission, .. } = *row;
            return RouteLookup::Matched(MatchedRoute { route, permission, database, item });
        }
        takes = RouteLookup::WrongMethod(row.method);
    }
    takes
}

/// Whether `admin_listen` serves this request, and `listen` does not.
pub(crate) fn is_admin_only(method: &hyper::Method, path: &str) -> bool {
    let is_served = |listener| find(listener, method, path, false).route().is_some();
    is_served(Listener::Operators) && !is_served(Listener::Clients)
}

/// The segments of a path, empty ones left out (some clients join with two slashes).
fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

/// The database and the item that a path names, if it is of this pattern.
fn matches<'a>(pattern: &str, path: &'a str) -> Option<(Option<&'a str>, &'a str)> {
    let (mut database, mut item) = (None, "");
    let mut given = segments(path).peekable();
    for wanted in segments(pattern) {
        match wanted {
            "{db}?" => database = given.next_if(|name| !RESERVED.contains(name)),
            "{db}" => database = Some(given.next()?),
            "{item}" => item = given.next()?,
            word => {
                given.next_if_eq(&word)?;
            }
        }
    }
    given.next().is_none().then_some((database, item))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(
        listener: Listener,
        http_method: hyper::Method,
        path: &str,
    ) -> Option<(Route, Option<&str>, &str)> {
        match find(listener, &http_method, path, false) {
            RouteLookup::Matched(matched) => Some((matched.route, matched.database, matched.item)),
            _ => None,
        }
    }

    #[test]
    fn a_path_is_recognised_with_what_it_names() {
        let post = |path| found(Listener::Clients, hyper::Method::POST, path);
        assert_eq!(post("/v3/pipeline"), Some((Route::Pipeline, None, "")));
        assert_eq!(post("/orders/v3/cursor"), Some((Route::Cursor, Some("orders"), "")));
        assert_eq!(post("//orders//v3/cursor/"), Some((Route::Cursor, Some("orders"), "")));
        let get = |path| found(Listener::Clients, hyper::Method::GET, path);
        assert_eq!(get("/"), Some((Route::Greeting, None, "")));
        assert_eq!(get("/v2"), Some((Route::Greeting, None, "")));
        assert_eq!(get("/orders"), Some((Route::Greeting, Some("orders"), "")));
        assert_eq!(
            get("/v1/databases/a/receipts/7.1.x"),
            Some((Route::Receipt, Some("a"), "7.1.x"))
        );
        assert_eq!(
            found(Listener::Operators, hyper::Method::HEAD, "/health"),
            Some((Route::Health, None, ""))
        );
    }

    #[test]
    fn what_belongs_to_the_other_door_is_nothing() {
        assert_eq!(
            find(Listener::Clients, &hyper::Method::GET, "/metrics/x", false),
            RouteLookup::NotFound
        );
        assert_eq!(
            find(Listener::Clients, &hyper::Method::POST, "/v1/databases/a/promote", false),
            RouteLookup::NotFound
        );
        assert_eq!(
            find(Listener::Operators, &hyper::Method::POST, "/v3/pipeline", false),
            RouteLookup::NotFound
        );
        assert_eq!(
            find(Listener::Clients, &hyper::Method::GET, "/v3/pipeline", false),
            RouteLookup::WrongMethod(Method::Post)
        );
        assert_eq!(
            find(Listener::Clients, &hyper::Method::PATCH, "/health", false),
            RouteLookup::WrongMethod(Method::Get)
        );
        assert_eq!(
            find(Listener::Clients, &hyper::Method::POST, "/v3/pipeline/x", false),
            RouteLookup::NotFound
        );
    }

    /// The way past the table must lead to the same place.
    #[test]
    fn the_short_cut_needs_what_its_row_needs() {
        for path in ["/v2/pipeline", "/v3/pipeline"] {
            let RouteLookup::Matched(short) =
                find(Listener::Clients, &hyper::Method::POST, path, false)
            else {
                panic!()
            };
            let long = format!("{path}/");
            let RouteLookup::Matched(long) =
                find(Listener::Clients, &hyper::Method::POST, &long, false)
            else {
                panic!()
            };
            assert_eq!(short, long);
        }
    }

    #[test]
    fn no_two_rows_answer_the_same() {
        for (i, a) in ROUTES.iter().enumerate() {
            for b in &ROUTES[i + 1..] {
                let is_same = a.method == b.method && a.path == b.path;
                assert!(
                    !is_same || a.listeners.iter().all(|listener| !b.listeners.contains(listener)),
                    "{}",
                    a.path
                );
            }
        }
    }
}
