//! Plans: what is read of one table on one side, and under which types.

use serde::{Deserialize, Serialize};
use syncline_base::change::{Digest, Value};
use syncline_base::error::Result;

use super::canon;
use super::site::SiteScope;
use super::table::{Column, Type};

/// A column of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedColumn {
    /// As this side calls it.
    pub name: String,
    /// As this side declares it.
    pub declared: String,
    /// What its values are compared as.
    pub agreed: Type,
    /// Whether a column with an `old_form` is read as the engine's client prints it. False for any other column, so
    /// that only the tables with such a column lose their saved state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_printed: bool,
}

/// One table, on one side. Columns stand in the order that both sides agreed on, the key's first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The table, as this side calls it.
    pub table: String,
    /// All columns that are compared.
    pub columns: Vec<PlannedColumn>,
    /// How many of them, from the first on, are the key; 0: a multiset of rows.
    pub key: usize,
    /// Which of them is the version.
    pub version: Option<usize>,
    /// Only rows for which this SQL condition holds.
    pub filter: Option<String>,
    /// Only the rows of one site. A site's endpoint sets this for its engine, so callers pass `None`.
    #[serde(skip)]
    pub site: Option<SiteScope>,
}

impl Plan {
    /// The plan for a batch that has only state entries, and is written before any table exists.
    pub(crate) fn without_table() -> Plan {
        Plan {
            table: String::new(),
            columns: Vec::new(),
            key: 0,
            version: None,
            filter: None,
            site: None,
        }
    }

    /// A plan for the values of one column, in the rows that match a condition.
    pub(crate) fn of_column(
        table: &str,
        column: &Column,
        agreed: Type,
        filter: Option<String>,
    ) -> Plan {
        let (name, declared) = (column.name.clone(), column.declared.clone());
        let columns = vec![PlannedColumn { name, declared, agreed, is_printed: false }];
        Plan { table: table.to_owned(), columns, filter, ..Plan::without_table() }
    }

    pub fn has_table(&self) -> bool {
        *self != Plan::without_table()
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }

    pub(crate) fn only_key(&self) -> Plan {
        Plan { columns: self.columns[..self.key].to_vec(), version: None, ..self.clone() }
    }

    /// The places of the key's times that lose their digits beyond the sixth.
    pub fn truncated_key(&self) -> impl Iterator<Item = usize> {
        (0..self.key).filter(|at| self.columns[*at].agreed.truncates())
    }

    /// ` WHERE …` with these conditions, the site and the filter; empty if there are none.
    pub(super) fn where_clause(&self, conditions: &[String]) -> String {
        let site = self.site.as_ref().map(SiteScope::condition);
        // The second pair of brackets keeps a filter such as `a) OR (b` from escaping the other conditions.
        let filter = self.condition().map(|filter| format!("({filter})"));
        let all: Vec<String> = conditions.iter().cloned().chain(site).chain(filter).collect();
        if all.is_empty() { String::new() } else { format!(" WHERE {}", all.join(" AND ")) }
    }

    /// ` AND …` with the site's condition, for a statement that ignores the filter; empty without a site.
    pub(super) fn and_site(&self) -> String {
        self.site.as_ref().map_or(String::new(), |site| format!(" AND {}", site.condition()))
    }

    /// The site, if an INSERT of these columns has to add the site column.
    pub(super) fn site_to_insert(&self, names: &[String]) -> Option<&SiteScope> {
        self.site.as_ref().filter(|site| !names.contains(&site.column))
    }

    /// Whether rows have no key of their own.
    pub fn is_multiset(&self) -> bool {
        self.key == 0
    }

    /// The filter in brackets. The last one stands on a line of its own: a comment cannot hide it.
    pub(crate) fn condition(&self) -> Option<String> {
        self.filter.as_ref().map(|filter| format!("({filter}\n)"))
    }

    /// A statement that parses only if the filter is a single expression.
    ///
    /// A filter is untrusted and may close its bracket. UNION, INTO or FOR UPDATE parse in the real query but not in
    /// the probe; THEN parses in the probe but not in the query. So a filter that passes both is an expression,
    /// whatever quotes and comments it uses.
    pub(super) fn probe(&self, from: &str) -> Option<String> {
        let condition = self.condition()?;
        Some(format!("SELECT CASE WHEN {condition} THEN 1 END FROM {from}"))
    }

    /// The row's hash: a hash of all it holds, key included, so that equal edits of many rows do not cancel.
    pub fn hash(&self, row: &[u8]) -> Digest {
        canon::hash(row)
    }

    /// The key of a row whose first columns have these canonical values.
    pub(crate) fn key_of<'v>(&self, values: impl IntoIterator<Item = &'v Value>) -> Vec<u8> {
        let mut key = Vec::new();
        for (column, value) in self.columns[..self.key].iter().zip(values) {
            canon::put_key_as(&mut key, value.as_ref(), column.agreed);
        }
        key
    }

    /// The values of a row in this plan's order.
    pub fn values(&self, row: &[u8]) -> Result<Vec<Value>> {
        canon::decode_row(row, self.columns.len())
    }
}
