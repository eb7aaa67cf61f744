//! Which database and tables are followed, and how the log spells their names.

use std::borrow::Cow;
use std::collections::HashMap;

use super::super::binlog::key::KeyLayout;
use super::super::binlog::target::TableName;

#[derive(PartialEq, Eq)]
pub(super) struct ScopedTable {
    /// The name in the catalog.
    pub name: String,
    pub layout: Option<KeyLayout>,
    /// With system versioning, MariaDB logs a delete as an update that ends the row's period.
    pub is_versioned: bool,
}

/// The default scope is empty, which suits a search for positions.
#[derive(Default)]
pub(super) struct Scope {
    pub database: String,
    /// Whether `lower_case_table_names` is set.
    pub ignores_case: bool,
    /// By their folded names.
    pub tables: HashMap<String, ScopedTable>,
    /// The tables of `--ignore-statements`, with their databases.
    pub ignored_statements: Vec<String>,
}

impl Scope {
    pub fn fold<'a>(&self, name: &'a str) -> Cow<'a, str> {
        if self.ignores_case { name.to_lowercase().into() } else { name.into() }
    }

    pub fn is_database(&self, name: &str) -> bool {
        self.fold(name) == self.fold(&self.database)
    }

    pub fn is_followed(&self, name: &TableName) -> bool {
        self.is_database(&name.database) && self.tables.contains_key(&*self.fold(&name.table))
    }

    /// The statements of a followed table are never ignored.
    pub fn ignores(&self, name: &TableName) -> bool {
        let qualified = name.to_string();
        !self.is_followed(name)
            && self.ignored_statements.iter().any(|it| self.fold(it) == self.fold(&qualified))
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.tables.values().map(|table| &table.name)
    }
}
