//! ALTER TABLE, DROP, views, and tables made from others.

use super::columns::{Draft, Place};
use super::{Grammar, NAMES, Table, quoted};

impl Grammar {
    pub(super) fn alter(&mut self) -> Option<String> {
        let any = self.hits(0.07) && !self.schema.tables.is_empty();
        let table = if any { self.dice.pick(&self.schema.tables) } else { self.ordinary_table()? };
        let name = self.reference(&table.name);
        let column = quoted(&self.dice.pick(&table.columns).name);
        let change = match self.dice.unit() {
            drawn if drawn < 0.5 => format!("ADD COLUMN {}", self.added_column(&table)),
            drawn if drawn < 0.65 => format!("DROP COLUMN {column}"),
            drawn if drawn < 0.78 => {
                let names = [&NAMES[..], &["m1", "m2"]].concat();
                format!("RENAME COLUMN {column} TO {}", quoted(&self.one(&names)))
            }
            drawn if drawn < 0.88 => format!("RENAME TO {}", self.fresh_name("t")),
            drawn if drawn < 0.91 => format!("ALTER COLUMN {column} DROP NOT NULL"),
            drawn if drawn < 0.95 => format!("ALTER COLUMN {column} SET NOT NULL"),
            drawn if drawn < 0.98 => {
                format!("ADD CONSTRAINT {} CHECK ({column} IS NOT 99)", self.fresh_name("k"))
            }
            _ => format!("DROP CONSTRAINT k{}", 1 + self.dice.below(self.names_made.max(1))),
        };
        Some(format!("ALTER TABLE {name} {change}"))
    }

    fn added_column(&mut self, table: &Table) -> String {
        let more = (1..60).map(|i| format!("n{i}"));
        let names = NAMES.iter().map(|name| (*name).to_owned()).chain(more);
        let free: Vec<String> = names.filter(|name| !table.has_column(name)).collect();
        let name = self.dice.pick(&free);
        let there = table.stored();
        let there: Vec<Draft> = there.iter().map(|c| Draft::new(&c.name, &c.kind, "")).collect();
        self.column(&name, &there, Place::Addition { strict: table.is_strict() }).sql
    }

    pub(super) fn drop_object(&mut self) -> Option<String> {
        let drawn = self.dice.unit();
        let schema = &self.schema;
        if drawn < 0.45 {
            let is_own = |t: &&std::rc::Rc<Table>| !schema.is_shadow(&t.name);
            let tables: Vec<_> = schema.tables.iter().filter(is_own).cloned().collect();
            let name = self.dice.pick(&tables).name.clone();
            return Some(format!("DROP TABLE {}", self.reference(&name)));
        }
        if drawn < 0.65 && !schema.indexes.is_empty() {
            return Some(format!("DROP INDEX {}", quoted(&self.dice.pick(&schema.indexes))));
        }
        if drawn < 0.85 && !schema.triggers.is_empty() {
            return Some(format!("DROP TRIGGER {}", quoted(&self.dice.pick(&schema.triggers))));
        }
        let has_views = !schema.views.is_empty();
        has_views.then(|| format!("DROP VIEW {}", quoted(&self.dice.pick(&schema.views).name)))
    }

    pub(super) fn create_view(&mut self) -> Option<String> {
        let table = self.ordinary_table()?;
        let name = self.fresh_name("v");
        if self.hits(0.1) {
            return Some(format!(
                "CREATE VIEW {name} AS SELECT * FROM (VALUES (1, 'a'), (2, 'b'))"
            ));
        }
        let columns = self.dice.some(&table.columns);
        let columns: Vec<String> = columns.iter().map(|c| quoted(&c.name)).collect();
        let (columns, condition) = (columns.join(", "), self.condition(&table, 0.3));
        let from = quoted(&table.name);
        Some(format!("CREATE VIEW {name} AS SELECT {columns} FROM {from}{condition}"))
    }

    pub(super) fn create_as_select(&mut self) -> Option<String> {
        let table = self.ordinary_table()?;
        let (name, from) = (self.fresh_name("t"), quoted(&table.name));
        if self.hits(0.4) {
            return Some(format!("CREATE TABLE {name} AS SELECT * FROM {from}"));
        }
        let count = 1 + self.dice.below(4);
        let names = self.dice.sample(&NAMES, count);
        let items: Vec<String> = names
            .iter()
            .map(|name| format!("{} AS {}", self.expression(&table), quoted(name)))
            .collect();
        let row: Vec<String> = names.iter().map(|_| self.literal("")).collect();
        let more = self.maybe(0.3, &format!(" UNION ALL SELECT {}", row.join(", ")));
        Some(format!("CREATE TABLE {name} AS SELECT {} FROM {from}{more}", items.join(", ")))
    }

    /// A table like another one: SQLite copies whole records between such tables.
    pub(super) fn create_like(&mut self) -> Option<String> {
        let tables = self.schema.ordinary();
        let tables: Vec<_> = tables.iter().filter(|t| t.body().is_some()).collect();
        let table = (!tables.is_empty()).then(|| self.dice.pick(&tables))?;
        Some(format!("CREATE TABLE {} {}", self.fresh_name("t"), table.body()?))
    }
}
