//! Prints what has changed from one round of a continuous sync to the next.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Display;

use serde_json::{Value as Json, json};
use syncline_base::error::{Error, Result};
use syncline_base::finding::Finding;
use syncline_base::net::Address;
use syncline_sync::repeat::task::SyncTask;
use syncline_sync::{Event, SyncReport, TableReport};

use super::report::{HELD_SHOWN, more_held, sentence, table_line, uncompared_columns};
use crate::cli::comparison::{Progress, not_compared};
use crate::cli::output::{note, print_line, printable};

/// The limit on remembered notes. Beyond it, a lasting warning is printed again.
const MAX_NOTES: usize = 10_000;

/// The notes that were printed, so that a lasting warning is printed once.
#[derive(Default)]
pub(super) struct Notes {
    previous: HashSet<String>,
    current: HashSet<String>,
}

impl Notes {
    /// Remembers a note, and returns whether it is new.
    pub fn insert(&mut self, note: &str) -> bool {
        if self.current.len() == MAX_NOTES {
            self.forget_past();
        }
        self.current.insert(note.to_owned()) && !self.previous.contains(note)
    }

    /// Forgets the notes that have not come again since the previous call.
    pub fn forget_past(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }
}

/// Names the sync on each line, because the syncs of a configuration file share the output.
#[derive(Clone)]
pub(super) struct Lines {
    a: String,
    b: String,
    pub json: bool,
}

impl Lines {
    pub fn note(&self, text: impl Display) {
        note(format_args!("{} → {}: {text}", self.a, self.b));
    }

    pub fn print_json(&self, kind: &str, mut line: Json) -> Result<()> {
        if !self.json {
            return Ok(());
        }
        line["type"] = json!(kind);
        line["a"] = json!(self.a);
        line["b"] = json!(self.b);
        print_line(line)
    }
}

/// The output that `--follow` and `--log` share.
pub(super) struct RoundPrinter {
    pub lines: Lines,
    pub progress: Progress,
    pub notes: Notes,
    /// The rows that were newly held since the last summary, by table. No report will list them.
    held: BTreeMap<String, usize>,
    paused: Vec<Finding>,
    /// The tables whose postponed changes were reported during the current pause.
    postponing: HashSet<String>,
    /// The error that was printed last, until a round succeeds.
    pub last_error: String,
}

impl RoundPrinter {
    pub fn new(task: &SyncTask, json: bool, progress: Progress) -> RoundPrinter {
        let [a, b] = [&task.a, &task.b].map(|it| Address::new(&it.get()).without_login());
        RoundPrinter {
            lines: Lines { a, b, json },
            progress,
            notes: Notes::default(),
            held: BTreeMap::new(),
            paused: Vec::new(),
            postponing: HashSet::new(),
            last_error: String::new(),
        }
    }

    pub fn note(&mut self, text: impl Display) {
        self.progress.clear();
        self.lines.note(text);
    }

    /// Whether an event is to be shown: it is no repeated note, and not one of too many held rows.
    pub fn is_news(&mut self, event: &Event<'_>) -> bool {
        match event {
            Event::Note(text) => self.notes.insert(text),
            Event::Held { table, .. } if !self.lines.json => {
                let count = self.held.entry((*table).to_owned()).or_default();
                *count += 1;
                *count <= HELD_SHOWN
            }
            _ => true,
        }
    }

    /// Counts the held rows that were not shown.
    pub fn print_more_held(&mut self) {
        self.progress.clear();
        let held = std::mem::take(&mut self.held);
        held.iter().filter_map(|(table, count)| more_held(table, *count)).for_each(note);
    }

    /// Prints an error after which the sync tries again `when`. Returns false if the error repeats the previous one.
    pub fn print_retry(&mut self, error: &Error, when: &str) -> bool {
        let text = error.duplicate().hint(without_rerun(error.hint_text())).to_string();
        let is_new = text != self.last_error;
        if is_new {
            self.note(format_args!("{text}; trying again{when}"));
            self.last_error = text;
        }
        is_new
    }

    pub fn print_round(&mut self, report: &SyncReport) -> Result<()> {
        let left_out: Vec<_> = report.left_out().cloned().collect();
        for line in not_compared(&left_out, &uncompared_columns(report)).lines() {
            if self.notes.insert(line) {
                self.lines.note(line);
            }
        }
        self.print_pauses(&report.paused)?;
        self.paused.clone_from(&report.paused);
        if self.paused.is_empty() {
            self.postponing.clear();
        }
        report.tables.iter().try_for_each(|table| self.print_table(table))
    }

    /// Prints nothing if the table has not changed.
    pub fn print_table(&mut self, table: &TableReport) -> Result<()> {
        let began_postponing = table.postponed_deletes + table.postponed_updates > 0
            && self.postponing.insert(table.table.clone());
        if table.applied.written() == 0 && !began_postponing {
            return Ok(());
        }
        match &self.lines {
            Lines { json: true, .. } => self.lines.print_json("table", table_line(table)),
            Lines { a, b, .. } => print_line(format_args!("{a} → {b}: {}", sentence(table))),
        }
    }

    fn print_pauses(&self, paused: &[Finding]) -> Result<()> {
        for new in paused.iter().filter(|new| !self.paused.contains(new)) {
            let Finding { subject: table, code, what: reason, hint, .. } = new;
            let line = printable(&format!("{table} is paused: {reason} ({code})"));
            let hint_lines: Vec<_> = hint.lines().map(printable).collect();
            self.lines.note(format_args!("{line}\n  hint: {}", hint_lines.join("\n    ")));
            let line = json!({"table": table, "code": code, "reason": reason, "hint": hint});
            self.lines.print_json("paused", line)?;
        }
        for Finding { subject: table, .. } in &self.paused {
            if !paused.iter().any(|still| still.subject == *table) {
                self.lines.note(format_args!("{} is no longer paused", printable(table)));
                self.lines.print_json("resumed", json!({"table": table}))?;
            }
        }
        Ok(())
    }
}

/// Removes the advice to repeat the command, since the sync retries by itself.
fn without_rerun(hint: &str) -> String {
    let hint = hint.replace(", and run the same command again", "");
    Vec::from_iter(hint.split("; ").filter(|part| !part.contains("run the same command again")))
        .join("; ")
}
