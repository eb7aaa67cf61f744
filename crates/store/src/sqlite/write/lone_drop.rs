//! DROP TABLE outside a transaction, where foreign keys are on only by Syncline's default.
//!
//! A tool that sends it expects SQLite's default, which is off, and is about to put another table in its place. So the
//! children of the table stay. Two cases instead run with foreign keys on, and are refused if a child would change:
//!
//! - Many writers, whose merges cannot allow orphans.
//! - A rebuild that has renamed the old table. The children's keys have followed it, and would name no table again.
//!
//! Left out: a rename before this process started. The finding of orphans reports the outcome.

use rusqlite::ffi::SQLITE_DBCONFIG_ENABLE_FKEY;
use syncline_base::change::{ObjectKind, SchemaStep};
use syncline_base::error::Result;

use super::dropped_parents::drop_refused;
use super::orphans::OrphanQuery;
use crate::sqlite::schema::Schema;
use crate::sqlite::schema::constraints::foreign_keys_at;
use crate::sqlite::{ReadConnection, SqliteStore};

const MAX_RENAMES: usize = 1000;

impl SqliteStore {
    /// The tables that applied commits have dropped since the last call, if other tables refer to them.
    pub fn take_dropped_parents(&mut self) -> Result<Vec<String>> {
        let mut parents = Vec::new();
        for table in std::mem::take(&mut self.applied_drops) {
            let keys = foreign_keys_at(self.db, &self.schema, &table)?;
            if keys.iter().any(|key| key.parent_name.eq_ignore_ascii_case(&table)) {
                parents.push(table);
            }
        }
        Ok(parents)
    }

    /// Whether other tables refer to `table`, and can stay as they are when it is dropped.
    pub fn may_leave_children(&self, table: &str) -> Result<bool> {
        if !self.db.enforces_keys()
            || self.writer_share.is_some()
            || self.has_replacement(table, &self.renamed_parents)
        {
            return Ok(false);
        }
        let keys = foreign_keys_at(self.db, &self.schema, table)?;
        Ok(keys.iter().any(|key| !key.child.name.eq_ignore_ascii_case(table)))
    }

    /// Unlike the PRAGMA, this works inside a transaction.
    pub fn enforce_keys(&self, on: bool) -> Result<()> {
        self.db.configure(SQLITE_DBCONFIG_ENABLE_FKEY, on)
    }

    /// Fails if the unit's only statement, the DROP of `table`, has changed another table. The unit must then be undone.
    pub fn check_drop_has_not_cascaded(&mut self, table: &str) -> Result<()> {
        match self.changed_tables().iter().find(|name| self.schema.shapes.contains_key(*name)) {
            Some(child) => Err(drop_refused(table, child)),
            None => Ok(()),
        }
    }

    /// Remembers a rename that has changed other tables. A copy does so too, since it may lead before the DROP comes.
    pub(crate) fn note_renamed_parent(&mut self, step: &SchemaStep) {
        match step {
            SchemaStep::Alter { objects, .. } => {
                let tables = || objects.iter().filter(|(was, _)| was.kind == ObjectKind::Table);
                if let Some((was, is)) = tables().find(|(was, is)| was.name != is.name)
                    && tables().count() > 1
                {
                    if self.renamed_parents.len() == MAX_RENAMES {
                        self.renamed_parents.remove(0);
                    }
                    self.renamed_parents.push((was.name.clone(), is.name.clone()));
                }
            }
            // A new table does not inherit the past of its name.
            SchemaStep::Create(object) if object.kind == ObjectKind::Table => {
                self.renamed_parents.retain(|(_, new)| !new.eq_ignore_ascii_case(&object.name));
            }
            SchemaStep::Create(_) | SchemaStep::Drop(_) => {}
        }
    }
}

impl ReadConnection {
    /// For each of `parents`, a table with rows that refer to a missing row of it. A snapshot must be open.
    pub fn orphaned_children(&self, parents: &[String]) -> Result<Vec<Option<String>>> {
        let schema = Schema::load(self.db)?;
        let child_of = |parent: &String| {
            for key in foreign_keys_at(self.db, &schema, parent)? {
                if key.parent_name.eq_ignore_ascii_case(parent)
                    && self
                        .db
                        .query_i64(&OrphanQuery::new(self.db, &key, None)?.select(), &[])?
                        .is_some()
                {
                    return Ok(Some(key.child.name.clone()));
                }
            }
            Ok(None)
        };
        parents.iter().map(child_of).collect()
    }
}
