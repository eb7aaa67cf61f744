//! Indexes that only another database of the same engine can have: partial and full-text ones, and those with an
//! expression, a prefix or an operator class.

use serde::{Deserialize, Serialize};

use super::super::{Engine, Table};
use super::definition::is_verbatim;
use super::tokens::{DdlToken, closing, name, table_name, tokenize, written};
use super::types::is_harmless_in;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SpecialIndex {
    pub name: String,
    /// UNIQUE, FULLTEXT or SPATIAL.
    kind: Option<String>,
    /// What follows the table's name in CREATE INDEX.
    clauses: String,
}

impl SpecialIndex {
    /// Reads what `pg_get_indexdef` prints. `None` if the table's copy cannot get the index, or if the statement, which
    /// comes from another machine, is not safe to run.
    pub fn of_postgres(table: &Table, to: Engine, sql: &str) -> Option<SpecialIndex> {
        let tokens =
            tokenize(sql, to).filter(|_| to == Engine::Postgres && is_verbatim(table, to))?;
        let from = |keyword| Some(&tokens[tokens.iter().position(|it| it.is(keyword))?..]);
        let clauses = from("USING")?;
        let [_, DdlToken::Word(_method), rest @ ..] = clauses else { return None };
        // These precede a bracket without being calls.
        let is_keyword =
            |token: &&DdlToken| ["INCLUDE", "WITH", "WHERE"].iter().any(|it| token.is(it));
        let expressions: Vec<DdlToken> =
            rest.iter().filter(|it| !is_keyword(it)).cloned().collect();
        is_harmless_in(table, &expressions).then_some(SpecialIndex {
            name: from("INDEX")?.get(1)?.name()?.to_owned(),
            kind: tokens.get(1)?.is("UNIQUE").then(|| "UNIQUE".to_owned()),
            clauses: written(clauses, to),
        })
    }

    /// The same for a clause of MySQL's CREATE TABLE that names only columns and prefixes.
    pub fn of_mysql(table: &Table, to: Engine, clause: &[DdlToken]) -> Option<SpecialIndex> {
        let kind = ["UNIQUE", "FULLTEXT", "SPATIAL"]
            .into_iter()
            .find(|it| clause.first().is_some_and(|word| word.is(it)));
        let [key, DdlToken::Name(own), parts @ ..] = &clause[usize::from(kind.is_some())..] else {
            return None;
        };
        let parts = parts.strip_suffix(&[DdlToken::Sign(",")]).unwrap_or(parts);
        let parts = parts.strip_suffix(&[DdlToken::Word("INVISIBLE".into())]).unwrap_or(parts);
        let list = match parts {
            [list @ .., with, parser, DdlToken::Name(_)]
                if with.is("WITH") && parser.is("PARSER") =>
            {
                list
            }
            _ => parts,
        };
        let is_plain = |token: &DdlToken| {
            matches!(
                token,
                DdlToken::Name(_) | DdlToken::Number(_) | DdlToken::Sign("(" | ")" | ",")
            ) || token.is("DESC")
        };
        let is_one_list = closing(list, 0).is_some_and(|end| end + 1 == list.len());
        let is_safe = key.is("KEY") && is_one_list && list.iter().all(is_plain);
        (to == Engine::Mysql && is_verbatim(table, to) && is_safe).then(|| SpecialIndex {
            name: own.clone(),
            kind: kind.map(String::from),
            clauses: written(parts, to),
        })
    }

    /// Removes the non-unique ones from the features that the table's copy would lack.
    pub fn take_all(table: &mut Table, to: Engine) -> Vec<SpecialIndex> {
        let Some(details) = &table.details else { return Vec::new() };
        let (mut indexes, mut unsupported) = (Vec::new(), Vec::new());
        for feature in &details.unsupported {
            match SpecialIndex::of_feature(table, to, feature) {
                Some(index) => indexes.push(index),
                None => unsupported.push(feature.clone()),
            }
        }
        table.details.as_mut().expect("the table has details").unsupported = unsupported;
        indexes
    }

    fn of_feature(table: &Table, to: Engine, feature: &str) -> Option<SpecialIndex> {
        if let Some(sql) = feature.strip_prefix("an index (") {
            return SpecialIndex::of_postgres(table, to, sql.strip_suffix(')')?);
        }
        let (_, own) = feature.split_once(" index ")?;
        let clauses = table.made_by.first()?.lines().filter_map(|line| tokenize(line, to));
        clauses
            .filter_map(|clause| SpecialIndex::of_mysql(table, to, &clause))
            .find(|index| index.name == own)
    }

    /// For MySQL's CREATE TABLE.
    pub fn clause(&self) -> String {
        format!(
            "{} KEY {} {}",
            self.kind.as_deref().unwrap_or_default(),
            name(&self.name, Engine::Mysql),
            self.clauses
        )
    }

    pub fn statement(&self, table: &str, to: Engine) -> String {
        let kind = self.kind.as_ref().map_or(String::new(), |kind| format!("{kind} "));
        let unless = if to == Engine::Postgres { "IF NOT EXISTS " } else { "" };
        format!(
            "CREATE {kind}INDEX {unless}{} ON {} {}",
            name(&self.name, to),
            table_name(table, to),
            self.clauses
        )
    }
}
