//! The schema: what is there, and how two states of it differ.
//!
//! Schema is logged as the difference of `sqlite_schema` before and after a statement, never as the
//! client's text: the text may hold `IF NOT EXISTS`, a SELECT, or a function of the time.
//!
//! Left out: `sqlite_stat*` (ANALYZE stays local) and TEMP objects (refused).

pub(super) mod apply_schema;
#[cfg(feature = "postgres")]
pub(super) mod catalogue;
pub(super) mod keys;
pub(super) mod sequences;

use std::collections::{BTreeMap, HashMap};

use self::keys::key_kind;
use super::client::text::{has_prefix, has_word};
use super::raw::Db;
use crate::change::{Column, KeyKind, Object, ObjectKind, SchemaStep, TableShape, ValueRef};
use crate::error::{Error, Kind, Result};

/// Whether a name belongs to SQLite or to us: neither is replicated as a schema object.
pub(crate) fn is_internal(name: &str) -> bool {
    has_prefix(name, "sqlite_") || is_ours(name)
}

fn is_ours(name: &str) -> bool {
    has_prefix(name, "_syncline_")
}

/// Refuses a step that gives a table one of our names: ALTER TABLE asks nobody about the new one.
pub(crate) fn check_names(steps: &[SchemaStep], before: &Schema, after: &Schema) -> Result<()> {
    let is_taken = |step: &SchemaStep| match step {
        SchemaStep::Alter { objects, .. } => {
            objects.iter().any(|(_, is)| has_prefix(&is.name, "syncline_"))
        }
        SchemaStep::Create(object) => has_prefix(&object.name, "syncline_"),
        SchemaStep::Drop(_) => false,
    };
    if before.ours == after.ours && !steps.iter().any(is_taken) {
        return Ok(());
    }
    let message = "names that begin with syncline_ are Syncline's own";
    Err(Error::new(Kind::Forbidden, "BLOCKED", message).hint("choose another name"))
}

/// An entry with its place in the file: what tells a rename from a drop and a create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub object: Object,
    pub root: i64,
}

impl Entry {
    /// A virtual table has an entry and no pages.
    pub fn is_virtual(&self) -> bool {
        self.object.kind == ObjectKind::Table && self.root == 0
    }
}

/// The replicated part of `sqlite_schema`, in the order it was created.
pub(crate) fn entries(db: Db) -> Result<Vec<Entry>> {
    Ok(all_entries(db)?.0)
}

/// … and how many entries are ours.
fn all_entries(db: Db) -> Result<(Vec<Entry>, usize)> {
    let (mut entries, mut ours) = (Vec::new(), 0);
    let sql = "SELECT type, name, tbl_name, rootpage, sql FROM main.sqlite_schema ORDER BY rowid";
    db.query(sql, &[], |row| {
        let (kind, name) = (ObjectKind::parse(row.text(0)?), row.text(1)?);
        ours += usize::from(is_ours(name));
        if let Some(kind) = kind.filter(|_| !is_internal(name)) {
            let object = Object {
                kind,
                name: name.to_owned(),
                table: row.text(2)?.to_owned(),
                sql: row.text(4)?.to_owned(),
            };
            entries.push(Entry { object, root: row.i64(3) });
        }
        Ok(())
    })?;
    Ok((entries, ours))
}

