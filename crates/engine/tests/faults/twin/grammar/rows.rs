//! INSERT, UPDATE and DELETE.

use std::rc::Rc;

use super::values::INTEGERS;
use super::{Column, Grammar, Table, quoted};

impl Grammar {
    /// Mostly an ordinary table, now and then a view or a virtual table.
    fn target(&mut self) -> Option<Rc<Table>> {
        if !self.schema.views.is_empty() && self.hits(0.05) {
            return Some(self.dice.pick(&self.schema.views));
        }
        let virtual_tables = self.schema.tables.iter().filter(|t| t.is_virtual());
        let virtual_tables: Vec<_> = virtual_tables.cloned().collect();
        if !virtual_tables.is_empty() && self.hits(0.15) {
            return Some(self.dice.pick(&virtual_tables));
        }
        self.ordinary_table()
    }

    pub(super) fn insert(&mut self) -> Option<String> {
        let table = self.target()?;
        if table.is_virtual() {
            return self.write_virtual(&table);
        }
        let (columns, into) = (table.stored(), self.reference(&table.name));
        let replaces = self.hits(0.1 * self.taste.conflicts);
        let verb =
            if replaces { "REPLACE".into() } else { format!("INSERT{}", self.or_action(0.4)) };
        match self.dice.unit() {
            drawn if drawn < 0.03 || columns.is_empty() => {
                Some(format!("{verb} INTO {into} DEFAULT VALUES"))
            }
            drawn if drawn < 0.22 => self.insert_select(&table, &columns, &verb),
            _ => Some(self.insert_values(&table, &columns, &format!("{verb} INTO {into}"))),
        }
    }

    fn insert_values(&mut self, table: &Table, columns: &[Column], into: &str) -> String {
        let all = self.hits(0.5);
        let chosen = if all { columns.to_vec() } else { self.dice.some(columns) };
        let mut names: Vec<String> = chosen.iter().map(|c| quoted(&c.name)).collect();
        let rowid = self.own_rowid(table);
        names.extend(rowid.map(str::to_owned));
        let count = self.dice.pick(&[1, 1, 1, 2, 3, 5]);
        let rows: Vec<String> =
            (0..count).map(|_| self.inserted_row(&chosen, rowid.is_some())).collect();
        let upsert = self.hits(0.15 * self.taste.conflicts.max(0.3));
        let upsert = if upsert { self.upsert(table, columns) } else { String::new() };
        let column = format!("typeof({})", quoted(&self.dice.pick(&table.columns).name));
        let returning = format!(" RETURNING {}", self.one(&["*", &column, "1"]));
        let returning = self.maybe(0.06, &returning);
        format!("{into} ({}) VALUES {}{upsert}{returning}", names.join(", "), rows.join(", "))
    }

