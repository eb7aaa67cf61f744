//! Decides whether a row can get its old values by an update.
//!
//! Rows may have exchanged unique values, which no order of updates achieves. An update is safe in any order if no
//! present row has the wanted values: every other row has either its present values or its wanted ones.

use syncline_base::change::{TableShape, ValueRef, quoted};
use syncline_base::error::Result;

use crate::sqlite::raw::{Db, RawStatement};

/// The unique indexes of a table in the present copy.
pub(super) struct UniqueIndexes(Vec<UniqueIndex>);

struct UniqueIndex {
    /// The places in a row on which it may depend.
    places: Vec<usize>,
    /// Finds a row that has given values in those places. Without it, all values count as taken.
    lookup: Option<RawStatement>,
}

impl UniqueIndexes {
    pub fn of(db: Db, shape: &TableShape) -> Result<UniqueIndexes> {
        let sql = "SELECT name, partial FROM pragma_index_list(?1, 'main') WHERE \"unique\"";
        let indexes = db.query_all(sql, &[ValueRef::Text(&shape.name)], |row| {
            UniqueIndex::of(db, shape, row.text(0)?, row.i64(1) != 0)
        })?;
        Ok(UniqueIndexes(indexes))
    }

    pub fn allow_update(&mut self, old: &[ValueRef<'_>], new: &[ValueRef<'_>]) -> Result<bool> {
        for UniqueIndex { places, lookup } in &mut self.0 {
            if places.iter().all(|place| old[*place] == new[*place]) {
                continue;
            }
            let Some(lookup) = lookup else { return Ok(false) };
            let wanted: Vec<_> = places.iter().map(|place| new[*place]).collect();
            lookup.bind_all(&wanted)?;
            let is_taken = lookup.step()?;
            lookup.reset();
            if is_taken {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl UniqueIndex {
    fn of(db: Db, shape: &TableShape, name: &str, is_partial: bool) -> Result<UniqueIndex> {
        let first = usize::from(shape.keyed_by_rowid());
        let sql = "SELECT cid, coll FROM pragma_index_xinfo(?1, 'main') WHERE key";
        let terms = db.query_all(sql, &[ValueRef::Text(name)], |row| {
            let collation = quoted(row.text(1)?);
            let mut stored = shape.stored_columns().zip(first..);
            let found = stored.find(|((column, _), _)| *column as i64 == row.i64(0));
            Ok(found.map(|((_, column), place)| {
                (place, format!("{} = ? COLLATE {collation}", quoted(&column.name)))
            }))
        })?;
        let plain: Option<(Vec<usize>, Vec<String>)> = terms.into_iter().collect();
        let Some((places, conditions)) = plain.filter(|_| !is_partial) else {
            let places = (0..first + shape.stored_columns().count()).collect();
            return Ok(UniqueIndex { places, lookup: None });
        };
        // A rowid can be used again, so other unique values may mean that it is another row.
        if shape.keyed_by_rowid() {
            return Ok(UniqueIndex { places, lookup: None });
        }
        let table = quoted(&shape.name);
        let sql = format!("SELECT 1 FROM main.{table} WHERE {}", conditions.join(" AND "));
        Ok(UniqueIndex { places, lookup: Some(db.prepare(&sql)?) })
    }
}
