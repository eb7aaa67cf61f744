//! Claims and reports a site whose source is followed by its log.
//!
//! Rounds are too frequent for a claim and a report each, so both happen at an interval.

use std::time::{Duration, Instant};

use syncline_base::background::StopGuard;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::follower::Follower;
use crate::endpoint::Endpoint;
use crate::endpoint::registry::ownership::Claim;
use crate::endpoint::watch::Cause;
use crate::options::SyncOptions;
use crate::site::reporter::SiteReporter;

const INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct FollowedSite {
    /// Declared first, so that renewals stop before the reporter ends the lease.
    renewal: Option<StopGuard>,
    reporter: SiteReporter,
    options: SyncOptions,
    claim: Option<Claim>,
    next_claim: Instant,
    next_report: Instant,
    /// The numbers of held rows and paused tables in the last report.
    reported_problems: (usize, usize),
    /// B has demanded a comparison, and has not been told of its end.
    owes_comparison: bool,
    /// A round may have written since the last report.
    has_unreported_round: bool,
}

impl FollowedSite {
    pub fn new(reporter: SiteReporter, options: &SyncOptions) -> FollowedSite {
        FollowedSite {
            renewal: None,
            reporter,
            options: options.clone(),
            claim: None,
            next_claim: Instant::now(),
            next_report: Instant::now(),
            reported_problems: (0, 0),
            owes_comparison: false,
            has_unreported_round: false,
        }
    }

    /// Identifies the source of a new follower.
    pub fn identify(&mut self, a: &mut dyn Endpoint) -> Result<()> {
        self.claim = Some(self.reporter.new_claim(a)?);
        // The previous follower may have failed before it stored the demanded comparison.
        self.owes_comparison = false;
        Ok(())
    }

    /// Fails if the site belongs to another source. Only B is asked.
    pub fn before_round(&mut self, follower: &mut Follower) -> Result<()> {
        if Instant::now() >= self.next_claim {
            self.claim(follower)?;
        }
        self.has_unreported_round = true;
        Ok(())
    }

    fn claim(&mut self, follower: &mut Follower) -> Result<()> {
        let claim = self.claim.clone().expect("the source was identified");
        let acquired = self.reporter.acquire(&mut *follower.b, &claim, &mut follower.memory);
        if acquired.as_ref().is_err_and(is_refusal) && self.has_unreported_round {
            // This report makes the new owner compare the rows that we may have overwritten.
            self.reporter.report_lost_site(follower.target())?;
            self.has_unreported_round = false;
        }
        let must_compare = acquired?;
        if must_compare && !self.owes_comparison {
            follower.compare_all(Cause::TargetChanged);
        }
        self.owes_comparison = must_compare;
        if self.renewal.is_none() {
            self.renewal = self.reporter.keep_renewing(claim);
        }
        self.next_claim = Instant::now() + INTERVAL;
        Ok(())
    }

    /// Reports a written round if the interval has passed or the problems have changed. Only B is asked.
    pub fn after_round(&mut self, follower: &mut Follower) -> Result<()> {
        if Instant::now() < self.next_report && problems(follower) == self.reported_problems {
            return Ok(());
        }
        self.report(follower)
    }

    /// Reports the rounds so far, unless B still waits for a load. Such a site must not look up to date.
    pub fn report(&mut self, follower: &mut Follower) -> Result<()> {
        let is_routine =
            |cause| matches!(cause, Cause::NoKey | Cause::TooManyKeys | Cause::Cascade);
        if !follower.comparisons().iter().all(|pending| is_routine(pending.cause)) {
            return Ok(());
        }
        let report = follower.report();
        let compare_all = self.owes_comparison && follower.is_settled() && report.paused.is_empty();
        let options = SyncOptions { compare_all, ..self.options.clone() };
        self.reporter.report_round(&mut *follower.b, &report, &options, &follower.memory)?;
        if follower.memory.guard.waiting.is_empty() {
            // This report has ended the approval at the centre, and the next claim may be seconds away.
            follower.memory.guard.approved.clear();
        }
        self.owes_comparison &= !compare_all;
        self.has_unreported_round = false;
        self.reported_problems = problems(follower);
        self.next_report = Instant::now() + INTERVAL;
        Ok(())
    }

    /// Reports an error, and makes the next round claim and report at once.
    pub fn fail(&mut self, error: &Error, is_of_source: bool) {
        self.renewal = None;
        self.next_claim = Instant::now();
        self.next_report = Instant::now();
        if is_of_source || (SiteReporter::is_reported(error) && !is_refusal(error)) {
            self.reporter.report_on_new_connection(error);
        }
    }
}

fn problems(follower: &Follower) -> (usize, usize) {
    (follower.held_rows(), follower.paused().len())
}

/// Whether another sync has the site, which this one must not mark as failing.
fn is_refusal(error: &Error) -> bool {
    matches!(error.code(), codes::SITE_TAKEN | codes::SITE_BUSY | codes::SYNC_REPLACED)
}