    /// Where no key addresses the rows, clients may number them.
    fn own_rowid(&mut self, table: &Table) -> Option<&'static str> {
        let is_keyless = !table.is_view && !table.is_without_rowid() && !table.has_key();
        if is_keyless && self.hits(0.15) { table.rowid() } else { None }
    }

    fn inserted_row(&mut self, columns: &[Column], with_rowid: bool) -> String {
        let literal = if self.on_postgres { 0.98 } else { 0.9 };
        let mut values: Vec<String> = Vec::new();
        for column in columns {
            let is_literal = self.hits(literal);
            values.push(if is_literal { self.literal(&column.kind) } else { self.constant() });
        }
        if with_rowid {
            values.push(self.one(&INTEGERS));
        }
        format!("({})", values.join(", "))
    }

    /// An expression over no table.
    fn constant(&mut self) -> String {
        self.expression_in(super::expressions::Scope { table: None, prefix: "" }, 0)
    }

    fn upsert(&mut self, table: &Table, columns: &[Column]) -> String {
        let mut keys: Vec<&Column> = columns.iter().filter(|c| c.key > 0).collect();
        keys.sort_by_key(|c| c.key);
        let target = if !keys.is_empty() && self.hits(0.8) {
            let names: Vec<String> = keys.iter().map(|c| quoted(&c.name)).collect();
            format!(" ({})", names.join(", "))
        } else {
            let any = format!(" ({})", quoted(&self.dice.pick(columns).name));
            self.maybe(0.3, &any)
        };
        if self.hits(0.3) {
            return format!(" ON CONFLICT{target} DO NOTHING");
        }
        let column = self.dice.pick(columns);
        let name = quoted(&column.name);
        let value = match self.dice.below(3) {
            0 => format!("excluded.{name}"),
            1 => self.short_expression(table, ""),
            _ => self.literal(&column.kind),
        };
        let condition = format!(" WHERE {}", self.short_expression(table, ""));
        let condition = self.maybe(0.2, &condition);
        format!(" ON CONFLICT{target} DO UPDATE SET {name} = {value}{condition}")
    }

    fn insert_select(&mut self, table: &Table, columns: &[Column], verb: &str) -> Option<String> {
        let (into, sources) = (quoted(&table.name), self.schema.ordinary());
        if self.hits(0.5 * self.taste.whole_rows) {
            let width = table.columns.len();
            let alike: Vec<_> = sources.iter().filter(|t| t.columns.len() == width).collect();
            let all: Vec<_> = sources.iter().collect();
            let source = self.dice.pick(if alike.is_empty() { &all } else { &alike });
            return Some(format!("{verb} INTO {into} SELECT * FROM {}", quoted(&source.name)));
        }
        let source = self.ordinary_table()?;
        let chosen = self.dice.some(columns);
        let names: Vec<String> = chosen.iter().map(|c| quoted(&c.name)).collect();
        let values: Vec<String> =
            chosen.iter().map(|_| self.short_expression(&source, "")).collect();
        let (names, values, from) = (names.join(", "), values.join(", "), quoted(&source.name));
        let condition = self.condition(&source, 0.7);
        let limit = self.dice.between(1, 12);
        Some(format!(
            "{verb} INTO {into} ({names}) SELECT {values} FROM {from}{condition} LIMIT {limit}"
        ))
    }

    pub(super) fn update(&mut self) -> Option<String> {
        let table = self.target()?;
        if table.is_virtual() {
            return self.write_virtual(&table);
        }
        let columns = table.stored();
        if columns.is_empty() {
            return None;
        }
        let condition = self.condition(&table, 0.85);
        let moves = !table.is_view && !table.is_without_rowid() && !table.has_key();
        let change = if self.hits(0.08) {
            self.joined_change(&table, &columns)?
        } else if moves && !table.has_column("rowid") && self.hits(0.04) {
            format!("rowid = rowid + {}{condition}", self.one(&["1", "10", "100", "-5"]))
        } else {
            format!("{}{condition}", self.assignments(&table, &columns))
        };
        let (action, name) = (self.or_action(0.4), self.reference(&table.name));
        Some(format!("UPDATE{action} {name} SET {change}{}", self.maybe(0.04, " RETURNING *")))
    }

    fn assignments(&mut self, table: &Table, columns: &[Column]) -> String {
        let count = 1 + self.dice.below(3);
        let literal = if self.on_postgres { 0.95 } else { 0.6 };
        let mut sets = Vec::new();
        for column in self.dice.sample(columns, count) {
            let value = match self.hits(literal) {
                true => self.literal(&column.kind),
                false => self.short_expression(table, ""),
            };
            sets.push(format!("{} = {value}", quoted(&column.name)));
        }
        sets.join(", ")
    }

    /// UPDATE … FROM another table.
    fn joined_change(&mut self, table: &Table, columns: &[Column]) -> Option<String> {
        let other = self.ordinary_table().filter(|other| other.name != table.name)?;
        let set = quoted(&self.dice.pick(columns).name);
        let mine = quoted(&self.dice.pick(&table.columns).name);
        let value = quoted(&self.dice.pick(&other.columns).name);
        let theirs = quoted(&self.dice.pick(&other.columns).name);
        let (name, from) = (quoted(&table.name), quoted(&other.name));
        Some(format!("{set} = s1.{value} FROM {from} AS s1 WHERE {name}.{mine} = s1.{theirs}"))
    }

    pub(super) fn delete(&mut self) -> Option<String> {
        let table = self.target()?;
        if table.is_virtual() {
            return self.write_virtual(&table);
        }
        let (name, condition) = (self.reference(&table.name), self.condition(&table, 0.9));
        Some(format!("DELETE FROM {name}{condition}{}", self.maybe(0.04, " RETURNING *")))
    }
}
