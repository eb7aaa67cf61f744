//! The progress and the result of a run.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;
use syncline_base::codes;

use super::attempt::{RunError, State};
use super::runner::RunResult;
use super::script::Script;
use crate::cli::comparison::{Progress, counted, number};
use crate::cli::database::arguments::RunArgs;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print, print_line, printable};

const MOST_GROUPS: usize = 10;
const MOST_NAMES: usize = 5;

pub(crate) struct Report<'a> {
    script: &'a Script,
    arguments: &'a RunArgs,
    total: usize,
    counts: Counts,
    /// The dropped databases that match.
    dropped: Vec<String>,
    /// Some database has run another text under this name.
    has_other_text: bool,
    /// The names of the databases that have each error.
    groups: BTreeMap<Group, Vec<String>>,
    progress: Progress,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    is_unknown: bool,
    error: RunError,
}

#[derive(Default, Serialize)]
struct Counts {
    applied: usize,
    skipped: usize,
    amended: usize,
    pending: usize,
    failed: usize,
    unknown: usize,
    not_tried: usize,
}

impl Counts {
    fn labelled(&self) -> [(usize, &'static str); 7] {
        [
            (self.applied, "applied"),
            (self.pending, "would run it"),
            (self.skipped, "had it already"),
            (self.amended, "had an earlier text"),
            (self.failed, "failed"),
            (self.unknown, "unknown"),
            (self.not_tried, "not tried"),
        ]
    }

    fn in_words(&self) -> String {
        let present = self.labelled().into_iter().filter(|(count, _)| *count > 0);
        let parts: Vec<_> =
            present.map(|(count, label)| format!("{} {label}", number(count as u64))).collect();
        parts.join(", ")
    }
}

impl<'a> Report<'a> {
    pub fn new(
        script: &'a Script,
        total: usize,
        dropped: Vec<String>,
        arguments: &'a RunArgs,
    ) -> Report<'a> {
        let progress = Progress::new(arguments.json);
        Report {
            script,
            arguments,
            total,
            dropped,
            has_other_text: false,
            counts: Counts::default(),
            groups: BTreeMap::new(),
            progress,
        }
    }

    pub fn add(&mut self, database: &str, result: RunResult) -> Result<(), Failure> {
        let counts = &mut self.counts;
        let (count, outcome, error) = match &result {
            RunResult::Known(State::Applied) => (&mut counts.applied, "applied", None),
            RunResult::Known(State::AppliedBefore) => (&mut counts.skipped, "skipped", None),
            RunResult::Known(State::Amended) => (&mut counts.amended, "amended", None),
            RunResult::Known(State::Pending) => (&mut counts.pending, "pending", None),
            RunResult::Failed(error) => (&mut counts.failed, "failed", Some(error)),
            RunResult::Unknown(error) => (&mut counts.unknown, "unknown", Some(error)),
            RunResult::NotTried => (&mut counts.not_tried, "not_tried", None),
        };
        *count += 1;
        self.has_other_text |= error.is_some_and(|error| error.code == codes::SCRIPT_CHANGED);

        if self.arguments.json {
            let mut object = json!({"type": "result", "database": database, "outcome": outcome});
            if let Some(RunError { code, message, hint, line }) = error {
                object["error"] =
                    json!({"code": code, "message": message, "hint": hint, "line": line});
            }
            return Ok(print_line(object)?);
        }
        if let Some(error) = error {
            let is_unknown = matches!(result, RunResult::Unknown(_));
            let group = Group { is_unknown, error: without_name(error, database) };
            self.groups.entry(group).or_default().push(database.to_owned());
        }
        if matches!(result, RunResult::Known(State::Pending)) {
            self.progress.clear();
            print_line(printable(database))?;
        }
        let line = self.progress_line();
        self.progress.status(&line);
        Ok(())
    }

    pub fn has_other_text(&self) -> bool {
        self.has_other_text
    }

    /// Shows the progress of the first pass.
    pub fn found_pending(&mut self, pending: usize) {
        let total = counted(self.total, "database");
        self.progress
            .status(&format!("checking {total}: {} need the script", number(pending as u64)));
    }

    pub fn clear_progress(&mut self) {
        self.progress.clear();
    }

    fn progress_line(&self) -> String {
        let done: usize = self.counts.labelled().iter().map(|(count, _)| count).sum();
        let each = self.progress.began().elapsed().as_secs_f64() / done as f64;
        let left = each * (self.total - done) as f64;
        let total = counted(self.total, "database");
        format!("{} of {total}: {}; {left:.0} s left", number(done as u64), self.counts.in_words())
    }

