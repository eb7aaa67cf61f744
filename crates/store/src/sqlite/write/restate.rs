//! Handles rows and schema objects that differ from the history: repairs them from the log, or adopts them as a new commit.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use syncline_base::change::{
    Commit, DatabaseDigest, DeclaredTable, Object, ObjectKind, SchemaStep, TableDigest, Timestamp,
    Version, quoted,
};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::history::rows_invalid;
use crate::ledger::Ledger;
use crate::sqlite::capture::CaptureMode;
use crate::sqlite::meta::state;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::drift::{only_in, unknown_table};
use crate::sqlite::schema::{SETTINGS, has_rows, is_virtual_sql, sequences, settings};
use crate::sqlite::{SqliteStore, Sync, recount};
use crate::vfs::MemoryDisk;
use crate::{Source, Store};

const LOG_INCOMPLETE: &str = "the log does not reach back to the first commit";

impl SqliteStore {
    fn mismatched_tables(&mut self) -> Result<Vec<(String, TableDigest)>> {
        let found: DatabaseDigest = recount::database(self.db)?;
        let wrong = |(name, table): (&str, &TableDigest)| {
            (self.ledger.get(name) != Some(table)).then(|| (name.to_owned(), *table))
        };
        Ok(found.tables().filter_map(wrong).collect())
    }

    /// Replaces the digests with recounted ones.
    pub fn count_again(&mut self) -> Result<()> {
        self.ledger = Ledger::new(recount::database(self.db)?);
        Ok(())
    }

    /// Logs each mismatched table in the open unit as dropped and recreated with its current rows. The table is not
    /// touched.
    pub fn restate_tables(&mut self) -> Result<()> {
        // Recreating a table would reset its AUTOINCREMENT counter to its highest row.
        self.unit().watch.sequence = true;
        self.group().adopts_schema = true;
        let found: Vec<Object> = self.objects().cloned().collect();
        let mut names: Vec<String> =
            self.mismatched_tables()?.into_iter().map(|(name, _)| name).collect();
        let committed = match self.committed_schema() {
            Some(committed) => committed,
            None => self.estimate_committed_schema()?,
        };
        // An index or a trigger is restated with its table, which also suits a copy that was made after the change.
        let differing = only_in(&committed, &found).into_iter().chain(only_in(&found, &committed));
        names.extend(differing.map(|object| object.table.clone()));
        self.restate(&names, &committed)
    }

    /// Adds `user_version` and `application_id` to an adoption. Their committed values are unknown, so an undo keeps them.
    pub fn restate_settings(&mut self) -> Result<()> {
        if !self.unit_moved() {
            return Ok(());
        }
        for (name, value) in SETTINGS.into_iter().zip(settings(self.db)?) {
            self.capture.spool.tail.setting(name, value, value);
        }
        self.capture.spool.entry_ended()
    }

    /// The stored digests name the committed tables, but cannot tell which of them was altered, or how.
    fn estimate_committed_schema(&self) -> Result<Vec<Object>> {
        let names = state::table_names(self.db)?;
        let stored = |name: &String| Some((name.clone(), *self.ledger.get(name)?));
        let digest: DatabaseDigest = names.iter().filter_map(stored).collect();
        let mut objects: Vec<Object> = self.objects().cloned().collect();
        if digest.total() == self.position.digest {
            objects.retain(|object| !has_rows(object) || names.contains(&object.name));
        } else {
            objects.retain(|object| !has_rows(object));
            objects.extend(names.iter().map(|name| unknown_table(name)));
        }
        Ok(objects)
    }

    /// Logs the named tables and views as dropped from the `committed` schema, and created as the file has them.
    pub(super) fn restate(&mut self, names: &[String], committed: &[Object]) -> Result<()> {
        let names: BTreeSet<String> = names.iter().map(|name| name.to_ascii_lowercase()).collect();
        let is_named = |object: &&Object| names.contains(&object.table.to_ascii_lowercase());
        self.capture.flush_digests(&mut self.ledger);

        // All drops come first, because a name may have passed to another object.
        let mut old: Vec<&Object> = committed.iter().filter(is_named).collect();
        old.retain(|object| matches!(object.kind, ObjectKind::Table | ObjectKind::View));
        old.sort_by_key(|object| !is_virtual_sql(object));
        for object in old {
            self.capture.record_step(&SchemaStep::Drop(object.clone()));
            // A table that is gone has no entry here, but its stored digest must be deleted too.
            self.ledger.set(&object.name, TableDigest::empty(Default::default()));
            self.ledger.remove(&object.name);
        }

        let mut new: Vec<Object> = self.objects().filter(is_named).cloned().collect();
        new.sort_by_key(|object| (!has_rows(object), object.kind));
        for object in new {
            self.capture.record_step(&SchemaStep::Create(object.clone()));
            if has_rows(&object) {
                let fingerprint = self.schema.shapes[&object.name].fingerprint();
                self.ledger.set(&object.name, TableDigest::empty(fingerprint));
                self.capture.record_table(self.db, &object.name)?;
                self.capture.flush_digests(&mut self.ledger);
            }
        }
        Ok(())
    }

    /// Commits [`restate_tables`](Self::restate_tables) on a copy in follow mode. Returns `None` if all tables match.
    ///
    /// Fails if one of those tables breaks a CHECK, NOT NULL or a foreign key.
    pub fn restated(&mut self, at: Timestamp) -> Result<Option<Commit>> {
        let wrong = self.mismatched_tables()?;
        if wrong.is_empty() {
            return Ok(None);
        }
        // Constraints are not checked in follow mode.
        self.serve_clients()?;
        self.check_constraints(&wrong)?;
        self.follow()?;
        self.begin()?;
        self.begin_unit(false)?;
        self.restate_tables()?;
        self.commit_unit(at, None)?;
        let commit = self.group_commits().first().cloned();
        self.commit()?;
        Ok(commit)
    }

