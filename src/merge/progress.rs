//! How far the stream is merged: which transactions count, which writers there are, and the horizon.
//!
//! A transaction counts where it first continues its writer's history. The horizon is the lowest last time among the
//! writers that count. No later transaction of theirs is older, so stamps behind it decide nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::message::{Summary, TransactionId, WriterBeat, name_hash};
use super::state::{self, ORIGINS, WRITERS};
use super::tables::Tables;
use crate::change::Value;
use crate::error::Result;

/// So many writers can generate keys.
pub(crate) const SLOTS: u32 = 64;
/// The row of [`WRITERS`].
pub(crate) const PROGRESS_KEY: u64 = 0;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct WriterProgress {
    /// Which blocks of generated keys are its own.
    pub slot: Option<u32>,
    /// The time of its last transaction or beat, and of its last transaction.
    pub heard: u64,
    pub wrote: u64,
    /// False from its removal until its next message.
    pub counts: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub summary: Summary,
    /// Never falls.
    pub horizon: u64,
    pub writers: BTreeMap<String, WriterProgress>,
    /// The place in the queue, as the caller encodes it.
    pub bookmark: Vec<u8>,
    #[serde(skip)]
    origins: BTreeMap<u64, u64>,
    #[serde(skip)]
    unsaved: BTreeSet<u64>,
}

impl Progress {
    pub fn load(tables: &mut dyn Tables) -> Result<Progress> {
        let mut progress: Progress =
            state::load(tables, WRITERS, PROGRESS_KEY)?.unwrap_or_default();
        for row in tables.scan(ORIGINS, None, usize::MAX)? {
            if let [Value::Integer(tag), Value::Blob(version)] = &row[..] {
                progress.origins.insert(*tag as u64, state::decode(version)?);
            }
        }
        Ok(progress)
    }

    pub fn save(&mut self, tables: &mut dyn Tables) -> Result<()> {
        while let Some(tag) = self.unsaved.pop_first() {
            state::write(tables, ORIGINS, tag, self.origins.get(&tag).map(state::encode))?;
        }
        state::write(tables, WRITERS, PROGRESS_KEY, Some(state::encode(self)))
    }

    pub fn has_unsaved_transactions(&self) -> bool {
        !self.unsaved.is_empty()
    }

    pub fn knows(&self, id: impl Into<Option<TransactionId>>) -> bool {
        id.into().is_none_or(|id| {
            self.origins.get(&id.tag).is_some_and(|version| *version >= id.version)
        })
    }

    /// The last transaction of each epoch that this has, and `other` lacks.
    pub fn beyond(&self, other: &Progress) -> impl Iterator<Item = TransactionId> {
        self.origins
            .iter()
            .map(|(&tag, &version)| TransactionId { tag, version })
            .filter(|id| !other.knows(*id))
    }

    pub fn newest(&self) -> u64 {
        self.writers.values().map(|writer| writer.heard).max().unwrap_or(0)
    }

    /// A writer's slot, or the one that it would get if its first message came now.
    pub fn slot_of(&self, name: &str) -> Option<u32> {
        let candidates = || (0..SLOTS).map(|step| name_hash(name).wrapping_add(step) % SLOTS);
        let holder = |slot: &u32| self.writers.values().find(|writer| writer.slot == Some(*slot));
        let own = self.writers.get(name).and_then(|writer| writer.slot);
        own.or_else(|| candidates().find(|slot| holder(slot).is_none()))
            .or_else(|| candidates().find(|slot| holder(slot).is_some_and(|it| !it.counts)))
    }

    pub(super) fn count(&mut self, id: TransactionId, digest: u128) {
        self.summary = Summary {
            count: self.summary.count + 1,
            digest: self.summary.digest.wrapping_add(digest),
        };
        self.origins.insert(id.tag, id.version);
        self.unsaved.insert(id.tag);
    }

    pub(super) fn hear_transaction(&mut self, name: &str, at: u64) {
        let writer = self.hear(name, at);
        writer.wrote = writer.wrote.max(at);
        self.advance_horizon();
    }

    pub(super) fn hear_beat(&mut self, beat: &WriterBeat) {
        if self.knows(beat.previous)
            && self.writers.get(&beat.writer).is_none_or(|writer| writer.heard < beat.at)
        {
            self.hear(&beat.writer, beat.at);
            self.writers
                .iter_mut()
                .for_each(|(name, writer)| writer.counts &= !beat.removes.contains(name));
            self.advance_horizon();
        }
    }

    fn hear(&mut self, name: &str, at: u64) -> &mut WriterProgress {
        if self.writers.get(name).is_none_or(|writer| writer.slot.is_none()) {
            let slot = self.slot_of(name);
            self.writers
                .values_mut()
                .filter(|writer| writer.slot == slot)
                .for_each(|removed| removed.slot = None);
            self.writers.entry(name.into()).or_default().slot = slot;
        }
        let writer = self.writers.get_mut(name).expect("it was just added");
        (writer.heard, writer.counts) = (writer.heard.max(at), true);
        writer
    }

    fn advance_horizon(&mut self) {
        let lowest =
            self.writers.values().filter(|writer| writer.counts).map(|writer| writer.heard).min();
        self.horizon = self.horizon.max(lowest.unwrap_or(0));
    }
}