    pub fn finish(mut self) -> Outcome {
        self.progress.clear();
        let seconds = self.progress.began().elapsed().as_secs_f64();
        let exit = match self.counts {
            Counts { unknown: 1.., .. } => Exit::Unknown,
            Counts { failed: 0, not_tried: 0, .. } => Exit::Yes,
            _ => Exit::No,
        };
        if self.arguments.json {
            let mut summary = json!(self.counts);
            summary["type"] = "summary".into();
            summary["name"] = json!(self.script.name);
            summary["hash"] = json!(self.script.hash);
            summary["databases"] = self.total.into();
            summary["dropped"] = json!(self.dropped);
            summary["seconds"] = seconds.into();
            print_line(summary)?;
            return Ok(exit);
        }
        print(&describe_groups(&self.groups))?;
        print_line(format_args!(
            "script {} on {}: {}; {seconds:.1} s",
            printable(&self.script.name),
            counted(self.total, "database"),
            self.counts.in_words()
        ))?;
        if !self.dropped.is_empty() {
            note(format_args!(
                "  note: this leaves out {}, so repeat it if you undrop one: {}",
                counted(self.dropped.len(), "dropped database"),
                some_names(&self.dropped)
            ));
        }
        if let Some(hint) = self.hint(exit) {
            note(format_args!("  hint: {hint}"));
        }
        Ok(exit)
    }

    fn hint(&self, exit: Exit) -> Option<&'static str> {
        match exit {
            _ if self.arguments.dry_run || self.has_other_text => None,
            Exit::Yes if self.counts.skipped == self.total && !self.script.is_named() => {
                Some("to run the same text once more, give it a new --name")
            }
            Exit::Yes => None,
            _ => Some(
                "the same command tries the rest again, and skips the databases that have the script",
            ),
        }
    }
}

/// Replaces the database's name where an error quotes it or has it in a URL, so that equal errors form one group.
fn without_name(error: &RunError, database: &str) -> RunError {
    let replace = |text: &str| {
        let text = text.replace(&format!("/{database}/"), "/DATABASE/");
        text.replace(&format!("\"{database}\""), "DATABASE")
    };
    RunError { message: replace(&error.message), hint: replace(&error.hint), ..error.clone() }
}

/// Unknown outcomes first, then the largest groups.
fn describe_groups(groups: &BTreeMap<Group, Vec<String>>) -> String {
    let mut groups: Vec<_> = groups.iter().collect();
    groups.sort_by_key(|(group, names)| Reverse((group.is_unknown, names.len())));
    let (shown, hidden) = groups.split_at(groups.len().min(MOST_GROUPS));
    let mut out: String = shown.iter().map(|(group, names)| describe(group, names)).collect();
    if !hidden.is_empty() {
        let databases = counted(hidden.iter().map(|(_, names)| names.len()).sum(), "database");
        out += &format!("and {databases} with other errors: --json lists all\n\n");
    }
    out
}

fn describe(Group { is_unknown, error }: &Group, names: &[String]) -> String {
    let verdict = if *is_unknown { "outcome unknown" } else { "failed" };
    let databases = counted(names.len(), "database");
    let line = error.line.map(|line| format!(", at line {line}")).unwrap_or_default();
    let message = printable(&error.message);
    let mut out = format!("{verdict} on {databases}{line}: {message} ({})\n", error.code);
    out += &format!("  {}", some_names(names));
    if !error.hint.is_empty() {
        out += &format!("\n  hint: {}", printable(&error.hint));
    }
    out + "\n\n"
}

fn some_names(names: &[String]) -> String {
    let mut names = names.to_vec();
    names.sort();
    let shown = names.len().min(MOST_NAMES);
    let mut text = names[..shown].join(", ");
    if names.len() > shown {
        text += &format!(" and {} more; --json lists all", number((names.len() - shown) as u64));
    }
    printable(&text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_of_failures_fit_on_a_screen() {
        let mut groups = BTreeMap::<Group, Vec<String>>::new();
        for n in 0..5000 {
            let name = format!("t{n:04}");
            let message = match n {
                0..30 => format!("row {n} is wrong"),
                _ => format!("http://a/{name}/v2 has no \"{name}\""),
            };
            let error = RunError { code: "X".into(), message, hint: String::new(), line: Some(2) };
            let group = Group { is_unknown: false, error: without_name(&error, &name) };
            groups.entry(group).or_default().push(name);
        }
        let text = describe_groups(&groups);
        assert!(text.starts_with("failed on 4,970 databases, at line 2: "), "{text}");
        assert!(text.contains("t0034 and 4,965 more"), "{text}");
        assert!(text.contains("and 21 databases with other errors"), "{text}");
        assert!(text.lines().count() < 40, "{text}");
    }
}
