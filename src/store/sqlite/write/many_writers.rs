//! How keys are generated where other writers write too.
//!
//! Generated keys come in blocks of 4,096, and a block's number modulo 64 names its writer. SQLite goes on from the
//! larger of `sqlite_sequence` and the table's largest key, so the sequence is moved to an own block above both.

use super::group::Point;
use super::writer_share::{refused, schema_refusals};
use crate::change::layout::is_system_table;
use crate::change::{BodyReader, Change, Decoder, Object, ObjectKind, Op, SchemaStep, ValueRef};
use crate::error::{Error, Result};
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::schema::keys::key_indexes;
use crate::store::sqlite::schema::sequences;

const BLOCK: i64 = 4096;
const ROUND: i64 = 64 * BLOCK;

/// Where the sequence has to stand so that at least half a block of own keys follows. The first round is left to keys
/// that clients choose.
fn own_sequence(sequence: i64, slot: u32) -> Option<i64> {
    let next = sequence.checked_add(1)?.max(ROUND);
    let into_block = (next - i64::from(slot) * BLOCK) % ROUND;
    (next - 1).checked_add(if into_block <= BLOCK / 2 { 0 } else { ROUND - into_block })
}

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

    /// Before a statement that may generate keys. Returns the sequence of each AUTOINCREMENT table.
    pub(super) fn reserve_keys(&mut self, slot: Option<u32>) -> Result<Vec<i64>> {
        let watch = self.unit().watch;
        let moved = (watch.counts || watch.sequence || self.sequences.is_none())
            .then(|| self.read_sequences())
            .transpose()?;
        let (current, mut reserved) =
            (moved.as_ref().or(self.sequences.as_ref()).expect("one was read"), Vec::new());
        for shape in self.schema.shapes.values().filter(|shape| shape.autoincrement) {
            let sequence = current.get(&shape.name).unwrap_or(0);
            let slot = slot.ok_or_else(|| {
                refused(
                    "generated keys of more than 64 writers".into(),
                    "`syncline cluster remove` a writer that is gone",
                )
            })?;
            let own = own_sequence(sequence, slot).unwrap_or(i64::MAX);
            if own != sequence {
                let last_insert = self.db.last_insert_rowid();
                sequences::set(self.db, &shape.name, Some(own))?;
                self.db.set_last_insert_rowid(last_insert);
            }
            reserved.push(own);
        }
        Ok(reserved)
    }

    /// Fails if the statement that began at `point` has generated keys beyond its block. SQLite does not say which keys
    /// it generated: those are taken for it that begin right after the sequence, and run to the end of the block.
    pub(super) fn check_generated_keys(&mut self, point: &Point, reserved: &[i64]) -> Result<()> {
        if reserved.is_empty() || self.unit_bytes() < BLOCK as usize {
            return Ok(());
        }
        let (body, mut reader) =
            (self.captured_since(point)?, BodyReader::resume(point.declared_tables()));
        let counted = self.schema.shapes.values().filter(|shape| shape.autoincrement).zip(reserved);
        let mut found: Vec<_> =
            counted.map(|(shape, at)| (shape, key_indexes(shape)[0], *at, [false; 3])).collect();
        let (mut decoder, mut before, mut after) = (Decoder(&body), Vec::new(), Vec::new());
        while let Some(change) = reader.next(&mut decoder)? {
            if let Change::Row(row) = change
                && row.op == Op::Insert
                && let Some((_, key, at, seen)) =
                    found.iter_mut().find(|(shape, ..)| shape.name == reader.table(row.table).name)
            {
                row.values(&mut before, &mut after)?;
                let (first, ValueRef::Integer(id)) = (at.saturating_add(1), after[*key]) else {
                    continue;
                };
                *seen = [
                    seen[0] || id == *at,
                    seen[1] || id == first,
                    seen[2] || id / BLOCK == first / BLOCK + 1,
                ];
            }
        }
        found.iter().find(|(.., seen)| *seen == [false, true, true]).map_or(Ok(()), |(shape, ..)| {
            Err(Error::invalid("KEY_BLOCK_EXCEEDED", format!("the statement generates more keys for {} than this writer's block has left", shape.name))
                .hint("send fewer rows at once: 2,048 always fit"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_block_of_own_keys_follows_any_sequence() {
        for (sequence, slot) in (-5..3 * ROUND).step_by(89).zip((0..64).cycle()) {
            let own = own_sequence(sequence, slot).unwrap();
            assert!(own >= sequence && own <= sequence.max(ROUND) + ROUND);
            assert_eq!([1, BLOCK / 2].map(|n| (own + n) / BLOCK % 64), [i64::from(slot); 2]);
            assert_eq!(own_sequence(own, slot), Some(own));
        }
        assert_eq!(own_sequence(i64::MAX - 9, 3), None);
    }
}