/// What went and changed, and what came, between two states of the schema.
///
/// `altered` says that the statement was ALTER TABLE: then an object that went and one that came in
/// its place are one that was renamed.
pub(crate) fn difference(before: &[Entry], after: &[Entry], altered: bool) -> Vec<SchemaStep> {
    let key = |e: &Entry| (e.object.kind, e.object.name.clone());
    let old: BTreeMap<_, _> = before.iter().map(|e| (key(e), e)).collect();
    let new: BTreeMap<_, _> = after.iter().map(|e| (key(e), e)).collect();
    let mut gone: Vec<&Entry> = before.iter().filter(|e| !new.contains_key(&key(e))).collect();
    let mut altered_objects = Vec::new();
    let mut steps = Vec::new();
    let mut came = Vec::new();
    for entry in after {
        let same = old.get(&key(entry)).copied();
        let renamed = || gone.iter().position(|g| altered && is_renamed(g, entry));
        let was = match same {
            Some(was) => was,
            None => match renamed() {
                Some(i) => gone.remove(i),
                None => {
                    came.push(SchemaStep::Create(entry.object.clone()));
                    continue;
                }
            },
        };
        if was.object != entry.object {
            altered_objects.push((was.object.clone(), entry.object.clone()));
        } else if was.root != entry.root && !altered {
            // Dropped and created again by one statement: cannot happen, but must not be lost.
            steps.push(SchemaStep::Drop(was.object.clone()));
            came.push(SchemaStep::Create(entry.object.clone()));
        }
    }
    let mut all: Vec<_> = dropped(gone).into_iter().map(SchemaStep::Drop).collect();
    all.append(&mut steps);
    if !altered_objects.is_empty() {
        all.push(SchemaStep::Alter { objects: altered_objects, dropped_column: None });
    }
    all.append(&mut came);
    all
}

/// What a DROP has to name: an index or trigger goes with its table by itself.
fn dropped(gone: Vec<&Entry>) -> Vec<Object> {
    let is_table = |name: &str| {
        gone.iter().any(|g| g.object.kind == ObjectKind::Table && g.object.name == name)
    };
    let follows = |e: &Entry| {
        matches!(e.object.kind, ObjectKind::Index | ObjectKind::Trigger)
            && is_table(&e.object.table)
    };
    let mut objects: Vec<_> = gone.iter().filter(|e| !follows(e)).collect();
    // A virtual table's entry goes before its shadow tables: nothing may look for them meanwhile. A view's
    // triggers go before it: it would take them along, and undone it would not bring them back.
    objects.sort_by_key(|e| (!e.is_virtual(), e.object.kind != ObjectKind::Trigger));
    objects.into_iter().map(|e| e.object.clone()).collect()
}

fn is_renamed(was: &Entry, is: &Entry) -> bool {
    was.object.kind == is.object.kind && was.root == is.root
}

/// The schema as the store works with it.
#[derive(Debug, Default)]
pub(crate) struct Schema {
    pub entries: Vec<Entry>,
    /// Every table that has rows of its own.
    pub shapes: HashMap<String, TableShape>,
    /// There are virtual tables: these may hold writes back.
    pub has_virtual: bool,
    /// What SQLite counts changes of the schema by, if there are tables of FTS3 or FTS4: an option makes them a table
    /// that no hook reports.
    pub cookie: Option<i64>,
    /// An index or a generated column uses LIKE.
    pub stores_like: bool,
    /// How many entries are Syncline's own.
    pub ours: usize,
}

impl Schema {
    /// Reads it all.
    pub fn load(db: Db) -> Result<Schema> {
        let (entries, ours) = all_entries(db)?;
        let has_virtual = entries.iter().any(Entry::is_virtual);
        let mut shapes = HashMap::new();
        for entry in &entries {
            if entry.object.kind == ObjectKind::Table && !entry.is_virtual() {
                shapes.insert(entry.object.name.clone(), shape(db, &entry.object)?);
            }
        }
        let stores_like = entries.iter().any(|entry| may_store_like(&entry.object, &shapes));
        let makes_tables = |entry: &Entry| {
            let sql = entry.object.sql.to_ascii_lowercase();
            entry.is_virtual() && (sql.contains("fts3") || sql.contains("fts4"))
        };
        let cookie = if entries.iter().any(makes_tables) { cookie(db)? } else { None };
        Ok(Schema { entries, shapes, has_virtual, cookie, stores_like, ours })
    }
}

/// Another number after each change of the schema.
pub(crate) fn cookie(db: Db) -> Result<Option<i64>> {
    db.query_i64("PRAGMA main.schema_version", &[])
}

