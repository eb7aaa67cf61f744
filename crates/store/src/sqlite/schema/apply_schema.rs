//! Applies a schema step to a copy, and verifies that it did nothing else.
//!
//! | step | applied as |
//! | --- | --- |
//! | create | its stored text (a virtual table: its entry alone, the shadow tables come as tables) |
//! | drop | DROP (a virtual table: its entry alone) |
//! | alter | the new entry in the old one's place, as ALTER itself does it |
//! | alter with a dropped column | ALTER TABLE DROP COLUMN, the only alteration that rewrites rows |
//!
//! A step's text comes from elsewhere: a backing database, another node, a held commit. It is not trusted:
//!
//! - The text is one statement, which makes an object of the step's kind; when it runs, SQLite asks the authorizer
//!   about everything it touches, which allows creating that object alone.
//! - An entry that is written is parsed by SQLite with its own checks on: the text must give that kind and name.
//! - Afterwards the schema is the one before with the step made ([`check_outcome`]).
//!
//! A violation fails with `STEP_REFUSED` and rolls the transaction back.
//!
//! Left out: whether an index that was altered holds what its new text says. Its rows are in no digest.

use syncline_base::change::{Object, ObjectKind, SchemaStep, ValueRef, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::{Schema, is_internal, is_virtual_sql, sequences};
use crate::sqlite::client::authorizer::{Authorizer, is_module};
use crate::sqlite::client::text::{has_prefix, is_single, names};
use crate::sqlite::connection::in_memory;
use crate::sqlite::raw::{Db, RawStatement};

fn refused(object: &Object, why: &str) -> Error {
    let (kind, name) = (object.kind.as_str(), &object.name);
    Error::diverged(codes::STEP_REFUSED, format!("the schema step of the {kind} {name:?} {why}"))
        .hint("no node writes such a step: find out who wrote to the database it came from")
}

/// The caller must then reload the schema and call [`check_outcome`].
pub(crate) fn apply(db: Db, authorizer: &Authorizer, step: &SchemaStep) -> Result<()> {
    match step {
        SchemaStep::Create(object) => {
            check(db, object)?;
            if is_virtual_sql(object) {
                insert_entry(db, object)
            } else {
                create(db, authorizer, object)
            }
        }
        SchemaStep::Drop(object) => {
            check_names(object)?;
            if is_virtual_sql(object) { delete_entry(db, object) } else { drop_object(db, object) }
        }
        SchemaStep::Alter { objects, dropped_column } => {
            objects.iter().try_for_each(|(was, is)| check_alteration(db, was, is))?;
            alter(db, objects, dropped_column.as_deref())
        }
    }
}

fn check_names(object: &Object) -> Result<()> {
    match is_internal(&object.name) || is_internal(&object.table) {
        true => Err(refused(object, "names what is not replicated")),
        false => Ok(()),
    }
}

/// Whether its text is one statement that makes an object of its kind, as SQLite stores it.
fn check(db: Db, object: &Object) -> Result<()> {
    check_names(object)?;
    let words = names(&object.sql, 6);
    let word = |i: usize, is: &str| words.get(i).is_some_and(|w| w.eq_ignore_ascii_case(is));
    let fits = match object.kind {
        ObjectKind::Table if is_virtual_sql(object) => {
            let module = words.get(5).map_or(Ok(false), |module| is_harmless(db, module))?;
            word(2, "TABLE") && word(4, "USING") && module
        }
        ObjectKind::Index => word(1, "INDEX") || word(1, "UNIQUE") && word(2, "INDEX"),
        kind => word(1, kind.as_str()),
    };
    let whole = is_single(&object.sql, object.kind == ObjectKind::Trigger);
    match word(0, "CREATE") && fits && whole {
        true => Ok(()),
        false => Err(refused(object, "has SQL that does not create exactly that object")),
    }
}

/// Whether clients may use the module, or this SQLite lacks it. A mirror copies a table of the latter kind, which is inert.
fn is_harmless(db: Db, module: &str) -> Result<bool> {
    if is_module(module) {
        return Ok(true);
    }
    // SQLite registers the modules of its table-valued functions on first use.
    let is_plain = module.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let is_function = has_prefix(module, "pragma_") || has_prefix(module, "json");
    let known = db.query_all("PRAGMA module_list", &[], |row| {
        Ok(row.text(0)?.eq_ignore_ascii_case(module))
    })?;
    Ok(is_plain && !is_function && !known.contains(&true))
}

fn check_alteration(db: Db, was: &Object, is: &Object) -> Result<()> {
    check_names(was)?;
    check(db, is)?;
    match was.kind == is.kind && is_virtual_sql(was) == is_virtual_sql(is) {
        true => Ok(()),
        false => Err(refused(was, "changes the object's kind")),
    }
}

fn create(db: Db, authorizer: &Authorizer, object: &Object) -> Result<()> {
    let made =
        authorizer.creating(object, || match RawStatement::prepare(db, &object.sql, false)? {
            (Some(mut stmt), used) if used == object.sql.len() => {
                while stmt.step()? {}
                Ok(())
            }
            _ => Err(refused(object, "has a text that is not one statement")),
        });
    made.map_err(|error| match error.kind() {
        Kind::Forbidden => refused(object, "does more than create it").source(error),
        _ => error,
    })
}

fn drop_object(db: Db, object: &Object) -> Result<()> {
    // A log may drop a view's triggers after the view, when they are already gone.
    let exists = if object.kind == ObjectKind::Trigger { "IF EXISTS " } else { "" };
    db.execute_batch(&format!("DROP {} {exists}{}", object.kind.as_str(), quoted(&object.name)))
}

fn text(text: &str) -> ValueRef<'_> {
    ValueRef::Text(text)
}

