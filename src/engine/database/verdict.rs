//! Judges a database's health. `status`, `/ready`, exit codes, metrics and the console all show this verdict.
//!
//! Each part that the database has adds its findings, and the worst one gives the grade. A leader is well only if enough
//! followers have said lately that they can confirm a write. Nothing here waits for storage.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Database;
use crate::engine::options::{OnTimeout, Role};
use crate::engine::state::health::{Health, State};
use crate::engine::state::leadership::{FOLLOWER_SILENCE, LedEpoch};
use crate::engine::state::lock;
use crate::engine::state::membership::MemberState;

/// A prepared transaction that is older than this is not explained by a failover.
pub(super) const STUCK_AFTER: Duration = Duration::from_secs(10);

/// How well a database is at this node; later ones are worse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Grade {
    /// It does its job, and nothing needs attention.
    #[default]
    Ok,
    /// It does its job, but with less safety, or with old rows.
    Degraded,
    /// It serves reads, and cannot acknowledge a write.
    ReadOnly,
    /// It must not be used.
    #[serde(other)]
    Unavailable,
}

impl Grade {
    /// All of them.
    pub const ALL: [Grade; 4] = [Grade::Ok, Grade::Degraded, Grade::ReadOnly, Grade::Unavailable];

    /// A stable word for status and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Grade::Ok => "ok",
            Grade::Degraded => "degraded",
            Grade::ReadOnly => "read-only",
            Grade::Unavailable => "unavailable",
        }
    }
}

/// One thing that is wrong.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// A stable word, such as `no-quorum`. For a state other than `ok`, that state.
    pub code: String,
    /// What it does to the database.
    pub grade: Grade,
    /// What was observed.
    pub what: String,
    /// The least destructive next step; empty if `what` has it.
    pub hint: String,
}

/// The codes that other code looks for.
impl Finding {
    pub(crate) const DEGRADED: &str = "degraded";
    pub(crate) const DISK_LOW: &str = "disk-low";
    pub(crate) const DISK_STALLED: &str = "disk-stalled";
    pub(crate) const DISPUTED: &str = "disputed";
    pub(crate) const HELD: &str = "held";
    pub(crate) const NO_LEADER: &str = "no-leader";
    pub(crate) const NO_QUORUM: &str = "no-quorum";
    pub(crate) const PREPARED: &str = "prepared";
}

/// A database's health at this node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    /// The worst grade of the findings.
    pub grade: Grade,
    /// Whether an operator must decide how the database goes on.
    pub needs_decision: bool,
    /// The worst comes first.
    pub findings: Vec<Finding>,
}

impl Verdict {
    pub(super) fn add(&mut self, code: &str, grade: Grade, what: impl Into<String>, hint: &str) {
        assert!(grade > Grade::Ok, "a finding is bad news");
        self.grade = self.grade.max(grade);
        let place = self.findings.partition_point(|known| known.grade >= grade);
        self.findings.insert(
            place,
            Finding { code: code.into(), grade, what: what.into(), hint: hint.into() },
        );
    }

    pub(super) fn add_stuck_transaction(&mut self) {
        if self.findings.iter().all(|known| known.code != Finding::PREPARED) {
            self.add(
                Finding::PREPARED,
                Grade::ReadOnly,
                "writes wait for the decision of a transaction over several databases",
                "bring the deciding database back, or use `syncline end transaction`",
            );
        }
    }

    pub(super) fn add_held(&mut self, count: u64) {
        if count > 0 && self.findings.iter().all(|known| known.code != Finding::HELD) {
            self.add(
                Finding::HELD,
                Grade::Degraded,
                format!(
                    "acknowledged writes have lost against other writers', and are held: {count}"
                ),
                "`syncline held list` shows them; replay or discard each",
            );
        }
    }

    /// The state to report. A copy that is `ok` by itself is not, if it can take no writes.
    pub(super) fn state(&self, own: Health) -> Health {
        let state_of = |finding: &Finding| match finding.code.as_str() {
            Finding::NO_QUORUM | Finding::NO_LEADER | Finding::DISK_STALLED => Some(State::Stale),
            Finding::DISK_LOW if finding.grade == Grade::ReadOnly => Some(State::DiskFull),
            _ => None,
        };
        let found = self.findings.iter().find_map(|finding| Some((state_of(finding)?, finding)));
        match found {
            Some((state, finding)) if own.state == State::Ok => {
                Health { state, note: finding.what.clone() }
            }
            _ => own,
        }
    }
}

