//! Turns a copy without Syncline's tables back into the application's file, as the notes describe it.

use syncline_base::change::ValueRef;
use syncline_base::error::Result;
use syncline_base::sqlite_format::sql::without_stored_clauses;

use super::notes::{AUTO_VACUUM, MODE, Note, NoteKind, PAGE_SIZE};
use super::{catalogue, sync_state};
use crate::sqlite::raw::Db;

pub(crate) struct OriginalFile {
    file: Vec<Note>,
    order: Option<Note>,
    sequences: Option<Note>,
    statistics: Vec<Note>,
    generated: Vec<Note>,
    bytes: Vec<Note>,
    sync_state: Vec<Note>,
}

impl OriginalFile {
    pub fn read(copy: Db) -> Result<OriginalFile> {
        Ok(OriginalFile {
            file: NoteKind::File.read(copy)?,
            order: NoteKind::Order.read(copy)?.pop(),
            sequences: NoteKind::Sequences.read(copy)?.pop(),
            statistics: NoteKind::Statistics.read(copy)?,
            generated: NoteKind::Generated.read(copy)?,
            bytes: NoteKind::Bytes.read(copy)?,
            sync_state: NoteKind::Sync.read(copy)?,
        })
    }

    fn number(&self, name: &str) -> Option<u32> {
        self.file.iter().find(|note| note.name == name)?.text().parse().ok()
    }

    pub fn mode(&self) -> Option<u32> {
        self.number(MODE).map(|mode| mode & 0o777)
    }

    /// The PRAGMAs in which the source differs from `copy`, and which only a new file can take.
    pub fn layout_changes(&self, copy: Db) -> Result<Vec<(&'static str, i64)>> {
        let mut changes = Vec::new();
        for name in [PAGE_SIZE, AUTO_VACUUM] {
            let Some(wanted) = self.number(name).map(i64::from) else { continue };
            if copy.query_i64(&format!("PRAGMA main.{name}"), &[])? != Some(wanted) {
                changes.push((name, wanted));
            }
        }
        Ok(changes)
    }

    /// This must be the last step: copying a row afterwards would compute its STORED columns again.
    pub fn write_catalogue(&self, file: Db) -> Result<()> {
        // Release 0.3.0 recorded nothing, and a former mirror has deleted its notes.
        let Some(order) = &self.order else { return Ok(()) };
        file.execute_batch("PRAGMA writable_schema = ON; BEGIN")?;
        sync_state::write(file, &self.sync_state)?;
        catalogue::write_statistics(file, &self.statistics)?;
        catalogue::write_order(file, order)?;
        if let Some(order) = &self.sequences {
            catalogue::write_sequence_order(file, order)?;
        }
        for Note { sql, .. } in &self.generated {
            file.execute(
                "UPDATE main.sqlite_schema SET sql = ?1 WHERE sql = ?2",
                &[ValueRef::Text(sql), ValueRef::Text(&without_stored_clauses(sql))],
            )?;
        }
        for note in &self.bytes {
            catalogue::write_bytes(file, note)?;
        }
        // The query fails unless SQLite can load the new schema.
        file.execute_batch(
            "COMMIT; PRAGMA writable_schema = RESET; SELECT count(*) FROM sqlite_schema",
        )
    }
}
