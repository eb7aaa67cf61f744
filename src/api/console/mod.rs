//! The console: a web page for operators, at `/` of `admin_listen`.
//!
//! ```text
//! index.html ── console.css          what it looks like, dark and light
//!      └─ app.js                     the loop: ask, keep, show, once a second
//!           ├─ api.js                requests, the token, what was asked and when
//!           ├─ dom.js                elements whose text is never parsed as markup
//!           ├─ words.js followers.js states, positions, times in words
//!           ├─ picture.js chart.js   drawn as SVG
//!           └─ panels: backup.js cluster.js copies.js databases.js tables.js held.js sides.js query.js queue.js writers.js locks.js mirror.js
//! ```
//!
//! The files are compiled in and hold no data of the node, so they need no token. The page uses the same routes as
//! the command line, and those enforce the permissions.
//!
//! The content security policy restricts the page to this node and these scripts, in case a name or value is ever
//! injected as markup.
//!
//! # What is left out
//!
//! Deciding a restore and promoting: the page says which command does it. Other nodes: a page reaches the
//! node that it came from, and shows what that one knows.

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
    ("api.js", SCRIPT, include_bytes!("api.js")),
    ("app.js", SCRIPT, include_bytes!("app.js")),
    ("chart.js", SCRIPT, include_bytes!("chart.js")),
    ("cluster.js", SCRIPT, include_bytes!("cluster.js")),
    ("copies.js", SCRIPT, include_bytes!("copies.js")),
    ("databases.js", SCRIPT, include_bytes!("databases.js")),
    ("dom.js", SCRIPT, include_bytes!("dom.js")),
    ("followers.js", SCRIPT, include_bytes!("followers.js")),
    ("headline.js", SCRIPT, include_bytes!("headline.js")),
    ("held.js", SCRIPT, include_bytes!("held.js")),
    ("locks.js", SCRIPT, include_bytes!("locks.js")),
    ("backup.js", SCRIPT, include_bytes!("backup.js")),
    ("mirror.js", SCRIPT, include_bytes!("mirror.js")),
    ("queue.js", SCRIPT, include_bytes!("queue.js")),
    ("writers.js", SCRIPT, include_bytes!("writers.js")),
    ("picture.js", SCRIPT, include_bytes!("picture.js")),
    ("query.js", SCRIPT, include_bytes!("query.js")),
    ("sides.js", SCRIPT, include_bytes!("sides.js")),
    ("tables.js", SCRIPT, include_bytes!("tables.js")),
    ("theme.js", SCRIPT, include_bytes!("theme.js")),
    ("words.js", SCRIPT, include_bytes!("words.js")),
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
