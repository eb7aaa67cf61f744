//! Running one client statement inside a unit, so that the capture holds what SQLite kept.

use std::collections::HashMap;

use syncline_base::change::{BodyReader, Change, Decoder, Value, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::generated_keys::{GeneratedKeys, KeyRules, KeySpace};
use super::group::{Point, UnhookedChanges, transaction_ended};
use super::key_order::{Footprint, Tick, Ticks};
use crate::sqlite::SqliteStore;
use crate::sqlite::capture::notes::StatementNotes;
use crate::sqlite::capture::{CaptureMode, CapturedTable};
use crate::sqlite::client::Budget;
use crate::sqlite::client::authorizer::StatementEffects;
use crate::sqlite::client::chance::Chance;
use crate::sqlite::client::like::stored_like;
use crate::sqlite::client::statement::{Statement, StatementResult};
use crate::sqlite::recount::stored_row;
use crate::sqlite::schema::keys::{key_indexes, key_of};
use crate::sqlite::text::dropped_table;

/// Finding out what a failed statement has kept takes several times the memory of its changes. Beyond this, its
/// transaction is rolled back instead.
const MAX_COMPARED_BYTES: u64 = 64 << 20;

/// How much a failed statement invalidates.
#[derive(Debug)]
pub enum StatementFailure {
    /// The statement failed; the unit goes on with what it had (or with what OR FAIL kept).
    Statement(Error),
    /// The statement left something that must not stay: the unit has to be undone.
    Unit(Error),
    /// SQLite rolled back the transaction, with all units of the group.
    Transaction(Error),
}

impl StatementFailure {
    pub(super) fn into_error(self) -> Error {
        let (Self::Statement(error) | Self::Unit(error) | Self::Transaction(error)) = self;
        error
    }
}

/// What a statement has drawn: the time, random numbers and keys. Run again with these, it draws the same.
#[derive(Clone, Default)]
pub struct Draws {
    pub chance: Chance,
    pub keys: GeneratedKeys,
    /// None if the statement has neither generated a key nor read the clock.
    pub ticks: Option<Ticks>,
}

impl SqliteStore {
    /// Runs a client's statement, and adds its accesses and its ticks to the footprint of the open unit.
    pub fn track_statement<T>(
        &mut self,
        draws: &mut Draws,
        statement: impl FnOnce(&mut SqliteStore, &mut Draws) -> T,
    ) -> T {
        let first = draws.ticks.map_or_else(Tick::upcoming, |ticks| ticks.first);
        let had_time = draws.chance.has_time();
        self.key_order.set_in_statement(true);
        let result = statement(self, draws);
        self.key_order.set_in_statement(false);
        if draws.keys.has_new_key || (draws.chance.has_time() && !had_time) {
            draws.ticks = Some(Ticks::since(first));
        }
        self.key_order.add_ticks(draws.ticks);
        result
    }

    /// Ends a transaction's suspension: frees its reserved keys, and returns its footprint.
    pub fn release_suspended(&mut self, transaction: u64) -> Option<Footprint> {
        self.reservations.release(transaction);
        self.key_order.release(transaction)
    }

    #[cfg(test)]
    pub(crate) fn run(
        &mut self,
        statement: &Statement,
        budget: Budget<'_>,
    ) -> Result<StatementResult, StatementFailure> {
        self.run_with(statement, budget, &mut Draws::default())
    }

    /// Runs one statement of a client's in the open unit.
    pub fn run_with(
        &mut self,
        statement: &Statement,
        budget: Budget<'_>,
        draws: &mut Draws,
    ) -> Result<StatementResult, StatementFailure> {
        self.ensure_group_is_open().map_err(StatementFailure::Transaction)?;
        let facts =
            self.client.prepared(&statement.sql).map_err(StatementFailure::Statement)?.facts;
        if !facts.maintains && !facts.optimizes {
            return self.run_captured(statement, budget, draws);
        }
        let before = self.stored_statistics().map_err(StatementFailure::Statement)?;
        let result = self.run_captured(statement, budget, draws)?;
        self.share_statistics(&before, facts.analyzes).map_err(StatementFailure::Unit)?;
        Ok(result)
    }

    fn run_captured(
        &mut self,
        statement: &Statement,
        budget: Budget<'_>,
        Draws { chance, keys, .. }: &mut Draws,
    ) -> Result<StatementResult, StatementFailure> {
        let prepared = self.client.prepared(&statement.sql).map_err(StatementFailure::Statement)?;
        let (facts, readonly) = (prepared.facts, prepared.readonly);
        let ignoring = self.writer_share.as_ref().map(|_| prepared.ignoring_tables(&statement.sql));
        let stores_like = prepared.stores_like || self.schema.stores_like;
        let counted = prepared.counted.clone();
        let counts_rows = !readonly && !prepared.changes_schema();
        if counts_rows {
            let insert = facts.is_insert().then_some(&*statement.sql);
            self.capture
                .check_inserts(self.db, &self.schema, insert, &prepared.inserting_triggers)
                .map_err(StatementFailure::Statement)?;
        }
        self.context.stream().changed_before = self.db.total_changes();
        if readonly {
            let ran = chance.run(self.db, || self.client.run(statement, budget, &self.deadline));
            return ran.map_err(StatementFailure::Statement);
        }
        if self.client.has_case_sensitive_like() && stores_like {
            return Err(StatementFailure::Statement(stored_like()));
        }
        if facts.alters || facts.drops {
            self.check_rows_before_migration(&statement.sql).map_err(StatementFailure::Unit)?;
        }
        let (point, deadline) = (self.point(), budget.time.map(|time| budget.began + time));
        let StatementEffects { sequence, pragma, .. } = facts;
        self.unit().counted.extend(counted);
        let watch = UnhookedChanges { counts: false, sequence, settings: pragma };
        self.watch(watch).map_err(StatementFailure::Unit)?;
        // Rows of created tables are read back afterwards, and ALTER reports no rows.
        self.capture.mode =
            if facts.creates || facts.alters { CaptureMode::Off } else { CaptureMode::Record };
        self.capture.notes = ignoring.map(StatementNotes::new);
        let space = match &self.writer_share {
            Some(share) => KeySpace::Blocks(share.slot),
            None => KeySpace::Whole,
        };
        let rules = KeyRules { schema: &self.schema, reservations: &self.reservations, space };
        let run = || chance.run(self.db, || self.client.run(statement, budget, &self.deadline));
        let (ran, key_error) = rules.run(self.db, keys, run);
        self.capture.notes = None;
        self.capture.mode = CaptureMode::Record;
        if counts_rows {
            let mut stream = self.context.stream();
            stream.changes = self.db.changes();
            stream.lost.changes = false;
            stream.total_changes += self.db.total_changes() - stream.changed_before;
            stream.changed_before = self.db.total_changes();
        }
        let hook_error = self.capture.take_failure().or(key_error);
        let ran = match ran {
            Err(error)
                if error.code() == codes::SQLITE_CORRUPT && error.kind() == Kind::Corrupt =>
            {
                return Err(StatementFailure::Transaction(self.confirm_damage(error)));
            }
            ran => ran,
        };
        if self.db.is_autocommit() {
            let error = ran.err().or(hook_error);
            return Err(StatementFailure::Transaction(error.unwrap_or_else(transaction_ended)));
        }
        let hook_error =
            hook_error.or_else(|| self.capture.store_decimals(self.db, &self.schema).err());
        match (ran, hook_error) {
            (_, Some(error)) => Err(StatementFailure::Unit(error)),
            (Ok(result), None) => {
                if facts.creates_temp || (facts.is_schema() && self.unit().has_used_temp) {
                    self.note_temp_objects().map_err(StatementFailure::Unit)?;
                }
                if facts.creates && !facts.alters && !facts.drops {
                    self.capture_create(deadline).map_err(StatementFailure::Unit)?;
                } else if let Some(table) =
                    facts.drops.then(|| dropped_table(&statement.sql)).flatten()
                {
                    self.capture_drop(&table, deadline).map_err(StatementFailure::Unit)?;
                } else if facts.is_schema() {
                    self.capture_schema(facts.alters, deadline).map_err(StatementFailure::Unit)?;
                }
                if facts.drops {
                    self.check_key_count().map_err(StatementFailure::Unit)?;
                }
                self.complete_capture().map_err(StatementFailure::Unit)?;
                Ok(result)
            }
            (Err(error), None) => {
                // OR FAIL keeps rows, of full-text tables too, but not what AUTOINCREMENT counted.
                self.unit().watch.sequence |= facts.counts;
                self.flush_virtual_tables().map_err(StatementFailure::Unit)?;
                Err(self.after_failure(error, &point))
            }
        }
    }

    /// Rolls the group back, and returns `error` unless the file is intact.
    ///
    /// SQLite also reports corruption if a statement removes a row under one of its own cursors. That must not stop the
    /// writer. In either case SQLite accepts no further write in the transaction.
    fn confirm_damage(&mut self, error: Error) -> Error {
        let mut is_intact = false;
        let checked = self.rollback().and_then(|()| {
            self.db.query("PRAGMA main.integrity_check(1)", &[], |row| {
                is_intact = row.text(0)? == "ok";
                Ok(())
            })
        });
        if checked.is_err() || !is_intact {
            return error;
        }
        Error::invalid(
            codes::STATEMENT_DEFECT,
            "SQLite reported corruption for this statement, but the database is intact: the transaction was undone",
        )
        .hint("rewrite the statement, for example without assigning a key that the same table refers to")
    }

    /// Finds out whether SQLite undid the statement or kept its rows (OR FAIL). The hook reports neither.
    fn after_failure(&mut self, error: Error, point: &Point) -> StatementFailure {
        if !self.moved_since(point) {
            return self
                .capture
                .read_back_uncertain(self.db)
                .map_or_else(StatementFailure::Unit, |()| StatementFailure::Statement(error));
        }
        if !error.code().starts_with("SQLITE_") || self.bytes_since(point) > MAX_COMPARED_BYTES {
            return StatementFailure::Unit(error);
        }
        let recovered = match self.kept(point) {
            Ok(RowsKept::All) => self.capture.read_back_uncertain(self.db),
            Ok(RowsKept::Nothing) => self.went_back_to(point),
            Ok(RowsKept::Some) => return StatementFailure::Unit(error),
            Err(other) => Err(other),
        };
        recovered.map_or_else(StatementFailure::Unit, |()| StatementFailure::Statement(error))
    }

    /// Compares what was captured since `point` with what is stored.
    fn kept(&mut self, point: &Point) -> Result<RowsKept> {
        let body = self.captured_since(point)?;
        let tables: Vec<_> = self.capture.declared_tables().to_vec();
        let effects = net_effects(&body, point, &tables)?;
        let (mut all, mut nothing) = (true, true);
        for ((table, _), effect) in &effects {
            let shape = &tables[*table].shape;
            // SQL finds the key 0.0 under 0, but a statement that turns one into the other has two effects.
            let has_this_key = |row: &Vec<Value>| {
                shape.keyed_by_rowid()
                    || key_indexes(shape).into_iter().map(|i| &row[i]).eq(&effect.key)
            };
            let stored = stored_row(self.db, shape, &effect.key)?.filter(has_this_key);
            all &= stored == effect.after;
            nothing &= stored == effect.before;
        }
        Ok(match (all, nothing) {
            (true, _) => RowsKept::All,
            (false, true) => RowsKept::Nothing,
            (false, false) => RowsKept::Some,
        })
    }
}

enum RowsKept {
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
