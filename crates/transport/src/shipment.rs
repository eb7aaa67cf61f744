//! The messages of a relay, in the envelope of [`message`](crate::message), and whether one fits a copy.
//!
//! A queue may repeat, lose and delay messages, and a deposed leader may still publish. So each message says where in
//! which history it belongs, and [`fit`] compares that with the copy:
//!
//! ```text
//! copy       1 ── 2 ── 3
//! message         2 ── 3 ── 4       Continues: it passes through the copy's position
//!            1 ── 2                 Known
//!                                5  Gap
//!                 2 ── 3'── 4'      Conflict
//! ```
//!
//! A chain hash covers all commits before it, so one equal hash proves a common past.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use syncline_base::change::member::{Acknowledged, Contact};
use syncline_base::change::{Commit, Lineage, Position, Timestamp, Version};

use super::added_field::if_sent;

/// Where a forwarder's source stood.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SourceHead {
    pub position: Position,
    pub lineage: Lineage,
    pub verified: Version,
    pub leader: Option<Contact>,
    /// When that position was the newest.
    pub at: Timestamp,
}

#[derive(Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "nearly every shipment is the large variant")]
pub enum Shipment {
    /// The commits after `from`, up to `to`. Without frames it is a heartbeat, which also reveals a lost tail.
    Commits {
        head: SourceHead,
        from: Position,
        to: Position,
        frames: Bytes,
        /// None from a backing database, whose commits all are.
        #[serde(deserialize_with = "if_sent")]
        acknowledged: Option<Acknowledged>,
    },
    /// A part of the commit at `of`. That commit follows its parts, alone in its message.
    Part { of: Position, index: u32, body: Bytes },
}

/// What a destination has applied.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DestinationReport {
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
pub enum Fit {
    /// It continues the copy, which has so many of its commits already.
    Continues(usize),
    /// It ends before the copy's position, or is of an epoch that the copy has left behind.
    Known,
    /// It begins after the copy's position.
    Gap,
    /// It is of another history.
    Conflict,
}

/// How `commits`, which follow `from` in the lineage `theirs`, fit a copy.
pub fn fit(
    (at, mine): (Position, &Lineage),
    (from, theirs): (Position, &Lineage),
    commits: &[Commit],
) -> Fit {
    // A message may add epochs to the copy's lineage, but never replace one.
    if !theirs.0.starts_with(&mine.0) {
        let is_older = mine.0.starts_with(&theirs.0);
        return if is_older { Fit::Known } else { Fit::Conflict };
    }
    // An added epoch that began below the copy's position would undo commits, which only a node may ask for.
    if mine.fork(at.version, theirs, Version(u64::MAX)) < at.version {
        return Fit::Conflict;
    }
    if from.version > at.version {
        return Fit::Gap;
    }

    // The lineages agree, so compare the chain hashes at the copy's version: a restore can reuse version numbers.
    let known = (at.version.0 - from.version.0) as usize;
    if known > commits.len() {
        return Fit::Known;
    }
    let chain = if known == 0 { from.chain } else { commits[known - 1].chain() };
    if chain == at.chain { Fit::Continues(known) } else { Fit::Conflict }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::{Captured, Chain, Digest, Epoch, LineageEntry, Tag};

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
        let first = lineage(&[(1, 1)]);
        let mut at = vec![Position::default()];
        let mut log = Vec::new();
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
