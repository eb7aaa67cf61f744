//! The console: a web page for operators, at `/` of `admin_listen`.
//!
//! | files | subject |
//! | --- | --- |
//! | `index.html`, `console.css`, `theme.js` | the markup of all views, and their looks, dark and light |
//! | `app.js`, `address.js` | the loop that asks and draws; the address of each view |
//! | `api.js`, `actions.js`, `dom.js` | requests; questions and results; elements |
//! | `live.js`, `format.js`, `values.js` | answers that follow the database; numbers and times; cells |
//! | `topology.js`, `findings.js`, `states.js` | the nodes and what is wrong, in one form for all presets |
//! | `overview.js`, `picture.js`, `events.js`, `chart.js` | Overview |
//! | `nodes.js`, `replication.js` | Nodes |
//! | `databases.js` | Databases |
//! | `tables.js`, `rows.js`, `filter.js`, `query.js`, `grid.js`, `statements.js`, `locks.js` | Data |
//! | `held.js`, `sides.js`, `conflicts.js` | Held writes and conflicts |
//! | `backups.js`, `restore.js` | Backups |
//!
//! The files are compiled in and hold no data of the node, so they need no token. The page uses the same routes as
//! the command line, and those enforce the permissions.
//!
//! The content security policy restricts the page to this node and these scripts, in case a name or value is ever
//! injected as markup.
//!
//! # What is left out
//!
//! Restoring, choosing a history and promoting: the page shows the command. The page talks only to the node that it came
//! from, and links to the consoles of the others.

use hyper::StatusCode;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, HeaderValue, IF_NONE_MATCH, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use xxhash_rust::xxh3::xxh3_128;

use super::http::reply::{self, ApiResult, Response};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// One file: its name, its type, and what is in it.
type File = (&'static str, &'static str, &'static [u8]);

const PAGE: File = ("", HTML, include_bytes!("index.html"));

/// Everything the page asks for, at `/console/NAME`.
const FILES: &[File] = &[
    ("console.css", CSS, include_bytes!("console.css")),
    ("icon.svg", "image/svg+xml", include_bytes!("icon.svg")),
    ("actions.js", SCRIPT, include_bytes!("actions.js")),
    ("address.js", SCRIPT, include_bytes!("address.js")),
    ("api.js", SCRIPT, include_bytes!("api.js")),
    ("app.js", SCRIPT, include_bytes!("app.js")),
    ("backups.js", SCRIPT, include_bytes!("backups.js")),
    ("chart.js", SCRIPT, include_bytes!("chart.js")),
    ("conflicts.js", SCRIPT, include_bytes!("conflicts.js")),
    ("databases.js", SCRIPT, include_bytes!("databases.js")),
    ("dom.js", SCRIPT, include_bytes!("dom.js")),
    ("events.js", SCRIPT, include_bytes!("events.js")),
    ("filter.js", SCRIPT, include_bytes!("filter.js")),
    ("findings.js", SCRIPT, include_bytes!("findings.js")),
    ("format.js", SCRIPT, include_bytes!("format.js")),
    ("grid.js", SCRIPT, include_bytes!("grid.js")),
    ("held.js", SCRIPT, include_bytes!("held.js")),
    ("live.js", SCRIPT, include_bytes!("live.js")),
    ("locks.js", SCRIPT, include_bytes!("locks.js")),
    ("nodes.js", SCRIPT, include_bytes!("nodes.js")),
    ("overview.js", SCRIPT, include_bytes!("overview.js")),
    ("picture.js", SCRIPT, include_bytes!("picture.js")),
    ("query.js", SCRIPT, include_bytes!("query.js")),
    ("replication.js", SCRIPT, include_bytes!("replication.js")),
    ("restore.js", SCRIPT, include_bytes!("restore.js")),
    ("rows.js", SCRIPT, include_bytes!("rows.js")),
    ("sides.js", SCRIPT, include_bytes!("sides.js")),
    ("statements.js", SCRIPT, include_bytes!("statements.js")),
    ("states.js", SCRIPT, include_bytes!("states.js")),
    ("tables.js", SCRIPT, include_bytes!("tables.js")),
    ("theme.js", SCRIPT, include_bytes!("theme.js")),
    ("topology.js", SCRIPT, include_bytes!("topology.js")),
    ("values.js", SCRIPT, include_bytes!("values.js")),
];

/// The page itself, or one of its files; an empty name is the page.
pub(super) fn answer(head: &Parts, name: &str) -> ApiResult {
    let file = [PAGE].iter().chain(FILES).find(|(known, ..)| *known == name);
    let (_, kind, bytes) = *file.ok_or_else(|| reply::not_found(head.uri.path()))?;
    let tag = HeaderValue::from_str(&format!("\"{:032x}\"", xxh3_128(bytes)))
        .expect("digits and quotes can stand in a header");
    // The browser asks each time: a node that was upgraded shows its own page.
    let known = head.headers.get(IF_NONE_MATCH).is_some_and(|known| *known == tag);
    let response = match known {
        true => reply::full(StatusCode::NOT_MODIFIED, kind, ""),
        false => reply::full(StatusCode::OK, kind, bytes),
    };
    Ok(described(response, tag))
}

fn described(mut response: Response, tag: HeaderValue) -> Response {
    let headers = response.headers_mut();
    headers.insert(ETAG, tag);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}
