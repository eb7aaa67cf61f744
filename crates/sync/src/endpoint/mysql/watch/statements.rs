//! What is known about the tables that logged statements write, and what the user has been told about them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use syncline_base::quoting;

use super::super::binlog::target::TableName;

/// How many tables are remembered in each set.
pub(super) const MAX_TABLES: usize = 64;
const SHOWN_CHARACTERS: usize = 200;

#[derive(Default)]
pub(super) struct LoggedStatements {
    /// Since the last DDL, the catalog has shown that a write to these tables reaches no followed table.
    pub harmless: HashSet<TableName>,
    /// Counts the DDL of all databases.
    pub ddl_count: u64,
    /// The tables whose statements `--ignore-statements` has left out.
    pub ignored: BTreeSet<String>,
    /// The last statement of each table that waits for a look at the catalog.
    examples: BTreeMap<TableName, String>,
    /// The last statement that has caused a comparison, and what the user can do.
    pub last_unexplained: Option<String>,
    reported: HashSet<Option<TableName>>,
    pub notes: Vec<String>,
}

impl LoggedStatements {
    pub fn remember(&mut self, name: &TableName, text: &[u8]) {
        if self.examples.len() == MAX_TABLES {
            self.examples.pop_first();
        }
        self.examples.insert(name.clone(), shown(text));
    }

    /// Reports the remembered statement of a table.
    pub fn report_table(&mut self, name: &TableName, why: &str) {
        let text = self.examples.get(name).cloned().unwrap_or_default();
        self.report(Some(name), text.as_bytes(), why);
    }

    /// Tells the user, once for each table, why a statement causes a comparison.
    pub fn report(&mut self, name: Option<&TableName>, text: &[u8], why: &str) {
        let remedy = match name {
            Some(name) => {
                let option = quoting::command("--ignore-statements {}", &[&name.to_string()]);
                format!("if it changes no synced table, pass {option}")
            }
            None => "make its session use binlog_format = ROW".to_owned(),
        };
        let described = format!("the statement \"{}\" ({why}); {remedy}", shown(text));
        if self.reported.len() < MAX_TABLES && self.reported.insert(name.cloned()) {
            self.notes.push(format!("every table is compared after {described}"));
        }
        self.last_unexplained = Some(described);
    }
}

fn shown(text: &[u8]) -> String {
    let beginning = String::from_utf8_lossy(&text[..text.len().min(4 * SHOWN_CHARACTERS)]);
    beginning
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .chars()
        .take(SHOWN_CHARACTERS)
        .collect()
}
