//! A writer's own batches. They stay until every writer has merged them, in case the queue loses them.

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;

use super::apply::Applier;
use super::footprint::Footprint;
use super::journal::{Undo, undo};
use super::message::{Operation, Pending, Sight, TransactionId, WriterBatch};
use super::packing::{pack, plain_size, unpack};
use super::progress::Progress;
use super::sight::viewpoint;
use super::stamps::Stamps;
use super::state::{self, OUTBOX, UNDO, WRITERS, broken};
use super::tables::Tables;
use super::transaction::StreamPlace;

/// The row of [`WRITERS`].
pub const CURSOR_KEY: u64 = 1;
/// Bytes of rows in one transaction.
pub const LARGEST_TRANSACTION: usize = 64 << 20;

/// How far this writer's log has entered the outbox.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct OwnCursor {
    pub name: String,
    /// Versions of the own log: later commits are clients', and not in the outbox yet; earlier ones are confirmed.
    pub collected: u64,
    pub confirmed: u64,
    pub last: Option<TransactionId>,
    pub(crate) last_at: u64,
    pub(crate) next_batch: u64,
    /// Stored in an annex.
    #[serde(skip)]
    pub(crate) pending: Pending,
    /// Stored in a second annex. An older release drops it, and so shows that it has merged without keeping the notes.
    #[serde(skip)]
    pub(super) has_current_notes: bool,
}

impl OwnCursor {
    pub fn load(tables: &mut dyn Tables) -> Result<Option<OwnCursor>> {
        let Some(stored) = state::read(tables, WRITERS, CURSOR_KEY)? else { return Ok(None) };
        let (cursor, pending, has_current_notes) = state::decode_with_annexes(&stored)?;
        Ok(Some(OwnCursor { pending, has_current_notes, ..cursor }))
    }

    pub(crate) fn save(&self, tables: &mut dyn Tables) -> Result<()> {
        let stored = state::encode(&(self, &self.pending, self.has_current_notes));
        state::write(tables, WRITERS, CURSOR_KEY, Some(stored))
    }

    /// Adds transactions whose rows their clients have written, while the stream was merged as far as `progress` says.
    pub fn enqueue(
        &mut self,
        tables: &mut dyn Tables,
        batch: &mut WriterBatch,
        progress: &Progress,
    ) -> Result<Option<OwnBatch>> {
        let Some(last) = batch.transactions.last() else { return Ok(None) };
        for transaction in &batch.transactions {
            self.pending.add(transaction);
        }
        self.last_at = self.last_at.max(last.at);
        batch.writer = self.name.clone();
        batch.previous = self.last.replace(last.id);
        batch.seen = progress.summary.count;
        let digest = progress.summary.digest as u64;
        let wrote = progress.writers.get(&self.name).map_or(0, |me| me.wrote);
        batch.sight = Some(Sight { digest, wrote, pending: self.pending.clone() });
        batch.has_revised_rules = true;

        let number = self.next_batch;
        self.next_batch += 1;
        let bytes = pack(batch);
        let entry = OwnBatch::of(number, batch, plain_size(&bytes));
        state::write(tables, OUTBOX, number, Some(bytes))?;
        entry.map(Some)
    }

    /// Applies a batch of one transaction, adds it, and saves the cursor. Fails if the transaction would be held.
    pub fn submit(
        &mut self,
        tables: &mut dyn Tables,
        mut batch: WriterBatch,
        progress: &Progress,
    ) -> Result<()> {
        let number = self.next_batch;
        self.enqueue(tables, &mut batch, progress)?;
        self.save(tables)?;

        // A new own transaction has seen all that was merged, and is newer, so no stamp or mark can change its result.
        let mut stamps = Stamps::default();
        let view = viewpoint(tables, &stamps, progress, &batch)?;
        let mut applier = Applier::new(&mut stamps);
        let transaction = &batch.transactions[0];
        let place = StreamPlace { count: batch.seen, at: transaction.at, ..StreamPlace::default() };
        if let Some(refusal) = applier.apply(tables, &batch, transaction, view, place)? {
            return Err(refusal);
        }
        state::write(tables, UNDO, number, Some(state::encode(&applier.journal.entries)))
    }
}

/// What the tables show of a batch that is not confirmed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The rows as its clients wrote them.
    Original,
    /// The result of applying it, which [`UNDO`] describes.
    Repeated,
    /// Nothing; only within a round.
    Undone,
}