fn insert_entry(db: Db, object: &Object) -> Result<()> {
    with_writable_schema(db, object, || {
        let sql = "INSERT INTO main.sqlite_schema(type, name, tbl_name, rootpage, sql) \
                   VALUES ('table', ?1, ?2, 0, ?3)";
        db.execute(sql, &[text(&object.name), text(&object.table), text(&object.sql)])
    })
}

fn delete_entry(db: Db, object: &Object) -> Result<()> {
    with_writable_schema(db, object, || {
        let sql = "DELETE FROM main.sqlite_schema WHERE type = 'table' AND name = ?1";
        db.execute(sql, &[text(&object.name)])
    })
}

fn alter(db: Db, objects: &[(Object, Object)], dropped_column: Option<&str>) -> Result<()> {
    if let Some(column) = dropped_column {
        let (table, column) = (quoted(&table_without(objects, column)?.name), quoted(column));
        db.execute_batch(&format!("ALTER TABLE {table} DROP COLUMN {column}"))?;
    }
    let Some((first, _)) = objects.first() else { return Ok(()) };
    with_writable_schema(db, first, || {
        objects.iter().try_for_each(|(before, after)| replace_entry(db, before, after))
    })
}

/// The table that lost `column`. Others may be altered with it: SQLite corrects double-quoted texts everywhere.
fn table_without<'a>(objects: &'a [(Object, Object)], column: &str) -> Result<&'a Object> {
    for (was, is) in objects.iter().filter(|(was, _)| was.kind == ObjectKind::Table) {
        if has_column(was, column)? && !has_column(is, column)? {
            return Ok(was);
        }
    }
    let (first, _) = objects.first().ok_or_else(nothing_named)?;
    Err(refused(first, "drops a column that no table had"))
}

fn has_column(table: &Object, column: &str) -> Result<bool> {
    let mut aside = in_memory()?;
    let db = Db::of(&aside);
    create(db, &Authorizer::install(&mut aside)?, table)?;
    let sql = "SELECT 1 FROM pragma_table_xinfo(?1, 'main') WHERE name = ?2";
    Ok(db.query_i64(sql, &[text(&table.name), text(column)])?.is_some())
}

