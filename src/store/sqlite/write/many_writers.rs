//! What merging needs to know about a store's schema, and the AUTOINCREMENT counters of tables that it recreates.

use super::writer_share::schema_refusals;
use crate::change::layout::is_system_table;
use crate::change::{Object, ObjectKind, SchemaStep};
use crate::error::Result;
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::schema::sequences;

impl SqliteStore {
    /// Fails if many writers could not have created the tables that are there.
    pub(crate) fn check_for_many_writers(&self) -> Result<()> {
        let first = schema_refusals(self.db, &self.schema)?.into_iter().next();
        first.map_or(Ok(()), |refusal| Err(refusal.error))
    }

    /// The table and the name of each column that a merge rule can apply to.
    pub(crate) fn mergeable_columns(&self) -> impl Iterator<Item = (&str, &str)> {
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
