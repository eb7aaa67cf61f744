//! A follower's promise not to be sealed for half a second. With enough of them, a cluster's leader reads without asking.
//!
//! ```text
//! leader     begins a beat ├──────── relies on the promise ────────┤
//! follower        echoes it, and promises ├──────────────── delays any Seal ────────────────┤
//! ```
//!
//! A later epoch seals either the leader or one of any w followers. So while w promises hold, there is none.
//!
//! # Invariants
//!
//! - The leader counts from when it asked, on a clock that runs during a suspension, and relies on only a part of the time.
//! - A member promises before it reads the view that it sends, and not at all while a `Seal` waits.
//! - Only a leader that has stepped down frees a promise early, and only one to its own epoch or an older one.
//! - No acknowledgement of a write depends on a promise.

use std::time::{Duration, Instant};

use syncline_base::change::Epoch;
use syncline_base::change::member::NodeView;
use syncline_transport::message::Beat;

/// How long a promise lasts, whatever the lease.
pub(crate) const PROMISE: Duration = Duration::from_millis(500);

/// The part of that on which a leader relies. The rest allows for clocks of different speeds.
pub(crate) const RELIED_ON: Duration = Duration::from_millis(350);

/// What this member has promised.
#[derive(Default)]
pub(crate) struct ReadPromise {
    /// The last beat that it has answered with a promise.
    answered: Option<Beat>,
    /// The latest epoch that it has promised to, and the end of its promises.
    given: Option<(Epoch, Instant)>,
    /// The end of what it may have promised before it was opened.
    assumed: Option<Instant>,
    waiting_seals: usize,
}

impl ReadPromise {
    /// Whether the echo of `beat` carries a promise. Each beat gets one, so writes alone cause none.
    pub fn answer(&mut self, beat: Beat, now: Instant) -> bool {
        let (epoch, number) = beat;
        if self.answered != Some(beat) && number > 0 && self.waiting_seals == 0 {
            self.answered = Some(beat);
            let latest = self.given.map_or(epoch, |(known, _)| known.max(epoch));
            self.given = Some((latest, now + PROMISE));
        }
        self.answered == Some(beat)
    }

    /// Ends the promises early if `node` shows that it has stepped down.
    pub fn hear(&mut self, node: &NodeView) -> bool {
        let roster = &node.record.roster;
        let has_stepped_down = roster.leader.id == node.contact.id && !node.record.leads;
        let freed = self.given.take_if(|(epoch, _)| has_stepped_down && *epoch <= roster.epoch);
        freed.is_some()
    }

    pub fn assume(&mut self, until: Instant) {
        self.assumed = Some(until);
    }

    /// When the last promise ends. None if there is none.
    pub fn end(&self) -> Option<Instant> {
        self.given.map(|(_, until)| until).max(self.assumed)
    }

    /// Stops new promises until [`seal_ended`](Self::seal_ended).
    pub fn seal_began(&mut self) {
        self.waiting_seals += 1;
    }

    pub fn seal_ended(&mut self) {
        self.waiting_seals -= 1;
    }
}

#[cfg(test)]
mod tests {
    use syncline_base::change::member::MemberId;

    use super::*;

    fn view(id: u64, leader: u64, epoch: u64, leads: bool) -> NodeView {
        let mut view = NodeView::default();
        view.contact.id = MemberId(id);
        view.record.roster.leader.id = MemberId(leader);
        view.record.roster.epoch = Epoch(epoch);
        view.record.leads = leads;
        view
    }

    #[test]
    fn a_beat_gets_one_promise_and_none_while_a_seal_waits() {
        let (mut promise, start) = (ReadPromise::default(), Instant::now());
        assert!(!promise.answer((Epoch(1), 0), start), "the leader has not asked");
        assert!(promise.answer((Epoch(1), 1), start));
        assert!(promise.answer((Epoch(1), 1), start + PROMISE));
        promise.seal_began();
        assert!(!promise.answer((Epoch(1), 2), start + PROMISE));
        assert_eq!(promise.end(), Some(start + PROMISE));
        promise.seal_ended();
        assert!(promise.answer((Epoch(1), 2), start + PROMISE));
        assert_eq!(promise.end(), Some(start + 2 * PROMISE));
    }

    #[test]
    fn only_a_leader_of_that_epoch_or_a_later_one_frees_a_promise() {
        let (mut promise, start) = (ReadPromise::default(), Instant::now());
        promise.assume(start);
        promise.answer((Epoch(5), 1), start);
        assert!(!promise.hear(&view(1, 1, 5, true)), "it still leads");
        assert!(!promise.hear(&view(2, 1, 5, false)), "a follower");
        assert!(!promise.hear(&view(1, 1, 4, false)), "late news of an older epoch");
        assert!(promise.hear(&view(1, 1, 5, false)));
        assert_eq!(promise.end(), Some(start), "an assumed promise names no epoch");
    }
}
