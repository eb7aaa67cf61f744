//! Prints a single run, and the rounds of `--follow`.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_base::error::{Error, Result};
use syncline_sync::repeat::errors::GiveUp;
use syncline_sync::repeat::polling::{self, PollingObserver};
use syncline_sync::repeat::task::SyncTask;
use syncline_sync::{Event, SyncReport};

use super::changes::{Notes, RoundPrinter};
use super::report::{lines, text};
use crate::cli::comparison::{Progress, cost, refused};
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{print, print_line, printable};
use crate::config::units;

pub(super) fn once(task: &SyncTask, json: bool, stop: &AtomicBool) -> Result<Exit> {
    let mut progress = Progress::new(json);
    let mut notes = Notes::default();
    let ran = task.run_once(stop, &mut |event| match event {
        // The report lists them.
        Event::Held { .. } => {}
        Event::Note(text) if !notes.insert(text) => {}
        event => show(&event, json, &mut progress),
    });
    progress.clear();
    let (report, traffic) = ran?;
    if json {
        print(&lines(&report, &task.options, progress.began(), traffic))?;
    } else {
        print(&text(&report, &task.options))?;
        print_line(cost(progress.began(), traffic))?;
    }
    Ok(if task.options.dry_run || report.done() { Exit::Yes } else { Exit::No })
}

pub(super) fn undo_finish(task: &SyncTask, json: bool) -> Result<Exit> {
    let mut progress = Progress::new(json);
    let was_finished = task.undo_finish(&mut |event| progress.show(&event))?;
    match (json, was_finished) {
        (true, _) => print_line(json!({"type": "undo_finish", "was_finished": was_finished}))?,
        (false, true) => {
            print_line("the cut-over is forgotten; the next sync makes B equal to A again")?
        }
        (false, false) => print_line("no cut-over from this A to this B is recorded")?,
    }
    Ok(Exit::Yes)
}

pub(in crate::cli) fn follow(
    task: SyncTask,
    every: Duration,
    give_up: GiveUp,
    json: bool,
    stop: &AtomicBool,
) -> Outcome {
    let mut printer = Printer { out: RoundPrinter::new(&task, json, Progress::new(true)), every };
    polling::follow(task, every, give_up, stop, &mut printer)
        .map_err(|error| refused(error, json))?;
    Ok(Exit::Yes)
}

struct Printer {
    out: RoundPrinter,
    every: Duration,
}

impl PollingObserver for Printer {
    fn event(&mut self, event: Event<'_>) {
        if self.out.is_news(&event) {
            show(&event, self.out.lines.json, &mut self.out.progress);
        }
    }

    fn round(&mut self, report: Option<&SyncReport>) -> Result<()> {
        self.out.print_more_held();
        let Some(report) = report else { return Ok(()) };
        self.out.print_round(report)?;
        // Every round repeats its lasting notes.
        self.out.notes.forget_past();
        self.out.last_error.clear();
        Ok(())
    }

    fn retry(&mut self, error: &Error) {
        self.out.print_retry(error, &format!(" every {}", units::show_duration(self.every)));
    }
}

fn show(event: &Event<'_>, json: bool, progress: &mut Progress) {
    match event {
        // Printing the summary reports a failed output.
        Event::Row { table, key, difference, .. } if json => drop(print_line(
            json!({"type": "row", "table": table, "key": key_of(key), "difference": difference}),
        )),
        Event::Row { table, key, difference, .. } => {
            progress.clear();
            let what = serde_json::to_value(difference).unwrap_or_default();
            let key: Vec<&str> = key.iter().map(|(_, value)| value.as_str()).collect();
            let (key, what) =
                (printable(&key.join(", ")), words(what.as_str().unwrap_or_default()));
            drop(print_line(format_args!("{table} {key}: {what}")));
        }
        _ => progress.show(event),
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
