//! Request metrics. The handles for status 200, by far the most common, are cached.

use std::sync::OnceLock;
use std::time::Duration;

use hyper::StatusCode;
use metrics::{Counter, Histogram, counter, histogram};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::http::routes::{ROUTES, Route};

/// A route's series, registered on first use: most nodes never see most routes.
struct RouteMetrics {
    name: String,
    handles: OnceLock<(Counter, Histogram)>,
}

impl RouteMetrics {
    fn new(name: String) -> RouteMetrics {
        RouteMetrics { name, handles: OnceLock::new() }
    }

    /// The counter of status 200, and the latency histogram.
    fn handles(&self) -> &(Counter, Histogram) {
        self.handles.get_or_init(|| {
            let series = self.name.as_str();
            let seconds = histogram!("syncline_http_request_seconds", "route" => series.to_owned());
            let ok = counter!("syncline_http_requests_total", "route" => series.to_owned(), "status" => "200");
            (ok, seconds)
        })
    }
}

/// Indexed by route; the last entry is for unmatched requests.
fn routes() -> &'static [RouteMetrics] {
    static ALL: OnceLock<Vec<RouteMetrics>> = OnceLock::new();
    ALL.get_or_init(|| {
        let most = ROUTES.iter().map(|row| row.route as usize).max().unwrap_or(0);
        let named = |number| ROUTES.iter().find(|row| row.route as usize == number);
        let names =
            (0..=most).map(|number| named(number).map_or("none".into(), |row| name(row.route)));
        names.chain(["none".into()]).map(RouteMetrics::new).collect()
    })
}

/// The label of a kind: its name in the program, in lower case (`session_begin`).
fn name(route: Route) -> String {
    let mut name = String::new();
    for c in format!("{route:?}").chars() {
        if c.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.extend(c.to_lowercase());
    }
    name
}

fn metrics_of(route: Option<Route>) -> &'static RouteMetrics {
    let routes = routes();
    &routes[route.map_or(routes.len() - 1, |route| route as usize)]
}

pub(crate) fn route_label(route: Option<Route>) -> &'static str {
    &metrics_of(route).name
}

/// Registers the monitored series before the first request.
pub(super) fn register() {
    metrics_of(Some(Route::Pipeline)).handles();
    for outcome in ["answered", "unreachable", "unknown"] {
        counter!("syncline_forwarded_total", "outcome" => outcome).increment(0);
    }
    // Prometheus sees no increase in a series that starts with its first event.
    refused_times(codes::INTERNAL, 0);
}

/// A request was answered, or its response began.
pub(crate) fn answered(route: Option<Route>, status: StatusCode, took: Duration) {
    let series = metrics_of(route);
    let (ok, seconds) = series.handles();
    seconds.record(took.as_secs_f64());
    if status == StatusCode::OK {
        return ok.increment(1);
    }
    let (name, status) = (series.name.as_str(), status.as_str().to_owned());
    counter!("syncline_http_requests_total", "route" => name, "status" => status).increment(1);
}

/// A request, or a connection, was refused.
pub(crate) fn refused(code: &'static str) {
    refused_times(code, 1);
}

fn refused_times(code: &'static str, times: u64) {
    counter!("syncline_http_refused_total", "code" => code).increment(times);
}

/// A request was sent on to the writer.
pub(crate) fn forwarded<T>(sent: &Result<T>) {
    static ANSWERED: OnceLock<Counter> = OnceLock::new();
    let series = |outcome: &'static str| counter!("syncline_forwarded_total", "outcome" => outcome);
    match sent.as_ref().map_err(Error::code) {
        Ok(_) => ANSWERED.get_or_init(|| series("answered")).increment(1),
        Err(codes::OUTCOME_UNKNOWN) => series("unknown").increment(1),
        Err(_) => series("unreachable").increment(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_request_has_its_label() {
        assert_eq!(route_label(Some(Route::Pipeline)), "pipeline");
        assert_eq!(route_label(Some(Route::SessionBegin)), "session_begin");
        assert_eq!(route_label(None), "none");
        for row in ROUTES {
            assert_eq!(route_label(Some(row.route)), name(row.route), "{}", row.path);
        }
    }
}