    fn check_constraints(&self, tables: &[(String, TableDigest)]) -> Result<()> {
        let mut broken = None;
        for (name, _) in tables {
            self.db.query(&format!("PRAGMA main.quick_check({})", quoted(name)), &[], |row| {
                let said = row.text(0)?;
                broken = broken.take().or_else(|| (said != "ok").then(|| said.to_owned()));
                Ok(())
            })?;
        }
        let concerned =
            |table: &str| tables.iter().any(|(name, _)| name.eq_ignore_ascii_case(table));
        self.db.query("PRAGMA main.foreign_key_check", &[], |row| {
            let (child, parent) = (row.text(0)?.to_owned(), row.text(2)?);
            if broken.is_none() && (concerned(&child) || concerned(parent)) {
                broken = Some(format!("FOREIGN KEY constraint failed in {child}, to {parent}"));
            }
            Ok(())
        })?;
        broken.map_or(Ok(()), |what| Err(rows_invalid(&what)))
    }

    /// In the open group: writes back the schema and the rows that the history gives.
    ///
    /// Fails with `REPAIR_IMPOSSIBLE` if that takes a log that reaches back to the beginning, and there is none.
    pub fn repair_tables(&mut self) -> Result<()> {
        let mut committed =
            self.committed_schema().ok_or_else(|| repair_impossible(LOG_INCOMPLETE))?;
        committed.sort_by_key(|object| object.kind);
        let found: Vec<Object> = self.objects().cloned().collect();
        let counters = self.read_sequences()?;
        let mut extra = only_in(&found, &committed);
        extra.sort_by_key(|object| (Reverse(object.kind), has_rows(object)));
        for object in extra {
            self.apply_step(&SchemaStep::Drop(object.clone()))?;
        }
        for table in only_in(&committed, &found).into_iter().filter(|it| has_rows(it)) {
            self.apply_step(&SchemaStep::Create(table.clone()))?;
            if self.schema.shapes[&table.name].autoincrement {
                let counter = match counters.get(&table.name) {
                    None => self.replayed_history()?.read_sequences()?.get(&table.name),
                    kept => kept,
                };
                sequences::set(self.db, &table.name, counter)?;
            }
        }
        for (name, table) in state::digests(self.db, &self.schema)?.tables() {
            self.ledger.set(name, *table);
        }
        self.repair_rows()?;
        // A unique index may fit only the repaired rows.
        for object in committed {
            if self.namesake(&object).is_none() {
                self.apply_step(&SchemaStep::Create(object)).map_err(explain_dependent_write)?;
            }
        }
        Ok(())
    }

    fn repair_rows(&mut self) -> Result<()> {
        let db = self.db;
        let mismatched = self.mismatched_tables()?;
        if mismatched.is_empty() {
            return Ok(());
        }
        let mut history = self.replayed_history()?;
        for (name, _) in mismatched {
            self.capture.mode = CaptureMode::Off;
            db.execute_batch(&format!("DELETE FROM main.{}", quoted(&name)))?;
            let rows: &mut SqliteStore = &mut history;
            let Some(shape) = rows.schema.shapes.get(&name).cloned() else { continue };
            let declared = DeclaredTable { name: name.clone(), by_rowid: shape.keyed_by_rowid() };
            let from: Db = rows.db;
            let mut write_back = || {
                recount::each_row(from, &shape, |rowid, values| {
                    self.insert_row(&declared, rowid, values)
                })
            };
            match shape.autoincrement {
                true => sequences::preserving(db, &name, write_back)?,
                false => write_back()?,
            }
        }
        let still = self.mismatched_tables()?;
        match still.first() {
            None => Ok(()),
            Some((name, _)) => Err(repair_impossible(&format!("{name:?} still disagrees"))),
        }
    }

    /// The whole log, applied to an empty copy in memory.
    fn replayed_history(&mut self) -> Result<SqliteStore> {
        if self.oldest()? != Some(Version(1)) {
            return Err(repair_impossible(LOG_INCOMPLETE));
        }
        let disk = Arc::new(MemoryDisk::new());
        let mut history = SqliteStore::open(disk, "/history.db".as_ref(), Sync::Off, u64::MAX)?;
        history.follow()?;
        let lineage = self.lineage.clone();
        loop {
            let commits = self.after(history.position.version, 8 << 20)?;
            if commits.is_empty() {
                return Ok(history);
            }
            history
                .apply(&lineage, &commits, &mut |c, i| self.part(c.version(), i))
                .map_err(explain_dependent_write)?;
        }
    }
}

/// A commit that builds on the other program's change does not fit the history without it.
fn explain_dependent_write(error: Error) -> Error {
    if error.kind() != Kind::Diverged && error.code() != codes::SQLITE_CONSTRAINT {
        return error;
    }
    repair_impossible(&format!("a commit depends on a change made outside Syncline ({})", error.message()))
        .hint("nothing was changed; run `syncline verify --adopt`, then correct the rows and the schema with SQL")
}

fn repair_impossible(why: &str) -> Error {
    Error::new(
        Kind::Diverged,
        codes::REPAIR_IMPOSSIBLE,
        format!("the old rows cannot be written back: {why}"),
    )
    .hint("undo the change with the program that made it, or accept it with `verify --adopt`; or, if a follower passes \
         `syncline verify`, promote it and run `verify --repair` here again, which then copies its rows")
}
