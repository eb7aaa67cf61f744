//! What happens to a column that two writers have written.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The rule of one column.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// The newest write wins.
    #[default]
    LastWriter,
    /// The newest write shows, and the others are listed as a conflict.
    Versions,
    /// Every change adds up.
    Sum,
    /// SQL over `older` and `newer`, for a write whose writer had not seen the current value.
    Expression(String),
}

impl From<&str> for Rule {
    /// `last-writer`, `versions`, `sum`, `max`, `min`, or else an expression.
    fn from(text: &str) -> Rule {
        match text.trim().to_ascii_lowercase().as_str() {
            "last-writer" => Rule::LastWriter,
            "versions" => Rule::Versions,
            "sum" => Rule::Sum,
            word @ ("max" | "min") => {
                Rule::Expression(format!("coalesce({word}(older, newer), older, newer)"))
            }
            _ => Rule::Expression(text.into()),
        }
    }
}

/// The rules of a database. Each transaction carries those of its writer, so writers that differ in them still converge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    /// For every column that has none of its own.
    pub default: Rule,
    /// By `table.column`, in any case.
    pub columns: BTreeMap<String, Rule>,
}

impl Rules {
    pub(crate) fn of(&self, table: &str, column: &str) -> Rule {
        self.columns
            .iter()
            .find(|(name, _)| names(name, table, column))
            .map_or(&self.default, |(_, rule)| rule)
            .clone()
    }

    /// The rules that name none of these tables and columns. While there are none, the schema is still to come.
    pub(crate) fn unmatched<'a, I>(&self, columns: impl Fn() -> I) -> Vec<String>
    where
        I: Iterator<Item = (&'a str, &'a str)>,
    {
        if columns().next().is_none() {
            return Vec::new();
        }
        let is_matched = |rule: &str| columns().any(|(table, column)| names(rule, table, column));
        self.columns.keys().filter(|rule| !is_matched(rule)).cloned().collect()
    }
}

/// Whether `rule` is `table.column`, in any case. Either name may have dots of its own.
fn names(rule: &str, table: &str, column: &str) -> bool {
    let Some((start, rest)) = rule.split_at_checked(table.len()) else { return false };
    start.eq_ignore_ascii_case(table)
        && rest.strip_prefix('.').is_some_and(|rest| rest.eq_ignore_ascii_case(column))
}
