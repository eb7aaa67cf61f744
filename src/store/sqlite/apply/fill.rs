//! A full copy: HEAL's last rung, and how a copy in memory begins.
//!
//! Rows are read in one read transaction of the source, at its position, and recounted as they are
//! stored. What clients' writes were answered comes along, so that a retry has no second effect here either.
//! If the sum is not what the source claims, the *source* is damaged: nothing is kept, unless the
//! caller wants to see what is there.

use crate::change::{
    DatabaseDigest, DeclaredTable, Object, Position, SchemaStep, TableDigest, ValueRef,
};
use crate::error::{Error, Result};
use crate::store::history::{rows_invalid, source_damaged};
use crate::store::sqlite::capture::Mode;
use crate::store::sqlite::meta::state;
use crate::store::sqlite::schema::{self, apply_schema, has_rows, sequences};
use crate::store::sqlite::{SqliteStore, connection};
use crate::store::{SnapshotItem, Source};

/// Asked about a source whose rows do not give its digest: fails if nothing is to be kept.
type Damaged<'a> = &'a mut dyn FnMut(Error) -> Result<()>;

impl SqliteStore {
    /// Fills this empty copy from `source`, in one transaction.
    ///
    /// With a rollback journal, where new pages go to their place at once: a write-ahead log would hold every
    /// page a second time, and with a copy in memory that is twice the memory.
    ///
    /// Fails with `SOURCE_DAMAGED`, nothing kept, if the source's rows do not give the digest that it
    /// claims.
    pub fn fill(&mut self, source: &mut dyn Source) -> Result<Position> {
        let filled = self.fill_by(source, &mut Err);
        filled.map_err(|error| match error.code() {
            "ROWS_INVALID" => {
                Error::corrupt("SOURCE_DAMAGED", error.message()).hint(error.hint_text())
            }
            _ => error,
        })?;
        Ok(self.position())
    }

    /// The same, also with rows that do not give the digest that the source claims: then this copy claims it,
    /// too, and the error that says so is given. Rows that the schema does not allow are refused
    /// (`ROWS_INVALID`).
    pub(crate) fn fill_as_found(&mut self, source: &mut dyn Source) -> Result<Option<Error>> {
        let mut damage = None;
        self.fill_by(source, &mut |damaged| {
            damage = Some(damaged);
            Ok(())
        })?;
        Ok(damage)
    }

    fn fill_by(&mut self, source: &mut dyn Source, damaged: Damaged<'_>) -> Result<()> {
        connection::use_rollback_journal(self.db)?;
        self.begin()?;
        let filled = self.fill_inside(source, damaged);
        if filled.is_err() {
            self.capture.mode = Mode::Off;
            self.rollback()?;
            self.load()?;
        }
        connection::use_log(self.db, &self.path)?;
        filled.map_err(|error| match error.code() {
            "SQLITE_CONSTRAINT" => rows_invalid(error.message()),
            _ => error,
        })
    }

    fn fill_inside(&mut self, source: &mut dyn Source, damaged: Damaged<'_>) -> Result<()> {
        self.group_schema_changes();
        self.capture.clear();
        let (mut counted, mut objects) = (Vec::new(), Vec::new());
        let standing = source.snapshot(&mut |item| {
            match item {
                SnapshotItem::Sequence(table, seq) => counted.push((table.to_owned(), seq)),
                SnapshotItem::Object(object) => objects.push(object.clone()),
                _ => {}
            }
            self.fill_one(item)
        })?;
        self.capture.mode = Mode::Off;
        // Filling has counted, too.
        sequences::clear(self.db)?;
        for (table, seq) in counted {
            sequences::set(self.db, &table, Some(seq))?;
        }
        self.capture.settle(&mut self.ledger);
        if self.ledger.total() != standing.position.digest {
            let claimed = source.digests()?;
            let error = source_damaged(&standing, self.ledger.digest(), &claimed);
            if claimed.total() != standing.position.digest {
                return Err(error);
            }
            damaged(error)?;
            self.claim(&claimed);
        }
        source.answers(standing.position.version, &mut |answer| self.keep_answer(answer))?;
        state::write_lineage(self.db, &standing.lineage)?;
        self.set_head(standing.position, standing.at);
        self.lineage = standing.lineage;
        self.tag = standing.tag;
        self.reload_schema()?;
        apply_schema::check_made_of(&self.schema, &objects)?;
        self.prepare_commit()?;
        self.finish_commit().map(drop)
    }

    /// Makes the digests those, whatever the rows give.
    fn claim(&mut self, claimed: &DatabaseDigest) {
        for (name, table) in claimed.tables() {
            self.ledger.set(name, *table);
        }
    }

    fn fill_one(&mut self, item: SnapshotItem<'_>) -> Result<()> {
        match item {
            SnapshotItem::Object(object) if has_rows(object) => self.fill_table(object),
            SnapshotItem::Object(object) => {
                self.capture.mode = Mode::Off;
                let step = SchemaStep::Create(object.clone());
                apply_schema::carry_out(self.db, self.client.guard(), &step)
            }
            SnapshotItem::Row { table, rowid, values } => self.fill_row(table, rowid, values),
            SnapshotItem::Sequence(..) => Ok(()),
            SnapshotItem::Setting(name, value) => self.set_setting(name, value),
        }
    }

    fn fill_table(&mut self, object: &Object) -> Result<()> {
        self.capture.mode = Mode::Off;
        self.capture.settle(&mut self.ledger);
        let step = SchemaStep::Create(object.clone());
        apply_schema::carry_out(self.db, self.client.guard(), &step)?;
        let shape = schema::shape(self.db, object)?;
        self.ledger.set(&object.name, TableDigest::empty(shape.fingerprint()));
        self.schema.shapes.insert(object.name.clone(), shape);
        self.capture.set_schema(self.db, &self.schema);
        self.capture.mode = Mode::Sum;
        Ok(())
    }

    fn fill_row(&mut self, table: &str, rowid: Option<i64>, values: &[ValueRef<'_>]) -> Result<()> {
        let declared = DeclaredTable { name: table.to_owned(), by_rowid: rowid.is_some() };
        self.insert_row(&declared, rowid, values)?;
        self.hook_failed()
    }
}
