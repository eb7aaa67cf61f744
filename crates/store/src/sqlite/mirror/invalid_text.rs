//! Gives an export the texts back that are not UTF-8, and that the copies hold as blobs.
//!
//! The table's [`NoteKind::Values`] note names the columns in which every such blob is a text. A release that does not know
//! this rule takes the note for an ordinary one, and reports the table as inexact.

use rusqlite::functions::FunctionFlags;
use rusqlite::{Connection, ffi};
use syncline_base::change::quoted;
use syncline_base::error::{Kind, Result};

use super::notes::{Note, NoteKind};
use crate::sqlite::codes::from_rusqlite;
use crate::sqlite::raw::Db;

const REASON: &str = "rows with text that is not UTF-8, which is a blob everywhere but in a restored or exported file";

pub(crate) fn note(table: &str, columns: &[&str], rows: u64) -> Note {
    let mut note = Note::of_text(table, &format!("{REASON}: {rows}"));
    note.table = serde_json::to_string(columns).expect("they are names");
    note
}

/// Whether an object with this reason for being inexact is exact in a plain file.
pub fn is_exact_in_file(reason: &str) -> bool {
    reason.starts_with(REASON)
}

/// Converts the values, and returns the findings that this settles.
pub(in crate::sqlite) fn restore(file: &Connection) -> Result<Vec<(String, String)>> {
    let db = Db::of(file);
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    let is_invalid = |call: &mut rusqlite::functions::Context<'_>| {
        Ok(call.get_raw(0).as_blob().is_ok_and(|it| str::from_utf8(it).is_err()))
    };
    file.create_scalar_function("syncline_is_invalid", 1, flags, is_invalid)
        .map_err(from_rusqlite)?;
    db.configure(ffi::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
    db.execute_batch("PRAGMA foreign_keys = OFF")?;

    let mut settled = Vec::new();
    for note in NoteKind::Values.read(db)? {
        let Ok(columns) = serde_json::from_str::<Vec<String>>(&note.table) else { continue };
        let convert = |column: &String| {
            let (table, column) = (quoted(&note.name), quoted(column));
            db.execute(&format!("UPDATE OR ABORT main.{table} SET {column} = CAST({column} AS TEXT) WHERE syncline_is_invalid({column})"), &[])
        };
        match columns.iter().try_for_each(convert) {
            // The table stays inexact, for example because it is a virtual table's.
            Err(error) if error.kind() == Kind::Invalid => {}
            converted => settled.push(converted.map(|()| note.into_finding())?),
        }
    }
    Ok(settled)
}
