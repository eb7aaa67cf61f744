//! Records what continuous backups report, and says how well they are.
//!
//! A good verdict means that every backup can restore all writes that were acknowledged longer ago than its age. At a
//! mirror, those are the application's commits. The exception is the [`GRACE_PERIOD`].
//!
//! A `backup --follow` is registered on disk until it stops cleanly, so a later leader misses one that has died.
//!
//! Left out: passing that on through a queue or a backing database.

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_backup::lease::LeaseHealth;
use syncline_backup::origin::{BackupReport, Heartbeat, leader_damaged};
use syncline_base::codes;
use syncline_base::error::Result;

use crate::database::Database;
use crate::database::verdict::{Finding, Grade, Verdict};
use crate::mirror;
use crate::options::Role;
use crate::state::backup_view::{Mark, TrackedBackup};
use crate::state::lock;

/// A backup may be so much further behind than it is meant to be, before that is a finding.
const TOLERANCE: Duration = Duration::from_secs(60);
/// How long a backup may take to catch up with a new leader, or to replace its snapshot, before that is a finding.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// A process counts as dead after `log.reader_expiry` without a heartbeat, within these bounds.
const MIN_SILENCE: Duration = Duration::from_secs(5);
const MAX_SILENCE: Duration = Duration::from_secs(30);
/// A mirror polls its source, so even an idle one has some lag. Up to this much is reported as 0.
const IDLE_MIRROR_LAG: Duration = Duration::from_millis(100);
const MAX_TEXT_CHARS: usize = 1000;

/// A continuous backup, as its leader sees it. If a database has several, this is the one in the worst state.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupStatus {
    /// Its folder or bucket.
    pub to: String,
    /// The newest version that it can restore; none while that is not known, or its first snapshot is under way.
    pub version: Option<u64>,
    /// The commits that it lacks.
    pub behind: Option<u64>,
    /// It has every write that was acknowledged longer ago: 0 while it lacks nothing. Without a version, the time since
    /// it began or was last complete.
    pub age_ms: u64,
    /// Why it does not work.
    pub problem: Option<String>,
    /// Something that the operator should know, but that is not a failure.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// The database's other continuous backups.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<BackupStatus>,
}

impl BackupStatus {
    pub fn with_others(&self) -> impl Iterator<Item = &BackupStatus> {
        std::iter::once(self).chain(&self.others)
    }

    pub fn is_up(&self) -> bool {
        self.problem.is_none() && self.version.is_some()
    }
}

/// Which process runs a backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    ThisNode,
    External,
}

fn shorten(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}

impl Database {
    pub(super) fn record_backup_report(&self, runner: Runner, report: &BackupReport) {
        let shared = self.shared();
        let report = BackupReport {
            place: shorten(&report.place),
            stored: report.stored,
            problem: report.problem.as_deref().map(shorten),
        };
        let now = shared.now();
        // The lag is read first, so that the position is at least that fresh.
        let lag = shared.write_rules.source_lag(now);
        let mark = Mark::new(self.position(), lag, now);
        let mut view = lock(&shared.backup);
        let backup = match runner {
            Runner::ThisNode => view.configured.as_mut().expect("it is tracked from the start"),
            Runner::External => view.heard_from(&report.place, now),
        };
        backup.record(report, mark);
    }

    /// Returns whether the process should store now, instead of waiting for its interval. Blocks on storage.
    pub fn record_backup_heartbeat(&self, heartbeat: &Heartbeat) -> Result<bool> {
        let place = shorten(&heartbeat.place);
        let mut view = lock(&self.shared().backup);
        let is_shutting_down = view.led_during_shutdown.is_some();
        let backup = view.heard_from(&place, self.shared().now());
        backup.every = heartbeat.every;
        backup.advice = heartbeat.advice.as_deref().map(shorten);
        backup.sends_heartbeats = !heartbeat.is_last;
        let is_urgent = is_shutting_down || backup.unproven_since.is_some();
        let should_store = is_urgent && backup.report.problem.is_none();
        if heartbeat.is_last && backup.report.stored.is_none() {
            view.external.remove(&place);
        }
        let running = view.external.iter().filter(|(_, backup)| backup.sends_heartbeats);
        let running: Vec<String> = running.map(|(place, _)| place.clone()).collect();
        drop(view);
        self.shared().membership.set_followed_backups(self.options(), &running)?;
        Ok(should_store)
    }

    /// Whether this node leads, and its configured backup lacks commits.
    pub(crate) fn is_backup_behind(&self) -> bool {
        let head = self.position().version;
        self.role() == Role::Writer
            && lock(&self.shared().backup).configured.as_ref().is_some_and(|it| !it.has(head))
    }

    /// None unless this node leads, and has a continuous backup. Never waits for storage.
    pub(crate) fn backup_status(&self) -> Option<BackupStatus> {
        let mut all = Vec::new();
        self.for_each_backup(|_, _, status| all.push(status));
        all.sort_by_key(|it| (it.problem.is_none(), it.is_up(), Reverse(it.age_ms)));
        let mut all = all.into_iter();
        let worst = all.next()?;
        Some(BackupStatus { others: all.collect(), ..worst })
    }

