//! Running one client statement inside a unit, so that the capture holds what SQLite kept.

use std::collections::HashMap;

use super::group::{Point, Watch};
use crate::change::{BodyReader, Change, Decoder, Value, ValueRef};
use crate::error::{Error, Result};
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::capture::{CapturedTable, Mode};
use crate::store::sqlite::client::Budget;
use crate::store::sqlite::client::authorizer::Facts;
use crate::store::sqlite::client::like::stored_like;
use crate::store::sqlite::client::statement::{Statement, StatementResult};
use crate::store::sqlite::recount::stored_row;
use crate::store::sqlite::schema::keys::key_of;

/// How far the damage of a statement that failed goes.
#[derive(Debug)]
pub(crate) enum Failed {
    /// The statement failed; the unit goes on with what it had (or with what OR FAIL kept).
    Statement(Error),
    /// The statement left something that must not stay: the unit has to be undone.
    Unit(Error),
    /// SQLite ended the whole transaction, with everybody's units in it.
    Transaction(Error),
}

impl SqliteStore {
    /// Runs one statement of a client's in the open unit.
    pub(crate) fn run(
        &mut self,
        statement: &Statement,
        budget: Budget<'_>,
    ) -> Result<StatementResult, Failed> {
        let prepared = self.client.prepared(&statement.sql).map_err(Failed::Statement)?;
        let (facts, readonly) = (prepared.facts, prepared.readonly);
        let stores_like = prepared.stores_like || self.schema.stores_like;
        let counts_rows = !readonly && !prepared.changes_schema();
        self.context.stream().changed_before = self.db.total_changes();
        if readonly {
            let ran = self.client.run(statement, budget, &self.deadline);
            return ran.map_err(Failed::Statement);
        }
        if self.client.has_case_sensitive_like() && stores_like {
            return Err(Failed::Statement(stored_like()));
        }
        let point = self.point();
        let Facts { counts, sequence, pragma, .. } = facts;
        let watch = Watch { counts, sequence, settings: pragma };
        self.watch(watch).map_err(Failed::Unit)?;
        // The rows of what a statement makes are read back; an ALTER changes none that are reported.
        self.capture.mode = if facts.creates || facts.alters { Mode::Off } else { Mode::Record };
        let ran = self.client.run(statement, budget, &self.deadline);
        self.capture.mode = Mode::Record;
        if counts_rows {
            let mut stream = self.context.stream();
            stream.changes = self.db.changes();
            stream.total_changes += self.db.total_changes() - stream.changed_before;
            stream.changed_before = self.db.total_changes();
        }
        let unheard = self.capture.take_failure();
        if self.db.is_autocommit() {
            let error = ran.err().or(unheard);
            return Err(Failed::Transaction(error.unwrap_or_else(transaction_ended)));
        }
        let unheard = unheard.or_else(|| self.capture.store_decimals(self.db, &self.schema).err());
        match (ran, unheard) {
            (_, Some(error)) => Err(Failed::Unit(error)),
            (Ok(result), None) => {
                if facts.is_schema() {
                    self.capture_schema(facts.alters).map_err(Failed::Unit)?;
                }
                if facts.drops {
                    self.check_key_count().map_err(Failed::Unit)?;
                }
                self.complete_capture().map_err(Failed::Unit)?;
                Ok(result)
            }
            (Err(error), None) => {
                // OR FAIL keeps rows, of full-text tables too, but not what AUTOINCREMENT counted.
                self.unit().watch.sequence |= facts.counts;
                self.flush_virtual_tables().map_err(Failed::Unit)?;
                Err(self.after_failure(error, &point))
            }
        }
    }

    /// SQLite undid the statement, or kept its rows (OR FAIL); the hook heard of neither.
    fn after_failure(&mut self, error: Error, point: &Point) -> Failed {
        if !self.moved_since(point) {
            return self
                .capture
                .resolve_doubts(self.db)
                .map_or_else(Failed::Unit, |()| Failed::Statement(error));
        }
        #[cfg(feature = "planted")]
        if crate::planted("phantom-rows") {
            return Failed::Statement(error);
        }
        if !error.code().starts_with("SQLITE_") {
            return Failed::Unit(error);
        }
        let recovered = match self.kept(point) {
            Ok(Kept::All) => self.capture.resolve_doubts(self.db),
            Ok(Kept::Nothing) => self.went_back_to(point),
            Ok(Kept::Some) => return Failed::Unit(error),
            Err(other) => Err(other),
        };
        recovered.map_or_else(Failed::Unit, |()| Failed::Statement(error))
    }

    /// Compares what was captured since `point` with what is stored.
    fn kept(&mut self, point: &Point) -> Result<Kept> {
        let body = self.captured_since(point)?;
        let tables: Vec<_> = self.capture.declared_tables().to_vec();
        let effects = net_effects(&body, point, &tables)?;
        let (mut all, mut nothing) = (true, true);
        for ((table, _), effect) in &effects {
            let shape = &tables[*table].shape;
            let stored = stored_row(self.db, shape, &effect.key)?;
            all &= stored == effect.after;
            nothing &= stored == effect.before;
        }
        Ok(match (all, nothing) {
            (true, _) => Kept::All,
            (false, true) => Kept::Nothing,
            (false, false) => Kept::Some,
        })
    }
}

fn transaction_ended() -> Error {
    Error::invalid("TRANSACTION_ENDED", "the statement ended the whole transaction")
}

enum Kept {
    All,
    Nothing,
    Some,
}

/// What a statement did to one row, from its first touch to its last.
struct Effect {
    key: Vec<Value>,
    before: Option<Vec<Value>>,
    after: Option<Vec<Value>>,
}

type Effects = HashMap<(usize, String), Effect>;

fn net_effects(
    body: &[u8],
    point: &Point,
    tables: &[std::sync::Arc<CapturedTable>],
) -> Result<Effects> {
    let mut reader = BodyReader::resume(point.declared_tables());
    let mut decoder = Decoder(body);
    let mut effects = Effects::new();
    let (mut before, mut after) = (Vec::new(), Vec::new());
    while let Some(change) = reader.next(&mut decoder)? {
        let Change::Row(row) = change else { continue };
        row.values(&mut before, &mut after)?;
        let shape = &tables[row.table].shape;
        for (image, values, is_after) in [(row.before, &before, false), (row.after, &after, true)] {
            let Some(image) = image else { continue };
            let key = key_of(shape, image.rowid, values);
            let row_values: Vec<Value> = values.iter().map(|v| ValueRef::to_owned(*v)).collect();
            note(&mut effects, row.table, key, row_values, is_after);
        }
    }
    Ok(effects)
}

fn note(effects: &mut Effects, table: usize, key: Vec<Value>, values: Vec<Value>, is_after: bool) {
    let id = (table, format!("{key:?}"));
    match effects.get_mut(&id) {
        Some(effect) => effect.after = is_after.then_some(values),
        None if is_after => {
            effects.insert(id, Effect { key, before: None, after: Some(values) });
        }
        None => {
            effects.insert(id, Effect { key, before: Some(values), after: None });
        }
    }
}
