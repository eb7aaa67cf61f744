//! Finds rows by their key or by a unique value. Rows have the columns of their [`Layout`].
//!
//! Left out: unique indexes that depend on generated columns.

use std::collections::HashMap;
use std::sync::Arc;

use syncline_base::change::layout::Layout;
use syncline_base::change::{ObjectKind, Value, ValueRef, quoted};
use syncline_base::error::{Kind, Result};
use syncline_base::sqlite_format::sql::tokens;

use super::client::text::index_parts;
use super::raw::Db;
use super::schema::Schema;
use super::schema::constraints::{ForeignKey, foreign_keys};
use super::schema::layout::layout;
use super::source::in_snapshot;
use super::{ReadConnection, SqliteStore};

/// A row that has the values which another row needs in a unique index.
pub struct Clash {
    /// The columns or expressions of the index.
    pub columns: Vec<String>,
    pub row: Vec<Value>,
}

pub struct RowLookup<'a> {
    db: Db,
    schema: &'a Schema,
    foreign_keys: Vec<ForeignKey<'a>>,
    layouts: HashMap<String, Arc<Layout>>,
}

struct IndexTerm {
    label: String,
    sql: String,
    collation: String,
}

fn with_lookup<T>(db: Db, work: impl FnOnce(&mut RowLookup<'_>) -> Result<T>) -> Result<T> {
    in_snapshot(db, || {
        let schema = &Schema::load(db)?;
        let foreign_keys = foreign_keys(db, schema)?;
        work(&mut RowLookup { db, schema, foreign_keys, layouts: HashMap::new() })
    })
}

impl ReadConnection {
    /// Runs `work` in one snapshot.
    pub fn with_lookup<T>(&self, work: impl FnOnce(&mut RowLookup<'_>) -> Result<T>) -> Result<T> {
        with_lookup(self.db, work)
    }
}

impl SqliteStore {
    /// `work` also sees what the open unit has written.
    pub fn with_lookup<T>(&self, work: impl FnOnce(&mut RowLookup<'_>) -> Result<T>) -> Result<T> {
        with_lookup(self.db, work)
    }
}

impl RowLookup<'_> {
    /// None if there is no such table.
    pub fn layout(&mut self, table: &str) -> Result<Option<Arc<Layout>>> {
        let Some(shape) = self.schema.shapes.get(table) else { return Ok(None) };
        if !self.layouts.contains_key(table) {
            self.layouts.insert(table.into(), layout(self.db, shape, &self.foreign_keys)?.into());
        }
        Ok(self.layouts.get(table).cloned())
    }

    pub fn table_names(&self) -> Vec<String> {
        self.schema.shapes.values().map(|shape| shape.name.clone()).collect()
    }

    /// The table and the stored column that `TABLE.COLUMN` names, in any case. Either name may contain dots.
    pub fn column(&self, name: &str) -> Option<(String, String)> {
        let mut all = self.schema.shapes.values().flat_map(|shape| {
            shape.stored_columns().map(|(_, column)| (shape.name.clone(), column.name.clone()))
        });
        all.find(|(table, column)| format!("{table}.{column}").eq_ignore_ascii_case(name))
    }

    pub fn has_triggers(&self, table: &str) -> bool {
        let mut objects = self.schema.entries.iter().map(|entry| &entry.object);
        objects.any(|it| it.kind == ObjectKind::Trigger && it.table.eq_ignore_ascii_case(table))
    }

    /// Whether a constraint of the table may have `ON CONFLICT`, so that a plain write replaces or skips rows.
    pub fn may_resolve_conflicts(&self, table: &str) -> bool {
        let mut objects = self.schema.entries.iter().map(|entry| &entry.object);
        let declared = objects.find(|it| it.kind == ObjectKind::Table && it.name == table);
        declared.is_some_and(|it| tokens(&it.sql).any(|token| token.is("CONFLICT")))
    }

    /// The row that has the key of `row`, under the key's collations.
    pub fn with_key_of(&self, layout: &Layout, row: &[Value]) -> Result<Option<Vec<Value>>> {
        let names = self.names(layout);
        let key = layout.identities[0].columns.iter();
        let equal =
            key.map(|it| format!("{} = ? COLLATE {}", names[it.place], it.collation.name()));
        self.find(layout, &equal.collect::<Vec<_>>(), &layout.key_of(row))
    }

    /// For each unique index, the row that has the same values there as `row`.
    pub fn clashes(&self, layout: &Layout, row: &[Value]) -> Result<Vec<Clash>> {
        let sql = "SELECT name FROM pragma_index_list(?1, 'main') WHERE \"unique\" AND origin <> 'pk' ORDER BY name";
        let table = [ValueRef::Text(&layout.name)];
        let mut clashes = Vec::new();
        for index in self.db.query_all(sql, &table, |it| Ok(it.text(0)?.to_owned()))? {
            match self.clash_in(&index, layout, row) {
                // The index needs a generated column, or its expression fails for this row.
                Err(error) if error.kind() == Kind::Invalid => {}
                found => clashes.extend(found?),
            }
        }
        Ok(clashes)
    }

    fn clash_in(&self, index: &str, layout: &Layout, row: &[Value]) -> Result<Option<Clash>> {
        let table = quoted(&layout.name);
        let (terms, filter) = self.index(index, &table)?;
        let cells: Vec<_> = self.names(layout).iter().map(|it| format!("? AS {it}")).collect();
        let selected: Vec<_> = terms.iter().map(|term| term.sql.as_str()).collect();
        let sql = format!(
            "SELECT {} FROM (SELECT {}) AS {table} WHERE {filter}",
            selected.join(", "),
            cells.join(", ")
        );
        let Some(values) = self.first_row(&sql, row)? else { return Ok(None) };

        let equal = terms.iter().map(|it| format!("({}) = ? COLLATE {}", it.sql, it.collation));
        let found = self.find(layout, &equal.chain([filter]).collect::<Vec<_>>(), &values)?;
        let columns = terms.into_iter().map(|term| term.label).collect();
        Ok(found.map(|row| Clash { columns, row }))
    }

    /// The terms of an index, and the condition for the rows that it covers.
    fn index(&self, name: &str, table: &str) -> Result<(Vec<IndexTerm>, String)> {
        let mut objects = self.schema.entries.iter().map(|entry| &entry.object);
        let declared = objects.find(|it| it.kind == ObjectKind::Index && it.name == name);
        let (expressions, filter) = declared.map(|it| index_parts(&it.sql)).unwrap_or_default();
        let sql = "SELECT seqno, cid, name, coll FROM pragma_index_xinfo(?1, 'main') WHERE key";
        let terms = self.db.query_all(sql, &[ValueRef::Text(name)], |row| {
            let (label, sql) = match expressions.get(row.i64(0) as usize) {
                Some(expression) if row.i64(1) < 0 => (expression.trim(), expression.to_string()),
                _ => (row.text(2)?, format!("{table}.{}", quoted(row.text(2)?))),
            };
            Ok(IndexTerm { label: label.into(), sql, collation: quoted(row.text(3)?) })
        })?;
        Ok((terms, format!("({})", filter.get("WHERE".len()..).unwrap_or("1"))))
    }

    /// The columns, as SQL names them.
    fn names(&self, layout: &Layout) -> Vec<String> {
        let mut names: Vec<_> = layout.columns.iter().map(|name| quoted(name)).collect();
        if layout.has_rowid {
            let rowid = self.schema.shapes[&layout.name].rowid_name();
            names[0] = rowid.expect("checked when the shape was read").into();
        }
        names
    }

    fn find(
        &self,
        layout: &Layout,
        conditions: &[String],
        arguments: &[Value],
    ) -> Result<Option<Vec<Value>>> {
        let sql = format!(
            "SELECT {} FROM main.{} WHERE {} LIMIT 1",
            self.names(layout).join(", "),
            quoted(&layout.name),
            conditions.join(" AND ")
        );
        self.first_row(&sql, arguments)
    }

    fn first_row(&self, sql: &str, arguments: &[Value]) -> Result<Option<Vec<Value>>> {
        let arguments: Vec<_> = arguments.iter().map(Value::as_ref).collect();
        let rows = self.db.query_all(sql, &arguments, |row| {
            (0..row.columns()).map(|column| Ok(row.value(column)?.to_owned())).collect()
        })?;
        Ok(rows.into_iter().next())
    }
}
