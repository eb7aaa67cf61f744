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
