//! The start of a round: pairs the tables, and checks that B can store A's rows.

use crate::codes;
use crate::endpoint::ddl::left_out;
use crate::endpoint::{Endpoint, Table};
use crate::error::{Error, Result};

use super::compare::Ends;
use super::diff::estimate;
use super::event::{Event, Events};
use super::options::SyncOptions;
use super::pair::{Pair, Pairs};

/// Pairs the tables, makes those that are missing, and refuses what could not end equal.
pub(super) fn prepare(
    ends: &mut Ends<'_>,
    options: &SyncOptions,
    events: &mut Events<'_>,
) -> Result<Pairs> {
    let mut pairs = options.selection.pair(ends.0, ends.1)?;
    refuse_missing_in_a(ends.0, &pairs, options)?;
    if !pairs.only_a.is_empty() {
        pairs.only_a = ends.0.detailed(pairs.only_a)?;
        if !options.create {
            return Err(missing_tables(ends.1, &pairs)?);
        }
        for table in pairs.only_a.iter().filter(|_| options.dry_run) {
            events(Event::Note(&format!("would create {}", table.name)));
        }
        let left_out = left_out(&pairs.only_a, ends.1.engine());
        if options.dry_run {
            ends.1.create_statements(&pairs.only_a)?;
        } else {
            ends.1.make(&pairs.only_a)?;
            pairs = options.selection.pair(ends.0, ends.1)?;
        }
        left_out.iter().for_each(|lost| events(Event::Note(lost)));
    }
    for pair in &pairs.pairs {
        refuse_missing_columns(ends.1, pair)?;
    }
    let of_b: Vec<_> = pairs.pairs.iter().map(|pair| pair.b.clone()).collect();
    for warning in ends.1.warnings(&of_b)? {
        events(Event::Note(&warning));
    }
    estimate(ends, &pairs, events);
    Ok(pairs)
}

/// A table that was named must be in A: B's would be left as it is.
fn refuse_missing_in_a(a: &dyn Endpoint, pairs: &Pairs, options: &SyncOptions) -> Result<()> {
    let is_named = |table: &&Table| {
        options.selection.tables.iter().any(|name| name.eq_ignore_ascii_case(&table.name))
    };
    let Some(table) = pairs.only_b.iter().find(is_named) else { return Ok(()) };
    let what = format!("{} has no table {}", a.address(), table.name);
    Err(Error::invalid(codes::MISSING_TABLE, what)
        .hint("name tables that A has; B's own tables are left as they are"))
}

fn missing_tables(b: &dyn Endpoint, pairs: &Pairs) -> Result<Error> {
    let statements = b.create_statements(&pairs.only_a)?;
    let names: Vec<&str> = pairs.only_a.iter().map(|table| table.name.as_str()).collect();
    let what = format!("{} has no table {}", b.address(), names.join(", "));
    Ok(Error::invalid(codes::MISSING_TABLE, what).hint(format!(
        "--create makes it, --exclude leaves it out; by hand: {}",
        statements.join("; ")
    )))
}

fn refuse_missing_columns(b: &dyn Endpoint, pair: &Pair) -> Result<()> {
    let missing: Vec<_> =
        pair.agreement.only_a.iter().filter_map(|name| pair.a.column(name)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = missing.iter().map(|column| column.name.as_str()).collect();
    let statements = missing.iter().map(|column| b.add_column_statement(&pair.b.name, column));
    let statements = statements.collect::<Result<Vec<_>>>()?;
    let what = format!("{} in {} lacks {}", pair.b.name, b.address(), names.join(", "));
    Err(Error::invalid(codes::COLUMNS_DIFFER, what).hint(format!(
        "add it ({}), or name the columns to sync with --columns",
        statements.join("; ")
    )))
}
