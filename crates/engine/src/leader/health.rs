//! What is wrong between a leader and its followers. A leader is well only if enough followers have said lately that
//! they can acknowledge a write.

use syncline_protocol::acknowledge::{Level, confirmations};

use crate::database::Database;
use crate::database::verdict::{
    Finding, Grade, Verdict, judge_disk, judge_orphans, judge_writes, refused_history,
};
use crate::options::OnTimeout;
use crate::state::leadership::{FOLLOWER_SILENCE, LedEpoch};
use crate::state::membership::MemberState;

impl Database {
    /// What this node tells its followers.
    pub(crate) fn is_leader_read_only(&self, state: &MemberState) -> bool {
        let Some(led) = state.leadership.epoch() else {
            return state.is_leader_read_only || state.cluster.misses_leader;
        };
        let mut verdict = Verdict::default();
        judge_disk(self.shared(), state, &mut verdict);
        self.judge_followers(state, led, &mut verdict);
        self.preset().order.judge_source(self.shared(), &mut verdict);
        judge_writes(self.shared(), &mut verdict);
        judge_orphans(self.shared(), &mut verdict);
        verdict.grade >= Grade::ReadOnly
    }

    pub(crate) fn judge_followers(
        &self,
        state: &MemberState,
        led: &LedEpoch,
        verdict: &mut Verdict,
    ) {
        let roster = &state.file.record.roster;
        let needed = state.needed();
        let able = led.able(roster).count();
        let may_degrade = self.options().replication.on_timeout == OnTimeout::Degrade;
        let start_them = "start the followers, and check their disks and their links to this node";
        judge_lowered_level(state, led, verdict);
        judge_set_level(self.options().acknowledge, state, able, verdict);
        if state.leadership.has_ended() {
            verdict.add(
                Finding::NO_QUORUM,
                Grade::ReadOnly,
                "a failed commit has ended this leader's epoch",
                "check this node's disk; the cluster chooses a leader by itself",
            );
        } else if state.leadership.is_cut_off() {
            verdict.add(
                Finding::NO_QUORUM,
                Grade::ReadOnly,
                "too few members confirm this leader, and it may have been replaced",
                start_them,
            );
        } else if led.degraded_at.is_some() {
            verdict.add(
                Finding::DEGRADED,
                Grade::Degraded,
                "writes are on the leader's disk alone",
                start_them,
            );
        } else if able < needed {
            let what = format!(
                "a write at {} needs {needed} of the followers, and {able} can confirm it",
                roster.acknowledge
            );
            match may_degrade {
                true => verdict.add("will-degrade", Grade::Degraded, what, start_them),
                false => verdict.add(Finding::NO_QUORUM, Grade::ReadOnly, what, start_them),
            }
        } else if needed > 0 && roster.granted.is_none() && led.began.elapsed() > FOLLOWER_SILENCE {
            for listed in roster.followers.iter().filter(|listed| listed.counts) {
                if !led.followers.get(&listed.contact.id).is_some_and(|contact| contact.is_able()) {
                    let what = format!("the follower {} does not confirm", listed.contact.name);
                    verdict.add_about(
                        "follower-away",
                        &listed.contact.name,
                        what,
                        "start it, and check its disk and its link to this node",
                    );
                }
            }
        }
    }
}

/// A level that was lowered for an outage must not be forgotten once the followers are back.
fn judge_set_level(configured: Level, state: &MemberState, able: usize, verdict: &mut Verdict) {
    let Some(set) = &state.file.set_level else { return };
    let wanted = confirmations::needed(configured, &state.file.record.roster);
    if state.needed() < wanted && wanted <= able {
        verdict.add(
            "level-overridden",
            Grade::Degraded,
            format!("writes are acknowledged at {set}, although there are enough followers for {configured}"),
            "run `syncline cluster set URL --acknowledge configured`, or write the lower level into the configuration",
        );
    }
}

fn judge_lowered_level(state: &MemberState, led: &LedEpoch, verdict: &mut Verdict) {
    let roster = &state.file.record.roster;
    if roster.granted.is_some() || led.began.elapsed() <= FOLLOWER_SILENCE {
        return;
    }
    for listed in roster.followers.iter().filter(|it| state.file.unaware.contains(&it.contact.id)) {
        let name = &listed.contact.name;
        verdict.add_about("level-lowered", name,
            format!("the follower {name} has not heard that the level was lowered, so promoting it may lose writes without --accept-loss"),
            "start it; if it is gone for good, use `syncline cluster remove`",
        );
    }
}

pub(crate) fn judge_dispute(state: &MemberState, verdict: &mut Verdict) {
    if state.leadership.leads() {
        verdict.include(state.refusals.nodes().map(refused_history));
    }
    let Some(peer) = &state.disputed else { return };
    verdict.needs_decision = true;
    verdict.add(
        Finding::DISPUTED,
        Grade::Degraded,
        format!("{} has a conflicting history", peer.url),
        "choose the history to keep with `syncline resolve`",
    );
}

pub(crate) fn judge_source(state: &MemberState, verdict: &mut Verdict) {
    if state.is_leader_read_only && state.source.is_some() {
        verdict.add(
            Finding::LEADER_READ_ONLY,
            Grade::ReadOnly,
            "the leader can acknowledge no writes",
            "`syncline status` at the leader says why",
        );
    }
}
