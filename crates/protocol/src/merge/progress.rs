//! How far the stream is merged: which transactions count, which writers there are, and the horizon.
//!
//! A transaction counts where it first continues its writer's history. The horizon is the lowest last time among the
//! writers that count. No later transaction of theirs is older, so stamps behind it decide nothing. Marks have a horizon of
//! their own: the lowest place in the stream that those writers have read to.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use syncline_base::change::Value;
use syncline_base::change::capability::{Capabilities, Capability};
use syncline_base::error::Result;

use super::message::{RuleSupport, Summary, TransactionId, WriterBeat, name_hash};
use super::stamps::Horizon;
use super::state::{self, ORIGINS, WRITERS, if_stored};
use super::tables::Tables;
use super::weight::Missed;

/// So many writers can generate keys.
pub(crate) const SLOTS: u32 = 64;
/// A time may lie so far ahead of the queue's clock, in microseconds.
pub const MOST_AHEAD: u64 = 5_000_000;
/// The row of [`WRITERS`].
pub const PROGRESS_KEY: u64 = 0;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WriterProgress {
    /// Which blocks of generated keys are its own.
    pub(crate) slot: Option<u32>,
    /// The time of its last transaction or beat, and of its last transaction.
    pub heard: u64,
    pub(crate) wrote: u64,
    /// False from its removal until its next message.
    pub counts: bool,
    /// It stopped counting because it was silent, and no operator has removed it. Only status depends on this.
    #[serde(skip)]
    pub is_expired: bool,
    /// How many transactions it had merged at its last message.
    #[serde(skip)]
    pub seen: u64,
    /// What its last beat announced.
    #[serde(skip)]
    pub(crate) capabilities: Capabilities,
    /// When its last beat reached the queue, by the queue's clock. No verdict depends on this.
    #[serde(skip)]
    arrived: u64,
}

/// What version 0.2.0 does not keep of a [`Progress`].
#[derive(Default, Serialize, Deserialize)]
struct Annex {
    place_horizon: u64,
    marks_since: u64,
    /// Only release 0.5.0 reads it.
    has_merged_current: bool,
    /// For each writer in order: `seen`, and a flag without which release 0.5.0 ignores its capabilities.
    writers: Vec<(u64, bool)>,
    /// In the same order. Release 0.3.0 neither writes nor reads them.
    #[serde(deserialize_with = "if_stored")]
    capabilities: Vec<Capabilities>,
    /// The same for `is_expired`.
    #[serde(deserialize_with = "if_stored")]
    expired: Vec<bool>,
    /// The same for `arrived`.
    #[serde(deserialize_with = "if_stored")]
    arrivals: Vec<u64>,
    /// Release 0.4.0 neither writes nor reads it.
    #[serde(deserialize_with = "if_stored")]
    missed: Missed,
}

impl WriterProgress {
    /// `heard` alone can be far too early: a writer's beats ignore its wall clock until one of them has come back.
    pub fn silent_since(&self) -> u64 {
        self.heard.max(self.arrived)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    pub summary: Summary,
    /// Never falls.
    pub horizon: u64,
    pub writers: BTreeMap<String, WriterProgress>,
    /// The place in the queue, as the caller encodes it.
    pub bookmark: Vec<u8>,
    /// Never falls.
    #[serde(skip)]
    place_horizon: u64,
    /// So many transactions were merged by version 0.2.0, and have left no marks here.
    #[serde(skip)]
    pub(super) marks_since: u64,
    /// Only the [weight](super::weight) depends on this, and no verdict.
    #[serde(skip)]
    pub(super) missed: Missed,
    /// Which writers count, or what all of them support, has changed. That must survive a restart.
    #[serde(skip)]
    has_unsaved_writers: bool,
    #[serde(skip)]
    origins: BTreeMap<u64, u64>,
    #[serde(skip)]
    unsaved: BTreeSet<u64>,
}

impl Progress {
    pub fn load(tables: &mut dyn Tables) -> Result<Progress> {
        let stored = state::read(tables, WRITERS, PROGRESS_KEY)?;
        let (mut progress, annex): (Progress, Annex) =
            stored.as_deref().map(state::decode_with_annex).transpose()?.unwrap_or_default();
        progress.place_horizon = annex.place_horizon;
        // Version 0.2.0 writes no annex.
        progress.marks_since =
            if annex.writers.is_empty() { progress.summary.count } else { annex.marks_since };
        progress.missed = annex.missed;
        for (writer, (seen, _)) in progress.writers.values_mut().zip(annex.writers) {
            writer.seen = seen;
        }
        for (writer, capabilities) in progress.writers.values_mut().zip(annex.capabilities) {
            writer.capabilities = capabilities;
        }
        for (writer, is_expired) in progress.writers.values_mut().zip(annex.expired) {
            writer.is_expired = is_expired;
        }
        for (writer, arrived) in progress.writers.values_mut().zip(annex.arrivals) {
            writer.arrived = arrived;
        }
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
        self.has_unsaved_writers = false;
        let annex = Annex {
            place_horizon: self.place_horizon,
            marks_since: self.marks_since,
            has_merged_current: true,
            writers: self.writers.values().map(|it| (it.seen, true)).collect(),
            capabilities: self.writers.values().map(|it| it.capabilities).collect(),
            expired: self.writers.values().map(|it| it.is_expired).collect(),
            arrivals: self.writers.values().map(|it| it.arrived).collect(),
            missed: self.missed,
        };
        state::write(tables, WRITERS, PROGRESS_KEY, Some(state::encode(&(&*self, annex))))
    }

