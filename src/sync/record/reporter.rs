//! Runs the rounds of a site: claims the site in B before each round, and reports the result afterwards.
//!
//! A claim takes a lease, which keeps out a clone of the whole machine. The lease is renewed during a long round, covers
//! the pause between the rounds of `--follow`, and ends when the sync exits.

use std::sync::atomic::AtomicBool;
use std::sync::mpsc;
use std::time::Duration;

use super::identity::{has_exited, new_process_name, source_identity};
use crate::background::{Background, StopGuard};
use crate::codes;
use crate::endpoint::Endpoint;
use crate::endpoint::open::{none_yet, open_site};
use crate::endpoint::registry::ownership::{Claim, Verdict};
use crate::endpoint::registry::record::{RoundOutcome, SiteReport};
use crate::endpoint::registry::syncs::{
    Coverage, FinishedRound, TableProblem, bounded_tables, text_hash,
};
use crate::endpoint::registry::{ClaimReply, Operation, bounded};
use crate::endpoint::site::Site;
use crate::endpoint::sqlite::Access;
use crate::error::{Error, Kind, Result};
use crate::quoting;
use crate::reloading::Reloading;
use crate::sync::SyncOptions;
use crate::sync::SyncReport;
use crate::sync::TableReport;
use crate::sync::event::{Event, Events};
use crate::sync::pair::Selection;
use crate::sync::run::sync_reporting_waits;
use crate::sync::sides::Sides;
use crate::sync::write::apply::now;

const LEASE: Duration = Duration::from_secs(120);
const RENEW_EVERY: Duration = Duration::from_secs(45);
/// How long an exiting sync tries to end its lease.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Errors of the link to B, or of a shutdown. Reporting them would only wait for the same link.
const NOT_REPORTED: [&str; 4] =
    [codes::INTERRUPTED, codes::GATEWAY_LOST, codes::ENDPOINT_UNREACHABLE, codes::SESSION_EXPIRED];

pub(crate) struct SiteReporter {
    site: Site,
    b: Reloading<String>,
    process: String,
    /// See [`SiteReport::selection`].
    selection: String,
    /// The pause between rounds, or `None` for a single run.
    every: Option<Duration>,
    has_lease: bool,
}

impl SiteReporter {
    pub fn new(
        site: Site,
        b: Reloading<String>,
        every: Option<Duration>,
        selection: &Selection,
    ) -> SiteReporter {
        let selection = selection_name(selection);
        SiteReporter { site, b, process: new_process_name(), selection, every, has_lease: false }
    }

    /// Runs [`crate::sync::sync_once`], unless the site belongs to another source.
    pub fn round(
        &mut self,
        sides: &mut Sides<'_>,
        options: &SyncOptions,
        stop: &AtomicBool,
        events: &mut Events<'_>,
    ) -> Result<SyncReport> {
        let claim =
            self.new_claim(sides.a).inspect_err(|error| self.report_error(sides.b, error))?;
        let compare_all = self.acquire(sides.b, &claim)? || options.compare_all;

        #[cfg(feature = "planted")]
        let compare_all = compare_all && !crate::planted("clone-not-repaired");
        let options = SyncOptions { compare_all, ..options.clone() };
        let renewal = self.keep_renewing(claim);
        let on_wait = |b: &mut dyn Endpoint, error: &Error| self.report_wait(b, error);
        let result = sync_reporting_waits(sides, &options, stop, events, &on_wait);
        drop(renewal);

        let report = result.inspect_err(|error| self.report_error(sides.b, error))?;
        if let Err(error) = self.report_round(sides.b, &report, &options) {
            events(Event::Note(&format!("`syncline sites` may not show this round: {error}")));
        }
        Ok(report)
    }

    pub(in crate::sync) fn new_claim(&self, a: &mut dyn Endpoint) -> Result<Claim> {
        Ok(Claim {
            source: source_identity(a)?,
            process: self.process.clone(),
            selection_hash: text_hash(&self.selection),
            lease_seconds: LEASE.as_secs(),
            exited: Vec::new(),
        })
    }

    /// Takes the site's lease, and returns whether B demands that all rows are compared.
    pub(in crate::sync) fn acquire(&mut self, b: &mut dyn Endpoint, claim: &Claim) -> Result<bool> {
        match self.claim(b, claim)?.verdict {
            Verdict::Granted { compare_all } => {
                self.has_lease = true;
                Ok(compare_all)
            }
            Verdict::Wait { .. } => Err(busy(&self.site)),
            Verdict::Refused { owner } => Err(taken(&self.site, &owner, &claim.source.name)),
        }
    }

    pub(in crate::sync) fn report_round(
        &mut self,
        b: &mut dyn Endpoint,
        report: &SyncReport,
        options: &SyncOptions,
    ) -> Result<()> {
        self.report(b, outcome(report, options))
    }

    /// Reports that rounds were written, although the site may already have had another owner.
    pub(in crate::sync) fn report_lost_site(&mut self, b: &mut dyn Endpoint) -> Result<()> {
        self.report(b, RoundOutcome::Finished(FinishedRound::default()))
    }

