//! Handles rows that differ from the history: repairs them from the log, or adopts them as a new commit.

use std::sync::Arc;

use crate::change::{
    Commit, DatabaseDigest, DeclaredTable, Fingerprint, ObjectKind, SchemaStep, TableDigest,
    Timestamp, Version, quoted,
};
use crate::codes;
use crate::error::{Error, Kind, Result};
use crate::store::history::rows_invalid;
use crate::store::ledger::Ledger;
use crate::store::sqlite::capture::CaptureMode;
use crate::store::sqlite::raw::Db;
use crate::store::sqlite::schema::sequences;
use crate::store::sqlite::{SqliteStore, Sync, recount};
use crate::store::vfs::MemoryDisk;
use crate::store::{Source, Store};

impl SqliteStore {
    fn mismatched_tables(&mut self) -> Result<Vec<(String, TableDigest)>> {
        let found: DatabaseDigest = recount::database(self.db)?;
        let wrong = |(name, table): (&str, &TableDigest)| {
            (self.ledger.get(name) != Some(table)).then(|| (name.to_owned(), *table))
        };
        Ok(found.tables().filter_map(wrong).collect())
    }

    /// Replaces the digests with recounted ones.
    pub(crate) fn count_again(&mut self) -> Result<()> {
        self.ledger = Ledger::new(recount::database(self.db)?);
        Ok(())
    }

    /// Logs each mismatched table in the open unit as dropped and recreated with its current rows. The table is not
    /// touched.
    pub(crate) fn restate_tables(&mut self) -> Result<()> {
        // Recreating a table would reset its AUTOINCREMENT counter to its highest row.
        self.unit().watch.sequence = true;
        for (name, found) in self.mismatched_tables()? {
            self.restate_table(&name, found.fingerprint)?;
        }
        Ok(())
    }

    pub(super) fn restate_table(&mut self, name: &str, fingerprint: Fingerprint) -> Result<()> {
        let of_table: Vec<_> = self
            .objects()
            .filter(|object| object.table.eq_ignore_ascii_case(name))
            .filter(|object| object.kind != ObjectKind::View)
            .cloned()
            .collect();
        let table = of_table.iter().find(|object| object.kind == ObjectKind::Table);
        let Some(table) = table.cloned() else { return Ok(()) };
        self.capture.flush_digests(&mut self.ledger);
        self.capture.record_step(&SchemaStep::Drop(table.clone()));
        self.capture.record_step(&SchemaStep::Create(table));
        self.ledger.set(name, TableDigest::empty(fingerprint));
        self.capture.record_table(self.db, name)?;
        self.capture.flush_digests(&mut self.ledger);
        for object in of_table.into_iter().filter(|object| object.kind != ObjectKind::Table) {
            self.capture.record_step(&SchemaStep::Create(object));
        }
        Ok(())
    }

    /// Commits [`restate_tables`](Self::restate_tables) on a copy in follow mode. Returns `None` if all tables match.
    ///
    /// Fails if one of those tables breaks a CHECK, NOT NULL or a foreign key.
    pub(crate) fn restated(&mut self, at: Timestamp) -> Result<Option<Commit>> {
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

    /// In the open group: writes back the rows that the history gives, table by table.
    ///
    /// Fails with `REPAIR_IMPOSSIBLE` if the log does not reach back to the beginning.
    pub(crate) fn repair_tables(&mut self) -> Result<()> {
        let db = self.db;
        let mut history = self.replayed_history()?;
        for (name, _) in self.mismatched_tables()? {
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
            return Err(repair_impossible("the log does not reach back to the first commit"));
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
            history.apply(&lineage, &commits, &mut |c, i| self.part(c.version(), i))?;
        }
    }
}

fn repair_impossible(why: &str) -> Error {
    Error::new(
        Kind::Diverged,
        codes::REPAIR_IMPOSSIBLE,
        format!("the old rows cannot be written back: {why}"),
    )
    .hint("promote a reader that is verified, or accept the current rows with `verify --adopt`")
}
