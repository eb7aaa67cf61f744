//! Tells the orphans that a client has written from those that DROP TABLE has left.

use std::collections::HashSet;

use syncline_base::change::{BodyReader, Change, Decoder, Digest, RowHasher, SchemaStep};
use syncline_base::error::Result;

use super::orphans::{DroppedParent, OrphanQuery};
use crate::sqlite::capture::Capture;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::constraints::{ForeignKey, places};

/// Whether the transaction may have inserted or updated one of the orphans of `key`. True when in doubt.
pub(super) fn may_have_written_orphan(
    db: Db,
    capture: &mut Capture,
    key: &ForeignKey<'_>,
    parent: &DroppedParent,
) -> Result<bool> {
    if parent.follows_violation {
        return Ok(true);
    }
    let Some(written) = written_keys(capture, key, parent)? else { return Ok(true) };
    if written.is_empty() {
        return Ok(false);
    }
    let mut hasher = RowHasher::default();
    let mut found = false;
    db.query(&OrphanQuery::new(db, key, Some(parent))?.select_keys(), &[], |row| {
        hasher.start(None);
        for column in 0..key.from.len() {
            hasher.push(row.value(column)?);
        }
        found |= written.contains(&hasher.finish());
        Ok(())
    })?;
    Ok(found)
}

/// Hashes the foreign key of each child row that was written since the drop. Returns `None` if the values are unknown,
/// because the key has a generated column or the table was altered after the write. Also returns `None` after an update
/// of the new parent table, which may have changed a key.
fn written_keys(
    capture: &mut Capture,
    key: &ForeignKey<'_>,
    parent: &DroppedParent,
) -> Result<Option<HashSet<Digest>>> {
    let body = capture.since(&parent.mark)?;
    let mut decoder = Decoder(&body);
    let mut reader = BodyReader::resume(parent.mark.declared_tables());
    let places = places(key.child, &key.from);
    let rowid_columns = usize::from(key.child.keyed_by_rowid());
    let mut hasher = RowHasher::default();
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut written_tables = HashSet::new();
    let mut keys = HashSet::new();
    while let Some(change) = reader.next(&mut decoder)? {
        match change {
            Change::Row(row) if row.after.is_some() => {
                let table = &reader.table(row.table).name;
                if row.before.is_some() && table.eq_ignore_ascii_case(&key.parent_name) {
                    return Ok(None);
                }
                written_tables.insert(table.clone());
                if *table != key.child.name {
                    continue;
                }
                let Some(places) = &places else { return Ok(None) };
                row.values(&mut before, &mut after)?;
                hasher.start(None);
                for place in places {
                    let Some(value) = after.get(place - rowid_columns) else { return Ok(None) };
                    hasher.push(*value);
                }
                keys.insert(hasher.finish());
            }
            Change::Schema(SchemaStep::Alter { objects, .. }) => {
                for (old, new) in objects {
                    if written_tables.contains(&old.name) {
                        if new.name == key.child.name {
                            return Ok(None);
                        }
                        written_tables.insert(new.name);
                    }
                }
            }
            _ => {}
        }
    }
    Ok(Some(keys))
}
