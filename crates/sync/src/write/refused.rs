//! Isolates the rows that B refuses, as long as they are few.
//!
//! ```text
//!   a batch is refused ─▶ its halves ─▶ … ─▶ one row: held, and the rest is there
//!   … and B names the row ─▶ the rows before it, that row alone, and the halves of the rest
//!   … because parents are missing ─▶ one look at B tells which rows: all held at once
//!   … and again, and again ─▶ the cause is not single rows: skipped and reported
//! ```
//!
//! Isolating one row takes up to about ten batches. So the budget is [`MAX_BISECTED`] rows, plus one for every ten that B
//! accepts. After that, refused batches are skipped whole, and retried at the end if the budget has grown. A batch with
//! a transient error, such as a unique value of a row yet to be deleted, is held whole instead, because held rows are
//! retried together.

use std::collections::BTreeMap;
use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::endpoint::{Key, Row, canon, suspect};

use super::apply::{SubBatch, TableWriter};
use crate::compare::work::Spool;
use crate::contention::locked_in;
use crate::event::Event;
use crate::job::parents::orphans;
use crate::memory::retries::is_costly;
use crate::record::held::{Held, is_transient};
use crate::record::keep::as_text;
use crate::record::now;
use crate::sides::Side;

/// The initial budget of rows to isolate.
const MAX_BISECTED: u64 = 300;
/// After so many locked rows without a successful write, the whole table counts as locked.
const MAX_CONSECUTIVE_LOCKED: u32 = 4;
/// Refused rows after which the user is warned.
const WARN_AFTER: u64 = 50;
/// Held rows per table; further ones are skipped.
pub(crate) const MOST_HELD: u64 = 10_000;
/// Held rows per write of the state.
const SAVE_EVERY: usize = 500;

/// Sending a row of this size again costs more than a round trip.
const MAX_BISECTED_ROW_BYTES: usize = 16 << 10;

/// The parts in which a refused batch is tried again: single rows if they are large, and else at least halves.
fn split<'r>(part: SubBatch<'r>, error: &Error) -> Vec<SubBatch<'r>> {
    if part.deletes.is_empty() && part.bytes() / part.len() > MAX_BISECTED_ROW_BYTES {
        return part.puts.chunks(1).map(|puts| SubBatch { puts, deletes: &[] }).collect();
    }
    let Some(at) = suspect::of(error).filter(|at| *at < part.puts.len()) else {
        return <[_; 2]>::from(part.halves()).to_vec();
    };
    // The rest is halved, or each further refused row in it would make B go through all of it again.
    let rest = SubBatch { puts: &part.puts[at + 1..], ..part }.halves();
    let [before, row] =
        [&part.puts[..at], &part.puts[at..=at]].map(|puts| SubBatch { puts, deletes: &[] });
    [before, row, rest.0, rest.1].into_iter().filter(|piece| piece.len() > 0).collect()
}

/// What B refused of one table in one run.
#[derive(Default)]
pub(crate) struct RefusedRows {
    /// Rows that were found one by one.
    pub found: u64,
    /// Those among them that count towards the warning: permanent errors and unique conflicts.
    notable: u64,
    /// Rows that B took.
    pub taken: u64,
    /// Rows that were found locked since the last successful write.
    pub consecutive_locked: u32,
    skipped: Option<Spool>,
    /// Rows that were skipped.
    pub rows: u64,
    /// The error of the last skipped batch.
    pub why: String,
}

impl RefusedRows {
    fn are_too_many(&self) -> bool {
        self.found >= (MAX_BISECTED + self.taken / 10).min(MOST_HELD)
    }
}

impl TableWriter<'_, '_> {
    /// Finds the rows for which a batch was refused, holds them, and writes the others.
    pub(crate) fn isolate_refused(
        &mut self,
        part: SubBatch<'_>,
        error: Error,
        pauses: &[Duration],
    ) -> Result<()> {
        if part.puts.len() > 1 && error.code() == codes::PARENT_MISSING && !self.parents.is_empty()
        {
            let plan = self.pair.plan_b();
            let is_orphan = orphans(self.b, &self.parents, (self.at, plan), part.puts)?;
            if is_orphan.contains(&true) {
                return self.hold_orphans(part, &is_orphan, &error, pauses);
            }
        }
        match part.len() > 1 && self.refused.are_too_many() {
            true if is_transient(&error) => self.hold_all(part, &error),
            true => self.skip(part, &error),
            false => self.halve_or_hold(part, error, pauses),
        }
    }

