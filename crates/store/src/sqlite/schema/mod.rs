//! Reads the schema and computes the difference between two states of it.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`apply_schema`] | applies a schema step to a copy |
//! | [`drift`], [`logged`] | detects another program's schema changes |
//! | [`incremental`] | follows a step without reading the whole schema |
//! | [`keys`] | how rows are addressed |
//! | [`constraints`] | unique and foreign keys |
//! | [`defaults`] | what existing rows have in an added column |
//! | [`layout`] | a table as merging sees it |
//! | [`sequences`] | AUTOINCREMENT counters |
//! | [`trial`] | the objects that an alteration depends on |
//! | `catalogue` | a schema without rows, for stores on other engines |
//!
//! Schema is logged as the difference of `sqlite_schema` before and after a statement, never as the
//! client's text: the text may hold `IF NOT EXISTS`, a SELECT, or a function of the time.
//!
//! Left out: `sqlite_stat*` (each copy keeps its own) and TEMP objects, which end with their transaction.

pub(super) mod apply_schema;
pub(super) mod catalogue;
pub(super) mod constraints;
pub(super) mod defaults;
pub(super) mod drift;
mod incremental;
pub(super) mod keys;
pub(super) mod layout;
pub(super) mod logged;
pub(super) mod sequences;
mod trial;

use std::collections::{BTreeMap, HashMap, HashSet};

use syncline_base::change::layout::{ROWIDS_TABLE, is_system_table};
use syncline_base::change::{
    Column, KeyKind, Object, ObjectKind, SchemaStep, TableShape, ValueRef,
};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use self::keys::key_kind;
use super::client::text::{count_phrase, has_prefix, has_word, names};
use super::raw::{Db, RawStatement, TableOptions};

/// Whether a name belongs to SQLite or to us: neither is replicated as a schema object.
pub(crate) fn is_internal(name: &str) -> bool {
    has_prefix(name, "sqlite_") || is_ours(name)
}

fn is_ours(name: &str) -> bool {
    has_prefix(name, "_syncline_")
}

/// Refuses a step that uses a reserved name. The authorizer does not see the new name in ALTER TABLE.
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
    Err(Error::new(Kind::Forbidden, codes::BLOCKED, message).hint("choose another name"))
}

/// An object with its root page, which distinguishes a rename from a drop and a create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SchemaEntry {
    pub object: Object,
    pub root: i64,
}

impl SchemaEntry {
    /// A virtual table has an entry and no pages.
    pub fn is_virtual(&self) -> bool {
        self.object.kind == ObjectKind::Table && self.root == 0
    }
}

/// The replicated part of `sqlite_schema`, in the order it was created.
pub(crate) fn entries(db: Db) -> Result<Vec<SchemaEntry>> {
    Ok(all_entries(db)?.0)
}

const ENTRIES: &str = "SELECT type, name, tbl_name, rootpage, sql FROM main.sqlite_schema";

/// Reads a row of [`ENTRIES`]. None if it is not replicated.
fn entry_of(row: &RawStatement) -> Result<Option<SchemaEntry>> {
    let name = row.text(1)?;
    let Some(kind) = ObjectKind::parse(row.text(0)?).filter(|_| !is_internal(name)) else {
        return Ok(None);
    };
    let object =
        Object { kind, name: name.into(), table: row.text(2)?.into(), sql: row.text(4)?.into() };
    Ok(Some(SchemaEntry { object, root: row.i64(3) }))
}

/// Also returns the number of Syncline's own entries.
fn all_entries(db: Db) -> Result<(Vec<SchemaEntry>, usize)> {
    let (mut entries, mut ours) = (Vec::new(), 0);
    db.query(&format!("{ENTRIES} ORDER BY rowid"), &[], |row| {
        match entry_of(row)? {
            Some(entry) => entries.push(entry),
            None => ours += usize::from(is_ours(row.text(1)?)),
        }
        Ok(())
    })?;
    Ok((entries, ours))
}

