//! The prepared statements with which [`rows`](super::rows) reaches a table.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::change::layout::Layout;
use crate::change::{ObjectKind, TableShape, Value, ValueRef, quoted};
use crate::error::Result;
use crate::store::sqlite::Evaluator;
use crate::store::sqlite::apply::appliers::TableStatements;
use crate::store::sqlite::raw::{Db, RawStatement};
use crate::store::sqlite::schema::Schema;
use crate::store::sqlite::schema::constraints::{self, foreign_keys, places};
use crate::store::sqlite::schema::keys::{key_condition, key_names};

#[derive(Default)]
pub(crate) struct RowAccess {
    pub tables: BTreeMap<String, KeyedTable>,
    /// None if the schema must be searched again.
    pub has_foreign_keys: Option<bool>,
    /// Set while triggers and foreign keys are off: whether the keys were on before.
    pub enforced_keys: Option<bool>,
    pub evaluator: Option<Evaluator>,
}

/// A foreign key that a write to a table can break.
struct ReferenceCheck {
    is_parent: bool,
    columns: Vec<usize>,
    violation: RawStatement,
}

pub(crate) struct KeyedTable {
    pub layout: Arc<Layout>,
    /// Prepared once triggers and foreign keys are off: those that name a missing table do not compile.
    pub writes: Option<TableStatements>,
    pub one: RawStatement,
    pub first: RawStatement,
    pub after: RawStatement,
    references: Vec<ReferenceCheck>,
    pub has_side_effects: bool,
    pub counts: bool,
    pub defaults: Option<Vec<Value>>,
}

impl KeyedTable {
    pub fn new(db: Db, schema: &Schema, shape: &TableShape) -> Result<KeyedTable> {
        let (keys, mut references) = (foreign_keys(db, schema)?, Vec::new());
        let mut has_side_effects = schema.entries.iter().any(|it| {
            it.object.kind == ObjectKind::Trigger
                && it.object.table.eq_ignore_ascii_case(&shape.name)
        });
        for key in &keys {
            let sides = [(false, Some(key.child), &key.from), (true, key.parent, &key.to)];
            for (is_parent, _, names) in sides
                .into_iter()
                .filter(|(_, table, _)| table.is_some_and(|it| it.name == shape.name))
            {
                has_side_effects = true;
                let violation = db.prepare(&key.violation(db)?)?;
                references.extend(places(shape, names).map(|columns| ReferenceCheck {
                    is_parent,
                    columns,
                    violation,
                }));
            }
        }
        let layout = Arc::new(constraints::layout(db, shape, &keys)?);
        let (columns, key) = (
            layout.columns.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", "),
            key_names(shape).join(", "),
        );
        let select = |rest: String| {
            db.prepare(&format!("SELECT {columns} FROM main.{} {rest}", quoted(&shape.name)))
        };
        Ok(KeyedTable {
            writes: None,
            one: select(format!("WHERE {}", key_condition(shape, 1)))?,
            first: select(format!("ORDER BY {key}"))?,
            after: select(format!(
                "WHERE ({key}) > ({}) ORDER BY {key}",
                vec!["?"; layout.key.len()].join(", ")
            ))?,
            counts: shape.autoincrement,
            defaults: None,
            layout,
            references,
            has_side_effects,
        })
    }

    pub fn keeps_references(
        &mut self,
        before: Option<&[ValueRef<'_>]>,
        after: Option<&[ValueRef<'_>]>,
    ) -> Result<bool> {
        let mut is_kept = true;
        for ReferenceCheck { is_parent, columns, violation } in &mut self.references {
            let [old, new] = [before, after]
                .map(|row| row.map(|row| columns.iter().map(|it| row[*it]).collect::<Vec<_>>()));
            if let Some(values) = if *is_parent { &old } else { &new }
                && old != new
                && !values.contains(&ValueRef::Null)
            {
                violation.rows(values, |_| {
                    is_kept = false;
                    Ok(())
                })?;
            }
        }
        Ok(is_kept)
    }
}
