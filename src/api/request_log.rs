//! What is told of each request: its metrics, its trace, and a line of the log (at `debug`).
//!
//! The line has what was asked for, by whom (the name, never a token), how it ended and how long it took
//! until its answer began. SQL and its values stand in no line.

use std::time::Instant;

use hyper::header::HeaderMap;
use tracing::Span;

use super::auth::principal::Principal;
use super::http::reply::Response;
use super::http::routes::What;
use super::metrics;
use super::trace::{self, Trace};
use crate::error::Error;

/// A request on its way.
pub(super) struct Watch {
    began: Instant,
    trace: Option<Trace>,
    /// In which it is answered.
    pub span: Span,
    /// What it asks for, once that is known.
    pub what: Option<What>,
    /// Who it is, once that is known.
    pub principal: Option<Principal>,
    code: Option<&'static str>,
}

impl Watch {
    /// Begins with the headers of a request, and makes its trace this node's.
    pub fn begin(headers: &mut HeaderMap) -> Watch {
        let began = Instant::now();
        let (span, trace) = trace::begin(headers);
        Watch { began, trace, span, what: None, principal: None, code: None }
    }

    /// It was not answered as it wished.
    pub fn refused(&mut self, error: &Error) {
        self.code = Some(error.code());
        metrics::refused(error.code());
    }

    /// It was answered.
    pub fn end(self, response: &mut Response) {
        let (status, took) = (response.status(), self.began.elapsed());
        metrics::answered(self.what, status, took);
        if let Some(trace) = &self.trace {
            trace::answer(response.headers_mut(), trace);
        }
        let _entered = self.span.enter();
        if tracing::enabled!(target: "syncline::request", tracing::Level::DEBUG) {
            self.log(status.as_u16(), took.as_micros() as u64);
        }
        if !self.span.is_none() {
            self.span.record("http.route", metrics::route(self.what));
            self.span.record("http.response.status_code", status.as_u16());
        }
    }

    fn log(&self, status: u16, took_us: u64) {
        let route = metrics::route(self.what);
        let principal = self.principal.as_ref().map(Principal::name);
        let code = self.code;
        tracing::debug!(target: "syncline::request", route, status, took_us, principal, code, "answered");
    }
}
