//! The output of `sync --log`. There can be a hundred rounds in a second, so their rows are summed.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use serde_json::json;
use syncline_base::background::{Background, StopSignal};
use syncline_base::error::{Error, Result};
use syncline_sync::endpoint::Applied;
use syncline_sync::endpoint::watch::Cause;
use syncline_sync::log::monitor::{Activity, LogStatus, Monitor};
use syncline_sync::log::{Finished, Follower, PendingComparison, RoundSummary};
use syncline_sync::repeat::log::{LogObserver, LogTask};
use syncline_sync::{Event, SyncReport, TableReport};

use crate::cli::comparison::{Progress, counted, number, truncated_times};
use crate::cli::output::{note, print_line, printable, size};
use crate::cli::sync::changes::{Lines, RoundPrinter};
use crate::cli::sync::report::leftovers;

const INTERVAL: Duration = Duration::from_secs(1);
/// A sync warns whenever its next round is overdue by this much.
const STALL_INTERVAL: Duration = Duration::from_secs(60);
const TABLES_SHOWN: usize = 3;

pub(super) struct Printer {
    out: RoundPrinter,
    monitor: Monitor,
    ticker: Background,
    is_partial: bool,
    /// The rows written since the last summary, or `None` if there was no round since then.
    unprinted: Option<HashMap<String, Applied>>,
    next_summary: Instant,
    state: Activity,
    /// A comparison or an error was printed, so the return to normal is printed too.
    must_announce: bool,
}

impl Printer {
    pub fn start(task: &LogTask, json: bool) -> std::io::Result<Printer> {
        let LogTask { sync, every, monitor, .. } = task;
        let every = *every;
        let out = RoundPrinter::new(sync, json, Progress::new(json));
        let ticker = Background::spawn("status", {
            let (lines, monitor) = (out.lines.clone(), monitor.clone());
            move |stop| tick(&lines, &monitor, every.saturating_add(STALL_INTERVAL), &stop)
        })?;
        let selection = &sync.options.selection;
        Ok(Printer {
            out,
            monitor: monitor.clone(),
            ticker,
            is_partial: !selection.filters.is_empty() || !selection.columns.is_empty(),
            unprinted: None,
            next_summary: Instant::now(),
            state: Activity::Starting,
            must_announce: true,
        })
    }

    fn print_comparisons(&mut self, begun: &[(String, Cause)]) -> Result<()> {
        let mut by_cause = BTreeMap::<Cause, Vec<&str>>::new();
        for (table, cause) in begun {
            self.out.lines.print_json("comparing", json!({"table": table, "cause": cause}))?;
            by_cause.entry(*cause).or_default().push(table);
        }
        for (cause, tables) in by_cause {
            let names = match tables.len() {
                ..=TABLES_SHOWN => printable(&tables.join(", ")),
                count => counted(count, "table"),
            };
            let line = format!("comparing {names}: {}", reason(cause));
            let can_recur = matches!(cause, Cause::NoKey | Cause::Cascade | Cause::Refused);
            if !can_recur || self.out.notes.insert(&line) {
                self.out.note(line);
                self.must_announce = cause != Cause::Finish;
            }
        }
        Ok(())
    }

    fn print_summary(&mut self, mut report: SyncReport) -> Result<()> {
        let unprinted = self.unprinted.take().unwrap_or_default();
        for table in &mut report.tables {
            table.applied = unprinted.get(&table.table).copied().unwrap_or_default();
        }
        self.next_summary = Instant::now() + INTERVAL;
        self.out.print_more_held();
        self.out.print_round(&report)
    }

    fn print_new_state(&mut self, status: &LogStatus) -> Result<()> {
        if std::mem::replace(&mut self.state, status.state) != status.state {
            self.out.lines.print_json("status", json!(status))?;
        }
        Ok(())
    }

    /// Prints the remaining rows and ends the status lines, so that the result or the error is the last line.
    pub fn close(&mut self) -> Result<()> {
        self.ticker.join();
        self.out.progress.clear();
        let mut unprinted = self.unprinted.take().into_iter().flatten();
        unprinted.try_for_each(|(table, applied)| {
            self.out.print_table(&TableReport { table, applied, ..TableReport::default() })
        })
    }
}

impl LogObserver for Printer {
    fn event(&mut self, event: &Event<'_>) {
        if matches!(event, Event::Note(_) | Event::Held { .. }) && self.out.is_news(event) {
            self.out.progress.show(event);
        }
    }

    fn round(&mut self, round: &RoundSummary, follower: &Follower) -> Result<()> {
        self.print_comparisons(&round.begun)?;
        for (table, rows) in &round.repaired {
            self.out.note(format_args!(
                "warning: {}: repaired {} that differed without a change in the log",
                printable(table),
                counted(*rows as usize, "row")
            ));
            self.out.lines.print_json("repaired", json!({"table": table, "rows": rows}))?;
        }
        let unprinted = self.unprinted.get_or_insert_default();
        for (table, applied) in &round.written {
            *unprinted.entry(table.clone()).or_default() += *applied;
        }
        if !round.is_written {
            return Ok(());
        }
        self.out.last_error.clear();
        let status = self.monitor.status();
        if status.state == Activity::Following && std::mem::take(&mut self.must_announce) {
            self.print_summary(follower.report())?;
            self.out.note(caught_up(&status));
        }
        self.idle(follower)?;
        if let Some(line) = progress_line(&status.comparing) {
            self.out.progress.status(&line);
        }
        self.print_new_state(&status)
    }

