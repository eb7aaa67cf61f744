//! Follows a step that creates or drops one object, without reading the whole schema again.
//!
//! A migration has a step for each table and index, and one of many writers undoes and repeats its steps until they are
//! confirmed. So the cost of a step must not grow with the schema.
//!
//! Left out, and read in full: alterations, the first object, Syncline's own tables, and schemas with virtual tables.

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Object, SchemaStep, ValueRef};
use syncline_base::error::Result;

use super::apply_schema::is_dropped_with;
use super::{
    ENTRIES, Schema, SchemaEntry, entry_of, has_rows, is_keyed_anew, is_virtual_sql,
    may_store_like, may_use_rowids, needs_rowids, shape,
};
use crate::sqlite::raw::Db;

impl Schema {
    /// `step` must just have been applied. Returns its object, or None if this schema is unchanged and must be loaded.
    pub fn follow<'a>(&mut self, db: Db, step: &'a SchemaStep) -> Result<Option<&'a Object>> {
        let (SchemaStep::Create(object) | SchemaStep::Drop(object)) = step else { return Ok(None) };
        if self.has_virtual || is_virtual_sql(object) || is_system_table(&object.name) {
            return Ok(None);
        }
        let has_followed = match step {
            SchemaStep::Create(_) => match self.newest_unknown(db)? {
                Some(entry) if entry.object == *object => self.add(db, entry).map(|()| true)?,
                _ => false,
            },
            _ => {
                self.entries.iter().rev().any(|entry| entry.object == *object)
                    && self.remove(db, object)?
            }
        };
        Ok(has_followed.then_some(object))
    }

    /// A client's CREATE must just have run. Returns its object, or None if this schema is unchanged and must be loaded.
    pub fn follow_create(&mut self, db: Db) -> Result<Option<Object>> {
        let Some(entry) = self.newest_unknown(db)? else { return Ok(None) };
        let object = entry.object.clone();
        // The shadow tables of a virtual table come after it.
        let is_single =
            !self.has_virtual && !is_virtual_sql(&object) && !is_system_table(&object.name);
        if is_single {
            self.add(db, entry)?;
        }
        Ok(is_single.then_some(object))
    }

    /// A client's DROP TABLE of `name` must just have run. Returns its object, or None if this schema is unchanged and
    /// must be loaded.
    pub fn follow_drop(&mut self, db: Db, name: &str) -> Result<Option<Object>> {
        let mut tables = self.entries.iter().map(|entry| &entry.object).filter(|it| has_rows(it));
        let Some(table) = tables.find(|it| it.name.eq_ignore_ascii_case(name)).cloned() else {
            return Ok(None);
        };
        // The statement may have meant a TEMP table of that name.
        let sql = "SELECT 1 FROM main.sqlite_schema WHERE name = ?1 AND type = 'table'";
        if db.query_i64(sql, &[ValueRef::Text(&table.name)])?.is_some() {
            return Ok(None);
        }
        Ok(self.follow(db, &SchemaStep::Drop(table))?.cloned())
    }

    /// The last entry of the catalogue, if this schema lacks that entry and ends with the one before it.
    fn newest_unknown(&self, db: Db) -> Result<Option<SchemaEntry>> {
        // A table's automatic indexes and `sqlite_sequence` come after the table.
        let sql = format!("{ENTRIES} WHERE name NOT GLOB 'sqlite_*' ORDER BY rowid DESC LIMIT 2");
        let mut last = db.query_all(&sql, &[], entry_of)?.into_iter();
        let (newest, before) = (last.next().flatten(), last.next().flatten());
        Ok(newest.filter(|_| before.is_some() && before.as_ref() == self.entries.last()))
    }

    fn add(&mut self, db: Db, entry: SchemaEntry) -> Result<()> {
        let object = &entry.object;
        let mut may_need_rowids = may_use_rowids(&entry);
        if has_rows(object) {
            let shape = shape(db, object, self.replicates_rowids())?;
            // Only the first such table makes a difference.
            may_need_rowids = is_keyed_anew(&shape) && !self.shapes.values().any(is_keyed_anew);
            self.shapes.insert(object.name.clone(), shape);
        }
        self.stores_like |= may_store_like(object, &self.shapes);
        self.entries.push(entry);
        if may_need_rowids {
            self.needs_rowids = needs_rowids(&self.entries, &self.shapes);
        }
        Ok(())
    }

    /// False if the step may have moved the root pages of other objects.
    fn remove(&mut self, db: Db, object: &Object) -> Result<bool> {
        if db.query_i64("PRAGMA main.auto_vacuum", &[])? != Some(0) {
            return Ok(false);
        }
        self.entries.retain(|it| it.object != *object && !is_dropped_with(object, &it.object));
        if has_rows(object) {
            self.shapes.remove(&object.name);
        }
        self.stores_like = self.stores_like
            && self.entries.iter().any(|it| may_store_like(&it.object, &self.shapes));
        self.needs_rowids = self.needs_rowids && needs_rowids(&self.entries, &self.shapes);
        Ok(true)
    }

    /// At least the objects that only one of the two schemas has.
    pub fn changed_since(&self, before: &Schema) -> Vec<Object> {
        let is_same = |(old, new): &(&SchemaEntry, &SchemaEntry)| old.object == new.object;
        let head = before.entries.iter().zip(&self.entries).take_while(is_same).count();
        let (old, new) = (&before.entries[head..], &self.entries[head..]);
        let tail = old.iter().rev().zip(new.iter().rev()).take_while(is_same).count();
        let between = old[..old.len() - tail].iter().chain(&new[..new.len() - tail]);
        between.map(|entry| entry.object.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::schema::difference;

    #[test]
    fn a_followed_schema_equals_a_loaded_one() {
        let connection = rusqlite::Connection::open_in_memory().unwrap();
        let db = Db::of(&connection);
        db.execute_batch("CREATE TABLE first (id INTEGER PRIMARY KEY)").unwrap();
        let mut followed = Schema::load(db).unwrap();
        for sql in [
            "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, a UNIQUE)",
            "CREATE TABLE u (name TEXT NOT NULL PRIMARY KEY)",
            "CREATE INDEX i ON T (a) WHERE a LIKE 'x%'",
            "CREATE TRIGGER u AFTER INSERT ON T BEGIN SELECT rowid FROM u; END",
            "DROP TRIGGER u",
            "CREATE VIEW v AS SELECT rowid FROM u",
            "DROP TABLE t",
            "DROP VIEW v",
        ] {
            db.execute_batch(sql).unwrap();
            let loaded = Schema::load(db).unwrap();
            let step = &difference(&followed.entries, &loaded.entries, false)[0];
            assert!(followed.follow(db, step).unwrap().is_some(), "{sql}");
            assert!(followed.follow(db, step).unwrap().is_none(), "it did nothing: {sql}");
            let [followed, loaded] = [&followed, &loaded]
                .map(|it| (&it.entries, &it.shapes, it.stores_like, it.needs_rowids));
            assert_eq!(followed, loaded, "{sql}");
        }
    }

    #[test]
    fn a_drop_of_a_temporary_table_leaves_its_namesake() {
        let connection = rusqlite::Connection::open_in_memory().unwrap();
        let db = Db::of(&connection);
        db.execute_batch("CREATE TABLE t (a); CREATE INDEX i ON t (a); CREATE TEMP TABLE t (b)")
            .unwrap();
        let mut schema = Schema::load(db).unwrap();
        for left in [2, 0] {
            db.execute_batch("DROP TABLE T").unwrap();
            assert_eq!(schema.follow_drop(db, "T").unwrap().is_some(), left == 0);
            assert_eq!(schema.entries.len(), left);
        }
    }
}
