//! What happens to a column that two writers have written.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    /// For every column that has none of its own.
    pub default: Rule,
    /// By `table.column`, in any case.
    pub columns: BTreeMap<String, Rule>,
    /// Columns that win or lose as one: `table.column,column`, or `table.*` for the whole row.
    pub together: Vec<String>,
    /// Whether a value that loses under a `default` of `LastWriter` is listed as a conflict, for as long as the log is
    /// kept. It changes no row, so writers may differ in it.
    pub lists_conflicts: bool,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            default: Rule::LastWriter,
            columns: BTreeMap::new(),
            together: Vec::new(),
            lists_conflicts: true,
        }
    }
}

impl Rules {
    /// Whether the column has [conflicts that expire](super::expiring).
    pub(super) fn lists(&self, table: &str, column: &str) -> bool {
        self.lists_conflicts && !self.columns.keys().any(|name| names(name, table, column))
    }

    pub(crate) fn of(&self, table: &str, column: &str) -> Rule {
        self.columns
            .iter()
            .find(|(name, _)| names(name, table, column))
            .map_or(&self.default, |(_, rule)| rule)
            .clone()
    }

    /// Writers compare this. It ignores the case of names, their order, and rules that repeat the default.
    #[doc(hidden)]
    pub fn digest(&self) -> u64 {
        let own = self.columns.iter().filter(|(_, rule)| **rule != self.default);
        let columns: BTreeMap<_, _> =
            own.map(|(name, rule)| (name.to_ascii_lowercase(), rule)).collect();
        let groups: BTreeSet<_> = self.together.iter().map(|it| canonical_group(it)).collect();
        let bytes = postcard::to_vec(&(&self.default, columns, groups));
        xxh3_64(&bytes.expect("rules are plain data"))
    }

    /// The groups among the columns of a table. Groups that share a column are one.
    #[doc(hidden)]
    pub fn groups(&self, table: &str, columns: &[String]) -> Vec<Vec<String>> {
        let mut groups: Vec<Vec<String>> = Vec::new();
        for listed in self.together.iter().filter_map(|group| after_table(group, table)) {
            let is_listed = |column: &&String| members(listed).any(|it| is_member(it, column));
            let mut group: Vec<String> = columns.iter().filter(is_listed).cloned().collect();
            while let Some(other) =
                groups.iter().position(|it| it.iter().any(|it| group.contains(it)))
            {
                group.extend(groups.remove(other));
            }
            groups.push(group);
        }
        groups
    }

    /// The rules that name none of these tables and columns. While there are none, the schema is still to come.
    #[doc(hidden)]
    pub fn unmatched<'a, I>(&self, columns: impl Fn() -> I) -> Vec<String>
    where
        I: Iterator<Item = (&'a str, &'a str)>,
    {
        if columns().next().is_none() {
            return Vec::new();
        }
        let is_matched = |rule: &str| columns().any(|(table, column)| names(rule, table, column));
        let is_group_matched = |group: &str| {
            columns().any(|(table, _)| {
                let is_there =
                    |member| columns().any(|(of, it)| of == table && is_member(member, it));
                after_table(group, table).is_some_and(|listed| members(listed).all(is_there))
            })
        };
        let rules = self.columns.keys().filter(|rule| !is_matched(rule));
        rules
            .chain(self.together.iter().filter(|group| !is_group_matched(group)))
            .cloned()
            .collect()
    }
}

/// A group's table and columns, in lower case.
fn canonical_group(group: &str) -> (String, BTreeSet<String>) {
    let group = group.to_ascii_lowercase();
    let (table, listed) = group.split_once('.').unwrap_or((group.as_str(), ""));
    (table.into(), members(listed).map(String::from).collect())
}

/// Whether `rule` is `table.column`, in any case. Either name may have dots of its own.
fn names(rule: &str, table: &str, column: &str) -> bool {
    after_table(rule, table).is_some_and(|rest| rest.eq_ignore_ascii_case(column))
}

/// What follows `table.` in a rule.
fn after_table<'a>(rule: &'a str, table: &str) -> Option<&'a str> {
    let (start, rest) = rule.split_at_checked(table.len())?;
    rest.strip_prefix('.').filter(|_| start.eq_ignore_ascii_case(table))
}

fn members(listed: &str) -> impl Iterator<Item = &str> {
    listed.split(',').map(str::trim)
}

fn is_member(member: &str, column: &str) -> bool {
    member == "*" || member.eq_ignore_ascii_case(column)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(default: &str, columns: &[(&str, &str)], together: &[&str]) -> u64 {
        let columns = columns.iter().map(|&(name, rule)| (name.into(), rule.into())).collect();
        let together = together.iter().map(|group| group.to_string()).collect();
        Rules { default: default.into(), columns, together, ..Rules::default() }.digest()
    }

    #[test]
    fn the_digest_of_rules_depends_on_their_meaning_and_not_on_their_spelling() {
        let (columns, groups) = ([("t.a", "sum")], ["t.b,c", "u.*"]);
        let plain = digest("versions", &columns, &groups);
        let respelled = [("T.A", "SUM"), ("t.d", "versions")];
        assert_eq!(digest("versions", &respelled, &["U.*", "t.C, b"]), plain);
        assert_ne!(digest("last-writer", &columns, &groups), plain);
        assert_ne!(digest("versions", &[("t.a", "max")], &groups), plain);
        assert_ne!(digest("versions", &columns, &["t.b,d", "u.*"]), plain);
    }
}
