//! What a later epoch means for the writer and the commits of an earlier one.

use syncline_base::change::{Chain, Lineage, Position, Standing};

/// Whether `later` has every epoch of `earlier`, and at least one more.
pub fn succeeds(later: &Lineage, earlier: &Lineage) -> bool {
    later.0.len() > earlier.0.len() && later.0.starts_with(&earlier.0)
}

/// Decides why a writer at `mine` hit the fence. True: another writer took an epoch after all that this one wrote.
/// False: some of that is gone, so the database was restored.
///
/// `chain` is the stored chain at the writer's version, if the log reaches it.
pub fn was_overtaken(
    lineage: &Lineage,
    mine: Position,
    stored: &Standing,
    chain: Option<Chain>,
) -> bool {
    succeeds(&stored.lineage, lineage)
        && stored.lineage.at(mine.version) == lineage.at(mine.version)
        && stored.position.version >= mine.version
        && chain.is_none_or(|chain| chain == mine.chain)
}

/// Whether a later epoch began at or below the receipt's version, so that its commit can never arrive.
pub fn is_superseded(lineage: &Lineage, receipt: Position) -> bool {
    lineage.at(receipt.version).is_some_and(|entry| entry.epoch > receipt.epoch)
}

/// Whether a COMMIT whose answer was lost took effect; none if the stored chain does not tell. `stored` must be read
/// in a later epoch, which fences the old connection.
pub fn was_committed(before: Chain, attempted: Chain, stored: Chain) -> Option<bool> {
    (stored == attempted || stored == before).then_some(stored == attempted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{TERM_0, TERM_1, TERM_2, node, retagged, standing};
    use syncline_base::change::{Epoch, LineageEntry, Tag, Timestamp, Version};

    /// Epochs 1, 2, … that begin at these versions.
    fn lineage(firsts: &[u64]) -> Lineage {
        let entry = |(n, first): (u64, &u64)| LineageEntry {
            epoch: Epoch(n),
            tag: Tag(n),
            first: Version(*first),
        };
        Lineage((1..).zip(firsts).map(entry).collect())
    }

    #[test]
    fn a_successor_that_lacks_a_commit_means_a_restore() {
        let mine = Position { version: Version(5), chain: Chain(55), ..Position::default() };
        let overtaken = |firsts: &[u64], chain: Option<u128>| {
            let position = Position { version: Version(9), ..mine };
            let (tag, at, verified) = (Tag(2), Timestamp(0), Version(0));
            let stored =
                Standing { position, tag, at, verified, holder: None, lineage: lineage(firsts) };
            was_overtaken(&lineage(&[1]), mine, &stored, chain.map(Chain))
        };
        assert!(overtaken(&[1, 6], Some(55)) && overtaken(&[1, 6], None));
        assert!(!overtaken(&[1, 5], None), "the successor began before version 5");
        assert!(!overtaken(&[1, 6], Some(56)), "version 5 is another commit");
        assert!(!overtaken(&[1], Some(55)), "there is no successor");
    }

    #[test]
    fn a_successor_has_every_epoch_and_one_more() {
        let earlier = node(0, TERM_1, 9).lineage;
        let later = |terms| succeeds(&node(0, terms, 9).lineage, &earlier);
        assert_eq!([TERM_0, TERM_1, TERM_2].map(later), [false, false, true]);
        let rival = retagged(&node(0, TERM_1, 9)).lineage;
        assert!(!succeeds(&node(0, TERM_2, 9).lineage, &rival));
    }

    #[test]
    fn a_successor_must_have_reached_the_writers_version() {
        let writer = node(0, TERM_0, 5);
        let overtaken = |version| {
            let stored = standing(&node(1, TERM_1, version));
            was_overtaken(&writer.lineage, writer.position, &stored, None)
        };
        assert_eq!([4, 5, 6].map(overtaken), [false, true, true]);
    }

    #[test]
    fn a_receipt_is_superseded_from_the_first_version_of_a_later_epoch() {
        let lineage = node(0, TERM_1, 9).lineage;
        let superseded = |terms, version| is_superseded(&lineage, node(0, terms, version).position);
        assert_eq!([5, 6, 7].map(|version| superseded(TERM_0, version)), [false, true, true]);
        assert!(!superseded(TERM_1, 7) && !superseded(TERM_2, 9));
    }

    #[test]
    fn only_the_chain_before_or_after_a_commit_tells_its_outcome() {
        let outcome = |stored| was_committed(Chain(1), Chain(2), Chain(stored));
        assert_eq!([1, 2, 3].map(outcome), [Some(false), Some(true), None]);
    }
}
