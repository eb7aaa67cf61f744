//! A database's health, as a list of findings. `inspect::health` collects them from the parts that the database has.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::options::Role;
use crate::state::health::{Health, State};
use crate::state::membership::MemberState;
use crate::state::{Shared, lock};

/// A prepared transaction that is older than this is not explained by a failover.
pub(crate) const STUCK_AFTER: Duration = Duration::from_secs(10);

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
    pub(crate) const BACKUP: &str = "backup";
    pub const DEGRADED: &str = "degraded";
    pub(crate) const DISK_LOW: &str = "disk-low";
    pub(crate) const DISK_STALLED: &str = "disk-stalled";
    pub const DISPUTED: &str = "disputed";
    pub(crate) const FEW_COPIES: &str = "few-copies";
    pub(crate) const HALF_TRANSACTION: &str = "half-transaction";
    pub const HELD: &str = "held";
    pub(crate) const HISTORY_REFUSED: &str = "history-refused";
    pub(crate) const LEADER_READ_ONLY: &str = "leader-read-only";
    pub(crate) const LOW_LEVEL: &str = "low-level";
    pub(crate) const NODE_AWAY: &str = "node-away";
    pub(crate) const NO_LEADER: &str = "no-leader";
    pub(crate) const NO_QUORUM: &str = "no-quorum";
    pub const PREPARED: &str = "prepared";
    pub(crate) const RESTORED_BEHIND: &str = "restored-behind";
    pub(crate) const RESTORE_MISMATCH: &str = "restore-mismatch";

    /// A hint that `cluster status` itself replaces.
    pub(crate) const SEE_CLUSTER_STATUS: &str = "`syncline cluster status` says more";
}

impl Finding {
    /// Begins the message about undone commits. A cluster's problems have no code, so it identifies those too.
    pub const UNDONE: &str = "writes were undone, and are held";

    pub(crate) fn degraded(
        code: &str,
        what: impl Into<String>,
        hint: impl Into<String>,
    ) -> Finding {
        Finding { code: code.into(), grade: Grade::Degraded, what: what.into(), hint: hint.into() }
    }

    /// None if a copy holds no undone commit.
    pub(crate) fn of_undone(count: u64) -> Option<Finding> {
        let hint = "`syncline held list` at that node shows them; replay or discard each";
        (count > 0).then(|| {
            Finding::degraded(Finding::HELD, format!("{}: {count}", Finding::UNDONE), hint)
        })
    }

    /// The leader's finding about a follower or a destination whose history conflicts with its own.
    pub fn of_refusal(node: &str) -> Finding {
        Finding::degraded(
            Finding::HISTORY_REFUSED,
            format!("{node} has a conflicting history, and gets no commits from this leader"),
            "run `syncline status` at that node, and `syncline resolve` there if it asks for a decision",
        )
    }
}

/// The health of a database at this node, or of the node as a whole.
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
    pub fn add(&mut self, code: &str, grade: Grade, what: impl Into<String>, hint: &str) {
        assert!(grade > Grade::Ok, "a finding is bad news");
        self.grade = self.grade.max(grade);
        let place = self.findings.partition_point(|known| known.grade >= grade);
        self.findings.insert(
            place,
            Finding { code: code.into(), grade, what: what.into(), hint: hint.into() },
        );
    }

    /// Adds each finding that is not there yet.
    pub(crate) fn include(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            if !self.findings.contains(&finding) {
                self.add(&finding.code, finding.grade, finding.what, &finding.hint);
            }
        }
    }

    pub(crate) fn add_disk(&mut self, is_stalled: bool, is_low: bool, grade: Grade) {
        if is_stalled {
            self.add(
                Finding::DISK_STALLED,
                grade,
                "this node's disk has stopped syncing",
                "check that disk; the node resumes automatically afterwards",
            );
        }
        if is_low {
            self.add(
                Finding::DISK_LOW,
                grade,
                "this node's disk is full, except for its reserve",
                "enlarge the disk or free space on it; DELETE and DROP still work, in small batches",
            );
        }
    }

    pub(crate) fn add_stuck_transaction(&mut self) {
        if self.findings.iter().all(|known| known.code != Finding::PREPARED) {
            self.add(
                Finding::PREPARED,
                Grade::ReadOnly,
                "writes wait for the decision of a transaction over several databases",
                "bring the deciding database back, or use `syncline end transaction`",
            );
        }
    }

    pub(crate) fn add_held(&mut self, count: u64) {
        if count > 0 && self.findings.iter().all(|known| known.code != Finding::HELD) {
            self.add(
                Finding::HELD,
                Grade::Degraded,
                format!(
                    "acknowledged writes have lost conflicts with other writers, and are held: {count}"
                ),
                "`syncline held list` shows them; `syncline held replay URL --all` replays those that are safe",
            );
        }
    }

    /// The state to report. A copy that is `ok` by itself is not, if it can take no writes.
    pub(crate) fn state(&self, own: Health) -> Health {
        let state_of = |finding: &Finding| match finding.code.as_str() {
            Finding::NO_QUORUM | Finding::NO_LEADER | Finding::DISK_STALLED => Some(State::Stale),
            Finding::DISK_LOW if finding.grade == Grade::ReadOnly => Some(State::DiskFull),
            code => State::ALL.into_iter().find(|state| state.as_str() == code),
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

pub(crate) fn judge_disk(shared: &Shared, state: &MemberState, verdict: &mut Verdict) {
    let membership = &shared.membership;
    let grade = if shared.role() == Role::Writer { Grade::ReadOnly } else { Grade::Degraded };
    let is_low = shared.disk().is_low();
    verdict.add_disk(membership.is_stalled(state), is_low, grade);
    // The data directory may lie on another disk than the backing database.
    verdict.add_disk(false, !is_low && membership.disk.is_low(), Grade::Degraded);
}

/// Adds nothing if a worse finding already says why no write works.
pub(crate) fn judge_writes(shared: &Shared, verdict: &mut Verdict) {
    if shared.role() == Role::Writer
        && verdict.grade < Grade::ReadOnly
        && let Some(cause) = lock(&shared.write_failures).lasting_cause(shared.options.lease)
    {
        verdict.add(
            "writes-failing",
            Grade::ReadOnly,
            format!("every write has failed for longer than the lease: {cause}"),
            "fix that cause, such as another program that keeps the database locked; writes resume by themselves",
        );
    } else if shared.role() == Role::Writer
        && let Some(cause) = lock(&shared.flush_failures).lasting_cause(shared.options.lease)
    {
        verdict.add(
            "writes-failing",
            Grade::ReadOnly,
            format!("acknowledged writes are only in memory, because every flush has failed for longer than the lease: {cause}"),
            "fix that cause; or stop this node with SIGTERM and start it again, and `syncline held list` then shows those writes",
        );
    }
}

pub(crate) fn judge_orphans(shared: &Shared, verdict: &mut Verdict) {
    if shared.role() != Role::Writer {
        return;
    }
    for (child, parent) in shared.orphans.found() {
        verdict.add(
            "orphans",
            Grade::Degraded,
            format!("rows of {child} have had no parent since {parent} was dropped"),
            "finish the migration that dropped it, or delete those rows; `PRAGMA foreign_key_check` lists them",
        );
    }
}
