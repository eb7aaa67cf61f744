//! Whether this node leads a database, and what it knows about its followers while it does.
//!
//! ```text
//!               begin              too few confirm it
//!  Following ─────────► Leading ◄──────────────────────► CutOff
//!      ▲                   │ a shipped COMMIT failed        │
//!      │                   └──────────► Ended ◄─────────────┘
//!      └──────────── retire, from any state
//! ```
//!
//! Only a cluster uses `CutOff` and `Ended`. A leader by hand begins its next epoch itself.
//!
//! The member file's `leads` is the durable intent, and is set before `begin`. The database's role says which threads
//! run: a candidate leads its epoch, and counts confirmations, before it is the writer.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use syncline_base::change::member::{MemberId, Roster};
use syncline_base::change::{Epoch, Version};
use syncline_base::uptime::Uptime;
use syncline_protocol::acknowledge::confirmations::Confirmations;

use super::read_promise::RELIED_ON;

/// Followers call twice a second, also while they apply a large commit.
pub(crate) const FOLLOWER_SILENCE: Duration = Duration::from_secs(3);

/// The start times of beats are kept this far apart, and so many of them.
const BEATS_APART: Duration = Duration::from_millis(50);
const BEATS_KEPT: usize = 256;

#[derive(Default)]
pub(crate) enum Leadership {
    #[default]
    Following,
    Leading(LedEpoch),
    /// Too few members have confirmed it for a lease.
    CutOff(LedEpoch),
    /// Followers may have versions that this node could not commit, so it needs another epoch.
    Ended(LedEpoch),
}

pub(crate) struct LedEpoch {
    pub epoch: Epoch,
    pub began: Instant,
    pub confirmations: Confirmations,
    /// Set while writes at the database's level do not wait for followers: the write that timed out.
    pub degraded_at: Option<Version>,
    pub followers: BTreeMap<MemberId, FollowerContact>,
    beats: VecDeque<BeatStart>,
}

struct BeatStart {
    beat: u64,
    began: Instant,
    uptime: Uptime,
}

/// When the leader has last observed something about a follower.
#[derive(Default)]
pub(crate) struct FollowerContact {
    pub heard: Option<Instant>,
    /// It could apply commits.
    pub able_at: Option<Instant>,
    /// It has said so itself. A follower in a chain does not, and is only assumed to be able.
    pub reports_ability: bool,
    /// It was not sealed for a later epoch.
    pub loyal_at: Option<Instant>,
    /// It has promised that it will not be before this.
    promised_until: Uptime,
}

impl Leadership {
    pub fn epoch(&self) -> Option<&LedEpoch> {
        match self {
            Leadership::Following => None,
            Leadership::Leading(led) | Leadership::CutOff(led) | Leadership::Ended(led) => {
                Some(led)
            }
        }
    }

    pub fn epoch_mut(&mut self) -> Option<&mut LedEpoch> {
        match self {
            Leadership::Following => None,
            Leadership::Leading(led) | Leadership::CutOff(led) | Leadership::Ended(led) => {
                Some(led)
            }
        }
    }

    pub fn leads(&self) -> bool {
        self.epoch().is_some()
    }

    pub fn is_cut_off(&self) -> bool {
        matches!(self, Leadership::CutOff(_))
    }

    pub fn has_ended(&self) -> bool {
        matches!(self, Leadership::Ended(_))
    }

    pub fn is_degraded(&self) -> bool {
        self.epoch().is_some_and(|led| led.degraded_at.is_some())
    }

    pub fn begin(&mut self, epoch: Epoch, degraded_at: Option<Version>) {
        assert!(
            !self.is_cut_off() && !self.has_ended(),
            "a cluster's leader retires before it stands again"
        );
        assert!(self.epoch().is_none_or(|led| led.epoch <= epoch), "the epoch never falls");
        *self = Leadership::Leading(LedEpoch {
            epoch,
            began: Instant::now(),
            confirmations: Confirmations::default(),
            degraded_at,
            followers: BTreeMap::new(),
            beats: VecDeque::new(),
        });
    }

    /// Returns whether that has changed anything.
    pub fn set_cut_off(&mut self, is_cut_off: bool) -> bool {
        let was_cut_off = self.is_cut_off();
        *self = match std::mem::take(self) {
            Leadership::Leading(led) if is_cut_off => Leadership::CutOff(led),
            Leadership::CutOff(led) if !is_cut_off => Leadership::Leading(led),
            unchanged => unchanged,
        };
        was_cut_off != self.is_cut_off()
    }

    pub fn end(&mut self) {
        let led = self.retire().expect("only a leader commits");
        *self = Leadership::Ended(led);
    }

    pub fn retire(&mut self) -> Option<LedEpoch> {
        match std::mem::take(self) {
            Leadership::Following => None,
            Leadership::Leading(led) | Leadership::CutOff(led) | Leadership::Ended(led) => {
                Some(led)
            }
        }
    }
}

