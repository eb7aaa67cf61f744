//! The central database's catalogue, against which plans are checked.
//!
//! A gateway creates a view for every request, so the catalogue is cached with the connection. Only a check that
//! passes may rely on the cache: a failed check is repeated with a fresh catalogue.

use std::time::{Duration, Instant};

use super::{Constraints, Site, SiteScope};
use crate::codes;
use crate::endpoint::{Endpoint, Engine, Plan, Table};
use crate::error::{Error, Result};

/// How long a running sync may overlook a new constraint.
const MAX_AGE: Duration = Duration::from_secs(10);

/// An endpoint that can be a central database. It must apply [`Plan::site`] to every read and write.
pub trait Central {
    /// Reads the constraints of all tables.
    fn constraints(&mut self) -> Result<Constraints>;

    /// The cache that belongs to this connection.
    fn schema_cache(&mut self) -> &mut SchemaCache;
}

/// The catalogue as it was last read.
#[derive(Debug, Default)]
pub struct SchemaCache(Option<CentralSchema>);

#[derive(Debug)]
pub(super) struct CentralSchema {
    engine: Engine,
    pub tables: Vec<Table>,
    constraints: Constraints,
    read_at: Instant,
}

fn central(endpoint: &mut dyn Endpoint) -> Result<&mut dyn Central> {
    endpoint.central().ok_or_else(|| {
        Error::invalid(codes::NOT_HERE, "this kind of endpoint cannot hold the rows of sites")
            .hint("use SQLite, PostgreSQL or MySQL as the central database")
    })
}

/// Reads the catalogue, and caches it.
pub(super) fn read(endpoint: &mut dyn Endpoint) -> Result<&CentralSchema> {
    let engine = endpoint.engine();
    // Tables come first, so that a table created meanwhile is not seen without its constraints.
    let tables = endpoint.tables()?;
    let central = central(endpoint)?;
    let constraints = central.constraints()?;
    let schema = CentralSchema { engine, tables, constraints, read_at: Instant::now() };
    Ok(central.schema_cache().0.insert(schema))
}

/// Checks an untrusted plan, and limits it to the site.
pub(super) fn scoped(endpoint: &mut dyn Endpoint, site: &Site, plan: &Plan) -> Result<Plan> {
    if let Some(cached) = &central(endpoint)?.schema_cache().0
        && cached.read_at.elapsed() < MAX_AGE
        && let Ok(plan) = cached.scoped(site, plan)
    {
        return Ok(plan);
    }
    read(endpoint)?.scoped(site, plan)
}

impl CentralSchema {
    /// The site's part of a table. Fails if the table cannot keep sites apart.
    pub fn scope(&self, site: &Site, table: &Table) -> Result<SiteScope> {
        let Some(column) = table.column(&site.column) else {
            let message = format!("{} in B has no site column {}", table.name, site.column);
            return Err(Error::invalid(codes::SITE_COLUMN, message).hint(
                "check the column's name in --site, add the column to the table and its keys, \
                 or leave the table out with --exclude",
            ));
        };
        self.constraints.check(&self.tables, &table.name, &column.name)?;
        SiteScope::new(self.engine, &table.name, column, site)
    }

    fn scoped(&self, site: &Site, plan: &Plan) -> Result<Plan> {
        let Some(table) = self.tables.iter().find(|table| table.name == plan.table) else {
            return Err(mismatch(plan, "B has no such table"));
        };
        let scope = self.scope(site, table)?;
        let width = plan.columns.len();
        if plan.key > width || plan.version.is_some_and(|version| version >= width) {
            return Err(mismatch(plan, "the key or the version is not among the columns"));
        }
        for planned in &plan.columns {
            // Names must match exactly, because an engine may resolve another spelling to the site column.
            let is_known = table.columns.iter().any(|column| {
                column.name == planned.name
                    && column.declared == planned.declared
                    && !column.generated
            });
            if !is_known || site.is_column(&planned.name) {
                let reason = format!("the site has no column {} of that type", planned.name);
                return Err(mismatch(plan, &reason));
            }
        }
        Ok(Plan { site: Some(scope), ..plan.clone() })
    }
}

pub(super) fn mismatch(plan: &Plan, reason: &str) -> Error {
    let message = format!("the request does not match the table {}: {reason}", plan.table);
    Error::invalid(codes::ENDPOINT_STATEMENT, message)
        .hint("if the table was altered in the meantime, run the same command again")
}