    fn hold_orphans(
        &mut self,
        part: SubBatch<'_>,
        is_orphan: &[bool],
        error: &Error,
        pauses: &[Duration],
    ) -> Result<()> {
        let rows = part.puts.iter().cloned().zip(is_orphan);
        let (lost, others): (Vec<_>, Vec<_>) = rows.partition(|(_, is_orphan)| **is_orphan);
        let lost: Vec<(Key, Row)> = lost.into_iter().map(|(row, _)| row).collect();
        let mut others: Vec<(Key, Row)> = others.into_iter().map(|(row, _)| row).collect();
        // Let B confirm the prediction with one of the rows.
        let position = self.position.take();
        self.write_with(SubBatch { puts: &lost[..1], deletes: &[] }, pauses)?;
        if self.held.contains_key(&lost[0].0) {
            self.hold_all(SubBatch { puts: &lost[1..], deletes: &[] }, error)?;
        } else {
            self.parents = [].into();
            others.extend_from_slice(&lost[1..]);
        }
        self.position = position.filter(|_| self.is_whole());
        match others.is_empty() {
            true => Ok(()),
            false => self.write_with(SubBatch { puts: &others, deletes: part.deletes }, pauses),
        }
    }

    pub(crate) fn hold_all(&mut self, part: SubBatch<'_>, error: &Error) -> Result<()> {
        if (self.held.len() + part.len()) as u64 > MOST_HELD {
            return self.skip(part, error);
        }
        part.puts.iter().try_for_each(|(key, row)| self.hold(key.clone(), Some(row), error))?;
        part.deletes.iter().try_for_each(|key| self.hold(key.clone(), None, error))
    }

    /// Equal rows without a key are numbered, and those in B always have the lowest numbers. If a later copy went in
    /// before a held one, the held one would seem to be there. Returns the other rows, if any copy has to wait.
    pub(super) fn hold_later_copies(
        &mut self,
        puts: &[(Key, Row)],
    ) -> Result<Option<Vec<(Key, Row)>>> {
        if !self.pair.plan_b().is_multiset() || self.held.is_empty() {
            return Ok(None);
        }
        let mut is_blocked = BTreeMap::from_iter(puts.iter().map(|(key, _)| (key, false)));
        for key in Vec::from_iter(is_blocked.keys().copied()) {
            let Some(earlier) = canon::earlier_copy(key)? else { continue };
            let in_batch = is_blocked.get(&earlier).copied();
            is_blocked.insert(key, in_batch.unwrap_or_else(|| self.held.contains_key(&earlier)));
        }
        let (later, others): (Vec<_>, Vec<_>) =
            puts.iter().cloned().partition(|(key, _)| is_blocked[key]);
        if later.is_empty() {
            return Ok(None);
        }
        let why = Error::new(Kind::Behind, codes::PARENT_HELD, "an equal row is held");
        self.hold_all(SubBatch { puts: &later, deletes: &[] }, &why)?;
        Ok(Some(others))
    }

