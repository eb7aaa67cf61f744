//! Finds the plain indexes that A has gained, for `--create`.

use syncline_base::error::Result;

use super::state::TableStates;
use crate::endpoint::Table;
use crate::pair::Pair;
use crate::schema::create::detailed;
use crate::schema::indexes::PendingIndex;
use crate::sides::Sides;

/// Returns each index only once, so that an index that you drop in B stays dropped. The indexes that a table has when
/// it is first seen are not new: B's table was either created with them, or designed by the user.
pub(super) fn find(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    states: &mut TableStates,
) -> Result<Vec<PendingIndex>> {
    // Without columns, A does not scan the rows for their narrowest types.
    let tables = pairs.iter().map(|pair| Table { columns: Vec::new(), ..pair.a.clone() });
    let mut new = Vec::new();
    for (at, mut table) in detailed(sides, tables.collect())?.into_iter().enumerate() {
        let indexes = PendingIndex::take_all(&mut table);
        let hashes = Some(indexes.iter().map(PendingIndex::columns_hash).collect());
        if let Some(known) = &states[at].indexes {
            new.extend(indexes.into_iter().filter(|index| !known.contains(&index.columns_hash())));
        }
        if states[at].indexes != hashes {
            states.update(at, |state| state.indexes = hashes);
        }
    }
    Ok(new)
}
