//! A database's health, as a list of findings. `inspect::health` collects them from the parts that the database has.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::error::Error;
pub use syncline_base::finding::{Finding, Grade};
use syncline_store::disk_watch::DiskWatch;

use crate::options::Role;
use crate::state::health::{Health, State};
use crate::state::membership::MemberState;
use crate::state::{Shared, lock};

/// A prepared transaction that is older than this is not explained by a failover.
pub(crate) const STUCK_AFTER: Duration = Duration::from_secs(10);

/// A hint that `cluster status` itself replaces.
pub(crate) const SEE_CLUSTER_STATUS: &str = "`syncline cluster status` says more";

/// An error's text, without its hint.
pub(crate) fn without_hint(error: &Error) -> String {
    format!("{} ({})", error.message(), error.extended())
}

/// None if a copy holds no undone commit.
pub(crate) fn undone_writes(count: u64) -> Option<Finding> {
    let what = format!("writes were undone, and are held: {count}");
    let hint = "`syncline held list` at that node shows them; replay or discard each";
    (count > 0).then(|| Finding::new(Finding::HELD, what, hint).about("undone"))
}

/// The leader's finding about a follower or a destination whose history conflicts with its own.
pub(crate) fn refused_history(node: &str) -> Finding {
    let what = format!("{node} has a conflicting history, and gets no commits from this leader");
    let hint = "run `syncline status` at that node, and `syncline resolve` there if it asks for a decision";
    Finding::new(Finding::HISTORY_REFUSED, what, hint).about(node)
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
        self.insert(Finding::new(code, what, hint).graded(grade));
    }

    /// Adds a finding of the grade `degraded` about one of several nodes, tables or rules.
    pub(crate) fn add_about(&mut self, code: &str, subject: &str, what: String, hint: &str) {
        self.insert(Finding::new(code, what, hint).about(subject));
    }

    pub fn insert(&mut self, finding: Finding) {
        assert!(finding.grade > Grade::Ok, "a finding is bad news");
        self.grade = self.grade.max(finding.grade);
        let place = self.findings.partition_point(|known| known.grade >= finding.grade);
        self.findings.insert(place, finding);
    }

    /// Adds each finding whose code and subject are not there yet.
    pub(crate) fn include(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            if !self.findings.iter().any(|known| known.is(&finding.code, &finding.subject)) {
                self.insert(finding);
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

    /// A node on a full disk gives back its WAL and its log, which ends `disk-low`. That little room is no recovery.
    pub(crate) fn add_tight_disk(&mut self, disk: &DiskWatch) {
        if disk.is_tight() && !disk.is_low() {
            let what = "this node's disk is nearly full, so large writes can fail";
            self.include([Finding::new(
                "disk-tight",
                what,
                "enlarge the disk or free space on it",
            )]);
        }
    }

    pub(crate) fn add_stuck_transaction(&mut self) {
        let what = "writes wait for the decision of a transaction over several databases";
        let hint = "bring the deciding database back, or use `syncline end transaction`";
        self.include([Finding::new(Finding::PREPARED, what, hint).graded(Grade::ReadOnly)]);
    }

    pub(crate) fn add_held(&mut self, count: u64) {
        let what = format!(
            "acknowledged writes have lost conflicts with other writers, and are held: {count}"
        );
        let hint = "`syncline held list` shows them; `syncline held replay URL --all` replays those that are safe";
        self.include(
            (count > 0).then(|| Finding::new(Finding::HELD, what, hint).about("conflicts")),
        );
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
            Some((state, finding)) if own.state == State::Ok => Health::new(state, &finding.what),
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
    verdict.add_tight_disk(shared.disk());
    verdict.add_tight_disk(&membership.disk);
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
        verdict.add_about("orphans", &child,
            format!("rows of {child} have had no parent since {parent} was dropped"),
            "finish the migration that dropped it, or delete those rows; `PRAGMA foreign_key_check` lists them",
        );
    }
}
