//! What one of many writers may do to the schema.

use std::collections::BTreeSet;

use rusqlite::Connection;

use crate::change::layout::is_system_table;
use crate::change::{KeyKind, Object, ObjectKind, SchemaStep, ValueRef};
use crate::error::{Error, Result};
use crate::store::sqlite::client::text::{called_in_checks, has_prefix, has_word};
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

/// A part of a schema that many writers cannot merge.
pub(crate) struct SchemaRefusal {
    /// The tables that it concerns.
    pub tables: Vec<String>,
    pub error: Error,
}

impl SchemaRefusal {
    fn of(table: &str, what: String, way_around: &str) -> SchemaRefusal {
        SchemaRefusal { tables: vec![table.into()], error: refused(what, way_around) }
    }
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

        let mut changed = BTreeSet::new();
        for step in steps {
            match step {
                SchemaStep::Create(object) => {
                    changed.insert(&object.name);
                }
                SchemaStep::Alter { objects, .. } => {
                    for (was, _) in objects {
                        if is_renamed(was, before, after) {
                            return Err(refused(
                                format!("a rename of or in {}", was.name),
                                "add the new table or column, copy the values, and drop the old one",
                            ));
                        }
                        changed.insert(&was.name);
                    }
                }
                SchemaStep::Drop(_) => {}
            }
        }

        // Steps of two writers can add up to a schema that each would have refused. That must not block all others.
        for refusal in schema_refusals(db, after)? {
            if refusal.tables.iter().any(|table| changed.contains(table)) {
                return Err(refusal.error);
            }
        }
        Ok(())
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

/// All that many writers would refuse in a database that no store has opened.
pub(crate) fn refusals_of_file(file: &Connection) -> Result<Vec<SchemaRefusal>> {
    let db = Db::of(file);
    schema_refusals(db, &Schema::load(db)?)
}

pub(super) fn schema_refusals(db: Db, schema: &Schema) -> Result<Vec<SchemaRefusal>> {
    let objects = schema.entries.iter().map(|entry| &entry.object);
    let tables = objects.filter(|it| it.kind == ObjectKind::Table && !is_system_table(&it.name));
    let (virtual_tables, mut tables): (Vec<_>, Vec<_>) = tables.partition(|it| is_virtual_sql(it));

    let mut refusals = Vec::new();
    for Object { name, .. } in virtual_tables {
        refusals.push(SchemaRefusal::of(
            name,
            format!("the full-text or R-Tree table {name}"),
            "keep it in another database, and fill that from the change feed",
        ));
        // Its shadow tables go with it.
        tables.retain(|table| !has_prefix(&table.name, &format!("{name}_")));
    }
    for table in tables {
        refusals.extend(key_refusal(table, schema));
        refusals.extend(check_refusal(db, table)?);
    }
    let keys = foreign_keys(db, schema)?;
    refusals.extend(keys.iter().filter_map(reference_refusal));
    refusals.extend(circle_refusal(&keys));
    Ok(refusals)
}

fn key_refusal(Object { name, sql, .. }: &Object, schema: &Schema) -> Option<SchemaRefusal> {
    match schema.shapes[name].key {
        KeyKind::Rowid => Some(SchemaRefusal::of(
            name,
            format!("{name}, which has no usable key"),
            "give it a PRIMARY KEY whose columns are NOT NULL",
        )),
        KeyKind::Alias(_) if !has_word(sql, "AUTOINCREMENT") => Some(SchemaRefusal::of(
            name,
            format!("{name}, for which all would generate the same keys"),
            "write INTEGER PRIMARY KEY AUTOINCREMENT, or WITHOUT ROWID if the application chooses all keys",
        )),
        _ => None,
    }
}

/// Every writer checks a row again, at another time, and once more if it has to put the row back.
fn check_refusal(db: Db, Object { name, sql, .. }: &Object) -> Result<Option<SchemaRefusal>> {
    // 2048 is SQLITE_DETERMINISTIC. The date functions have it, and SQLite itself refuses their 'now' in a CHECK.
    const VARIES: &str = "SELECT 1 FROM pragma_function_list \
        WHERE name = ?1 COLLATE NOCASE AND type = 's' AND flags & 2048 = 0";
    for function in called_in_checks(sql) {
        if db.query_i64(VARIES, &[ValueRef::Text(function)])?.is_some() {
            return Ok(Some(SchemaRefusal::of(
                name,
                format!("a CHECK of {name} with {function}, which differs from call to call"),
                "check it in a trigger or in the application: those run only at the writer of the row",
            )));
        }
    }
    Ok(None)
}

fn reference_refusal(key: &ForeignKey<'_>) -> Option<SchemaRefusal> {
    let is_stored = places(key.child, &key.from).is_some()
        && key.parent.is_none_or(|parent| places(parent, &key.to).is_some());
    if is_stored {
        return None;
    }
    let mut refusal = SchemaRefusal::of(
        &key.child.name,
        format!("a foreign key of {} with a generated or missing column", key.child.name),
        "use ordinary columns",
    );
    refusal.tables.extend(key.parent.map(|parent| parent.name.clone()));
    Some(refusal)
}

fn circle_refusal(keys: &[ForeignKey<'_>]) -> Option<SchemaRefusal> {
    let mut edges: Vec<(&String, &String)> =
        keys.iter().filter_map(|key| Some((&key.child.name, &key.parent?.name))).collect();
    edges.retain(|(child, parent)| child != parent);
    // A key is in no circle if its parent refers to no other table, or no other table refers to its child.
    loop {
        let before = edges.len();
        let (children, parents): (BTreeSet<&String>, BTreeSet<&String>) =
            edges.iter().copied().unzip();
        edges.retain(|(child, parent)| children.contains(parent) && parents.contains(child));
        if edges.len() == before {
            break;
        }
    }
    let tables: BTreeSet<&String> = edges.iter().map(|(child, _)| *child).collect();
    let tables: Vec<String> = tables.into_iter().cloned().collect();
    if tables.is_empty() {
        return None;
    }
    let what = format!("the circle of foreign keys at {}", tables.join(", "));
    Some(SchemaRefusal {
        tables,
        error: refused(what, "leave out one REFERENCES clause of the circle"),
    })
}
