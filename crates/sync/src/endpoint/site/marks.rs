//! Records which tables sites write, and refuses other writers.
//!
//! A sync without a site would treat the rows of all sites as its own, and delete them. So before a site first writes a
//! table, the state entry `site-table/TABLE` gets the name of the site column. The entry is always in the central
//! database, even if positions are kept in a file.

use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};

use super::Site;
use crate::endpoint::{Batch, Endpoint, Plan, Table};

/// The only state entries outside its own prefix that a site may read. They do not name any site.
pub const PREFIX: &str = "site-table/";

/// The names of the tables that any site has written.
pub fn written_by_sites(endpoint: &mut dyn Endpoint) -> Result<Vec<String>> {
    let entries = endpoint.state(PREFIX)?;
    Ok(entries
        .iter()
        .filter_map(|(name, _)| name.strip_prefix(PREFIX))
        .map(str::to_owned)
        .collect())
}

/// The names of the tables that were written with this site's column.
pub(super) fn written_by_column(central: &mut dyn Endpoint, site: &Site) -> Result<Vec<String>> {
    let entries = central.state(PREFIX)?;
    let own = entries.iter().filter(|(_, column)| site.is_column(column));
    Ok(own.filter_map(|(name, _)| name.strip_prefix(PREFIX)).map(str::to_owned).collect())
}

/// The site column by which a table was written, among these state entries.
fn column_in<'e>(entries: &'e [(String, String)], table: &str) -> Option<&'e str> {
    let entry = entries.iter().find(|(name, _)| name.strip_prefix(PREFIX) == Some(table))?;
    Some(&entry.1)
}

/// Marks the table of a scoped plan. This is a transaction of its own, so that batches of different sites share no row.
pub(super) fn mark(central: &mut dyn Endpoint, site: &Site, plan: &Plan) -> Result<()> {
    let name = format!("{PREFIX}{}", plan.table);
    let is_marked = |central: &mut dyn Endpoint| -> Result<bool> {
        let entries = central.state(&name)?;
        Ok(column_in(&entries, &plan.table).is_some_and(|column| site.is_column(column)))
    };
    if is_marked(central)? {
        return Ok(());
    }
    refuse_other_writer(central, &[&plan.table], Some(site))?;
    let state = [(name.clone(), Some(site.column.clone()))];
    match central.apply(&Batch { plan, puts: &[], deletes: &[], state: &state }) {
        Ok(_) => Ok(()),
        // Another site marked the table at the same time.
        Err(_) if is_marked(central)? => Ok(()),
        Err(error) => Err(error),
    }
}

/// Fails if sites write one of these tables, unless `writer` is a site with the same site column.
pub(super) fn refuse_other_writer(
    central: &mut dyn Endpoint,
    tables: &[&str],
    writer: Option<&Site>,
) -> Result<()> {
    if tables.is_empty() {
        return Ok(());
    }
    let entries = match central.state(PREFIX) {
        // `--state` exists for users who have no access to the state table.
        Err(error) if writer.is_none() && error.code() == codes::ENDPOINT_FORBIDDEN => {
            return Ok(());
        }
        entries => entries?,
    };
    for name in tables {
        let Some(column) = column_in(&entries, name) else { continue };
        if writer.is_some_and(|site| site.is_column(column)) {
            continue;
        }
        // The mark no longer counts once the table has been recreated without that column.
        let is_shared = |table: &Table| table.name == *name && table.column(column).is_some();
        if central.tables()?.iter().any(is_shared) {
            let option = quoting::command("--site {}", &[&format!("{column}=VALUE")]);
            let message = format!(
                "{name} in B holds the rows of sites, and a sync without {option} would overwrite or delete them"
            );
            return Err(Error::invalid(codes::SITE_REQUIRED, message).hint(format!(
                "pass {option} with this site's value, or leave the table out with --exclude"
            )));
        }
    }
    Ok(())
}

/// The check before a sync: fails if the endpoint has no site, and sites write one of these tables.
pub(crate) fn refuse_without_site(endpoint: &mut dyn Endpoint, tables: &[Table]) -> Result<()> {
    if endpoint.site().is_some() {
        return Ok(());
    }
    let names: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
    refuse_other_writer(endpoint, &names, None)
}

/// The check before an engine writes: fails if a batch without a site would change a table that sites write.
pub(crate) fn refuse_unscoped(central: &mut dyn Endpoint, batches: &[Batch<'_>]) -> Result<()> {
    let unscoped = batches.iter().filter(|batch| {
        batch.plan.site.is_none() && !(batch.puts.is_empty() && batch.deletes.is_empty())
    });
    let names: Vec<&str> = unscoped.map(|batch| batch.plan.table.as_str()).collect();
    refuse_other_writer(central, &names, None)
}
