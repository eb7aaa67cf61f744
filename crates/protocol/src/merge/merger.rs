//! One writer's side of merging. After an error, or if the caller's transaction fails, it must be loaded anew.

use std::collections::VecDeque;

use syncline_base::change::Value;
use syncline_base::change::capability::Capabilities;
use syncline_base::error::Result;

use super::agreement::Agreement;
use super::apply::Applier;
use super::expiring::ExpiringConflicts;
use super::footprint::Footprint;
use super::marks::Viewpoint;
use super::message::{RuleSupport, StreamMessage, TransactionId, WriterBatch, WriterBeat};
use super::outbox::{OwnBatch, OwnCursor, Presence};
use super::packing::pack;
use super::parking::discard_parked;
use super::progress::Progress;
use super::sight::{remember_place, viewpoint};
use super::stamps::Stamps;
use super::state::{self, OUTBOX, UNDO};
use super::tables::Tables;
use super::transaction::StreamPlace;
use super::watch::{Merged, Watch, adopt_entries};

/// Confirmed batches are kept for writers that lack them, up to so many bytes.
const KEPT_BYTES: usize = 64 << 20;
/// A round releases at most so many of them.
const RELEASED: usize = 256;

#[derive(Default)]
pub struct Merger {
    pub progress: Progress,
    pub cursor: OwnCursor,
    pub agreement: Agreement,
    pub stamps: Stamps,
    /// The caller sets it after loading.
    pub expiring: Option<ExpiringConflicts>,
    pub unconfirmed: VecDeque<OwnBatch>,
    pub(super) watch: Watch,
    pub(super) kept: VecDeque<OwnBatch>,
    /// The number of the next batch to publish.
    pub(super) unpublished: u64,
    /// The bytes of the batches that the last round had to undo.
    pub undone_bytes: usize,
    /// How often batches had to be published again.
    pub resends: u64,
    /// What another writer's last barrier asks for, until the caller takes it: the tables that clients should leave
    /// alone while it is tried again. They are none once it has succeeded.
    pub pause: Option<Vec<String>>,
}

impl Merger {
    pub fn load(tables: &mut dyn Tables) -> Result<Merger> {
        state::create_tables(tables)?;
        let (progress, stamps) = (Progress::load(tables)?, Stamps::load(tables)?);
        let mut merger = Merger { progress, stamps, ..Merger::default() };
        merger.refresh(tables)?;
        merger.confirm(tables)?;
        if merger.cursor.pending.epochs.is_empty() {
            // The cursor of version 0.2.0 does not list them.
            for own in &merger.unconfirmed {
                for transaction in &own.batch(tables)?.transactions {
                    merger.cursor.pending.add(transaction);
                }
            }
        }
        if !std::mem::replace(&mut merger.cursor.has_current_notes, true) {
            adopt_entries(tables, &merger.stamps, merger.progress.summary.count)?;
        }
        merger.watch = Watch::load(tables)?;
        merger.unpublished = merger.first_unconfirmed();
        Ok(merger)
    }

    /// Takes in the batches that were submitted through a cursor of their own.
    pub fn refresh(&mut self, tables: &mut dyn Tables) -> Result<()> {
        let mut next = self.cursor.next_batch;
        self.cursor = OwnCursor::load(tables)?.unwrap_or_default();
        while next < self.cursor.next_batch {
            let row = tables.scan(OUTBOX, Some(&[Value::Integer(next as i64 - 1)]), 1)?.pop();
            let Some([Value::Integer(number), Value::Blob(bytes)]) = row.as_deref() else { break };
            self.unconfirmed.push_back(OwnBatch::load(tables, *number as u64, bytes)?);
            next = *number as u64 + 1;
        }
        Ok(())
    }

    pub fn enqueue(&mut self, tables: &mut dyn Tables, mut batch: WriterBatch) -> Result<()> {
        self.unconfirmed.extend(self.cursor.enqueue(tables, &mut batch, &self.progress)?);
        Ok(())
    }

