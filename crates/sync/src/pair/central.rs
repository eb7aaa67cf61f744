//! What `sync` and `diff` check and leave out when B is a central database.
//!
//! B's endpoint enforces the rules for sites on every call. The checks here report a refusal before anything is written.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::agree::{Wishes, agree};
use crate::endpoint::site::{refuse_without_site, written_by_sites};
use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Probe, Table};

use super::{Pairs, Selection};

/// Receives the name of a table in A, and the reason why it cannot be synced.
type Refuse<'r> = dyn FnMut(&str, Error) -> Result<()> + 'r;

/// Passes each table that breaks a rule for sites to `refuse`. Returns B's warnings about the other tables.
pub(crate) fn check(
    b: &mut dyn Endpoint,
    pairs: &Pairs,
    refuse: &mut Refuse<'_>,
) -> Result<Vec<String>> {
    let mut tables: Vec<_> = pairs.pairs.iter().map(|pair| (&pair.a, &pair.b)).collect();
    if let Some(site) = b.site() {
        // A site does not see B's tables that lack the site column, so these seem to exist only in A.
        tables.extend(pairs.only_a.iter().map(|table| (table, table)));
        for (table, _) in tables.iter().filter(|(table, _)| table.column(&site.column).is_some()) {
            let message = format!(
                "{} in A has a column {}, but the site column must exist only in B",
                table.name, site.column
            );
            let hint = "choose another name for the site column, and check the order of A and B";
            refuse(&table.name, Error::invalid(codes::SITE_COLUMN, message).hint(hint))?;
        }
    }
    check_in_b(b, &tables, refuse)
}

/// Asks B about all tables at once, and bisects to find those that it refuses. Each entry has A's table and B's.
fn check_in_b(
    b: &mut dyn Endpoint,
    tables: &[(&Table, &Table)],
    refuse: &mut Refuse<'_>,
) -> Result<Vec<String>> {
    let of_b: Vec<Table> = tables.iter().map(|(_, table)| (*table).clone()).collect();
    let error = match refuse_without_site(b, &of_b).and_then(|()| b.warnings(&of_b)) {
        Err(error) if is_site_refusal(&error) && !tables.is_empty() => error,
        warnings => return warnings,
    };
    if let [(table, _)] = tables {
        return refuse(&table.name, error).map(|()| Vec::new());
    }
    let (first, second) = tables.split_at(tables.len() / 2);
    Ok([check_in_b(b, first, refuse)?, check_in_b(b, second, refuse)?].concat())
}

fn is_site_refusal(error: &Error) -> bool {
    matches!(
        error.code(),
        codes::SITE_COLUMN | codes::SITE_KEYS | codes::SITE_REQUIRED | codes::SITE_VALUE
    )
}

/// Removes the columns and tables that belong to the centre or to other sites, so that they are no difference.
///
/// A table that only B has still counts if the user named it, or if it holds synced rows of this site.
pub(crate) fn ignore_central_schema(
    b: &mut dyn Endpoint,
    selection: &Selection,
    pairs: &mut Pairs,
) -> Result<()> {
    if b.site().is_none() {
        return Ok(());
    }
    for pair in &mut pairs.pairs {
        pair.agreement.only_b.clear();
    }
    if pairs.only_b.is_empty() || !selection.tables.is_empty() {
        return Ok(());
    }
    let written = written_by_sites(b)?;
    pairs.only_b.retain(|table| written.contains(&table.name));
    if !pairs.only_b.is_empty() {
        pairs.only_b = tables_with_rows(b, &pairs.only_b)?;
    }
    Ok(())
}

/// Counts the site's rows of all tables at once. Bisects to find the tables that B refuses, which may have rows too.
fn tables_with_rows(b: &mut dyn Endpoint, tables: &[Table]) -> Result<Vec<Table>> {
    let mut plans = Vec::new();
    for table in tables {
        let side = (b.engine(), table);
        plans.push(agree(side, side, &Wishes::default())?.b);
    }
    let probes: Vec<_> = plans.iter().map(|plan| Probe { plan, measure: Measure::Count }).collect();
    match b.survey(&probes) {
        Ok(counts) => {
            let with_rows = tables.iter().zip(counts).filter(|(_, count)| count.rows > 0);
            Ok(with_rows.map(|(table, _)| table.clone()).collect())
        }
        Err(error) if !is_site_refusal(&error) => Err(error),
        Err(_) if tables.len() == 1 => Ok(tables.to_vec()),
        Err(_) => {
            let (first, second) = tables.split_at(tables.len() / 2);
            Ok([tables_with_rows(b, first)?, tables_with_rows(b, second)?].concat())
        }
    }
}
