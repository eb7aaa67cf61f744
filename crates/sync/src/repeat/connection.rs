//! Opens both sides of `sync --log`, and reopens those that an error has broken.
//!
//! If only B fails, the watch stays open. A temporary slot then survives, and no comparison is needed afterwards.

use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};

use super::open::{Target, error_of_side, is_error_of_a, open_b, refuse_same};
use super::task::SyncTask;
use crate::endpoint::Endpoint;
use crate::endpoint::open::{drop_slot, open_watch};
use crate::endpoint::watch::{Cause, WatchOptions};
use crate::event::Events;
use crate::log::monitor::Monitor;
use crate::log::{
    CutOver, Finished, Follower, RoundSummary, RunHistory, SlotOrigin, ensure_no_open_writer,
};
use crate::options::SyncOptions;
use crate::pair::loops::refuse_alias;
use crate::sides::{Side, Sides};
use crate::site::reporter::SiteReporter;

const SITE_INTERVAL: Duration = Duration::from_secs(10);
const RETENTION_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Connection<'a> {
    sync: &'a SyncTask,
    watch: &'a WatchOptions,
    monitor: &'a Monitor,
    follower: Option<Follower>,
    history: RunHistory,
    must_reopen_target: bool,
    site: Option<SiteReporter>,
    cut_over: CutOver,
    next_retention: Instant,
}

