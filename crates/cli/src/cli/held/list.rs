//! `held list`: the entries, each under the one that caused it to be held.

use std::collections::HashMap;

use syncline_api::client::HeldItem;
use syncline_api::client::held::HeldEntry;

use super::arguments::HeldListArgs;
use super::json::json_line;
use crate::cli::admin::connect;
use crate::cli::comparison::{counted, number};
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{print, printable};
use crate::cli::shell::table;

/// A list of up to this many transactions is never shortened.
const SHORT_LIST: usize = 40;
/// What a shortened list shows.
const GROUPS_SHOWN: usize = 20;
const SHOWN_PER_GROUP: usize = 4;

/// The cause of a conflict, and then the transactions that build on the cause.
type ConflictGroup<'a> = Vec<&'a HeldItem>;

pub(crate) async fn run(arguments: &HeldListArgs) -> Outcome {
    let (client, database, _) = connect(&arguments.target).await?;
    let entries = client.held_entries(&database).await?;
    let output = if arguments.json {
        entries.iter().map(|entry| json_line("held", &database, entry)).collect()
    } else {
        text(&entries, arguments.all)
    };
    print(&output)?;
    Ok(Exit::Yes)
}

fn text(entries: &[HeldEntry], all: bool) -> String {
    if entries.is_empty() {
        return "nothing is held\n".into();
    }
    // Only a transaction that lost a merge names its writer. The other entries are undone commits.
    let (transactions, commits): (Vec<_>, Vec<_>) =
        entries.iter().partition(|entry| entry.writer.is_some());
    let conflicts = group(&transactions);
    let is_complete = all || entries.len() <= SHORT_LIST;
    let mut parts = Vec::new();
    if !commits.is_empty() {
        parts.push(group_table(&group(&commits), true, is_complete));
    }
    if !conflicts.is_empty() {
        parts.push(group_table(&conflicts, false, is_complete));
    }
    if entries.len() > 1 {
        let mut summary = format!("{} are held", counted(entries.len(), "transaction"));
        if commits.is_empty() {
            summary += &format!(", from {}", counted(conflicts.len(), "conflict"));
        }
        // `--all` leaves out the writes that need no decision.
        let hint = if entries.iter().all(|entry| entry.item.reason.contains("; never acknowledged"))
        {
            "none was acknowledged, so they need no decision, and expire"
        } else {
            "`syncline held replay URL --all --dry-run` shows which of them can be replayed"
        };
        parts.push(format!("{summary}\n  hint: {hint}\n"));
    }
    parts.join("\n")
}

/// Keeps the node's order, in which a cause precedes its dependents.
fn group<'a>(transactions: &[&'a HeldEntry]) -> Vec<ConflictGroup<'a>> {
    let mut groups: Vec<ConflictGroup<'a>> = Vec::new();
    let mut index_of = HashMap::new();
    for entry in transactions {
        let index = *index_of.entry(entry.group).or_insert(groups.len());
        if index == groups.len() {
            groups.push(Vec::new());
        }
        groups[index].push(&entry.item);
    }
    groups
}

fn group_table(groups: &[ConflictGroup<'_>], has_positions: bool, is_complete: bool) -> String {
    let max_groups = if is_complete { usize::MAX } else { GROUPS_SHOWN };
    let max_per_group = if is_complete { usize::MAX } else { SHOWN_PER_GROUP };
    let mut rows = Vec::new();
    let omitted = |text: String| vec![String::new(), String::new(), text + " (--all lists them)"];
    for group in groups.iter().take(max_groups) {
        for (index, item) in group.iter().take(max_per_group).enumerate() {
            let branch = if index == 0 { "" } else { "└ " };
            let reason = format!("{branch}{}", printable(&item.reason));
            let mut row = vec![item.id.to_string(), time(item), reason];
            row.extend(has_positions.then(|| item.position.clone()));
            row.push(item.changes.to_string());
            rows.push(row);
        }
        if group.len() > max_per_group {
            let more = number((group.len() - max_per_group) as u64);
            rows.push(omitted(format!("└ and {more} more")));
        }
    }
    if groups.len() > max_groups {
        let more = if has_positions { "more group" } else { "more conflict" };
        rows.push(omitted(format!("and {}", counted(groups.len() - max_groups, more))));
    }
    let mut headings = vec!["ID", "AT", "REASON"];
    headings.extend(has_positions.then_some("POSITION"));
    headings.push("CHANGES");
    table::align(&headings, &rows)
}

fn time(item: &HeldItem) -> String {
    item.at.as_str().map_or_else(|| item.at.to_string(), String::from)
}
