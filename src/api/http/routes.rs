//! Every request that is answered, and what it needs: one table.
//!
//! A request is recognised by its door, its method and its path, before anybody looks at who sent it. Then the
//! choke point ([`route`](super::route)) asks for what its row needs, and only then is it answered. What stands
//! in no row is answered to nobody: not even that there is nothing, unless a token is shown.
//!
//! To add a request: a variant of [`What`], a row in [`TABLE`] with its [`Need`], and an arm in `route::rarely`;
//! `tests/http_access.rs` fails until the row is in its table, too.
//!
//! ```text
//! /{db}?/v3/pipeline      `{db}?`: a database's name, or nothing for the default one
//! /v1/databases/{db}/…    `{db}`: a name that must be there
//! …/held/{item}           `{item}`: anything
//! ```

use hyper::Method;

use crate::api::auth::grants::Scopes;
use crate::api::names::RESERVED;

/// How a request comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    /// `GET`, and `HEAD`.
    Get,
    /// `POST`.
    Post,
    /// `DELETE`.
    Delete,
    /// `GET`, to go on as a WebSocket.
    Upgrade,
}

impl Way {
    fn of(method: &Method, upgrade: bool) -> Option<Way> {
        match *method {
            Method::GET if upgrade => Some(Way::Upgrade),
            Method::GET | Method::HEAD => Some(Way::Get),
            Method::POST => Some(Way::Post),
            Method::DELETE => Some(Way::Delete),
            _ => None,
        }
    }

    /// As the method is called.
    pub fn as_str(self) -> &'static str {
        match self {
            Way::Get | Way::Upgrade => "GET",
            Way::Post => "POST",
            Way::Delete => "DELETE",
        }
    }
}

/// What is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum What {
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
    Wake,
    Readers,
    Replay,
    SessionBegin,
    SessionCall,
    SessionEnd,
    Metrics,
    Status,
    HeldList,
    HeldShow,
    HeldReplay,
    HeldDiscard,
    Verify,
    Promote,
    Resolve,
    Console,
    History,
    Compare,
    Query,
}

impl What {
    /// The name under which it is written down, if it is.
    pub fn audited(self) -> Option<&'static str> {
        match self {
            What::Replay => Some("replay"),
            What::HeldReplay => Some("held_replay"),
            What::HeldDiscard => Some("held_discard"),
            What::Verify => Some("verify"),
            What::Promote => Some("promote"),
            What::Resolve => Some("resolve"),
            _ => None,
        }
    }
}

/// What whoever asks must show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Nothing.
    Nothing,
    /// Any token that comes in.
    Token,
    /// A token, which may be shown later: nothing is answered before.
    Hello,
    /// One of these scopes on the database that is asked for.
    On(Scopes),
    /// One of these scopes on all databases.
    Everywhere(Scopes),
}

/// A request that is answered.
pub(crate) struct Row {
    /// Where.
    pub doors: &'static [Door],
    /// How.
    pub way: Way,
    /// Its path.
    pub path: &'static str,
    /// What it asks for.
    pub what: What,
    /// What it needs.
    pub need: Need,
}

const fn row(doors: &'static [Door], way: Way, path: &'static str, what: What, need: Need) -> Row {
    Row { doors, way, path, what, need }
}

const CLIENTS: &[Door] = &[Door::Clients];
const OPERATORS: &[Door] = &[Door::Operators];
const BOTH: &[Door] = &[Door::Clients, Door::Operators];
const READ: Need = Need::On(Scopes::READ);
const SEE: Need = Need::On(Scopes::READ.or(Scopes::REPLICATE));
const REPLICATE: Need = Need::On(Scopes::REPLICATE);
const ADMIN: Need = Need::On(Scopes::ADMIN);
const WATCH: Need = Need::Everywhere(Scopes::READ.or(Scopes::REPLICATE));