/// What is kept in memory of a row of [`OUTBOX`].
pub struct OwnBatch {
    pub(crate) number: u64,
    pub(crate) ends: [TransactionId; 2],
    pub(crate) at: u64,
    pub transactions: u64,
    pub bytes: usize,
    pub(super) changes_schema: bool,
    pub(super) presence: Presence,
    pub(super) footprint: Option<Footprint>,
}

impl OwnBatch {
    pub(super) fn of(number: u64, batch: &WriterBatch, bytes: usize) -> Result<OwnBatch> {
        let (ends, last) = batch
            .ends()
            .zip(batch.transactions.last())
            .ok_or_else(|| broken("a batch is malformed"))?;
        let transactions = batch.transactions.len() as u64;
        Ok(OwnBatch {
            number,
            ends,
            at: last.at,
            transactions,
            bytes,
            changes_schema: batch.operations().any(|it| matches!(it, Operation::Schema(_))),
            presence: Presence::Original,
            footprint: None,
        })
    }

    pub(super) fn load(tables: &mut dyn Tables, number: u64, bytes: &[u8]) -> Result<OwnBatch> {
        let presence = if state::read(tables, UNDO, number)?.is_some() {
            Presence::Repeated
        } else {
            Presence::Original
        };
        Ok(OwnBatch { presence, ..OwnBatch::of(number, &unpack(bytes)?, plain_size(bytes))? })
    }

    pub(super) fn packed(&self, tables: &mut dyn Tables) -> Result<Vec<u8>> {
        state::read(tables, OUTBOX, self.number)?.ok_or_else(|| broken("a batch is missing"))
    }

    pub(super) fn batch(&self, tables: &mut dyn Tables) -> Result<WriterBatch> {
        unpack(&self.packed(tables)?)
    }

    pub(super) fn footprint(&mut self, tables: &mut dyn Tables) -> Result<&Footprint> {
        if self.footprint.is_none() {
            let (mut footprint, batch) = (Footprint::default(), self.batch(tables)?);
            let effects: Vec<Undo> = state::load(tables, UNDO, self.number)?.unwrap_or_default();
            footprint.add_batch(tables, &batch)?;
            footprint.add_effects(tables, &effects)?;
            self.footprint = Some(footprint);
        }
        Ok(self.footprint.get_or_insert_default())
    }

    pub(super) fn undo(&mut self, tables: &mut dyn Tables) -> Result<()> {
        let entries = match state::load(tables, UNDO, self.number)? {
            Some(effects) => effects,
            None => original_effects(self.batch(tables)?),
        };
        (self.presence, self.footprint) = (Presence::Undone, None);
        undo(tables, &entries)
    }

    /// Applies the transactions that the stream has not brought yet, from `place` on.
    pub(super) fn repeat(
        &mut self,
        tables: &mut dyn Tables,
        applier: &mut Applier<'_>,
        progress: &Progress,
        place: &mut StreamPlace,
        pending: &mut Pending,
    ) -> Result<()> {
        let batch = self.batch(tables)?;
        let view = viewpoint(tables, applier.stamps, progress, &batch)?;
        let mut effects = Vec::new();
        for transaction in batch.transactions.iter().filter(|it| !progress.knows(it.id)) {
            place.at = transaction.at;
            match applier.apply(tables, &batch, transaction, view, *place)? {
                Some(_) => pending.hidden.insert(transaction.id),
                None => pending.hidden.remove(&transaction.id),
            };
            place.count += 1;
            effects.append(&mut applier.journal.entries);
        }
        self.presence = Presence::Repeated;
        state::write(tables, UNDO, self.number, Some(state::encode(&effects)))
    }
}

fn original_effects(WriterBatch { tables, transactions, .. }: WriterBatch) -> Vec<Undo> {
    let effect = |operation| match operation {
        Operation::Row { table, before, after } => {
            Some(Undo::Row { table: tables[table].name.clone(), before, after })
        }
        Operation::Setting { name, before, .. } => Some(Undo::Setting(name, before)),
        // These are always submitted, and so have their effects recorded.
        Operation::Schema(_) | Operation::Discard(_) | Operation::Decide(_) => None,
    };
    transactions.into_iter().flat_map(|it| it.operations).filter_map(effect).collect()
}