    pub fn must_be_saved(&self) -> bool {
        !self.unsaved.is_empty() || self.has_unsaved_writers
    }

    pub(crate) fn horizons(&self) -> Horizon {
        Horizon { time: self.horizon, place: self.place_horizon }
    }

    /// Whether every writer that counts has announced the capability, at this place in the stream.
    pub fn all_support(&self, capability: Capability) -> bool {
        let counting = self.writers.iter().filter(|(_, writer)| writer.counts);
        let announced = counting.map(|(name, writer)| (name.as_str(), Some(writer.capabilities)));
        !self.writers.is_empty() && capability.check(announced).is_ok()
    }

    /// Whether a writer that counts has announced capabilities without this one. A new writer's transactions precede its
    /// first beat, so this is not the opposite of [`all_support`](Self::all_support).
    pub(super) fn is_known_to_lack(&self, capability: Capability) -> bool {
        let mut announced = self.writers.values().filter(|it| it.counts).map(|it| it.capabilities);
        announced.any(|it| it != Capabilities::default() && !it.has(capability))
    }

    /// The time that counts for a message. A clock that is far ahead must not take all stamps with it.
    pub(super) fn plausible_time(&self, at: u64, arrived: Option<u64>) -> u64 {
        match arrived {
            // It stays later than all that its writer can have merged or written before.
            Some(arrived) if at > arrived.saturating_add(MOST_AHEAD) => {
                at.min(arrived.max(self.newest() + 1))
            }
            _ => at,
        }
    }

    pub(crate) fn knows(&self, id: impl Into<Option<TransactionId>>) -> bool {
        id.into().is_none_or(|id| {
            self.origins.get(&id.tag).is_some_and(|version| *version >= id.version)
        })
    }

    /// The last transaction of each epoch that this has, and `other` lacks.
    pub(crate) fn beyond(&self, other: &Progress) -> impl Iterator<Item = TransactionId> {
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

    pub(super) fn hear_transaction(&mut self, name: &str, at: u64, seen: u64) {
        let writer = self.hear(name, at, seen);
        writer.wrote = writer.wrote.max(at);
        self.advance_horizon();
    }

    pub(super) fn hear_beat(&mut self, beat: &WriterBeat) {
        let arrived = beat.arrived.filter(|_| beat.support == RuleSupport::InUse);
        let at = self.plausible_time(beat.at, arrived);
        let is_new = self.writers.get(&beat.writer).is_none_or(|writer| writer.heard < at);
        if !is_new || !self.knows(beat.previous) {
            return;
        }
        let supported_before = Capability::ALL.map(|it| self.all_support(it));
        let sender = self.hear(&beat.writer, at, beat.summary.count);
        sender.arrived = beat.arrived.unwrap_or(0);
        sender.capabilities = beat.capabilities;
        for name in &beat.removes {
            let Some(writer) = self.writers.get_mut(name) else { continue };
            // An expiry that was on its way does not undo an operator's removal.
            writer.is_expired = beat.expires.contains(name) && (writer.counts || writer.is_expired);
            writer.counts = false;
            self.has_unsaved_writers = true;
        }
        self.has_unsaved_writers |=
            Capability::ALL.map(|it| self.all_support(it)) != supported_before;
        self.advance_horizon();
    }

    fn hear(&mut self, name: &str, at: u64, seen: u64) -> &mut WriterProgress {
        if self.writers.get(name).is_none_or(|writer| writer.slot.is_none()) {
            let slot = self.slot_of(name);
            self.writers
                .values_mut()
                .filter(|writer| writer.slot == slot)
                .for_each(|removed| removed.slot = None);
            self.writers.entry(name.into()).or_default().slot = slot;
        }
        let writer = self.writers.get_mut(name).expect("it was just added");
        writer.heard = writer.heard.max(at);
        writer.seen = seen.min(self.summary.count);
        writer.counts = true;
        self.has_unsaved_writers |= std::mem::take(&mut writer.is_expired);
        writer
    }

    fn advance_horizon(&mut self) {
        let counting = || self.writers.values().filter(|writer| writer.counts);
        let time = counting().map(|writer| writer.heard).min().unwrap_or(0);
        let place = counting().map(|writer| writer.seen).min().unwrap_or(0);
        self.horizon = self.horizon.max(time);
        self.place_horizon = self.place_horizon.max(place);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_annex_of_release_0_3_is_read_and_later_fields_follow_it() {
        let released = (1_u64, 2_u64, true, vec![(3_u64, true)]);
        let mut annex: Annex = state::decode(&state::encode(&released)).unwrap();
        assert!(annex.capabilities.is_empty());

        annex.capabilities.push(Capabilities::OWN);
        let stored = state::encode(&annex);
        assert_eq!(state::decode(&stored).ok(), Some(released));
        assert_eq!(state::decode::<Annex>(&stored).unwrap().capabilities, [Capabilities::OWN]);
    }
}
