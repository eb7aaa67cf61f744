//! The notes that a live mirror needs after `restore --into`, because its file is then written from the copy.
//!
//! They are put into the scratch copy of the restore point, and travel in the difference like rows. A restored table gets
//! the notes that it had then, and every other table keeps its own.
//!
//! A restore point that is no mirror's copy, such as a plain file, has its schema as it is. The mirror's first round
//! converts its STORED columns.

use syncline_base::change::layout::MIRROR_SCHEMA_TABLE;
use syncline_base::change::{SchemaStep, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::notes::{IS_OMISSION, MODE, Note, NoteKind};
use super::plan::EXCLUDED;
use super::{catalogue, sync_state};
use crate::sqlite::{Db, SqliteStore, TableSelection};

/// `type`, `name`, `tbl_name`, `sql` and `reason`.
type OmissionRow = [String; 5];

fn omissions(db: Db) -> Result<Vec<OmissionRow>> {
    let sql = format!(
        "SELECT type, name, tbl_name, sql, reason FROM main.{MIRROR_SCHEMA_TABLE} WHERE {IS_OMISSION}"
    );
    db.query_all(&sql, &[], |row| Ok(std::array::from_fn(|at| row.lossy_text(at as _).into())))
}

impl SqliteStore {
    /// Gives this scratch copy the notes that `now` needs once `selection` is restored from it. Returns warnings.
    pub fn adapt_notes(
        &mut self,
        now: &SqliteStore,
        selection: &TableSelection,
    ) -> Result<Vec<String>> {
        self.change_scratch_copy(|then| {
            then.begin_plain_writes()?;
            if !then.was_mirrored() {
                let table = now.objects().find(|it| it.name == MIRROR_SCHEMA_TABLE);
                then.write_step(&SchemaStep::Create(table.expect("it is a mirror").clone()))?;
            }
            for kind in NoteKind::ALL {
                let notes = restored_notes(kind, now, then, selection)?;
                then.set_notes(kind, &notes)?;
            }
            then.adapt_omissions(now, selection)
        })
    }

    fn adapt_omissions(
        &mut self,
        now: &SqliteStore,
        selection: &TableSelection,
    ) -> Result<Vec<String>> {
        let present = omissions(now.db)?;
        for row @ [kind, name, table, sql, reason] in &omissions(self.db)? {
            let is_inexact = reason != EXCLUDED && sql != sync_state::DEFINITION;
            if !selection.has(table) {
                self.delete_mirrored(
                    MIRROR_SCHEMA_TABLE,
                    &[kind, name].map(|it| ValueRef::Text(it)),
                )?;
            } else if is_inexact && !present.iter().any(|it| it[..4] == row[..4]) {
                // The operator has accepted only those that the application has now, with `--allow-inexact`.
                let message =
                    format!("the application's file would lack the {kind} {name} ({reason})");
                return Err(Error::invalid(codes::RESTORE_REFUSED, message).hint(
                    "nothing was restored; name only other tables with --tables, or use --as to restore the rows under another name",
                ));
            }
        }
        for row in present.iter().filter(|[_, _, table, ..]| !selection.has(table)) {
            self.put_mirrored(MIRROR_SCHEMA_TABLE, &row.each_ref().map(|it| ValueRef::Text(it)))?;
        }

        let mut warnings = Vec::new();
        for [kind, name, _, sql, reason] in omissions(self.db)? {
            if reason == EXCLUDED && kind == "table" {
                warnings.push(format!(
                    "{name} is excluded, so it is empty in the application's new file"
                ));
            } else if reason != EXCLUDED && sql != sync_state::DEFINITION {
                warnings
                    .push(format!("the application's new file lacks the {kind} {name} ({reason})"));
            }
        }
        Ok(warnings)
    }

    /// Fails if a copy of `table` under another name would have other values than the application had.
    pub fn ensure_values_are_exact(&self, table: &str) -> Result<()> {
        let notes = if self.was_mirrored() { NoteKind::Values.read(self.db)? } else { Vec::new() };
        let Some(note) = notes.iter().find(|it| it.name.eq_ignore_ascii_case(table)) else {
            return Ok(());
        };
        let message = format!("--as cannot copy {table} exactly, because it has {}", note.text());
        Err(Error::invalid(codes::RESTORE_REFUSED, message).hint(
            "nothing was restored; leave --as out, or write that point in time to a file with `syncline restore --to FILE`",
        ))
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn restored_notes(
    kind: NoteKind,
    now: &SqliteStore,
    then: &SqliteStore,
    selection: &TableSelection,
) -> Result<Vec<Note>> {
    let (present, past) = (kind.read(now.db)?, kind.read(then.db)?);
    let is_restored = |table: &str| selection.has(table);
    let mix = |is_restored: &dyn Fn(&Note) -> bool| {
        let kept = present.iter().filter(|it| !is_restored(it));
        kept.chain(past.iter().filter(|it| is_restored(it))).cloned().collect()
    };
    Ok(match kind {
        NoteKind::Form => present,
        // The operator may have tightened the file's permissions since.
        NoteKind::File => {
            mix(&|note| selection.is_whole() && !past.is_empty() && note.name != MODE)
        }
        NoteKind::Sync => mix(&|_| is_restored(sync_state::TABLE)),
        NoteKind::Generated | NoteKind::Values => mix(&|note| is_restored(&note.name)),
        NoteKind::Reindex => mix(&|note| is_restored(&note.table)),
        NoteKind::Bytes => mix(&|note| {
            let mut objects = now.objects().chain(then.objects());
            let object =
                objects.find(|it| note.name == format!("{} {}", it.kind.as_str(), it.name));
            object.map_or(selection.is_whole(), |it| is_restored(&it.table))
        }),
        NoteKind::Order => {
            let past = match past.first() {
                Some(order) => order.clone(),
                None => catalogue::read_schema(then.db)?.order,
            };
            let present = present.first().unwrap_or(&past);
            vec![catalogue::mix_order(present, &past, is_restored)?]
        }
        NoteKind::Statistics if selection.is_whole() => past,
        NoteKind::Statistics => catalogue::mix_statistics(&present, &past, is_restored)?,
        NoteKind::Sequences if selection.is_whole() => {
            let counts =
                |table: &str| then.schema.shapes.get(table).is_some_and(|it| it.autoincrement);
            catalogue::mix_sequence_order(&present, &past, counts)?.into_iter().collect()
        }
        NoteKind::Sequences => present,
    })
}
