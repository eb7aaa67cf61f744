//! A site's record, and the verdict on its health that `syncline sites` and the gateway's metrics share.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::finding::Finding;
use syncline_base::quoting;

use super::approval::{Questions, WaitingChanges};
use super::ownership::{Ownership, push_bounded};
use super::syncs::{FinishedRound, SyncRecord, TableProblem, record_round};
use super::text::bounded;
use crate::endpoint::site::Site;

/// Seconds by which B's clock may step back before the age of a record counts as unknown.
const CLOCK_TOLERANCE: u64 = 60;

/// Times are seconds of Unix time, by B's clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRecord {
    pub site: Site,
    pub ownership: Ownership,
    #[serde(default)]
    pub syncs: Vec<SyncRecord>,
    /// It stays after the site has recovered.
    pub last_error: Option<RecordedError>,
    /// No round has succeeded since `last_error`.
    pub(crate) is_failing: bool,
    /// The syncs whose last round failed, oldest first. A sync of other tables does not clear their errors.
    #[serde(default)]
    failed_syncs: Vec<FailedSync>,
    /// The site is not listed until it syncs again.
    #[serde(default)]
    pub(crate) is_forgotten: bool,
    /// The release of Syncline that has reported last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    #[serde(default, skip_serializing_if = "Questions::is_empty")]
    pub questions: Questions,
    /// The unfilled tables and columns that no longer count as problems.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    acknowledged: Vec<String>,
    /// What the present round is sending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FailedSync {
    selection: String,
    error: RecordedError,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedError {
    pub at: u64,
    pub code: String,
    pub message: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SiteReport {
    pub(crate) process: String,
    /// The sync's `--tables`, `--exclude`, `--where` and `--columns`, which tell the syncs of one site apart.
    #[serde(default)]
    pub(crate) selection: String,
    pub(crate) lease_seconds: u64,
    pub(crate) outcome: RoundOutcome,
    #[serde(default = "unnamed_release")]
    pub(crate) release: String,
    /// The changes that wait for the delete guard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) waiting: Vec<WaitingChanges>,
}

/// The only release that has sites, and does not name itself in a report.
fn unnamed_release() -> String {
    "0.4.0".to_owned()
}

impl SiteReport {
    /// Whether the site runs release 0.5.0 or later.
    pub(crate) fn is_supported(&self) -> bool {
        self.release != unnamed_release()
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RoundOutcome {
    Finished(FinishedRound),
    Failed {
        code: String,
        message: String,
    },
    /// The round goes on, and is sending a large row.
    Sending(String),
    /// The sync is exiting.
    Stopped,
}

impl SiteRecord {
    pub(crate) fn new(site: Site) -> SiteRecord {
        SiteRecord {
            site,
            ownership: Ownership::default(),
            syncs: Vec::new(),
            last_error: None,
            is_failing: false,
            failed_syncs: Vec::new(),
            is_forgotten: false,
            release: None,
            questions: Questions::default(),
            acknowledged: Vec::new(),
            progress: None,
        }
    }

    /// Drops the site's rounds and errors. The owner stays as long as the rows do, so that a clone cannot replace them.
    pub(crate) fn forget(&mut self) {
        let ownership = std::mem::take(&mut self.ownership);
        *self = SiteRecord { ownership, is_forgotten: true, ..SiteRecord::new(self.site.clone()) };
    }

    pub(crate) fn report(&mut self, report: &SiteReport, now: u64) {
        let is_owner = self.ownership.has_lease(&report.process);
        if is_owner {
            self.ownership.renew(&report.process, report.lease_seconds, now);
        }
        if !matches!(report.outcome, RoundOutcome::Stopped) {
            self.is_forgotten = false;
        }
        let selection = bounded(&report.selection);
        self.progress = None;
        if let Some(owner) = self.ownership.owner.as_ref().filter(|_| is_owner) {
            self.release = Some(bounded(&report.release));
            // Another failure does not answer the guard's question.
            if matches!(report.outcome, RoundOutcome::Finished(_)) || !report.waiting.is_empty() {
                self.questions.record(&selection, &owner.instance, &report.waiting);
            }
        }
        match &report.outcome {
            RoundOutcome::Finished(round) if is_owner => {
                self.failed_syncs.retain(|sync| !round.selects_all && sync.selection != selection);
                self.is_failing = false;
                if let Some(hash) = round.compared_selection {
                    self.ownership.record_comparison(hash);
                }
                record_round(&mut self.syncs, selection, round, now);
                self.forget_filled();
            }
            // This source lost the site during its round, and may have overwritten the owner's rows.
            RoundOutcome::Finished(_) => self.ownership.require_comparison(),
            // Errors need no lease, because a sync that cannot open its database cannot make a claim.
            RoundOutcome::Failed { code, message } => {
                let code = bounded(code);
                let error = RecordedError { at: now, code, message: bounded(message) };
                self.last_error = Some(error.clone());
                self.failed_syncs.retain(|sync| sync.selection != selection);
                push_bounded(&mut self.failed_syncs, FailedSync { selection, error });
                self.is_failing = true;
            }
            RoundOutcome::Sending(progress) => self.progress = Some(bounded(progress)),
            RoundOutcome::Stopped => {}
        }
    }

    /// Returns the approved changes, of which there are none if the owner has asked nothing.
    pub(crate) fn approve(&mut self, now: u64) -> Vec<WaitingChanges> {
        let Some(owner) = &self.ownership.owner else { return Vec::new() };
        self.questions.approve(&owner.instance, now)
    }

    /// Returns whether the site has reported this table or column as unfilled.
    pub(crate) fn acknowledge(&mut self, name: &str) -> bool {
        let problem =
            self.all_tables().find(|it| it.unfilled && it.table.eq_ignore_ascii_case(name));
        let Some(name) = problem.map(|problem| problem.table.clone()) else { return false };
        if !self.acknowledged.contains(&name) {
            self.acknowledged.push(name);
        }
        true
    }

    /// What is filled again needs a new acknowledgement the next time. A paused table does not report its columns.
    fn forget_filled(&mut self) {
        let mut acknowledged = std::mem::take(&mut self.acknowledged);
        acknowledged.retain(|name| {
            let table = name.rsplit_once('.').map_or(&**name, |(table, _)| table);
            self.all_tables().any(|it| it.table == *name || it.paused && it.table == table)
        });
        self.acknowledged = acknowledged;
    }

    /// The oldest of the syncs' last rounds that ended without an error.
    pub fn last_round(&self) -> Option<u64> {
        self.syncs.iter().map(|sync| sync.last_round).min()
    }

    /// The oldest of the tables' last complete comparisons.
    pub fn last_comparison(&self) -> Option<u64> {
        self.syncs.iter().map(|sync| sync.last_comparison).min().flatten()
    }

    fn all_tables(&self) -> impl Iterator<Item = &TableProblem> {
        self.syncs.iter().flat_map(|sync| &sync.tables)
    }

    /// The tables and columns with problems that nobody has acknowledged.
    pub fn tables(&self) -> impl Iterator<Item = &TableProblem> {
        self.all_tables().filter(|it| !(it.unfilled && self.acknowledged.contains(&it.table)))
    }

    /// The newest error from which its sync has not recovered.
    pub fn open_error(&self) -> Option<&RecordedError> {
        self.failed_syncs.last().map(|sync| &sync.error)
    }

    pub fn held_rows(&self) -> u64 {
        self.tables().map(|table| table.held).fold(0, u64::saturating_add)
    }

    pub fn paused_tables(&self) -> impl Iterator<Item = &str> {
        self.tables().filter(|table| table.paused).map(|table| table.table.as_str())
    }

    /// The next step for the changes that wait for the delete guard. None if none wait.
    pub fn approval_step(&self, now: u64) -> Option<String> {
        let owner = self.ownership.owner.as_ref()?;
        self.questions.waiting().next()?;
        let approved = self.questions.approved(&owner.instance, now);
        let command = quoting::command("syncline sites B --site {} --approve", &[&self.site]);
        Some(if approved.is_empty() {
            format!("if these changes are intended, run `{command}`")
        } else if approved.iter().eq(self.questions.waiting()) {
            "these changes are approved, and follow with the site's next round".to_owned()
        } else {
            format!(
                "an approval was given for other numbers; if the site goes on waiting, check them and run `{command}`"
            )
        })
    }

    /// The most urgent first. Empty only if each sync succeeded within `max_age`.
    pub fn findings(&self, now: u64, max_age: Duration) -> Vec<Finding> {
        let is_recent = |at: u64| age(at, now).is_some_and(|age| age <= max_age.as_secs());
        let mut findings = Vec::new();
        let mut note = |code: &str, what: &str, hint: &str| {
            findings.push(Finding::new(code, what, hint).about(&self.site.to_string()));
        };
        let with_approval = |hint: &str| match self.approval_step(now) {
            Some(step) => format!("{hint}. The delete guard has stopped changes; {step}"),
            None => hint.to_owned(),
        };
        if self.ownership.refused.iter().any(|second| is_recent(second.seen_at)) {
            let hint =
                "stop the wrong one; if the refused one is right, use `syncline sites --release`";
            note("second-source", "another source has tried to sync as this site", hint);
        }
        let error = match self.is_failing {
            true => self.last_error.as_ref(),
            false => self.open_error().filter(|error| is_recent(error.at)),
        };
        if let Some(RecordedError { code, message, .. }) = error {
            let help = quoting::command("syncline help {}", &[code]);
            let what = format!("a sync has failed: {message} ({code})");
            note("error", &what, &with_approval(&format!("`{help}` explains the error")));
        }
        if !self.last_round().is_some_and(is_recent) {
            note("overdue", "no recent round", "check that the site's sync runs, and read its log");
        }
        if self.ownership.owner.is_none() && !self.syncs.is_empty() {
            note("released", "the site has no source", "start the sync at its new source");
        }
        let paused: Vec<&str> = self.paused_tables().collect();
        if !paused.is_empty() {
            let hint = with_approval("remove the cause that `syncline sites` shows");
            note("paused", &format!("the sync has paused {}", paused.join(", ")), &hint);
        }
        if self.held_rows() > 0 {
            note(
                Finding::HELD,
                "rows are held",
                "correct them at the site, which retries by itself",
            );
        }
        if self.tables().any(|table| !table.paused && table.held == 0) {
            note("differs", "a table differs", "`syncline diff --site` at the site shows the rows");
        }
        // A site of 0.4.0 misses some differences. Without a gateway, it writes its record itself, with no release.
        if !self.syncs.is_empty() && self.release.as_ref().is_none_or(|it| *it == unnamed_release())
        {
            let hint = "upgrade Syncline at that site, and start its sync again";
            note("outdated", "the site runs a release before 0.5.0", hint);
        }
        findings
    }
}

/// Seconds since `at`. A time in the future has no age, because the clock was wrong then or is wrong now.
pub fn age(at: u64, now: u64) -> Option<u64> {
    (at <= now.saturating_add(CLOCK_TOLERANCE)).then(|| now.saturating_sub(at))
}
