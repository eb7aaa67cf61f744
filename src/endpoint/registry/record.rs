//! A site's record, and the verdict on its health that `syncline sites` and the gateway's metrics share.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ownership::{Ownership, push_bounded};
use super::text::bounded;
use crate::endpoint::site::Site;

/// The tables that a record names. The others are summed up in one entry.
const MAX_TABLES: usize = 50;
/// Seconds by which B's clock may step back before the age of a record counts as unknown.
const CLOCK_TOLERANCE: u64 = 60;

/// Times are seconds of Unix time, by B's clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SiteRecord {
    pub site: Site,
    pub ownership: Ownership,
    /// When the last round ended without an error.
    pub last_round: Option<u64>,
    /// The oldest of the tables' last complete comparisons.
    pub last_comparison: Option<u64>,
    pub tables: Vec<TableProblem>,
    /// It stays after the site has recovered.
    pub last_error: Option<RecordedError>,
    /// No round has succeeded since `last_error`.
    pub is_failing: bool,
    /// The syncs whose last round failed, oldest first. A sync of other tables does not clear their errors.
    #[serde(default)]
    failed_syncs: Vec<FailedSync>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FailedSync {
    selection: String,
    error: RecordedError,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedError {
    pub at: u64,
    pub code: String,
    pub message: String,
}

/// A table whose rows are not all in B.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableProblem {
    pub table: String,
    pub held: u64,
    pub paused: bool,
    pub reason: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SiteReport {
    pub process: String,
    /// The sync's `--tables`, which tells the syncs of one site apart.
    #[serde(default)]
    pub selection: String,
    pub lease_seconds: u64,
    pub outcome: RoundOutcome,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RoundOutcome {
    Finished(FinishedRound),
    Failed {
        code: String,
        message: String,
    },
    /// The sync is exiting.
    Stopped,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct FinishedRound {
    /// Seconds since the last complete comparison, if the site knows of one.
    pub comparison_age: Option<u64>,
    /// The round ignored saved positions, as its claim demanded.
    pub compared_all: bool,
    pub tables: Vec<TableProblem>,
    /// Tables that this sync did not select, whose recorded problems therefore stay.
    pub unselected: Vec<String>,
    /// The sync has neither `--tables` nor `--exclude`.
    #[serde(default)]
    pub selects_all: bool,
}

impl SiteRecord {
    pub fn new(site: Site) -> SiteRecord {
        SiteRecord {
            site,
            ownership: Ownership::default(),
            last_round: None,
            last_comparison: None,
            tables: Vec::new(),
            last_error: None,
            is_failing: false,
            failed_syncs: Vec::new(),
        }
    }

    pub fn report(&mut self, report: &SiteReport, now: u64) {
        let is_owner = self.ownership.has_lease(&report.process);
        if is_owner {
            self.ownership.renew(&report.process, report.lease_seconds, now);
        }
        let selection = bounded(&report.selection);
        match &report.outcome {
            RoundOutcome::Finished(round) if is_owner => {
                self.failed_syncs.retain(|sync| !round.selects_all && sync.selection != selection);
                self.finish(round, now);
            }
            // This source lost the site during its round, and may have overwritten the owner's rows.
            RoundOutcome::Finished(_) => self.ownership.compare_all = true,
            // Errors need no lease, because a sync that cannot open its database cannot make a claim.
            RoundOutcome::Failed { code, message } => {
                let code = bounded(code);
                let error = RecordedError { at: now, code, message: bounded(message) };
                self.last_error = Some(error.clone());
                self.failed_syncs.retain(|sync| sync.selection != selection);
                push_bounded(&mut self.failed_syncs, FailedSync { selection, error });
                self.is_failing = true;
            }
            RoundOutcome::Stopped => {}
        }
    }

    fn finish(&mut self, round: &FinishedRound, now: u64) {
        self.last_round = Some(now);
        self.is_failing = false;
        if let Some(age) = round.comparison_age {
            self.last_comparison = now.checked_sub(age);
        }
        if round.compared_all {
            self.ownership.compare_all = false;
        }
        let kept = self.tables.iter().filter(|table| round.unselected.contains(&table.table));
        self.tables = bounded_tables(kept.chain(&round.tables));
    }

    /// The newest error from which its sync has not recovered.
    pub fn open_error(&self) -> Option<&RecordedError> {
        self.failed_syncs.last().map(|sync| &sync.error)
    }

    pub fn held_rows(&self) -> u64 {
        self.tables.iter().map(|table| table.held).fold(0, u64::saturating_add)
    }

    pub fn paused_tables(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().filter(|table| table.paused).map(|table| table.table.as_str())
    }

    /// The names of the site's problems, the most urgent first. Empty only if a round succeeded within `max_age`.
    pub fn problems(&self, now: u64, max_age: Duration) -> Vec<&'static str> {
        let is_recent = |at: u64| age(at, now).is_some_and(|age| age <= max_age.as_secs());
        let checks = [
            (
                "second-source",
                self.ownership.refused.iter().any(|second| is_recent(second.seen_at)),
            ),
            (
                "error",
                self.is_failing || self.open_error().is_some_and(|error| is_recent(error.at)),
            ),
            ("overdue", !self.last_round.is_some_and(is_recent)),
            ("paused", self.paused_tables().next().is_some()),
            ("held", self.held_rows() > 0),
            ("differs", self.tables.iter().any(|table| !table.paused && table.held == 0)),
        ];
        checks.into_iter().filter(|(_, applies)| *applies).map(|(name, _)| name).collect()
    }
}

/// Seconds since `at`. A time in the future has no age, because the clock was wrong then or is wrong now.
pub(crate) fn age(at: u64, now: u64) -> Option<u64> {
    (at <= now.saturating_add(CLOCK_TOLERANCE)).then(|| now.saturating_sub(at))
}

/// Limits the number of tables and their text, without losing a held row from the count.
pub(crate) fn bounded_tables<'a>(
    tables: impl IntoIterator<Item = &'a TableProblem>,
) -> Vec<TableProblem> {
    let mut out: Vec<TableProblem> = Vec::new();
    for table in tables {
        if let Some(others) = out.get_mut(MAX_TABLES) {
            others.table = "(other tables)".into();
            others.held = others.held.saturating_add(table.held);
            others.paused |= table.paused;
        } else {
            let reason = bounded(&table.reason);
            out.push(TableProblem { table: bounded(&table.table), reason, ..*table });
        }
    }
    out
}
