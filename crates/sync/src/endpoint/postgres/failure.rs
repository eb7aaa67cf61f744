//! Maps PostgreSQL's errors to an endpoint's error codes.

use syncline_base::codes;
use syncline_base::error::{Error, Kind};
use syncline_base::net::postgres::{
    ConnectError, FailureCause, PostgresPlace, SessionErrors, error_text, untrusted,
};
use tokio_postgres::error::SqlState;

pub(super) const ERRORS: SessionErrors = SessionErrors {
    connect: not_reached,
    call: failed,
    timeout: |limit| lost(format_args!("no answer came within {limit:?}")),
    closed: || lost("it was closed"),
};

pub(super) fn lost(what: impl std::fmt::Display) -> Error {
    Error::unavailable(
        codes::ENDPOINT_LOST,
        format!("the connection to PostgreSQL was lost: {what}"),
    )
    .hint("run the same command again; see the server's log if this lasts")
}

pub(super) fn forbidden(what: impl Into<String>, grant: impl Into<String>) -> Error {
    Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, what).hint(grant)
}

pub(super) fn refused(what: impl Into<String>) -> Error {
    Error::invalid(codes::ROW_REFUSED, what)
}

/// The server would store a different row.
pub(super) fn altered(what: String) -> Error {
    refused(what).hint("a trigger, a rule, or the column's type changes what is written; --columns leaves a column out")
}

/// A delete or update would cascade to rows outside the batch.
pub(super) fn would_cascade(what: impl Into<String>) -> Error {
    Error::new(Kind::Behind, codes::CASCADE_REFUSED, what)
        .hint("delete or change the rows that refer to it first")
}

pub(super) fn failed(cause: tokio_postgres::Error) -> Error {
    let text = error_text(&cause);
    let error = match FailureCause::of(&cause) {
        FailureCause::Unreachable => lost(text),
        FailureCause::Untrusted => untrusted(text),
        FailureCause::Login => Error::new(Kind::Forbidden, codes::ENDPOINT_LOGIN, text)
            .hint("check user and password in the URL, and pg_hba.conf on the server"),
        FailureCause::NoDatabase => Error::invalid(codes::ENDPOINT_NOT_FOUND, text)
            .hint("check the database's name in the URL, or create it"),
        FailureCause::Forbidden if is_row_security(&cause) => forbidden(
            text,
            "let the user in the URL see all rows with ALTER ROLE … BYPASSRLS, or leave the table out with --exclude",
        ),
        FailureCause::Forbidden => forbidden(text, "GRANT the user in the URL what it lacks"),
        FailureCause::ReadOnly => Error::unavailable(codes::ENDPOINT_READ_ONLY, text)
            .hint("the server is a standby or set to read only: name the primary in the URL; behind a pooler, \
                   another client may have left default_transaction_read_only on"),
        FailureCause::DiskFull => Error::unavailable(codes::DISK_FULL, text)
            .hint("free space on the server's disk, and run the same command again"),
        FailureCause::Locked => Error::retry(codes::ENDPOINT_BUSY, text)
            .hint("another session holds a conflicting lock: see pg_locks on the server"),
        FailureCause::Conflict => Error::retry(
            codes::ENDPOINT_CONFLICT,
            format!("conflict with another transaction: {text}"),
        ),
        FailureCause::Unable if is_cancelled(&cause) => Error::retry(
            codes::ENDPOINT_TIMEOUT,
            format!("the server cancelled a statement: {text}"),
        ),
        // PgBouncer gives this code to all of its own errors.
        FailureCause::Unable if cause.code() == Some(&SqlState::PROTOCOL_VIOLATION) => {
            Error::unavailable(codes::ENDPOINT_UNABLE, format!("the server or its pooler refused: {text}"))
                .hint("see the pooler's log; a pooler must allow transactions, and may refuse `options` in the URL")
        }
        FailureCause::Unable => Error::unavailable(
            codes::ENDPOINT_UNABLE,
            format!("the server cannot run the statement now: {text}"),
        )
        .hint("see its log, and run the same command again"),
        FailureCause::Value => of_row(&cause, text),
        FailureCause::Statement => Error::invalid(
            codes::ENDPOINT_STATEMENT,
            format!("the server rejected the statement: {text}"),
        )
        .hint("check that the table is unchanged, and that the filter is valid SQL for PostgreSQL"),
        FailureCause::Other if is_refusal(&cause) => refused(text),
        FailureCause::Other => {
            Error::unavailable(codes::ENDPOINT_FAILED, format!("the server failed: {text}"))
                .hint("see the server's log")
        }
    };
    error.source(cause)
}

