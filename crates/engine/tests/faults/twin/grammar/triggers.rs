//! CREATE TRIGGER.

use std::rc::Rc;

use super::{Column, Grammar, Table, quoted};

/// What a trigger's statements may refer to.
struct Fired<'a> {
    on: &'a Table,
    /// `new.`, `old.`, or both.
    rows: &'a [&'a str],
}

impl Grammar {
    pub(super) fn create_trigger(&mut self) -> Option<String> {
        let (on, when) = self.trigger_target()?;
        let event = self.one(&["INSERT", "UPDATE", "DELETE"]);
        let rows: &[&str] = match event.as_str() {
            "INSERT" => &["new."],
            "DELETE" => &["old."],
            _ => &["new.", "old."],
        };
        let column = format!(" OF {}", quoted(&self.dice.pick(&on.columns).name));
        let of = if event == "UPDATE" { self.maybe(0.4, &column) } else { String::new() };
        let condition = format!(" WHEN {}", self.short_expression(&on, rows[0]));
        let condition = self.maybe(0.3, &condition);
        let count = 1 + self.dice.below(3);
        let fired = Fired { on: &on, rows };
        let body: Vec<_> = (0..count).map(|_| self.trigger_statement(&fired)).collect();
        let (name, on) = (self.fresh_name("tr"), self.reference(&on.name));
        let each = self.one(&["", " FOR EACH ROW"]);
        let body = body.join("; ");
        Some(format!(
            "CREATE TRIGGER {name} {when} {event}{of} ON {on}{each}{condition} BEGIN {body}; END"
        ))
    }

    fn trigger_target(&mut self) -> Option<(Rc<Table>, String)> {
        if !self.schema.views.is_empty() && self.hits(0.4) {
            return Some((self.dice.pick(&self.schema.views), "INSTEAD OF".into()));
        }
        Some((self.ordinary_table()?, self.one(&["BEFORE", "AFTER", "AFTER"])))
    }

    fn trigger_statement(&mut self, fired: &Fired<'_>) -> String {
        let Some(table) = self.ordinary_table() else { return "SELECT 1".into() };
        let columns = table.stored();
        if columns.is_empty() {
            return "SELECT 1".into();
        }
        let name = quoted(&table.name);
        let column = self.dice.pick(&columns);
        let tested = format!("{} = {}", quoted(&column.name), self.trigger_value(fired, &column));
        match self.dice.unit() {
            drawn if drawn < 0.45 => self.trigger_insert(fired, &name, &columns),
            drawn if drawn < 0.7 => {
                let set = self.dice.pick(&columns);
                let value = self.trigger_value(fired, &set);
                let condition = self.maybe(0.8, &format!(" WHERE {tested}"));
                let action = self.or_action(0.4);
                format!("UPDATE{action} {name} SET {} = {value}{condition}", quoted(&set.name))
            }
            drawn if drawn < 0.85 => format!("DELETE FROM {name} WHERE {tested}"),
            _ => self.trigger_refusal(fired),
        }
    }

    fn trigger_insert(&mut self, fired: &Fired<'_>, table: &str, columns: &[Column]) -> String {
        let chosen = self.dice.some(columns);
        let names: Vec<String> = chosen.iter().map(|c| quoted(&c.name)).collect();
        let names = names.join(", ");
        if self.hits(0.1) {
            let row: Vec<String> = chosen.iter().map(|c| self.literal(&c.kind)).collect();
            let row = row.join(", ");
            return format!("INSERT INTO {table} ({names}) VALUES ({row}), ({row})");
        }
        let values: Vec<String> = chosen.iter().map(|c| self.trigger_value(fired, c)).collect();
        let values = values.join(", ");
        let source = match self.hits(0.7) {
            true => format!("VALUES ({values})"),
            false => format!("SELECT {values}"),
        };
        format!("INSERT{} INTO {table} ({names}) {source}", self.or_action(0.6))
    }

    fn trigger_refusal(&mut self, fired: &Fired<'_>) -> String {
        let kind = self.one(&["IGNORE", "ROLLBACK, 'no'", "ABORT, 'no'", "FAIL, 'no'"]);
        let row = self.one(fired.rows);
        let tested = self.short_expression(fired.on, &row);
        format!("SELECT RAISE({kind}) WHERE {tested} = {}", self.literal(""))
    }

    fn trigger_value(&mut self, fired: &Fired<'_>, column: &Column) -> String {
        if !self.hits(0.6) {
            return self.literal(&column.kind);
        }
        let row = self.one(fired.rows);
        self.short_expression(fired.on, &row)
    }
}
