//! An operator chooses the leader. So a write is acknowledged by the followers that this leader lists, and nothing else.

use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::decision::{Decision, by_own_followers};

use crate::database::preset::{AckWait, Election};
use crate::database::verdict::Verdict;
use crate::state::Shared;
use crate::state::membership::MemberState;

pub(crate) struct ByHand;

impl Election for ByHand {
    fn has_quorum(&self) -> bool {
        false
    }

    fn must_wait(&self, level: Level) -> bool {
        level > Level::Disk
    }

    fn decide(&self, _: &Shared, state: &MemberState, wait: &AckWait<'_>) -> Decision {
        let is_degraded = wait.may_degrade && state.leadership.is_degraded();
        by_own_followers(&wait.evidence, wait.level, is_degraded)
    }

    fn holds_requests_back(&self, _: &Shared) -> bool {
        false
    }

    fn is_history_final(&self, _: &Shared) -> bool {
        true
    }

    fn lets_sleep(&self) -> bool {
        false
    }

    fn judge(&self, _: &MemberState, _: &mut Verdict) {}
}
