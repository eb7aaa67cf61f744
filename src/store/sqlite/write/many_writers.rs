//! How keys are generated where other writers write too.
//!
//! Generated keys come in blocks of 4,096, and a block's number modulo 64 names its writer. SQLite goes on from the
//! larger of `sqlite_sequence` and the table's largest key, so the sequence is moved to an own block above both.

use super::group::Point;
use super::writer_share::{check_schema, refused};
use crate::change::{BodyReader, Change, Decoder, Op, ValueRef};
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
        check_schema(self.db, &self.schema)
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
