//! Compares this writer with the others, by their beats.
//!
//! A beat names the last beat that its writer had read, and the summary there. Writers that have read the same stream
//! have the same. They can differ only if the queue lost or expired messages that some of them had read. Then each
//! publishes again what the other lacks; if they still differ, the one with the lower [weight](super::weight) reloads
//! from the other. The summaries break a tie, and decide alone if a beat has no weights.

use std::collections::{BTreeMap, VecDeque};

use super::message::{Summary, WriterBeat};
use super::progress::Progress;
use super::weight::{BeatWeights, Missed, Weight};

const CHECKPOINTS: usize = 4096;
/// A writer whose beats differ so often in a row has not been helped by publishing again.
const PATIENCE: u32 = 5;
/// A writer is silent if so many own beats have come since its last.
const SILENT_AFTER: u32 = 5;
/// Beats under this writer's name are another writer's if they come between so many of its own. Fewer may be the last
/// ones of its former process, or its own that the queue has delayed.
const NAMESAKE_AFTER: u32 = 3;
/// Doubt ends so many own beats after its last cause, even if a connected writer has not read that far.
const LONGEST_DOUBT: u32 = 30;

/// A history at some place in the stream. The higher one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Standing {
    weight: Weight,
    summary: Summary,
}

impl Standing {
    /// Without a weight, standings have the order of their summaries.
    fn new(summary: Summary, weight: Option<Weight>) -> Standing {
        Standing { summary, weight: weight.unwrap_or(Weight::of(summary.count, Missed::default())) }
    }
}

/// This writer's history may lose to another's.
#[derive(Clone, Copy)]
struct Doubt {
    /// The weight when it began.
    weight: Weight,
    /// Own beats since its last cause.
    own_beats: u32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Comparison {
    #[default]
    Unknown,
    Agrees,
    /// The other writer's standing is higher.
    Ahead,
    Lacking,
    /// The summaries are equal, but the tables are not.
    OtherRows,
}

#[derive(Default, Clone)]
pub struct OtherWriter {
    pub beat: WriterBeat,
    pub comparison: Comparison,
    /// Beats in a row that differed.
    pub differences: u32,
    own_beats_since: u32,
    /// How many transactions this writer had merged at the place of the comparison. None if they have no common place.
    compared_at: Option<u64>,
    /// Its last beat followed an own one in the stream, so it was not stored there before this writer started.
    is_live: bool,
}

impl OtherWriter {
    pub fn is_silent(&self) -> bool {
        self.own_beats_since > SILENT_AFTER
    }

    /// Whether it is running a release that this one does not work with.
    pub fn is_too_old(&self) -> bool {
        self.is_live && !self.is_silent() && !self.beat.capabilities.is_supported()
    }

    pub fn differs_for_long(&self) -> bool {
        self.differences >= PATIENCE && !self.is_silent()
    }

