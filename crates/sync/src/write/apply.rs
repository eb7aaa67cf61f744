//! Writes rows to B in self-tuning, rate-limited batches.
//!
//! If a row fails a batch, it is isolated (`refused`), or written without the references that cannot hold yet
//! (`deferred`). After a transient error the batch is retried. If that keeps failing while B answers other requests,
//! the batch is halved, because one row may be too large for the connection.
//!
//! A batch with a unique conflict is not halved at once, because a later batch may change the conflicting row. Such
//! batches are collected and retried together at the end.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::endpoint::{Applied, Batch, Endpoint, Engine, Key, Plan, Row};
use crate::guard::hidden::take_contested;
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::record::keep::as_text;

use super::refused::RefusedRows;
use super::tuner::Tuner;
use crate::compare::{LOOKED_UP, rows_of};
use crate::contention::locked_in;
use crate::event::Event;
use crate::job::deferred::Deferred;
use crate::job::parents::Parent;
use crate::job::permit::Permit;
use crate::job::rate::MOST_BYTES;
use crate::memory::retries::{Due, is_costly};
use crate::pair::Pair;
use crate::record::held::{Fault, Held, fault, fingerprint};
use crate::record::position::SyncPosition;
use crate::sides::Side;

/// The backoff after a transient error.
const PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];
/// Further pauses for a site that meets a lock, because a server does not wait for locks on behalf of a site.
const SITE_LOCK_PAUSES: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(4)];
/// The most rows and bytes collected after unique conflicts.
const MAX_CONFLICTING: (usize, usize) = (100_000, 4 * MOST_BYTES);

/// Applies a batch. If B's user may not write its rows, the error carries the table, which can then be paused.
pub(crate) fn apply_batch(b: &mut dyn Endpoint, pair: &Pair, batch: &Batch<'_>) -> Result<Applied> {
    let has_rows = !batch.puts.is_empty() || !batch.deletes.is_empty();
    b.apply(batch).map_err(|error| match error.code() {
        // SQLite's permissions apply to the whole file.
        codes::ENDPOINT_FORBIDDEN if has_rows && b.engine() != Engine::Sqlite => {
            error.with_table(pair.name())
        }
        _ => error,
    })
}

/// Writes the rows of one table.
pub(crate) struct TableWriter<'t, 'a> {
    pub(crate) b: &'t mut dyn Endpoint,
    pub(crate) pair: &'t Pair,
    /// The table's index in the write order.
    pub(crate) at: usize,
    pub(crate) writing: &'t mut WriteContext<'a>,
    tuner: Tuner,
    /// Rows that are held, by key: those of earlier runs, and of this one.
    pub(crate) held: HashMap<Key, Held>,
    /// Entries of the state for rows that were held since the last batch.
    pub(crate) unsaved: Vec<(String, Option<String>)>,
    pub(crate) refused: RefusedRows,
    pub(crate) parents: Rc<[Parent]>,
    pub(crate) deferred: Deferred,
    /// Rows may be written without references that cannot hold yet.
    pub(crate) defers: bool,
    /// Rows outside the table's condition may belong to another source.
    pub(crate) checks_hidden_rows: bool,
    pub(crate) permit: Permit,
    /// The updates that the permit has kept out.
    pub(crate) postponed_updates: u64,
    /// Saved with the first batch, to invalidate the old position.
    anew: Option<SyncPosition>,
    /// Saved with the last batch, to record that all rows arrived.
    pub(crate) position: Option<SyncPosition>,
    is_position_kept: bool,
    buffer: Vec<(Key, Row)>,
    bytes: usize,
    /// Rows of batches in which a unique value was taken, until all others are written.
    conflicting: Vec<(Key, Row)>,
    conflicting_bytes: usize,
    /// The conflicting rows are being retried, and must not be collected again.
    together: bool,
    /// The pauses before a batch is repeated after a transient error.
    pauses: &'static [Duration],
    /// What was done.
    pub applied: Applied,
    done: u64,
    of: Option<u64>,
}

