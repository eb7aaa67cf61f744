//! Definitions of columns.

use super::{Column, Grammar, Table, quoted};

const TYPES: [&str; 19] = [
    "",
    "INTEGER",
    "INT",
    "TEXT",
    "REAL",
    "NUMERIC",
    "BLOB",
    "DOUBLE PRECISION",
    "VARCHAR(10)",
    "DECIMAL(5,2)",
    "BOOLEAN",
    "DATETIME",
    "ANY",
    "FLOATING POINT",
    "REAL BLOB",
    "JSON",
    "CLOB",
    "FLOAT",
    "BIGINT",
];
const STRICT_TYPES: [&str; 6] = ["INT", "INTEGER", "REAL", "TEXT", "BLOB", "ANY"];
const POSTGRES_TYPES: [&str; 27] = [
    "INTEGER",
    "INTEGER",
    "BIGINT",
    "INT4",
    "INT2",
    "TEXT",
    "TEXT",
    "TEXT",
    "VARCHAR(10)",
    "CLOB",
    "BLOB",
    "BYTEA",
    "REAL",
    "REAL",
    "DOUBLE PRECISION",
    "FLOAT",
    "BOOLEAN",
    "NUMERIC",
    "DECIMAL(5,2)",
    "DECIMAL(9)",
    "DATE",
    "JSON",
    "TEXT JSONB",
    "REAL FLOAT4",
    "TEXT TIMESTAMP",
    "TEXT CHAR(3)",
    "TEXT UUID",
];
const DEFAULTS: [&str; 22] = [
    "TRUE",
    "-5",
    "+7",
    "'dflt'",
    "1.0",
    "1.50",
    "'12'",
    "(-9223372036854775808)",
    "0x10",
    "NULL",
    "(NULL)",
    "word",
    "(CAST('5' AS INTEGER))",
    "''",
    "x''",
    "9223372036854775808",
    "1e3",
    "(- -5)",
    "'Abc'",
    "(1.0)",
    "'1e3'",
    "' 7 '",
];
const COMPUTED_DEFAULTS: [&str; 4] = ["(1+2)", "(upper('abc'))", "(abs(-5))", "('a'||'b')"];
const KEY_ACTIONS: [&str; 5] = ["CASCADE", "SET NULL", "SET DEFAULT", "RESTRICT", "NO ACTION"];

/// A column before its table is there.
#[derive(Clone)]
pub(super) struct Draft {
    pub name: String,
    pub kind: String,
    pub sql: String,
}

impl Draft {
    pub fn new(name: &str, kind: &str, rest: &str) -> Draft {
        let sql = format!("{} {kind}{rest}", quoted(name));
        Draft { name: name.into(), kind: kind.into(), sql }
    }

    pub fn is_generated(&self) -> bool {
        self.sql.contains("GENERATED")
    }
}

/// What a column is made for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Table {
        strict: bool,
    },
    /// ALTER TABLE … ADD COLUMN, which allows less.
    Addition {
        strict: bool,
    },
}

impl Place {
    fn is_addition(self) -> bool {
        matches!(self, Place::Addition { .. })
    }

    fn is_strict(self) -> bool {
        matches!(self, Place::Table { strict: true } | Place::Addition { strict: true })
    }
}

impl Grammar {
    pub(super) fn column(&mut self, name: &str, earlier: &[Draft], place: Place) -> Draft {
        let kind = match (self.on_postgres, place.is_strict()) {
            (true, _) => self.one(&POSTGRES_TYPES),
            (false, true) => self.one(&STRICT_TYPES),
            (false, false) => self.one(&TYPES),
        };
        if !earlier.is_empty() && self.hits(0.12 * self.taste.generated) {
            let generated = self.generated(name, earlier, place);
            return Draft::new(name, &kind, &generated);
        }
        let constraints = self.column_constraints(name, &kind, place);
        Draft::new(name, &kind, &constraints)
    }

