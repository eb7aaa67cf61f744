//! Compares this writer with the others, by their beats.
//!
//! A beat names the last beat that its writer had read, and the summary there. Writers that have read the same stream
//! have the same. They can differ only if the queue lost or expired messages that some of them had read. Then each
//! publishes again what the other lacks; if they still differ, the one with the lower summary reloads from the other.

use std::collections::{BTreeMap, VecDeque};

use super::message::{Summary, WriterBeat};

const CHECKPOINTS: usize = 4096;
/// A writer whose beats differ so often in a row has not been helped by publishing again.
const PATIENCE: u32 = 5;
/// A writer is silent if so many own beats have come since its last.
const SILENT_AFTER: u32 = 5;
/// Beats under this writer's name are another writer's if they come between so many of its own. Fewer may be the last
/// ones of its former process, or its own that the queue has delayed.
const NAMESAKE_AFTER: u32 = 3;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Comparison {
    #[default]
    Unknown,
    Agrees,
    /// The other writer's summary is higher.
    Ahead,
    Lacking,
    /// The summaries are equal, but the tables are not.
    OtherRows,
}

#[derive(Default, Clone)]
pub(crate) struct OtherWriter {
    pub beat: WriterBeat,
    pub comparison: Comparison,
    /// Beats in a row that differed.
    pub differences: u32,
    own_beats_since: u32,
    /// It differs because it has judged by the rules of 0.2.0. An upgrade does not make its rows right.
    pub is_outdated: bool,
}

impl OtherWriter {
    pub fn is_silent(&self) -> bool {
        self.own_beats_since > SILENT_AFTER
    }

    pub fn differs_for_long(&self) -> bool {
        self.differences >= PATIENCE && !self.is_silent()
    }

    /// The time of the last transaction of `writer` that this one has merged.
    pub(super) fn merged(&self, writer: &str) -> u64 {
        self.beat.merged.iter().find(|(name, _)| name == writer).map_or(0, |(_, at)| *at)
    }
}

/// A sender of beats under this writer's name.
struct Namesake {
    url: String,
    /// The gaps between own beats in which it was heard.
    sightings: u32,
    /// [`Agreement::returned`] at the last of them.
    heard_at: u32,
}

#[derive(Default)]
pub(crate) struct Agreement {
    pub others: BTreeMap<String, OtherWriter>,
    /// Own beats that have come back. Before the first, this writer may be reading what it has merged already.
    pub returned: u32,
    pub(super) sent: VecDeque<u64>,
    pub(super) checkpoints: VecDeque<(u64, Summary)>,
    namesake: Option<Namesake>,
}

impl Agreement {
    /// Call it for each beat under this writer's name, before [`pass`](Self::pass).
    pub(super) fn watch_for_namesake(&mut self, beat: &WriterBeat) {
        let is_known =
            self.sent.contains(&beat.id) || self.checkpoints.iter().any(|(id, _)| *id == beat.id);
        // Until an own beat has come back, this writer may be reading its own past.
        if is_known || self.returned == 0 {
            return;
        }
        let sightings = match self.recent_namesake() {
            Some(known) if known.heard_at == self.returned => known.sightings,
            Some(known) => known.sightings.saturating_add(1),
            None => 1,
        };
        self.namesake =
            Some(Namesake { url: beat.url.clone(), sightings, heard_at: self.returned });
    }

    fn recent_namesake(&self) -> Option<&Namesake> {
        self.namesake.as_ref().filter(|it| self.returned - it.heard_at <= SILENT_AFTER)
    }

    /// The address of another writer that runs under this one's name.
    pub fn namesake(&self) -> Option<&str> {
        let namesake = self.recent_namesake().filter(|it| it.sightings >= NAMESAKE_AFTER)?;
        Some(&namesake.url)
    }

    pub(super) fn send(&mut self, id: u64) {
        self.sent.truncate(CHECKPOINTS);
        self.sent.push_front(id);
    }

