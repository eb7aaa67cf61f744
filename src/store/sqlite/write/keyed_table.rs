//! The prepared statements with which [`rows`](super::rows) reaches a table.

use std::collections::BTreeMap;
use std::sync::Arc;

use rusqlite::ffi::SQLITE_DBCONFIG_ENABLE_FKEY;

use crate::change::layout::Layout;
use crate::change::{ObjectKind, TableShape, Value, quoted};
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
    /// Set while triggers and foreign keys are off: whether the keys were on before.
    pub enforced_keys: Option<bool>,
    pub evaluator: Option<Evaluator>,
}

/// A foreign key that a write to a table can break.
pub(crate) struct ReferenceCheck {
    pub is_parent: bool,
    pub columns: Vec<usize>,
    pub violation: RawStatement,
}

pub(crate) struct KeyedTable {
    pub layout: Arc<Layout>,
    pub writes: TableStatements,
    pub one: RawStatement,
    pub first: RawStatement,
    pub after: RawStatement,
    pub references: Vec<ReferenceCheck>,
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
        // A foreign key to a missing table would keep the statements from compiling.
        let is_enforcing = !references.is_empty() && db.enforces_keys();
        let enforce =
            |on| if is_enforcing { db.configure(SQLITE_DBCONFIG_ENABLE_FKEY, on) } else { Ok(()) };
        let writes = enforce(false).and_then(|()| TableStatements::new(db, shape));
        Ok(KeyedTable {
            writes: enforce(true).and(writes)?,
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
}
