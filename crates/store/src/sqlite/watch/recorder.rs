//! Keeps the copy's notes current that can change without a schema change. A round usually runs no SQL for them.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use syncline_base::change::ValueRef;
use syncline_base::error::Result;
use syncline_base::sqlite_format::FileHeader;

use super::failure::RoundError;
use super::page_set::PageSet;
use super::walk::Trees;
use crate::sqlite::mirror::catalogue::{read_sequence_order, read_statistics};
use crate::sqlite::mirror::notes::{AUTO_VACUUM, MODE, Note, NoteKind, PAGE_SIZE};
use crate::sqlite::mirror::plan::Plan;
use crate::sqlite::mirror::{invalid_text, sync_state};
use crate::sqlite::schema::sequences::Sequences;
use crate::sqlite::{Db, SqliteStore};

/// Remembers what the copy has.
#[derive(Default)]
pub(super) struct Recorder {
    file: Option<[u32; 3]>,
    values: Option<Vec<Note>>,
    sequence_names: Option<Vec<String>>,
    /// Any change of the statistics or of the state of `sync` writes one of these pages, or changes the schema.
    noted_pages: Vec<u32>,
}

impl Recorder {
    /// Records the tables whose rows travel as notes. `written` are the pages that may have changed; none means all.
    pub fn record_noted_tables(
        &mut self,
        source: Db,
        plan: &Plan,
        written: Option<&PageSet>,
        copy: &mut SqliteStore,
    ) -> Result<(), RoundError> {
        if written.is_some_and(|it| !self.noted_pages.iter().any(|page| it.contains(*page))) {
            return Ok(());
        }
        let statistics = read_statistics(source, |table| plan.excludes(table))?;
        let state = sync_state::read(source, plan)?;
        let tables = statistics.iter().map(|note| note.name.as_str());
        self.noted_pages.clear();
        for table in tables.chain(state.is_some().then_some(sync_state::TABLE)) {
            // It still describes `main`. The prefix avoids an application's table of that name.
            let sql = "SELECT pageno FROM temp.dbstat WHERE name = ?1";
            let name = [ValueRef::Text(table)];
            self.noted_pages.extend(source.query_all(sql, &name, |row| Ok(row.i64(0) as u32))?);
        }
        copy.set_notes(NoteKind::Statistics, &statistics).map_err(RoundError::of_copy)?;
        copy.set_notes(NoteKind::Sync, &state.unwrap_or_default()).map_err(RoundError::of_copy)
    }

    /// SQLite updates a counter in place, so the order changes only with the names.
    pub fn record_sequence_order(
        &mut self,
        source: Db,
        sequences: &Sequences,
        copy: &mut SqliteStore,
    ) -> Result<(), RoundError> {
        let names = || sequences.entries.iter().map(|(name, _)| name);
        if self.sequence_names.as_ref().is_some_and(|known| known.iter().eq(names())) {
            return Ok(());
        }
        let note =
            read_sequence_order(source, self.sequence_names.insert(names().cloned().collect()))?;
        copy.set_notes(NoteKind::Sequences, note.as_slice()).map_err(RoundError::of_copy)
    }

    pub fn record_file(
        &mut self,
        path: &Path,
        header: &FileHeader,
        copy: &mut SqliteStore,
    ) -> Result<()> {
        // The end of the round reports a file that has gone.
        let Ok(metadata) = path.metadata() else { return Ok(()) };
        let numbers = [header.page_size, header.auto_vacuum, metadata.mode() & 0o777];
        if self.file.replace(numbers) == Some(numbers) {
            return Ok(());
        }
        let named = [PAGE_SIZE, AUTO_VACUUM, MODE].into_iter().zip(numbers);
        let notes: Vec<_> = named.map(|(name, it)| Note::of_text(name, &it.to_string())).collect();
        copy.set_notes(NoteKind::File, &notes)
    }

    pub fn record_values(&mut self, trees: &Trees, copy: &mut SqliteStore) -> Result<()> {
        let mut notes = Vec::new();
        for tree in trees.values().filter(|tree| tree.odd_values.rows > 0) {
            let (table, rows) = (&tree.definition.name, tree.odd_values.rows);
            notes.push(match tree.odd_values.places_of_text() {
                Some(places) => {
                    let columns: Vec<&str> = places.into_iter().map(|it| tree.decoder.column_name(it)).collect();
                    invalid_text::note(table, &columns, rows)
                }
                None => Note::of_text(table, &format!(
                    "rows in which text that is not UTF-8 became a blob, or a real without a fraction became an integer: {rows}"
                )),
            });
        }
        if self.values.as_ref() == Some(&notes) {
            return Ok(());
        }
        copy.set_notes(NoteKind::Values, self.values.insert(notes))
    }

    /// Each table with inexact values, and the reason.
    pub fn inexact_tables(&self) -> impl Iterator<Item = (String, String)> {
        self.values.iter().flatten().cloned().map(Note::into_finding)
    }
}
