//! `held replay --all`: its progress, and the report of what remains.

use serde_json::json;
use syncline_api::client::held::{RemainingEntry, ReplayReport};

use super::arguments::HeldReplayArgs;
use super::json::json_line;
use crate::cli::admin::connect;
use crate::cli::comparison::{Progress, counted, number};
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{print, printable};

/// The remaining entries that are listed under each heading, except with `--json`.
const SHOWN_PER_HEADING: usize = 10;

/// The heading for each kind of remaining entry. Dependents come last, because they wait for the others.
const HEADINGS: [(&str, &str); 10] = [
    ("refused", "cannot be applied"),
    ("lacks_value", "without a value for a new column"),
    ("other_row", "may reach another row"),
    ("rewritten", "written for a column or table that was replaced"),
    ("unverified", "too old to identify their rows"),
    ("overwrites", "would overwrite newer values"),
    ("deletes", "would delete changed rows"),
    ("revives", "would revive deleted rows"),
    ("undone", "undone at this node"),
    ("depends", "built on a transaction that was not replayed"),
];

pub(crate) async fn run(arguments: &HeldReplayArgs) -> Outcome {
    assert!(arguments.all, "the arguments require an id or --all");
    let options = arguments.options()?;
    let (client, database, _) = connect(&arguments.target).await?;
    let verb = if arguments.dry_run { "checking" } else { "replaying" };
    let mut progress = Progress::new(arguments.json);
    let mut has_begun = false;
    let show_progress = |done, total| {
        has_begun = true;
        progress.status(&format!("{verb}: {} of {}", number(done), number(total)));
    };
    let result =
        client.held_replay_all(&database, arguments.dry_run, &options, show_progress).await;
    progress.clear();
    let report = result.map_err(|failure| {
        let mut failure = Failure::from(failure);
        if has_begun && !arguments.dry_run {
            failure.text +=
                "\n  note: some entries may have been replayed. You can safely repeat the command";
        }
        failure
    })?;
    print(&if arguments.json { lines(&database, &report) } else { text(&report) })?;
    Ok(if report.remaining.is_empty() { Exit::Yes } else { Exit::Decision })
}

fn lines(database: &str, report: &ReplayReport) -> String {
    let ReplayReport { dry_run, replayed, decided_elsewhere, remaining } = report;
    let mut out = String::new();
    for id in replayed {
        out += &json_line("replayed", database, json!({"id": id, "dry_run": dry_run}));
    }
    for id in decided_elsewhere {
        out += &json_line("decided_elsewhere", database, json!({"id": id}));
    }
    for entry in remaining {
        out += &json_line("remaining", database, entry);
    }
    let summary = json!({
        "dry_run": dry_run, "replayed": replayed.len(),
        "decided_elsewhere": decided_elsewhere.len(), "remaining": remaining.len(),
    });
    out + &json_line("summary", database, summary)
}

fn text(report: &ReplayReport) -> String {
    let mut sections = vec![Vec::new(); HEADINGS.len()];
    for entry in &report.remaining {
        // The first heading also fits a kind that only a newer node knows.
        let index = HEADINGS.iter().position(|(kind, _)| *kind == entry.kind).unwrap_or(0);
        sections[index].push(entry);
    }
    let mut out = String::new();
    for ((_, heading), entries) in HEADINGS.iter().zip(&sections) {
        if !entries.is_empty() {
            out += &section(heading, entries);
        }
    }
    out + &summary(report) + "\n"
}

fn section(heading: &str, entries: &[&RemainingEntry]) -> String {
    let mut out = format!("{heading} ({}):\n", number(entries.len() as u64));
    let (shown, omitted) = entries.split_at(entries.len().min(SHOWN_PER_HEADING));
    for alike in shown.chunk_by(|a, b| a.hint == b.hint) {
        for entry in alike {
            out += &format!("  {}  {}\n", entry.id, printable(&entry.reason));
        }
        if !alike[0].hint.is_empty() {
            out += &format!("    hint: {}\n", printable(&alike[0].hint));
        }
    }
    if !omitted.is_empty() {
        out += &format!("  and {} more (--json lists them)\n", number(omitted.len() as u64));
    }
    out
}

fn summary(report: &ReplayReport) -> String {
    let ReplayReport { dry_run, replayed, decided_elsewhere, remaining } = report;
    let total = replayed.len() + decided_elsewhere.len() + remaining.len();
    if total == 0 {
        return "no held transaction needs a decision".into();
    }
    let verb = if *dry_run { "would replay" } else { "replayed" };
    let total = counted(total, "held transaction");
    let mut out = format!("{verb} {} of {total}", number(replayed.len() as u64));
    if !decided_elsewhere.is_empty() {
        out += &format!("; someone else decided {}", number(decided_elsewhere.len() as u64));
    }
    let remain = match remaining.len() {
        0 => return out,
        _ if *dry_run => "would remain",
        1 => "remains",
        _ => "remain",
    };
    format!("{out}; {} {remain}", number(remaining.len() as u64))
}
