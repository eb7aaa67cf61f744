//! Applies a difference in the open unit.

use std::collections::HashMap;

use syncline_base::change::{BodyReader, Change, Decoder, SchemaStep, ValueRef, quoted};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};

use super::dependents::schema_failure;
use super::selection::{RevertPlan, TableSelection};
use crate::sqlite::SqliteStore;
use crate::sqlite::client::authorizer::check_name;
use crate::sqlite::schema::sequences::{self, Sequences};
use crate::sqlite::write::group::UnhookedChanges;

/// Gives the next part of a difference; none after the last.
pub type NextPart<'a> = &'a mut dyn FnMut() -> Result<Option<Vec<u8>>>;

/// For each child table and parent: how many rows with this rowid refer to nothing. Tables without rowids count as one.
type Orphans = HashMap<(String, String), HashMap<i64, u64>>;

impl SqliteStore {
    /// Tries a difference, and undoes it. The restored tables must work as they did `then`, which the leader cannot check.
    pub fn rehearse(
        &mut self,
        then: &SqliteStore,
        plan: &RevertPlan,
        parts: NextPart<'_>,
    ) -> Result<()> {
        let mut worked = then.working_probes(&plan.selection)?;
        worked.retain(|probe| plan.selection.has(&probe.table));
        self.begin()?;
        self.begin_unit(false)?;
        let tried = self
            .revert(plan, parts)
            .and_then(|()| self.ensure_still_working(&plan.selection, &worked))
            .and_then(|()| self.ensure_reverted(plan));
        self.end_plain_writes()?;
        self.rollback()?;
        tried
    }

    /// The store must be in [`follow`](Self::follow) mode. The caller ends the plain writes, and checks the result with
    /// [`ensure_reverted`](Self::ensure_reverted).
    pub fn revert(&mut self, plan: &RevertPlan, parts: NextPart<'_>) -> Result<()> {
        let selection = &plan.selection;
        if !self.is_as_previewed(plan) {
            let message = "the tables have changed since the preview";
            return Err(Error::new(Kind::Conflict, codes::RESTORE_STALE, message).hint(
                "nothing was restored; pause their writers, or name fewer with --tables, and run it again",
            ));
        }
        let worked = self.working_probes(selection)?;
        // The restore may repair a foreign key that cannot be checked now.
        let (orphans, _) = self.orphans_across(selection)?;
        self.watch(UnhookedChanges { counts: true, ..UnhookedChanges::default() })?;

        let mut reader = BodyReader::default();
        while let Some(part) = parts()? {
            self.revert_part(selection, &mut reader, &part).map_err(not_applicable)?;
        }

        let (orphans_after, unchecked) = self.orphans_across(selection)?;
        for (key, rows) in orphans_after {
            let known = orphans.get(&key);
            let is_new =
                |(rowid, count): (&i64, &u64)| known.and_then(|it| it.get(rowid)) < Some(count);
            if rows.iter().any(is_new) {
                let (child, parent) = key;
                let message = format!("rows of {child} would refer to rows that {parent} lacks");
                let option = quoting::command("--tables {}", &[&quoting::list([&child, &parent])]);
                return Err(Error::new(Kind::Conflict, codes::RESTORE_REFUSED, message)
                    .hint(format!("nothing was restored; restore both with {option}")));
            }
        }
        self.ensure_still_working(selection, &worked)?;
        let Some(why) = unchecked else { return Ok(()) };
        let message = format!("a foreign key could not be checked after the restore: {why}");
        Err(Error::new(Kind::Conflict, codes::RESTORE_REFUSED, message).hint(
            "nothing was restored; the referenced columns need a unique index. Choose a time when they had one, name both tables in \
             --tables, or use --as to restore the rows under another name",
        ))
    }

    /// Whether the selected tables are still those that the difference leads from.
    pub fn is_as_previewed(&mut self, plan: &RevertPlan) -> bool {
        self.selection_digest(&plan.selection) == plan.before
    }