    pub(crate) fn judge_backup(&self, verdict: &mut Verdict) {
        self.judge_checked_backup(verdict);
        self.for_each_backup(|runner, backup, status| {
            if let Some((what, hint)) = finding(runner, backup, &status) {
                verdict.add(Finding::BACKUP, Grade::Degraded, what, &hint);
            }
            if let Some((what, hint)) = &backup.displaced {
                verdict.add("displaced", Grade::Degraded, what.clone(), hint);
            }
        });
        if let Some(problem) =
            lock(&self.shared().backup).lease.as_ref().and_then(LeaseHealth::problem)
        {
            let what = format!("the backup's lease cannot be renewed: {problem}");
            verdict.add(
                Finding::BACKUP,
                Grade::Degraded,
                what,
                "start no other `run` until this is fixed, because it would not wait for this one",
            );
        }
    }

    fn for_each_backup(&self, mut visit: impl FnMut(Runner, &TrackedBackup, BackupStatus)) {
        if self.role() != Role::Writer {
            return;
        }
        let shared = self.shared();
        let expiry = shared.options.reader_expiry;
        let now = shared.now();
        let lag = shared.write_rules.source_lag(now);
        let head = self.position();
        let mirror_problem = mirror::status::failure_code(shared).map(|code| {
            format!("the mirror has stopped ({code}), so the application's commits do not reach it")
        });
        let damage = self.may_have_unrestorable_commits().then(|| leader_damaged().to_string());
        let source_problem = mirror_problem.or(damage);

        let status_of = |backup: &TrackedBackup| {
            let BackupReport { place, stored, problem } = backup.report.clone();
            let age = match stored {
                Some(tip) if tip.chain == head.chain && lag <= IDLE_MIRROR_LAG => Duration::ZERO,
                Some(tip) if tip.chain == head.chain => lag,
                // It was behind when this node began to lead, so only the wall clock can give an estimate.
                Some(tip) if backup.unproven_since.is_some() && tip.at.0 > 0 => {
                    backup.freshness.age(now).max(now.since(tip.at))
                }
                _ => backup.freshness.age(now).max(Duration::from_millis(1)),
            };
            BackupStatus {
                to: place,
                version: stored.map(|tip| tip.version.0),
                behind: stored.map(|tip| head.version.0.saturating_sub(tip.version.0)),
                age_ms: age.as_millis() as u64,
                problem: silence(backup, expiry).or(problem).or_else(|| source_problem.clone()),
                advice: backup.advice.clone(),
                others: Vec::new(),
            }
        };
        let view = lock(&shared.backup);
        if let Some(backup) = &view.configured {
            let mut status = status_of(backup);
            let damaged = view.last_scan.as_ref().and_then(|scan| scan.damaged.as_ref());
            status.problem = status.problem.or_else(|| damaged.map(|it| it.problem.clone()));
            visit(Runner::ThisNode, backup, status);
        }
        for backup in view.external.values() {
            // A process that has died is never forgotten, since the verdict would turn good by itself.
            if backup.sends_heartbeats || backup.heard.elapsed() < expiry {
                visit(Runner::External, backup, status_of(backup));
            }
        }
    }
}

/// The problem of a process that has missed its heartbeats.
fn silence(backup: &TrackedBackup, expiry: Duration) -> Option<String> {
    let silence = backup.heard.elapsed();
    let is_dead = backup.sends_heartbeats && silence > expiry.clamp(MIN_SILENCE, MAX_SILENCE);
    is_dead.then(|| {
        format!(
            "`syncline backup --follow` has been silent for {} s ({}); start it again, and stop \
             it with SIGTERM if you no longer need it",
            silence.as_secs(),
            codes::PEER_UNREACHABLE
        )
    })
}

/// The message and the next step in a report's problem, which a backup process sends as `message (CODE); hint`.
fn explain(problem: &str) -> (&str, String) {
    let (message, mut hint) = match problem.split_once("); ") {
        Some((message, hint)) => (&problem[..=message.len()], hint.to_owned()),
        None => (problem, "fix that cause; the backup then resumes by itself".to_owned()),
    };
    if problem.contains(codes::BACKUP_UNAVAILABLE) {
        hint += "; the log is kept for it, up to log.keep_size; if the location is full, \
                 `syncline backup expire LOCATION --keep-for TIME` makes room";
    }
    (message, hint)
}

/// What is wrong with a backup, and the next step.
fn finding(
    runner: Runner,
    backup: &TrackedBackup,
    status: &BackupStatus,
) -> Option<(String, String)> {
    let to = &status.to;
    if let Some(problem) = &status.problem {
        let (problem, hint) = explain(problem);
        let what = match runner {
            Runner::ThisNode => format!("the backup fails: {problem}"),
            Runner::External => format!("the backup at {to} fails: {problem}"),
        };
        return Some((what, hint));
    }

    let age = Duration::from_millis(status.age_ms);
    let is_late = match backup.unproven_since {
        Some(since) => since.elapsed() > GRACE_PERIOD,
        None => age > backup.every.saturating_add(TOLERANCE),
    };
    let what = match status.version {
        _ if !is_late => return None,
        Some(_) => format!("the backup at {to} is {} s behind", age.as_secs()),
        None => format!("the backup at {to} has no known restore point"),
    };
    let hint = match runner {
        Runner::ThisNode => "a snapshot takes a while; otherwise check the link to that location",
        Runner::External => {
            "a snapshot takes a while; otherwise check that `syncline backup --follow` runs"
        }
    };
    Some((what, hint.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_step_of_an_error_becomes_the_hint() {
        let (message, hint) = explain("/b cannot be written (BACKUP_UNAVAILABLE); check the mount");
        assert_eq!(message, "/b cannot be written (BACKUP_UNAVAILABLE)");
        assert!(hint.starts_with("check the mount; ") && hint.contains("backup expire"), "{hint}");
        assert!(explain("it broke").1.starts_with("fix that cause"));
    }
}
