//! Runs one sync, once or in rounds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use super::follow_log::{FollowLog, Notes};
use super::report::{HELD_SHOWN, lines, more_held, text};
use crate::cli::comparison::{
    EndpointPair, KeptEndpoints, Progress, cost, is_error_of_a, open_missing, refused, traffic,
};
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{note, print, print_line, printable};
use crate::codes;
use crate::config::units;
use crate::endpoint::site::Site;
use crate::endpoint::sqlite::Access;
use crate::error::{Error, Kind};
use crate::net::{discreet, redact};
use crate::reloading::Reloading;
use crate::sync::pair::loops::refuse_alias;
use crate::sync::record::finished::undo_finish;
use crate::sync::record::reporter::SiteReporter;
use crate::sync::sides::Sides;
use crate::sync::{Event, SyncOptions, SyncReport, sync_once};

/// How often `--follow` counts B's rows of the tables that have not changed in A.
const ROUNDS_PER_COUNT: u32 = 10;
const MAX_COUNT_INTERVAL: Duration = Duration::from_secs(600);

/// One sync from `a` to `b`.
pub struct SyncCommand {
    pub a: Reloading<String>,
    pub b: Reloading<String>,
    pub site: Option<Site>,
    pub options: SyncOptions,
    pub json: bool,
}

impl SyncCommand {
    /// Only a site reports its rounds, and a dry run writes nothing.
    pub(super) fn reporter(&self, every: Option<Duration>) -> Option<SiteReporter> {
        let site = self.site.clone().filter(|_| !self.options.dry_run)?;
        Some(SiteReporter::new(site, self.b.clone(), every, &self.options.selection))
    }

    fn open(
        &self,
        kept: KeptEndpoints,
        reporter: &mut Option<SiteReporter>,
    ) -> crate::error::Result<EndpointPair> {
        let access = if self.options.dry_run { Access::Read } else { Access::Write };
        let opened = open_missing(
            kept,
            &self.a.get(),
            &self.b.get(),
            self.site.as_ref(),
            access,
            self.options.dry_run && self.options.create,
        );
        if let (Err(error), Some(reporter)) = (&opened, reporter)
            && is_error_of_a(error)
        {
            reporter.report_on_new_connection(error);
        }
        let (mut a, mut b) = opened?;
        // Asking a server for its identity would cost each run a round trip.
        let are_files = a.sqlite_connection().is_some() && b.sqlite_connection().is_some();
        if are_files && !self.options.dry_run {
            refuse_alias(&mut Sides { a: &mut *a, b: &mut *b }, &self.options.selection)?;
        }
        Ok((a, b))
    }