    pub fn standing(&self) -> Standing {
        Standing::new(self.beat.summary, self.beat.weights.map(|it| it.now))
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
pub struct Agreement {
    pub others: BTreeMap<String, OtherWriter>,
    /// Own beats that have come back. Before the first, this writer may be reading what it has merged already.
    pub returned: u32,
    pub(super) sent: VecDeque<u64>,
    checkpoints: VecDeque<(u64, Standing)>,
    namesake: Option<Namesake>,
    doubt: Option<Doubt>,
    /// The number of the last missed transaction. A comparison at an earlier place does not cover it.
    missed_at: u64,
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

    /// Forgets all that belongs to a stream which has lost this writer's place. Its history is still the same.
    pub(super) fn restart(&mut self) {
        *self = Agreement { doubt: self.doubt, missed_at: self.missed_at, ..Agreement::default() };
    }

    fn weight(&self, progress: &Progress) -> Weight {
        self.doubt.map_or(Weight::of(progress.summary.count, progress.missed), |it| it.weight)
    }

    /// For an own beat.
    pub(super) fn checkpoint(&self) -> Option<(u64, Summary)> {
        self.checkpoints.front().map(|(id, standing)| (*id, standing.summary))
    }

    /// The same.
    pub(super) fn weights(&self, progress: &Progress) -> BeatWeights {
        let at_checkpoint = self.checkpoints.front().map(|(_, it)| it.weight).unwrap_or_default();
        BeatWeights { now: self.weight(progress), at_checkpoint }
    }

    /// Call it when a missed transaction of `writer` has been counted.
    pub(super) fn miss(&mut self, writer: &str, is_held: bool, progress: &mut Progress) {
        let has_lost = |it: &OtherWriter| it.comparison == Comparison::Lacking && !it.is_silent();
        if self.others.get(writer).is_some_and(has_lost) {
            return;
        }
        self.missed_at = progress.summary.count;
        progress.missed.all += 1;
        if is_held {
            progress.missed.held += 1;
            self.begin_doubt(progress);
        }
    }

    /// Gives this history its full weight.
    pub(super) fn insist(&mut self, progress: &mut Progress) {
        progress.missed = Missed::default();
        if let Some(doubt) = &mut self.doubt {
            doubt.weight = Weight::of(progress.summary.count, progress.missed);
        }
    }

    fn begin_doubt(&mut self, progress: &Progress) {
        self.doubt = Some(Doubt { weight: self.weight(progress), own_beats: 0 });
    }

    /// Call it after each beat.
    pub(super) fn review_doubt(&mut self, me: &str, progress: &Progress) {
        if self.ahead().next().is_some() {
            return self.begin_doubt(progress);
        }
        let Some(doubt) = self.doubt else { return };
        let is_settled = |name: &String| match self.others.get(name) {
            Some(other) => other.is_silent() || other.compared_at >= Some(self.missed_at),
            None => self.returned > SILENT_AFTER,
        };
        let mut counting = progress.writers.iter().filter(|(name, it)| it.counts && *name != me);
        if doubt.own_beats > LONGEST_DOUBT || counting.all(|(name, _)| is_settled(name)) {
            self.doubt = None;
        }
    }

    /// Whether a reload may still overturn what this writer merges, so that it must confirm nothing.
    pub fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    /// Returns whether the beat is this process's own.
    pub(super) fn pass(&mut self, beat: &WriterBeat, progress: &Progress) -> bool {
        let own = self.sent.iter().position(|id| *id == beat.id);
        if let Some(place) = own {
            self.sent.truncate(place);
            self.returned = self.returned.saturating_add(1);
            self.others
                .values_mut()
                .for_each(|other| other.own_beats_since = other.own_beats_since.saturating_add(1));
            if let Some(doubt) = &mut self.doubt {
                doubt.own_beats += 1;
            }
        }
        if self.returned > 0 && self.checkpoints.iter().all(|(id, _)| *id != beat.id) {
            self.checkpoints.truncate(CHECKPOINTS);
            let mine = Standing { weight: self.weight(progress), summary: progress.summary };
            self.checkpoints.push_front((beat.id, mine));
        }
        own.is_some()
    }

    /// The standings of the beat's writer and of this one: now, and at a place that both have reached.
    fn standings(
        &self,
        beat: &WriterBeat,
        progress: &Progress,
    ) -> ([Standing; 2], Option<[Standing; 2]>) {
        // A writer that sends no weights uses none. Both must use the same order, or each could wait for the other.
        let weights = beat.weights;
        let mine = |summary, weight| Standing::new(summary, weights.and(Some(weight)));
        let now = [
            Standing::new(beat.summary, weights.map(|it| it.now)),
            mine(progress.summary, self.weight(progress)),
        ];
        if beat.summary == progress.summary {
            return (now, Some(now));
        }
        let at_checkpoint = beat.checkpoint.and_then(|(id, summary)| {
            let (_, own) = self.checkpoints.iter().find(|(known, _)| *known == id)?;
            let theirs = Standing::new(summary, weights.map(|it| it.at_checkpoint));
            Some([theirs, mine(own.summary, own.weight)])
        });
        (now, at_checkpoint)
    }

    /// Takes the weight of a writer that had this one's history, if it is higher.
    fn share_weight(&mut self, theirs: Standing, progress: &mut Progress) {
        if theirs.summary.count < self.missed_at {
            return;
        }
        progress.missed = progress.missed.min(theirs.weight.missed(theirs.summary.count));
        if let Some(doubt) = &mut self.doubt {
            doubt.weight = doubt.weight.max(theirs.weight);
        }
    }

    pub(super) fn compare(&mut self, beat: &WriterBeat, progress: &mut Progress) -> &OtherWriter {
        let ([theirs_now, mine_now], common) = self.standings(beat, progress);
        // The beat was published before this place, so an equal history cannot have more.
        let has_more = theirs_now.summary.count > mine_now.summary.count;
        let is_heavier = theirs_now.weight > mine_now.weight;
        let comparison = match common {
            _ if is_heavier && (has_more || common.is_none()) => Comparison::Ahead,
            Some([theirs, mine]) if theirs.summary == mine.summary => {
                self.share_weight(theirs, progress);
                Comparison::Agrees
            }
            Some([theirs, mine]) if theirs > mine => Comparison::Ahead,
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
        *other = OtherWriter {
            beat: beat.clone(),
            comparison,
            differences,
            own_beats_since: 0,
            compared_at: common.map(|[_, mine]| mine.summary.count),
            is_live: self.returned > 0,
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

    /// Whether `writer` holds the same transactions as this one, as far as that can be known. None until their beats
    /// have been compared. A silent writer cannot be asked.
    pub fn shares_verdicts(&self, writer: &str) -> Option<bool> {
        let Some(other) = self.others.get(writer) else {
            return (self.returned > SILENT_AFTER).then_some(true);
        };
        match other.comparison {
            _ if other.is_silent() => Some(true),
            Comparison::Agrees | Comparison::OtherRows => Some(true),
            Comparison::Ahead | Comparison::Lacking => Some(false),
            Comparison::Unknown => None,
        }
    }

    /// The connected writers whose histories win over this one's.
    pub fn ahead(&self) -> impl Iterator<Item = &OtherWriter> {
        self.others
            .values()
            .filter(|other| other.comparison == Comparison::Ahead && !other.is_silent())
    }
}
