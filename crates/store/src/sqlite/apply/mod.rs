//! Applies commits to a copy.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`appliers`] | the prepared row statements of each table |
//! | [`lookup`] | reads single rows by their keys |
//! | [`undo`] | applies a commit's inverse |
//! | [`fill`] | loads a full copy |
//! | [`difference`] | finds the rows that only one copy has |
//!
//! Changes are applied in captured order, never as net images (a swap of two unique values would fail), with triggers,
//! foreign-key actions and CHECKs off. The hook sums the copy's own rows, so a row that differs from its before-image
//! shows as a digest mismatch. A missing or conflicting row fails directly.

pub(super) mod appliers;
pub(super) mod difference;
mod fill;
pub(super) mod lookup;
mod undo;

use syncline_base::change::{
    BodyReader, Change, Commit, DeclaredTable, Decoder, Lineage, Object, ObjectKind, Op, Position,
    RowChange, SchemaStep, TableDigest, TableShape, Timestamp, ValueRef, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use self::appliers::TableStatements;
use super::capture::CaptureMode;
use super::meta::{log, state};
use super::schema::{self, Schema, apply_schema};
use super::{SqliteStore, recount};
use crate::Parts;
use crate::history::{self, diverged};

impl SqliteStore {
    pub(super) fn try_apply(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
    ) -> Result<Position, (usize, Error)> {
        self.begin().map_err(|e| (0, e))?;
        let mut done = 0;
        let applied = self.apply_each(lineage, commits, parts, &mut done);
        self.capture.mode = CaptureMode::Off;
        applied.map_err(|error| {
            let undone = self.rollback();
            (done, undone.err().unwrap_or(error))
        })
    }

    fn apply_each(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
        done: &mut usize,
    ) -> Result<Position> {
        if self.lineage != *lineage {
            history::check_lineage(&self.lineage, self.position.version, lineage)?;
            state::write_lineage(self.db, lineage)?;
        }
        for commit in commits {
            self.apply_one(lineage, commit, parts)?;
            *done += 1;
        }
        if self.releases_held {
            self.release_held(commits)?;
        }
        let group = self.group.as_mut().expect("open");
        if let Some(last) = commits.last() {
            group.at = last.header().at;
        }
        let (head, tag) = history::under(lineage, group.head, self.tag);
        let expected = self.position.version.0 + commits.len() as u64;
        assert_eq!(head.version.0, expected, "versions have no gap");
        group.head = head;
        let old_tag = std::mem::replace(&mut self.tag, tag);
        let old_lineage = std::mem::replace(&mut self.lineage, lineage.clone());
        let committed = self.commit_applied(commits);
        if committed.is_err() {
            self.tag = old_tag;
            self.lineage = old_lineage;
        }
        committed
    }

    fn commit_applied(&mut self, commits: &[Commit]) -> Result<Position> {
        self.append_log(commits)?;
        self.write_state()?;
        self.finish_commit()
    }

    fn apply_one(&mut self, lineage: &Lineage, commit: &Commit, parts: Parts<'_>) -> Result<()> {
        let header = commit.header();
        let head = self.group.as_ref().expect("open").head;
        history::check_place(&head, lineage, header)?;
        self.capture.clear();
        self.capture.mode = CaptureMode::Sum;
        let mut reader = BodyReader::default();
        if commit.parts() == 0 {
            self.apply_body(&mut reader, commit.body(), header.version, header.at)?;
        } else {
            history::each_part(commit, parts, |body| {
                log::append_part(self.db, header.version, body, self.compresses_log)?;
                *self.group().in_parts.entry(header.version).or_default() += body.len() as u64;
                self.apply_body(&mut reader, body, header.version, header.at)
            })?;
        }
        self.capture.mode = CaptureMode::Off;
        self.capture.flush_digests(&mut self.ledger);
        history::check_digest(self.ledger.total(), header)?;
        self.group.as_mut().expect("open").head = commit.position();
        Ok(())
    }

    /// Applies the entries of one part, in order.
    pub(crate) fn apply_body(
        &mut self,
        reader: &mut BodyReader,
        body: &[u8],
        version: Version,
        at: Timestamp,
    ) -> Result<()> {
        let mut decoder = Decoder(body);
        let (mut before, mut after) = (Vec::new(), Vec::new());
        while let Some(change) = reader.next(&mut decoder)? {
            match change {
                Change::Row(row) => {
                    row.values(&mut before, &mut after)?;
                    self.apply_row(reader.table(row.table), &row, &before, &after, version)?;
                }
                Change::Schema(step) => self.apply_logged_step(step)?,
                note if note.note().is_some() || note.awaits_quorum() => {}
                note if note.is_analyze() => self.request_statistics(),
                note if let Some(to) = note.compacts_to() => self.compaction_due = Some(to),
                note if note.is_vacuum() => self.is_vacuum_due = true,
                Change::Sequence { table, after, .. } => {
                    self.statements.sequences.set(self.db, &table, after)?
                }
                Change::Setting { name, after, .. } => self.set_setting(&name, after)?,
                Change::Request { id, response } => {
                    self.store_request(&id, response, version, at)?
                }
            }
            self.check_hook()?;
        }
        Ok(())
    }

    fn apply_logged_step(&mut self, mut step: SchemaStep) -> Result<()> {
        // An adoption may not know how the table that it replaces was defined. The commit's digest checks the outcome.
        if let SchemaStep::Drop(table) = &mut step
            && self.capture.mode == CaptureMode::Sum
            && *table == schema::drift::unknown_table(&table.name)
            && let Some(own) = self.namesake(table).filter(|own| schema::has_rows(own))
        {
            table.sql.clone_from(&own.sql);
        }
        if matches!(step, SchemaStep::Drop(_)) {
            self.applied_drops.extend(step.tables().into_iter().map(String::from));
        }
        // A copy that reports divergence is rebuilt. After a plain SQL error it would retry forever.
        self.apply_step(&step).map_err(|error| {
            if error.code() == codes::SQLITE_ERROR && self.contradicts(&step) {
                return Error::diverged(codes::STEP_REFUSED, error.message());
            }
            error
        })
    }

    pub(crate) fn check_hook(&mut self) -> Result<()> {
        self.capture.take_failure().map_or(Ok(()), Err)
    }

    fn appliers(
        &mut self,
        table: &DeclaredTable,
        version: Version,
    ) -> Result<&mut TableStatements> {
        let missing =
            |what: &str| diverged(version, format_args!("the table {:?} {what}", table.name));
        let (db, shapes) = (self.db, &self.schema.shapes);
        let prepare = || {
            let shape = shapes.get(&table.name).ok_or_else(|| missing("is not here"))?;
            TableStatements::new(db, shape)
        };
        let statements = self.appliers.of(&table.name, prepare)?;
        if statements.by_rowid != table.by_rowid {
            return Err(missing("has another key here"));
        }
        Ok(statements)
    }

    pub(crate) fn apply_row(
        &mut self,
        table: &DeclaredTable,
        row: &RowChange<'_>,
        before: &[ValueRef<'_>],
        after: &[ValueRef<'_>],
        version: Version,
    ) -> Result<()> {
        let db = self.db;
        // The digest of what the hook reports shows a row that was not as the commit says.
        let is_checked = self.capture.mode == CaptureMode::Sum;
        let t = self.appliers(table, version)?;
        for (image, values) in [(&row.before, before), (&row.after, after)] {
            if image.is_some() && values.len() != t.stored {
                return Err(diverged(
                    version,
                    format_args!("the table {:?} has other columns here", table.name),
                ));
            }
        }
        let old = TableStatements::numbered(row.before.and_then(|i| i.rowid), before);
        let new = TableStatements::numbered(row.after.and_then(|i| i.rowid), after);
        let ran = match row.op {
            Op::Insert => t.insert.execute(&new),
            Op::Delete => t.run_delete(&old),
            Op::Update if is_checked => t.run_partial_update(db, &old, new),
            Op::Update => t.run_update(&old, new),
        };
        ran.map_err(|error| conflict_as_diverged(error, version, &table.name))?;
        if db.changes() != 1 {
            return Err(diverged(
                version,
                format_args!("a row of {:?} that changes is not here", table.name),
            ));
        }
        Ok(())
    }

    /// Inserts one row of a table that [`fill`](Self::fill) made.
    pub(crate) fn insert_row(
        &mut self,
        table: &DeclaredTable,
        rowid: Option<i64>,
        values: &[ValueRef<'_>],
    ) -> Result<()> {
        let numbered = TableStatements::numbered(rowid, values);
        let db = self.db;
        let statements = self.appliers(table, Version(0))?;
        if rowid.is_some() && !table.by_rowid {
            return statements.insert_with_hidden_rowid(db, &numbered);
        }
        statements.insert.execute(&numbered)
    }

    /// Applies a schema step and updates the cached schema and the digests.
    pub(crate) fn apply_step(&mut self, step: &SchemaStep) -> Result<()> {
        self.mark_schema_changed();
        self.capture.flush_digests(&mut self.ledger);
        let mode = std::mem::replace(&mut self.capture.mode, CaptureMode::Off);
        apply_schema::apply(self.db, self.client.authorizer(), step)?;
        if step.begins_format_2() {
            state::require_layout_2(self.db)?;
        }
        let steps = std::slice::from_ref(step);
        if let Some(object) = self.schema.follow(self.db, step)? {
            match step {
                SchemaStep::Create(_) => self.object_created(object),
                _ => self.objects_changed(std::slice::from_ref(object)),
            }
            // Only an alteration needs the former schema.
            self.update_digests(steps, &Schema::default())?;
        } else {
            let after = self.schema.load_again(self.db)?;
            let before = std::mem::replace(&mut self.schema, after);
            self.objects_changed(&self.schema.changed_since(&before));
            apply_schema::check_outcome(step, &before, &self.schema)?;
            self.update_digests(steps, &before)?;
        }
        self.capture.mode = mode;
        Ok(())
    }

    /// Updates the digests after schema steps. `self.schema` must already be the new schema.
    pub(crate) fn update_digests(&mut self, steps: &[SchemaStep], before: &Schema) -> Result<()> {
        // A trigger may have the name of a table.
        let is_table = |object: &Object| object.kind == ObjectKind::Table;
        for step in steps {
            self.note_renamed_parent(step);
            match step {
                SchemaStep::Create(object) if is_table(object) => {
                    if let Some(shape) = self.schema.shapes.get(&object.name) {
                        let empty = TableDigest::empty(shape.fingerprint());
                        self.ledger.set(&object.name, empty);
                    }
                }
                SchemaStep::Drop(object) if is_table(object) => self.ledger.remove(&object.name),
                SchemaStep::Create(_) | SchemaStep::Drop(_) => {}
                SchemaStep::Alter { objects, .. } => {
                    for (was, is) in objects.iter().filter(|(was, _)| is_table(was)) {
                        self.update_altered_digest(&was.name, &is.name, before)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn update_altered_digest(&mut self, was: &str, is: &str, before: &Schema) -> Result<()> {
        let (Some(old), Some(new)) = (before.shapes.get(was), self.schema.shapes.get(is)) else {
            return Ok(());
        };
        let digest = self.digest_after_alter(was, old, new)?;
        self.ledger.remove(was);
        self.ledger.set(is, digest);
        Ok(())
    }

    /// Renames and columns that are NULL in every row cost nothing; whatever may have changed a stored value
    /// recounts the table.
    fn digest_after_alter(
        &self,
        name: &str,
        old: &TableShape,
        new: &TableShape,
    ) -> Result<TableDigest> {
        if schema::keeps_values(self.db, old, new)? {
            let same = self.ledger.get(name).copied();
            let same = same.unwrap_or_else(|| TableDigest::empty(new.fingerprint()));
            return Ok(TableDigest { fingerprint: new.fingerprint(), ..same });
        }
        recount::table(self.db, new)
    }

    pub(crate) fn set_setting(&mut self, name: &str, value: i64) -> Result<()> {
        match name {
            "user_version" | "application_id" => {
                self.db.execute_batch(&format!("PRAGMA main.{name} = {value}"))
            }
            _ => Err(Error::corrupt(
                codes::FORMAT_CORRUPT,
                format!("a commit sets the unknown {name:?}"),
            )),
        }
    }
}

fn conflict_as_diverged(error: Error, version: Version, table: &str) -> Error {
    match error.code() {
        codes::SQLITE_CONSTRAINT | "SQLITE_MISMATCH" => {
            diverged(version, format_args!("in {table:?}, {}", error.message())).source(error)
        }
        _ => error,
    }
}
