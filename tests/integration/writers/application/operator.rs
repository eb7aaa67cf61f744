//! Runs the `held` commands, and reads from their output what the operator was told.

use std::fs;

use serde_json::Value as Json;

use crate::support::hosted::Hosted;
use crate::support::program::exit_and_text;

/// The errors that a decision may end with. Each one promises that nothing has changed.
const REFUSALS: [&str; 3] = ["REPLAY_CONFLICT", "HELD_UNKNOWN", "WRITE_HELD"];

#[derive(Debug)]
pub enum Command {
    Replay(i64),
    ReplayAll,
    DryRun,
    Resolve(i64, String),
    Discard(i64),
    DiscardWithDependents(i64),
}

/// The entries that a command claims to have decided.
#[derive(Debug, Default)]
pub struct Report {
    pub replayed: Vec<i64>,
    pub resolved: Vec<i64>,
    pub discarded: Vec<i64>,
    pub has_warning: bool,
}

impl Report {
    pub fn decided(&self) -> Vec<i64> {
        [&self.replayed[..], &self.resolved, &self.discarded].concat()
    }
}

pub struct Operator {
    url: String,
}

impl Operator {
    pub fn at(writer: &Hosted) -> Operator {
        Operator { url: writer.admin_url() }
    }

    pub fn run(&self, command: &Command) -> Report {
        match command {
            Command::Replay(id) => self.held("replay", &[&id.to_string()]),
            Command::ReplayAll => self.held("replay", &["--all"]),
            Command::DryRun => self.held("replay", &["--all", "--dry-run"]),
            Command::Resolve(id, sql) => {
                let file = tempfile::NamedTempFile::new().unwrap();
                fs::write(&file, sql).unwrap();
                self.held("resolve", &[&id.to_string(), "--sql", file.path().to_str().unwrap()])
            }
            Command::Discard(id) => self.held("discard", &[&id.to_string()]),
            Command::DiscardWithDependents(id) => {
                self.held("discard", &[&id.to_string(), "--dependents"])
            }
        }
    }

    fn held(&self, verb: &str, rest: &[&str]) -> Report {
        let arguments = [&["held", verb, &self.url, "--database", "shop", "--json"], rest].concat();
        let (exit, printed) = exit_and_text(&arguments);
        eprintln!("held {verb} {rest:?} exited with {exit}:\n{printed}");
        let mut is_known = exit == 0 || REFUSALS.iter().any(|code| printed.contains(code));
        let mut report = Report::default();
        for line in printed.lines().filter(|line| line.starts_with('{')) {
            let line: Json = serde_json::from_str(line).unwrap();
            let id = || line["id"].as_i64().unwrap();
            match line["type"].as_str() {
                Some("replayed") => report.replayed.push(id()),
                Some("resolved") => report.resolved.push(id()),
                Some("discarded") => report.discarded.push(id()),
                Some("summary") => is_known = true,
                _ => {}
            }
            report.has_warning |= line["warnings"][0].is_string();
        }
        assert!(is_known, "{printed}");
        report
    }
}
