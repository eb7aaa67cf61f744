//! The tables that a gateway serves, if `--tables` or `--exclude` limits them.
//!
//! Two rules hide the other tables:
//!
//! - No listing has them, and no foreign key in a listing names them.
//! - A call can reach a table only by a name that the listing has, in exactly that spelling (`calls`). That also rules
//!   out views, system tables, and whatever else an engine would resolve to a hidden table.
//!
//! Left out: the database's own triggers and constraints, whose effects and messages can involve a hidden table, and the
//! positions and reports that earlier syncs have stored.

mod calls;
mod condition;

pub(super) use calls::check_call;

use syncline_base::error::Result;
use syncline_sync::endpoint::site::remedy::{self, Obstacle};
use syncline_sync::endpoint::site::{MARK_PREFIX, Site};
use syncline_sync::endpoint::table::{is_meant, refuse_near_miss};
use syncline_sync::endpoint::{Counter, Endpoint, Engine, Skipped, Table, VirtualTable};

/// All tables by default.
#[derive(Debug, Default)]
pub struct ServedTables {
    /// Empty if there is no `--tables`.
    only: Vec<ServedName>,
    /// Folded by [`Self::folded`], so that no other spelling escapes.
    excluded: Vec<String>,
    /// The excluded names that the database lacked at the start. Such a table may appear in any schema.
    absent: Vec<String>,
    /// Whether `public.orders` means `orders`.
    has_public_schema: bool,
}

#[derive(Debug)]
enum ServedName {
    /// The database had this table at the start. Its twin in another letter case is not served.
    Existing(String),
    Future(String),
}

impl ServedTables {
    /// Also returns the names that the database lacks, unless one looks like a mistake.
    pub fn new(
        database: &mut dyn Endpoint,
        tables: &[String],
        exclude: &[String],
    ) -> Result<(ServedTables, Vec<String>)> {
        let mut served = ServedTables::default();
        let mut missing = Vec::new();
        if tables.is_empty() && exclude.is_empty() {
            return Ok((served, missing));
        }
        served.has_public_schema = database.engine() == Engine::Postgres;
        let mut existing: Vec<_> = database.tables()?.into_iter().map(|it| it.name).collect();
        existing.extend(database.skipped()?.into_iter().map(|it| it.name));
        let existing: Vec<&str> = existing.iter().map(String::as_str).collect();
        for written in tables {
            let find = |name: &str| -> Vec<ServedName> {
                let meant = existing.iter().filter(|it| is_meant(name, it, &existing));
                meant.map(|it| ServedName::Existing((*it).to_owned())).collect()
            };
            let mut meant = find(written);
            if meant.is_empty() {
                meant = find(served.unqualified(written));
            }
            if meant.is_empty() {
                meant.push(ServedName::Future(served.folded(written)));
                missing.push(written.clone());
            }
            served.only.extend(meant);
        }
        for written in exclude {
            let name = served.folded(written);
            if !existing.iter().any(|it| served.folded(it) == name) {
                missing.push(written.clone());
            }
            served.excluded.push(name);
        }
        let (shown, mut hidden): (Vec<&str>, Vec<&str>) =
            existing.iter().partition(|it| served.serves(it));
        hidden.retain(|table| !served.is_excluded(table));
        for name in &missing {
            match exclude.contains(name) {
                true => refuse_near_miss("--exclude", name, &shown, "served")?,
                false => refuse_near_miss("--tables", name, &hidden, "hidden")?,
            }
        }
        let absent = missing.iter().filter(|name| exclude.contains(name));
        served.absent = absent.map(|name| served.folded(name)).collect();
        Ok((served, missing))
    }

