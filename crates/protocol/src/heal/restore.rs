//! Recognises a restore: a database lacks something that a node is known to have seen.
//!
//! `chain` is always the database's chain at the version in question, if its log reaches that far.

use syncline_base::change::{Chain, Lineage, Position, Standing, Version};

/// Whether `seen` is in the history that ends at `head`. Beyond the log's reach the lineage decides.
pub fn is_in_history(
    seen: Position,
    head: Version,
    lineage: &Lineage,
    chain: Option<Chain>,
) -> bool {
    chain.map_or_else(|| seen.version <= head && lineage.has(seen), |chain| chain == seen.chain)
}

/// Why the `stored` database is not the one in which this node saw `seen` under `lineage`; none if it is.
pub fn restore_evidence(
    seen: Position,
    lineage: &Lineage,
    stored: &Standing,
    chain: Option<Chain>,
) -> Option<String> {
    let has_epochs = lineage.0.iter().all(|entry| stored.lineage.0.contains(entry));
    if stored.position.version < seen.version || !has_epochs {
        return Some(format!("it is at {}, but this node had seen {seen}", stored.position));
    }
    let differs = chain.is_some_and(|chain| chain != seen.chain);
    differs.then(|| format!("version {} has different content", seen.version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{TERM_0, TERM_1, TERM_2, node, retagged, standing};
    use syncline_base::change::member::NodeView;

    #[test]
    fn the_chain_decides_what_is_in_a_history_and_beyond_the_log_the_lineage() {
        let lineage = node(0, TERM_1, 7).lineage;
        let has = |terms, version, chain: Option<u128>| {
            is_in_history(node(1, terms, version).position, Version(7), &lineage, chain.map(Chain))
        };
        assert!(has(TERM_0, 5, Some(5)) && !has(TERM_0, 5, Some(55)));
        assert!(has(TERM_0, 5, None) && !has(TERM_0, 6, None), "term 1 began at version 6");
        assert!(has(TERM_1, 7, None) && !has(TERM_1, 8, None), "the head is version 7");
    }

    #[test]
    fn a_database_was_restored_if_it_lacks_a_version_an_epoch_or_a_commit_that_was_seen() {
        let seen = node(1, TERM_1, 7);
        let evidence = |stored: NodeView, chain: Option<u128>| {
            restore_evidence(seen.position, &seen.lineage, &standing(&stored), chain.map(Chain))
        };
        assert_eq!(evidence(node(0, TERM_1, 7), Some(7)), None);
        assert_eq!(evidence(node(0, TERM_2, 9), None), None);
        for stored in [node(0, TERM_1, 6), node(0, TERM_0, 9), retagged(&node(0, TERM_1, 9))] {
            assert!(evidence(stored, None).unwrap().contains("but this node had seen"));
        }
        let repeated = evidence(node(0, TERM_1, 9), Some(77));
        assert_eq!(repeated.as_deref(), Some("version 7 has different content"));
    }
}
