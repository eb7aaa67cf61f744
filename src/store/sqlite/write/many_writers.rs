//! What changes for a client's SQL where other writers write too: which schemas are refused, and how keys are generated.
//!
//! Generated keys come in blocks of 4,096, and a block's number modulo 64 names its writer. SQLite goes on from the
//! larger of `sqlite_sequence` and the table's largest key, so the sequence is moved to an own block above both.

use std::collections::BTreeSet;

use super::group::Point;
use crate::change::layout::is_system_table;
use crate::change::{
    BodyReader, Change, Decoder, KeyKind, Object, ObjectKind, Op, SchemaStep, ValueRef, quoted,
};
use crate::error::{Error, Result};
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::client::text::{has_word, names};
use crate::store::sqlite::raw::Db;
use crate::store::sqlite::schema::constraints::{ForeignKey, foreign_keys, places};
use crate::store::sqlite::schema::keys::key_indexes;
use crate::store::sqlite::schema::{Schema, has_rows, is_virtual_sql, sequences};

const BLOCK: i64 = 4096;
const ROUND: i64 = 64 * BLOCK;

#[derive(Clone, Default)]
pub(crate) struct WriterShare {
    /// Which block of each round is this writer's; none if all are taken.
    pub slot: Option<u32>,
    /// The writer that changes the schema, if that is another one.
    pub schema_writer: Option<String>,
}

/// Where the sequence has to stand so that at least half a block of own keys follows. The first round is left to keys
/// that clients choose.
fn own_sequence(sequence: i64, slot: u32) -> Option<i64> {
    let next = sequence.checked_add(1)?.max(ROUND);
    let into_block = (next - i64::from(slot) * BLOCK) % ROUND;
    (next - 1).checked_add(if into_block <= BLOCK / 2 { 0 } else { ROUND - into_block })
}

fn refused(what: String, way_around: &str) -> Error {
    Error::invalid("WRITERS_REFUSED", format!("many writers cannot merge {what}")).hint(way_around)
}

impl WriterShare {
    pub(super) fn check_steps(
        &self,
        db: Db,
        steps: &[SchemaStep],
        before: &Schema,
        after: &Schema,
    ) -> Result<()> {
        if let Some(writer) = self.schema_writer.as_ref().filter(|_| !steps.is_empty()) {
            return Err(Error::invalid(
                "NOT_SCHEMA_WRITER",
                format!("only the writer {writer} changes the schema"),
            )
            .hint("run migrations there, or change merge.schema_writer"));
        }
        for step in steps {
            match step {
                SchemaStep::Create(index) if names(&index.sql, 2) == ["CREATE", "UNIQUE"] => {
                    if db
                        .query_i64(
                            &format!("SELECT 1 FROM main.{} LIMIT 1", quoted(&index.table)),
                            &[],
                        )?
                        .is_some()
                    {
                        return Err(refused(
                            format!("a UNIQUE index on {}, which has rows", index.table),
                            "declare it with the table, or while the table is empty",
                        ));
                    }
                }
                SchemaStep::Alter { objects, .. } => {
                    if let Some((was, _)) =
                        objects.iter().find(|(was, _)| is_renamed(was, before, after))
                    {
                        return Err(refused(
                            format!("a rename of or in {}", was.name),
                            "add the new table or column, copy the values, and drop the old one",
                        ));
                    }
                }
                SchemaStep::Create(_) | SchemaStep::Drop(_) => {}
            }
        }
        check_schema(db, after)
    }
}

fn is_renamed(table: &Object, before: &Schema, after: &Schema) -> bool {
    let names = |schema: &Schema| {
        Some(
            schema
                .shapes
                .get(&table.name)?
                .columns
                .iter()
                .map(|it| it.name.clone())
                .collect::<Vec<_>>(),
        )
    };
    has_rows(table)
        && names(before)
            .zip(names(after))
            .is_none_or(|(old, new)| old.len() == new.len() && old != new)
}

fn check_schema(db: Db, schema: &Schema) -> Result<()> {
    let tables = || {
        schema
            .entries
            .iter()
            .map(|it| &it.object)
            .filter(|it| it.kind == ObjectKind::Table && !is_system_table(&it.name))
    };
    if let Some(table) = tables().find(|table| is_virtual_sql(table)) {
        return Err(refused(
            format!("the full-text or R-Tree table {}", table.name),
            "keep it in another database, and fill that from the change feed",
        ));
    }
    for Object { name, sql, .. } in tables() {
        match schema.shapes[name].key {
            KeyKind::Rowid => {
                return Err(refused(
                    format!("{name}, which has no usable key"),
                    "give it a PRIMARY KEY whose columns are NOT NULL",
                ));
            }
            KeyKind::Alias(_) if !has_word(sql, "AUTOINCREMENT") => {
                let way_around = "write INTEGER PRIMARY KEY AUTOINCREMENT, or WITHOUT ROWID if the application chooses all keys";
                return Err(refused(
                    format!("{name}, for which all would generate the same keys"),
                    way_around,
                ));
            }
            _ => {}
        }
    }
    check_foreign_keys(foreign_keys(db, schema)?)
}

fn check_foreign_keys(mut keys: Vec<ForeignKey<'_>>) -> Result<()> {
    let is_stored = |key: &ForeignKey<'_>| {
        places(key.child, &key.from).is_some()
            && key.parent.is_none_or(|it| places(it, &key.to).is_some())
    };
    if let Some(key) = keys.iter().find(|key| !is_stored(key)) {
        return Err(refused(
            format!("a foreign key of {} with a generated or missing column", key.child.name),
            "use ordinary columns",
        ));
    }
    // A key is in no circle if its parent refers to no other table.
    for _ in 0..=keys.len() {
        let children: BTreeSet<_> = keys.iter().map(|key| &key.child.name).collect();
        keys.retain(|key| {
            key.parent.is_some_and(|parent| {
                parent.name != key.child.name && children.contains(&parent.name)
            })
        });
    }
    keys.first().map_or(Ok(()), |key| {
        Err(refused(
            format!("the circle of foreign keys at {}", key.child.name),
            "leave out one REFERENCES clause of the circle",
        ))
    })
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
