//! Finds and removes the clauses that make columns of a `CREATE TABLE` generated and STORED.
//!
//! A record holds a STORED column just like a plain one, so the same pages are valid with and without these clauses.

use std::ops::Range;

use super::tokenizer::{SqlToken, tokens};

pub struct StoredColumn<'a> {
    pub name: String,
    /// With its parentheses.
    pub expression: &'a str,
    /// The bytes of `[GENERATED ALWAYS] AS (…) STORED`.
    clause: Range<usize>,
}

pub fn stored_columns(sql: &str) -> Vec<StoredColumn<'_>> {
    let tokens = definition_tokens(sql);
    let definitions = tokens.split(|token| token.text == ",");
    definitions.filter_map(|definition| stored_column(sql, definition)).collect()
}

/// Makes the STORED columns plain ones. Their types and constraints stay.
pub fn without_stored_clauses(sql: &str) -> String {
    let mut plain = sql.to_owned();
    for column in stored_columns(sql).into_iter().rev() {
        plain.replace_range(column.clause, "");
    }
    plain
}

/// The tokens inside the outer parentheses. Inner parentheses appear as empty pairs.
fn definition_tokens(sql: &str) -> Vec<SqlToken<'_>> {
    let mut found = Vec::new();
    let mut depth = 0;
    for token in tokens(sql) {
        depth -= i32::from(token.text == ")");
        if depth == 1 {
            found.push(token);
        }
        depth += i32::from(token.text == "(");
    }
    found
}

fn stored_column<'a>(sql: &'a str, definition: &[SqlToken<'_>]) -> Option<StoredColumn<'a>> {
    let (name, rest) = definition.split_first()?;
    let (before, clause) = rest.split_at(rest.iter().position(|token| token.is("AS"))?);
    let [keyword, open, close, storage, ..] = clause else { return None };
    if !storage.is("STORED") {
        return None;
    }
    let first = match before {
        [.., generated, always] if generated.is("GENERATED") && always.is("ALWAYS") => generated,
        _ => keyword,
    };
    Some(StoredColumn {
        name: name.unquoted()?.into_owned(),
        expression: &sql[open.start..close.end()],
        clause: first.start..storage.end(),
    })
}
