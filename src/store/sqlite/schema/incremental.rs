//! Follows a step that creates or drops one object, without reading the whole schema again.
//!
//! One of many writers undoes and repeats its steps until they are confirmed, so their cost must not grow with the
//! schema.
//!
//! Left out, and read in full: alterations, Syncline's own tables, and schemas with virtual tables.

use super::apply_schema::is_dropped_with;
use super::{
    ENTRIES, Schema, SchemaEntry, entry_of, has_rows, is_virtual_sql, may_store_like, needs_rowids,
    shape,
};
use crate::change::layout::is_system_table;
use crate::change::{Object, SchemaStep};
use crate::error::Result;
use crate::store::sqlite::raw::Db;

impl Schema {
    /// `step` must just have been applied. Returns its object, or None if this schema is unchanged and must be loaded.
    pub fn follow<'a>(&mut self, db: Db, step: &'a SchemaStep) -> Result<Option<&'a Object>> {
        let (SchemaStep::Create(object) | SchemaStep::Drop(object)) = step else { return Ok(None) };
        if self.has_virtual || is_virtual_sql(object) || is_system_table(&object.name) {
            return Ok(None);
        }
        let is_known = self.entries.iter().rev().any(|entry| entry.object == *object);
        let has_followed = match step {
            SchemaStep::Create(_) => !is_known && self.add(db, object)?,
            _ => is_known && self.remove(db, object)?,
        };
        self.needs_rowids = needs_rowids(&self.entries, &self.shapes);
        Ok(has_followed.then_some(object))
    }

    /// False if the step has created something else.
    fn add(&mut self, db: Db, object: &Object) -> Result<bool> {
        // A table's automatic indexes and `sqlite_sequence` come after the table.
        let sql = format!("{ENTRIES} WHERE name NOT GLOB 'sqlite_*' ORDER BY rowid DESC LIMIT 1");
        let newest = db.query_row(&sql, &[], entry_of)?.flatten();
        let Some(entry) = newest.filter(|entry| entry.object == *object) else { return Ok(false) };
        if has_rows(object) {
            self.shapes.insert(object.name.clone(), shape(db, object, self.replicates_rowids())?);
        }
        self.stores_like |= may_store_like(object, &self.shapes);
        self.entries.push(entry);
        Ok(true)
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
    use crate::store::sqlite::schema::difference;

    #[test]
    fn a_followed_schema_equals_a_loaded_one() {
        let connection = rusqlite::Connection::open_in_memory().unwrap();
        let db = Db::of(&connection);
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
}