/// The steps that lead from one state of the schema to another.
///
/// `altered` means that the statement was ALTER TABLE. An object that replaces another at the same root page is then a
/// rename.
pub(crate) fn difference(
    before: &[SchemaEntry],
    after: &[SchemaEntry],
    altered: bool,
) -> Vec<SchemaStep> {
    let key = |e: &SchemaEntry| (e.object.kind, e.object.name.clone());
    let old: BTreeMap<_, _> = before.iter().map(|e| (key(e), e)).collect();
    let new: BTreeMap<_, _> = after.iter().map(|e| (key(e), e)).collect();
    let mut gone: Vec<&SchemaEntry> =
        before.iter().filter(|e| !new.contains_key(&key(e))).collect();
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

/// The objects to drop explicitly. Indexes and triggers are dropped with their table.
fn dropped(gone: Vec<&SchemaEntry>) -> Vec<Object> {
    let is_table = |name: &str| {
        gone.iter().any(|g| g.object.kind == ObjectKind::Table && g.object.name == name)
    };
    let follows = |e: &SchemaEntry| {
        matches!(e.object.kind, ObjectKind::Index | ObjectKind::Trigger)
            && is_table(&e.object.table)
    };
    let mut objects: Vec<_> = gone.iter().filter(|e| !follows(e)).collect();
    // Drop a virtual table before its shadow tables, so that it never misses them. Drop triggers before their view, so
    // that an undo restores them.
    objects.sort_by_key(|e| (!e.is_virtual(), e.object.kind != ObjectKind::Trigger));
    objects.into_iter().map(|e| e.object.clone()).collect()
}

fn is_renamed(was: &SchemaEntry, is: &SchemaEntry) -> bool {
    was.object.kind == is.object.kind && was.root == is.root
}

#[derive(Debug, Default)]
pub(crate) struct Schema {
    pub entries: Vec<SchemaEntry>,
    /// Every table that has rows of its own.
    pub shapes: HashMap<String, TableShape>,
    /// Virtual tables may buffer writes.
    pub has_virtual: bool,
    /// The schema cookie, if there are FTS3 or FTS4 tables. Their options can create a table that no hook reports.
    pub cookie: Option<i64>,
    /// An index or a generated column uses LIKE.
    pub stores_like: bool,
    /// How many entries are Syncline's own.
    pub ours: usize,
    /// A virtual table, a trigger or a view may depend on hidden rowids, and those are not replicated.
    pub needs_rowids: bool,
}

impl Schema {
    pub fn load(db: Db) -> Result<Schema> {
        Schema::default().load_again(db)
    }

    /// Takes over the shapes of the tables whose text is unchanged. Asking SQLite for all would make each statement of a
    /// migration cost the square of the number of tables.
    pub fn load_again(&self, db: Db) -> Result<Schema> {
        let (entries, ours) = all_entries(db)?;
        let has_virtual = entries.iter().any(SchemaEntry::is_virtual);
        let replicates_rowids = entries.iter().any(|entry| entry.object.name == ROWIDS_TABLE);
        let mut known: HashSet<&str> = HashSet::new();
        if replicates_rowids == self.replicates_rowids() {
            known.extend(self.entries.iter().map(|entry| entry.object.sql.as_str()));
        }
        let mut shapes = HashMap::new();
        for entry in &entries {
            if entry.object.kind == ObjectKind::Table && !entry.is_virtual() {
                let shape = match self.shapes.get(&entry.object.name) {
                    Some(kept) if known.contains(entry.object.sql.as_str()) => kept.clone(),
                    _ => shape(db, &entry.object, replicates_rowids)?,
                };
                shapes.insert(entry.object.name.clone(), shape);
            }
        }
        let needs_rowids = needs_rowids(&entries, &shapes);
        let stores_like = entries.iter().any(|entry| may_store_like(&entry.object, &shapes));
        let makes_tables = |entry: &SchemaEntry| {
            let sql = entry.object.sql.to_ascii_lowercase();
            entry.is_virtual() && (sql.contains("fts3") || sql.contains("fts4"))
        };
        let cookie = if entries.iter().any(makes_tables) { cookie(db)? } else { None };
        Ok(Schema { entries, shapes, has_virtual, cookie, stores_like, ours, needs_rowids })
    }

    /// The CREATE TABLE of one of its shapes.
    pub fn sql_of(&self, shape: &TableShape) -> &str {
        let mut objects = self.entries.iter().map(|entry| &entry.object);
        let table = objects.find(|it| it.kind == ObjectKind::Table && it.name == shape.name);
        &table.expect("a shape has an entry").sql
    }

    /// Whether the database is in format 2.
    pub fn replicates_rowids(&self) -> bool {
        self.shapes.contains_key(ROWIDS_TABLE)
    }
}

/// Whether format 2 keys this table by its rowid, and format 1 does not.
pub(crate) fn is_keyed_anew(shape: &TableShape) -> bool {
    shape.has_hidden_rowid() && !is_system_table(&shape.name)
}

fn needs_rowids(entries: &[SchemaEntry], shapes: &HashMap<String, TableShape>) -> bool {
    shapes.values().any(is_keyed_anew) && entries.iter().any(may_use_rowids)
}

/// The text of a virtual table does not show whether the application fills it with another table's rowids.
fn may_use_rowids(entry: &SchemaEntry) -> bool {
    let Object { kind, sql, .. } = &entry.object;
    let names_rowid = || {
        let is_rowid = |name: &&str| {
            ["rowid", "_rowid_", "oid"].iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        names(sql, usize::MAX).iter().any(is_rowid)
    };
    entry.is_virtual() || (matches!(kind, ObjectKind::Trigger | ObjectKind::View) && names_rowid())
}

/// A number that changes with every schema change.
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

/// Whether a column from `first` on has a default other than NULL, which existing rows then take.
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

pub(crate) fn shape(db: Db, table: &Object, replicates_rowids: bool) -> Result<TableShape> {
    let name = ValueRef::Text(&table.name);
    let sql = "SELECT name, type, \"notnull\", pk, hidden FROM pragma_table_xinfo(?1, 'main')";
    let columns = db.query_all(sql, &[name], |row| {
        Ok(Column {
            name: row.text(0)?.to_owned(),
            decltype: row.lossy_text(1).into_owned(),
            notnull: row.i64(2) != 0,
            pk: row.i64(3) as u32,
            hidden: row.i64(4) as u32,
        })
    })?;
    let TableOptions { without_rowid, strict } = db.table_options(&table.name).unwrap_or_default();
    let key = key_kind(db, &table.name, &columns, without_rowid)?;
    let autoincrement =
        matches!(key, KeyKind::Alias(_)) && count_phrase(&table.sql, &["AUTOINCREMENT"]) > 0;
    let mut shape =
        TableShape { name: table.name.clone(), columns, without_rowid, strict, key, autoincrement };
    if replicates_rowids && is_keyed_anew(&shape) {
        shape.key = KeyKind::Rowid;
    }
    if shape.keyed_by_rowid() && shape.rowid_name().is_none() {
        return Err(Error::invalid(
            codes::ROWID_SHADOWED,
            format!("table {:?} has no usable key, and its columns hide the rowid", table.name),
        )
        .hint("give it a PRIMARY KEY whose columns are NOT NULL, or rename the column rowid, _rowid_ or oid"));
    }
    Ok(shape)
}

pub fn is_virtual_sql(object: &Object) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keyword_declares_autoincrement() {
        for (rest, expected) in [
            ("autoincrement", true),
            ("/* no AUTOINCREMENT */", false),
            (", a DEFAULT 'AUTOINCREMENT'", false),
            (", \"autoincrement\", is_autoincrement", false),
        ] {
            let connection = rusqlite::Connection::open_in_memory().unwrap();
            let db = Db::of(&connection);
            db.execute_batch(&format!("CREATE TABLE t (id INTEGER PRIMARY KEY {rest})")).unwrap();
            assert_eq!(Schema::load(db).unwrap().shapes["t"].autoincrement, expected, "{rest}");
        }
    }
}