/// The error has no SQLSTATE of its own, and its message may be translated.
fn is_row_security(cause: &tokio_postgres::Error) -> bool {
    cause.as_db_error().is_some_and(|db| db.routine() == Some("check_enable_rls"))
}

fn is_cancelled(cause: &tokio_postgres::Error) -> bool {
    cause.code() == Some(&SqlState::QUERY_CANCELED)
}

fn of_row(cause: &tokio_postgres::Error, text: String) -> Error {
    match cause.code() {
        Some(state) if *state == SqlState::FOREIGN_KEY_VIOLATION => {
            Error::new(Kind::Behind, codes::PARENT_MISSING, text)
                .hint("rows that others refer to must be there first")
        }
        Some(state) if TAKEN.contains(state) => value_taken(text),
        _ => refused(text),
    }
}

pub(super) fn value_taken(what: impl Into<String>) -> Error {
    Error::new(Kind::Behind, codes::VALUE_TAKEN, what)
        .hint("another row has this value; change or delete that row first")
}

const TAKEN: [SqlState; 2] = [SqlState::UNIQUE_VIOLATION, SqlState::EXCLUSION_VIOLATION];

/// Exceptions of triggers, check options of views, and exceeded size limits.
fn is_refusal(cause: &tokio_postgres::Error) -> bool {
    let Some(db) = cause.as_db_error() else { return false };
    matches!(&db.code().code()[..2], "54" | "P0" | "44" | "09" | "27")
        || db.message().starts_with("invalid memory alloc request size")
}

fn not_reached(place: &PostgresPlace, cause: ConnectError) -> Error {
    let unreachable = |what: String| {
        Error::unavailable(codes::ENDPOINT_UNREACHABLE, what)
            .hint("check host and port in the URL, and that the server listens there")
    };
    match cause {
        ConnectError::TimedOut => {
            unreachable(format!("{place} does not answer within {:?}", place.connect_limit()))
        }
        ConnectError::NoAddress(cause) => {
            unreachable(format!("{place} cannot be reached: {cause}"))
        }
        ConnectError::Driver(cause) if FailureCause::of(&cause) == FailureCause::Unreachable => {
            unreachable(format!("{place} cannot be reached: {}", error_text(&cause))).source(cause)
        }
        ConnectError::Driver(cause) => place.not_reached(failed(cause)),
    }
}

/// Whether a unique value was in the way.
pub(super) fn is_taken(error: &Error) -> bool {
    error.code() == codes::VALUE_TAKEN
}

/// Whether the cause is in a row, and not in the table or the session.
pub(super) fn is_refused_row(error: &Error) -> bool {
    matches!(error.code(), codes::ROW_REFUSED | codes::VALUE_TAKEN | codes::PARENT_MISSING)
}

/// The index of the row at which the server has refused a COPY. Its context ends with `COPY table, line 7…`, in the
/// server's language.
pub(super) fn copied_row(error: &Error) -> Option<usize> {
    let cause: &tokio_postgres::Error = std::error::Error::source(error)?.downcast_ref()?;
    let context = cause.as_db_error()?.where_()?.lines().find(|line| line.starts_with("COPY "))?;
    let mut numbers = context.split_once(", ")?.1.split(|c: char| !c.is_ascii_digit());
    numbers.find_map(|digits| digits.parse::<usize>().ok())?.checked_sub(1)
}