/// All of them. A pipeline that may only read is let in here, and its SQL is judged by the engine.
#[rustfmt::skip]
pub(crate) const TABLE: &[Row] = &[
    row(BOTH,      Way::Get,    "/health",                                 What::Health,       Need::Nothing),
    row(BOTH,      Way::Get,    "/ready",                                  What::Ready,        Need::Token),
    row(BOTH,      Way::Get,    "/version",                                What::Version,      Need::Token),
    row(CLIENTS,   Way::Get,    "/{db}?",                                  What::Greeting,     READ),
    row(CLIENTS,   Way::Get,    "/{db}?/v2",                               What::Greeting,     READ),
    row(CLIENTS,   Way::Get,    "/{db}?/v3",                               What::Greeting,     READ),
    row(CLIENTS,   Way::Post,   "/{db}?/v2/pipeline",                      What::Pipeline,     READ),
    row(CLIENTS,   Way::Post,   "/{db}?/v3/pipeline",                      What::Pipeline,     READ),
    row(CLIENTS,   Way::Post,   "/{db}?/v3/cursor",                        What::Cursor,       READ),
    row(CLIENTS,   Way::Post,   "/{db}?/v1/execute",                       What::Stateless,    READ),
    row(CLIENTS,   Way::Post,   "/{db}?/v1/batch",                         What::Stateless,    READ),
    row(CLIENTS,   Way::Post,   "/{db}?",                                  What::Statements,   READ),
    row(CLIENTS,   Way::Upgrade, "/{db}?",                                 What::Socket,       Need::Hello),
    row(CLIENTS,   Way::Get,    "/v1/databases/{db}/position",             What::Position,     SEE),
    row(CLIENTS,   Way::Get,    "/v1/databases/{db}/receipts/{item}",      What::Receipt,      SEE),
    row(CLIENTS,   Way::Get,    "/v1/databases/{db}/changes",              What::Changes,      REPLICATE),
    row(CLIENTS,   Way::Get,    "/v1/databases/{db}/snapshot",             What::Snapshot,     REPLICATE),
    row(CLIENTS,   Way::Get,    "/v1/databases/{db}/wake",                 What::Wake,         REPLICATE),
    row(CLIENTS,   Way::Post,   "/v1/databases/{db}/readers",              What::Readers,      REPLICATE),
    row(CLIENTS,   Way::Post,   "/v1/databases/{db}/replay",               What::Replay,       ADMIN),
    row(CLIENTS,   Way::Post,   "/v1/gateway",                             What::SessionBegin, REPLICATE),
    row(CLIENTS,   Way::Post,   "/v1/gateway/{item}",                      What::SessionCall,  REPLICATE),
    row(CLIENTS,   Way::Delete, "/v1/gateway/{item}",                      What::SessionEnd,   REPLICATE),
    row(CLIENTS,   Way::Post,   "/v1/databases/{db}/gateway",              What::SessionBegin, REPLICATE),
    row(CLIENTS,   Way::Post,   "/v1/databases/{db}/gateway/{item}",       What::SessionCall,  REPLICATE),
    row(CLIENTS,   Way::Delete, "/v1/databases/{db}/gateway/{item}",       What::SessionEnd,   REPLICATE),
    row(OPERATORS, Way::Get,    "/metrics",                                What::Metrics,      WATCH),
    row(OPERATORS, Way::Get,    "/v1/status",                              What::Status,       Need::Token),
    row(OPERATORS, Way::Get,    "/v1/databases/{db}/held",                 What::HeldList,     ADMIN),
    row(OPERATORS, Way::Get,    "/v1/databases/{db}/held/{item}",          What::HeldShow,     ADMIN),
    row(OPERATORS, Way::Delete, "/v1/databases/{db}/held/{item}",          What::HeldDiscard,  ADMIN),
    row(OPERATORS, Way::Post,   "/v1/databases/{db}/held/{item}/discard",  What::HeldDiscard,  ADMIN),
    row(OPERATORS, Way::Post,   "/v1/databases/{db}/held/{item}/replay",   What::HeldReplay,   ADMIN),
    row(OPERATORS, Way::Post,   "/v1/databases/{db}/verify",               What::Verify,       ADMIN),
    row(OPERATORS, Way::Post,   "/v1/databases/{db}/promote",              What::Promote,      ADMIN),
    row(OPERATORS, Way::Post,   "/v1/databases/{db}/resolve",              What::Resolve,      ADMIN),
    row(OPERATORS, Way::Get,    "/",                                       What::Console,      Need::Nothing),
    row(OPERATORS, Way::Get,    "/console/{item}",                         What::Console,      Need::Nothing),
    row(OPERATORS, Way::Get,    "/v1/databases/{db}/history",              What::History,      SEE),
    row(OPERATORS, Way::Get,    "/v1/databases/{db}/compare",              What::Compare,      SEE),
    row(OPERATORS, Way::Post,   "/v1/databases/{db}/query",                What::Query,        READ),
];

/// Every request that is answered: its door, its method (or `UPGRADE`), and the pattern of its path.
pub fn routes() -> Vec<(&'static str, &'static str, &'static str)> {
    let name = |door: &Door| match door {
        Door::Clients => "clients",
        Door::Operators => "operators",
    };
    let of = |row: &'static Row| {
        let way = if row.way == Way::Upgrade { "UPGRADE" } else { row.way.as_str() };
        row.doors.iter().map(move |door| (name(door), way, row.path))
    };
    TABLE.iter().flat_map(of).collect()
}

