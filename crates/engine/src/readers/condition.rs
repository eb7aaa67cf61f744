//! How the writer's replica relates to the backing database, and where the node's own copy is.
//!
//! ```text
//!             FoundDamaged              CommittedInMemory
//!   Damaged ◄────────────── InStep ─────────────────────► Unflushed
//!      │    ──────────────►   │    ◄─────────────────────     │
//!      │       Reloaded       │           Flushed             │        Doubted ▼   ▲ DoubtEnded
//!   DamagedInDoubt         InDoubt                     UnflushedInDoubt
//! ```
//!
//! The lower row has the same transitions as the upper one. A replica is never both damaged and unflushed: a damaged one
//! takes no writes, and the writer flushes before it looks at a server's rows.
//!
//! Left out: whether this node may write at all. Other threads need that too, so it is the database's health.

use std::path::PathBuf;

use syncline_base::change::Position;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Condition {
    /// The backing database durably has every commit of the replica, and no other.
    InStep,
    /// The last commits were acknowledged from memory, and are not durable yet.
    Unflushed,
    /// The backing database may differ from the replica, which must catch up before it writes.
    InDoubt,
    UnflushedInDoubt,
    /// The replica was filled with externally changed rows. The text is the note that status shows.
    Damaged(String),
    DamagedInDoubt(String),
}

#[derive(Debug, Clone)]
pub(super) enum Event {
    CommittedInMemory,
    /// The replica has no commit any more that is not durable.
    Flushed,
    /// The outcome of a COMMIT is unknown, or the server has got a commit before the replica.
    Doubted,
    /// The replica has caught up, or must not because of a restore.
    DoubtEnded,
    FoundDamaged(String),
    /// The replica was filled with rows that give their digest.
    Reloaded,
}

impl Condition {
    pub(crate) fn apply(&mut self, event: Event) {
        use Condition::*;
        *self = match (self.clone(), event) {
            (InStep | Unflushed, Event::CommittedInMemory) => Unflushed,
            (InDoubt | UnflushedInDoubt, Event::CommittedInMemory) => UnflushedInDoubt,
            (Damaged(_) | DamagedInDoubt(_), Event::CommittedInMemory) => {
                panic!("a damaged replica has taken a write")
            }

            (Unflushed, Event::Flushed) => InStep,
            (UnflushedInDoubt, Event::Flushed) => InDoubt,
            (same @ (InStep | InDoubt | Damaged(_) | DamagedInDoubt(_)), Event::Flushed) => same,

            (InStep | InDoubt, Event::Doubted) => InDoubt,
            (Unflushed | UnflushedInDoubt, Event::Doubted) => UnflushedInDoubt,
            (Damaged(note) | DamagedInDoubt(note), Event::Doubted) => DamagedInDoubt(note),

            (InStep | InDoubt, Event::DoubtEnded) => InStep,
            (Unflushed | UnflushedInDoubt, Event::DoubtEnded) => Unflushed,
            (Damaged(note) | DamagedInDoubt(note), Event::DoubtEnded) => Damaged(note),

            (InStep | Damaged(_), Event::FoundDamaged(note)) => Damaged(note),
            (InDoubt | DamagedInDoubt(_), Event::FoundDamaged(note)) => DamagedInDoubt(note),
            (InStep | Damaged(_), Event::Reloaded) => InStep,
            (InDoubt | DamagedInDoubt(_), Event::Reloaded) => InDoubt,
            (Unflushed | UnflushedInDoubt, Event::FoundDamaged(_) | Event::Reloaded) => {
                panic!("a replica with unflushed commits was given up")
            }
        };
    }

    pub(crate) fn has_unflushed(&self) -> bool {
        matches!(self, Condition::Unflushed | Condition::UnflushedInDoubt)
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        use Condition::*;
        matches!(self, InDoubt | UnflushedInDoubt | DamagedInDoubt(_))
    }

    pub(crate) fn damage(&self) -> Option<&str> {
        use Condition::*;
        match self {
            Damaged(note) | DamagedInDoubt(note) => Some(note),
            InStep | Unflushed | InDoubt | UnflushedInDoubt => None,
        }
    }
}

/// Where the rows are that this node has acknowledged, if the backing database should lose them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OwnCopy {
    /// In the replica.
    InUse,
    /// In the replica, and up to this position in the saved copy.
    Saved(Position),
    /// The restore was found at the start, so the replica is a copy of the restored database. An earlier process may
    /// have left the node's own copy behind.
    LeftBehind(Option<PathBuf>),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(events: impl IntoIterator<Item = Event>) -> Condition {
        let mut condition = Condition::InStep;
        for event in events {
            condition.apply(event);
        }
        condition
    }

    #[test]
    fn a_doubt_neither_hides_nor_ends_what_else_is_wrong() {
        use Event::*;
        assert_eq!(after([CommittedInMemory, Doubted, DoubtEnded]), Condition::Unflushed);
        assert_eq!(after([CommittedInMemory, Doubted, Flushed]), Condition::InDoubt);
        assert_eq!(after([Doubted, FoundDamaged("t".into()), DoubtEnded]).damage(), Some("t"));
        assert_eq!(after([FoundDamaged("t".into()), Doubted, Reloaded]), Condition::InDoubt);
    }

    #[test]
    #[should_panic = "unflushed commits"]
    fn a_replica_with_unflushed_commits_is_never_reloaded() {
        after([Event::CommittedInMemory, Event::Reloaded]);
    }
}
