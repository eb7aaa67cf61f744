//! Finds table rebuilds that a program runs without a transaction, as Prisma does.
//!
//! Many writers run each of them as one transaction. Otherwise its DROP could commit, and its RENAME be refused or held.

use std::ops::RangeInclusive;

use syncline_store::sqlite::text::{StatementKind, begins_with, count_phrase};

use super::program::ClassifiedProgram;

impl ClassifiedProgram {
    /// The steps of each `CREATE TABLE`, `INSERT`…, `DROP TABLE`, `ALTER TABLE … RENAME TO`.
    pub fn rebuilds(&self) -> Vec<RangeInclusive<usize>> {
        let sql = |step: usize| &self.steps[step].statement.sql;
        let is = |step: usize, phrase: &[&str]| {
            self.kinds[step] == StatementKind::Schema && count_phrase(sql(step), phrase) > 0
        };
        let mut found = Vec::new();
        for rename in 2..self.steps.len() {
            if !is(rename, &["RENAME", "TO"]) || !is(rename - 1, &["DROP", "TABLE"]) {
                continue;
            }
            let before_copy = (0..rename - 1).rfind(|step| !begins_with(sql(*step), &["INSERT"]));
            let create = before_copy.filter(|step| is(*step, &["CREATE", "TABLE"]));
            found.extend(create.map(|create| create..=rename));
        }
        found
    }

    pub fn renames(&self) -> bool {
        self.iter().any(|(step, kind)| {
            let sql = &step.statement.sql;
            *kind == StatementKind::Schema
                && begins_with(sql, &["ALTER"])
                && count_phrase(sql, &["RENAME"]) > 0
        })
    }
}
