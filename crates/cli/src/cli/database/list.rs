//! `database list`.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_api::client::ListEvidence;
use syncline_base::codes;
use syncline_engine::DatabaseEntry;

use super::arguments::ListArgs;
use crate::cli::admin::no_such;
use crate::cli::comparison::{counted, number};
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print, printable, short, size};
use crate::cli::shell::table::align;

/// For one page. A node that waits for a frozen manager answers well within this time.
const TIMEOUT: Duration = Duration::from_secs(20);
/// A pipe gets all rows, so that `grep` misses none.
const ROWS_AT_A_TERMINAL: usize = 40;

pub(crate) async fn run(arguments: &ListArgs) -> Outcome {
    let client = arguments.node.client_for(arguments.name.as_deref(), TIMEOUT)?;
    let name = client.endpoint().database.as_deref();
    let prefix = name.or(arguments.prefix.as_deref()).unwrap_or_default();
    let (list, evidence) = client.list_with_evidence(prefix, arguments.dropped).await?;
    let mut databases = list.databases;
    if let Some(name) = name {
        databases.retain(|entry| entry.name == name);
        if databases.is_empty() && !arguments.dropped {
            ensure_not_doubted(&evidence, Exit::No)?;
            return Err(no_such(name, &[]));
        }
    }
    // The sort is stable, so names stay in order within each rank.
    match &arguments.sort {
        Some(figure) => databases.sort_by_key(|entry| entry.rank_by(figure)),
        None => databases.sort_by_key(rank),
    }

    if arguments.json {
        let lines: String = databases.iter().map(|it| format!("{}\n", json_line(it))).collect();
        print(&lines)?;
    } else {
        let is_cut = std::io::stdout().is_terminal() && !arguments.all;
        let shown = databases.len().min(if is_cut { ROWS_AT_A_TERMINAL } else { usize::MAX });
        print(&table(&databases[..shown], arguments.dropped))?;
        if shown < databases.len() {
            let hidden = number((databases.len() - shown) as u64);
            note(format_args!("and {hidden} more: --prefix narrows the list, --all shows them"));
        }
        note(summary(&databases));
    }
    if name.is_none() || arguments.dropped {
        ensure_not_doubted(&evidence, Exit::No)?;
    }
    Ok(if databases.iter().any(has_problem) { Exit::No } else { Exit::Yes })
}

pub(crate) fn ensure_not_doubted(evidence: &ListEvidence, exit: Exit) -> Result<(), Failure> {
    let ListEvidence::Doubted(why) = evidence else { return Ok(()) };
    let message = format!("the list of databases may be incomplete: {why}");
    let hint = "use another node; `syncline cluster status` says what this one waits for";
    Err(Failure::new(exit, codes::LIST_UNCONFIRMED, &message, hint))
}

fn has_problem(entry: &DatabaseEntry) -> bool {
    entry.problem.is_some() || entry.state == "unavailable"
}

/// The most urgent come first.
fn rank(entry: &DatabaseEntry) -> u8 {
    match entry.state.as_str() {
        "unavailable" => 0,
        _ if has_problem(entry) => 1,
        "creating" | "restoring" | "moving" => 2,
        _ => 3,
    }
}

pub(crate) fn json_line(entry: &DatabaseEntry) -> Json {
    let mut line = json!(entry);
    line["type"] = "database".into();
    line
}

/// A time in RFC 3339, in whole seconds.
pub(crate) fn moment(text: &str) -> String {
    text.parse().map_or_else(|_| text.to_owned(), short)
}

fn table(databases: &[DatabaseEntry], are_dropped: bool) -> String {
    if databases.is_empty() {
        return String::new();
    }
    if are_dropped {
        let rows: Vec<_> = databases.iter().map(dropped_row).collect();
        return align(&["DATABASE", "ID", "DROPPED", "KEPT UNTIL"], &rows);
    }
    let mut head = vec!["DATABASE", "STATE", "LEADER", "NODES"];
    let has_figures = databases.iter().any(|entry| entry.size.is_some());
    if has_figures {
        head.extend(["SIZE", "WRITES/MIN", "BACKUP AGE"]);
    }
    if databases.iter().any(has_problem) {
        head.push("PROBLEM");
    }
    let rows: Vec<_> = databases.iter().map(|entry| row(entry, has_figures)).collect();
    align(&head, &rows)
}

fn row(entry: &DatabaseEntry, has_figures: bool) -> Vec<String> {
    let mut nodes = entry.nodes.join(",");
    if entry.state == "moving" {
        nodes = format!("{} -> {nodes}", entry.members.join(","));
    }
    if entry.pinned {
        nodes += " (pinned)";
    }
    let leader = entry.leader.as_deref().unwrap_or("-");
    let problem = entry.problem.as_deref().unwrap_or_default();
    let mut row: Vec<String> = [&entry.name, &entry.state, leader, &nodes].map(printable).into();
    if has_figures {
        let backup_age =
            entry.backup_age_ms.map(age).or(entry.backup.as_ref().map(|_| "unknown".into()));
        // Scripts split the columns at spaces.
        let bytes = entry.size.map(|bytes| size(bytes).replace(' ', ""));
        let figures = [bytes, entry.writes_per_minute.map(number), backup_age];
        row.extend(figures.map(|figure| figure.unwrap_or_else(|| "-".into())));
    }
    row.push(printable(problem));
    row
}

fn age(millis: u64) -> String {
    match millis.div_ceil(1000) {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ 120..7200 => format!("{}m", seconds / 60),
        seconds => format!("{}h", seconds / 3600),
    }
}

fn dropped_row(entry: &DatabaseEntry) -> Vec<String> {
    let id = entry.id.as_deref().unwrap_or_default();
    let dropped = moment(entry.dropped_at.as_deref().unwrap_or_default());
    let kept = moment(entry.kept_until.as_deref().unwrap_or_default());
    [&entry.name, id, &dropped, &kept].map(printable).into()
}

/// Such as `5,000 databases: 4,988 closed, 12 open; 3 with a problem`.
fn summary(databases: &[DatabaseEntry]) -> String {
    let mut by_state = BTreeMap::<&str, u64>::new();
    for entry in databases {
        *by_state.entry(&entry.state).or_default() += 1;
    }
    let states: Vec<_> =
        by_state.iter().map(|(state, count)| format!("{} {state}", number(*count))).collect();
    let mut out = counted(databases.len(), "database");
    if !states.is_empty() {
        out += &format!(": {}", states.join(", "));
    }
    let problems = databases.iter().filter(|entry| has_problem(entry)).count();
    if problems > 0 {
        out += &format!("; {} with a problem", number(problems as u64));
    }
    out
}
