//! What the copies record about the source besides its rows and its schema.
//!
//! Notes are rows of `syncline_mirror_schema`, so they travel in commits and the digest covers them. Their `type` is a
//! [`NoteKind`] instead of a kind of object, and their value is in `reason`. Release 0.3.0 ignores rows with an empty `sql`.

use std::collections::HashSet;

use syncline_base::change::layout::MIRROR_SCHEMA_TABLE;
use syncline_base::change::{Value, ValueRef};
use syncline_base::error::Result;

use crate::sqlite::{Db, SqliteStore};

/// Selects the rows that are no notes, but objects that the copies lack.
pub(crate) const IS_OMISSION: &str = "type IN ('table', 'index', 'view', 'trigger')";

/// The names of the [`NoteKind::File`] notes.
pub(crate) const PAGE_SIZE: &str = "page_size";
pub(crate) const AUTO_VACUUM: &str = "auto_vacuum";
pub(crate) const MODE: &str = "mode";

/// `docs/internals/mirror.md` has the encoding of each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoteKind {
    Form,
    /// A number that describes the whole file.
    File,
    /// The order of `sqlite_schema`.
    Order,
    /// The order of `sqlite_sequence`.
    Sequences,
    /// The rows of one `sqlite_stat*` table.
    Statistics,
    /// The original SQL of a table whose STORED columns are plain in the copies.
    Generated,
    /// The original bytes of SQL that is not UTF-8.
    Bytes,
    /// A table in which some values have another type than in the source.
    Values,
    /// An index whose entries differ from the source's.
    Reindex,
    /// A row of the table in which `sync` keeps its state.
    Sync,
}

impl NoteKind {
    pub const ALL: [NoteKind; 10] = [
        Self::Form,
        Self::File,
        Self::Order,
        Self::Sequences,
        Self::Statistics,
        Self::Generated,
        Self::Bytes,
        Self::Values,
        Self::Reindex,
        Self::Sync,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::Form => "form",
            Self::File => "file",
            Self::Order => "order",
            Self::Sequences => "sequences",
            Self::Statistics => "statistics",
            Self::Generated => "generated",
            Self::Bytes => "bytes",
            Self::Values => "values",
            Self::Reindex => "reindex",
            Self::Sync => "sync",
        }
    }

    /// The database must have come from a mirror.
    pub fn read(self, db: Db) -> Result<Vec<Note>> {
        let sql = format!(
            "SELECT name, tbl_name, sql, reason FROM main.{MIRROR_SCHEMA_TABLE} WHERE type = ?1 ORDER BY name"
        );
        db.query_all(&sql, &[ValueRef::Text(self.as_str())], |row| {
            Ok(Note {
                name: row.text(0)?.into(),
                table: row.text(1)?.into(),
                sql: row.text(2)?.into(),
                value: row.value(3)?.to_owned(),
            })
        })
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Note {
    pub name: String,
    pub table: String,
    pub sql: String,
    value: Value,
}

impl Note {
    pub fn of_text(name: &str, text: &str) -> Note {
        Note::new(name, ValueRef::Text(text))
    }

    pub fn of_bytes(name: &str, bytes: &[u8]) -> Note {
        Note::new(name, ValueRef::Blob(bytes))
    }

    pub fn of_table(name: &str, sql: &str) -> Note {
        Note { table: name.into(), sql: sql.into(), ..Note::of_text(name, "") }
    }

    fn new(name: &str, value: ValueRef<'_>) -> Note {
        Note {
            name: name.into(),
            table: String::new(),
            sql: String::new(),
            value: value.to_owned(),
        }
    }

    pub fn text(&self) -> &str {
        if let ValueRef::Text(text) = self.value.as_ref() { text } else { "" }
    }

    pub fn bytes(&self) -> &[u8] {
        if let ValueRef::Blob(bytes) = self.value.as_ref() { bytes } else { &[] }
    }

    pub fn into_finding(self) -> (String, String) {
        let reason = self.text().to_owned();
        (self.name, reason)
    }
}

/// How the copies hold the source's schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorForm {
    /// As release 0.3.0 stored it: each copy computes the STORED columns, and shadow tables have no triggers.
    Computed,
    /// STORED columns are plain columns with the application's values.
    Originals,
    /// The database is no longer a mirror, and clients may have changed it.
    Ended,
}

impl MirrorForm {
    /// None if release 0.3.0 wrote the copy.
    pub fn recorded_in(db: Db) -> Result<Option<MirrorForm>> {
        let notes = NoteKind::Form.read(db)?;
        let forms = [Self::Computed, Self::Originals, Self::Ended];
        Ok(forms.into_iter().find(|form| notes.contains(&form.note())))
    }

    pub(super) fn note(self) -> Note {
        let text = match self {
            Self::Computed => "computed",
            Self::Originals => "originals",
            Self::Ended => "ended",
        };
        Note::of_text("", text)
    }
}

pub(crate) fn came_from_mirror(db: Db) -> Result<bool> {
    let sql = "SELECT 1 FROM main.sqlite_schema WHERE type = 'table' AND name = ?1";
    Ok(db.query_i64(sql, &[ValueRef::Text(MIRROR_SCHEMA_TABLE)])?.is_some())
}

impl SqliteStore {
    /// Replaces all notes of one kind in the open unit. Unchanged notes are not written.
    pub(crate) fn set_notes(&mut self, kind: NoteKind, notes: &[Note]) -> Result<()> {
        let names: HashSet<&str> = notes.iter().map(|note| note.name.as_str()).collect();
        for old in kind.read(self.db)? {
            if !names.contains(old.name.as_str()) {
                let key = [kind.as_str(), &old.name].map(ValueRef::Text);
                self.delete_mirrored(MIRROR_SCHEMA_TABLE, &key)?;
            }
        }
        for Note { name, table, sql, value } in notes {
            let mut row = [kind.as_str(), name, table, sql].map(ValueRef::Text).to_vec();
            row.push(value.as_ref());
            self.put_mirrored(MIRROR_SCHEMA_TABLE, &row)?;
        }
        Ok(())
    }

    /// Records in the open unit why an index differs from the source's, or that it no longer does.
    pub(crate) fn set_index_finding(
        &mut self,
        index: &str,
        table: &str,
        reason: Option<&str>,
    ) -> Result<()> {
        let mut notes = NoteKind::Reindex.read(self.db)?;
        notes.retain(|note| note.name != index);
        notes.extend(reason.map(|why| Note { table: table.into(), ..Note::of_text(index, why) }));
        self.set_notes(NoteKind::Reindex, &notes)
    }

    /// Each index that differs from the source's, with the reason.
    pub(crate) fn index_findings(&self) -> Result<Vec<(String, String)>> {
        Ok(NoteKind::Reindex.read(self.db)?.into_iter().map(Note::into_finding).collect())
    }

    /// Makes the findings follow renamed tables, and deletes those of dropped indexes.
    pub(crate) fn migrate_index_findings(&mut self) -> Result<()> {
        // The key of a table WITHOUT ROWID is an index without an entry in the schema.
        let sql = "SELECT t.name FROM main.sqlite_schema t, pragma_index_list(t.name, 'main') i \
                   WHERE t.type = 'table' AND t.rootpage > 0 AND i.name = ?1";
        let mut notes = NoteKind::Reindex.read(self.db)?;
        for note in &mut notes {
            note.table = self.db.query_text(sql, &[ValueRef::Text(&note.name)])?;
        }
        notes.retain(|note| !note.table.is_empty());
        self.set_notes(NoteKind::Reindex, &notes)
    }
}
