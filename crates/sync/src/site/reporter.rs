//! Claims a site in B before a round, and reports the result afterwards. The rounds of `--log` are too frequent for a
//! claim and a report each, so both then happen at an interval.
//!
//! A claim takes a lease, which keeps out a clone of the whole machine. The lease is renewed during a long round, covers
//! the pause between the rounds of `--follow`, and ends when the sync exits.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use syncline_base::background::{Background, StopGuard};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::reloading::Reloading;
use syncline_base::{codes, quoting};

use super::identity::{has_exited, new_process_name, source_identity};
use crate::endpoint::Endpoint;
use crate::endpoint::open::{none_yet, open_site};
use crate::endpoint::registry::approval::{WaitingChanges, bounded_changes};
use crate::endpoint::registry::ownership::{Claim, Verdict};
use crate::endpoint::registry::record::{RoundOutcome, SiteReport};
use crate::endpoint::registry::syncs::{
    Coverage, FinishedRound, TableProblem, bounded_tables, text_hash,
};
use crate::endpoint::registry::{ClaimReply, Operation, bounded};
use crate::endpoint::site::Site;
use crate::endpoint::sqlite::Access;
use crate::memory::SyncMemory;
use crate::pair::Selection;
use crate::record::now;
use crate::report::SyncReport;
use crate::report::TableReport;

const LEASE: Duration = Duration::from_secs(120);
const RENEW_EVERY: Duration = Duration::from_secs(45);
/// How long an exiting sync tries to end its lease.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

const MAX_KEY_CHARS: usize = 40;

/// Reporting an error of the link to B, or a shutdown, would only wait for the same link. The last three mean that another
/// sync has the site, which this one must not mark as failing.
const NOT_REPORTED: [&str; 7] = [
    codes::INTERRUPTED,
    codes::GATEWAY_LOST,
    codes::ENDPOINT_UNREACHABLE,
    codes::SESSION_EXPIRED,
    codes::SITE_TAKEN,
    codes::SITE_BUSY,
    codes::SYNC_REPLACED,
];

pub(crate) struct SiteReporter {
    renewal: Option<StopGuard>,
    site: Site,
    b: Reloading<String>,
    process: String,
    selection: Selection,
    /// The pause between rounds, or `None` for a single run.
    every: Option<Duration>,
    /// The shortest time between two claims, and between two reports of the same problems.
    interval: Duration,
    claim: Option<Claim>,
    next_claim: Instant,
    next_report: Instant,
    /// The numbers of held rows and paused tables in the last report.
    reported_problems: (usize, usize),
    has_lease: bool,
    /// B has demanded a comparison, and has not been told of its end.
    owes_comparison: bool,
    /// A round may have written since the last report.
    has_unreported_round: bool,
}

impl SiteReporter {
    pub fn new(
        site: Site,
        b: Reloading<String>,
        (every, interval): (Option<Duration>, Duration),
        selection: &Selection,
    ) -> SiteReporter {
        SiteReporter {
            renewal: None,
            site,
            b,
            process: new_process_name(),
            selection: selection.clone(),
            every,
            interval,
            claim: None,
            next_claim: Instant::now(),
            next_report: Instant::now(),
            reported_problems: (0, 0),
            has_lease: false,
            owes_comparison: false,
            has_unreported_round: false,
        }
    }

    /// Identifies a source that has just been opened.
    pub fn identify(&mut self, a: &mut dyn Endpoint) -> Result<()> {
        self.claim = Some(Claim {
            source: source_identity(a)?,
            process: self.process.clone(),
            selection_hash: text_hash(&selection_name(&self.selection)),
            lease_seconds: LEASE.as_secs(),
            exited: Vec::new(),
        });
        // The previous rounds may have failed before they began the demanded comparison.
        self.owes_comparison = false;
        Ok(())
    }