    fn halve_or_hold(
        &mut self,
        part: SubBatch<'_>,
        error: Error,
        pauses: &[Duration],
    ) -> Result<()> {
        if part.len() > 1 {
            let mut pieces = split(part, &error);
            let last = pieces.pop().expect("a batch has rows");
            let position = self.position.take();
            pieces.into_iter().try_for_each(|piece| self.write_with(piece, pauses))?;
            self.position = position.filter(|_| self.is_whole());
            return self.write_with(last, pauses);
        }
        let row = part.puts.first().map(|(_, row)| &row[..]);
        let Some(key) = part.keys().next().cloned() else { return Err(error) };
        self.refused.consecutive_locked += u32::from(error.code() == codes::ENDPOINT_BUSY);
        if self.refused.consecutive_locked >= MAX_CONSECUTIVE_LOCKED {
            return Err(locked_in(Side::B, self.pair, &error));
        }
        self.refused.found += 1;
        let is_notable = !self.held.contains_key(&key)
            && (error.code() == codes::VALUE_TAKEN || !is_transient(&error));
        self.refused.notable += u64::from(is_notable);
        if is_notable && self.refused.notable == WARN_AFTER {
            let (table, why) = (self.pair.name(), error.message());
            let note = format!(
                "{table}: B has refused {WARN_AFTER} rows by now, the last one because: {why}"
            );
            (self.writing.events)(Event::Note(&note));
        }
        self.hold(key, row, &error)
    }

    /// Spools a refused batch after the budget is spent.
    fn skip(&mut self, part: SubBatch<'_>, error: &Error) -> Result<()> {
        self.position = None;
        let skipped = self.refused.skipped.get_or_insert_with(Spool::new);
        let deletes = part.deletes.iter().map(|key| (true, key, &[][..]));
        let rows = part.puts.iter().map(|(key, row)| (false, key, &row[..])).chain(deletes);
        // Rows that are being retried are held already.
        for (is_delete, key, row) in rows.filter(|(_, key, _)| !self.held.contains_key(*key)) {
            skipped.push_row(is_delete, key, row)?;
            self.refused.rows += 1;
        }
        error.message().clone_into(&mut self.refused.why);
        Ok(())
    }

    /// Retries the skipped rows, if B accepted enough of the others.
    pub(crate) fn retry_skipped(&mut self) -> Result<()> {
        if self.refused.are_too_many() {
            return Ok(());
        }
        let Some(mut skipped) = self.refused.skipped.take() else { return Ok(()) };
        self.refused.rows = 0;
        let mut gone = Vec::new();
        skipped.each_row(&mut |is_delete, key, row| {
            if !is_delete {
                return self.put_whole(key, row);
            }
            gone.push(key.to_vec());
            Ok(())
        })?;
        self.remove(&gone)
    }

    /// The NOT NULL column that only B has, if the error is about its missing value.
    fn unfilled_column(&self, error: &Error) -> Option<&String> {
        let message = error.message();
        let is_named = |name: &str| {
            message.contains(&format!("null value in column \"{name}\""))
                || message.contains(&format!("'{name}' doesn't have a default value"))
                || message
                    .ends_with(&format!("NOT NULL constraint failed: {}.{name}", self.pair.b.name))
        };
        self.pair.agreement.only_b.iter().find(|name| is_named(name))
    }

    /// Holds a row. The record is saved with the next batch.
    pub(crate) fn hold(&mut self, key: Key, row: Option<&[u8]>, error: &Error) -> Result<()> {
        let mut held = Held::new(self.pair.name(), &key, row, error, now());
        if let Some(column) = self.unfilled_column(error) {
            held.reason +=
                &format!("; A has no column {column}: drop it in B or give it a default");
        }
        match self.held.get(&key).filter(|old| old.row == held.row) {
            // The rows that are being sent keep their order.
            Some(old) if old.code == codes::ROW_IN_TRANSIT && old.code == held.code => {
                held.since = old.since
            }
            // A costly row records each attempt, because the next one is counted from there.
            Some(old) if old.reason == held.reason && !row.is_some_and(is_costly) => return Ok(()),
            _ => {}
        }
        let name = self.writing.keep.held_name(self.pair, &key);
        self.unsaved.push((name, Some(as_text(&held)?)));
        self.held.insert(key, held);
        if self.unsaved.len() < SAVE_EVERY { Ok(()) } else { self.save_held() }
    }

    pub(crate) fn save_held(&mut self) -> Result<()> {
        let unsaved = std::mem::take(&mut self.unsaved);
        match unsaved.is_empty() {
            true => Ok(()),
            false => self.writing.keep.write(self.b, self.pair.plan_b(), &unsaved),
        }
    }
}
