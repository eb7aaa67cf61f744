//! Parses the DDL of a table of any engine.

use serde::{Deserialize, Serialize};

use super::super::table::Fidelity;
use super::super::{Column, Engine, Table, Type};
use super::allowlist::are_sequence_options;
use super::tokens::{self, DdlToken, closing, has_words, listed};

/// What [`Table::made_by`] begins with if PostgreSQL's catalogue told it.
pub const POSTGRES: &str = "/* PostgreSQL */ ";
/// The same, of MySQL and MariaDB.
pub const MYSQL: &str = "/* MySQL */ ";

#[derive(Debug)]
pub(super) struct TableDefinition {
    pub engine: Engine,
    pub columns: Vec<ColumnDefinition>,
    /// The primary key.
    pub key: Vec<String>,
    pub checks: Vec<Check>,
    /// The keys and foreign keys that have names.
    pub named: Vec<NamedConstraint>,
    /// MySQL's collation for new columns.
    pub collation: Option<String>,
    pub references: Vec<ReferentialActions>,
    /// MySQL's `PRIMARY KEY` and `UNIQUE KEY` clauses.
    pub unique: Vec<Vec<DdlToken>>,
}

#[derive(Debug)]
pub(super) struct Check {
    pub name: Option<String>,
    pub condition: Vec<DdlToken>,
}

#[derive(Debug)]
pub(super) struct NamedConstraint {
    pub name: String,
    pub kind: ConstraintKind,
    pub columns: Vec<String>,
    /// PostgreSQL's DEFERRABLE clause, or nothing.
    pub timing: &'static str,
}

#[derive(Debug, Default)]
pub(super) struct ColumnDefinition {
    pub name: String,
    pub default: Option<Vec<DdlToken>>,
    /// An identity or auto-increment column.
    pub is_numbered: bool,
    /// An identity column that takes no value from an INSERT.
    pub is_always_numbered: bool,
    /// The options of PostgreSQL's sequence, beginning with INCREMENT, unless they are the default ones.
    pub sequence: Option<String>,
    pub generated: Option<Vec<DdlToken>>,
    /// A generated column that is computed when it is read.
    pub is_virtual: bool,
    /// MySQL's `SELECT *`, and its INSERT without a list of columns, pass over it.
    pub is_invisible: bool,
    /// Only PostgreSQL's.
    pub collation: Option<String>,
    /// Texts may be equal that differ.
    pub folds_case: bool,
    /// MySQL's `ON UPDATE CURRENT_TIMESTAMP`.
    pub is_touched: bool,
}

/// What happens to rows that refer to another one.
#[derive(Debug)]
pub(super) struct ReferentialActions {
    pub columns: Vec<String>,
    /// `ON DELETE CASCADE` and the like, as all engines write it. Only PostgreSQL's end in a list of columns.
    pub actions: Vec<String>,
    /// INITIALLY DEFERRED.
    pub is_deferred: bool,
    /// NOT VALID: older rows may have no parent.
    pub is_unvalidated: bool,
}

