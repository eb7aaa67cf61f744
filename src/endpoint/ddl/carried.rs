//! Decides which parts of a table's definition are carried over, and lists the rest.

use super::super::{Column, Engine, ForeignKey, Table, Type};
use super::allowlist::{has_lost_its_type, is_harmless};
use super::condition::translated;
use super::defaults::{DefaultOutcome, DefaultValue, default_for};
use super::tokens::{DdlToken, closing, listed, name, table_name, tokenize, written};
use super::{ColumnDefinition, TableDefinition};

/// The parts of a table's definition that its copy gets.
#[derive(Debug)]
pub struct Carried<'t> {
    table: &'t Table,
    to: Engine,
    definition: Option<TableDefinition>,
    /// Whether the other table is one of the same engine: then it can have the same types.
    pub is_same_engine: bool,
    /// As the table has them.
    columns: Vec<CarriedColumn>,
    /// Conditions on rows.
    pub checks: Vec<String>,
    /// Notes about what the copy lacks, apart from `lost_indexes`.
    pub(super) lost: Vec<String>,
    /// The statements of the unique indexes that the copy lacks.
    pub(super) lost_indexes: Vec<String>,
}

/// What a column gets.
#[derive(Debug, Default)]
pub struct CarriedColumn {
    /// Its default.
    pub default: Option<DefaultValue>,
    /// An identity or auto-increment column.
    pub is_numbered: bool,
    /// What it is computed from.
    pub generated: Option<String>,
    /// MySQL's `ON UPDATE CURRENT_TIMESTAMP`.
    pub is_touched: bool,
}