    /// Returns whether the beat is this process's own.
    pub(super) fn pass(&mut self, beat: &WriterBeat, mine: Summary) -> bool {
        let own = self.sent.iter().position(|id| *id == beat.id);
        if let Some(place) = own {
            self.sent.truncate(place);
            self.returned = self.returned.saturating_add(1);
            self.others
                .values_mut()
                .for_each(|other| other.own_beats_since = other.own_beats_since.saturating_add(1));
        }
        if self.returned > 0 && self.checkpoints.iter().all(|(id, _)| *id != beat.id) {
            self.checkpoints.truncate(CHECKPOINTS);
            self.checkpoints.push_front((beat.id, mine));
        }
        own.is_some()
    }

    /// A writer `is_outdated` if it has judged by the rules of 0.2.0 what this one has judged by the current ones.
    pub(super) fn compare(
        &mut self,
        beat: &WriterBeat,
        me: &String,
        mine: Summary,
        is_outdated: bool,
    ) -> &OtherWriter {
        let is_outdated =
            is_outdated || self.others.get(&beat.writer).is_some_and(|it| it.is_outdated);
        let am_outdated = beat.outdated.contains(me);
        let at_checkpoint = |(id, theirs)| {
            Some((theirs, self.checkpoints.iter().find(|(known, _)| *known == id)?.1))
        };
        let comparison = match beat.checkpoint.and_then(at_checkpoint) {
            _ if beat.summary == mine => Comparison::Agrees,
            // It was published before this place, so it cannot have more.
            _ if beat.summary.count > mine.count => Comparison::Ahead,
            Some((theirs, mine)) if theirs == mine => Comparison::Agrees,
            Some((theirs, mine)) if theirs.count == mine.count && is_outdated != am_outdated => {
                if is_outdated {
                    Comparison::Lacking
                } else {
                    Comparison::Ahead
                }
            }
            Some((theirs, mine)) if theirs > mine => Comparison::Ahead,
            Some(_) => Comparison::Lacking,
            None => Comparison::Unknown,
        };
        let other = self.others.entry(beat.writer.clone()).or_default();
        // Only equal tables clear a difference of the tables.
        let comparison =
            if (other.comparison, comparison) == (Comparison::OtherRows, Comparison::Agrees) {
                other.comparison
            } else {
                comparison
            };
        let differences = if matches!(comparison, Comparison::Agrees | Comparison::Unknown) {
            0
        } else {
            other.differences + 1
        };
        let is_outdated = is_outdated && comparison != Comparison::Agrees;
        *other = OtherWriter {
            beat: beat.clone(),
            comparison,
            differences,
            own_beats_since: 0,
            is_outdated,
        };
        other
    }

    /// Compares the user's tables with those of the writers that stood at the same summary with nothing unconfirmed.
    pub fn compare_rows(&mut self, mine: Summary, rows: u128) {
        for other in self.others.values_mut().filter(|other| other.beat.summary == mine) {
            match other.beat.rows {
                Some(theirs) if theirs == rows => {
                    (other.comparison, other.differences) = (Comparison::Agrees, 0)
                }
                Some(_) => other.comparison = Comparison::OtherRows,
                None => {}
            }
        }
    }

    pub(super) fn outdated(&self) -> Vec<String> {
        self.others.iter().filter(|(_, it)| it.is_outdated).map(|(name, _)| name.clone()).collect()
    }

    /// Whether `writer` holds the same transactions as this one, as far as that can be known. None until their beats
    /// have been compared. A silent writer cannot be asked, and an outdated one will take this one's verdicts.
    pub fn shares_verdicts(&self, writer: &str) -> Option<bool> {
        let Some(other) = self.others.get(writer) else {
            return (self.returned > SILENT_AFTER).then_some(true);
        };
        match other.comparison {
            _ if other.is_silent() || other.is_outdated => Some(true),
            Comparison::Agrees | Comparison::OtherRows => Some(true),
            Comparison::Ahead | Comparison::Lacking => Some(false),
            Comparison::Unknown => None,
        }
    }

    /// The writers that have more than this one. While there is one, what this writer confirms may not stay.
    pub fn ahead(&self) -> impl Iterator<Item = &OtherWriter> {
        self.others
            .values()
            .filter(|other| other.comparison == Comparison::Ahead && !other.is_silent())
    }
}
