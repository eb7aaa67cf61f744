//! Reads and caches the central database's catalogue.
//!
//! A gateway creates a view for every request, so the catalogue is cached with the connection. Only a check that
//! passes may rely on the cache: a failed check is repeated with a fresh catalogue.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::Site;
use super::schema::{Central, CentralSchema};
use crate::endpoint::{Endpoint, Plan};

/// How long a running sync may overlook a new constraint.
const MAX_AGE: Duration = Duration::from_secs(10);

pub(super) fn central(endpoint: &mut dyn Endpoint) -> Result<&mut dyn Central> {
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