/// The referential actions that change rows.
const ACTIONS: [&str; 3] = ["CASCADE", "SET NULL", "SET DEFAULT"];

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
    pub fn of(table: &Table) -> Option<TableDefinition> {
        let sql = table.made_by.first()?;
        let engine = engine_of(sql);
        let tokens = tokens::tokenize(sql, engine)?;
        let start = tokens.iter().position(|token| *token == DdlToken::Sign("("))?;
        let end = closing(&tokens, start)?;
        let (columns, key, checks, named, references, unique) = Default::default();
        let collation =
            tokens[end..].windows(3).find(|it| it[0].is("COLLATE") && engine == Engine::Mysql);
        let collation = collation.and_then(|it| it[2].name()).map(String::from);
        let mut definition =
            TableDefinition { engine, columns, key, checks, named, collation, references, unique };
        for item in listed(&tokens[start + 1..end]) {
            definition.take(item);
        }
        for index in table.made_by[1..].iter().filter_map(|sql| tokens::tokenize(sql, engine)) {
            definition.take_unique_index(&index);
        }
        let has_rowid = !tokens[end..].iter().any(|token| token.is("WITHOUT"));
        if engine == Engine::Sqlite && has_rowid {
            definition.number_rowids(table);
        }
        Some(definition)
    }

    /// The same, with the checks that give another engine the behaviour of MySQL's UNSIGNED.
    pub fn for_copy(table: &Table, to: Engine) -> Option<TableDefinition> {
        let mut definition = TableDefinition::of(table)?;
        if table.fidelity() != Fidelity::Shared {
            definition.check_unsigned(table, to);
        }
        Some(definition)
    }

    pub fn check_unsigned(&mut self, table: &Table, to: Engine) {
        if self.engine != Engine::Mysql || to == Engine::Mysql {
            return;
        }
        for column in table.columns.iter().filter(|column| is_unsigned(column) && !column.generated)
        {
            let condition = vec![
                DdlToken::Name(column.name.clone()),
                DdlToken::Sign(">="),
                DdlToken::Number("0".into()),
            ];
            self.checks.push(Check { name: None, condition });
        }
    }

    fn take_unique_index(&mut self, tokens: &[DdlToken]) {
        let name = tokens.windows(2).find(|it| it[1].is("ON")).and_then(|it| it[0].name());
        if let Some(name) = name.filter(|_| is_plain_index(tokens)) {
            let columns = Item { tokens, at: 0 }.names();
            self.add_name(Some(name), ConstraintKind::UniqueIndex, &columns);
        }
    }

    fn add_name(&mut self, name: Option<&str>, kind: ConstraintKind, columns: &[String]) {
        self.named.extend(name.map(|name| NamedConstraint {
            name: name.into(),
            kind,
            columns: columns.to_vec(),
            timing: "",
        }));
    }

    /// The foreign key, or else the primary or unique key, on these columns, if it has a name.
    pub fn named(&self, is_foreign: bool, columns: &[String]) -> Option<&NamedConstraint> {
        self.named.iter().find(|it| {
            (it.kind == ConstraintKind::Foreign) == is_foreign && are_same(&it.columns, columns)
        })
    }

    /// The DEFERRABLE clause of the primary or unique key on these columns, or nothing.
    pub fn timing(&self, columns: &[String]) -> &'static str {
        self.named(false, columns).map_or("", |it| it.timing)
    }

    pub fn is_deferred(&self, columns: &[String]) -> bool {
        self.reference(columns).is_some_and(|it| it.is_deferred)
    }

    pub fn conditions(&self) -> impl Iterator<Item = &Vec<DdlToken>> {
        self.checks.iter().map(|check| &check.condition)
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
        // The name that the next constraint gets.
        let mut name = None;
        let known_names = self.named.len();
        while let Some(token) = item.next() {
            match token {
                _ if token.is("CONSTRAINT") => name = item.next().and_then(DdlToken::name),
                _ if token.is("CHECK") => {
                    let name = name.take().map(String::from);
                    let condition = item.inside();
                    // A's rows may violate such a check.
                    let holds = ["VALID", "ENFORCED"].iter().all(|it| !item.precedes(&["NOT", it]));
                    let condition = condition.filter(|_| holds);
                    self.checks.extend(condition.map(|condition| Check { name, condition }));
                }
                _ if token.is("PRIMARY") => {
                    self.key = if is_column { vec![column.name.clone()] } else { item.names() };
                    self.add_name(name.take(), ConstraintKind::Primary, &self.key.clone());
                }
                _ if token.is("UNIQUE") => {
                    // MySQL writes UNIQUE KEY and then the name.
                    let own = tokens.get(item.at + 1).filter(|_| self.engine == Engine::Mysql);
                    let columns = if is_column { vec![column.name.clone()] } else { item.names() };
                    self.add_name(
                        name.take().or(own.and_then(DdlToken::name)),
                        ConstraintKind::Unique,
                        &columns,
                    );
                }
                _ if token.is("FOREIGN") => referring = item.names(),
                _ if token.is("REFERENCES") => {
                    self.references.push(ReferentialActions {
                        columns: referring.clone(),
                        actions: actions(&tokens[item.at..]),
                        is_deferred: item.precedes(&["INITIALLY", "DEFERRED"]),
                        is_unvalidated: item.precedes(&["NOT", "VALID"]),
                    });
                    self.add_name(name.take(), ConstraintKind::Foreign, &referring);
                }
                _ if token.is("DEFERRABLE") && self.engine == Engine::Postgres => {
                    let timing = match item.precedes(&["INITIALLY", "DEFERRED"]) {
                        true => " DEFERRABLE INITIALLY DEFERRED",
                        false => " DEFERRABLE",
                    };
                    self.named[known_names..].iter_mut().for_each(|it| it.timing = timing);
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

    pub fn column(&self, name: &str) -> Option<&ColumnDefinition> {
        let exact = self.columns.iter().find(|column| column.name == name);
        exact.or_else(|| self.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name)))
    }

    /// The ON DELETE and ON UPDATE clauses of the foreign key on these columns, which may be in any order.
    pub fn actions(&self, columns: &[String]) -> &[String] {
        self.reference(columns).map_or(&[], |reference| &reference.actions)
    }

    pub fn reference(&self, columns: &[String]) -> Option<&ReferentialActions> {
        self.references.iter().find(|reference| are_same(&reference.columns, columns))
    }
}

/// Whether these are the same columns, in any order and letter case.
pub(super) fn are_same(one: &[String], other: &[String]) -> bool {
    let is_listed = |name: &String| other.iter().any(|other| other.eq_ignore_ascii_case(name));
    one.len() == other.len() && one.iter().all(is_listed)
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
            _ if token.is("COLLATE") && engine == Engine::Postgres => {
                self.collation = item.next().and_then(DdlToken::name).map(String::from);
            }
            _ if token.is("AS") && item.follows("ALWAYS") => self.is_always_numbered = true,
            _ if token.is("SEQUENCE") && engine == Engine::Postgres => {
                if let Some(DdlToken::Text(options)) = item.peek() {
                    self.sequence = Some(options.clone()).filter(|it| are_sequence_options(it));
                }
            }
            _ if token.is("VIRTUAL") => self.is_virtual = true,
            _ if token.is("INVISIBLE") => self.is_invisible = engine == Engine::Mysql,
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

    /// Whether these keywords are yet to come.
    fn precedes(&self, words: &[&str]) -> bool {
        has_words(self.tokens.get(self.at..).unwrap_or_default(), words)
    }

    /// What stands in the next brackets.
    fn inside(&mut self) -> Option<Vec<DdlToken>> {
        let rest = &self.tokens[self.at.min(self.tokens.len())..];
        let start = rest.iter().position(|token| *token == DdlToken::Sign("("))?;
        let end = closing(rest, start)?;
        self.at += end + 1;
        Some(rest[start + 1..end].to_vec())
    }

    /// The names in the next brackets.
    fn names(&mut self) -> Vec<String> {
        let inside = self.inside().unwrap_or_default();
        let name = |item: &[DdlToken]| Some(item.first()?.name()?.to_owned());
        listed(&inside).into_iter().filter_map(name).collect()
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
pub(crate) fn source_engine(table: &Table) -> Option<Engine> {
    table.made_by.first().map(|sql| engine_of(sql))
}

/// Whether the copy gets the names, collations and user-defined types of a table of its own engine.
pub(super) fn is_verbatim(table: &Table, to: Engine) -> bool {
    source_engine(table) == Some(to) && table.fidelity() == Fidelity::Full
}

pub(super) fn engine_of(sql: &str) -> Engine {
    match sql {
        _ if sql.starts_with(POSTGRES) => Engine::Postgres,
        _ if sql.starts_with(MYSQL) => Engine::Mysql,
        _ => Engine::Sqlite,
    }
}

/// What follows ON DELETE and ON UPDATE, where it changes rows.
pub(super) fn actions(tokens: &[DdlToken]) -> Vec<String> {
    let word = |at: usize| {
        tokens.get(at).and_then(DdlToken::name).unwrap_or_default().to_ascii_uppercase()
    };
    let action = |at: usize| {
        let (event, verb) = (word(at + 1), word(at + 2));
        let action = if verb == "SET" { format!("SET {}", word(at + 3)) } else { verb };
        let is_known = ["DELETE", "UPDATE"].contains(&&*event) && ACTIONS.contains(&&*action);
        if tokens.get(at + 4) != Some(&DdlToken::Sign("(")) || !action.starts_with("SET") {
            return is_known.then(|| format!("ON {event} {action}"));
        }
        let columns = tokens::names(&Item { tokens, at }.names(), Engine::Postgres);
        is_known.then(|| format!("ON {event} {action} ({columns})"))
    };
    (0..tokens.len()).filter(|at| tokens[*at].is("ON")).filter_map(action).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ConstraintKind {
    Primary,
    Unique,
    /// Made by CREATE UNIQUE INDEX.
    UniqueIndex,
    Foreign,
}

/// For a column of MySQL.
pub(super) fn is_unsigned(column: &Column) -> bool {
    matches!(column.kind, Type::Integer | Type::Decimal { .. } | Type::Real { .. })
        && column.declared.contains(" unsigned")
}

/// Whether CREATE INDEX covers whole columns of all rows, which makes it one of [`Table::unique`].
pub(super) fn is_plain_index(tokens: &[DdlToken]) -> bool {
    let Some(start) = tokens.iter().position(|token| *token == DdlToken::Sign("(")) else {
        return false;
    };
    let Some(end) = closing(tokens, start) else { return false };
    let is_modifier =
        |token: &DdlToken| ["ASC", "DESC", "COLLATE"].iter().any(|word| token.is(word));
    let is_column = |item: &[DdlToken]| item.get(1).is_none_or(is_modifier);
    end + 1 == tokens.len() && listed(&tokens[start + 1..end]).into_iter().all(is_column)
}
