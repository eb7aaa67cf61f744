//! What a process says if it stops before its backup is complete.

use std::time::Duration;

use crate::change::Version;
use crate::codes;
use crate::error::{Error, Kind};

/// How long a process that stops tries to complete its backup, by default.
pub(crate) const FINISH_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two such attempts.
pub(crate) const FINISH_RETRY: Duration = Duration::from_millis(250);

/// Whether another attempt can succeed without an operator.
pub(crate) fn is_transient(error: &Error) -> bool {
    !matches!(error.kind(), Kind::Invalid | Kind::Diverged) && error.code() != codes::NOT_READY
}

/// Whether the failure of a last attempt matters even though all commits were stored before it.
pub(crate) fn affects_stored_commits(error: &Error) -> bool {
    error.kind() == Kind::Diverged
}

pub(crate) fn timed_out() -> Error {
    Error::unavailable(codes::BACKUP_UNAVAILABLE, "the backup did not finish in time")
}

/// The backup at `place` should end at `required`, but is only known to have `stored`.
pub(crate) fn lacks_commits(
    place: &str,
    stored: Option<Version>,
    required: Version,
    cause: &Error,
) -> Error {
    let missing = match stored.map(Version::next) {
        Some(first) if first == required => format!("lacks version {required}"),
        Some(first) if first < required => format!("lacks versions {first} to {required}"),
        _ => format!("is not known to restore the commits up to version {required}"),
    };
    incomplete(place, &missing, cause)
}

/// `missing` completes the sentence "the backup …".
pub(crate) fn incomplete(place: &str, missing: &str, cause: &Error) -> Error {
    let message = format!("the backup at {place} {missing}: {}: {}", cause.code(), cause.message());
    if cause.kind() == Kind::Diverged {
        return Error::diverged(codes::BACKUP_INCOMPLETE, message).hint(cause.hint_text());
    }
    Error::storage(codes::BACKUP_INCOMPLETE, message)
        .hint("keep the database's files, fix the cause, and start this process again")
}
