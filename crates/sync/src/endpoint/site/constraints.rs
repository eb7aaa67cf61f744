//! Refuses constraints through which one site's rows could block or change another site's.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::Table;

/// The constraints of a database that relate rows to each other, including those that [`Table`] leaves out.
#[derive(Debug)]
pub struct Constraints {
    pub(crate) unique: Vec<UniqueRule>,
    pub(crate) actions: Vec<ReferentialAction>,
}

/// A primary key, a unique index of any kind, or an exclusion constraint.
#[derive(Debug)]
pub(crate) struct UniqueRule {
    pub table: String,
    /// What a message calls it, such as "the primary key".
    pub description: String,
    /// Two rows that differ in one of these columns never conflict. Expressions and prefixes do not count.
    pub columns: Vec<String>,
}

/// A foreign key that changes child rows when their parent is deleted or updated.
#[derive(Debug)]
pub(crate) struct ReferentialAction {
    pub table: String,
    pub columns: Vec<String>,
    pub parent: String,
    pub parent_columns: Vec<String>,
    /// The columns that SET NULL or SET DEFAULT overwrites.
    pub overwritten: Vec<String>,
}

impl Constraints {
    /// Checks one table's own constraints, and the foreign keys that refer to it. `column` is its site column.
    pub(super) fn check(&self, tables: &[Table], table: &str, column: &str) -> Result<()> {
        for rule in self.unique.iter().filter(|rule| rule.table == table) {
            if !rule.columns.iter().any(|name| name == column) {
                let message = format!(
                    "{table} in B: {} does not include the site column {column}, so the rows of different \
                     sites would conflict",
                    rule.description
                );
                return Err(Error::invalid(codes::SITE_KEYS, message).hint(format!(
                    "recreate it with {column} as its first column, or leave the table out with --exclude"
                )));
            }
        }
        let site_column = |table: &str| {
            let table = tables.iter().find(|other| other.name == table)?;
            Some(table.column(column)?.name.as_str())
        };
        for key in self.actions.iter().filter(|key| key.table == table || key.parent == table) {
            key.check(column, site_column(&key.table), site_column(&key.parent))?;
        }
        Ok(())
    }
}

impl ReferentialAction {
    /// `in_child` and `in_parent` name the site column in those of the two tables that have it.
    fn check(&self, column: &str, in_child: Option<&str>, in_parent: Option<&str>) -> Result<()> {
        let refusal = |fault: String| {
            let (table, parent) = (&self.table, &self.parent);
            let columns = self.columns.join(", ");
            let message = format!("{table} in B: the foreign key ({columns}) to {parent} {fault}");
            Error::invalid(codes::SITE_KEYS, message)
        };
        let stays_in_site = self.columns.iter().zip(&self.parent_columns).any(|(own, parents)| {
            in_child.is_none_or(|name| name == own) && in_parent.is_none_or(|name| name == parents)
        });
        if !stays_in_site {
            let fault = format!(
                "cascades without the site column {column}, so it could change the rows of other sites"
            );
            return Err(refusal(fault).hint(format!(
                "add {column} to both sides of the foreign key, or recreate it without ON DELETE and ON UPDATE"
            )));
        }
        if self.overwritten.iter().any(|name| Some(name.as_str()) == in_child) {
            let fault =
                format!("would overwrite the site column {column} with SET NULL or SET DEFAULT");
            return Err(refusal(fault).hint(
                "recreate the foreign key without that action; in PostgreSQL 15 and later, \
                 ON DELETE SET NULL (COLUMN) can name the other columns instead",
            ));
        }
        Ok(())
    }
}