fn replace_entry(db: Db, before: &Object, after: &Object) -> Result<()> {
    let args = [
        text(&after.name),
        text(&after.table),
        text(&after.sql),
        text(before.kind.as_str()),
        text(&before.name),
    ];
    let sql = "UPDATE main.sqlite_schema SET name = ?1, tbl_name = ?2, sql = ?3 \
               WHERE type = ?4 AND name = ?5";
    db.execute(sql, &args)?;
    if before.kind == ObjectKind::Table && before.name != after.name {
        // The names of automatic indexes contain the table's name.
        let sql = "UPDATE main.sqlite_schema SET tbl_name = ?1, name = \
                   CASE WHEN sql IS NULL THEN 'sqlite_autoindex_' || ?1 || substr(name, length(?2) + 18) \
                   ELSE name END WHERE type = 'index' AND tbl_name = ?2";
        db.execute(sql, &[text(&after.name), text(&before.name)])?;
        if sequences::exists(db)? {
            let sql = "UPDATE main.sqlite_sequence SET name = ?1 WHERE name = ?2";
            db.execute(sql, &[text(&after.name), text(&before.name)])?;
        }
    }
    Ok(())
}

/// Runs `work` with a writable schema, then makes all connections reload it. The reload runs with SQLite's own checks,
/// which a writable schema disables.
fn with_writable_schema(db: Db, object: &Object, work: impl FnOnce() -> Result<()>) -> Result<()> {
    db.execute_batch("PRAGMA writable_schema = ON")?;
    let done = work().and_then(|()| {
        let cookie = db.query_i64("PRAGMA main.schema_version", &[])?.unwrap_or(0);
        db.execute_batch(&format!("PRAGMA main.schema_version = {}", cookie + 1))
    });
    db.execute_batch("PRAGMA writable_schema = RESET")?;
    done?;
    db.query_i64("SELECT 1 FROM main.sqlite_schema LIMIT 1", &[]).map(drop).map_err(|error| {
        match error.kind() {
            Kind::Corrupt => {
                refused(object, "has SQL that does not match the object").source(error)
            }
            _ => error,
        }
    })
}

/// Checks that a step changed exactly the objects that it names.
pub(crate) fn check_outcome(step: &SchemaStep, before: &Schema, after: &Schema) -> Result<()> {
    let mut expected: Vec<&Object> = before.entries.iter().map(|entry| &entry.object).collect();
    let named = match step {
        SchemaStep::Create(object) => {
            expected.push(object);
            Some(object)
        }
        SchemaStep::Drop(object) => {
            expected.retain(|other| *other != object && !is_dropped_with(object, other));
            Some(object)
        }
        SchemaStep::Alter { objects, .. } => {
            expected.retain(|other| !objects.iter().any(|(was, _)| was == *other));
            expected.extend(objects.iter().map(|(_, is)| is));
            objects.first().map(|(was, _)| was)
        }
    };
    match has_exactly(after, expected) && before.ours == after.ours {
        true => Ok(()),
        false => Err(named.map_or_else(nothing_named, |o| refused(o, "did something else"))),
    }
}

fn nothing_named() -> Error {
    Error::diverged(codes::STEP_REFUSED, "a schema step names no object but changes the schema")
}

/// An index or trigger goes with its table, a trigger with its view.
pub(super) fn is_dropped_with(gone: &Object, other: &Object) -> bool {
    matches!(gone.kind, ObjectKind::Table | ObjectKind::View)
        && matches!(other.kind, ObjectKind::Index | ObjectKind::Trigger)
        && other.table.eq_ignore_ascii_case(&gone.name)
}

/// Fails if a copy that was filled has another schema than its source gave.
pub(crate) fn check_objects(schema: &Schema, objects: &[Object]) -> Result<()> {
    match has_exactly(schema, objects.iter().collect()) {
        true => Ok(()),
        false => {
            Err(Error::diverged(codes::STEP_REFUSED, "the copied schema differs from the source's"))
        }
    }
}

fn has_exactly(schema: &Schema, mut objects: Vec<&Object>) -> bool {
    let mut entries: Vec<&Object> = schema.entries.iter().map(|entry| &entry.object).collect();
    let key = |object: &&Object| (object.kind, object.name.clone());
    objects.sort_by_cached_key(key);
    entries.sort_by_cached_key(key);
    objects == entries
}
