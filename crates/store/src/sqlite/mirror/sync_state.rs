//! Carries the table in which `sync` keeps its state, if it has written to the source.
//!
//! The name is reserved in the copies, so the table counts as left out there. Each of its rows travels as a note, and an
//! export has the table again.

use syncline_base::change::ValueRef;
use syncline_base::error::Result;

use super::notes::Note;
use super::plan::Plan;
use crate::sqlite::raw::Db;

pub(crate) const TABLE: &str = "_syncline_sync";
/// Any other table of that name is not the work of `sync`.
pub(crate) const DEFINITION: &str =
    "CREATE TABLE _syncline_sync (name TEXT PRIMARY KEY, value TEXT NOT NULL)";

/// None unless the source has the table, and it is not excluded.
pub(crate) fn read(source: Db, plan: &Plan) -> Result<Option<Vec<Note>>> {
    if !plan.omissions.iter().any(|it| it.object.sql == DEFINITION && !it.is_excluded()) {
        return Ok(None);
    }
    let sql = format!("SELECT name, value FROM main.{TABLE}");
    source
        .query_all(&sql, &[], |row| Ok(Note::of_text(&row.lossy_text(0), &row.lossy_text(1))))
        .map(Some)
}

/// To `sync`, an empty table is the same as none.
pub(super) fn write(file: Db, notes: &[Note]) -> Result<()> {
    if notes.is_empty() {
        return Ok(());
    }
    file.execute_batch(DEFINITION)?;
    let mut insert = file.prepare(&format!("INSERT INTO main.{TABLE} VALUES (?1, ?2)"))?;
    notes
        .iter()
        .try_for_each(|note| insert.execute(&[note.name.as_str(), note.text()].map(ValueRef::Text)))
}