    fn unqualified<'n>(&self, name: &'n str) -> &'n str {
        name.strip_prefix("public.").filter(|_| self.has_public_schema).unwrap_or(name)
    }

    fn folded(&self, name: &str) -> String {
        self.unqualified(&name.to_lowercase()).to_owned()
    }

    fn is_limited(&self) -> bool {
        !self.only.is_empty() || !self.excluded.is_empty()
    }

    fn is_excluded(&self, table: &str) -> bool {
        let is_named = |name: &str| self.excluded.contains(&self.folded(name));
        let is_absent = |name: &str| self.absent.contains(&self.folded(name));
        !self.excluded.is_empty()
            && (is_named(table) || table.split_once('.').is_some_and(|(_, bare)| is_absent(bare)))
    }

    fn serves(&self, table: &str) -> bool {
        let is_named = |name: &ServedName| match name {
            ServedName::Existing(name) => name == table,
            ServedName::Future(name) => *name == self.folded(table),
        };
        (self.only.is_empty() || self.only.iter().any(is_named)) && !self.is_excluded(table)
    }

    pub(super) fn tables(&self, endpoint: &mut dyn Endpoint) -> Result<Vec<Table>> {
        let mut tables = endpoint.tables()?;
        if !self.is_limited() {
            return Ok(tables);
        }
        tables.retain(|table| self.serves(&table.name));
        // SQLite spells a parent as the child's statement does.
        let names: Vec<String> = tables.iter().map(|table| table.name.clone()).collect();
        let is_sqlite = endpoint.engine() == Engine::Sqlite;
        let is_served = |parent: &str| {
            self.serves(parent)
                || (is_sqlite && names.iter().any(|name| name.eq_ignore_ascii_case(parent)))
        };
        for table in &mut tables {
            table.foreign_keys.retain(|key| is_served(&key.parent));
        }
        Ok(tables)
    }

    pub(super) fn catalogue(
        &self,
        endpoint: &mut dyn Endpoint,
    ) -> Result<(Vec<Table>, Vec<Skipped>)> {
        let tables = self.tables(endpoint)?;
        let mut skipped = endpoint.skipped()?;
        skipped.retain(|skipped| self.serves(&skipped.name));
        Ok((tables, skipped))
    }

    /// A full-text index on an excluded table holds that table's words, and names it among its arguments.
    pub(super) fn virtual_tables(&self, endpoint: &mut dyn Endpoint) -> Result<Vec<VirtualTable>> {
        let mut tables = endpoint.virtual_tables()?;
        tables.retain(|table| {
            let shadows = table.shadows.iter().map(|shadow| &shadow.name);
            let mut names = table.definition.iter().chain(shadows);
            self.serves(&table.name) && !names.any(|name| self.is_excluded(name))
        });
        Ok(tables)
    }

    /// A sequence that no column uses counts as a table of its name.
    pub(super) fn counters(&self, endpoint: &mut dyn Endpoint) -> Result<Vec<Counter>> {
        let is_served = |counter: &Counter| match counter.columns.is_empty() {
            true => self.serves(&counter.name),
            false => counter.columns.iter().all(|(table, _)| self.serves(table)),
        };
        Ok(endpoint.counters()?.into_iter().filter(is_served).collect())
    }

    pub(super) fn state(
        &self,
        endpoint: &mut dyn Endpoint,
        prefix: &str,
    ) -> Result<Vec<(String, String)>> {
        let mut entries = endpoint.state(prefix)?;
        entries.retain(|(name, _)| self.hidden_table_of_entry(name).is_none());
        Ok(entries)
    }

    pub(super) fn obstacles(
        &self,
        endpoint: &mut dyn Endpoint,
        site: Option<&Site>,
    ) -> Result<Vec<Obstacle>> {
        let mut obstacles = remedy::obstacles(endpoint, site)?;
        obstacles.retain(|obstacle| self.serves(&obstacle.remedy.table));
        Ok(obstacles)
    }

    /// The hidden table that a state entry marks as written by sites.
    fn hidden_table_of_entry<'n>(&self, entry: &'n str) -> Option<&'n str> {
        entry.strip_prefix(MARK_PREFIX).filter(|table| !self.serves(table))
    }
}
