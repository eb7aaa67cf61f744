//! What became of a write, as one copy can tell from its receipt.

use syncline_base::change::Version;

/// How far a receipt has got.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReceiptState {
    /// Not durable anywhere yet.
    Pending,
    /// Durable on these nodes: the writer, which stands for its backing database, and readers with a copy on disk.
    Durable(Vec<String>),
    /// Its commit was undone (a restore, or a lost tail under `memory`).
    Undone,
}

/// What a copy knows when a client asks about a receipt.
pub struct ReceiptFacts {
    /// The copy's last version.
    pub head: Version,
    /// Its last durable version.
    pub durable: Version,
    /// Whether the commit is in the copy's history.
    pub in_history: bool,
    /// Whether a commit beyond the head can still arrive from the copy's source.
    pub may_arrive: bool,
    /// The nodes that have the commit on disk, once it is durable here.
    pub nodes: Vec<String>,
}

impl ReceiptFacts {
    pub fn state_of(self, version: Version) -> ReceiptState {
        let is_alive = if version > self.head { self.may_arrive } else { self.in_history };
        if !is_alive {
            ReceiptState::Undone
        } else if version > self.durable.min(self.head) || self.nodes.is_empty() {
            ReceiptState::Pending
        } else {
            ReceiptState::Durable(self.nodes)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ReceiptState::*;
    use super::*;

    #[test]
    fn only_a_synced_commit_of_this_history_is_durable() {
        let state = |version, in_history, may_arrive| {
            let (head, durable, nodes) = (Version(5), Version(4), vec!["a".into()]);
            ReceiptFacts { head, durable, in_history, may_arrive, nodes }.state_of(Version(version))
        };
        assert_eq!(state(4, true, false), Durable(vec!["a".into()]));
        assert_eq!([state(5, true, false), state(6, false, true)], [Pending, Pending]);
        assert_eq!([state(4, false, true), state(6, false, false)], [Undone, Undone]);
    }

    #[test]
    fn a_commit_is_pending_until_it_has_arrived_and_some_node_has_it_on_disk() {
        let state = |version, nodes| {
            let (head, durable) = (Version(5), Version(9));
            ReceiptFacts { head, durable, in_history: true, may_arrive: true, nodes }
                .state_of(Version(version))
        };
        assert_eq!([state(6, vec!["a".into()]), state(5, Vec::new())], [Pending, Pending]);
    }
}
