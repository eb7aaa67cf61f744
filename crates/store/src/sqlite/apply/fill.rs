//! Fills an empty copy from a snapshot. This is the last resort of healing, and how an in-memory copy starts.
//!
//! Rows are read in one transaction of the source and summed as they are stored. Stored responses are copied too. If
//! the sum differs from the source's digest, the source is damaged and nothing is kept, unless the caller accepts that.

use syncline_base::change::{
    DatabaseDigest, DeclaredTable, Object, Position, SchemaStep, TableDigest, TableShape, ValueRef,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::history::{rows_invalid, source_damaged};
use crate::sqlite::capture::CaptureMode;
use crate::sqlite::meta::state;
use crate::sqlite::schema::{self, apply_schema, has_rows, sequences};
use crate::sqlite::{SqliteStore, connection};
use crate::{SnapshotItem, Source};

/// Called if the source's rows do not match its digest. An error aborts the fill.
type OnDamage<'a> = &'a mut dyn FnMut(Error) -> Result<()>;

impl SqliteStore {
    /// Fills this empty copy from `source`, in one transaction.
    ///
    /// Uses a rollback journal: a WAL would hold every page twice, which doubles the memory of an in-memory copy.
    ///
    /// Fails with `SOURCE_DAMAGED`, nothing kept, if the source's rows do not give the digest that it
    /// claims.
    pub fn fill(&mut self, source: &mut dyn Source) -> Result<Position> {
        let filled = self.fill_by(source, &mut Err);
        filled.map_err(|error| match error.code() {
            codes::ROWS_INVALID => {
                let hint = "run `syncline verify` at the writer: its rows were changed outside \
                            Syncline, or an index is corrupt";
                Error::corrupt(codes::SOURCE_DAMAGED, error.message()).hint(hint)
            }
            _ => error,
        })?;
        Ok(self.position())
    }

    /// Like [`fill`](Self::fill), but accepts a damaged source: the copy takes the source's digests, and the damage is
    /// returned. Rows that violate the schema still fail with `ROWS_INVALID`.
    pub fn fill_as_found(&mut self, source: &mut dyn Source) -> Result<Option<Error>> {
        let mut damage = None;
        self.fill_by(source, &mut |damaged| {
            damage = Some(damaged);
            Ok(())
        })?;
        Ok(damage)
    }

    fn fill_by(&mut self, source: &mut dyn Source, damaged: OnDamage<'_>) -> Result<()> {
        connection::use_rollback_journal(self.db)?;
        self.begin()?;
        let filled = self.fill_inside(source, damaged);
        if filled.is_err() {
            self.capture.mode = CaptureMode::Off;
            self.rollback()?;
            self.load()?;
        }
        connection::use_wal(self.db, &self.path)?;
        filled.map_err(|error| match error.code() {
            codes::SQLITE_CONSTRAINT => rows_invalid(error.message()),
            _ => error,
        })
    }

    fn fill_inside(&mut self, source: &mut dyn Source, damaged: OnDamage<'_>) -> Result<()> {
        self.mark_schema_changed();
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
        self.capture.mode = CaptureMode::Off;
        // Inserting the rows advanced the AUTOINCREMENT counters.
        sequences::replace_all(self.db, &counted)?;
        self.capture.flush_digests(&mut self.ledger);
        if self.ledger.total() != standing.position.digest {
            let claimed = source.digests()?;
            let error = source_damaged(&standing, self.ledger.digest(), &claimed);
            if claimed.total() != standing.position.digest {
                return Err(error);
            }
            damaged(error)?;
            self.claim(&claimed);
        }
        source.answers(standing.position.version, &mut |answer| self.insert_response(answer))?;
        state::write_lineage(self.db, &standing.lineage)?;
        self.set_head(standing.position, standing.at);
        self.lineage = standing.lineage;
        self.tag = standing.tag;
        self.reload_schema()?;
        apply_schema::check_objects(&self.schema, &objects)?;
        self.prepare_commit()?;
        self.finish_commit().map(drop)
    }

    /// Takes the source's digests regardless of the rows.
    fn claim(&mut self, claimed: &DatabaseDigest) {
        for (name, table) in claimed.tables() {
            self.ledger.set(name, *table);
        }
    }

    fn fill_one(&mut self, item: SnapshotItem<'_>) -> Result<()> {
        match item {
            SnapshotItem::Object(object) if has_rows(object) => self.fill_table(object),
            SnapshotItem::Object(object) => {
                self.capture.mode = CaptureMode::Off;
                let step = SchemaStep::Create(object.clone());
                apply_schema::apply(self.db, self.client.authorizer(), &step)
            }
            SnapshotItem::Row { table, rowid, values } => self.fill_row(table, rowid, values),
            SnapshotItem::Sequence(..) => Ok(()),
            SnapshotItem::Setting(name, value) => self.set_setting(name, value),
        }
    }

    fn fill_table(&mut self, object: &Object) -> Result<()> {
        self.capture.mode = CaptureMode::Off;
        self.capture.flush_digests(&mut self.ledger);
        let step = SchemaStep::Create(object.clone());
        apply_schema::apply(self.db, self.client.authorizer(), &step)?;
        if step.begins_format_2() {
            state::require_layout_2(self.db)?;
        }
        let shape = schema::shape(self.db, object, self.schema.replicates_rowids())?;
        self.ledger.set(&object.name, TableDigest::empty(shape.fingerprint()));
        self.schema.shapes.insert(object.name.clone(), shape);
        self.capture.set_schema(self.db, &self.schema);
        self.capture.mode = CaptureMode::Sum;
        Ok(())
    }

    fn fill_row(&mut self, table: &str, rowid: Option<i64>, values: &[ValueRef<'_>]) -> Result<()> {
        let is_keyed = |shape: &TableShape| !shape.keyed_by_rowid();
        let is_hidden = rowid.is_some() && self.schema.shapes.get(table).is_some_and(is_keyed);
        let declared =
            DeclaredTable { name: table.to_owned(), by_rowid: rowid.is_some() && !is_hidden };
        self.insert_row(&declared, rowid, values)?;
        self.check_hook()
    }
}