    /// With the `log` of `--follow`, newly held rows are printed at once, because no report will list them.
    fn round(
        &self,
        opened: &mut EndpointPair,
        reporter: &mut Option<SiteReporter>,
        progress: &mut Progress,
        log: Option<&mut FollowLog>,
        stop: &AtomicBool,
    ) -> crate::error::Result<SyncReport> {
        let json = self.json;
        let lists_held = log.is_some();
        let mut own_notes = Notes::default();
        let notes = log.map_or(&mut own_notes, |log| &mut log.notes);
        let mut held = BTreeMap::<String, usize>::new();
        let mut show = |event: Event<'_>| match (json, &event) {
            (true, Event::Row { table, key, difference, .. }) => {
                // Printing the summary reports a failed output.
                drop(print_line(
                    json!({"type": "row", "table": table, "key": key_of(key), "difference": difference}),
                ));
            }
            (false, Event::Row { table, key, difference, .. }) => {
                progress.clear();
                let what = serde_json::to_value(difference).unwrap_or_default();
                let key: Vec<&str> = key.iter().map(|(_, value)| value.as_str()).collect();
                let (key, what) =
                    (printable(&key.join(", ")), words(what.as_str().unwrap_or_default()));
                drop(print_line(format_args!("{table} {key}: {what}")));
            }
            (_, Event::Note(text)) => {
                if notes.insert(text) {
                    progress.show(&event);
                }
            }
            (_, Event::Held { .. }) if !lists_held => {}
            (false, Event::Held { table, .. }) => {
                let count = held.entry((*table).to_owned()).or_default();
                *count += 1;
                if *count <= HELD_SHOWN {
                    progress.show(&event);
                }
            }
            _ => progress.show(&event),
        };
        let sides: &mut Sides<'_> = &mut Sides { a: &mut *opened.0, b: &mut *opened.1 };
        let report = match reporter {
            Some(reporter) => reporter.round(sides, &self.options, stop, &mut show),
            None => sync_once(&mut (sides.a, sides.b), &self.options, stop, &mut show),
        };
        progress.clear();
        held.iter().filter_map(|(table, count)| more_held(table, *count)).for_each(note);
        report
    }

    pub(super) fn once(&self, stop: &AtomicBool) -> crate::error::Result<Exit> {
        let reporter = &mut self.reporter(None);
        let mut opened = self.open(KeptEndpoints::default(), reporter)?;
        let mut progress = Progress::new(self.json);
        let report = self.round(&mut opened, reporter, &mut progress, None, stop)?;
        let traffic = traffic(&opened);
        match self.json {
            true => print(&lines(&report, &self.options, progress.began(), traffic))?,
            false => {
                print(&text(&report, &self.options))?;
                print_line(cost(progress.began(), traffic))?;
            }
        }
        Ok(if self.options.dry_run || report.done() { Exit::Yes } else { Exit::No })
    }

    pub(super) fn undo_finish(&self) -> crate::error::Result<Exit> {
        let mut opened = self.open(KeptEndpoints::default(), &mut None)?;
        let was_finished =
            undo_finish(&mut Sides { a: &mut *opened.0, b: &mut *opened.1 }, &self.options)?;
        match (self.json, was_finished) {
            (true, _) => print_line(json!({"type": "undo_finish", "was_finished": was_finished}))?,
            (false, true) => {
                print_line("the cut-over is forgotten; the next sync makes B equal to A again")?
            }
            (false, false) => print_line("no cut-over from this A to this B is recorded")?,
        }
        Ok(Exit::Yes)
    }

    /// Runs rounds and retries after any error, because other syncs share the process.
    pub fn serve(self, every: Duration, stop: &AtomicBool) -> Outcome {
        self.follow(every, stop, |_| true)
    }

    /// Runs rounds until `stop` is set or an error is not transient.
    pub(super) fn follow(
        mut self,
        every: Duration,
        stop: &AtomicBool,
        is_transient: fn(&Error) -> bool,
    ) -> Outcome {
        self.options.pause_tables = true;
        let mut log = FollowLog::new(
            without_secrets(&self.a.get()),
            without_secrets(&self.b.get()),
            self.json,
        );
        let reporter = &mut self.reporter(Some(every));
        let mut kept = KeptEndpoints::default();
        let mut has_synced = false;
        let mut last_error = String::new();
        let count_interval = every.saturating_mul(ROUNDS_PER_COUNT).min(MAX_COUNT_INTERVAL);
        let mut next_count = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            let began = Instant::now();
            self.options.skip_idle_counts = began < next_count;
            let was_open = !kept.is_empty();
            match self.follow_once(&mut kept, reporter, &mut log, stop) {
                Ok(()) => {
                    if !self.options.skip_idle_counts {
                        next_count = began + count_interval;
                    }
                    last_error.clear();
                    has_synced = true;
                    // The names are spelled correctly. From now on, an excluded table may be dropped.
                    self.options.allow_unknown_excludes = true;
                }
                Err(error) if error.code() == codes::INTERRUPTED => break,
                // The token may have been renewed since: opening again reads its file.
                Err(error) if was_open && error.code() == codes::ENDPOINT_LOGIN => continue,
                // The gateway has restarted.
                Err(error) if was_open && error.code() == codes::SESSION_EXPIRED => continue,
                Err(error)
                    if is_transient(&error) || (has_synced && self.awaits_repair(&error)) =>
                {
                    let said = error.to_string();
                    if said != last_error {
                        note(format_args!(
                            "{} → {}: {error}; trying again every {}",
                            without_secrets(&self.a.get()),
                            without_secrets(&self.b.get()),
                            units::show_duration(every)
                        ));
                    }
                    last_error = said;
                }
                Err(error) => return Err(refused(error, self.json)),
            }
            crate::net::stop::sleep(every.saturating_sub(began.elapsed()));
        }
        Ok(Exit::Yes)
    }

    /// Whether a sync that has already worked keeps trying after this error.
    ///
    /// A database that has disappeared is probably being restored. A site also waits while it is refused, because one
    /// mistake at the centre would otherwise stop all sites.
    pub(super) fn awaits_repair(&self, error: &Error) -> bool {
        let is_refused = error.kind() == Kind::Forbidden
            || matches!(
                error.code(),
                codes::ENDPOINT_LOGIN | codes::ENDPOINT_TLS_REFUSED | codes::HOST_REFUSED
            );
        error.code() == codes::ENDPOINT_NOT_FOUND || (self.site.is_some() && is_refused)
    }

    fn follow_once(
        &self,
        kept: &mut KeptEndpoints,
        reporter: &mut Option<SiteReporter>,
        log: &mut FollowLog,
        stop: &AtomicBool,
    ) -> crate::error::Result<()> {
        let mut sides = self.open(std::mem::take(kept), reporter)?;
        let mut progress = Progress::new(true);
        let report = self.round(&mut sides, reporter, &mut progress, Some(log), stop)?;
        *kept = KeptEndpoints::without_files(sides);
        log.print_round(&report)?;
        Ok(())
    }
}

fn key_of(key: &[(String, String)]) -> Json {
    Json::Object(key.iter().map(|(name, value)| (name.clone(), json!(value))).collect())
}

fn words(difference: &str) -> &str {
    match difference {
        "only_in_a" => "would be inserted",
        "only_in_b" => "would be deleted",
        _ => "would be written",
    }
}

/// Removes the credentials from a URL, including those among its parameters.
pub fn without_secrets(address: &str) -> String {
    let address =
        if address.contains("://") { discreet(address) } else { redact(address).into_owned() };
    match (address.split_once("://"), address.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, rest))) => format!("{scheme}://{rest}"),
        _ => address,
    }
}

pub(super) fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Retry | Kind::Unknown | Kind::Behind)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `--follow` prints both addresses with every change and every failure.
    #[test]
    fn a_password_among_the_parameters_is_not_printed() {
        assert_eq!(without_secrets("postgres://u@h/d?password=s@cret"), "postgres://h/d?(hidden)");
        assert_eq!(without_secrets("mysql://u:secret@h/d"), "mysql://h/d");
        assert_eq!(without_secrets("a@b?.db"), "a@b?.db");
    }
}