    /// Takes the site's lease, and leaves the centre's approval in `memory`. Fails if the site belongs to another source.
    /// Returns whether B newly demands that all rows are compared.
    pub fn before_round(&mut self, b: &mut dyn Endpoint, memory: &mut SyncMemory) -> Result<bool> {
        let owed_comparison = self.owes_comparison;
        if Instant::now() >= self.next_claim {
            let claim = self.claim.clone().expect("the source was identified");
            let reply = self.claim(b, &claim)?;
            let granted = match reply.verdict {
                Verdict::Granted { compare_all } => Ok(compare_all),
                Verdict::Wait { .. } => Err(busy(&self.site)),
                Verdict::Refused { owner } => Err(taken(&self.site, &owner, &claim.source.name)),
            };
            if granted.is_err() && self.has_unreported_round {
                // This report makes the new owner compare the rows that we may have overwritten.
                self.report(b, RoundOutcome::Finished(FinishedRound::default()), &[])?;
                self.has_unreported_round = false;
            }
            self.owes_comparison = granted?;
            self.has_lease = true;
            memory.guard.approved = reply.approved;
            memory.guard.may_have_moved = self.owes_comparison;
            if self.renewal.is_none() {
                self.renewal = self.keep_renewing(claim);
            }
            self.next_claim = Instant::now() + self.interval;
        }
        self.has_unreported_round = true;
        Ok(self.owes_comparison && !owed_comparison)
    }

    /// Whether the interval has passed, or the numbers of held rows and paused tables have changed.
    pub fn is_report_due(&self, problems: (usize, usize)) -> bool {
        Instant::now() >= self.next_report || problems != self.reported_problems
    }

    /// Reports the rounds so far. They are `settled` if they have ended the comparisons that B has demanded.
    pub fn report_rounds(
        &mut self,
        b: &mut dyn Endpoint,
        report: &SyncReport,
        is_settled: bool,
        memory: &mut SyncMemory,
    ) -> Result<()> {
        // The report's own lease covers a pause.
        self.renewal.take_if(|_| self.interval.is_zero());
        let has_compared = self.owes_comparison && is_settled;
        let outcome = outcome(report, &self.selection, has_compared, &memory.unfilled);
        self.report(b, outcome, &memory.guard.waiting)?;
        if memory.guard.waiting.is_empty() {
            // This report has ended the approval at the centre, and the next claim may be seconds away.
            memory.guard.approved.clear();
        }
        self.owes_comparison &= !has_compared;
        self.has_unreported_round = false;
        let held = report.tables.iter().map(|table| table.held.len()).sum();
        self.reported_problems = (held, report.paused.len());
        self.next_report = Instant::now() + self.interval;
        Ok(())
    }

    /// Reports an error with the changes that wait, and makes the next round claim and report at once. If B does not get
    /// the report, the site becomes overdue instead. Without `b`, this connects, but creates no SQLite file.
    pub fn fail(
        &mut self,
        b: Option<&mut dyn Endpoint>,
        error: &Error,
        is_of_source: bool,
        waiting: &[WaitingChanges],
    ) {
        self.renewal = None;
        self.next_claim = Instant::now();
        self.next_report = Instant::now();
        if !is_of_source && NOT_REPORTED.contains(&error.code()) {
            return;
        }
        let (address, outcome) = (self.b.get(), failed(error.code(), error.message()));
        if let Some(b) = b {
            let _ = self.report(b, outcome, waiting);
        } else if none_yet(&address).is_none()
            && let Ok(mut b) = open_site(&address, Access::Write, &self.site)
        {
            let _ = self.report(&mut *b, outcome, waiting);
        }
    }

    /// Does not wait for the lease of a sync that was killed on this machine.
    fn claim(&self, b: &mut dyn Endpoint, claim: &Claim) -> Result<ClaimReply> {
        let reply: ClaimReply = Operation::Claim(self.site.clone(), claim.clone()).send(b)?;
        match reply.verdict {
            Verdict::Wait { processes } if processes.iter().all(|process| has_exited(process)) => {
                let claim = Claim { exited: processes, ..claim.clone() };
                Operation::Claim(self.site.clone(), claim).send(b)
            }
            _ => Ok(reply),
        }
    }

    /// The round occupies its own connection, so each renewal opens another. A failed renewal does not stop the round.
    fn keep_renewing(&self, claim: Claim) -> Option<StopGuard> {
        let site = self.site.clone();
        let address = self.b.clone();
        let thread = Background::spawn("site-lease", move |stop| {
            while stop.sleep(RENEW_EVERY) {
                if let Ok(mut b) = open_site(&address.get(), Access::Write, &site) {
                    let _ =
                        Operation::Claim(site.clone(), claim.clone()).send::<ClaimReply>(&mut *b);
                }
            }
        });
        thread.ok().map(Background::detach)
    }

