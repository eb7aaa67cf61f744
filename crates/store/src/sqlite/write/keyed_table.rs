//! The prepared statements with which [`rows`](super::rows) reaches a table.

use std::collections::BTreeMap;
use std::sync::Arc;

use syncline_base::change::identity::IdentityColumn;
use syncline_base::change::layout::{Layout, is_system_table};
use syncline_base::change::{Object, ObjectKind, TableShape, Value, ValueRef, quoted};
use syncline_base::error::Result;

use crate::sqlite::Evaluator;
use crate::sqlite::apply::appliers::TableStatements;
use crate::sqlite::apply::lookup::KeyLookup;
use crate::sqlite::client::text::has_prefix;
use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::schema::Schema;
use crate::sqlite::schema::constraints::{foreign_keys_at, places, unquoted_part};
use crate::sqlite::schema::layout::{layout, merge_key};

#[derive(Default)]
pub(crate) struct RowAccess {
    pub tables: BTreeMap<String, KeyedTable>,
    /// The tables that a mirror writes.
    pub mirrored: BTreeMap<String, (KeyLookup, TableStatements)>,
    /// None if the schema must be searched again.
    pub has_foreign_keys: Option<bool>,
    /// Set while triggers and foreign keys are off: whether the keys were on before.
    pub enforced_keys: Option<bool>,
    pub evaluator: Option<Evaluator>,
}

impl RowAccess {
    /// Forgets the tables that depend on an object that was created, dropped or altered. SQLite itself prepares the
    /// statements of the others again.
    pub fn forget_dependents(&mut self, changed: &Object) {
        if self.tables.is_empty() || has_prefix(&changed.sql, "CREATE INDEX ") {
            return;
        }
        // One of Syncline's own tables decides how all others are keyed.
        if is_system_table(&changed.name) {
            self.tables.clear();
        }
        // Its text names its own table, and the parents to which it may give a new child.
        let sql = changed.sql.to_ascii_lowercase();
        self.tables.retain(|name, table| {
            !sql.contains(&unquoted_part(name).to_ascii_lowercase())
                && !table.relatives.iter().any(|it| it.eq_ignore_ascii_case(&changed.table))
        });
    }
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
    /// The row with a key: byte for byte, and under the collations of the key.
    pub one: RawStatement,
    pub equal: RawStatement,
    pub first: RawStatement,
    pub after: RawStatement,
    references: Vec<ReferenceCheck>,
    /// The tables at both ends of those foreign keys, even missing ones.
    relatives: Vec<String>,
    pub has_side_effects: bool,
    pub counts: bool,
    /// It has nothing but its rowid to tell rows apart.
    pub is_keyless: bool,
    /// The columns' defaults, once computed: first without the revised merge rules, and then with them.
    pub defaults: [Option<Vec<Value>>; 2],
}

impl KeyedTable {
    pub fn new(db: Db, schema: &Schema, shape: &TableShape) -> Result<KeyedTable> {
        let (keys, mut references) = (foreign_keys_at(db, schema, &shape.name)?, Vec::new());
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
        let layout = Arc::new(layout(db, shape, &keys)?);
        let mut names: Vec<String> = layout.columns.iter().map(|name| quoted(name)).collect();
        if layout.has_rowid {
            names[0] = shape.rowid_name().expect("checked when the shape was read").into();
        }
        let each_key_column = |separator: &str, text: &dyn Fn(&str, usize, &str) -> String| {
            let of = |(column, n): (&IdentityColumn, usize)| {
                text(&names[column.place], n, column.collation.name())
            };
            layout.identities[0].columns.iter().zip(1..).map(of).collect::<Vec<_>>().join(separator)
        };
        // The key's collation can differ from its column's, and only the key's tells all rows apart.
        let equal = each_key_column(" AND ", &|name, n, collation| {
            format!("{name} = ?{n} COLLATE {collation}")
        });
        let same = each_key_column(" AND ", &|name, n, _| format!("{name} = ?{n} COLLATE BINARY"));
        let key = each_key_column(", ", &|name, _, _| name.into());
        let given = each_key_column(", ", &|_, n, collation| format!("?{n} COLLATE {collation}"));
        let order =
            each_key_column(", ", &|name, _, collation| format!("{name} COLLATE {collation}"));
        let select = |rest: String| {
            db.prepare(&format!(
                "SELECT {} FROM main.{} {rest}",
                names.join(", "),
                quoted(&shape.name)
            ))
        };
        Ok(KeyedTable {
            writes: None,
            one: select(format!("WHERE {equal} AND {same}"))?,
            equal: select(format!("WHERE {equal}"))?,
            first: select(format!("ORDER BY {order}"))?,
            after: select(format!("WHERE ({key}) > ({given}) ORDER BY {order}"))?,
            is_keyless: merge_key(db, shape)?.is_none(),
            counts: shape.autoincrement,
            defaults: [None, None],
            relatives: keys
                .iter()
                .flat_map(|it| [&it.child.name, &it.parent_name])
                .cloned()
                .collect(),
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
