//! How a command ends: its exit code, and the text of its error.

use std::process::ExitCode;

use syncline_api::client;
use syncline_base::codes;
use syncline_base::error::{self, Kind};

use crate::config::Problems;

/// What the exit code says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Yes, or done.
    Yes = 0,
    /// No, different, unhealthy.
    No = 1,
    /// Wrong usage or configuration, or an unreachable server.
    Usage = 2,
    /// It may or may not have happened.
    Unknown = 3,
    /// A person must decide: fenced, diverged, restored.
    Decision = 4,
    /// The storage failed; a restart is safe.
    Storage = 5,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

impl Exit {
    /// Converts a numeric code. Unknown codes become [`Exit::No`].
    pub(crate) fn from_code(code: u8) -> Exit {
        use Exit::*;
        [Yes, No, Usage, Unknown, Decision, Storage]
            .into_iter()
            .find(|exit| *exit as u8 == code)
            .unwrap_or(No)
    }
}

/// Why a command failed.
#[derive(Debug)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// The message to print.
    pub text: String,
}

/// The result of a command.
pub type Outcome = Result<Exit, Failure>;

impl Failure {
    /// A failure with a code, a sentence and a hint.
    pub(crate) fn new(exit: Exit, code: &str, message: &str, hint: &str) -> Failure {
        let hint = if hint.is_empty() { String::new() } else { format!("\n  hint: {hint}") };
        Failure { exit, text: format!("error: {message} ({code}){hint}") }
    }

    /// Converts an error from opening a database. The exit code tells the supervisor whether a restart can help: it can
    /// after an outage, a lock or a full disk, but not with corrupt data.
    pub(crate) fn at_start(error: error::Error) -> Failure {
        let exit = match error.kind() {
            Kind::Unavailable if error.code() == codes::DATA_DIR_UNAVAILABLE => Exit::Usage,
            Kind::Unavailable | Kind::Retry | Kind::Behind => Exit::Storage,
            Kind::Corrupt => Exit::Decision,
            _ => return error.into(),
        };
        Failure { exit, ..error.into() }
    }
}

impl From<error::Error> for Failure {
    fn from(error: error::Error) -> Failure {
        let exit = match error.kind() {
            Kind::Invalid | Kind::Forbidden | Kind::Unavailable => Exit::Usage,
            Kind::Retry | Kind::Behind => Exit::No,
            Kind::Unknown => Exit::Unknown,
            Kind::Conflict | Kind::Diverged => Exit::Decision,
            Kind::Corrupt | Kind::Storage => Exit::Storage,
        };
        Failure::new(exit, error.code(), error.message(), error.hint_text())
    }
}

impl From<client::Failure> for Failure {
    fn from(failure: client::Failure) -> Failure {
        let exit = match &failure {
            client::Failure::Unreachable { perhaps_done: true, .. } => Exit::Unknown,
            client::Failure::Refused(refusal) => of_refusal(refusal),
            _ => Exit::Usage,
        };
        let hint = failure.hint().unwrap_or_default();
        Failure::new(exit, failure.code(), &failure.to_string(), &hint)
    }
}

fn of_refusal(refusal: &client::Refusal) -> Exit {
    match (refusal.status, refusal.retry.as_str()) {
        (409, _) => Exit::Decision,
        (_, "unknown") => Exit::Unknown,
        (400..=499, _) => Exit::Usage,
        _ => Exit::No,
    }
}

impl From<Problems> for Failure {
    fn from(problems: Problems) -> Failure {
        Failure { exit: Exit::Usage, text: problems.to_string() }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::new(Exit::No, codes::IO, &error.to_string(), "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::error::Error;

    #[test]
    fn what_to_do_next_decides_the_exit() {
        let exit = |error: Error| Failure::from(error).exit;
        assert_eq!(exit(Error::invalid("X", "")), Exit::Usage);
        assert_eq!(exit(Error::diverged("X", "")), Exit::Decision);
        assert_eq!(exit(Error::storage("X", "")), Exit::Storage);
        assert_eq!(exit(Error::new(Kind::Unknown, "X", "")), Exit::Unknown);
    }

    #[test]
    fn a_node_is_started_again_where_that_may_help() {
        let exit = |error: Error| Failure::at_start(error).exit;
        assert_eq!(exit(Error::unavailable("DISK_FULL", "")), Exit::Storage);
        assert_eq!(exit(Error::retry("SQLITE_BUSY", "")), Exit::Storage);
        assert_eq!(exit(Error::unavailable("DATA_DIR_UNAVAILABLE", "")), Exit::Usage);
        assert_eq!(exit(Error::corrupt("SOURCE_DAMAGED", "")), Exit::Decision);
        assert_eq!(exit(Error::invalid("X", "")), Exit::Usage);
    }

    #[test]
    fn a_refusal_keeps_unknown_apart_from_no() {
        let exit = |status, retry: &str| {
            of_refusal(&client::Refusal {
                status,
                code: "X".into(),
                message: String::new(),
                hint: String::new(),
                retry: retry.into(),
            })
        };
        assert_eq!(exit(409, "no"), Exit::Decision);
        assert_eq!(exit(503, "unknown"), Exit::Unknown);
        assert_eq!(exit(404, "no"), Exit::Usage);
        assert_eq!(exit(503, "yes"), Exit::No);
    }

    #[test]
    fn numbers_are_exits() {
        for exit in [Exit::Yes, Exit::No, Exit::Usage, Exit::Unknown, Exit::Decision, Exit::Storage]
        {
            assert_eq!(Exit::from_code(exit as u8), exit);
        }
    }
}
