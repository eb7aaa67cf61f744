//! Protects the rows of B that `--where` hides.
//!
//! A row of A looks new if B's row with the same key is outside the condition, but writing it overwrites that row. If the
//! table has only this source, it is the same row, and has changed to match the condition. If the table has another
//! source, the hidden row may belong to that source, and A's row is held.
//!
//! Left out: the lookup and the write are separate transactions. If two sources insert the same key at the same moment,
//! the later one wins, and the earlier one holds its row when it next compares that key.

use std::collections::HashSet;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::endpoint::{Endpoint, Key, Plan, Row};

use crate::compare::{LOOKED_UP, rows_of};
use crate::job::context::WriteContext;
use crate::pair::Pair;
use crate::record::sources::Source;

/// Those of `keys` that B has outside the plan's condition.
pub(crate) fn hidden_keys(b: &mut dyn Endpoint, plan: &Plan, keys: &[Key]) -> Result<HashSet<Key>> {
    let mut hidden = HashSet::new();
    if plan.filter.is_none() || plan.is_multiset() {
        return Ok(hidden);
    }
    // A condition that is NULL hides a row too.
    let filter = plan.condition().map(|condition| format!("{condition} IS NOT TRUE"));
    let outside = Plan { filter, ..plan.only_key() };
    for keys in keys.chunks(LOOKED_UP) {
        hidden.extend(rows_of(b, &outside, keys)?.into_keys());
    }
    Ok(hidden)
}

/// Rows that may not be written, and the reason.
pub(crate) struct Contested {
    pub rows: Vec<(Key, Row)>,
    pub cause: Error,
}

/// Removes the rows that could overwrite another source's rows from `rows`.
pub(crate) fn take_contested(
    b: &mut dyn Endpoint,
    pair: &Pair,
    rows: &mut Vec<(Key, Row)>,
    writing: &mut WriteContext<'_>,
) -> Result<Option<Contested>> {
    let keys: Vec<Key> = rows.iter().map(|(key, _)| key.clone()).collect();
    let hidden = hidden_keys(b, pair.plan_b(), &keys)?;
    if hidden.is_empty() {
        return Ok(None);
    }
    if writing.sources.rival(pair).is_none() {
        // Another source may have started since the round began.
        writing.sources.read(b, &writing.keep)?;
    }
    Ok(writing.sources.rival(pair).map(|rival| Contested {
        rows: rows.extract_if(.., |(key, _)| hidden.contains(key)).collect(),
        cause: other_source(rival),
    }))
}

pub(crate) fn other_source(rival: &Source) -> Error {
    let what = format!(
        "B has a row with this key outside --where, which may be from {rival}; use --site to keep the sources apart"
    );
    Error::new(Kind::Conflict, codes::OTHER_SOURCE, what)
        .hint("sync each source with --site COLUMN=VALUE")
}
