//! Each request's metrics, trace, and log line (at `debug`).
//!
//! The line has the route, the caller's name (never a token), the outcome, and the time until the response began. It
//! never has SQL or values.

use std::time::Instant;

use hyper::header::HeaderMap;
use syncline_base::error::Error;
use tracing::Span;

use super::auth::principal::Principal;
use super::http::reply::Response;
use super::http::routes::Route;
use super::metrics;
use super::trace::{self, Trace};

pub(super) struct RequestLog {
    began: Instant,
    trace: Option<Trace>,
    pub span: Span,
    /// Set once the request is matched.
    pub route: Option<Route>,
    /// Set once the caller is authenticated.
    pub principal: Option<Principal>,
    code: Option<&'static str>,
}

impl RequestLog {
    /// Begins with the headers of a request, and makes its trace this node's.
    pub fn begin(headers: &mut HeaderMap) -> RequestLog {
        let began = Instant::now();
        let (span, trace) = trace::begin(headers);
        RequestLog { began, trace, span, route: None, principal: None, code: None }
    }

    pub fn refused(&mut self, error: &Error) {
        self.code = Some(error.code());
        metrics::refused(error.code());
    }

    pub fn end(self, response: &mut Response) {
        let (status, took) = (response.status(), self.began.elapsed());
        metrics::answered(self.route, status, took);
        if let Some(trace) = &self.trace {
            trace::answer(response.headers_mut(), trace);
        }
        let _entered = self.span.enter();
        if tracing::enabled!(target: "syncline::request", tracing::Level::DEBUG) {
            self.log(status.as_u16(), took.as_micros() as u64);
        }
        if !self.span.is_none() {
            self.span.record("http.route", metrics::route_label(self.route));
            self.span.record("http.response.status_code", status.as_u16());
        }
    }

    fn log(&self, status: u16, took_us: u64) {
        let route = metrics::route_label(self.route);
        let principal = self.principal.as_ref().map(Principal::name);
        let code = self.code;
        tracing::debug!(target: "syncline::request", route, status, took_us, principal, code, "answered");
    }
}