    fn column_constraints(&mut self, name: &str, kind: &str, place: Place) -> String {
        let (name, addition) = (quoted(name), place.is_addition());
        let mut sql = String::new();
        if self.hits(0.15) {
            sql += &format!(" COLLATE {}", self.one(&super::COLLATIONS));
        }
        let mut has_default = self.hits(if addition { 0.74 } else { 0.35 });
        if self.hits(0.12) {
            sql += &format!(" NOT NULL{}", self.on_conflict(0.25));
            has_default |= addition || self.hits(0.6);
        }
        if has_default {
            sql += &self.default(kind, addition);
        }
        if !addition && self.hits(0.12) {
            sql += &format!(" UNIQUE{}", self.on_conflict(0.5));
        }
        // In double quotes, what is no column is a string.
        sql += &self.maybe(0.05, &format!(" CHECK ({name} IS NOT \"word\")"));
        sql += &self.maybe(0.06, &format!(" CHECK ({name} IS NULL OR {name} <> 7)"));
        if self.hits(0.12 * self.taste.foreign_keys) && !(addition && has_default) {
            sql += &self.references();
        }
        sql
    }

    fn default(&mut self, kind: &str, constant: bool) -> String {
        let drawn = self.dice.unit();
        if drawn < 0.6 || self.on_postgres {
            let value = self.literal(kind);
            let is_expression = value.contains(['(', ' ', '|']);
            return if is_expression {
                format!(" DEFAULT ({value})")
            } else {
                format!(" DEFAULT {value}")
            };
        }
        let computed = drawn < 0.7 && !constant;
        let value = if computed { self.one(&COMPUTED_DEFAULTS) } else { self.one(&DEFAULTS) };
        format!(" DEFAULT {value}")
    }

    fn generated(&mut self, name: &str, earlier: &[Draft], place: Place) -> String {
        let expression = self.generating_expression(name, earlier);
        let stored = match place.is_addition() {
            true => String::new(),
            false => self.one(&[" STORED", " STORED", " VIRTUAL", ""]),
        };
        format!(" GENERATED ALWAYS AS ({expression}){stored}")
    }

    fn generating_expression(&mut self, name: &str, earlier: &[Draft]) -> String {
        let column = |draft: &Draft| Column {
            name: draft.name.clone(),
            kind: draft.kind.clone(),
            not_null: false,
            key: 0,
            hidden: 0,
        };
        let columns: Vec<_> = earlier.iter().filter(|d| d.name != name).map(column).collect();
        if columns.is_empty() {
            return "1".into();
        }
        let c = quoted(&self.dice.pick(&columns).name);
        let table = Table { name: "_".into(), sql: String::new(), columns, is_view: false };
        match self.dice.below(9) {
            0 => self.expression(&table),
            1 => format!("{c} || 'x'"),
            2 => format!("{c} / 2"),
            3 => format!("typeof({c})"),
            4 => c,
            5 => format!("quote({c})"),
            6 => format!("length({c})"),
            7 => format!("json_array(1, {c} IS NULL)"),
            _ => format!("{c} LIKE 'a%'"),
        }
    }

    fn references(&mut self) -> String {
        let Some(table) = self.ordinary_table() else { return String::new() };
        let mut columns = table.stored();
        if columns.iter().any(|c| c.key > 0) {
            columns.retain(|c| c.key > 0);
        }
        if columns.is_empty() {
            return String::new();
        }
        let column = quoted(&self.dice.pick(&columns).name);
        let mut sql = format!(" REFERENCES {}({column})", quoted(&table.name));
        for event in ["DELETE", "UPDATE"] {
            if self.hits(0.7) {
                sql += &format!(" ON {event} {}", self.one(&KEY_ACTIONS));
            }
        }
        sql + &self.maybe(0.5, " DEFERRABLE INITIALLY DEFERRED")
    }
}
