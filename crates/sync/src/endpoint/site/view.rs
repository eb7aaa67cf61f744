//! One site's rows of a central database, as an endpoint of their own.
//!
//! The view trusts nothing that its caller passes. Every plan with a table goes through [`SiteView::scoped`], and every
//! state name gets the site's prefix.

use std::ops::{Deref, DerefMut};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::{Site, SiteScope, catalogue, create, marks, schema};
use crate::endpoint::ddl::constant_defaults;
use crate::endpoint::identity::DatabaseIdentity;
use crate::endpoint::registry::{self, RegistryReply, RegistryRequest};
use crate::endpoint::table::is_meant;
use crate::endpoint::{
    Applied, Batch, Chunk, Column, Endpoint, Engine, Horizon, Interrupt, Key, Plan, Probe, Range,
    Sink, Skipped, Summary, Table, Traffic, canon,
};

type StateEntries = Vec<(String, Option<String>)>;

/// Shows the tables that have the site column, without that column, and with only the site's rows.
pub struct SiteView<'e> {
    inner: Wrapped<'e>,
    site: Site,
}

/// The central database's own endpoint.
enum Wrapped<'e> {
    Owned(Box<dyn Endpoint + 'e>),
    Borrowed(&'e mut dyn Endpoint),
}

impl<'e> Deref for Wrapped<'e> {
    type Target = dyn Endpoint + 'e;

    fn deref(&self) -> &Self::Target {
        match self {
            Wrapped::Owned(endpoint) => &**endpoint,
            Wrapped::Borrowed(endpoint) => &**endpoint,
        }
    }
}

impl DerefMut for Wrapped<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Wrapped::Owned(endpoint) => &mut **endpoint,
            Wrapped::Borrowed(endpoint) => &mut **endpoint,
        }
    }
}

impl<'e> SiteView<'e> {
    /// A view over a borrowed connection. Creating it sends nothing to the database.
    pub fn new(central: &'e mut dyn Endpoint, site: &Site) -> SiteView<'e> {
        SiteView { inner: Wrapped::Borrowed(central), site: site.clone() }
    }

    /// A view that owns its connection.
    pub(crate) fn owning(central: Box<dyn Endpoint>, site: &Site) -> SiteView<'e> {
        SiteView { inner: Wrapped::Owned(central), site: site.clone() }
    }

    /// Checks a plan against the catalogue, and limits it to the site.
    fn scoped(&mut self, plan: &Plan) -> Result<Plan> {
        catalogue::scoped(&mut *self.inner, &self.site, plan)
    }

    fn scoped_with_version(&mut self, plan: &Plan) -> Result<Plan> {
        if plan.version.is_none() {
            return Err(schema::mismatch(plan, "no version column is named"));
        }
        self.scoped(plan)
    }

    /// Marks the batch's table as written by sites. Returns the plan and the state entries to pass to the engine.
    fn prepare_write(&mut self, batch: &Batch<'_>) -> Result<(Plan, StateEntries)> {
        let plan = self.scoped(batch.plan)?;
        if plan.is_multiset() {
            for key in batch.puts.iter().map(|(key, _)| key).chain(batch.deletes) {
                canon::split_multiset_key(key)?;
            }
        }
        // PostgreSQL's `apply` ends the snapshot itself, and `end` would make it describe the table for every batch.
        if self.engine() != Engine::Postgres {
            self.inner.end()?;
        }
        marks::mark(&mut *self.inner, &self.site, &plan)?;
        Ok((plan, self.scoped_state(batch)))
    }

    fn scoped_state(&self, batch: &Batch<'_>) -> StateEntries {
        let prefix = self.site.state_prefix();
        batch.state.iter().map(|(name, value)| (format!("{prefix}{name}"), value.clone())).collect()
    }

    /// Refuses a new site whose value the column's collation confuses with that of an existing site.
    fn refuse_other_spelling(&mut self, table: &str, scope: SiteScope) -> Result<()> {
        let Some(others) = scope.other_spellings() else { return Ok(()) };
        let mut has_rows = |scope: SiteScope| -> Result<bool> {
            let plan = Plan {
                table: table.to_owned(),
                columns: Vec::new(),
                key: 0,
                version: None,
                filter: None,
                site: Some(scope),
            };
            Ok(self.inner.count(&plan)? != Some(0))
        };
        if !has_rows(others)? || has_rows(scope)? {
            return Ok(());
        }
        let Site { column, value } = &self.site;
        let message = format!(
            "the collation of {table}.{column} in B cannot tell {value:?} from the value of an existing site"
        );
        Err(Error::invalid(codes::SITE_VALUE, message).hint(
            "check the value's case and accents; for a new site, choose another value or give the column \
             a binary collation",
        ))
    }
}

