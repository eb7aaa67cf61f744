//! Metrics of requests. Handles of those that are answered with 200 are looked up once: nearly all are.

use std::sync::OnceLock;
use std::time::Duration;

use hyper::StatusCode;
use metrics::{Counter, Histogram, counter, histogram};

use crate::api::http::routes::{TABLE, What};
use crate::error::{Error, Result};

/// What is counted of requests of one kind, from the first of them on: most nodes never see most kinds.
struct Route {
    name: String,
    handles: OnceLock<(Counter, Histogram)>,
}

impl Route {
    fn new(name: String) -> Route {
        Route { name, handles: OnceLock::new() }
    }

    /// Of those that were answered with 200, and of the time they all took.
    fn handles(&self) -> &(Counter, Histogram) {
        self.handles.get_or_init(|| {
            let route = self.name.as_str();
            let seconds = histogram!("syncline_http_request_seconds", "route" => route.to_owned());
            let ok = counter!("syncline_http_requests_total", "route" => route.to_owned(), "status" => "200");
            (ok, seconds)
        })
    }
}

/// Those of each kind, by its number; the last is for what is none of ours.
fn routes() -> &'static [Route] {
    static ROUTES: OnceLock<Vec<Route>> = OnceLock::new();
    ROUTES.get_or_init(|| {
        let most = TABLE.iter().map(|row| row.what as usize).max().unwrap_or(0);
        let named = |number| TABLE.iter().find(|row| row.what as usize == number);
        let names =
            (0..=most).map(|number| named(number).map_or("none".into(), |row| name(row.what)));
        names.chain(["none".into()]).map(Route::new).collect()
    })
}

/// The label of a kind: its name in the program, in lower case (`session_begin`).
fn name(what: What) -> String {
    let mut name = String::new();
    for c in format!("{what:?}").chars() {
        if c.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.extend(c.to_lowercase());
    }
    name
}

fn of(what: Option<What>) -> &'static Route {
    let routes = routes();
    &routes[what.map_or(routes.len() - 1, |what| what as usize)]
}

/// The label of what was asked for.
pub(in crate::api) fn route(what: Option<What>) -> &'static str {
    &of(what).name
}

/// Makes the series that are watched, so that they are there before the first request comes.
pub(super) fn begin() {
    of(Some(What::Pipeline)).handles();
    for outcome in ["answered", "unreachable", "unknown"] {
        counter!("syncline_forwarded_total", "outcome" => outcome).increment(0);
    }
    // Nobody sees a series grow that begins with its first event.
    refused_times("INTERNAL", 0);
}

/// A request was answered, or its answer began.
pub(in crate::api) fn answered(what: Option<What>, status: StatusCode, took: Duration) {
    let route = of(what);
    let (ok, seconds) = route.handles();
    seconds.record(took.as_secs_f64());
    if status == StatusCode::OK {
        return ok.increment(1);
    }
    let (name, status) = (route.name.as_str(), status.as_str().to_owned());
    counter!("syncline_http_requests_total", "route" => name, "status" => status).increment(1);
}

/// A request, or a connection, was refused.
pub(in crate::api) fn refused(code: &'static str) {
    refused_times(code, 1);
}

fn refused_times(code: &'static str, times: u64) {
    counter!("syncline_http_refused_total", "code" => code).increment(times);
}

/// A request was sent on to the writer.
pub(in crate::api) fn forwarded<T>(sent: &Result<T>) {
    let outcome = match sent.as_ref().map_err(Error::code) {
        Ok(_) => "answered",
        Err("OUTCOME_UNKNOWN") => "unknown",
        Err(_) => "unreachable",
    };
    counter!("syncline_forwarded_total", "outcome" => outcome).increment(1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_request_has_its_label() {
        assert_eq!(route(Some(What::Pipeline)), "pipeline");
        assert_eq!(route(Some(What::SessionBegin)), "session_begin");
        assert_eq!(route(None), "none");
        for row in TABLE {
            assert_eq!(route(Some(row.what)), name(row.what), "{}", row.path);
        }
    }
}
