//! A SQL statement and its result.

use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::Value;

use super::quota::in_memory;

/// The arguments of one statement.
#[derive(Debug, Clone, PartialEq, Default, serde::Serialize, serde::Deserialize)]
pub enum Arguments {
    /// None.
    #[default]
    None,
    /// By position.
    Positional(Vec<Value>),
    /// By name, with or without `:`, `@` or `$`.
    Named(Vec<(String, Value)>),
}

/// One SQL statement with its arguments.
#[derive(Debug, Clone, PartialEq)]
pub struct Statement {
    /// The text: one statement.
    pub sql: Arc<str>,
    /// Its arguments.
    pub arguments: Arguments,
    /// Whether the rows are wanted.
    pub want_rows: bool,
}

impl Statement {
    /// A statement with positional arguments whose rows are wanted.
    pub fn new(sql: impl Into<Arc<str>>, arguments: impl Into<Vec<Value>>) -> Self {
        let arguments = Arguments::Positional(arguments.into());
        Statement { sql: sql.into(), arguments, want_rows: true }
    }

    /// The memory that its text and its arguments take.
    #[doc(hidden)]
    pub fn bytes(&self) -> usize {
        let arguments: usize = match &self.arguments {
            Arguments::None => 0,
            Arguments::Positional(values) => values.iter().map(in_memory).sum(),
            Arguments::Named(values) => {
                values.iter().map(|(name, value)| name.len() + in_memory(value)).sum()
            }
        };
        self.sql.len() + arguments
    }
}

/// A column of a result.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ResultColumn {
    /// Its name.
    pub name: String,
    /// The declared type of the table column it comes from, if it comes from one.
    pub decltype: Option<String>,
}

/// The result of a statement.
#[derive(Debug, Clone, PartialEq, Default, serde::Serialize, serde::Deserialize)]
pub struct StatementResult {
    /// The columns; empty for a statement that returns no rows.
    pub columns: Vec<ResultColumn>,
    /// The rows; empty if they were not wanted.
    pub rows: Vec<Vec<Value>>,
    /// Rows inserted, updated or deleted.
    pub affected: u64,
    /// The rowid of the last insert; none for a statement that is no insert.
    pub last_insert_rowid: Option<i64>,
    /// How long it ran.
    pub duration: Duration,
}

/// What is known of a statement without running it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Description {
    /// The parameters' names, by place (none: `?`).
    pub parameters: Vec<Option<String>>,
    /// The columns it would give.
    pub columns: Vec<ResultColumn>,
    /// Whether it is EXPLAIN.
    pub is_explain: bool,
    /// Whether it only reads.
    pub is_readonly: bool,
}
