//! Maps PostgreSQL's errors to the store's error codes.

use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Kind};
use syncline_base::net::postgres::{
    ConnectError, FailureCause, SessionErrors, error_text, state, untrusted,
};
use tokio_postgres::error::SqlState;

pub(super) const ERRORS: SessionErrors = SessionErrors {
    connect: |place, cause| {
        place.not_reached(match cause {
            ConnectError::TimedOut => timed_out(place.limit()),
            ConnectError::NoAddress(cause) => unavailable(cause),
            ConnectError::Driver(cause) => error(cause),
        })
    },
    call: error,
    timeout: timed_out,
    closed: || unavailable("the connection was lost"),
};

pub(crate) fn unavailable(what: impl std::fmt::Display) -> Error {
    Error::unavailable(codes::BACKING_UNAVAILABLE, format!("PostgreSQL is not available: {what}"))
        .hint("a running node retries automatically; see the server's log if the error persists")
}

pub(crate) fn timed_out(limit: Duration) -> Error {
    unavailable(format_args!("it did not answer within {limit:?}"))
}

pub(crate) fn outcome_unknown(cause: &Error) -> Error {
    let message = format!("the answer to a COMMIT was lost: {}", cause.message());
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message).hint(
        "the outcome is known once the writer reconnects: ask with the receipt, or repeat with the same \
         Idempotency-Key",
    )
}

pub(crate) fn standby_skipped() -> Error {
    let message = "PostgreSQL's wait for its synchronous standby was cancelled, so a failover may undo this commit";
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message).hint(
        "bring the standby back; then ask with the receipt, or repeat with the same Idempotency-Key",
    )
}

pub(crate) fn error(cause: tokio_postgres::Error) -> Error {
    let text = error_text(&cause);
    let message = format!("PostgreSQL says: {text}");
    let error = match FailureCause::of(&cause) {
        _ if is_from_other_session(&cause) => pooled(),
        FailureCause::Unreachable => unavailable(text),
        FailureCause::Untrusted => untrusted(text),
        FailureCause::Unable => unavailable(message),
        FailureCause::Login
        | FailureCause::NoDatabase
        | FailureCause::Forbidden
        | FailureCause::Statement => refused(message),
        FailureCause::ReadOnly => read_only(),
        FailureCause::DiskFull => Error::unavailable(codes::DISK_FULL, message)
            .hint("free space on the server's disk; writing resumes by itself"),
        FailureCause::Locked => Error::retry(
            codes::BACKING_LOCKED,
            format!("another session holds a conflicting lock: {message}"),
        )
        .hint("`SELECT * FROM pg_locks` on the server names it"),
        FailureCause::Conflict => Error::retry(codes::BACKING_CONFLICT, message),
        FailureCause::Value => Error::invalid(codes::BACKING_CONSTRAINT, message),
        FailureCause::Other => {
            Error::storage(codes::BACKING_FAILED, message).hint("see the server's log")
        }
    };
    error.source(cause)
}

pub(crate) fn read_only() -> Error {
    Error::unavailable(
        codes::BACKING_READ_ONLY,
        "PostgreSQL takes no writes: it is a standby, or read only",
    )
    .hint("name the primary in the URL, or list all servers without target_session_attrs")
}

/// The error behind a pooler in transaction mode.
pub(super) fn pooled() -> Error {
    Error::unavailable(
        codes::BACKING_POOLED,
        "a connection pooler gives each transaction another session of PostgreSQL",
    )
    .hint("connect to PostgreSQL itself, or have the pooler keep a session for each connection (PgBouncer: pool_mode = session)")
}

/// Whether a session was asked for what we gave another one: its mark, or a prepared statement.
fn is_from_other_session(cause: &tokio_postgres::Error) -> bool {
    let prepared = [SqlState::INVALID_SQL_STATEMENT_NAME, SqlState::DUPLICATE_PSTATEMENT];
    cause.as_db_error().is_some_and(|db| {
        prepared.contains(db.code())
            || (*db.code() == SqlState::UNDEFINED_OBJECT
                && db.message().contains("syncline.session_"))
    })
}

/// The server denies access, or does not meet our requirements.
pub(crate) fn refused(what: impl std::fmt::Display) -> Error {
    Error::invalid(codes::BACKING_REFUSED, format!("PostgreSQL cannot be used: {what}")).hint(
        "check the URL and its password, the user's rights and the schema in the backing database",
    )
}

/// Whether the statement failed because the stored rows or columns do not match it.
pub(crate) fn is_row_mismatch(error: &Error) -> bool {
    state(error).is_some_and(|state| {
        let undefined = [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_COLUMN];
        undefined.contains(state)
            || ["22", "23"].contains(&&state.code()[..2])
            || *state == SqlState::DATATYPE_MISMATCH
            || *state == SqlState::UNDEFINED_FUNCTION
    })
}