    /// The proof: each selected table has the digest and the schema of the moment.
    pub fn ensure_reverted(&mut self, plan: &RevertPlan) -> Result<()> {
        self.complete_capture()?;
        if self.selection_digest(&plan.selection) == plan.after {
            return Ok(());
        }
        Err(refused("the restored tables would not match the backup's digests"))
    }

    /// For a preview that found no difference, which may have come from an outdated copy.
    pub fn ensure_nothing_to_revert(&mut self, plan: &RevertPlan) -> Result<()> {
        if self.is_as_previewed(plan) {
            return Ok(());
        }
        let message = "the preview found no difference, but the leader now has other rows";
        Err(Error::new(Kind::Conflict, codes::RESTORE_REFUSED, message)
            .hint("nothing was restored; run it again"))
    }

    fn revert_part(
        &mut self,
        selection: &TableSelection,
        reader: &mut BodyReader,
        part: &[u8],
    ) -> Result<()> {
        let version = self.position.version.next();
        let mut decoder = Decoder(part);
        let mut before = Vec::new();
        let mut after = Vec::new();
        while let Some(change) = reader.next(&mut decoder)? {
            match change {
                Change::Row(row) if selection.has(&reader.table(row.table).name) => {
                    row.values(&mut before, &mut after)?;
                    self.apply_row(reader.table(row.table), &row, &before, &after, version)?;
                    self.check_hook()?;
                    self.capture.read_back_uncertain(self.db)?;
                }
                Change::Schema(
                    ref step @ (SchemaStep::Create(ref object) | SchemaStep::Drop(ref object)),
                ) if selection.has(&object.table) => {
                    check_name(&object.name)?;
                    self.write_step(step)?;
                }
                Change::Sequence { table, after, .. } if selection.has(&table) => {
                    let present = Sequences::read(self.db)?.get(&table);
                    sequences::set(self.db, &table, present.max(after))?;
                }
                Change::Setting { name, after, .. } => drop(self.replace_setting(&name, after)?),
                _ => return Err(refused("the difference changes more than the chosen tables")),
            }
        }
        Ok(())
    }

    /// The broken foreign keys between a selected table and another. Between two selected ones, they are as they were.
    /// Also returns SQLite's message if it cannot check one.
    fn orphans_across(&self, selection: &TableSelection) -> Result<(Orphans, Option<String>)> {
        let mut unchecked = None;
        let mut orphans = Orphans::new();
        for child in self.schema.shapes.keys() {
            let crosses = |parent: &str| selection.has(parent) != selection.has(child);
            let sql = "SELECT \"table\" FROM pragma_foreign_key_list(?1, 'main')";
            let crossing = self
                .db
                .query_all(sql, &[ValueRef::Text(child)], |row| Ok(crosses(row.text(0)?)))?;
            if !crossing.contains(&true) {
                continue;
            }
            let checked = self.db.query(
                &format!("PRAGMA main.foreign_key_check({})", quoted(child)),
                &[],
                |row| {
                    let parent = row.text(2)?;
                    if crosses(parent) {
                        let rows = orphans.entry((child.clone(), parent.to_owned())).or_default();
                        *rows.entry(row.i64(1)).or_default() += 1;
                    }
                    Ok(())
                },
            );
            unchecked = unchecked.or(schema_failure(checked)?);
        }
        Ok((orphans, unchecked))
    }
}

fn refused(why: &str) -> Error {
    Error::new(Kind::Conflict, codes::RESTORE_REFUSED, why).hint(
        "nothing was restored; `syncline restore --to FILE` writes that point in time to a file",
    )
}

/// A difference that does not fit is its sender's error, and must not count as damage to this copy.
fn not_applicable(error: Error) -> Error {
    match error.kind() {
        _ if error.code() == codes::COMMIT_TOO_LARGE => error
            .hint("nothing was restored; name fewer tables with --tables, or raise limits.commit"),
        Kind::Diverged | Kind::Corrupt => refused(error.message()),
        _ => error,
    }
}