impl LedEpoch {
    pub fn note_beat(&mut self, beat: u64, now: Instant, uptime: Uptime) {
        assert!(self.beats.back().is_none_or(|last| last.beat < beat), "beats rise");
        if self.last_beat().is_some_and(|last| now < last + BEATS_APART) {
            return;
        }
        if self.beats.len() == BEATS_KEPT {
            self.beats.pop_front();
        }
        self.beats.push_back(BeatStart { beat, began: now, uptime });
    }

    pub fn last_beat(&self) -> Option<Instant> {
        self.beats.back().map(|last| last.began)
    }

    /// A moment that is no later than the start of this beat.
    pub fn beat_began(&self, beat: u64) -> Option<Instant> {
        self.start_of(beat).map(|start| start.began)
    }

    fn start_of(&self, beat: u64) -> Option<&BeatStart> {
        self.beats.iter().rfind(|start| start.beat <= beat)
    }

    /// Records a promise that came with the echo of `beat`. It counts from the start of the beat, however late it arrives.
    pub fn note_promise(&mut self, follower: MemberId, beat: u64) {
        let Some(until) = self.start_of(beat).map(|it| Uptime(it.uptime.0 + RELIED_ON)) else {
            return;
        };
        let contact = self.followers.entry(follower).or_default();
        contact.promised_until = contact.promised_until.max(until);
    }

    /// How many promises of followers that count still hold at that time.
    pub fn promises_at(&self, roster: &Roster, time: Uptime) -> usize {
        self.counting(roster).filter(|contact| time < contact.promised_until).count()
    }

    fn counting<'a>(&'a self, roster: &'a Roster) -> impl Iterator<Item = &'a FollowerContact> {
        self.followers.iter().filter(|(id, _)| roster.counts(**id)).map(|(_, contact)| contact)
    }

    /// The followers that count, and that could apply commits a moment ago.
    pub fn able<'a>(&'a self, roster: &'a Roster) -> impl Iterator<Item = &'a FollowerContact> {
        self.counting(roster).filter(|contact| contact.is_able())
    }

    /// No later epoch had acknowledged a write by this moment: it would have sealed one of the `needed` followers.
    pub fn unchallenged_at(&self, roster: &Roster, needed: usize) -> Option<Instant> {
        latest_shared(self.counting(roster).filter_map(|contact| contact.loyal_at), needed)
    }
}

impl FollowerContact {
    pub fn is_able(&self) -> bool {
        self.able_at.is_some_and(|at| at.elapsed() < FOLLOWER_SILENCE)
    }
}

/// The latest moment that `count` of the `moments` have reached.
pub(crate) fn latest_shared(
    moments: impl Iterator<Item = Instant>,
    count: usize,
) -> Option<Instant> {
    let mut moments: Vec<_> = moments.collect();
    moments.sort_unstable();
    moments.into_iter().nth_back(count.checked_sub(1)?)
}

#[cfg(test)]
mod tests {
    use syncline_base::change::member::{Contact, ListedFollower};

    use super::*;

    #[test]
    fn an_ended_epoch_is_never_confirmed_again() {
        let mut leadership = Leadership::default();
        assert!(!leadership.set_cut_off(true) && !leadership.leads());
        leadership.begin(Epoch(1), None);
        assert!(leadership.set_cut_off(true) && !leadership.set_cut_off(true));
        leadership.end();
        assert!(!leadership.set_cut_off(false) && leadership.has_ended());
        assert_eq!(leadership.retire().map(|led| led.epoch), Some(Epoch(1)));
        assert!(!leadership.leads());
    }

    #[test]
    fn a_beat_is_never_taken_for_a_later_one() {
        let mut leadership = Leadership::default();
        leadership.begin(Epoch(1), None);
        let led = leadership.epoch_mut().unwrap();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (beat, ms) in [(5, 0), (6, 10), (7, 100)] {
            led.note_beat(beat, at(ms), Uptime(Duration::from_millis(ms)));
        }
        assert_eq!(
            [4, 5, 6, 7].map(|beat| led.beat_began(beat)),
            [None, Some(at(0)), Some(at(0)), Some(at(100))]
        );

        let listed = |id| ListedFollower {
            contact: Contact { id: MemberId(id), ..Contact::default() },
            counts: true,
        };
        let roster = Roster { followers: vec![listed(1), listed(2)], ..Roster::default() };
        for (follower, beat) in [(1, 6), (2, 7), (2, 5), (3, 7), (1, 4)] {
            led.note_promise(MemberId(follower), beat);
        }
        let after = |ms| Uptime(RELIED_ON + Duration::from_millis(ms));
        assert_eq!(led.promises_at(&roster, Uptime::default()), 2, "the third is no member");
        assert_eq!([0, 99, 100].map(|ms| led.promises_at(&roster, after(ms))), [1, 1, 0]);
        assert_eq!(latest_shared([at(3), at(1), at(2)].into_iter(), 2), Some(at(2)));
        assert_eq!(latest_shared([at(3)].into_iter(), 2), None);
    }
}