    /// Declares the tables as they are to be confirmed. `rows` is their digest, so writers with equal seeds agree.
    pub fn seed(&mut self, tables: &mut dyn Tables, rows: u128) -> Result<()> {
        for batch in &self.unconfirmed {
            batch
                .batch(tables)?
                .transactions
                .iter()
                .for_each(|transaction| self.progress.count(transaction.id, 0));
        }
        self.progress.count(
            *self
                .cursor
                .last
                .insert(TransactionId { tag: rows as u64, version: TransactionId::SEED }),
            rows,
        );
        discard_parked(tables)?;
        self.confirm(tables)
    }

    /// The writer's next time must be later than this.
    pub fn clock(&self) -> u64 {
        self.progress.newest().max(self.cursor.last_at)
    }

    /// Merges the next messages of the stream. All of the clients' transactions must be enqueued.
    pub fn round(&mut self, tables: &mut dyn Tables, messages: &[StreamMessage]) -> Result<()> {
        self.undo_overlapping(tables, messages)?;
        for message in messages {
            match message {
                StreamMessage::Batch(batch) => self.apply(tables, batch)?,
                StreamMessage::Beat(beat) => self.hear(beat),
            }
        }
        self.stamps.save(tables, self.progress.horizons())?;
        self.watch.sweep(tables, &self.progress)?;
        if let Some(expiring) = &mut self.expiring {
            expiring.sweep(tables, self.progress.newest())?;
        }
        self.repeat(tables)?;
        self.release(tables)
    }

    fn is_in_place(&self, batch: &WriterBatch) -> bool {
        let Some(ends) = batch.ends() else { return false };
        let found =
            self.unconfirmed.binary_search_by_key(&ends[0].version, |own| own.ends[0].version);
        found
            .map(|place| &self.unconfirmed[place])
            .is_ok_and(|own| own.ends == ends && own.presence == Presence::Original)
    }

    /// Undoes the batches that touch what comes, and those that touch an earlier one of them.
    fn undo_overlapping(
        &mut self,
        tables: &mut dyn Tables,
        messages: &[StreamMessage],
    ) -> Result<()> {
        let mut touched = Footprint::default();
        // Whatever comes must meet the schema of its place in the stream, even a batch whose rows are there already.
        let is_schema_ahead = self.unconfirmed.iter().any(|own| own.changes_schema);
        for message in messages.iter().filter(|_| !self.unconfirmed.is_empty()) {
            if let StreamMessage::Batch(batch) = message
                && !self.progress.knows(batch.ends().map(|[_, last]| last))
                && (is_schema_ahead || !self.is_in_place(batch))
            {
                touched.add_batch(tables, batch)?;
            }
        }
        self.undone_bytes = 0;
        if touched.is_empty() {
            return Ok(());
        }
        let mut overlaps = Vec::new();
        for own in &mut self.unconfirmed {
            let footprint = own.footprint(tables)?;
            touched.is_everything |= footprint.is_everything;
            overlaps.push(touched.overlaps(footprint));
            if overlaps.ends_with(&[true]) {
                touched.extend(footprint);
            }
        }
        for (own, _) in self
            .unconfirmed
            .iter_mut()
            .zip(overlaps)
            .rev()
            .filter(|(_, overlaps)| *overlaps || touched.is_everything)
        {
            self.undone_bytes += own.bytes;
            own.undo(tables)?;
        }
        Ok(())
    }

