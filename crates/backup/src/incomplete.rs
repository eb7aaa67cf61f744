//! Decides whether a process that stops leaves its backup incomplete, and says what is missing.

use std::time::Duration;

use syncline_base::background::StopSignal;
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

/// How long a process that stops tries to complete its backup, by default.
pub const FINISH_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two such attempts.
pub const FINISH_RETRY: Duration = Duration::from_millis(250);

/// Whether another attempt can succeed without an operator.
pub fn is_transient(error: &Error) -> bool {
    !matches!(error.kind(), Kind::Invalid | Kind::Diverged) && error.code() != codes::NOT_READY
}

/// Interrupts the work of a backup's thread that was told to stop.
pub fn ensure_running(stop: &StopSignal) -> Result<()> {
    if stop.is_set() {
        return Err(Error::retry(codes::BACKUP_INTERRUPTED, "the backup is stopping"));
    }
    Ok(())
}

pub fn timed_out() -> Error {
    Error::unavailable(codes::BACKUP_UNAVAILABLE, "the backup did not finish in time")
}

/// How far a backup has come when an attempt to complete it fails.
pub struct FailedFinish<'a> {
    pub location: &'a str,
    pub stored: Option<Version>,
    pub required: Version,
    /// The versions alone do not prove it, because the stored commits may be of another history.
    pub has_required: bool,
}

impl FailedFinish<'_> {
    /// Succeeds with a warning if all commits were stored before the failure, unless another history has displaced them.
    pub fn outcome(self, cause: &Error) -> Result<()> {
        let FailedFinish { location, stored, required, has_required } = self;
        if has_required && cause.kind() != Kind::Diverged {
            tracing::warn!(%location, %cause, "all commits were stored, but the last check of the backup failed");
            return Ok(());
        }
        Err(incomplete(location, &missing_commits(stored, required), cause))
    }
}

/// Names the versions after `present` up to `required`, if there are any.
pub fn missing_versions(present: Version, required: Version) -> Option<String> {
    let first = present.next();
    if first == required {
        return Some(format!("version {required}"));
    }
    (first < required).then(|| format!("versions {first} to {required}"))
}

/// Completes the sentence "the backup …", for one that is not known to have the `required` version.
pub fn missing_commits(stored: Option<Version>, required: Version) -> String {
    match stored.and_then(|stored| missing_versions(stored, required)) {
        Some(versions) => format!("lacks {versions}"),
        None => format!("is not known to restore the commits up to version {required}"),
    }
}

/// `missing` completes the sentence "the backup …".
pub fn incomplete(location: &str, missing: &str, cause: &Error) -> Error {
    let message =
        format!("the backup at {location} {missing}: {}: {}", cause.code(), cause.message());
    if cause.kind() == Kind::Diverged {
        return Error::diverged(codes::BACKUP_INCOMPLETE, message).hint(cause.hint_text());
    }
    Error::storage(codes::BACKUP_INCOMPLETE, message)
        .hint("keep the database's files, fix the cause, and start this process again")
}