impl<'a> Connection<'a> {
    /// `every` is `None` for a run that ends by itself.
    pub fn new(
        sync: &'a SyncTask,
        watch: &'a WatchOptions,
        every: Option<Duration>,
        monitor: &'a Monitor,
    ) -> Connection<'a> {
        Connection {
            sync,
            watch,
            monitor,
            follower: None,
            history: RunHistory::default(),
            must_reopen_target: false,
            site: sync.reporter(every, SITE_INTERVAL),
            cut_over: CutOver::default(),
            next_retention: Instant::now(),
        }
    }

    /// Opens the sides that are not open. After any error, call this before anything that uses the follower.
    pub fn open(&mut self, events: &mut Events<'_>) -> Result<()> {
        if self.follower.is_none() {
            self.follower = Some(self.new_follower(events)?);
        } else {
            // This comes first, because the retained log matters most while B is unreachable.
            self.measure_retention()?;
            if !self.must_reopen_target {
                return Ok(());
            }
            let mut b = self.open_target(events)?;
            // B's address may lead to A by now, as after a change in DNS.
            let selection = &self.sync.options.selection;
            refuse_alias(&mut Sides { a: self.follower().watch().source(), b: &mut *b }, selection)
                .inspect_err(|_| self.follower = None)?;
            self.follower().replace_target(b);
        }
        self.must_reopen_target = false;
        self.cut_over = CutOver::default();
        Ok(())
    }

    fn new_follower(&mut self, events: &mut Events<'_>) -> Result<Follower> {
        let of_a = |error| error_of_side(Side::A, &error);
        let mut watch = open_watch(&self.sync.a.get(), self.watch).map_err(of_a)?;
        if self.watch.slot.is_some() {
            self.monitor.record_retention(watch.retention().map_err(of_a)?);
        }
        if let Some(site) = &mut self.site {
            site.identify(watch.source()).map_err(of_a)?;
        }
        let mut b = self.open_target(events)?;
        refuse_same(watch.source(), &*b)?;
        refuse_alias(&mut Sides { a: watch.source(), b: &mut *b }, &self.sync.options.selection)?;
        // Once the names have proved to be spelled correctly, an excluded table may be dropped.
        let options = SyncOptions {
            allow_unknown_excludes: self.history.has_synced,
            ..self.sync.options.clone()
        };
        Ok(Follower::new(watch, b, &options, self.history))
    }

    fn open_target(&self, events: &mut Events<'_>) -> Result<Box<dyn Endpoint>> {
        open_b(&self.sync.b.get(), self.sync.site.as_ref(), Target::Write, events)
    }

    fn measure_retention(&mut self) -> Result<()> {
        if Instant::now() >= self.next_retention {
            let retention = self.follower().watch().retention();
            self.monitor.record_retention(retention.inspect_err(|_| self.follower = None)?);
            self.next_retention = Instant::now() + RETENTION_INTERVAL;
        }
        Ok(())
    }

    pub fn follower(&mut self) -> &mut Follower {
        self.follower.as_mut().expect("both sides are open")
    }

    /// Returns whether a round has something to do.
    pub fn wait(&mut self, limit: Duration) -> Result<bool> {
        self.follower().wait(limit).inspect_err(|_| self.follower = None)
    }

    pub fn round(&mut self, stop: &AtomicBool, events: &mut Events<'_>) -> Result<RoundSummary> {
        self.with_site(|site, follower| {
            if site.before_round(&mut *follower.b, &mut follower.memory)? {
                follower.compare_all(Cause::TargetChanged);
            }
            Ok(())
        })?;
        let round = self.follower().round(stop, events);
        self.history = self.follower().history;
        round.inspect_err(|_| {
            self.must_reopen_target = true;
            self.follower.take_if(|follower| !follower.can_continue());
        })
    }

    pub fn advance_cut_over(&mut self) -> Result<Option<Finished>> {
        let follower = self.follower.as_mut().expect("both sides are open");
        self.cut_over.advance(follower).inspect_err(|error| self.restart_cut_over(error))
    }

    pub fn ensure_no_open_writer(&mut self) -> Result<()> {
        ensure_no_open_writer(self.follower().watch())
            .inspect_err(|error| self.restart_cut_over(error))
    }

    fn restart_cut_over(&mut self, error: &Error) {
        self.cut_over = CutOver::default();
        if error.code() != codes::ENDPOINT_BUSY {
            self.follower = None;
        }
    }

    /// Drops a named slot from which no run could resume. Returns a note if the slot stays.
    pub fn close_after_failure(&mut self) -> Option<String> {
        self.follower = None;
        let name = self.watch.slot.as_ref()?;
        let is_useless = self.history.slot? == SlotOrigin::ThisRun && !self.history.has_synced;
        if is_useless && drop_slot(&self.sync.a.get(), name).is_ok() {
            return None;
        }
        Some(format!(
            "the slot {name} keeps A's log for the next run; if there will be none, drop the slot with `{}`",
            quoting::command("syncline release URL --slot {}", &[&name])
        ))
    }

    pub fn report_round(&mut self) -> Result<()> {
        self.with_site(|site, follower| {
            let is_due = site.is_report_due((follower.held_rows(), follower.paused().len()));
            if is_due { report(site, follower) } else { Ok(()) }
        })
    }

    /// The rows are written whether or not B gets this report.
    pub fn send_last_report(&mut self) {
        let _ = self.with_site(report);
    }

    pub fn report_error(&mut self, error: &Error) {
        if let Some(site) = &mut self.site {
            site.fail(None, error, is_error_of_a(error), &[]);
        }
    }

    fn with_site(
        &mut self,
        call: fn(&mut SiteReporter, &mut Follower) -> Result<()>,
    ) -> Result<()> {
        let (Some(site), Some(follower)) = (&mut self.site, &mut self.follower) else {
            return Ok(());
        };
        call(site, follower).inspect_err(|_| self.must_reopen_target = true)
    }
}

/// Reports the rounds so far, unless B still waits for a load. Such a site must not look up to date.
fn report(site: &mut SiteReporter, follower: &mut Follower) -> Result<()> {
    let is_routine = |cause| matches!(cause, Cause::NoKey | Cause::TooManyKeys | Cause::Cascade);
    if !follower.comparisons().iter().all(|pending| is_routine(pending.cause)) {
        return Ok(());
    }
    let report = follower.report();
    let is_settled = follower.is_settled() && report.paused.is_empty();
    site.report_rounds(&mut *follower.b, &report, is_settled, &mut follower.memory)
}
