//! How a database is doing.

use std::sync::Arc;

use syncline_base::error::Error;

use crate::options::Role;

/// How a database is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// Serving, and in step as far as it knows.
    Ok,
    /// A reader that loads its first copy.
    Loading,
    /// A reader that is replaying, rewinding or rebuilding while it serves on.
    Healing,
    /// The backing database, the leader or too many followers are away, or the disk has stalled: a reader serves what it
    /// has, a writer acknowledges no writes.
    Stale,
    /// A writer that found its backing database restored; reads go on, writes wait for `resolve`.
    Restored,
    /// A writer that another one has overtaken.
    Fenced,
    /// No space: a writer refuses writes, and a reader serves what it has, until there is some.
    DiskFull,
    /// Rows do not give the digest that is claimed of them: a reader serves its old copy on, a writer its own rows.
    SourceDamaged,
    /// The storage failed; the process is about to stop.
    Failed,
}

impl State {
    /// All of them.
    #[doc(hidden)]
    pub const ALL: [State; 9] = [
        State::Ok,
        State::Loading,
        State::Healing,
        State::Stale,
        State::Restored,
        State::Fenced,
        State::DiskFull,
        State::SourceDamaged,
        State::Failed,
    ];

    /// Whether a database in this state can do its role's job.
    pub(crate) fn is_usable(self, role: Role) -> bool {
        match self {
            State::Ok | State::Healing => true,
            State::Stale | State::Restored | State::DiskFull | State::SourceDamaged => {
                role == Role::Reader
            }
            State::Loading | State::Fenced | State::Failed => false,
        }
    }

    /// Whether a writer in this state has stopped using its backing database. An outage does not count.
    pub(crate) fn has_given_up_backing(self) -> bool {
        matches!(self, State::Restored | State::Fenced | State::Failed)
    }

    /// The next step in this state, if its cause names none.
    pub(crate) fn hint(self) -> &'static str {
        match self {
            State::Ok | State::Loading | State::Healing => {
                "wait; if this lasts, check the node's log and its link to the leader or the backing database"
            }
            State::Stale => {
                "check that the leader or the backing database is reachable; the node then resumes by itself"
            }
            State::Restored => {
                "`syncline resolve --keep node` or `--keep backing` chooses the side to keep"
            }
            State::Fenced => "start it again as a reader",
            State::DiskFull => "free some space; the node then resumes by itself",
            State::SourceDamaged => {
                "run `syncline verify` at this node and at the writer, to see which copy is damaged"
            }
            State::Failed => "check the disk, and start the node again",
        }
    }

    /// A stable word for status and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Ok => "ok",
            State::Loading => "loading",
            State::Healing => "healing",
            State::Stale => "stale",
            State::Restored => "restored",
            State::Fenced => "fenced",
            State::DiskFull => "disk-full",
            State::SourceDamaged => "source-damaged",
            State::Failed => "failed",
        }
    }
}

/// A state with its reason.
#[derive(Debug, Clone)]
pub(crate) struct Health {
    pub state: State,
    pub note: String,
    /// The error that `note` describes, if it is one.
    pub cause: Option<Arc<Error>>,
}

impl Health {
    pub fn new(state: State, note: impl Into<String>) -> Health {
        Health { state, note: note.into(), cause: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_judged_by_what_the_role_is_for() {
        use Role::*;
        use State::*;
        assert!(Ok.is_usable(Writer) && Ok.is_usable(Reader) && Healing.is_usable(Reader));
        assert!(!Restored.is_usable(Writer), "it refuses writes");
        assert!(Stale.is_usable(Reader), "it serves what it has");
        for state in [Loading, Fenced, Failed] {
            assert!(!state.is_usable(Reader), "{state:?}");
        }
    }
}
