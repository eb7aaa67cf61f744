//! Prints what has changed from one round of `--follow` to the next.

use std::collections::HashSet;

use serde_json::{Value as Json, json};
use syncline_base::error::Result;
use syncline_base::finding::Finding;
use syncline_sync::{SyncReport, TableReport};

use super::report::{sentence, table_line, uncompared_columns};
use crate::cli::comparison::not_compared;
use crate::cli::output::{note, print_line, printable};

/// The notes of this round and the previous one, so that a lasting warning is printed once.
#[derive(Default)]
pub(super) struct Notes {
    previous: HashSet<String>,
    current: HashSet<String>,
}

impl Notes {
    /// Remembers a note, and returns whether it is new.
    pub fn insert(&mut self, note: &str) -> bool {
        self.current.insert(note.to_owned()) && !self.previous.contains(note)
    }
}

#[derive(Default)]
pub(super) struct FollowLog {
    a: String,
    b: String,
    json: bool,
    pub notes: Notes,
    paused: Vec<Finding>,
    /// The tables whose postponed changes were reported during the current pause.
    postponing: HashSet<String>,
}

impl FollowLog {
    /// The addresses must not contain secrets.
    pub fn new(a: String, b: String, json: bool) -> FollowLog {
        FollowLog { a, b, json, ..FollowLog::default() }
    }

    pub fn print_round(&mut self, report: &SyncReport) -> Result<()> {
        let left_out: Vec<_> = report.left_out().cloned().collect();
        for line in not_compared(&left_out, &uncompared_columns(report)).lines() {
            if self.notes.insert(line) {
                note(format_args!("{} → {}: {line}", self.a, self.b));
            }
        }
        self.notes.previous = std::mem::take(&mut self.notes.current);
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
        match self.json {
            true => self.print_json(table_line(table)),
            false => print_line(format_args!("{} → {}: {}", self.a, self.b, sentence(table))),
        }
    }

    fn print_pauses(&self, paused: &[Finding]) -> Result<()> {
        let FollowLog { a, b, .. } = self;
        for new in paused.iter().filter(|new| !self.paused.contains(new)) {
            let Finding { subject: table, code, what: reason, hint, .. } = new;
            let line = printable(&format!("{table} is paused: {reason} ({code})"));
            let hint_lines: Vec<_> = hint.lines().map(printable).collect();
            note(format_args!("{a} → {b}: {line}\n  hint: {}", hint_lines.join("\n    ")));
            self.print_json(
                json!({"type": "paused", "table": table, "code": code, "reason": reason, "hint": hint}),
            )?;
        }
        for Finding { subject: table, .. } in &self.paused {
            if !paused.iter().any(|still| still.subject == *table) {
                note(format_args!("{a} → {b}: {} is no longer paused", printable(table)));
                self.print_json(json!({"type": "resumed", "table": table}))?;
            }
        }
        Ok(())
    }

    /// Adds the addresses, because the syncs of a configuration file share the output.
    fn print_json(&self, mut line: Json) -> Result<()> {
        if self.json {
            line["a"] = json!(self.a);
            line["b"] = json!(self.b);
            print_line(line)?;
        }
        Ok(())
    }
}
