//! Reads single rows by their keys.

use syncline_base::change::{TableShape, ValueRef, quoted};
use syncline_base::error::Result;

use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::recount;
use crate::sqlite::schema::keys::{all_of, key_indexes, key_names};

pub(crate) fn values(row: &RawStatement) -> Result<Vec<ValueRef<'_>>> {
    (0..row.columns()).map(|i| row.value(i)).collect()
}

/// Finds rows of a table by their keys.
pub(crate) struct KeyLookup {
    stmt: RawStatement,
    /// Where the key's columns stand in a row.
    keys: Vec<usize>,
}

impl KeyLookup {
    pub fn new(db: Db, shape: &TableShape) -> Result<KeyLookup> {
        // The key's collations decide which rows are the same. They can differ from the columns'.
        let sql = "SELECT i.name, i.coll \
                   FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') i \
                   WHERE l.origin = 'pk' AND i.key";
        let collations = db.query_all(sql, &[ValueRef::Text(&shape.name)], |row| {
            Ok((quoted(row.text(0)?), quoted(row.text(1)?)))
        })?;
        let mut condition = Vec::new();
        for (name, n) in key_names(shape).into_iter().zip(1..) {
            let before = condition.len();
            for (_, collation) in collations.iter().filter(|(column, _)| *column == name) {
                condition.push(format!("{name} = ?{n} COLLATE {collation}"));
            }
            if condition.len() == before {
                condition.push(format!("{name} = ?{n}"));
            }
        }
        let sql = format!("{} WHERE {}", recount::select(shape), all_of(&condition));
        Ok(KeyLookup { stmt: db.prepare(&sql)?, keys: key_indexes(shape) })
    }

    /// Visits the row with the key of `row`, or none.
    pub fn find<T>(
        &mut self,
        row: &[ValueRef<'_>],
        found: impl FnOnce(Option<&[ValueRef<'_>]>) -> Result<T>,
    ) -> Result<T> {
        let key: Vec<ValueRef<'_>> = self.keys.iter().map(|place| row[*place]).collect();
        self.stmt.bind_all(&key)?;
        let done = match self.stmt.step()? {
            true => found(Some(&values(&self.stmt)?)),
            false => found(None),
        };
        self.stmt.reset();
        done
    }
}