    fn new_report(&self, lease_seconds: u64, outcome: RoundOutcome) -> SiteReport {
        SiteReport {
            process: self.process.clone(),
            selection: selection_name(&self.selection),
            lease_seconds,
            outcome,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            waiting: Vec::new(),
        }
    }

    fn report(
        &mut self,
        b: &mut dyn Endpoint,
        outcome: RoundOutcome,
        waiting: &[WaitingChanges],
    ) -> Result<()> {
        let lease_seconds = self.every.map_or(0, |every| every.saturating_add(LEASE).as_secs());
        let report = SiteReport {
            waiting: bounded_changes(waiting),
            ..self.new_report(lease_seconds, outcome)
        };
        Operation::Report(self.site.clone(), report).send::<()>(b)?;
        self.has_lease &= lease_seconds > 0;
        Ok(())
    }

    /// Reports what the round is waiting for. The round continues, so even a single run keeps its lease.
    pub fn report_wait(&self, b: &mut dyn Endpoint, error: &Error) {
        let outcome = match error.code() {
            codes::ROW_IN_TRANSIT => RoundOutcome::Sending(bounded(error.message())),
            code => failed(code, error.message()),
        };
        let _ = Operation::Report(self.site.clone(), self.new_report(LEASE.as_secs(), outcome))
            .send::<()>(b);
    }
}

impl Drop for SiteReporter {
    /// Ends the lease, so that the site need not wait for it after a reboot.
    fn drop(&mut self) {
        self.renewal = None;
        if !self.has_lease {
            return;
        }
        let site = self.site.clone();
        let address = self.b.get();
        let report = self.new_report(0, RoundOutcome::Stopped);
        let (finished, wait) = mpsc::channel();
        let thread = Background::spawn("site-lease", move |_| {
            if let Ok(mut b) = open_site(&address, Access::Write, &site) {
                let _ = Operation::Report(site, report).send::<()>(&mut *b);
            }
            let _ = finished.send(());
        });
        let _detached = thread.map(Background::detach);
        let _ = wait.recv_timeout(EXIT_TIMEOUT);
    }
}

fn failed(code: &str, message: &str) -> RoundOutcome {
    RoundOutcome::Failed { code: code.to_owned(), message: bounded(message) }
}

fn selection_name(selection: &Selection) -> String {
    let mut options = Vec::new();
    for (option, names) in [
        ("--tables", &selection.tables),
        ("--exclude", &selection.exclude),
        ("--columns", &selection.columns),
    ] {
        if !names.is_empty() {
            options.push(format!("{option} {}", names.join(",")));
        }
    }
    options.extend(selection.filters.iter().map(|(table, sql)| format!("--where {table}:{sql}")));
    let name = options.join(" ");
    if bounded(&name) == name {
        return name;
    }
    // Two long selections may begin alike.
    bounded(&format!("({:08x}) {name}", text_hash(&name)))
}

/// The conditions and columns that limit the sync of one table.
fn restriction(selection: &Selection, table: &str) -> String {
    let filters = selection.filters.iter().map(|(name, sql)| (name.as_str(), sql.as_str()));
    let columns = selection.columns.iter().filter_map(|column| column.rsplit_once('.'));
    let of_table = filters.chain(columns).filter(|(name, _)| name.eq_ignore_ascii_case(table));
    of_table.map(|(_, text)| text).collect::<Vec<_>>().join(",")
}