    fn apply(&mut self, tables: &mut dyn Tables, batch: &WriterBatch) -> Result<()> {
        let view = viewpoint(tables, &self.stamps, &self.progress, batch)?;
        if view.is_some_and(|view| view.is_late) && self.is_in_place(batch) {
            // It may be held although nothing has touched its rows.
            let shown = self.unconfirmed.iter_mut().filter(|own| own.presence != Presence::Undone);
            shown.rev().try_for_each(|own| own.undo(tables))?;
        }
        let is_in_place = self.is_in_place(batch);
        let seen = view.map_or(batch.seen, |view| view.seen);
        let arrived = batch.arrived.filter(|_| view.is_some());
        let is_missed = batch.is_repeat || seen != batch.seen;

        let progress = &mut self.progress;
        let count_before = progress.summary.count;
        let mut previous = batch.previous;
        let mut applier = Applier::new(&mut self.stamps);
        if let Some(expiring) = &self.expiring {
            applier.listing = expiring.listing(tables, progress, batch.arrived)?;
        }
        for transaction in batch.ends().iter().flat_map(|_| &batch.transactions) {
            if !progress.knows(previous.replace(transaction.id)) || progress.knows(transaction.id) {
                continue;
            }
            let count = progress.summary.count;
            if count == count_before {
                remember_place(applier.stamps, progress, transaction.id);
            }
            let at = progress.plausible_time(transaction.at, arrived);
            let place = StreamPlace { count, at, horizon: progress.horizons(), is_in_place };
            let view = view.map(|view| Viewpoint { horizon: place.horizon.place, ..view });
            let merged = Merged { batch, transaction, view, place };
            let refused = self.watch.apply(tables, &mut applier, &merged)?;
            // A message that is lost and published again arrives at another time. Writers must notice if that mattered.
            let moved_by = u128::from(transaction.at - at);
            progress.count(transaction.id, applier.journal.digest.wrapping_add(moved_by));
            progress.hear_transaction(&batch.writer, at, seen);
            if is_missed {
                self.agreement.miss(&batch.writer, refused.is_some(), progress);
            }

            // All unconfirmed steps were undone for this one, so the parked rows are its own.
            if transaction.operations.iter().any(|it| it.step().is_some()) {
                discard_parked(tables)?;
            }
            let evidence = &transaction.evidence;
            if evidence.schema.is_some() && batch.writer != self.cursor.name {
                self.pause =
                    Some(evidence.tables.keys().filter(|_| refused.is_some()).cloned().collect());
            }
        }
        applier.overlay.flush(tables)?;
        self.confirm(tables)
    }

    pub(super) fn confirm(&mut self, tables: &mut dyn Tables) -> Result<()> {
        let progress = &self.progress;
        let newest = progress.newest();
        let wrote = progress.writers.get(&self.cursor.name).map_or(newest, |me| me.wrote);
        let confirmed =
            self.unconfirmed.iter().take_while(|own| progress.knows(own.ends[1])).count();
        for own in self.unconfirmed.drain(..confirmed) {
            if own.presence != Presence::Original {
                state::write(tables, UNDO, own.number, None)?;
            }
            // The stream gives an earlier time to what was written under a clock that was ahead.
            let at = if own.at > newest { wrote } else { own.at };
            self.kept.push_back(OwnBatch { footprint: None, at, ..own });
        }
        if self.unconfirmed.is_empty() {
            self.cursor.last_at = self.cursor.last_at.min(newest);
        }
        let pending = &mut self.cursor.pending;
        pending
            .epochs
            .retain(|&tag, it| !progress.knows(TransactionId { tag, version: it.last_version }));
        if confirmed > 0 {
            pending.hidden.retain(|id| !progress.knows(*id));
        }
        Ok(())
    }

    pub(super) fn repeat(&mut self, tables: &mut dyn Tables) -> Result<()> {
        let progress = &self.progress;
        let savepoint = self.stamps.savepoint();
        let mut tentative = Applier::new(&mut self.stamps);
        let count = progress.summary.count;
        let mut place =
            StreamPlace { count, horizon: progress.horizons(), ..StreamPlace::default() };
        for own in self.unconfirmed.iter_mut().filter(|own| own.presence == Presence::Undone) {
            own.repeat(tables, &mut tentative, progress, &mut place, &mut self.cursor.pending)?;
        }
        self.stamps.roll_back(savepoint);
        Ok(())
    }

    fn hear(&mut self, beat: &WriterBeat) {
        self.progress.hear_beat(beat);
        if beat.writer == self.cursor.name {
            self.agreement.watch_for_namesake(beat);
        }
        if self.agreement.pass(beat, &self.progress) && !self.progress.knows(beat.previous) {
            // The beats that are still on their way would report the same gap.
            self.agreement.sent.clear();
            self.publish_again(u64::MAX);
        } else if beat.writer != self.cursor.name {
            let other = self.agreement.compare(beat, &mut self.progress);
            let (is_due, merged) =
                (other.differences.is_power_of_two(), other.merged(&self.cursor.name));
            if is_due {
                self.publish_again(merged);
            }
        }
        self.agreement.review_doubt(&self.cursor.name, &self.progress);
    }

