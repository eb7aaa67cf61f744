//! Decides which parts of a table's definition are carried over, and lists the rest.

use super::super::table::Fidelity;
use super::super::{Column, Engine, ForeignKey, Table, Type};
use super::allowlist::{has_lost_its_type, is_harmless, refers_to_server};
use super::condition::{translated, translated_number};
use super::constraint::reference_clause;
use super::defaults::{DefaultOutcome, DefaultValue, default_for};
use super::definition::{is_plain_index, is_verbatim};
use super::tokens::{DdlToken, closing, listed, name, names, table_name, tokenize, written};
use super::types::{self, calls_refused, is_harmless_in};
use super::{ColumnDefinition, ConstraintKind, SpecialIndex, TableDefinition};

/// The parts of a table's definition that its copy gets.
#[derive(Debug)]
pub(crate) struct Carried<'t> {
    table: &'t Table,
    to: Engine,
    definition: Option<TableDefinition>,
    /// Whether the other table is one of the same engine: then it can have the same types.
    pub is_same_engine: bool,
    /// As the table has them.
    columns: Vec<CarriedColumn>,
    /// Conditions on rows.
    pub checks: Vec<String>,
    /// What precedes each of `checks`: its name, or nothing.
    check_names: Vec<String>,
    /// Notes about what the copy lacks, apart from `lost_indexes`.
    pub(super) lost: Vec<String>,
    /// The statements of the unique indexes that the copy lacks.
    pub(super) lost_indexes: Vec<String>,
    /// The unique ones that the copy gets.
    special_indexes: Vec<SpecialIndex>,
}

/// What a column gets.
#[derive(Debug, Default)]
pub(crate) struct CarriedColumn {
    /// Its default.
    pub default: Option<DefaultValue>,
    /// An identity or auto-increment column.
    pub is_numbered: bool,
    /// What it is computed from.
    pub generated: Option<String>,
    /// Whether that happens when it is read.
    pub is_virtual: bool,
    pub is_invisible: bool,
    /// It is invisible only in A. In the last place, it takes no value of an INSERT without a list of columns.
    pub(super) goes_last: bool,
    /// MySQL's `ON UPDATE CURRENT_TIMESTAMP`.
    pub is_touched: bool,
    /// The column's type in B, where its kind alone would choose another one.
    pub(crate) declared: Option<String>,
    /// PostgreSQL's collation.
    pub(crate) collation: Option<String>,
    pub(crate) numbering: Numbering,
    /// The options of its sequence in PostgreSQL.
    pub(crate) sequence: Option<String>,
}

impl CarriedColumn {
    /// The clause of a generated column.
    pub fn generation(&self) -> Option<String> {
        let storage = if self.is_virtual { "VIRTUAL" } else { "STORED" };
        Some(format!(" GENERATED ALWAYS AS ({}) {storage}", self.generated.as_ref()?))
    }
}

/// How PostgreSQL numbers a column.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Numbering {
    #[default]
    ByDefault,
    Always,
    Serial,
}

