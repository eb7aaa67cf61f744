//! Rows of which the hook does not say what is stored, read back when the statement is over.
//!
//! | the hook reports | stored is |
//! | --- | --- |
//! | bytes written in place, as FTS5 writes its settings: a DELETE, with the row as it was | the row with the new bytes |
//! | an UPDATE that sets a column without REAL affinity to a whole real number | perhaps the integer: so SQLite keeps what comes from a generated REAL column |
//!
//! The capture notes the row as far as it knows it. If the statement touches it again, the hook then shows what
//! was stored; else it is looked up at the end. What differs is captured as one more UPDATE.
//!
//! An INSERT is never in doubt: there the hook reads the record that is stored.

use std::sync::Arc;

use super::{Capture, CapturedTable, Image};
use crate::change::{Encoder, Value, ValueRef};
use crate::error::Result;
use crate::store::sqlite::raw::Db;
use crate::store::sqlite::recount::stored_row;
use crate::store::sqlite::schema::keys::key_of;

/// Above this SQLite stores a whole real number as it is.
const SMALL: f64 = (1_u64 << 47) as f64;

/// A row that may be stored otherwise than captured.
pub(crate) struct Doubt {
    table: Arc<CapturedTable>,
    rowid: Option<i64>,
    captured: Vec<Value>,
}

impl Doubt {
    /// The row as it was captured.
    pub fn image(&self) -> Image<'_> {
        Image { rowid: self.rowid, values: self.captured.iter().map(Value::as_ref).collect() }
    }
}

/// Identifies a row by its table and key. A whole real counts as the integer: the key itself may be in doubt.
fn row_id(table: &CapturedTable, image: &Image<'_>) -> Vec<u8> {
    let mut id = Encoder::default();
    id.bytes(table.shape.name.as_bytes());
    for value in key_of(&table.shape, image.rowid, &image.values) {
        id.value(match value.as_ref() {
            value @ ValueRef::Real(real) if may_be_integer(value, false) => {
                ValueRef::Integer(real as i64)
            }
            value => value,
        });
    }
    id.0
}

/// Whether SQLite may have stored an integer in place of this value of an UPDATE.
pub(crate) fn may_be_integer(value: ValueRef<'_>, is_real_column: bool) -> bool {
    !is_real_column
        && matches!(value, ValueRef::Real(real) if real.fract() == 0.0 && real.abs() < SMALL)
}

impl Capture {
    /// Notes a row that has to be read back.
    pub(super) fn add_doubt(&mut self, table: &Arc<CapturedTable>, image: &Image<'_>) {
        let captured = image.values.iter().map(|value| ValueRef::to_owned(*value)).collect();
        let doubt = Doubt { table: table.clone(), rowid: image.rowid, captured };
        self.doubts.insert(row_id(table, image), doubt);
    }

    /// The statement comes back to a row, and the hook shows how it was stored.
    pub(super) fn resolve_doubt(
        &mut self,
        table: &Arc<CapturedTable>,
        stored: &Image<'_>,
    ) -> Result<()> {
        let doubt = self.doubts.remove(&row_id(table, stored));
        doubt.map_or(Ok(()), |doubt| self.correct(&doubt, stored))
    }

    /// Captures that a row is stored otherwise than it was captured.
    fn correct(&mut self, doubt: &Doubt, stored: &Image<'_>) -> Result<()> {
        let captured = doubt.image();
        match captured.values == stored.values {
            true => Ok(()),
            false => self.row(&doubt.table, Some(&captured), Some(stored)),
        }
    }

    /// Captures what is stored where the hook could not tell.
    pub(crate) fn resolve_doubts(&mut self, db: Db) -> Result<()> {
        #[cfg(feature = "planted")]
        if crate::planted("trust-the-hook") {
            return Ok(());
        }
        for doubt in std::mem::take(&mut self.doubts).into_values() {
            let key = key_of(&doubt.table.shape, doubt.rowid, &doubt.image().values);
            // A row that is gone went with the statement, which failed.
            let Some(stored) = stored_row(db, &doubt.table.shape, &key)? else { continue };
            let values = stored.iter().map(Value::as_ref).collect();
            let stored = Image { rowid: doubt.rowid, values };
            self.correct(&doubt, &stored)?;
        }
        Ok(())
    }
}
