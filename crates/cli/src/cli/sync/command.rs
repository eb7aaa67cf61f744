//! Prints a single run, and the rounds of `--follow`.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;
use syncline_sync::repeat::errors::GiveUp;
use syncline_sync::repeat::polling::{self, PollingObserver};
use syncline_sync::repeat::task::SyncTask;
use syncline_sync::{Event, SyncReport};

use super::changes::{FollowLog, Notes};
use super::report::{HELD_SHOWN, lines, more_held, text};
use crate::cli::comparison::{Progress, cost, refused};
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{note, print, print_line, printable};
use crate::config::units;

pub(super) fn once(task: &SyncTask, json: bool, stop: &AtomicBool) -> Result<Exit> {
    let mut progress = Progress::new(json);
    let mut notes = Notes::default();
    let ran = task.run_once(stop, &mut |event| match event {
        // The report lists them.
        Event::Held { .. } => {}
        event => show(&event, json, &mut progress, &mut notes),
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
    let (a, b) =
        (Address::new(&task.a.get()).without_login(), Address::new(&task.b.get()).without_login());
    let mut printer = RoundPrinter {
        name: format!("{a} → {b}"),
        every,
        json,
        log: FollowLog::new(a, b, json),
        progress: Progress::new(true),
        held: BTreeMap::new(),
        last_error: String::new(),
    };
    polling::follow(task, every, give_up, stop, &mut printer)
        .map_err(|error| refused(error, json))?;
    Ok(Exit::Yes)
}

struct RoundPrinter {
    /// Both addresses.
    name: String,
    every: Duration,
    json: bool,
    log: FollowLog,
    progress: Progress,
    /// The rows that this round has newly held, by table. They are printed at once, because no report will list them.
    held: BTreeMap<String, usize>,
    last_error: String,
}

impl PollingObserver for RoundPrinter {
    fn event(&mut self, event: Event<'_>) {
        if let (Event::Held { table, .. }, false) = (&event, self.json) {
            let count = self.held.entry((*table).to_owned()).or_default();
            *count += 1;
            if *count > HELD_SHOWN {
                return;
            }
        }
        show(&event, self.json, &mut self.progress, &mut self.log.notes);
    }

    fn round(&mut self, report: Option<&SyncReport>) -> Result<()> {
        self.progress.clear();
        let held = std::mem::take(&mut self.held);
        held.iter().filter_map(|(table, count)| more_held(table, *count)).for_each(note);
        let Some(report) = report else { return Ok(()) };
        self.log.print_round(report)?;
        self.last_error.clear();
        Ok(())
    }

    fn retry(&mut self, error: &Error) {
        let said = error.to_string();
        if said != self.last_error {
            note(format_args!(
                "{}: {error}; trying again every {}",
                self.name,
                units::show_duration(self.every)
            ));
        }
        self.last_error = said;
    }
}

fn show(event: &Event<'_>, json: bool, progress: &mut Progress, notes: &mut Notes) {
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
        Event::Note(text) if !notes.insert(text) => {}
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
