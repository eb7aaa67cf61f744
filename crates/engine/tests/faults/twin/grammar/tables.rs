//! CREATE TABLE.

use super::columns::{Draft, Place};
use super::{COLLATIONS, Grammar, NAMES, quoted};

/// How a table's rows are addressed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Key {
    None,
    /// INTEGER PRIMARY KEY, the rowid itself.
    Rowid,
    AutoIncrement,
    Text,
    TextNotNull,
    Several,
    SeveralNotNull,
    /// A type that looks like the rowid, and is not.
    Odd,
    /// One column, named behind all columns.
    Constraint,
}

const KEYS: [Key; 11] = [
    Key::None,
    Key::Rowid,
    Key::Rowid,
    Key::Rowid,
    Key::AutoIncrement,
    Key::Text,
    Key::TextNotNull,
    Key::Several,
    Key::SeveralNotNull,
    Key::Odd,
    Key::Constraint,
];
const ODD: [&str; 7] = [
    "INTEGER PRIMARY KEY DESC",
    "INT PRIMARY KEY",
    "REAL PRIMARY KEY",
    "BLOB PRIMARY KEY",
    "INT PRIMARY KEY NOT NULL",
    "REAL NOT NULL PRIMARY KEY",
    "BLOB NOT NULL PRIMARY KEY",
];
const ODD_AND_LAX: [&str; 3] =
    ["NUMERIC NOT NULL PRIMARY KEY", "PRIMARY KEY NOT NULL", "DECIMAL(9) PRIMARY KEY NOT NULL"];
const ODD_ON_POSTGRES: [&str; 3] =
    ["INTEGER PRIMARY KEY DESC", "TEXT PRIMARY KEY NOT NULL", "BOOLEAN NOT NULL PRIMARY KEY"];

impl Grammar {
    pub(super) fn create_table(&mut self) -> Option<String> {
        let name = self.table_name();
        let mut without_rowid = self.hits(0.2 * self.taste.without_rowid);
        let strict = self.hits(0.15 * self.taste.strict);
        let mut key = self.dice.pick(&KEYS);
        if without_rowid && matches!(key, Key::None | Key::AutoIncrement) {
            key = Key::Several;
        }
        let columns = self.columns_with(key, strict);
        let mut parts: Vec<String> = columns.iter().map(|c| c.sql.clone()).collect();
        if matches!(key, Key::Several | Key::SeveralNotNull | Key::Constraint) {
            parts.extend(self.key_constraint(key, &columns));
        }
        if self.hits(0.15) && columns.len() > 1 {
            parts.push(self.unique_constraint(&columns));
        }
        without_rowid &= key != Key::None;
        let options = match (without_rowid, strict) {
            (true, true) => " WITHOUT ROWID, STRICT",
            (true, false) => " WITHOUT ROWID",
            (false, true) => " STRICT",
            (false, false) => "",
        };
        let exists = self.maybe(0.1, "IF NOT EXISTS ");
        Some(format!("CREATE TABLE {exists}{} ({}){options}", quoted(&name), parts.join(", ")))
    }

    /// Now and then that of another table.
    fn table_name(&mut self) -> String {
        if !self.schema.tables.is_empty() && self.hits(0.04) {
            return self.dice.pick(&self.schema.tables).name.clone();
        }
        self.fresh_name("t")
    }

    fn column_names(&mut self) -> Vec<String> {
        let wide = self.hits(0.05);
        let count = if wide { self.dice.between(30, 80) } else { self.dice.between(1, 6) } as usize;
        let mut names: Vec<String> = NAMES.map(str::to_owned).into();
        names = self.dice.sample(&names, count);
        names.extend((0..count.saturating_sub(NAMES.len())).map(|i| format!("c{i}")));
        names
    }

    fn columns_with(&mut self, key: Key, strict: bool) -> Vec<Draft> {
        let mut columns: Vec<Draft> = Vec::new();
        for (i, name) in self.column_names().iter().enumerate() {
            let own = if i == 0 { self.key_column(name, key, strict) } else { None };
            let mut column = match own {
                Some(column) => column,
                None => self.column(name, &columns, Place::Table { strict }),
            };
            let may_be_null = !column.is_generated() && !column.sql.contains("NOT NULL");
            if i < 3 && key == Key::SeveralNotNull && may_be_null {
                column.sql += " NOT NULL";
            }
            columns.push(column);
        }
        columns
    }

    /// The first column, where it is the whole key.
    fn key_column(&mut self, name: &str, key: Key, strict: bool) -> Option<Draft> {
        Some(match key {
            Key::Rowid => {
                let rest = format!(" PRIMARY KEY{}", self.on_conflict(0.3));
                Draft::new(name, "INTEGER", &rest)
            }
            Key::AutoIncrement => Draft::new(name, "INTEGER", " PRIMARY KEY AUTOINCREMENT"),
            Key::Text | Key::TextNotNull => {
                let not_null = if key == Key::TextNotNull { " NOT NULL" } else { "" };
                let collation = format!(" COLLATE {}", self.one(&COLLATIONS));
                let collation = self.maybe(0.3, &collation);
                let action = self.on_conflict(0.3);
                Draft::new(name, "TEXT", &format!("{not_null}{collation} PRIMARY KEY{action}"))
            }
            Key::Odd => {
                let definition = self.odd_key(strict);
                let (kind, rest) = definition.split_once(' ').expect("each has several words");
                Draft::new(name, kind, &format!(" {rest}"))
            }
            Key::None | Key::Several | Key::SeveralNotNull | Key::Constraint => return None,
        })
    }

    fn odd_key(&mut self, strict: bool) -> String {
        match (self.on_postgres, strict) {
            (true, _) => self.one(&ODD_ON_POSTGRES),
            (false, true) => self.one(&ODD),
            (false, false) => self.one(&[&ODD[..], &ODD_AND_LAX[..]].concat()),
        }
    }

    /// PRIMARY KEY behind the columns; none if all of them are generated.
    fn key_constraint(&mut self, key: Key, columns: &[Draft]) -> Option<String> {
        let usable: Vec<_> = columns.iter().filter(|c| !c.is_generated()).collect();
        if usable.is_empty() {
            return None;
        }
        let count = if key == Key::Constraint { 1 } else { 1 + self.dice.below(3) };
        let chosen = self.dice.sample(&usable, count);
        let mut parts: Vec<String> = chosen.iter().map(|c| self.key_part(&c.name)).collect();
        if self.hits(0.06) {
            let first = quoted(&chosen[0].name);
            parts.extend(COLLATIONS.map(|collation| format!("{first} COLLATE {collation}")));
        }
        Some(format!("PRIMARY KEY ({}){}", parts.join(", "), self.on_conflict(0.3)))
    }

    fn key_part(&mut self, name: &str) -> String {
        let collation = format!(" COLLATE {}", self.one(&COLLATIONS));
        let collation = self.maybe(0.25, &collation);
        format!("{}{collation}{}", quoted(name), self.one(&["", "", " DESC", " ASC"]))
    }

    fn unique_constraint(&mut self, columns: &[Draft]) -> String {
        let names: Vec<String> = columns.iter().map(|c| quoted(&c.name)).collect();
        let chosen = self.dice.sample(&names, 2).join(", ");
        let order = self.one(&["", " DESC", " COLLATE NOCASE"]);
        format!("UNIQUE ({chosen}{order}){}", self.on_conflict(0.5))
    }
}
