//! Translates a table's defaults, identity columns, checks and referential actions for `--create`.
//!
//! ```text
//!   A's DDL ─▶ tokens ─▶ TableDefinition ─┬─▶ Carried     defaults, identity, checks, ON DELETE
//!                                         └─▶ left_out    what B cannot have, and how to add it
//! ```
//!
//! The engines' DDL ([`Table::made_by`]) is similar enough for one parser. Across engines, only constructs known to
//! mean the same are carried over. Within one engine an expression is copied verbatim if it calls only known functions,
//! since it comes from another machine.
//!
//! Left out: partial and expression indexes, exclusion constraints, inheritance, partitioning, triggers and comments.
//! [`left_out`] names each of them.

mod added;
mod allowlist;
mod carried;
mod condition;
mod defaults;
mod differences;
mod index;
mod names;
mod omissions;
mod references;
mod structure;
mod tokens;
mod unconstrained;

pub(crate) use added::AddedColumn;
pub use allowlist::own_type;
pub(crate) use allowlist::{is_standard, standard_declaration};
pub use carried::{Carried, CarriedColumn};
pub use defaults::DefaultValue;
pub(crate) use differences::{SchemaDifference, numbering_advice, schema_differences};
pub use names::check_names;
pub use omissions::left_out;
pub(crate) use omissions::{left_out_for_site, left_out_of_added_columns};
pub(crate) use references::{parent_of, refers_to_key, resolve_references};
pub(crate) use structure::{shared_column, structure_of, widen};
use tokens::DdlToken;
pub(crate) use tokens::{name as quoted_name, table_name};
pub(crate) use unconstrained::replace_constraints;

use super::{Engine, Table};

/// What [`Table::made_by`] begins with if PostgreSQL's catalogue told it.
pub const POSTGRES: &str = "/* PostgreSQL */ ";
/// The same, of MySQL and MariaDB.
pub const MYSQL: &str = "/* MySQL */ ";

#[derive(Debug)]
struct TableDefinition {
    engine: Engine,
    columns: Vec<ColumnDefinition>,
    /// The primary key.
    key: Vec<String>,
    checks: Vec<Vec<DdlToken>>,
    references: Vec<ReferentialActions>,
    /// MySQL's `PRIMARY KEY` and `UNIQUE KEY` clauses.
    unique: Vec<Vec<DdlToken>>,
}

#[derive(Debug, Default)]
struct ColumnDefinition {
    name: String,
    default: Option<Vec<DdlToken>>,
    /// An identity or auto-increment column.
    is_numbered: bool,
    generated: Option<Vec<DdlToken>>,
    /// Texts may be equal that differ.
    folds_case: bool,
    /// MySQL's `ON UPDATE CURRENT_TIMESTAMP`.
    is_touched: bool,
}

/// What happens to rows that refer to another one.
#[derive(Debug)]
struct ReferentialActions {
    columns: Vec<String>,
    /// `ON DELETE CASCADE` and the like, as all engines write it.
    actions: Vec<String>,
}

/// What the definition of a column or a constraint begins with; the last five only in MySQL.
const CONSTRAINTS: [&str; 10] = [
    "CONSTRAINT",
    "PRIMARY",
    "UNIQUE",
    "CHECK",
    "FOREIGN",
    "KEY",
    "INDEX",
    "FULLTEXT",
    "SPATIAL",
    "PERIOD",
];

impl TableDefinition {
    /// Parses the table's DDL; `None` if it is missing or not understood.
    fn of(table: &Table) -> Option<TableDefinition> {
        let sql = table.made_by.first()?;
        let engine = engine_of(sql);
        let tokens = tokens::tokenize(sql, engine)?;
        let start = tokens.iter().position(|token| *token == DdlToken::Sign("("))?;
        let end = tokens::closing(&tokens, start)?;
        let (columns, key, checks, references, unique) = Default::default();
        let mut definition = TableDefinition { engine, columns, key, checks, references, unique };
        for item in tokens::listed(&tokens[start + 1..end]) {
            definition.take(item);
        }
        let has_rowid = !tokens[end..].iter().any(|token| token.is("WITHOUT"));
        if engine == Engine::Sqlite && has_rowid {
            definition.number_rowids(table);
        }
        Some(definition)
    }