/// A request that was recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Route<'a> {
    /// What it asks for.
    pub what: What,
    /// What it needs.
    pub need: Need,
    /// The database that its path names.
    pub database: Option<&'a str>,
    /// What else its path names.
    pub item: &'a str,
}

/// What a request was recognised as.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Found<'a> {
    /// One that is answered.
    Route(Route<'a>),
    /// A path that takes another method: this one.
    Takes(Way),
    /// None of ours.
    Nothing,
}

impl Found<'_> {
    /// What is asked for, if that is answered.
    pub fn what(&self) -> Option<What> {
        match self {
            Found::Route(route) => Some(route.what),
            Found::Takes(_) | Found::Nothing => None,
        }
    }
}

/// Recognises a request, which may be one for an `upgrade`.
pub(crate) fn find<'a>(door: Door, method: &Method, path: &'a str, upgrade: bool) -> Found<'a> {
    let way = Way::of(method, upgrade);
    // Nearly all requests: no need to take the path apart.
    if let ("/v2/pipeline" | "/v3/pipeline", Some(Way::Post), Door::Clients) = (path, way, door) {
        return Found::Route(Route { what: What::Pipeline, need: READ, database: None, item: "" });
    }
    let mut takes = Found::Nothing;
    for row in TABLE.iter().filter(|row| row.doors.contains(&door)) {
        let Some((database, item)) = matches(row.path, path) else { continue };
        if way == Some(row.way) {
            return Found::Route(Route { what: row.what, need: row.need, database, item });
        }
        takes = Found::Takes(row.way);
    }
    takes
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

/// Which listener a request came in on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Door {
    /// `listen`.
    Clients,
    /// `admin_listen`.
    Operators,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(door: Door, method: Method, path: &str) -> Option<(What, Option<&str>, &str)> {
        match find(door, &method, path, false) {
            Found::Route(route) => Some((route.what, route.database, route.item)),
            _ => None,
        }
    }

    #[test]
    fn a_path_is_recognised_with_what_it_names() {
        let post = |path| found(Door::Clients, Method::POST, path);
        assert_eq!(post("/v3/pipeline"), Some((What::Pipeline, None, "")));
        assert_eq!(post("/orders/v3/cursor"), Some((What::Cursor, Some("orders"), "")));
        assert_eq!(post("//orders//v3/cursor/"), Some((What::Cursor, Some("orders"), "")));
        let get = |path| found(Door::Clients, Method::GET, path);
        assert_eq!(get("/"), Some((What::Greeting, None, "")));
        assert_eq!(get("/v2"), Some((What::Greeting, None, "")));
        assert_eq!(get("/orders"), Some((What::Greeting, Some("orders"), "")));
        assert_eq!(
            get("/v1/databases/a/receipts/7.1.x"),
            Some((What::Receipt, Some("a"), "7.1.x"))
        );
        assert_eq!(found(Door::Operators, Method::HEAD, "/health"), Some((What::Health, None, "")));
    }

    #[test]
    fn what_belongs_to_the_other_door_is_nothing() {
        assert_eq!(find(Door::Clients, &Method::GET, "/metrics/x", false), Found::Nothing);
        assert_eq!(
            find(Door::Clients, &Method::POST, "/v1/databases/a/promote", false),
            Found::Nothing
        );
        assert_eq!(find(Door::Operators, &Method::POST, "/v3/pipeline", false), Found::Nothing);
        assert_eq!(
            find(Door::Clients, &Method::GET, "/v3/pipeline", false),
            Found::Takes(Way::Post)
        );
        assert_eq!(find(Door::Clients, &Method::PATCH, "/health", false), Found::Takes(Way::Get));
        assert_eq!(find(Door::Clients, &Method::POST, "/v3/pipeline/x", false), Found::Nothing);
    }

    /// The way past the table must lead to the same place.
    #[test]
    fn the_short_cut_needs_what_its_row_needs() {
        for path in ["/v2/pipeline", "/v3/pipeline"] {
            let Found::Route(short) = find(Door::Clients, &Method::POST, path, false) else {
                panic!()
            };
            let long = format!("{path}/");
            let Found::Route(long) = find(Door::Clients, &Method::POST, &long, false) else {
                panic!()
            };
            assert_eq!(short, long);
        }
    }

    #[test]
    fn no_two_rows_answer_the_same() {
        for (i, a) in TABLE.iter().enumerate() {
            for b in &TABLE[i + 1..] {
                let is_same = a.way == b.way && a.path == b.path;
                assert!(
                    !is_same || a.doors.iter().all(|door| !b.doors.contains(door)),
                    "{}",
                    a.path
                );
            }
        }
    }
}