    pub(super) fn first_unconfirmed(&self) -> u64 {
        self.unconfirmed.front().map_or(self.cursor.next_batch, |own| own.number)
    }

    /// Goes back to the unconfirmed batches, and to the kept ones after the time `at`.
    pub(crate) fn publish_again(&mut self, at: u64) {
        let first = self
            .kept
            .iter()
            .find(|own| own.at > at)
            .map_or(self.first_unconfirmed(), |own| own.number);
        self.resends += u64::from(first < self.unpublished);
        self.unpublished = self.unpublished.min(first);
    }

    /// The queue has lost this writer's place, and the next messages are its oldest.
    pub fn restart(&mut self) {
        self.agreement.restart();
        self.publish_again(0);
    }

    /// The next packed batches to publish, up to about `bytes`, and the number of their transactions.
    pub fn outgoing(
        &mut self,
        tables: &mut dyn Tables,
        mut bytes: usize,
    ) -> Result<(Vec<Vec<u8>>, u64)> {
        let (first, mut batches, mut count) = (self.unpublished, Vec::new(), 0);
        for own in [&self.kept, &self.unconfirmed]
            .into_iter()
            .flat_map(|all| all.range(all.partition_point(|own| own.number < first)..))
        {
            if bytes == 0 {
                return Ok((batches, count));
            }
            batches.push(if self.progress.knows(own.ends[1]) {
                pack(&WriterBatch { is_repeat: true, ..own.batch(tables)? })
            } else {
                own.packed(tables)?
            });
            count += own.transactions;
            (self.unpublished, bytes) = (own.number + 1, bytes.saturating_sub(own.bytes));
        }
        self.unpublished = self.cursor.next_batch;
        Ok((batches, count))
    }

    pub fn has_outgoing(&self) -> bool {
        self.unpublished < self.cursor.next_batch
    }

    /// A beat to publish after all batches. The caller adds what only it knows.
    pub fn beat(&mut self, id: u64, at: u64) -> WriterBeat {
        self.agreement.send(id);
        WriterBeat {
            id,
            writer: self.cursor.name.clone(),
            at,
            previous: self.cursor.last,
            summary: self.progress.summary,
            unconfirmed: self.unconfirmed.iter().map(|own| own.transactions).sum(),
            checkpoint: self.agreement.checkpoint(),
            weights: Some(self.agreement.weights(&self.progress)),
            merged: self
                .progress
                .writers
                .iter()
                .map(|(name, writer)| (name.clone(), writer.wrote))
                .collect(),
            capabilities: Capabilities::OWN,
            support: RuleSupport::InUse,
            ..WriterBeat::default()
        }
    }

    fn release(&mut self, tables: &mut dyn Tables) -> Result<()> {
        let me = &self.cursor.name;
        let others =
            self.progress.writers.iter().filter(|(name, writer)| writer.counts && *name != me);
        let merged = others
            .map(|(name, _)| self.agreement.others.get(name).map_or(0, |other| other.merged(me)))
            .min();
        let mut bytes: usize = self.kept.iter().map(|own| own.bytes).sum();
        for _ in 0..RELEASED {
            let Some(own) = self
                .kept
                .front()
                .filter(|own| merged.is_none_or(|at| own.at <= at) || bytes > KEPT_BYTES)
            else {
                break;
            };
            state::delete(tables, OUTBOX, own.number)?;
            bytes -= own.bytes;
            self.kept.pop_front();
        }
        Ok(())
    }

    /// Whether a round without messages would delete stamps, notes or conflicts.
    pub fn is_sweeping(&self) -> bool {
        self.stamps.is_sweeping(self.progress.horizons())
            || self.watch.is_sweeping(&self.progress)
            || self.expiring.as_ref().is_some_and(ExpiringConflicts::is_sweeping)
    }

    /// Ends a transaction that has written anything; `version` is that of its commit. Beats alone need not be saved,
    /// for reading them again has the same effect.
    pub fn save(&mut self, tables: &mut dyn Tables, version: u64) -> Result<()> {
        self.cursor.collected = version;
        self.cursor.confirmed =
            self.unconfirmed.front().map_or(version, |own| own.ends[0].version - 1);
        self.progress.save(tables)?;
        self.cursor.save(tables)
    }
}