impl<'t> Carried<'t> {
    /// For a table in a database of this engine.
    pub fn of(table: &'t Table, to: Engine) -> Carried<'t> {
        let (columns, checks, lost, lost_indexes) = Default::default();
        let definition = TableDefinition::of(table);
        let is_same_engine = definition.as_ref().is_some_and(|definition| definition.engine == to);
        let mut carried = Carried {
            table,
            to,
            definition: None,
            is_same_engine,
            columns,
            checks,
            lost,
            lost_indexes,
        };
        for column in &table.columns {
            let made_column = definition
                .as_ref()
                .and_then(|definition| Some((definition, definition.column(&column.name)?)));
            let column = carried.column_of(column, made_column);
            carried.columns.push(column);
        }
        if let Some(definition) = &definition {
            carried.take_checks(definition);
            carried.lose_indexes(definition.engine);
            definition.unique.iter().for_each(|key| carried.lose_mysql_index(key));
        }
        let keys = [&table.key].into_iter().chain(&table.unique);
        let missing: Vec<_> = keys.filter(|key| !carried.has_all(key)).collect();
        for key in missing {
            let what = format!("UNIQUE ({})", carried.names(key));
            carried.lose(&what, &format!("ADD {what}"));
        }
        carried.definition = definition;
        carried
    }

    /// The columns that the new table has.
    pub fn columns(&self) -> impl Iterator<Item = (&'t Column, &CarriedColumn)> {
        let all = self.table.columns.iter().zip(&self.columns);
        all.filter(|(column, carried)| !column.generated || carried.generated.is_some())
    }

    /// Whether the new table has these columns.
    pub fn has_all(&self, names: &[String]) -> bool {
        names.iter().all(|name| self.columns().any(|(column, _)| column.name == *name))
    }

    /// The key by which rows are told apart, and the other unique ones, as far as their columns are there.
    pub fn keys(&self) -> (&'t [String], Vec<&'t Vec<String>>) {
        let key = if self.has_all(&self.table.key) { &self.table.key[..] } else { &[] };
        (key, self.table.unique.iter().filter(|key| self.has_all(key)).collect())
    }

    /// What a foreign key does with rows whose parent goes, as it is written behind it.
    pub fn actions(&self, key: &ForeignKey) -> String {
        let actions =
            self.definition.iter().flat_map(|definition| definition.actions(&key.columns));
        let takes_null =
            |name: &String| self.table.column(name).is_some_and(|column| !column.not_null);
        let is_possible = |action: &&String| match self.to {
            Engine::Mysql if action.ends_with("DEFAULT") => false,
            Engine::Mysql if action.ends_with("NULL") => key.columns.iter().all(takes_null),
            _ => true,
        };
        actions.filter(is_possible).map(|action| format!(" {action}")).collect()
    }

    fn column_of(
        &mut self,
        column: &Column,
        definition: Option<(&TableDefinition, &ColumnDefinition)>,
    ) -> CarriedColumn {
        let mut carried = CarriedColumn::default();
        let Some((definition, own)) = definition else { return carried };
        if has_lost_its_type(column, definition.engine, self.to) {
            self.lose_type(column);
        }
        if let Some(expression) = &own.generated {
            let sql = written(expression, self.to);
            match self.is_same_engine && is_harmless(expression) {
                true => carried.generated = Some(sql),
                false => self.lose_column(column, &sql),
            }
            return carried;
        }
        if own.is_touched && !self.is_same_engine {
            self.lost.push(format!(
                "{}: not carried over: ON UPDATE CURRENT_TIMESTAMP of {}; a trigger can set it",
                self.table.name, column.name
            ));
        }
        if own.folds_case {
            self.lost.push(format!(
                "{}: not carried over: COLLATE of {}; its texts are compared by their bytes now",
                self.table.name, column.name
            ));
        }
        carried.is_touched = own.is_touched && self.is_same_engine;
        let default = own.default.as_deref().unwrap_or_default();
        if own.is_numbered || is_next_number(default) {
            let is_key = self.table.key == [column.name.clone()];
            // MySQL's `bigint unsigned` is described as a decimal, which SQLite cannot number.
            let is_integer = column.kind == Type::Integer
                || definition.engine == Engine::Mysql
                    && column.declared.starts_with("bigint")
                    && self.to != Engine::Sqlite;
            carried.is_numbered = is_integer && (is_key || self.to == Engine::Postgres);
            if !carried.is_numbered {
                self.lost.push(format!(
                    "{}: not carried over: the automatic numbering of {}",
                    self.table.name, column.name
                ));
            }
            return carried;
        }
        match default_for(default, column, definition.engine, self.to) {
            DefaultOutcome::Value(value) => carried.default = Some(value),
            DefaultOutcome::Nothing => {}
            DefaultOutcome::Lost => {
                let sql = written(default, self.to);
                let alter =
                    format!("ALTER COLUMN {} SET DEFAULT {sql}", name(&column.name, self.to));
                self.lose(&format!("DEFAULT {sql} of {}", column.name), &alter);
            }
        }
        carried
    }

    /// Lists partial and expression unique indexes: without them B accepts rows that A would refuse.
    fn lose_indexes(&mut self, from: Engine) {
        let table = self.table;
        for sql in table.made_by.iter().skip(1) {
            if !tokenize(sql, from).is_some_and(|tokens| is_plain_index(&tokens)) {
                self.lost_indexes.push(sql.clone());
            }
        }
    }

    /// Lists a unique key of MySQL's if it covers a prefix or an expression.
    fn lose_mysql_index(&mut self, key: &[DdlToken]) {
        let open = DdlToken::Sign("(");
        let Some(start) = key.iter().position(|token| *token == open) else { return };
        let Some(end) = closing(key, start) else { return };
        let parts = &key[start + 1..end];
        if !parts.contains(&open) {
            return;
        }
        let part = |part: &[DdlToken]| match part {
            [DdlToken::Name(column), DdlToken::Sign("("), DdlToken::Number(length), ..]
                if !self.is_same_engine =>
            {
                format!("substr({}, 1, {length})", name(column, self.to))
            }
            _ => written(part, self.to),
        };
        let parts = listed(parts).into_iter().map(part).collect::<Vec<_>>().join(", ");
        // Index names are per table in MySQL, and per schema elsewhere.
        let own = key[..start].last().and_then(DdlToken::name).unwrap_or_default();
        let index = name(&format!("{}_{own}", self.table.name), self.to);
        let table = table_name(&self.table.name, self.to);
        self.lost_indexes.push(format!("CREATE UNIQUE INDEX {index} ON {table} ({parts})"));
    }

    fn lose_type(&mut self, column: &Column) {
        let named = name(&column.name, self.to);
        let declared = column.declared.split(" COLLATE ").next().unwrap_or_default();
        let what = format!("the type {declared} of {} (it is {} now)", column.name, column.kind);
        match self.is_same_engine {
            true => self.lose(
                &what,
                &format!("ALTER COLUMN {named} TYPE {declared} USING {named}::{declared}"),
            ),
            false => self.lost.push(format!("{}: not carried over: {what}", self.table.name)),
        }
    }

    fn lose_column(&mut self, column: &Column, sql: &str) {
        let add = format!(
            "ADD COLUMN {} {} GENERATED ALWAYS AS ({sql}) {}",
            name(&column.name, self.to),
            column.declared,
            if self.to == Engine::Sqlite { "VIRTUAL" } else { "STORED" }
        );
        self.lose(&format!("the generated column {}", column.name), &add);
    }

    fn take_checks(&mut self, definition: &TableDefinition) {
        for check in &definition.checks {
            let mentions = |name: &str| {
                check
                    .iter()
                    .filter_map(DdlToken::name)
                    .any(|other| other.eq_ignore_ascii_case(name))
            };
            if is_json_check(check) {
                continue;
            }
            let is_gone = |(column, carried): (&Column, &CarriedColumn)| {
                column.generated && carried.generated.is_none() && mentions(&column.name)
            };
            let columns = || self.table.columns.iter().zip(&self.columns);
            // MySQL has no conditions on columns that it changes itself.
            let changes = |name: &String| self.to == Engine::Mysql && mentions(name);
            let is_impossible = columns().any(is_gone)
                || columns().any(|(column, carried)| carried.is_numbered && changes(&column.name))
                || definition
                    .references
                    .iter()
                    .any(|r| !r.actions.is_empty() && r.columns.iter().any(changes));
            let sql = match definition.engine == self.to && is_harmless(check) {
                _ if is_impossible => None,
                true => Some(written(check, self.to)),
                false => translated(check, self.table, definition, self.to),
            };
            match sql {
                Some(sql) => self.checks.push(sql),
                None => {
                    let what = format!("CHECK ({})", written(check, self.to));
                    self.lose(&what, &format!("ADD {what}"));
                }
            }
        }
    }

    fn names(&self, names: &[String]) -> String {
        names.iter().map(|column| name(column, self.to)).collect::<Vec<_>>().join(", ")
    }

    /// Notes what is missing, and the statement that adds it.
    fn lose(&mut self, what: &str, alter: &str) {
        let table = &self.table.name;
        let lost = if self.to == Engine::Sqlite && !alter.starts_with("ADD COLUMN") {
            format!("{table}: not carried over: {what}; SQLite takes it only in CREATE TABLE")
        } else {
            // A key has no expression, but its column has one.
            let next = match self.is_same_engine || alter.starts_with("ADD UNIQUE") {
                true => "add it with".to_owned(),
                false => format!("write its expression for {}, then run", self.to),
            };
            let named = table_name(table, self.to);
            format!("{table}: not carried over: {what}; {next}: ALTER TABLE {named} {alter}")
        };
        self.lost.push(lost);
    }
}

/// Whether this is the condition that comes with the type JSON.
pub(super) fn is_json_check(check: &[DdlToken]) -> bool {
    matches!(check, [word, _, _, _] if word.is("json_valid"))
}

/// Whether a sequence of PostgreSQL's gives the value, as in a `serial` column.
pub(super) fn is_next_number(default: &[DdlToken]) -> bool {
    matches!(default, [word, ..] | [DdlToken::Sign("("), word, ..] if word.is("nextval"))
}

/// Whether CREATE INDEX covers whole columns of all rows, which makes it one of [`Table::unique`].
fn is_plain_index(tokens: &[DdlToken]) -> bool {
    let Some(start) = tokens.iter().position(|token| *token == DdlToken::Sign("(")) else {
        return false;
    };
    let Some(end) = closing(tokens, start) else { return false };
    let is_modifier =
        |token: &DdlToken| ["ASC", "DESC", "COLLATE"].iter().any(|word| token.is(word));
    let is_column = |item: &[DdlToken]| item.get(1).is_none_or(is_modifier);
    end + 1 == tokens.len() && listed(&tokens[start + 1..end]).into_iter().all(is_column)
}