pub(crate) struct WriteOutcome {
    pub applied: Applied,
    pub held: HashMap<Key, Held>,
    pub refused: RefusedRows,
    pub deferred: Deferred,
    pub postponed_updates: u64,
    /// The tuned batch size.
    pub batch: usize,
}

impl<'t, 'a> TableWriter<'t, 'a> {
    /// A writer for a single table. `of` estimates the rows to come.
    pub fn new(
        b: &'t mut dyn Endpoint,
        pair: &'t Pair,
        writing: &'t mut WriteContext<'a>,
        position: &SyncPosition,
        held: HashMap<Key, Held>,
        of: Option<u64>,
    ) -> TableWriter<'t, 'a> {
        let tuner = Tuner::new(position.batch, writing.options.batch_target);
        let (unsaved, refused, buffer, bytes, applied, done) = Default::default();
        let (at, deferred) = Default::default();
        let (conflicting, conflicting_bytes, together, is_position_kept) = Default::default();
        TableWriter {
            b,
            pair,
            at,
            writing,
            tuner,
            held,
            unsaved,
            refused,
            parents: Rc::new([]),
            deferred,
            defers: true,
            checks_hidden_rows: false,
            permit: Permit::All,
            postponed_updates: 0,
            anew: None,
            position: None,
            is_position_kept,
            buffer,
            bytes,
            conflicting,
            conflicting_bytes,
            together,
            pauses: &PAUSES,
            applied,
            done,
            of,
        }
    }

    /// Flushes, and saves the position unless rows were deferred or skipped.
    pub(crate) fn end(mut self, at: Option<SyncPosition>) -> Result<WriteOutcome> {
        let conflicting = !self.conflicting.is_empty();
        self.position = at.clone().filter(|_| !conflicting && self.is_whole());
        self.flush()?;
        if !self.conflicting.is_empty() {
            self.position = at.clone().filter(|_| self.is_whole());
            self.write_conflicting()?;
        }
        self.retry_skipped()?;
        if !self.conflicting.is_empty() {
            self.write_conflicting()?;
        }
        self.position = at.filter(|_| !self.is_position_kept && self.is_whole());
        if self.position.is_some() {
            // The batch that should have carried the position was held.
            self.write(SubBatch { puts: &[], deletes: &[] })?;
        }
        self.save_held()?;
        let batch = self.tuner.size();
        let TableWriter { applied, held, refused, deferred, postponed_updates, .. } = self;
        Ok(WriteOutcome { applied, held, refused, deferred, postponed_updates, batch })
    }

    /// Whether no row is deferred, skipped or postponed.
    pub(crate) fn is_whole(&self) -> bool {
        self.deferred.count == 0 && self.refused.rows == 0 && self.postponed_updates == 0
    }

    /// The position to keep with the first rows that are written.
    pub fn begin_anew(&mut self, position: SyncPosition) {
        self.anew = Some(position);
    }

    /// Buffers a row, unless it is held and unchanged.
    pub fn put(&mut self, key: &[u8], row: &[u8]) -> Result<()> {
        // The retries decide when such a row is sent again.
        let is_unchanged = self.held.get(key).filter(|held| held.row == fingerprint(row));
        let may_go_in_now = |held: &Held| {
            held.waits && !is_costly(row) && self.writing.memory.retries.due != Due::Nothing
        };
        if !self.writing.options.force_retry
            && is_unchanged.is_some_and(|held| !may_go_in_now(held))
        {
            return Ok(());
        }
        if self.put_large(key, row)? {
            return Ok(());
        }
        self.put_whole(key, row)
    }

    /// Puts a row, held or not.
    pub(crate) fn put_whole(&mut self, key: &[u8], row: &[u8]) -> Result<()> {
        if row.len() >= self.writing.rate.batch_bytes {
            // Finding a refused row among others would send this one again and again.
            self.flush()?;
        }
        self.bytes += key.len() + row.len();
        self.buffer.push((key.to_vec(), row.to_vec()));
        if self.buffer.len() >= self.tuner.size() || self.bytes >= self.writing.rate.batch_bytes {
            self.flush()?;
        }
        Ok(())
    }