/// `unfilled` are the central columns that the site has stopped filling.
fn outcome(
    report: &SyncReport,
    selection: &Selection,
    has_compared: bool,
    unfilled: &[String],
) -> RoundOutcome {
    if report.tables.is_empty() && report.paused.is_empty() {
        return failed(codes::SITE_EMPTY, "A has no table to sync");
    }
    let problem = |table: &str, reason: &str| TableProblem {
        table: table.to_owned(),
        held: 0,
        paused: false,
        reason: reason.to_owned(),
        unfilled: false,
    };
    let mut problems = Vec::new();
    for paused in &report.paused {
        let reason = format!("{} ({})", paused.what, paused.code);
        let unfilled = report.only_b.contains(&paused.subject);
        problems.push(TableProblem { paused: true, unfilled, ..problem(&paused.subject, &reason) });
    }
    let is_paused = |table: &String| report.paused.iter().any(|paused| paused.subject == *table);
    for table in &report.tables {
        let held = table.held.len() as u64 + table.put_aside;
        if let Some(reason) = why_unequal(table).filter(|_| held > 0 || !is_paused(&table.table)) {
            problems.push(TableProblem { held, ..problem(&table.table, &reason) });
        }
    }
    for table in report.only_b.iter().filter(|table| !is_paused(table)) {
        problems.push(TableProblem {
            unfilled: true,
            ..problem(table, "A no longer has it, and its rows stay in B")
        });
    }
    for skipped in report.left_out() {
        problems.push(problem(
            &skipped.name,
            "it cannot be synced; use --exclude if you do not need its rows",
        ));
    }

    let mut coverage = Coverage::default();
    let synced = report.tables.iter().map(|table| &table.table);
    for table in synced.chain(problems.iter().map(|problem| &problem.table)) {
        coverage.add(table, &restriction(selection, table));
    }
    for column in unfilled {
        let reason = "A no longer has this column, so B keeps the values that it had then";
        problems.push(TableProblem { unfilled: true, ..problem(column, reason) });
    }
    // A table that A no longer has cannot be compared, and must not keep the others from counting as compared.
    let has_all_tables = report.paused.iter().all(|paused| report.only_b.contains(&paused.subject));
    let compared_all = has_compared && has_all_tables;
    // `None` sorts first, so one table that was never compared makes the result `None`.
    let compared_at = report.tables.iter().map(|table| table.compared_at).min().flatten();
    let compared_at = compared_at.filter(|_| has_all_tables);
    RoundOutcome::Finished(FinishedRound {
        comparison_age: compared_at.and_then(|at| now().checked_sub(at)),
        compared_selection: compared_all.then(|| text_hash(&selection_name(selection))),
        tables: bounded_tables(&problems),
        coverage,
        selects_all: selection_name(selection).is_empty(),
    })
}

fn why_unequal(table: &TableReport) -> Option<String> {
    // The row that is being sent has the progress in its reason.
    let sending = table
        .held
        .iter()
        .filter(|row| row.code == codes::ROW_IN_TRANSIT)
        .min_by_key(|row| row.since);
    if let Some(row) = sending.or(table.held.first()) {
        // The centre needs the database's message, which a long key must not push out of the report.
        let key: String = row.shown.chars().take(MAX_KEY_CHARS).collect();
        let cut = if key.len() < row.shown.len() { "…" } else { "" };
        Some(format!("key {key}{cut}: {} ({})", row.reason, row.code))
    } else if table.put_aside > 0 {
        Some(table.why_put_aside.clone())
    } else if table.postponed_updates > 0 {
        Some("its updates wait for a paused table".to_owned())
    } else if table.postponed_deletes > 0 {
        Some("its deletes wait for a paused table".to_owned())
    } else if table.totals.is_some_and(|totals| !totals.equal()) {
        Some("another program or a trigger changes its rows in B".to_owned())
    } else {
        None
    }
}

fn busy(site: &Site) -> Error {
    let message = format!("another copy of this database may still be syncing as {site}");
    Error::retry(codes::SITE_BUSY, message).hint(format!(
        "if this is a clone, give it its own --site. After a power loss, wait for two minutes plus --every, or \
         run `{}`",
release_command(site)
))
}

fn release_command(site: &Site) -> String {
    quoting::command("syncline sites B --site {} --release", &[site])
}

fn taken(site: &Site, owner: &str, own: &str) -> Error {
    let message = if owner == own {
        format!("{site} belongs to another copy of {owner}")
    } else {
        format!("{site} belongs to another source, {owner}")
    };
    Error::new(Kind::Conflict, codes::SITE_TAKEN, message).hint(format!(
        "if this is a clone, give it its own --site. If the site has moved here, stop the old sync and run `{}`",
release_command(site)
    ))
}
