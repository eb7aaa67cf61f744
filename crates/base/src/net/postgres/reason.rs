//! Classifies the driver's errors.
//!
//! Left out: error codes and hints, which differ between a store and an endpoint.

use std::error::Error as StdError;

use tokio_postgres::error::{Severity, SqlState};

use crate::error::Error;

/// `Result` with the client library's error.
pub type DriverResult<T> = Result<T, tokio_postgres::Error>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureCause {
    /// It cannot be reached, or the connection was lost.
    Unreachable,
    /// The server is starting, stopping or out of resources, or it ended the session or statement.
    Unable,
    /// The certificate is not trusted; a retry will not help.
    Untrusted,
    /// It does not know the user, or the password is wrong.
    Login,
    NoDatabase,
    Forbidden,
    /// It takes no writes: a standby, or set to read only.
    ReadOnly,
    DiskFull,
    /// Another session holds what is needed.
    Locked,
    /// Another transaction was in the way: the same may succeed now.
    Conflict,
    /// A value or a row is not one that the table takes.
    Value,
    /// A syntax error, or an unknown object.
    Statement,
    /// Anything else: see the server's log.
    Other,
}

impl FailureCause {
    /// Classifies by SQLSTATE, or by the transport error.
    pub fn of(cause: &tokio_postgres::Error) -> FailureCause {
        match cause.code() {
            Some(state) => FailureCause::of_state(state),
            None if is_untrusted(cause) => FailureCause::Untrusted,
            None if chain(cause).contains("password missing") => FailureCause::Login,
            None => FailureCause::Unreachable,
        }
    }

    fn of_state(state: &SqlState) -> FailureCause {
        match (state, &state.code()[..2]) {
            (s, _) if *s == SqlState::DISK_FULL => FailureCause::DiskFull,
            (s, _) if *s == SqlState::READ_ONLY_SQL_TRANSACTION => FailureCause::ReadOnly,
            (s, _) if *s == SqlState::LOCK_NOT_AVAILABLE => FailureCause::Locked,
            (s, _) if *s == SqlState::INSUFFICIENT_PRIVILEGE => FailureCause::Forbidden,
            (_, "08" | "53" | "57" | "25") => FailureCause::Unable,
            (_, "40") => FailureCause::Conflict,
            (_, "28") => FailureCause::Login,
            (_, "3D") => FailureCause::NoDatabase,
            (_, "42") => FailureCause::Statement,
            (_, "22" | "23") => FailureCause::Value,
            _ => FailureCause::Other,
        }
    }
}

/// The server's message and SQLSTATE, or the transport error.
pub fn error_text(cause: &tokio_postgres::Error) -> String {
    match cause.as_db_error() {
        Some(db) => format!("{} ({})", db.message(), db.code().code()),
        None => chain(cause),
    }
}

/// The driver's error, if it is the source.
fn cause(error: &Error) -> Option<&tokio_postgres::Error> {
    StdError::source(error)?.downcast_ref()
}

/// The SQLSTATE, if the server reported the error.
pub fn state(error: &Error) -> Option<&SqlState> {
    cause(error)?.code()
}

/// Whether the server rejected the statement and kept the session, so the statement had no effect.
pub fn is_statement_error(error: &Error) -> bool {
    let db = cause(error).and_then(|cause| cause.as_db_error());
    // The other severity is in the server's language.
    db.is_some_and(|db| db.parsed_severity() == Some(Severity::Error))
}

fn is_untrusted(error: &(dyn StdError + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        let inner = error.downcast_ref::<std::io::Error>().and_then(|io| io.get_ref());
        let tls = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if matches!(tls, Some(rustls::Error::InvalidCertificate(_))) {
            return true;
        }
        next = error.source();
    }
    false
}

fn chain(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text = format!("{text}: {error}");
        source = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_finer_code_counts_before_its_class() {
        for (code, reason) in [
            ("08006", FailureCause::Unable),
            ("53300", FailureCause::Unable),
            ("53100", FailureCause::DiskFull),
            ("57014", FailureCause::Unable),
            ("57P01", FailureCause::Unable),
            ("25P03", FailureCause::Unable),
            ("25006", FailureCause::ReadOnly),
            ("55P03", FailureCause::Locked),
            ("40001", FailureCause::Conflict),
            ("28P01", FailureCause::Login),
            ("28000", FailureCause::Login),
            ("3D000", FailureCause::NoDatabase),
            ("42501", FailureCause::Forbidden),
            ("42P01", FailureCause::Statement),
            ("22003", FailureCause::Value),
            ("23505", FailureCause::Value),
            ("XX000", FailureCause::Other),
        ] {
            assert_eq!(FailureCause::of_state(&SqlState::from_code(code)), reason, "{code}");
        }
    }
}