/// Whether what an object stores may depend on how LIKE compares.
fn may_store_like(object: &Object, shapes: &HashMap<String, TableShape>) -> bool {
    let is_generated = |shape: &TableShape| shape.columns.iter().any(|column| column.hidden > 1);
    let stores = match object.kind {
        ObjectKind::Index => true,
        ObjectKind::Table => shapes.get(&object.name).is_some_and(is_generated),
        ObjectKind::View | ObjectKind::Trigger => false,
    };
    stores && has_word(&object.sql, "LIKE")
}

/// Whether a column from `first` on, as ALTER TABLE adds them, gives rows that were there before a value:
/// then it has a default. (A generated one is stored nowhere.)
fn has_defaults(db: Db, shape: &TableShape, first: usize) -> Result<bool> {
    let sql = "SELECT 1 FROM pragma_table_xinfo(?1, 'main') WHERE cid >= ?2 AND dflt_value IS NOT NULL \
               AND upper(dflt_value) <> 'NULL'";
    let args = [ValueRef::Text(&shape.name), ValueRef::Integer(first as i64)];
    Ok(db.query_i64(sql, &args)?.is_some())
}

/// Whether an alteration leaves every stored value as it was, and adds none but NULL.
pub(crate) fn keeps_values(db: Db, old: &TableShape, new: &TableShape) -> Result<bool> {
    let layout = |s: &TableShape| -> Vec<(bool, u32)> {
        s.columns.iter().map(|c| (c.is_real(), c.hidden)).collect()
    };
    let (before, after) = (layout(old), layout(new));
    let added = after.len() > before.len();
    let kept = after.starts_with(&before) && old.key == new.key;
    Ok(kept && (!added || !has_defaults(db, new, before.len())?))
}

/// Reads a table's shape.
pub(crate) fn shape(db: Db, table: &Object) -> Result<TableShape> {
    let name = ValueRef::Text(&table.name);
    let sql = "SELECT name, type, \"notnull\", pk, hidden FROM pragma_table_xinfo(?1, 'main')";
    let columns = db.query_all(sql, &[name], |row| {
        Ok(Column {
            name: row.text(0)?.to_owned(),
            decltype: row.text(1)?.to_owned(),
            notnull: row.i64(2) != 0,
            pk: row.i64(3) as u32,
            hidden: row.i64(4) as u32,
        })
    })?;
    let sql = "SELECT wr, strict FROM pragma_table_list WHERE schema = 'main' AND name = ?1";
    let flags = db.query_row(sql, &[name], |row| Ok((row.i64(0) != 0, row.i64(1) != 0)))?;
    let (without_rowid, strict) = flags.unwrap_or_default();
    let key = key_kind(db, &table.name, &columns, without_rowid)?;
    let autoincrement = matches!(key, KeyKind::Alias(_))
        && table.sql.to_ascii_uppercase().contains("AUTOINCREMENT");
    let shape =
        TableShape { name: table.name.clone(), columns, without_rowid, strict, key, autoincrement };
    if shape.keyed_by_rowid() && shape.rowid_name().is_none() {
        return Err(Error::invalid(
            "ROWID_SHADOWED",
            format!("table {:?} has no usable key, and its columns hide the rowid", table.name),
        )
        .hint("give it a PRIMARY KEY whose columns are NOT NULL, or rename the column rowid, _rowid_ or oid"));
    }
    Ok(shape)
}

/// Whether the stored text makes a virtual table.
pub(crate) fn is_virtual_sql(object: &Object) -> bool {
    object.kind == ObjectKind::Table && has_prefix(&object.sql, "CREATE VIRTUAL")
}

/// A schema object that is a table with rows of its own.
pub(crate) fn has_rows(object: &Object) -> bool {
    object.kind == ObjectKind::Table && !is_virtual_sql(object)
}

pub(crate) const SETTINGS: [&str; 2] = ["user_version", "application_id"];

pub(crate) fn settings(db: Db) -> Result<[i64; 2]> {
    let read = |name: &str| db.query_i64(&format!("PRAGMA main.{name}"), &[]);
    Ok([read(SETTINGS[0])?.unwrap_or(0), read(SETTINGS[1])?.unwrap_or(0)])
}