    pub(in crate::sync) fn is_reported(error: &Error) -> bool {
        !NOT_REPORTED.contains(&error.code())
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
    pub(in crate::sync) fn keep_renewing(&self, claim: Claim) -> Option<StopGuard> {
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

    fn report(&mut self, b: &mut dyn Endpoint, outcome: RoundOutcome) -> Result<()> {
        let lease_seconds = self.every.map_or(0, |every| every.saturating_add(LEASE).as_secs());
        let report = SiteReport {
            process: self.process.clone(),
            selection: self.selection.clone(),
            lease_seconds,
            outcome,
        };
        Operation::Report(self.site.clone(), report).send::<()>(b)?;
        self.has_lease &= lease_seconds > 0;
        Ok(())
    }

    /// Reports an error that the round is still retrying. The round continues, so even a single run keeps its lease.
    fn report_wait(&self, b: &mut dyn Endpoint, error: &Error) {
        let report = SiteReport {
            process: self.process.clone(),
            selection: self.selection.clone(),
            lease_seconds: LEASE.as_secs(),
            outcome: failed(error.code(), error.message()),
        };
        let _ = Operation::Report(self.site.clone(), report).send::<()>(b);
    }

    /// The caller prints the error. If B does not get it, the site becomes overdue instead.
    fn report_error(&mut self, b: &mut dyn Endpoint, error: &Error) {
        if Self::is_reported(error) {
            let _ = self.report(b, failed(error.code(), error.message()));
        }
    }

    /// Reports an error while B is not open. A SQLite file is not created only for that.
    pub fn report_on_new_connection(&mut self, error: &Error) {
        let address = self.b.get();
        if none_yet(&address).is_none()
            && let Ok(mut b) = open_site(&address, Access::Write, &self.site)
        {
            let _ = self.report(&mut *b, failed(error.code(), error.message()));
        }
    }
}

impl Drop for SiteReporter {
    /// Ends the lease, so that the site need not wait for it after a reboot.
    fn drop(&mut self) {
        if !self.has_lease {
            return;
        }
        let site = self.site.clone();
        let address = self.b.get();
        let process = self.process.clone();
        let report = SiteReport {
            process,
            selection: self.selection.clone(),
            lease_seconds: 0,
            outcome: RoundOutcome::Stopped,
        };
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

fn outcome(report: &SyncReport, options: &SyncOptions) -> RoundOutcome {
    if report.tables.is_empty() && report.paused.is_empty() {
        return failed(codes::SITE_EMPTY, "A has no table to sync");
    }
    let mut problems = Vec::new();
    for paused in &report.paused {
        let reason = format!("{} ({})", paused.reason, paused.code);
        problems.push(TableProblem { table: paused.table.clone(), held: 0, paused: true, reason });
    }
    problems.extend(report.tables.iter().filter_map(table_problem));
    let is_paused = |table: &String| report.paused.iter().any(|paused| paused.table == *table);
    for table in report.only_b.iter().filter(|table| !is_paused(table)) {
        let reason = "A no longer has it; use --exclude if it was dropped on purpose".to_owned();
        problems.push(TableProblem { table: table.clone(), held: 0, paused: false, reason });
    }
    for skipped in report.left_out() {
        let reason = "it cannot be synced; use --exclude if you do not need its rows".to_owned();
        problems.push(TableProblem { table: skipped.name.clone(), held: 0, paused: false, reason });
    }

    let selection = &options.selection;
    let mut coverage = Coverage::default();
    let synced = report.tables.iter().map(|table| &table.table);
    for table in synced.chain(problems.iter().map(|problem| &problem.table)) {
        coverage.add(table, &restriction(selection, table));
    }
    let compared_all = options.compare_all && report.paused.is_empty();
    // `None` sorts first, so one table that was never compared makes the result `None`.
    let compared_at = report.tables.iter().map(|table| table.compared_at).min().flatten();
    let compared_at = compared_at.filter(|_| report.paused.is_empty());
    RoundOutcome::Finished(FinishedRound {
        comparison_age: compared_at.and_then(|at| now().checked_sub(at)),
        compared_selection: compared_all.then(|| text_hash(&selection_name(selection))),
        tables: bounded_tables(&problems),
        coverage,
        selects_all: selection_name(selection).is_empty(),
    })
}

fn table_problem(table: &TableReport) -> Option<TableProblem> {
    let reason = if let Some(row) = table.held.first() {
        format!("key {}: {} ({})", row.shown, row.reason, row.code)
    } else if table.put_aside > 0 {
        table.why_put_aside.clone()
    } else if table.postponed_deletes > 0 {
        "its deletes wait for a paused table".to_owned()
    } else if table.totals.is_some_and(|totals| !totals.equal()) {
        "another program or a trigger changes its rows in B".to_owned()
    } else {
        return None;
    };
    let held = table.held.len() as u64 + table.put_aside;
    Some(TableProblem { table: table.table.clone(), held, paused: false, reason })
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
