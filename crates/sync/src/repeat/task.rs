//! One sync between two addresses, and its single run.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use syncline_base::error::{Error, Result};
use syncline_base::reloading::Reloading;

use super::open::{KeptEndpoints, OpenSides, Target, is_error_of_a};
use crate::endpoint::site::Site;
use crate::endpoint::{Endpoint, Traffic};
use crate::event::{Event, Events};
use crate::memory::SyncMemory;
use crate::options::SyncOptions;
use crate::polling::run::{RunContext, sync_with_memory};
use crate::record::finished::undo_finish;
use crate::report::SyncReport;
use crate::sides::Sides;
use crate::site::reporter::SiteReporter;

/// One sync from `a` to `b`. An address may get another login while the sync runs.
#[derive(Debug)]
pub struct SyncTask {
    pub a: Reloading<String>,
    pub b: Reloading<String>,
    pub site: Option<Site>,
    pub options: SyncOptions,
}

/// What the runs of one process share.
pub(super) struct Runs {
    reporter: Option<SiteReporter>,
    pub memory: SyncMemory,
    pub kept: KeptEndpoints,
}

impl SyncTask {
    pub fn run_once(
        &self,
        stop: &AtomicBool,
        events: &mut Events<'_>,
    ) -> Result<(SyncReport, Traffic)> {
        let (report, opened) = self.run(&mut self.runs(None), stop, events)?;
        Ok((report, opened.traffic()))
    }

    /// Removes the record of a cut-over. Returns whether there was one.
    pub fn undo_finish(&self, events: &mut Events<'_>) -> Result<bool> {
        undo_finish(&mut self.open(KeptEndpoints::default(), events)?.sides(), &self.options)
    }

    /// Only a site reports its rounds, and a dry run writes nothing. `every` is `None` for a run that ends by itself.
    pub(super) fn reporter(
        &self,
        every: Option<Duration>,
        interval: Duration,
    ) -> Option<SiteReporter> {
        let site = self.site.clone().filter(|_| !self.options.dry_run)?;
        Some(SiteReporter::new(site, self.b.clone(), (every, interval), &self.options.selection))
    }

    pub(super) fn runs(&self, every: Option<Duration>) -> Runs {
        Runs {
            reporter: self.reporter(every, Duration::ZERO),
            memory: SyncMemory::default(),
            kept: KeptEndpoints::default(),
        }
    }

    /// Opens what is not open, and makes B equal to A. After an error, both sides are closed.
    pub(super) fn run(
        &self,
        runs: &mut Runs,
        stop: &AtomicBool,
        events: &mut Events<'_>,
    ) -> Result<(SyncReport, OpenSides)> {
        let Runs { reporter, memory, kept } = runs;
        let opened = self.open(std::mem::take(kept), events);
        if let (Err(error), Some(reporter)) = (&opened, &mut *reporter)
            && is_error_of_a(error)
        {
            reporter.fail(None, error, true, &[]);
        }
        let mut opened = opened?;
        let (sides, options) = (&mut opened.sides(), &self.options);
        let report = match reporter {
            Some(reporter) => run_site(reporter, sides, options, stop, memory, events),
            None => sync_with_memory(
                sides,
                RunContext { options, stop, on_wait: &|_, _| {} },
                memory,
                events,
            ),
        };
        Ok((report?, opened))
    }

    fn open(&self, kept: KeptEndpoints, events: &mut Events<'_>) -> Result<OpenSides> {
        let target = match (self.options.dry_run, self.options.create) {
            (false, _) => Target::Write,
            (true, false) => Target::Read,
            (true, true) => Target::ReadOrEmpty,
        };
        OpenSides::open(kept, (&self.a.get(), &self.b.get()), self.site.as_ref(), target, events)
    }
}

/// Runs a round, unless the site belongs to another source.
fn run_site(
    reporter: &mut SiteReporter,
    sides: &mut Sides<'_>,
    options: &SyncOptions,
    stop: &AtomicBool,
    memory: &mut SyncMemory,
    events: &mut Events<'_>,
) -> Result<SyncReport> {
    reporter
        .identify(sides.a)
        .inspect_err(|error| reporter.fail(Some(sides.b), error, false, &[]))?;
    let compare_all = reporter.before_round(sides.b, memory)? || options.compare_all;
    let options = &SyncOptions { compare_all, ..options.clone() };
    let on_wait = &|b: &mut dyn Endpoint, error: &Error| reporter.report_wait(b, error);
    let report = sync_with_memory(sides, RunContext { options, stop, on_wait }, memory, events)
        .inspect_err(|error| reporter.fail(Some(sides.b), error, false, &memory.guard.waiting))?;
    if let Err(error) = reporter.report_rounds(sides.b, &report, true, memory) {
        events(Event::Note(&format!("`syncline sites` may not show this round: {error}")));
    }
    Ok(report)
}
