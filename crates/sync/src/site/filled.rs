//! Finds the central columns that a site no longer fills, as after a rename, and those that it must not begin to fill.
//!
//! The former keep the site's old values, and the latter have the centre's values. Neither shows in the schemas. So the state
//! has an entry `filled/TABLE` with every column that the site has ever filled. To keep idle rounds small, those entries
//! are read only when a schema has changed, and the result is saved.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use xxhash_rust::xxh3::xxh3_64;

use crate::endpoint::ddl::default_test;
use crate::endpoint::{Endpoint, Range, reached_end, stop_reading};
use crate::job::context::WriteContext;
use crate::pair::Pair;
use crate::record::keep::{StateEntries, as_text, parse};
use crate::sides::Sides;

const PREFIX: &str = "filled/";
/// If this many central values equal the site's, they are the same data.
const MAX_COMPARED: usize = 10_000;

#[derive(Serialize, Deserialize)]
struct Unfilled {
    /// A hash of the synced and the central columns, for which this result holds.
    schemas: u64,
    /// As `TABLE.COLUMN`.
    columns: Vec<String>,
}

/// The name of the saved result, and the hash of the present schemas.
fn result_key(
    b: &dyn Endpoint,
    pairs: &[Pair],
    writing: &WriteContext<'_>,
) -> Result<(String, u64)> {
    let selection = &writing.options.selection;
    let selection =
        xxh3_64(as_text(&(&selection.tables, &selection.exclude, &selection.columns))?.as_bytes());
    let name = format!("{}/unfilled/{:08x}", writing.keep.prefix, selection as u32);
    let columns: Vec<_> = pairs.iter().map(|pair| (&pair.slot, pair.central_columns(b))).collect();
    Ok((name, xxh3_64(as_text(&columns)?.as_bytes())))
}

fn saved_result(
    b: &mut dyn Endpoint,
    name: &str,
    schemas: u64,
    writing: &WriteContext<'_>,
) -> Result<Option<Vec<String>>> {
    let Some((_, text)) = writing.keep.entries(b, name)?.pop() else { return Ok(None) };
    let saved: Unfilled = parse(&text)?;
    Ok((saved.schemas == schemas).then_some(saved.columns))
}

/// The tables in which a new column of the site would overwrite the centre's values, each with its error.
pub(crate) fn conflicts(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    writing: &mut WriteContext<'_>,
) -> Result<Vec<(String, Error)>> {
    let mut conflicts = Vec::new();
    if sides.b.site().is_none() {
        return Ok(conflicts);
    }
    let (name, schemas) = result_key(sides.b, pairs, writing)?;
    if saved_result(sides.b, &name, schemas, writing)?.is_some() {
        return Ok(conflicts);
    }
    let saved: HashMap<_, _> = writing.keep.entries(sides.b, PREFIX)?.into_iter().collect();
    let mut has_new_column = false;
    for pair in pairs {
        let Some(before) = saved.get(&format!("{PREFIX}{}", pair.b.name)) else { continue };
        let before: BTreeSet<String> = parse(before)?;
        let plan = pair.plan_b();
        // If the centre has repeated the site's rename, the new name has the site's own values.
        let mut renames = before.iter().filter(|name| pair.b.column(name).is_none()).count();
        for at in
            (plan.key..plan.columns.len()).filter(|at| !before.contains(&plan.columns[*at].name))
        {
            has_new_column = true;
            if !would_overwrite(sides, pair, at)? {
                continue;
            }
            match renames.checked_sub(1) {
                Some(left) => renames = left,
                None => conflicts.push((pair.name().to_owned(), conflict(pair, at))),
            }
        }
    }
    // After an interrupted round, the site's own values must not count as the centre's.
    if has_new_column && conflicts.is_empty() {
        let entries = update(sides.b, pairs, writing)?;
        if !writing.options.dry_run {
            writing.keep.write(sides.b, pairs[0].plan_b(), &entries)?;
        }
    }
    Ok(conflicts)
}

/// Whether B has values in the plans' column `at` that are neither its default nor A's values.
fn would_overwrite(sides: &mut Sides<'_>, pair: &Pair, at: usize) -> Result<bool> {
    let [in_a, in_b] = [pair.plan_a(), pair.plan_b()].map(|plan| {
        let mut narrow = plan.only_key();
        narrow.columns.push(plan.columns[at].clone());
        narrow
    });
    let column = pair.b.column(&in_b.columns[in_b.key].name).expect("B has its planned columns");
    let detailed = sides.b.detailed(vec![pair.b.clone()])?;
    let is_default = default_test(detailed.first().unwrap_or(&pair.b), column);
    let mut central = BTreeMap::new();
    let mut read = || {
        reached_end(sides.b.read(&in_b, &[Range::ALL], &mut |key, row| {
            if !is_default(&in_b.values(row)?[in_b.key]) {
                central.insert(key.to_vec(), row.to_vec());
            }
            if central.len() < MAX_COMPARED { Ok(()) } else { Err(stop_reading()) }
        }))
    };
    match read() {
        // The endpoint has learned that it must sort.
        Err(error) if error.code() == codes::KEYS_OUT_OF_ORDER => read()?,
        read => read?,
    };
    if central.is_empty() || in_b.is_multiset() {
        return Ok(!central.is_empty());
    }
    let mut differs = false;
    sides.a.rows(&in_a, &Vec::from_iter(central.keys().cloned()), &mut |key, row| {
        differs |= central.get(key).is_some_and(|other| other != row);
        Ok(())
    })?;
    Ok(differs)
}

fn conflict(pair: &Pair, at: usize) -> Error {
    let what = format!(
        "A's new column {}.{} would overwrite the values that the centre has in its own column of that name",
        pair.name(),
        pair.plan_a().columns[at].name
    );
    Error::invalid(codes::COLUMNS_DIFFER, what).hint(
        "rename the column in B; or, to take A's values, set it to NULL or its default in this site's rows there",
    )
}

/// Leaves the columns that the site no longer fills in the sync's memory. Returns the entries that record those that it fills.
pub(crate) fn update(
    b: &mut dyn Endpoint,
    pairs: &[Pair],
    writing: &mut WriteContext<'_>,
) -> Result<StateEntries> {
    if b.site().is_none() || pairs.is_empty() {
        return Ok(Vec::new());
    }
    let (name, schemas) = result_key(b, pairs, writing)?;
    if let Some(columns) = saved_result(b, &name, schemas, writing)? {
        writing.memory.unfilled = columns;
        return Ok(Vec::new());
    }

    // A site that fills every column needs no history.
    let has_gaps = pairs.iter().any(|pair| pair.plan_b().columns.len() < pair.b.columns.len());
    let saved = if has_gaps { writing.keep.entries(b, PREFIX)? } else { Vec::new() };
    let saved: HashMap<String, String> = saved.into_iter().collect();
    let mut unfilled = Unfilled { schemas, columns: Vec::new() };
    let mut entries = Vec::new();
    for pair in pairs {
        let central = pair.central_columns(b);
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
    writing.memory.unfilled = unfilled.columns;
    Ok(entries)
}
