//! `held show`: what an entry wrote, and how the current rows differ from those that its writer saw.

use std::collections::{BTreeMap, HashSet};

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use syncline_api::client::{self, Client, HeldItem, value_from_json};

use super::arguments::{HeldOne, HeldShowArgs};
use super::json::json_line;
use crate::cli::admin::connect;
use crate::cli::comparison::{counted, number};
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{print, print_data, printable, shown};

/// The differences that are listed, except with `--json`.
const DIFFERENCES_SHOWN: usize = 50;

/// Unparsed, because an infinite REAL arrives as `1e999`, which `serde_json::Value` refuses.
type RawJson = Box<RawValue>;

/// Typed values by column.
type NamedRow = BTreeMap<String, RawJson>;

#[derive(Deserialize)]
struct ShownEntry {
    #[serde(flatten)]
    item: HeldItem,
    /// None for an undone commit.
    writer: Option<String>,
    #[serde(default)]
    rows: Vec<ShownChange>,
    #[serde(default)]
    hazards: Vec<HazardReason>,
}

#[derive(Deserialize)]
struct HazardReason {
    reason: String,
}

#[derive(Deserialize)]
struct ShownChange {
    table: String,
    key: Vec<String>,
    old: Option<NamedRow>,
    new: Option<NamedRow>,
    current: Option<NamedRow>,
    clashes: Vec<ShownClash>,
}

/// Another row that has the same values in these UNIQUE columns.
#[derive(Deserialize)]
struct ShownClash {
    columns: Vec<String>,
    row: NamedRow,
}

pub(crate) async fn run(arguments: &HeldShowArgs) -> Outcome {
    let HeldOne { target, id, json } = &arguments.entry;
    let (client, database, _) = connect(target).await?;
    match (arguments.sql, json) {
        (true, false) => print_data(&client.held_sql(&database, *id).await?)?,
        (true, true) => {
            let sql = client.held_sql(&database, *id).await?;
            print(&json_line("sql", &database, json!({"id": id, "sql": sql})))?;
        }
        (false, false) => print(&text(&client.held_show_json(&database, *id).await?))?,
        (false, true) => {
            let entry: BTreeMap<String, RawJson> = client.held_show_json(&database, *id).await?;
            print(&json_line("held", &database, entry))?;
        }
    }
    Ok(Exit::Yes)
}

fn text(entry: &ShownEntry) -> String {
    let HeldItem { id, reason, position, changes, detail, .. } = &entry.item;
    // A transaction that lost in a merge has no position in the history of this copy.
    let at = if entry.writer.is_some() { String::new() } else { format!(" at {position}") };
    let changes = counted(*changes as usize, "change");
    let mut out = format!("{id} {}{at} ({changes})\n{}", printable(reason), indented(detail));
    out += &current_rows(entry);
    let hazards: Vec<_> = entry.hazards.iter().map(|it| it.reason.clone()).collect();
    if !hazards.is_empty() {
        out += &format!("in a replay:\n{}", indented(&hazards));
    }
    out
}

/// The values that a forced replay of the entry may overwrite. Empty if there are none.
pub(crate) async fn newer_values(
    client: &Client,
    database: &str,
    id: i64,
) -> client::Result<String> {
    Ok(current_rows(&client.held_show_json(database, id).await?))
}

fn current_rows(entry: &ShownEntry) -> String {
    let mut differences = differences(&entry.rows);
    if differences.len() > DIFFERENCES_SHOWN {
        let omitted = differences.split_off(DIFFERENCES_SHOWN).len();
        differences.push(format!("and {} more (--json lists them)", number(omitted as u64)));
    }
    if differences.is_empty() {
        return String::new();
    }
    format!("current rows:\n{}", indented(&differences))
}

fn indented(lines: &[String]) -> String {
    lines.iter().map(|line| format!("  {}\n", printable(line))).collect()
}

fn differences(changes: &[ShownChange]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut written = HashSet::new();
    for change in changes {
        let Some(row) = change.old.as_ref().or(change.new.as_ref()) else { continue };
        // A later change of a row starts from the transaction's own values, which were never current.
        if written.insert(change.identity(row))
            && let Some(difference) = change.difference()
        {
            lines.push(format!("{} {difference}", change.name(row)));
        }
        written.extend(change.new.as_ref().map(|new| change.identity(new)));
        for ShownClash { columns, row } in &change.clashes {
            let columns = columns.join(", ");
            lines.push(format!("{} has the same {columns}: {}", change.name(row), cells(row)));
        }
    }
    lines
}

impl ShownChange {
    fn identity(&self, row: &NamedRow) -> (&str, Vec<Option<String>>) {
        (
            &self.table,
            self.key.iter().map(|column| row.get(column).map(ToString::to_string)).collect(),
        )
    }

    /// Such as `orders (id = 7)`.
    fn name(&self, row: &NamedRow) -> String {
        let key = self.key.iter().filter_map(|column| row.get_key_value(column));
        format!("{} ({})", self.table, cells(key))
    }

    /// How the row with this key differs from what the writer saw.
    fn difference(&self) -> Option<String> {
        match (&self.old, &self.current) {
            (None, None) => None,
            (None, Some(current)) => Some(format!("already exists: {}", cells(current))),
            (Some(_), None) => Some("does not exist".into()),
            (Some(old), Some(current)) => {
                let changed = cells(current.iter().filter(|(column, now)| {
                    old.get(*column).is_some_and(|seen| seen.get() != now.get())
                }));
                (!changed.is_empty()).then(|| format!("now has {changed}"))
            }
        }
    }
}

fn cells<'a>(row: impl IntoIterator<Item = (&'a String, &'a RawJson)>) -> String {
    let cell = |(column, value): (_, &RawJson)| format!("{column} = {}", literal(value.get()));
    row.into_iter().map(cell).collect::<Vec<_>>().join(", ")
}

fn literal(typed_value: &str) -> String {
    match serde_json::from_str(typed_value) {
        Ok(json) => shown(&value_from_json(&json)),
        // The text is valid JSON, so only an infinite number fails.
        Err(_) if typed_value.contains('-') => "-inf".into(),
        Err(_) => "inf".into(),
    }
}
