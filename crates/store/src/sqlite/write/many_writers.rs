//! What merging needs to know about a store's schema, and the AUTOINCREMENT counters of tables that it recreates.

use std::collections::BTreeMap;

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Digest, Object, ObjectKind, SchemaStep, TableShape};
use syncline_base::error::Result;

use super::writer_share::{SchemaRefusal, key_refusals, keyless, schema_refusals};
use crate::sqlite::SqliteStore;
use crate::sqlite::schema::sequences;

impl SqliteStore {
    /// Fails if many writers could not have created the tables that are there.
    pub fn check_for_many_writers(&self) -> Result<()> {
        let mut refusals = schema_refusals(self.db, &self.schema)?;
        // An empty table may still get its UNIQUE index.
        let has_rows = |it: &SchemaRefusal| it.tables.iter().any(|table| self.row_count(table) > 0);
        refusals.extend(key_refusals(self.db, &self.schema)?.into_iter().filter(has_rows));
        refusals.into_iter().next().map_or(Ok(()), |refusal| Err(refusal.error))
    }

    /// The objects that can take part in an alteration of `table`.
    pub(crate) fn objects_for_trial(&self, table: &str) -> Vec<&Object> {
        self.schema.objects_for_trial(table)
    }

    /// The tables that the open unit has written since its last schema step.
    pub fn written_tables(&self) -> impl Iterator<Item = &TableShape> {
        self.capture.declared_tables().iter().map(|table| &table.shape)
    }

    /// Fails if the open unit has written a table without a key. It must have no schema step.
    pub fn check_written_keys(&mut self) -> Result<()> {
        let by_rowid = self.written_tables().filter(|shape| shape.keyed_by_rowid());
        for table in by_rowid.map(|shape| shape.name.clone()).collect::<Vec<_>>() {
            if self.keyed(&table)?.is_keyless {
                return Err(keyless(&table));
            }
        }
        Ok(())
    }

    /// The digests of the tables that have rows and replicate their rowids, by name.
    pub fn rowid_tables(&mut self) -> BTreeMap<String, Digest> {
        self.capture.flush_digests(&mut self.ledger);
        let by_rowid = self.schema.shapes.values().filter(|shape| shape.keyed_by_rowid());
        let filled = |shape: &TableShape| {
            let table = self.table_digest(&shape.name).filter(|it| it.rows > 0)?;
            Some((shape.name.clone(), table.digest))
        };
        by_rowid.filter_map(filled).collect()
    }

    /// Fails if a table without a key has other rows than one of the [`rowid_tables`](Self::rowid_tables) had `before`.
    /// So a transaction may fill a table, and give it its UNIQUE index afterwards.
    pub fn check_keys_since(&mut self, before: &BTreeMap<String, Digest>) -> Result<()> {
        for (table, digest) in self.rowid_tables() {
            if before.values().all(|known| *known != digest) && self.keyed(&table)?.is_keyless {
                return Err(keyless(&table));
            }
        }
        Ok(())
    }

    /// The table and the name of each column that a merge rule can apply to.
    pub fn mergeable_columns(&self) -> impl Iterator<Item = (&str, &str)> {
        let tables = self.schema.shapes.values().filter(|shape| !is_system_table(&shape.name));
        tables.flat_map(|shape| {
            let columns = shape.stored_columns().filter(|(_, column)| column.pk == 0);
            columns.map(|(_, column)| (shape.name.as_str(), column.name.as_str()))
        })
    }

    /// Merging alters a table by dropping it and creating it again, and SQLite forgets its counter in between. So a
    /// table that comes back within the unit goes on counting where it was.
    pub(super) fn keeping_counter(
        &mut self,
        step: &SchemaStep,
        apply: impl FnOnce(&mut SqliteStore) -> Result<()>,
    ) -> Result<()> {
        let counts = |store: &SqliteStore, table: &Object| {
            table.kind == ObjectKind::Table
                && store.schema.shapes.get(&table.name).is_some_and(|shape| shape.autoincrement)
        };
        if let SchemaStep::Drop(table) = step
            && counts(self, table)
            && let Some(counter) = self.read_sequences()?.get(&table.name)
        {
            self.unit().dropped_counters.insert(table.name.clone(), counter);
        }
        apply(self)?;
        if let SchemaStep::Create(table) = step
            && counts(self, table)
            && let Some(counter) = self.unit().dropped_counters.remove(&table.name)
        {
            sequences::set(self.db, &table.name, Some(counter))?;
            // Followers forget it too, so the log needs it even if it ends unchanged.
            self.unit().watch.sequence = true;
        }
        Ok(())
    }
}