    /// Puts a row that is held, whatever the reason was.
    pub fn put_again(&mut self, key: &[u8], row: &[u8]) -> Result<()> {
        (self.together, self.defers) = (true, false);
        self.bytes += key.len() + row.len();
        self.buffer.push((key.to_vec(), row.to_vec()));
        if self.bytes >= self.writing.rate.batch_bytes { self.flush() } else { Ok(()) }
    }

    /// Makes a failing batch hold its rows at once. A retry must not keep the round waiting, because another follows.
    pub(crate) fn never_pause(&mut self) {
        self.pauses = &[];
    }

    /// Holds a row that must wait for another one.
    pub fn hold_back(&mut self, key: &[u8], row: &[u8], why: &Error) -> Result<()> {
        match self.held.get(key).is_some_and(|held| held.waits && held.row == fingerprint(row)) {
            true => Ok(()),
            false => self.hold(key.to_vec(), Some(row), why),
        }
    }

    /// Puts what was gathered, and keeps the position.
    pub fn flush(&mut self) -> Result<()> {
        self.bytes = 0;
        let rows = std::mem::take(&mut self.buffer);
        let rows = self.hold_hidden(rows)?;
        let rows = self.postpone_updates(rows)?;
        let part = SubBatch { puts: &rows, deletes: &[] };
        match rows.is_empty() && self.position.is_none() {
            true => Ok(()),
            // Once some rows came before their parents, others will too.
            false if self.deferred.count > 0 && self.defers => self.defer(part),
            false => {
                let refused = self.refused.found;
                self.write(part)?;
                if self.refused.found > refused {
                    self.tuner.was_refused();
                }
                Ok(())
            }
        }
    }

    /// Holds the rows that could overwrite another source's rows, and returns the others.
    fn hold_hidden(&mut self, mut rows: Vec<(Key, Row)>) -> Result<Vec<(Key, Row)>> {
        if self.checks_hidden_rows
            && let Some(contested) = take_contested(self.b, self.pair, &mut rows, self.writing)?
        {
            self.hold_all(SubBatch { puts: &contested.rows, deletes: &[] }, &contested.cause)?;
        }
        Ok(rows)
    }

    /// Returns the rows that the permit allows.
    fn postpone_updates(&mut self, mut rows: Vec<(Key, Row)>) -> Result<Vec<(Key, Row)>> {
        if self.permit == Permit::OnlyInserts {
            let keys: Vec<Key> = rows.iter().map(|(key, _)| key.clone()).collect();
            let existing = existing_keys(self.b, self.pair, &keys)?;
            rows.retain(|(key, _)| !existing.contains(key));
            self.postponed_updates +=
                existing.iter().filter(|key| !self.held.contains_key(*key)).count() as u64;
            self.position = self.position.take().filter(|_| self.is_whole());
        }
        Ok(rows)
    }

    /// Removes rows; those without a key all at once, because each batch reads the whole table to find its own.
    pub fn remove(&mut self, mut keys: &[Key]) -> Result<()> {
        self.flush()?;
        while !keys.is_empty() {
            let fitting = self.writing.rate.batch_bytes / keys[0].len().max(1);
            let size = match self.pair.plan_b().is_multiset() {
                true => keys.len(),
                false => self.tuner.size().min(fitting).clamp(1, keys.len()),
            };
            let deletes = keys.split_off(..size).expect("so many keys are left");
            self.write(SubBatch { puts: &[], deletes })?;
        }
        Ok(())
    }

    pub(crate) fn write(&mut self, part: SubBatch<'_>) -> Result<()> {
        self.write_with(part, self.pauses)
    }

