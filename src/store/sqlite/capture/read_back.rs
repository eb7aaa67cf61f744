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
use crate::change::{Value, ValueRef};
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
    pub fn new(table: &Arc<CapturedTable>, image: &Image<'_>) -> Doubt {
        let captured = image.values.iter().map(|value| ValueRef::to_owned(*value)).collect();
        Doubt { table: table.clone(), rowid: image.rowid, captured }
    }

    /// Whether it is about the row that `stored` shows.
    pub fn is_about(&self, table: &Arc<CapturedTable>, stored: &Image<'_>) -> bool {
        let shape = &table.shape;
        let captured: Vec<ValueRef<'_>> = self.captured.iter().map(Value::as_ref).collect();
        let keys =
            (key_of(shape, self.rowid, &captured), key_of(shape, stored.rowid, &stored.values));
        Arc::ptr_eq(&self.table, table)
            && keys.0.iter().zip(&keys.1).all(|(a, b)| is_same_key(a, b))
    }

    /// The row as it was captured.
    pub fn image(&self) -> Image<'_> {
        Image { rowid: self.rowid, values: self.captured.iter().map(Value::as_ref).collect() }
    }
}

/// Whether two values are one key: the doubt may be about the key itself.
fn is_same_key(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Real(r), Value::Integer(i)) | (Value::Integer(i), Value::Real(r)) => {
            *r == *i as f64
        }
        _ => a == b,
    }
}

/// Whether SQLite may have stored an integer in place of this value of an UPDATE.
pub(crate) fn may_be_integer(value: ValueRef<'_>, is_real_column: bool) -> bool {
    !is_real_column
        && matches!(value, ValueRef::Real(real) if real.fract() == 0.0 && real.abs() < SMALL)
}

impl Capture {
    /// The statement comes back to a row, and the hook shows how it was stored.
    pub(super) fn resolve_doubt(
        &mut self,
        table: &Arc<CapturedTable>,
        stored: &Image<'_>,
    ) -> Result<()> {
        let found = self.doubts.iter().position(|doubt| doubt.is_about(table, stored));
        match found {
            Some(i) => {
                let doubt = self.doubts.swap_remove(i);
                self.correct(&doubt, stored)
            }
            None => Ok(()),
        }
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
        for doubt in std::mem::take(&mut self.doubts) {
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
