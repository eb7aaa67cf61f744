//! The central database's catalogue, against which plans are checked.

use std::time::Instant;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::{Constraints, Droppable, Site, SiteScope};
use crate::endpoint::{Engine, ForeignKey, Plan, Table};

/// An endpoint that can be a central database. It must apply [`Plan::site`] to every read and write.
pub trait Central {
    /// Reads the constraints of all tables.
    fn constraints(&mut self) -> Result<Constraints>;

    /// The cache that belongs to this connection.
    fn schema_cache(&mut self) -> &mut SchemaCache;

    /// The constraints that can refuse a change to this table, without the key by which its rows are matched.
    fn droppable(&mut self, table: &Table) -> Result<Vec<Droppable>>;

    /// The foreign keys that refer to this table, from anywhere in the database.
    fn referrers(&mut self, table: &Table) -> Result<Vec<Referrer>>;

    /// Whether a query of this program returns a row.
    fn finds_row(&mut self, sql: &str) -> Result<bool>;

    /// Deletes rows in one transaction, and returns their number. It must touch no row outside the scopes, and may
    /// return less than the limit only if the first table has no rows of the site left.
    fn delete_rows(&mut self, deletion: &Deletion<'_>) -> Result<u64>;
}

/// A foreign key, seen from its parent.
#[derive(Debug)]
pub struct Referrer {
    /// As [`Table::name`] has it.
    pub(crate) child: String,
    pub(crate) child_sql: String,
    pub(crate) parent_sql: String,
    pub(crate) columns: Vec<String>,
    pub(crate) parent_columns: Vec<String>,
}

/// One batch of a site's rows to delete. No row refers to them, except the site's own rows in these tables.
#[derive(Debug)]
pub struct Deletion<'t> {
    /// The table to delete from, followed by the tables that form a cycle with it.
    pub(crate) parts: Vec<(&'t Table, &'t SiteScope)>,
    /// The rows to take from the first table. An engine may also delete the rows that refer to them.
    pub(crate) limit: u64,
}

impl Deletion<'_> {
    /// The foreign keys among the tables, each with the indexes of its child and its parent.
    pub(crate) fn foreign_keys(&self) -> Vec<(usize, usize, &ForeignKey)> {
        let mut keys = Vec::new();
        for (child, (table, _)) in self.parts.iter().enumerate() {
            for key in &table.foreign_keys {
                let parent = self.parts.iter().position(|(other, _)| other.name == key.parent);
                keys.extend(parent.map(|parent| (child, parent, key)));
            }
        }
        keys
    }
}

/// The catalogue as it was last read.
#[derive(Debug, Default)]
pub struct SchemaCache(pub(super) Option<CentralSchema>);

#[derive(Debug)]
pub(super) struct CentralSchema {
    pub engine: Engine,
    pub tables: Vec<Table>,
    pub constraints: Constraints,
    pub read_at: Instant,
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

    /// The plan limited to the site. Fails if the plan names anything that the site cannot see.
    pub fn scoped(&self, site: &Site, plan: &Plan) -> Result<Plan> {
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