impl Database {
    /// Judges this database's health. Never waits for storage.
    pub fn verdict(&self) -> Verdict {
        let mut verdict = Verdict::default();
        self.judge_copy(&mut verdict);
        {
            let state = self.shared().membership.state();
            self.judge_disk(&state, &mut verdict);
            if let Some(led) = state.leadership.epoch() {
                self.judge_followers(&state, led, &mut verdict);
            }
            judge_peers(&state, &mut verdict);
        }
        self.judge_queue(&mut verdict);
        self.judge_writers(&mut verdict);
        let prepared_since = *lock(&self.shared().coordination.prepared_since);
        if prepared_since.is_some_and(|since| since.elapsed() > STUCK_AFTER) {
            verdict.add_stuck_transaction();
        }
        verdict
    }

    /// What this node tells its followers.
    pub(in crate::engine) fn is_leader_read_only(&self, state: &MemberState) -> bool {
        let Some(led) = state.leadership.epoch() else {
            return state.is_leader_read_only || state.cluster.misses_leader;
        };
        let mut verdict = Verdict::default();
        self.judge_disk(state, &mut verdict);
        self.judge_followers(state, led, &mut verdict);
        verdict.grade >= Grade::ReadOnly
    }

    fn judge_copy(&self, verdict: &mut Verdict) {
        let shared = self.shared();
        let Health { state, note } = shared.reported_health();
        let has_copy = shared.serving.file().is_ok();
        let grade = match state {
            _ if !has_copy => Grade::Unavailable,
            State::Ok | State::Healing => return,
            State::Loading | State::Fenced | State::Failed => Grade::Unavailable,
            // A writer goes on with rows that only a recount has found fault with.
            _ if shared.state().is_usable(self.role()) => Grade::Degraded,
            _ => Grade::ReadOnly,
        };
        verdict.needs_decision |= matches!(state, State::Restored | State::Fenced);
        verdict.add(state.as_str(), grade, note, "");
    }

    fn judge_disk(&self, state: &MemberState, verdict: &mut Verdict) {
        let membership = &self.shared().membership;
        let grade = if self.role() == Role::Writer { Grade::ReadOnly } else { Grade::Degraded };
        if membership.is_stalled(state) {
            verdict.add(
                Finding::DISK_STALLED,
                grade,
                "this node's disk has stopped syncing",
                "check that disk; the node goes on by itself afterwards",
            );
        }
        if membership.disk.is_low() {
            verdict.add(
                Finding::DISK_LOW,
                grade,
                "this node's disk is full, except for its reserve",
                "enlarge the disk or free space on it; DELETE and DROP still work, in small batches",
            );
        }
    }

    fn judge_followers(&self, state: &MemberState, led: &LedEpoch, verdict: &mut Verdict) {
        let roster = &state.file.record.roster;
        let needed = state.needed();
        let able = led.able(roster).count();
        let may_degrade = self.options().replication.on_timeout == OnTimeout::Degrade;
        let start_them = "start the followers, and check their disks and their links to this node";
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
                    verdict.add(
                        "follower-away",
                        Grade::Degraded,
                        what,
                        "start it, and check its disk and its link to this node",
                    );
                }
            }
        }
    }

    fn judge_queue(&self, verdict: &mut Verdict) {
        if let Some(problem) = self.queue_problem() {
            verdict.add("queue", Grade::Degraded, problem, "");
        }
    }

    fn judge_writers(&self, verdict: &mut Verdict) {
        let shared = self.shared();
        let (Some(exchange), Some(status)) = (&shared.exchange, self.writers_status(0)) else {
            return;
        };
        if let Some(problem) = status.problem {
            let may_write = exchange.ensure_may_write(shared.now()).is_ok();
            let grade = if may_write { Grade::Degraded } else { Grade::ReadOnly };
            verdict.add("writers", grade, problem, "");
        }
        let view = lock(&exchange.view);
        verdict.add_held(view.held);
        for rule in &view.unmatched_rules {
            verdict.add(
                "rule-unmatched",
                Grade::Degraded,
                format!("the merge rule for {rule} matches no column, or one that is generated or part of the key"),
                "correct its name in merge.columns, or add the column; other columns follow merge.default",
            );
        }
    }
}

fn judge_peers(state: &MemberState, verdict: &mut Verdict) {
    let see_cluster = "`syncline cluster status` says more";
    if let Some(peer) = &state.disputed {
        verdict.needs_decision = true;
        verdict.add(
            Finding::DISPUTED,
            Grade::Degraded,
            format!("{} has another history", peer.url),
            "`syncline resolve` decides which one counts",
        );
    }
    if state.cluster.misses_leader && !state.leadership.leads() {
        verdict.add(
            Finding::NO_LEADER,
            Grade::ReadOnly,
            "this node knows of no confirmed leader",
            see_cluster,
        );
    }
    if state.is_leader_read_only && state.source.is_some() {
        verdict.add(
            "leader-read-only",
            Grade::ReadOnly,
            "the leader can acknowledge no writes",
            "`syncline status` at the leader says why",
        );
    }
    for (node, why) in &state.cluster.missing {
        verdict.add("node-away", Grade::Degraded, format!("{node} {why}"), see_cluster);
    }
}
