//! Responses, and the one place where an error becomes an HTTP status.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use serde_json::json;
use syncline_base::codes;
use syncline_base::error::{Error, Kind};

pub(crate) enum Body {
    Full(Option<Bytes>),
    /// Each chunk is flushed as it comes.
    Stream(BoxStream<'static, Bytes>),
    /// Another node's response. If that breaks off, so does the client's connection.
    Relayed(BoxStream<'static, io::Result<Bytes>>),
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match self.get_mut() {
            Body::Full(bytes) => Poll::Ready(bytes.take().map(|b| Ok(Frame::data(b)))),
            Body::Stream(stream) => {
                stream.as_mut().poll_next(context).map(|chunk| chunk.map(|b| Ok(Frame::data(b))))
            }
            Body::Relayed(stream) => stream.as_mut().poll_next(context).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Body::Full(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Body::Full(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, |b| b.len() as u64)),
            Body::Stream(_) | Body::Relayed(_) => SizeHint::default(),
        }
    }
}

pub(crate) type Response = hyper::Response<Body>;

/// [`error`] turns an error into a response.
pub(crate) type ApiResult = Result<Response, Error>;

pub(crate) fn full(status: StatusCode, kind: &'static str, bytes: impl Into<Bytes>) -> Response {
    let bytes = bytes.into();
    let mut response = Response::new(Body::Full((!bytes.is_empty()).then_some(bytes)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

pub(crate) fn json(status: StatusCode, value: &serde_json::Value) -> Response {
    full(status, "application/json", value.to_string())
}

pub(crate) fn stream(kind: &'static str, chunks: BoxStream<'static, Bytes>) -> Response {
    let mut response = Response::new(Body::Stream(chunks));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    // Without this, nginx holds chunks back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

/// Writes the last chunk of a streamed response that is cut off from outside. Without one, the body just ends.
#[derive(Clone)]
pub(crate) struct ErrorChunk(pub Arc<dyn Fn(&Error) -> Bytes + Send + Sync>);

pub(crate) fn set_error_chunk(
    response: &mut Response,
    write: impl Fn(&Error) -> Bytes + Send + Sync + 'static,
) {
    response.extensions_mut().insert(ErrorChunk(Arc::new(write)));
}

/// The body of an error: `{"message", "code", "error": {…}}`. The libSQL clients read the first two, and show the hint
/// only as a part of the message.
pub(crate) fn error_body(error: &Error) -> serde_json::Value {
    json!({
        "message": error.message_with_hint(),
        "code": error.code(),
        "error": error_object(error),
    })
}

pub(crate) fn error_object(error: &Error) -> serde_json::Value {
    json!({
        "code": error.code(),
        "message": error.message(),
        "hint": error.hint_text(),
        "retry": error.kind().retry().as_str(),
    })
}

pub(crate) fn error(error: &Error) -> Response {
    let mut response = json(status(error), &error_body(error));
    let wait = match error.code() {
        codes::NOT_READY => Some("1"),
        codes::AUTH_RATE => Some("60"),
        _ => None,
    };
    if let Some(seconds) = wait {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static(seconds));
    }
    if error.code() == codes::AUTH_REQUIRED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// The HTTP status of an error: by its code where the protocol has a status of its own for it, else
/// by what the caller does next.
pub(crate) fn status(error: &Error) -> StatusCode {
    match error.code() {
        codes::AUTH_REQUIRED => StatusCode::UNAUTHORIZED,
        codes::STREAM_EXPIRED
        | codes::SESSION_EXPIRED
        | codes::NOT_FOUND
        | codes::DATABASE_UNKNOWN
        | codes::HELD_UNKNOWN
        | codes::CONFLICT_UNKNOWN
        | codes::TRANSACTION_UNKNOWN => StatusCode::NOT_FOUND,
        codes::METHOD_NOT_ALLOWED => StatusCode::METHOD_NOT_ALLOWED,
        codes::BODY_TIMEOUT => StatusCode::REQUEST_TIMEOUT,
        codes::COMPACTED => StatusCode::GONE,
        codes::BODY_TOO_LARGE => StatusCode::PAYLOAD_TOO_LARGE,
        codes::IDEMPOTENCY_KEY_REUSED | codes::IDEMPOTENCY_KEY_EXPIRED => {
            StatusCode::UNPROCESSABLE_ENTITY
        }
        codes::CONTENT_TYPE_REFUSED => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        codes::HOST_REFUSED | codes::NOT_WRITER | codes::DATABASE_ELSEWHERE => {
            StatusCode::MISDIRECTED_REQUEST
        }
        codes::AUTH_RATE
        | codes::CREATIONS_FULL
        | codes::STREAMS_FULL
        | codes::SESSIONS_FULL
        | codes::SESSION_BUSY
        | codes::WRITER_BUSY => StatusCode::TOO_MANY_REQUESTS,
        codes::INTERNAL => StatusCode::INTERNAL_SERVER_ERROR,
        codes::NOT_IMPLEMENTED => StatusCode::NOT_IMPLEMENTED,
        _ => match error.kind() {
            Kind::Invalid => StatusCode::BAD_REQUEST,
            Kind::Forbidden => StatusCode::FORBIDDEN,
            Kind::Conflict | Kind::Diverged => StatusCode::CONFLICT,
            Kind::Corrupt => StatusCode::INTERNAL_SERVER_ERROR,
            Kind::Retry | Kind::Behind | Kind::Unavailable | Kind::Unknown | Kind::Storage => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        },
    }
}

pub(crate) fn not_found(path: &str) -> Error {
    Error::invalid(codes::NOT_FOUND, format!("there is nothing at {path}"))
        .hint(
            "clients connect at `listen` (SQL at /v2/pipeline and /v3/pipeline, or below /DATABASE/), operators \
             at `admin_listen` (/v1/status, /metrics)",
        )
}

pub(crate) fn not_implemented(what: &str, hint: &str) -> Error {
    Error::invalid(codes::NOT_IMPLEMENTED, what).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_error_has_its_status() {
        let of = |kind, code| status(&Error::new(kind, code, "")).as_u16();
        assert_eq!(of(Kind::Invalid, "SQL_PARSE_ERROR"), 400);
        assert_eq!(of(Kind::Forbidden, "ORIGIN_REFUSED"), 403);
        assert_eq!(of(Kind::Invalid, "STREAM_EXPIRED"), 404);
        assert_eq!(of(Kind::Retry, "BODY_TIMEOUT"), 408);
        assert_eq!(of(Kind::Diverged, "DIVERGED"), 409);
        assert_eq!(of(Kind::Invalid, "COMPACTED"), 410);
        assert_eq!(of(Kind::Invalid, "BODY_TOO_LARGE"), 413);
        assert_eq!(of(Kind::Unavailable, "NOT_WRITER"), 421);
        assert_eq!(of(Kind::Retry, "STREAMS_FULL"), 429);
        assert_eq!(of(Kind::Unknown, "INTERNAL"), 500);
        assert_eq!(of(Kind::Unknown, "OUTCOME_UNKNOWN"), 503);
        assert_eq!(of(Kind::Unavailable, "WRITER_UNAVAILABLE"), 503);
    }

    #[test]
    fn an_error_tells_whether_to_try_again() {
        let body = error_body(&Error::retry("STREAMS_FULL", "too many").hint("close some"));
        assert_eq!(
            body.to_string(),
            "{\"code\":\"STREAMS_FULL\",\
              \"error\":{\"code\":\"STREAMS_FULL\",\"hint\":\"close some\",\"message\":\"too many\",\"retry\":\"yes\"},\
              \"message\":\"too many; close some\"}"
        );
    }
}
