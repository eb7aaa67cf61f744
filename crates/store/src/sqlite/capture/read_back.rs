//! Reads rows back after a statement where the hook does not report what is stored.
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

use syncline_base::change::{Encoder, Value, ValueRef};
use syncline_base::error::Result;

use super::{Capture, CapturedRow, CapturedTable};
use crate::sqlite::raw::Db;
use crate::sqlite::recount::stored_row;
use crate::sqlite::schema::keys::key_of;

/// Above this SQLite stores a whole real number as it is.
const SMALL: f64 = (1_u64 << 47) as f64;

/// A row whose stored values may differ from the captured ones.
pub(crate) struct UncertainRow {
    table: Arc<CapturedTable>,
    rowid: Option<i64>,
    captured: Vec<Value>,
}

impl UncertainRow {
    pub fn image(&self) -> CapturedRow<'_> {
        CapturedRow { rowid: self.rowid, values: self.captured.iter().map(Value::as_ref).collect() }
    }
}

/// Identifies a row by its table and key. A whole real counts as the integer: the key itself may be in doubt.
fn row_id(table: &CapturedTable, image: &CapturedRow<'_>) -> Vec<u8> {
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
    pub(super) fn mark_uncertain(&mut self, table: &Arc<CapturedTable>, image: &CapturedRow<'_>) {
        let captured = image.values.iter().map(|value| ValueRef::to_owned(*value)).collect();
        let uncertain = UncertainRow { table: table.clone(), rowid: image.rowid, captured };
        self.uncertain_rows.insert(row_id(table, image), uncertain);
    }

    /// Corrects a row that the statement touches again: the hook's before-image shows what was stored.
    pub(super) fn resolve_uncertain(
        &mut self,
        table: &Arc<CapturedTable>,
        stored: &CapturedRow<'_>,
    ) -> Result<()> {
        let uncertain = self.uncertain_rows.remove(&row_id(table, stored));
        uncertain.map_or(Ok(()), |uncertain| self.correct(&uncertain, stored))
    }

    /// Captures any difference from the stored row as an UPDATE.
    fn correct(&mut self, uncertain: &UncertainRow, stored: &CapturedRow<'_>) -> Result<()> {
        let captured = uncertain.image();
        match captured.values == stored.values {
            true => Ok(()),
            false => self.row(&uncertain.table, Some(&captured), Some(stored)),
        }
    }

    /// Captures what is stored where the hook could not tell.
    pub(crate) fn read_back_uncertain(&mut self, db: Db) -> Result<()> {
        while let Some((_, uncertain)) = self.uncertain_rows.pop_first() {
            let key = key_of(&uncertain.table.shape, uncertain.rowid, &uncertain.image().values);
            // A missing row was rolled back with the failed statement.
            let Some(stored) = stored_row(db, &uncertain.table.shape, &key)? else { continue };
            let values = stored.iter().map(Value::as_ref).collect();
            let stored = CapturedRow { rowid: uncertain.rowid, values };
            self.correct(&uncertain, &stored)?;
        }
        Ok(())
    }
}