    /// Parses a column, or a constraint of the table.
    fn take(&mut self, tokens: &[DdlToken]) {
        let constraints =
            if self.engine == Engine::Mysql { &CONSTRAINTS[..] } else { &CONSTRAINTS[..5] };
        let Some(first) = tokens.first() else { return };
        if self.engine == Engine::Mysql && (first.is("UNIQUE") || first.is("PRIMARY")) {
            self.unique.push(tokens.to_vec());
        }
        let is_column = !constraints.iter().any(|word| first.is(word));
        let mut column = ColumnDefinition::default();
        if is_column {
            column.name = first.name().unwrap_or_default().to_owned();
        }
        let mut referring = vec![column.name.clone()];
        let mut item = Item { tokens, at: usize::from(is_column) };
        while let Some(token) = item.next() {
            match token {
                _ if token.is("CHECK") => self.checks.extend(item.inside()),
                _ if token.is("PRIMARY") && is_column => self.key.push(column.name.clone()),
                _ if token.is("PRIMARY") => self.key = item.names(),
                _ if token.is("FOREIGN") => referring = item.names(),
                _ if token.is("REFERENCES") => {
                    let actions = actions(&tokens[item.at..]);
                    self.references
                        .push(ReferentialActions { columns: referring.clone(), actions });
                }
                _ if is_column => column.take(token, &mut item, self.engine),
                _ => {}
            }
        }
        if is_column {
            self.columns.push(column);
        }
    }

    /// An INTEGER PRIMARY KEY of SQLite is the rowid, for which numbers are made.
    fn number_rowids(&mut self, table: &Table) {
        let [key] = &self.key[..] else { return };
        let is_integer =
            table.column(key).is_some_and(|c| c.declared.eq_ignore_ascii_case("INTEGER"));
        let column = self.columns.iter_mut().find(|column| column.name.eq_ignore_ascii_case(key));
        if let Some(column) = column {
            column.is_numbered |= is_integer;
        }
    }

    fn column(&self, name: &str) -> Option<&ColumnDefinition> {
        let exact = self.columns.iter().find(|column| column.name == name);
        exact.or_else(|| self.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name)))
    }

    /// The ON DELETE and ON UPDATE clauses of the foreign key on these columns, which may be in any order.
    fn actions(&self, columns: &[String]) -> &[String] {
        let is_listed =
            |name: &String| columns.iter().any(|other| other.eq_ignore_ascii_case(name));
        let reference = self.references.iter().find(|reference| {
            reference.columns.len() == columns.len() && reference.columns.iter().all(is_listed)
        });
        reference.map_or(&[], |reference| &reference.actions)
    }
}

impl ColumnDefinition {
    /// Parses a word of its definition, with what belongs to it.
    fn take(&mut self, token: &DdlToken, item: &mut Item<'_>, engine: Engine) {
        const NUMBERS: [&str; 3] = ["AUTOINCREMENT", "AUTO_INCREMENT", "IDENTITY"];
        match token {
            // Not ON DELETE SET DEFAULT, nor GENERATED BY DEFAULT.
            _ if token.is("DEFAULT") && !item.follows("SET") && !item.follows("BY") => {
                self.default = Some(item.value());
            }
            _ if token.is("AS") && item.peek() == Some(&DdlToken::Sign("(")) => {
                self.generated = item.inside();
            }
            _ if token.is("COLLATE") && engine == Engine::Sqlite => {
                self.folds_case = !item.peek().is_some_and(|collation| collation.is("BINARY"));
            }
            _ if token.is("ON") && engine == Engine::Mysql => {
                self.is_touched |= item.peek().is_some_and(|event| event.is("UPDATE"));
            }
            _ => self.is_numbered |= NUMBERS.iter().any(|word| token.is(word)),
        }
    }
}

