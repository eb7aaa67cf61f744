//! Finds the version of a point in time, although clocks can be wrong. Pure.
//!
//! A commit cannot be later than the object that holds it. One that claims to be is *misdated*: it takes the object's
//! time, or the next commit's if that is earlier. The point in time is then the longest prefix of the history in which
//! no commit is later. If commits behind that prefix come clearly closer to the time, only the operator can choose.
//!
//! That rule is for a few misdated commits. If most are misdated and yet agree with each other, the store's clock may be
//! the wrong one. The time is then searched by both clocks, which must give the same version.

use std::time::Duration;

use syncline_base::change::{Timestamp, Version};

/// The clocks of a node and of the store may differ by this much.
pub(super) const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);
/// A clock that goes back by this much, as at a failover, makes no point in time ambiguous.
const MAX_CLOCK_STEP: Duration = Duration::from_secs(5);

/// Also true for a snapshot without commits, which has no time.
fn is_misdated(at: Timestamp, stored: Timestamp) -> bool {
    at == Timestamp(0) || at.since(stored) > MAX_CLOCK_SKEW
}

/// A commit's time, or that of its object if the commit is misdated.
pub(super) fn plausible(at: Timestamp, stored: Timestamp) -> Timestamp {
    if is_misdated(at, stored) { stored } else { at }
}

/// Whether the store's clock may be the wrong one. Takes each object's latest commit time and its own, in the order of
/// their versions.
pub(super) fn doubts_store(objects: &[(Timestamp, Timestamp)]) -> bool {
    let dated: Vec<_> = objects.iter().filter(|(at, _)| *at != Timestamp(0)).collect();
    let misdated = dated.iter().filter(|(at, stored)| is_misdated(*at, *stored)).count();
    let agree = dated.windows(2).all(|pair| pair[0].0.since(pair[1].0) <= MAX_CLOCK_STEP);
    agree && 2 * misdated > dated.len()
}

/// A version with its corrected time.
pub(super) type Dated = (Version, Timestamp);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    /// The history begins later, at this time.
    TooEarly(Timestamp),
    Version(Version),
    /// The end of the prefix, and the last commit behind it that is closer to the time.
    Ambiguous(Dated, Dated),
}

/// Takes the times of a history in the order of its versions.
#[derive(Default)]
pub(super) struct TimeSearch {
    time: Timestamp,
    /// The end of the prefix, and the latest time in it.
    prefix: Option<Dated>,
    /// The time of the commit that has ended the prefix.
    first_later: Option<Timestamp>,
    closer: Option<Dated>,
    /// Misdated commits that wait for the next time: the last one of each object, with that object's time.
    pending: Vec<Dated>,
}

impl TimeSearch {
    pub fn new(time: Timestamp) -> TimeSearch {
        TimeSearch { time, ..TimeSearch::default() }
    }

    pub fn has_prefix_ended(&self) -> bool {
        self.first_later.is_some()
    }

    /// Adds a commit that is dated `at`, from an object that the store dates `stored`.
    pub fn push(&mut self, version: Version, at: Timestamp, stored: Timestamp) {
        if is_misdated(at, stored) {
            self.pending.pop_if(|(_, earlier)| *earlier == stored);
            self.pending.push((version, stored));
        } else {
            self.place_pending(at);
            self.place(version, at);
        }
    }

    fn place_pending(&mut self, mut next: Timestamp) {
        let mut pending = std::mem::take(&mut self.pending);
        for (_, at) in pending.iter_mut().rev() {
            next = next.min(*at);
            *at = next;
        }
        for (version, at) in pending {
            self.place(version, at);
        }
    }

    fn place(&mut self, version: Version, at: Timestamp) {
        let reached = self.prefix.map(|(_, at)| at).unwrap_or_default();
        if at > self.time {
            self.first_later.get_or_insert(at);
        } else if !self.has_prefix_ended() {
            self.prefix = Some((version, reached.max(at)));
        } else if at.since(reached) > MAX_CLOCK_STEP {
            self.closer = Some((version, at));
        }
    }

    pub fn finish(mut self) -> Found {
        self.place_pending(Timestamp(u64::MAX));
        match (self.prefix, self.closer) {
            (None, _) => Found::TooEarly(self.first_later.expect("a history has a snapshot")),
            (Some((version, _)), None) => Found::Version(version),
            (Some(prefix), Some(closer)) => Found::Ambiguous(prefix, closer),
        }
    }
}
