//! Writes that an operator asks for: replaying a held commit, reverting tables, and adopting or repairing changed rows.

use super::intake::busy;
use super::leader::Leader;
use super::prepared::is_prepared;
use crate::change::{BodyReader, Change, Decoder, Position};
use crate::codes;
use crate::engine::replica::Replica;
use crate::error::{Error, Kind, Result};
use crate::protocol::acknowledge::Level;
use crate::store::sqlite::{NextPart, RevertPlan};

impl dyn Leader {
    /// Applies the entries of a commit as a new one, if everything is as it was before it.
    pub fn replay(&mut self, body: &[u8]) -> Result<Position> {
        self.without_side_effects(|leader| leader.replay_inside(body))
    }

    /// Commits a difference, if the tables have the plan's digests before it and after it.
    pub fn revert(&mut self, plan: &RevertPlan, parts: NextPart<'_>) -> Result<Position> {
        self.without_side_effects(|leader| leader.revert_inside(plan, parts))
    }

    /// Runs a commit with triggers and foreign-key actions off, and undoes it if it fails.
    fn without_side_effects(
        &mut self,
        commit: impl FnOnce(&mut Self) -> Result<Position>,
    ) -> Result<Position> {
        self.shared().write_rules.ensure_writable()?;
        if is_prepared(self.store()) {
            return Err(busy(true));
        }
        self.store().follow()?;
        let replayed = commit(self);
        let undone = if replayed.is_err() { self.store().rollback() } else { Ok(()) };
        let ended = undone.and(self.replica().serve_clients());
        if ended.is_ok() && self.store().db().is_autocommit() {
            return replayed;
        }
        // Clients would run on a connection that is not set up for them, or that is stuck in a transaction.
        let why = ended.err().map_or_else(String::new, |error| format!(": {}", error.message()));
        let stuck = format!("the transaction of a replay could not be ended{why}");
        Err(self.failed(Error::new(Kind::Storage, codes::REPLAY_STUCK, stuck)))
    }

    fn replay_inside(&mut self, body: &[u8]) -> Result<Position> {
        self.begin(Level::Disk)?;
        let needs_savepoint = self.shared().write_rules.needs_savepoints();
        self.store().begin_unit(needs_savepoint)?;
        let at = self.shared().now();
        self.store().replay_entries(body, at).map_err(replay_conflict)?;
        let Replica { shared, store, .. } = self.replica();
        let position = shared
            .write_rules
            .stamp_unit(shared, store)
            .and_then(|at| store.commit_unit(at, None))?;
        self.commit(Level::Disk)?;
        Ok(position.unwrap_or(self.store().position()))
    }

    fn revert_inside(&mut self, plan: &RevertPlan, parts: NextPart<'_>) -> Result<Position> {
        self.begin(Level::Disk)?;
        let Replica { shared, store, .. } = self.replica();
        store.begin_unit(shared.write_rules.needs_savepoints())?;
        // Many writers make the unit again in their own way, so the proof comes after the stamp.
        let stamped =
            store.revert(plan, parts).and_then(|()| shared.write_rules.stamp_unit(shared, store));
        let at = store.end_plain_writes().and(stamped)?;
        store.ensure_reverted(plan)?;
        let position = store.commit_unit(at, None)?;
        self.commit(Level::Disk)?;
        Ok(position.unwrap_or(self.store().position()))
    }

    /// Makes the stored rows a commit. In the log, each table that disagrees is dropped and created again with them.
    pub fn adopt_stored_rows(&mut self) -> Result<()> {
        self.begin(Level::Disk)?;
        let at = self.shared().now();
        let store = self.store();
        store.begin_unit(false)?;
        if let Err(error) = store.restate_tables().and_then(|()| store.commit_unit(at, None)) {
            store.rollback()?;
            return Err(error);
        }
        self.commit(Level::Disk).map(drop)
    }

    /// Writes the rows back that the log gives, if it reaches back to the beginning.
    pub fn repair(&mut self) -> Result<()> {
        // Without clients' triggers and key actions: they would change what was not wrong.
        self.store().follow()?;
        let repaired = self.repair_inside();
        if repaired.is_err() {
            self.store().rollback()?;
        }
        self.replica().serve_clients()?;
        repaired
    }

    fn repair_inside(&mut self) -> Result<()> {
        self.begin(Level::Disk)?;
        self.store().repair_tables()?;
        self.store().commit().map(|_| ())
    }
}

/// A malformed body is the sender's error, and must not count as damage to this copy.
pub(crate) fn check_sent(body: &[u8]) -> Result<()> {
    let wrong = |what: &str| {
        Error::invalid(codes::REPLAY_INVALID, format!("the body is not a held commit: {what}"))
            .hint("use `syncline held replay`, which sends what is held")
    };
    let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut changes = 0;
    while let Some(change) = reader.next(&mut decoder).map_err(|error| wrong(error.message()))? {
        if let Change::Row(row) = &change {
            row.values(&mut before, &mut after).map_err(|error| wrong(error.message()))?;
        }
        changes += 1;
    }
    if changes == 0 { Err(wrong("it holds no change")) } else { Ok(()) }
}

pub(crate) fn replay_conflict(error: Error) -> Error {
    if error.code() == codes::STEP_REFUSED {
        return Error::invalid(codes::STEP_REFUSED, error.message()).hint(error.hint_text());
    }
    match error.kind() {
        Kind::Diverged | Kind::Invalid => Error::new(
            Kind::Conflict,
            codes::REPLAY_CONFLICT,
            format!("the held commit conflicts with the current data: {}", error.message()),
        )
        .hint("`syncline held show` lists its changes: apply by hand what is still wanted, then discard it"),
        _ => error,
    }
}