/// The definition of a column or a constraint, and how far it was read.
struct Item<'t> {
    tokens: &'t [DdlToken],
    at: usize,
}

impl<'t> Item<'t> {
    fn peek(&self) -> Option<&'t DdlToken> {
        self.tokens.get(self.at)
    }

    fn next(&mut self) -> Option<&'t DdlToken> {
        self.at += 1;
        self.tokens.get(self.at - 1)
    }

    /// Whether the last word stands behind this one.
    fn follows(&self, word: &str) -> bool {
        self.at >= 2 && self.tokens[self.at - 2].is(word)
    }

    /// What stands in the next brackets.
    fn inside(&mut self) -> Option<Vec<DdlToken>> {
        let rest = &self.tokens[self.at.min(self.tokens.len())..];
        let start = rest.iter().position(|token| *token == DdlToken::Sign("("))?;
        let end = tokens::closing(rest, start)?;
        self.at += end + 1;
        Some(rest[start + 1..end].to_vec())
    }

    /// The names in the next brackets.
    fn names(&mut self) -> Vec<String> {
        let inside = self.inside().unwrap_or_default();
        let name = |item: &[DdlToken]| Some(item.first()?.name()?.to_owned());
        tokens::listed(&inside).into_iter().filter_map(name).collect()
    }

    /// The value behind DEFAULT: in brackets, or alone, with its sign, its character set or its call.
    fn value(&mut self) -> Vec<DdlToken> {
        let start = self.at;
        while matches!(self.peek(), Some(DdlToken::Sign("-" | "+"))) {
            self.at += 1;
        }
        if self.peek() != Some(&DdlToken::Sign("(")) {
            let word = self.next();
            let has_charset = matches!(word, Some(DdlToken::Word(word)) if word.starts_with('_'));
            self.at += usize::from(has_charset && matches!(self.peek(), Some(DdlToken::Text(_))));
        }
        if self.peek() == Some(&DdlToken::Sign("(")) {
            self.inside();
        }
        self.at = self.at.min(self.tokens.len());
        self.tokens[start..self.at].to_vec()
    }
}

/// The name of each CHECK constraint of a table, or `None` for one without a name.
pub(crate) fn names_of_checks(table: &Table) -> Vec<Option<String>> {
    let tokens = table.made_by.first().and_then(|sql| tokens::tokenize(sql, engine_of(sql)));
    // Without tokens, the table may have any check.
    let Some(tokens) = tokens else { return vec![None] };
    let name = |it: &[DdlToken]| it[1].name().filter(|_| it[0].is("CONSTRAINT")).map(String::from);
    tokens.windows(3).filter(|it| it[2].is("CHECK")).map(name).collect()
}

/// The engine that described the table, if the table has its DDL.
fn source_engine(table: &Table) -> Option<Engine> {
    table.made_by.first().map(|sql| engine_of(sql))
}

fn engine_of(sql: &str) -> Engine {
    match sql {
        _ if sql.starts_with(POSTGRES) => Engine::Postgres,
        _ if sql.starts_with(MYSQL) => Engine::Mysql,
        _ => Engine::Sqlite,
    }
}

/// What follows ON DELETE and ON UPDATE, where it changes rows.
fn actions(tokens: &[DdlToken]) -> Vec<String> {
    const CHANGES: [&str; 3] = ["CASCADE", "SET NULL", "SET DEFAULT"];
    let word = |at: usize| {
        tokens.get(at).and_then(DdlToken::name).unwrap_or_default().to_ascii_uppercase()
    };
    let action = |at: usize| {
        let (event, verb) = (word(at + 1), word(at + 2));
        let action = if verb == "SET" { format!("SET {}", word(at + 3)) } else { verb };
        let is_known = ["DELETE", "UPDATE"].contains(&&*event) && CHANGES.contains(&&*action);
        is_known.then(|| format!("ON {event} {action}"))
    };
    (0..tokens.len()).filter(|at| tokens[*at].is("ON")).filter_map(action).collect()
}

#[cfg(test)]
mod tests;