/// A central table as a site sees it; `None` if it has no site column.
fn without_site_column(mut table: Table, site: &Site) -> Option<Table> {
    table.column(&site.column)?;
    table.columns.retain(|column| !site.is_column(&column.name));
    for key in table.unique.iter_mut().chain([&mut table.key]) {
        key.retain(|name| !site.is_column(name));
    }
    table.unique.retain(|key| !key.is_empty() && *key != table.key);
    for key in &mut table.foreign_keys {
        let Some(place) = key.columns.iter().position(|name| site.is_column(name)) else {
            continue;
        };
        key.columns.remove(place);
        // SQLite lists no parent columns for a reference to the primary key.
        if place < key.parent_columns.len() {
            key.parent_columns.remove(place);
        }
    }
    table.foreign_keys.retain(|key| !key.columns.is_empty());
    // The statistics and the DDL describe the table of all sites.
    Some(Table { rows: None, bytes: None, made_by: Vec::new(), details: None, ..table })
}

fn no_ddl() -> Error {
    Error::invalid(codes::NOT_HERE, "a site cannot run DDL statements in the central database")
}

impl Endpoint for SiteView<'_> {
    fn address(&self) -> &str {
        self.inner.address()
    }

    fn engine(&self) -> Engine {
        self.inner.engine()
    }

    fn site(&self) -> Option<&Site> {
        Some(&self.site)
    }

    fn tables(&mut self) -> Result<Vec<Table>> {
        let tables = self.inner.tables()?.into_iter();
        Ok(tables.filter_map(|table| without_site_column(table, &self.site)).collect())
    }

    /// A site learns only the constant defaults, which it would also see in a row that it inserts.
    fn detailed(&mut self, mut tables: Vec<Table>) -> Result<Vec<Table>> {
        for own in self.inner.tables()? {
            let Some(table) = tables.iter_mut().find(|table| table.name == own.name) else {
                continue;
            };
            let Some(shown) = without_site_column(own.clone(), &self.site) else { continue };
            // Without columns, the endpoint scans no rows.
            let detailed = self.inner.detailed(vec![Table { columns: Vec::new(), ..own }])?;
            table.made_by =
                detailed.iter().map(|it| constant_defaults(it, &shown.columns)).collect();
        }
        Ok(tables)
    }

    fn skipped(&mut self) -> Result<Vec<Skipped>> {
        // The centre's own views and virtual tables are not part of any site.
        Ok(Vec::new())
    }

    fn begin(&mut self) -> Result<Horizon> {
        match self.engine() {
            // A snapshot could block the other sites' writes. A site is the only writer of its rows, and needs none.
            Engine::Sqlite => self.inner.end().map(|()| Horizon::Serial),
            Engine::Postgres | Engine::Mysql => self.inner.begin(),
        }
    }

    fn end(&mut self) -> Result<()> {
        self.inner.end()
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        let plan = self.scoped(plan)?;
        self.inner.read(&plan, ranges, sink)
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        let plan = self.scoped(plan)?;
        self.inner.rows(&plan, keys, sink)
    }

    fn digest(&mut self, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Vec<Vec<Chunk>>> {
        let plan = self.scoped(plan)?;
        self.inner.digest(&plan, ranges, bits)
    }

    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let plan = self.scoped_with_version(plan)?;
        self.inner.since(&plan, version, strict, sink)
    }

    fn newest(&mut self, plan: &Plan) -> Result<Option<Key>> {
        let plan = self.scoped_with_version(plan)?;
        self.inner.newest(&plan)
    }

    fn count(&mut self, plan: &Plan) -> Result<Option<u64>> {
        let plan = self.scoped(plan)?;
        self.inner.count(&plan)
    }

    fn nth_key(&mut self, plan: &Plan, after: Option<&Key>, n: usize) -> Result<Option<Key>> {
        let plan = self.scoped(plan)?;
        self.inner.nth_key(&plan, after, n)
    }

    fn survey(&mut self, probes: &[Probe<'_>]) -> Result<Vec<Summary>> {
        let plans = probes.iter().map(|probe| match probe.measure.needs_version() {
            true => self.scoped_with_version(probe.plan),
            false => self.scoped(probe.plan),
        });
        let plans = plans.collect::<Result<Vec<_>>>()?;
        let parts = probes.iter().zip(&plans);
        let scoped = parts.map(|(probe, plan)| Probe { plan, measure: probe.measure.clone() });
        self.inner.survey(&scoped.collect::<Vec<_>>())
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Result<Applied> {
        if !batch.plan.has_table() && batch.puts.is_empty() && batch.deletes.is_empty() {
            let state = self.scoped_state(batch);
            return self.inner.apply(&Batch { state: &state, ..*batch });
        }
        let (plan, state) = self.prepare_write(batch)?;
        self.inner.apply(&Batch { plan: &plan, state: &state, ..*batch })
    }

    fn apply_together(&mut self, batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
        let prepared = batches.iter().map(|batch| self.prepare_write(batch));
        let prepared = prepared.collect::<Result<Vec<_>>>()?;
        let parts = batches.iter().zip(&prepared);
        let scoped = parts.map(|(batch, (plan, state))| Batch { plan, state, ..*batch });
        self.inner.apply_together(&scoped.collect::<Vec<_>>())
    }

    fn identities(&mut self) -> Result<Vec<DatabaseIdentity>> {
        self.inner.identities()
    }

    fn url_names_schema(&self) -> bool {
        self.inner.url_names_schema()
    }

    fn registry(&mut self, request: &RegistryRequest) -> Result<RegistryReply> {
        registry::require_site(request, &self.site)?;
        self.inner.registry(request)
    }

    fn state(&mut self, prefix: &str) -> Result<Vec<(String, String)>> {
        if prefix == marks::PREFIX {
            return self.inner.state(prefix);
        }
        let own = self.site.state_prefix();
        let entries = self.inner.state(&format!("{own}{prefix}"))?.into_iter();
        let entries =
            entries.filter_map(|(name, value)| Some((name.strip_prefix(&own)?.to_owned(), value)));
        Ok(entries.collect())
    }

    fn create_statements(&self, tables: &[Table]) -> Result<Vec<String>> {
        create::create_statements(&*self.inner, &self.site, tables)
    }

    fn add_column_statement(&self, table: &str, column: &Column) -> Result<String> {
        create::add_column_statement(&*self.inner, table, column)
    }

    fn make(&mut self, tables: &[Table]) -> Result<()> {
        create::make(&mut *self.inner, &self.site, tables)
    }

    fn add_columns(&mut self, additions: &Table) -> Result<()> {
        create::add_columns(&mut *self.inner, &self.site, additions)
    }

    fn create(&mut self, _statements: &[String]) -> Result<()> {
        Err(no_ddl())
    }

    fn warnings(&mut self, tables: &[Table]) -> Result<Vec<String>> {
        let schema = catalogue::read(&mut *self.inner)?;
        let names: Vec<&str> = schema.tables.iter().map(|table| table.name.as_str()).collect();
        let is_named =
            |own: &&Table| tables.iter().any(|table| is_meant(&table.name, &own.name, &names));
        let named: Vec<Table> = schema.tables.iter().filter(is_named).cloned().collect();
        let scopes = named.iter().map(|table| schema.scope(&self.site, table));
        let scopes = scopes.collect::<Result<Vec<_>>>()?;
        for (table, scope) in named.iter().zip(scopes) {
            if table.column(&scope.column).is_some_and(|column| column.folds_case) {
                self.refuse_other_spelling(&table.name, scope)?;
            }
        }
        let names: Vec<&str> = named.iter().map(|table| table.name.as_str()).collect();
        marks::refuse_other_writer(&mut *self.inner, &names, Some(&self.site))?;
        self.inner.warnings(&named)
    }

    fn sends_every_row(&self) -> bool {
        self.inner.sends_every_row()
    }

    fn interrupt(&self) -> Interrupt {
        self.inner.interrupt()
    }

    fn traffic(&self) -> Traffic {
        self.inner.traffic()
    }

    fn limit_rate(&mut self, bytes_per_second: Option<u64>) -> bool {
        self.inner.limit_rate(bytes_per_second)
    }
}