    fn idle(&mut self, follower: &Follower) -> Result<()> {
        if self.unprinted.is_some() && Instant::now() >= self.next_summary {
            self.print_summary(follower.report())?;
        }
        Ok(())
    }

    fn retry(&mut self, error: &Error) -> Result<bool> {
        if !self.out.print_retry(error, "") {
            return Ok(false);
        }
        self.must_announce = true;
        self.print_new_state(&self.monitor.status())?;
        Ok(true)
    }

    fn finished(&mut self, finished: &Finished, follower: &Follower) -> Result<()> {
        let report = follower.report();
        let leftovers = leftovers(&report);
        let times = truncated_times(&report.truncated_times);
        self.print_summary(report)?;
        self.close()?;
        for warning in &finished.warnings {
            note(format_args!("warning: {warning}"));
        }
        if self.out.lines.json {
            return self.out.lines.print_json("finished", json!(finished));
        }
        for counter in &finished.counters {
            print_line(format_args!("{} continues at {}", printable(&counter.name), counter.next))?;
        }
        for (title, lines) in [
            ("--create has corrected these differences:", &finished.carried_over),
            (
                "B's schema differs from A's; review this before you start the application:",
                &finished.schema_differences,
            ),
            ("B lacks these parts of A's tables:", &finished.not_carried_over),
        ] {
            if !lines.is_empty() {
                print_line(title)?;
            }
            lines.iter().try_for_each(|line| print_line(format_args!("  {}", printable(line))))?;
        }
        let limits = if self.is_partial { " in the named rows and columns" } else { "" };
        print_line(format_args!(
            "{leftovers}finished: {} compared and equal{limits}, and nobody wrote to A meanwhile{times}\n{:.1} s",
            counted(finished.tables, "table"),
            self.out.progress.began().elapsed().as_secs_f64()
        ))
    }

    fn slot_kept(&mut self, note: &str) {
        self.out.note(note);
    }
}

/// Prints the status from a thread of its own, so that a stuck round cannot silence it.
fn tick(lines: &Lines, monitor: &Monitor, warn_after: Duration, stop: &StopSignal) {
    let mut rounds = 0;
    let mut state = Activity::Starting;
    let mut quiet_since = Instant::now();
    while stop.sleep(INTERVAL) {
        let status = monitor.status();
        // The next summary reports a failed output.
        drop(lines.print_json("status", json!(status)));
        match (std::mem::replace(&mut state, status.state), status.state) {
            (Activity::Waiting, Activity::Waiting) => {}
            (_, Activity::Waiting) => lines.note(format_args!(
                "waiting: B is {:.0} s behind, because of a lock, a large change, or a database that does not answer",
                status.lag_seconds
            )),
            (Activity::Waiting, Activity::Following) => lines.note("following again"),
            _ => {}
        }
        if status.rounds == rounds {
            if quiet_since.elapsed() < warn_after {
                continue;
            }
            let retained = status.retained_log_bytes.map_or(String::new(), |bytes| {
                format!(", and A keeps at least {} of log", size(bytes))
            });
            lines.note(format_args!("warning: B is {:.0} s behind{retained}", status.lag_seconds));
        }
        rounds = status.rounds;
        quiet_since = Instant::now();
    }
}

fn caught_up(status: &LogStatus) -> String {
    let problems = [(status.held, "held row"), (status.paused, "paused table")];
    let problems = problems.iter().filter(|(count, _)| *count > 0);
    let problems: Vec<_> = problems.map(|(count, what)| counted(*count, what)).collect();
    if problems.is_empty() {
        return "caught up".to_owned();
    }
    format!("caught up, except for {}", problems.join(" and "))
}

fn progress_line(comparing: &[PendingComparison]) -> Option<String> {
    let current = comparing.iter().find(|table| table.rows > 0).or(comparing.first())?;
    let mut line = format!("{}: {} compared", current.table, counted(current.rows as usize, "row"));
    if let Some(total) = current.estimate.filter(|total| *total > current.rows) {
        line += &format!(", of about {} ({}%)", number(total), current.rows * 100 / total);
    }
    if comparing.len() > 1 {
        line += &format!("; {} to go", counted(comparing.len() - 1, "more table"));
    }
    Some(line)
}

fn reason(cause: Cause) -> &'static str {
    match cause {
        Cause::FirstLoad => "first load",
        Cause::LogLost => "the log does not reach back to the last round",
        Cause::OtherHistory => "A was restored, or has failed over",
        Cause::TargetChanged => "B was restored, or written by another sync",
        Cause::Resumed => "the pause has ended",
        Cause::Refused => "B refused too many rows",
        Cause::Altered => "altered or replaced",
        Cause::Truncated => "truncated, or a partition was dropped",
        Cause::Unexplained => "the log has a statement or an event with unknown effects",
        Cause::NoKey => "the log has changes without a usable key",
        Cause::TooManyKeys => "the changed keys do not fit in memory",
        Cause::Cascade => "a cascade may have changed rows",
        Cause::Finish => "final check",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_shows_no_share_of_an_estimate_that_was_too_low() {
        let table = |rows, estimate| PendingComparison {
            table: "t".into(),
            cause: Cause::FirstLoad,
            rows,
            estimate,
        };
        assert_eq!(
            progress_line(&[table(0, None), table(1000, Some(4000))]).unwrap(),
            "t: 1,000 rows compared, of about 4,000 (25%); 1 more table to go"
        );
        assert_eq!(progress_line(&[table(5, Some(0))]).unwrap(), "t: 5 rows compared");
    }
}
