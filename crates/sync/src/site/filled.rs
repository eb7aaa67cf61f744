//! Finds the central columns that a site used to fill and no longer has, as after a rename.
//!
//! Such a column keeps the site's old values, and looks like one that only other sites or the centre fill. So the state
//! has an entry `filled/TABLE` with every column that the site has ever filled. To keep idle rounds small, those entries
//! are read only when a schema has changed, and the result is saved.

use std::collections::{BTreeSet, HashMap};

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use crate::endpoint::Endpoint;
use crate::job::context::WriteContext;
use crate::pair::Pair;
use crate::record::keep::as_text;
use crate::record::keep::parse;

const PREFIX: &str = "filled/";

#[derive(Serialize, Deserialize)]
struct Unfilled {
    /// A hash of the synced and the central columns, for which this result holds.
    schemas: u64,
    /// As `TABLE.COLUMN`.
    columns: Vec<String>,
}

/// Records the columns that the site fills, and leaves those that it no longer fills in the sync's memory.
pub(crate) fn update(
    b: &mut dyn Endpoint,
    pairs: &[Pair],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if b.site().is_none() || writing.options.dry_run || pairs.is_empty() {
        return Ok(());
    }
    let selection = &writing.options.selection;
    let selection =
        xxh3_64(as_text(&(&selection.tables, &selection.exclude, &selection.columns))?.as_bytes());
    let name = format!("{}/unfilled/{:08x}", writing.keep.prefix, selection as u32);
    let columns: Vec<_> = pairs.iter().map(|pair| (&pair.slot, pair.central_columns(b))).collect();
    let schemas = xxh3_64(as_text(&columns)?.as_bytes());
    if let Some((_, text)) = writing.keep.entries(b, &name)?.pop()
        && let saved = parse::<Unfilled>(&text)?
        && saved.schemas == schemas
    {
        writing.memory.unfilled = saved.columns;
        return Ok(());
    }

    // A site that fills every column needs no history.
    let has_gaps = pairs.iter().any(|pair| pair.plan_b().columns.len() < pair.b.columns.len());
    let saved = if has_gaps { writing.keep.entries(b, PREFIX)? } else { Vec::new() };
    let saved: HashMap<String, String> = saved.into_iter().collect();
    let mut unfilled = Unfilled { schemas, columns: Vec::new() };
    let mut entries = Vec::new();
    for (pair, (_, central)) in pairs.iter().zip(&columns) {
        let entry = format!("{PREFIX}{}", pair.b.name);
        let before: BTreeSet<String> =
            saved.get(&entry).map(|text| parse(text)).transpose()?.unwrap_or_default();
        let lost: Vec<&String> = central.iter().filter(|column| before.contains(*column)).collect();
        unfilled.columns.extend(lost.iter().map(|column| format!("{}.{column}", pair.name())));
        // A column that the centre has dropped is forgotten.
        let mut filled: BTreeSet<String> =
            before.iter().filter(|column| pair.b.column(column).is_some()).cloned().collect();
        filled.extend(pair.plan_b().columns.iter().map(|column| column.name.clone()));
        if filled != before {
            entries.push((entry, Some(as_text(&filled)?)));
        }
    }
    entries.push((name, Some(as_text(&unfilled)?)));
    writing.keep.write(b, pairs[0].plan_b(), &entries)?;
    writing.memory.unfilled = unfilled.columns;
    Ok(())
}