impl<'t> Carried<'t> {
    /// For a table in a database of this engine.
    pub fn of(table: &'t Table, to: Engine) -> Carried<'t> {
        let (columns, checks, lost, lost_indexes) = Default::default();
        let definition = TableDefinition::for_copy(table, to);
        let is_same_engine = definition.as_ref().is_some_and(|definition| definition.engine == to);
        let mut carried = Carried {
            table,
            to,
            definition: None,
            is_same_engine,
            columns,
            checks,
            check_names: Vec::new(),
            lost,
            lost_indexes,
            special_indexes: Vec::new(),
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
            carried.take_unique_indexes(definition.engine);
            definition.unique.iter().for_each(|key| carried.take_mysql_index(key));
        }
        let keys = [&table.key].into_iter().chain(&table.unique);
        let missing: Vec<_> = keys.filter(|key| !carried.has_all(key)).collect();
        for key in missing {
            let what = format!("UNIQUE ({})", names(key, to));
            carried.lose(&what, &format!("ADD {what}"));
        }
        carried.definition = definition;
        carried
    }

    /// The columns that the new table has.
    pub fn columns(&self) -> impl Iterator<Item = (&'t Column, &CarriedColumn)> {
        let all = self.table.columns.iter().zip(&self.columns);
        let all = all.filter(|(column, carried)| !column.generated || carried.generated.is_some());
        all.clone().filter(|(_, it)| !it.goes_last).chain(all.filter(|(_, it)| it.goes_last))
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

    /// MySQL's collation for the table's later columns.
    pub(crate) fn table_collation(&self) -> Option<&str> {
        self.definition.as_ref().filter(|_| is_verbatim(self.table, self.to))?.collation.as_deref()
    }

    /// `CONSTRAINT name `, or nothing.
    fn naming(&self, own: Option<&str>) -> String {
        self.kept_name(own).map_or(String::new(), |own| format!("CONSTRAINT {own} "))
    }

    fn kept_name(&self, own: Option<&str>) -> Option<String> {
        let details = self.table.details.as_ref().filter(|it| it.fidelity == Fidelity::Full)?;
        own.filter(|own| !details.taken_names.iter().any(|it| it == own))
            .map(|own| name(own, self.to))
    }

    /// The clauses of CREATE TABLE for the keys and checks, and the statements for the unique indexes that follow it.
    pub(crate) fn constraints(&self) -> (Vec<String>, Vec<String>) {
        let (key, unique) = self.keys();
        let (mut clauses, mut indexes) = (Vec::new(), Vec::new());
        for columns in
            std::iter::once(key).chain(unique.iter().map(|it| &it[..])).filter(|it| !it.is_empty())
        {
            let named = self.definition.as_ref().and_then(|it| it.named(false, columns));
            let (own, list) = (named.map(|it| &*it.name), names(columns, self.to));
            // A table without a primary key gets one, unless it is copied verbatim.
            let is_unique = is_verbatim(self.table, self.to)
                && named.is_some_and(|it| it.kind != ConstraintKind::Primary);
            let is_index = self.to == Engine::Postgres
                && named.is_some_and(|it| it.kind == ConstraintKind::UniqueIndex);
            let timing = named.filter(|_| self.is_same_engine).map_or("", |it| it.timing);
            match self.kept_name(own) {
                _ if columns == key && !is_unique => {
                    let naming =
                        if self.to == Engine::Mysql { String::new() } else { self.naming(own) };
                    clauses.push(format!("{naming}PRIMARY KEY ({list}){timing}"));
                }
                Some(own) if is_index => {
                    indexes.push(format!(
                        "CREATE UNIQUE INDEX {own} ON {} ({list})",
                        table_name(&self.table.name, self.to)
                    ));
                }
                _ => clauses.push(format!("{}UNIQUE ({list}){timing}", self.naming(own))),
            }
        }
        for index in &self.special_indexes {
            match self.to {
                Engine::Mysql => clauses.push(index.clause()),
                _ => indexes.push(index.statement(&self.table.name, self.to)),
            }
        }
        let checks = self.check_names.iter().zip(&self.checks);
        clauses.extend(checks.map(|(naming, check)| format!("{naming}CHECK ({check})")));
        (clauses, indexes)
    }

    /// The clause of CREATE TABLE or ALTER TABLE for a foreign key.
    pub(crate) fn reference(&self, key: &ForeignKey) -> String {
        let definition = self.definition.as_ref();
        let own = definition.and_then(|it| it.named(true, &key.columns)).map(|it| &*it.name);
        let is_deferred = self.table.fidelity() != Fidelity::Shared
            && definition.is_some_and(|it| it.is_deferred(&key.columns));
        let parent = (&*key.parent, &key.parent_columns[..]);
        let actions = self.actions(key);
        self.naming(own) + &reference_clause(&key.columns, parent, &actions, is_deferred, self.to)
    }

    /// The foreign key's referential actions that the copy can have.
    pub fn actions(&self, key: &ForeignKey) -> Vec<String> {
        let actions =
            self.definition.iter().flat_map(|definition| definition.actions(&key.columns));
        let takes_null =
            |name: &String| self.table.column(name).is_some_and(|column| !column.not_null);
        let is_possible = |action: &&String| match self.to {
            _ if action.ends_with(')') => {
                self.to == Engine::Postgres && !self.table.is_refused(ACTION_COLUMNS)
            }
            Engine::Mysql if action.ends_with("DEFAULT") => false,
            Engine::Mysql if action.ends_with("NULL") => key.columns.iter().all(takes_null),
            _ => true,
        };
        actions.filter(is_possible).cloned().collect()
    }

    fn carry_numbering(
        &mut self,
        column: &Column,
        own: &ColumnDefinition,
        from: Engine,
        carried: &mut CarriedColumn,
    ) {
        let is_key = self.table.key == [column.name.clone()];
        // MySQL's `bigint unsigned` is described as a decimal, which SQLite cannot number.
        let is_integer = column.kind == Type::Integer
            || from == Engine::Mysql
                && column.declared.starts_with("bigint")
                && self.to != Engine::Sqlite;
        carried.sequence =
            own.sequence.clone().filter(|_| self.is_same_engine && self.table.is_negotiable());
        let lost_options = own.sequence.as_ref().filter(|_| carried.sequence.is_none());
        let is_reversed = lost_options.is_some_and(|it| it.starts_with("INCREMENT -"));
        carried.is_numbered = is_integer && !is_reversed && (is_key || self.to == Engine::Postgres);
        carried.numbering = match self.is_same_engine {
            true if own.is_always_numbered && is_verbatim(self.table, self.to) => Numbering::Always,
            true if !own.is_numbered => Numbering::Serial,
            _ => Numbering::ByDefault,
        };
        if !carried.is_numbered {
            self.lost.push(format!(
                "{}: not carried over: the automatic numbering of {}",
                self.table.name, column.name
            ));
        } else if let Some(options) = lost_options {
            self.lost.push(format!(
                "{}: not carried over: the sequence options of {} ({options})",
                self.table.name, column.name
            ));
        }
    }

    fn column_of(
        &mut self,
        column: &Column,
        definition: Option<(&TableDefinition, &ColumnDefinition)>,
    ) -> CarriedColumn {
        let mut carried = CarriedColumn::default();
        let Some((definition, own)) = definition else { return carried };
        carried.declared = types::chosen(self.table, column, self.to);
        carried.collation =
            own.collation.clone().filter(|it| self.is_same_engine && self.table.keeps(it));
        let (table, is_same_engine) = (self.table, self.is_same_engine);
        let keeps = |feature: &str| is_same_engine && !table.is_refused(feature);
        // MySQL allows no cascade on a column from which a stored one is computed.
        carried.is_virtual = own.is_virtual && (keeps("VIRTUAL") || self.to == Engine::Mysql);
        carried.is_invisible = own.is_invisible && keeps("INVISIBLE");
        carried.goes_last = own.is_invisible && !carried.is_invisible;
        let keeps_type = self.is_same_engine && carried.declared.is_some();
        if !keeps_type && has_lost_its_type(column, definition.engine, self.to) {
            self.lose_type(column);
        } else if is_same_engine && refers_to_server(&column.declared) {
            self.lost.push(format!(
                "{}: check {}: its {} values are copied, but what they refer to in A's server may be missing or different in B",
                table.name, column.name, column.declared
            ));
        }
        if let Some(expression) = &own.generated {
            let sql = written(expression, self.to);
            match self.is_same_engine && is_harmless_in(self.table, expression) {
                _ if table.is_refused(&generated_column(&column.name)) => {}
                true => carried.generated = Some(sql),
                false => carried.generated = self.generated_number(column, expression, definition),
            }
            if carried.generated.is_none() {
                self.lose_column(column, &written(expression, self.to));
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
            self.carry_numbering(column, own, definition.engine, &mut carried);
            return carried;
        }
        // MySQL prints bytes that are no text, and characters such as emojis, as placeholders.
        let has = |it| {
            default.iter().any(|token| matches!(token, DdlToken::Text(text) if text.contains(it)))
        };
        if definition.engine == Engine::Mysql && (has('?') || has(char::REPLACEMENT_CHARACTER)) {
            let (table, own) = (&self.table.name, &column.name);
            if column.kind == Type::Bytes || has(char::REPLACEMENT_CHARACTER) {
                self.lost.push(format!(
                    "{table}: not carried over: the DEFAULT of {own}, which A cannot print"
                ));
                return carried;
            }
            self.lost.push(format!(
                "{table}: check the DEFAULT of {own}: A prints some characters as ?"
            ));
        }
        if is_verbatim(self.table, self.to)
            && !is_harmless(default)
            && is_harmless_in(self.table, default)
        {
            carried.default = Some(DefaultValue::Expression(written(default, self.to)));
            return carried;
        }
        let outcome = match calls_refused(self.table, default) {
            true => DefaultOutcome::Lost,
            false => default_for(default, column, definition.engine, self.to),
        };
        match outcome {
            DefaultOutcome::Value(value) => carried.default = Some(value),
            DefaultOutcome::Nothing => {}
            DefaultOutcome::Lost => {
                let sql = written(default, self.to);
                let value = if sql.starts_with('(') { sql.clone() } else { format!("({sql})") };
                let alter =
                    format!("ALTER COLUMN {} SET DEFAULT {value}", name(&column.name, self.to));
                self.lose(&format!("DEFAULT {sql} of {}", column.name), &alter);
            }
        }
        carried
    }

    /// Sums and products of stored integers mean the same in every engine.
    fn generated_number(
        &self,
        column: &Column,
        expression: &[DdlToken],
        definition: &TableDefinition,
    ) -> Option<String> {
        let mut operands = expression.iter().filter_map(|it| self.table.column(it.name()?));
        let is_plain = column.kind == Type::Integer
            && operands.all(|it| {
                it.kind == Type::Integer && !it.generated && !self.table.key.contains(&it.name)
            });
        translated_number(expression, self.table, definition, self.to).filter(|_| is_plain)
    }

    /// Takes or lists the partial and expression unique indexes: without them B accepts rows that A would refuse.
    fn take_unique_indexes(&mut self, from: Engine) {
        let table = self.table;
        for sql in table.made_by.iter().skip(1) {
            if tokenize(sql, from).is_some_and(|tokens| is_plain_index(&tokens)) {
                continue;
            }
            let has_all_columns = self.columns().count() == table.columns.len();
            match SpecialIndex::of_postgres(table, self.to, sql).filter(|_| has_all_columns) {
                Some(index) => self.special_indexes.push(index),
                None => self.lost_indexes.push(sql.clone()),
            }
        }
    }

    /// Takes or lists a unique key of MySQL's if it covers a prefix or an expression.
    fn take_mysql_index(&mut self, key: &[DdlToken]) {
        let open = DdlToken::Sign("(");
        let Some(start) = key.iter().position(|token| *token == open) else { return };
        let Some(end) = closing(key, start) else { return };
        let parts = &key[start + 1..end];
        if !parts.contains(&open) {
            return;
        }
        let has_all_columns = self.columns().count() == self.table.columns.len();
        if let Some(index) =
            SpecialIndex::of_mysql(self.table, self.to, key).filter(|_| has_all_columns)
        {
            return self.special_indexes.push(index);
        }
        let part = |part: &[DdlToken]| {
            let [DdlToken::Name(column), rest @ ..] = part else { return written(part, self.to) };
            let named = name(column, self.to);
            let sql = match rest {
                _ if self.is_same_engine => return written(part, self.to),
                [DdlToken::Sign("("), DdlToken::Number(length), ..] => {
                    format!("substr({named}, 1, {length})")
                }
                _ => named,
            };
            let ignores_case =
                self.table.column(column).is_some_and(|it| it.declared.ends_with("_ci"));
            if ignores_case { format!("lower({sql})") } else { sql }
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
        for super::Check { name: own, condition: check } in &definition.checks {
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
            let sql = match definition.engine == self.to && is_harmless_in(self.table, check) {
                _ if is_impossible => None,
                true => Some(written(check, self.to)),
                false => translated(check, self.table, definition, self.to),
            };
            match sql {
                Some(sql) => {
                    self.checks.push(sql);
                    self.check_names.push(self.naming(own.as_deref()));
                }
                None => {
                    let what = format!("CHECK ({})", written(check, self.to));
                    self.lose(&what, &format!("ADD {what}"));
                }
            }
        }
    }

    /// Notes what is missing, and the statement that adds it.
    fn lose(&mut self, what: &str, alter: &str) {
        let table = &self.table.name;
        let lost = if self.to == Engine::Sqlite && !alter.starts_with("ADD COLUMN") {
            format!("{table}: not carried over: {what}; SQLite takes it only in CREATE TABLE")
        } else {
            // A key has no expression, but its column has one.
            let next = if alter.starts_with("ADD UNIQUE")
                || self.is_same_engine && self.to != Engine::Mysql
            {
                "add it with".to_owned()
            } else if self.is_same_engine {
                // MySQL and MariaDB have different functions.
                "write its expression for B's server, then run".to_owned()
            } else {
                format!("write its expression for {}, then run", self.to)
            };
            let named = table_name(table, self.to);
            format!("{table}: not carried over: {what}; {next}: ALTER TABLE {named} {alter}")
        };
        self.lost.push(lost);
    }
}

/// Whether this is the condition that comes with the type JSON.
pub(super) fn is_json_check(check: &[DdlToken]) -> bool {
    match check {
        [word, _, _, _] => word.is("json_valid"),
        // Django's: (JSON_VALID(x) OR x IS NULL)
        [_, word, _, own, _, or, other, _, null, _] => {
            word.is("json_valid") && or.is("OR") && own == other && null.is("NULL")
        }
        _ => false,
    }
}

/// Whether a sequence of PostgreSQL's gives the value, as in a `serial` column.
pub(super) fn is_next_number(default: &[DdlToken]) -> bool {
    matches!(default, [word, ..] | [DdlToken::Sign("("), word, ..] if word.is("nextval"))
}

/// The feature that PostgreSQL refuses before version 15.
pub(super) const ACTION_COLUMNS: &str = "ON DELETE";

/// The feature that a generated column is. B may refuse a function there that it accepts elsewhere.
pub(super) fn generated_column(name: &str) -> String {
    format!("column {name}")
}