    pub(crate) fn write_with(&mut self, part: SubBatch<'_>, pauses: &[Duration]) -> Result<()> {
        let unblocked = self.hold_later_copies(part.puts)?;
        let part = SubBatch { puts: unblocked.as_deref().unwrap_or(part.puts), ..part };
        if unblocked.is_some() && part.len() == 0 {
            return Ok(());
        }
        let mut pauses_left = pauses.iter();
        let waits_for_locks =
            !pauses.is_empty() && self.b.site().is_some() && self.b.engine() != Engine::Sqlite;
        let mut lock_pauses_left = SITE_LOCK_PAUSES.iter().filter(|_| waits_for_locks);
        loop {
            self.writing.check_stop()?;
            let error = match self.try_once(part) {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            match fault(&error) {
                Fault::Fatal => return Err(error),
                Fault::Row if self.is_unique_conflict(part, &error) => return self.gather(part),
                Fault::Row if self.came_early(part, &error)? => return self.defer(part),
                Fault::Row => return self.isolate_refused(part, error, pauses),
                Fault::Nobody => self.tuner.failed(),
            }
            let mut pause = pauses_left.next();
            if pause.is_none() && error.code() == codes::ENDPOINT_BUSY {
                pause = lock_pauses_left.next();
                if pause.is_some() {
                    (self.writing.on_wait)(self.b, &locked_in(Side::B, self.pair, &error));
                }
            }
            match pause {
                Some(pause) => std::thread::sleep(*pause),
                // B still answers, so one row is too large for the connection, or locked.
                None if part.len() > 0 && !self.is_locked(&error) && self.b.state("-").is_ok() => {
                    return self.isolate_refused(part, error, &[]);
                }
                None => return Err(error),
            }
        }
    }

    /// Whether the conflict may be with a row that a later batch changes.
    fn is_unique_conflict(&self, part: SubBatch<'_>, error: &Error) -> bool {
        error.code() == codes::VALUE_TAKEN && !part.puts.is_empty() && !self.together
    }

    /// Puts rows off until all others are written.
    fn gather(&mut self, part: SubBatch<'_>) -> Result<()> {
        self.conflicting_bytes += part.bytes();
        self.conflicting.extend_from_slice(part.puts);
        let (rows, bytes) = (self.conflicting.len(), self.conflicting_bytes);
        match rows >= MAX_CONFLICTING.0 || bytes >= MAX_CONFLICTING.1 {
            true => self.write_conflicting(),
            false => Ok(()),
        }
    }

    /// Writes all that was put off, in one batch if that is possible.
    fn write_conflicting(&mut self) -> Result<()> {
        self.conflicting_bytes = 0;
        let rows = std::mem::take(&mut self.conflicting);
        self.together = true;
        let written = self.write(SubBatch { puts: &rows, deletes: &[] });
        self.together = false;
        written
    }

    /// Whether another program has locked the whole database.
    fn is_locked(&self, error: &Error) -> bool {
        error.code() == codes::ENDPOINT_BUSY && self.b.engine() == Engine::Sqlite
    }

    fn try_once(&mut self, part: SubBatch<'_>) -> Result<()> {
        let plan = self.pair.plan_b();
        let state = self.state_with(part)?;
        let started = Instant::now();
        let in_b = if self.writing.keep.is_file() { &[] } else { &state[..] };
        let batch = Batch { plan, puts: part.puts, deletes: part.deletes, state: in_b };
        let applied = apply_batch(self.b, self.pair, &batch)?;
        self.writing.keep.keep(&state)?;
        self.tuner.succeeded(part.len(), started.elapsed());
        self.refused.taken += part.len() as u64;
        self.refused.consecutive_locked = 0;
        self.unsaved.clear();
        self.is_position_kept |= self.position.is_some();
        for key in part.keys() {
            self.held.remove(key);
        }
        self.applied += applied;
        (self.anew, self.position) = (None, None);
        self.done += part.len() as u64;
        let (done, of, batch) = (self.done, self.of, self.tuner.size());
        (self.writing.events)(Event::Progress { table: self.pair.name(), done, of, batch });
        self.writing.rate.sent(part.bytes());
        Ok(())
    }

    /// The state entries for this batch's transaction.
    fn state_with(&self, part: SubBatch<'_>) -> Result<Vec<(String, Option<String>)>> {
        let mut state = self.unsaved.clone();
        state.extend(self.writing.keep.next_stamp());
        let no_more = part.keys().filter(|key| self.held.contains_key(*key));
        state.extend(no_more.map(|key| (self.writing.keep.held_name(self.pair, key), None)));
        if let Some(position) = self.position.as_ref().or(self.anew.as_ref()) {
            let position = SyncPosition { batch: Some(self.tuner.size()), ..position.clone() };
            state.push((self.writing.keep.position_name(self.pair), Some(as_text(&position)?)));
        }
        Ok(state)
    }
}

impl<'p> TableJob<'p> {
    /// Lends the held and deferred rows to a writer until [`Self::finish_writer`]. `of` estimates the rows to come.
    pub fn writer<'t, 'a>(
        &mut self,
        b: &'t mut dyn Endpoint,
        writing: &'t mut WriteContext<'a>,
        of: Option<u64>,
    ) -> TableWriter<'t, 'a>
    where
        'p: 't,
    {
        let held = std::mem::take(&mut self.held.rows);
        let mut writer = TableWriter::new(b, self.pair, writing, &self.position, held, of);
        writer.at = self.at;
        writer.parents = self.links.parents.clone();
        writer.deferred = std::mem::take(&mut self.links.deferred);
        writer.checks_hidden_rows = self.links.checks_hidden_rows;
        writer.permit = self.permit;
        writer
    }

