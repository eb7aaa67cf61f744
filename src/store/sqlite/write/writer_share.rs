//! What one of many writers may do to the schema.

use std::collections::BTreeSet;

use crate::change::layout::is_system_table;
use crate::change::{KeyKind, Object, ObjectKind, SchemaStep, quoted};
use crate::error::{Error, Result};
use crate::store::sqlite::client::text::{has_word, names};
use crate::store::sqlite::raw::Db;
use crate::store::sqlite::schema::constraints::{ForeignKey, foreign_keys, places};
use crate::store::sqlite::schema::{Schema, has_rows, is_virtual_sql};

#[derive(Clone, Default)]
pub(crate) struct WriterShare {
    /// Which block of each round is this writer's; none if all are taken.
    pub slot: Option<u32>,
    /// The writer that changes the schema, if that is another one.
    pub schema_writer: Option<String>,
}

pub(super) fn refused(what: String, way_around: &str) -> Error {
    Error::invalid("WRITERS_REFUSED", format!("many writers cannot merge {what}")).hint(way_around)
}

impl WriterShare {
    pub(super) fn check_steps(
        &self,
        db: Db,
        steps: &[SchemaStep],
        before: &Schema,
        after: &Schema,
    ) -> Result<()> {
        if let Some(writer) = self.schema_writer.as_ref().filter(|_| !steps.is_empty()) {
            return Err(Error::invalid(
                "NOT_SCHEMA_WRITER",
                format!("only the writer {writer} changes the schema"),
            )
            .hint("run migrations there, or change merge.schema_writer"));
        }
        for step in steps {
            match step {
                SchemaStep::Create(index) if names(&index.sql, 2) == ["CREATE", "UNIQUE"] => {
                    if db
                        .query_i64(
                            &format!("SELECT 1 FROM main.{} LIMIT 1", quoted(&index.table)),
                            &[],
                        )?
                        .is_some()
                    {
                        return Err(refused(
                            format!("a UNIQUE index on {}, which has rows", index.table),
                            "declare it with the table, or while the table is empty",
                        ));
                    }
                }
                SchemaStep::Alter { objects, .. } => {
                    if let Some((was, _)) =
                        objects.iter().find(|(was, _)| is_renamed(was, before, after))
                    {
                        return Err(refused(
                            format!("a rename of or in {}", was.name),
                            "add the new table or column, copy the values, and drop the old one",
                        ));
                    }
                }
                SchemaStep::Create(_) | SchemaStep::Drop(_) => {}
            }
        }
        check_schema(db, after)
    }
}

fn is_renamed(table: &Object, before: &Schema, after: &Schema) -> bool {
    let names = |schema: &Schema| {
        Some(
            schema
                .shapes
                .get(&table.name)?
                .columns
                .iter()
                .map(|it| it.name.clone())
                .collect::<Vec<_>>(),
        )
    };
    has_rows(table)
        && names(before)
            .zip(names(after))
            .is_none_or(|(old, new)| old.len() == new.len() && old != new)
}

pub(super) fn check_schema(db: Db, schema: &Schema) -> Result<()> {
    let tables = || {
        schema
            .entries
            .iter()
            .map(|it| &it.object)
            .filter(|it| it.kind == ObjectKind::Table && !is_system_table(&it.name))
    };
    if let Some(table) = tables().find(|table| is_virtual_sql(table)) {
        return Err(refused(
            format!("the full-text or R-Tree table {}", table.name),
            "keep it in another database, and fill that from the change feed",
        ));
    }
    for Object { name, sql, .. } in tables() {
        match schema.shapes[name].key {
            KeyKind::Rowid => {
                return Err(refused(
                    format!("{name}, which has no usable key"),
                    "give it a PRIMARY KEY whose columns are NOT NULL",
                ));
            }
            KeyKind::Alias(_) if !has_word(sql, "AUTOINCREMENT") => {
                let way_around = "write INTEGER PRIMARY KEY AUTOINCREMENT, or WITHOUT ROWID if the application chooses all keys";
                return Err(refused(
                    format!("{name}, for which all would generate the same keys"),
                    way_around,
                ));
            }
            _ => {}
        }
    }
    check_foreign_keys(foreign_keys(db, schema)?)
}

fn check_foreign_keys(mut keys: Vec<ForeignKey<'_>>) -> Result<()> {
    let is_stored = |key: &ForeignKey<'_>| {
        places(key.child, &key.from).is_some()
            && key.parent.is_none_or(|it| places(it, &key.to).is_some())
    };
    if let Some(key) = keys.iter().find(|key| !is_stored(key)) {
        return Err(refused(
            format!("a foreign key of {} with a generated or missing column", key.child.name),
            "use ordinary columns",
        ));
    }
    // A key is in no circle if its parent refers to no other table.
    for _ in 0..=keys.len() {
        let children: BTreeSet<_> = keys.iter().map(|key| &key.child.name).collect();
        keys.retain(|key| {
            key.parent.is_some_and(|parent| {
                parent.name != key.child.name && children.contains(&parent.name)
            })
        });
    }
    keys.first().map_or(Ok(()), |key| {
        Err(refused(
            format!("the circle of foreign keys at {}", key.child.name),
            "leave out one REFERENCES clause of the circle",
        ))
    })
}
