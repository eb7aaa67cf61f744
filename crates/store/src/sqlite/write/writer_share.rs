//! What one of many writers may do to the schema.

use std::collections::BTreeSet;

use rusqlite::Connection;
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Object, SchemaStep, ValueRef, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::sqlite::client::text::called_in_checks;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::constraints::{ForeignKey, foreign_keys, foreign_keys_at, places};
use crate::sqlite::schema::layout::{merge_key, nullable_key};
use crate::sqlite::schema::{Schema, has_rows, is_virtual_sql};

#[derive(Clone, Default)]
pub struct WriterShare {
    /// Which block of each round is this writer's; none if all are taken.
    pub slot: Option<u32>,
    /// The writer that changes the schema, if that is another one.
    pub schema_writer: Option<String>,
}

/// A part of a schema that many writers cannot merge.
pub struct SchemaRefusal {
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
    Error::invalid(codes::WRITERS_REFUSED, format!("many writers cannot merge {what}"))
        .hint(way_around)
}

pub(super) fn keyless(table: &str) -> Error {
    refused(
        format!("rows of {table}, which has no key"),
        "give it a PRIMARY KEY, or a UNIQUE index over columns that are NOT NULL",
    )
}

pub(crate) fn null_key(table: &str) -> Error {
    refused(
        format!("a row of {table} with NULL in its key"),
        "give the key a value; only an INTEGER PRIMARY KEY is generated",
    )
}

impl WriterShare {
    pub(super) fn check_steps(&self, db: Db, steps: &[SchemaStep], after: &Schema) -> Result<()> {
        if let Some(writer) = self.schema_writer.as_ref().filter(|_| !steps.is_empty()) {
            return Err(Error::invalid(
                codes::NOT_SCHEMA_WRITER,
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
                    changed.extend(objects.iter().map(|(_, is)| &is.name));
                }
                SchemaStep::Drop(_) => {}
            }
        }

        // Steps of two writers can add up to a schema that each would have refused. That must not block all others.
        let mut refusals = table_refusals(db, after, |table| changed.contains(&table.name))?;
        for table in changed.iter().filter(|name| after.shapes.contains_key(**name)) {
            refusals
                .extend(foreign_keys_at(db, after, table)?.iter().filter_map(reference_refusal));
        }
        for refusal in refusals {
            if refusal.tables.iter().any(|table| changed.contains(table)) {
                return Err(refusal.error);
            }
        }
        Ok(())
    }
}

/// All that many writers would refuse in a database that no store has opened.
pub fn refusals_of_file(file: &Connection) -> Result<Vec<SchemaRefusal>> {
    let db = Db::of(file);
    let schema = Schema::load(db)?;
    let mut refusals = schema_refusals(db, &schema)?;
    refusals.extend(key_refusals(db, &schema)?);
    for key in foreign_keys(db, &schema)?.iter().filter(|key| reference_refusal(key).is_none()) {
        if db.query_i64(&key.orphans(), &[])?.is_some() {
            let what = format!(
                "rows of {} that refer to missing rows of {}",
                key.child.name, key.parent_name
            );
            refusals.push(SchemaRefusal::of(
                &key.child.name,
                what,
                "`PRAGMA foreign_key_check` lists them",
            ));
        }
    }
    Ok(refusals)
}

/// The user's tables that have rows of their own, without the shadow tables of virtual ones.
fn ordinary_tables(db: Db, schema: &Schema) -> Result<Vec<&Object>> {
    let sql = "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'shadow'";
    let mut shadows = Vec::new();
    if schema.has_virtual {
        shadows = db.query_all(sql, &[], |row| Ok(row.text(0)?.to_owned()))?;
    }
    let objects = schema.entries.iter().map(|entry| &entry.object);
    Ok(objects
        .filter(|it| has_rows(it) && !is_system_table(&it.name) && !shadows.contains(&it.name))
        .collect())
}

/// The tables that clients could not write, and those that have a NULL in their key.
pub(super) fn key_refusals(db: Db, schema: &Schema) -> Result<Vec<SchemaRefusal>> {
    let mut refusals = Vec::new();
    for Object { name, .. } in ordinary_tables(db, schema)? {
        let shape = &schema.shapes[name];
        let nulls: Vec<_> =
            nullable_key(shape).iter().map(|it| format!("{} IS NULL", quoted(it))).collect();
        let with_null =
            format!("SELECT 1 FROM main.{} WHERE {} LIMIT 1", quoted(name), nulls.join(" OR "));
        if merge_key(db, shape)?.is_none() {
            refusals.push(SchemaRefusal { tables: vec![name.clone()], error: keyless(name) });
        } else if !nulls.is_empty() && db.query_i64(&with_null, &[])?.is_some() {
            refusals.push(SchemaRefusal { tables: vec![name.clone()], error: null_key(name) });
        }
    }
    Ok(refusals)
}

pub(super) fn schema_refusals(db: Db, schema: &Schema) -> Result<Vec<SchemaRefusal>> {
    let mut refusals = table_refusals(db, schema, |_| true)?;
    refusals.extend(foreign_keys(db, schema)?.iter().filter_map(reference_refusal));
    Ok(refusals)
}

/// What is wrong with each chosen table by itself.
fn table_refusals(
    db: Db,
    schema: &Schema,
    is_chosen: impl Fn(&Object) -> bool,
) -> Result<Vec<SchemaRefusal>> {
    let mut refusals = Vec::new();
    let objects = schema.entries.iter().map(|entry| &entry.object);
    for Object { name, .. } in objects.filter(|it| is_virtual_sql(it) && is_chosen(it)) {
        refusals.push(SchemaRefusal::of(
            name,
            format!("the full-text or R-Tree table {name}"),
            "keep it in another database, and fill that from the change feed",
        ));
    }
    for table in ordinary_tables(db, schema)?.into_iter().filter(|it| is_chosen(it)) {
        refusals.extend(check_refusal(db, table)?);
    }
    Ok(refusals)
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