    pub fn finish_writer(
        &mut self,
        writer: TableWriter<'_, '_>,
        at: Option<SyncPosition>,
    ) -> Result<()> {
        let written = writer.end(at)?;
        self.held.rows = written.held;
        self.links.deferred = written.deferred;
        self.position.batch = Some(written.batch);
        self.outcome.applied += written.applied;
        self.outcome.postponed_updates += written.postponed_updates;
        if written.refused.rows > 0 {
            self.outcome.skip(written.refused.rows, written.refused.why);
        }
        Ok(())
    }
}

/// Those of the keys that B has, whether or not their rows match the table's condition.
pub(crate) fn existing_keys(
    b: &mut dyn Endpoint,
    pair: &Pair,
    keys: &[Key],
) -> Result<HashSet<Key>> {
    let mut existing = HashSet::new();
    // A row without a key is never updated.
    if !pair.plan_b().is_multiset() {
        let plan = Plan { filter: None, ..pair.plan_b().only_key() };
        for keys in keys.chunks(LOOKED_UP) {
            existing.extend(rows_of(b, &plan, keys)?.into_keys());
        }
    }
    Ok(existing)
}

pub(crate) fn too_many_held(table: &str, rows: u64, why: &str) -> Error {
    let what = format!("{rows} rows of {table} could not be written; the last one: {why}");
    Error::new(Kind::Diverged, codes::TOO_MANY_HELD, what)
        .hint("the cause probably affects the whole table: compare its definitions on both sides")
}

/// Rows to put, or keys to remove.
#[derive(Clone, Copy)]
pub(crate) struct SubBatch<'r> {
    pub puts: &'r [(Key, Row)],
    pub deletes: &'r [Key],
}

impl<'r> SubBatch<'r> {
    pub fn len(self) -> usize {
        self.puts.len() + self.deletes.len()
    }

    pub fn bytes(self) -> usize {
        self.puts.iter().map(|(key, row)| key.len() + row.len()).sum()
    }

    pub fn keys(self) -> impl Iterator<Item = &'r Key> {
        self.puts.iter().map(|(key, _)| key).chain(self.deletes)
    }

    pub fn halves(self) -> (SubBatch<'r>, SubBatch<'r>) {
        let (first, second) = self.puts.split_at(self.puts.len() / 2);
        let (gone, going) = self.deletes.split_at(self.deletes.len() / 2);
        (SubBatch { puts: first, deletes: gone }, SubBatch { puts: second, deletes: going })
    }
}
