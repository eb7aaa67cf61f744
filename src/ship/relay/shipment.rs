//! The messages of a relay, in the envelope of [`message`](crate::ship::message).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::change::member::Contact;
use crate::change::{Chain, Commit, Lineage, Position, Timestamp, Version};

/// Where a forwarder's source stood.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SourceHead {
    pub position: Position,
    pub lineage: Lineage,
    pub verified: Version,
    pub leader: Option<Contact>,
    /// When that position was the newest.
    pub at: Timestamp,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Shipment {
    /// Without frames it is a heartbeat, which also reveals a lost tail.
    Commits { head: SourceHead, from: Position, to: Position, frames: Bytes },
    /// A part of the commit at `of`. That commit follows its parts, alone in its message.
    Part { of: Position, index: u32, body: Bytes },
}

/// What a destination has applied.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DestinationReport {
    pub node: String,
    pub url: String,
    pub position: Position,
    /// Records that wait for it in the queue.
    pub unread: u64,
    /// It has a gap and reaches no node, so a forwarder has to publish again from `position`.
    pub asks_resend: bool,
    pub at: Timestamp,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    /// It continues the copy, which has so many of its commits already.
    Continues(usize),
    Known,
    Gap,
    /// It is of another history.
    Conflict,
}

/// How `commits`, which follow `from` in the lineage `theirs`, fit a copy.
pub(crate) fn fit(
    (at, mine): (Position, &Lineage),
    (from, theirs): (Position, &Lineage),
    commits: &[Commit],
) -> Fit {
    if !theirs.0.starts_with(&mine.0) {
        return if mine.0.starts_with(&theirs.0) { Fit::Known } else { Fit::Conflict };
    }
    if mine.fork(at.version, theirs, Version(u64::MAX)) < at.version {
        return Fit::Conflict;
    }
    let Some(known) = at.version.0.checked_sub(from.version.0) else { return Fit::Gap };
    let chain: Option<Chain> =
        std::iter::once(from.chain).chain(commits.iter().map(Commit::chain)).nth(known as usize);
    match chain {
        None => Fit::Known,
        Some(chain) if chain == at.chain => Fit::Continues(known as usize),
        Some(_) => Fit::Conflict,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{Captured, Digest, Epoch, LineageEntry, Tag};

    fn lineage(epochs: &[(u64, u64)]) -> Lineage {
        Lineage(
            epochs
                .iter()
                .map(|&(n, first)| LineageEntry {
                    epoch: Epoch(n),
                    tag: Tag(n),
                    first: Version(first),
                })
                .collect(),
        )
    }

    #[test]
    fn a_message_counts_only_where_it_continues_the_chain() {
        let (first, mut at, mut log) = (lineage(&[(1, 1)]), vec![Position::default()], Vec::new());
        for n in 0..5 {
            let empty = Captured { at: Timestamp(0), body: Vec::new(), digest: Digest(0) };
            log.push(empty.order(&first.0[0], at[n].version.next(), at[n].chain));
            at.push(log[n].position());
        }
        let at_3 = |theirs: &Lineage, from: usize, to: usize| {
            fit((at[3], &first), (at[from], theirs), &log[from..to])
        };
        assert_eq!(at_3(&first, 3, 5), Fit::Continues(0));
        assert_eq!(at_3(&first, 1, 4), Fit::Continues(2));
        assert_eq!(at_3(&first, 0, 2), Fit::Known);
        assert_eq!(at_3(&first, 4, 4), Fit::Gap);
        assert_eq!(at_3(&lineage(&[(1, 1), (2, 4)]), 3, 3), Fit::Continues(0));
        assert_eq!(at_3(&lineage(&[(1, 1), (2, 3)]), 2, 2), Fit::Conflict);
        assert_eq!(at_3(&lineage(&[(7, 1)]), 3, 5), Fit::Conflict);
        assert_eq!(
            fit((at[3], &lineage(&[(1, 1), (2, 4)])), (at[3], &first), &log[3..]),
            Fit::Known
        );
        assert_eq!(
            fit((Position { chain: Chain(1), ..at[3] }, &first), (at[3], &first), &[]),
            Fit::Conflict
        );
    }
}
