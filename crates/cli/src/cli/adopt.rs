//! `adopt` turns an existing database into a backing database; `release` undoes that.
//!
//! Without `--yes`, both print their plan and exit with code 4.

use serde_json::{Value as Json, json};
use syncline_base::change::{Clock, SystemClock};
use syncline_base::error::Error;
use syncline_base::{codes, quoting};
use syncline_store::adoption::{Adoptable, Adoption, LeftOut, Traces};
use syncline_sync::endpoint::open::drop_slot;

use super::arguments::{AdoptArgs, ReleaseArgs};
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, print, print_line};
use super::shell::table;
use crate::config::server_place;

pub(crate) fn adopt(arguments: &AdoptArgs) -> Outcome {
    let place = server_place(&arguments.url)?;
    let plan = place.survey(&arguments.exclude).map_err(no)?;
    for name in &arguments.exclude {
        if !plan.left_out.iter().any(|left| left.table == *name) {
            let option = quoting::command("--exclude {}", &[name]);
            note(format_args!("warning: {option} has no effect: there is no such table"));
        }
    }
    print(&if arguments.json { adoption_lines(&plan) } else { adoption_text(&plan) })?;
    let unnamed: Vec<&str> = plan.unnamed().map(|left| left.table.as_str()).collect();
    if !unnamed.is_empty() {
        return Err(left_out(&unnamed));
    }
    confirm(arguments.yes, "adopt these tables")?;
    let position = place.adopt(&plan).map_err(no)?;
    match arguments.json {
        true => print_line(json!({"type": "adopted", "position": position.to_string()}))?,
        false => print_line(format_args!("adopted: a writer may start on {place}"))?,
    }
    Ok(Exit::Yes)
}

pub(crate) fn release(arguments: &ReleaseArgs) -> Outcome {
    if let Some(slot) = &arguments.slot {
        return release_slot(arguments, slot);
    }
    let place = server_place(&arguments.url)?;
    let traces = place.traces().map_err(no)?;
    print(&if arguments.json { traces_line(&traces) } else { traces_text(&traces) })?;
    confirm(arguments.yes, "remove this")?;
    place.release(SystemClock.now(), arguments.accept_loss)?;
    match arguments.json {
        true => print_line(json!({"type": "released"}))?,
        false => print_line(format_args!(
            "released: {place} keeps its rows, and Syncline's objects are removed"
        ))?,
    }
    Ok(Exit::Yes)
}

fn release_slot(arguments: &ReleaseArgs, slot: &str) -> Outcome {
    confirm(arguments.yes, &format!("drop the slot {slot}; its sync must then compare all rows"))?;
    if !drop_slot(&arguments.url, slot)? {
        let message = format!("this database has no replication slot {slot}");
        let hint = "`SELECT slot_name, database FROM pg_replication_slots` lists the slots";
        return Err(Failure::new(Exit::No, codes::SLOT_UNKNOWN, &message, hint));
    }
    match arguments.json {
        true => print_line(json!({"type": "released", "slot": slot}))?,
        false => print_line(format_args!("released: the slot {slot} is dropped"))?,
    }
    Ok(Exit::Yes)
}

/// "Already adopted" and "not adopted" exit with code 1 instead of a usage error.
fn no(error: Error) -> Failure {
    let exit =
        matches!(error.code(), codes::ADOPTED_ALREADY | codes::NOT_ADOPTED).then_some(Exit::No);
    let failure = Failure::from(error);
    Failure { exit: exit.unwrap_or(failure.exit), ..failure }
}

fn confirm(yes: bool, what: &str) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    let hint = format!("add --yes to {what}");
    Err(Failure::new(Exit::Decision, codes::NOT_CONFIRMED, "nothing was changed", &hint))
}

fn left_out(names: &[&str]) -> Failure {
    let message = format!("nothing was changed: {} cannot be adopted", names.join(", "));
    let flags: Vec<String> =
        names.iter().map(|name| quoting::command("--exclude {}", &[name])).collect();
    let hint = format!("to leave what cannot be adopted as it is, add {}", flags.join(" "));
    Failure::new(Exit::Decision, codes::TABLES_LEFT_OUT, &message, &hint)
}

fn adoption_text(plan: &Adoption) -> String {
    let row = |table: &Adoptable| {
        let column = |c: &syncline_store::adoption::AdoptedColumn| format!("{} {}", c.name, c.kind);
        let columns: Vec<String> = table.columns.iter().map(column).collect();
        vec![table.object.name.clone(), table.rows.to_string(), columns.join(", ")]
    };
    let mut text = String::new();
    if !plan.tables.is_empty() {
        let rows: Vec<Vec<String>> = plan.tables.iter().map(row).collect();
        text += &table::align(&["ADOPTED", "ROWS", "COLUMNS"], &rows);
    }
    if !plan.left_out.is_empty() {
        let why = |left: &LeftOut| left.reason.clone().unwrap_or_else(|| "it is excluded".into());
        let row = |left: &LeftOut| vec![left.table.clone(), why(left)];
        let rows: Vec<Vec<String>> = plan.left_out.iter().map(row).collect();
        text += &format!("\n{}", table::align(&["LEFT OUT", "WHY"], &rows));
    }
    text + &not_carried_over(plan)
}

/// Lists what stays in effect in PostgreSQL only.
fn not_carried_over(plan: &Adoption) -> String {
    let mut text = String::new();
    for table in plan.tables.iter().filter(|table| !table.not_carried_over.is_empty()) {
        text += &format!("  {}: {}\n", table.object.name, table.not_carried_over.join(", "));
    }
    if text.is_empty() {
        return text;
    }
    format!(
        "\nnot carried over:\n{text}An INSERT must give a value to each column whose default is listed. \
         PostgreSQL still enforces its\nconstraints: a write that it refuses fails with \
         BACKING_DIFFERS. Changes made by a trigger count\nas external writes, which `syncline verify` \
         detects.\n"
    )
}

fn adoption_lines(plan: &Adoption) -> String {
    let adopted = plan.tables.iter().map(|table| {
        let columns = table.columns.iter().map(
            |column| json!({"name": column.name, "type": column.kind, "declared": column.declared}),
        );
        json!({
            "type": "table", "table": table.object.name, "rows": table.rows.to_string(),
            "columns": columns.collect::<Vec<Json>>(), "sql": table.object.sql,
            "not_carried_over": table.not_carried_over,
        })
    });
    let left_out = plan.left_out.iter().map(|left| {
        json!({
            "type": "left_out", "table": left.table, "reason": left.reason,
            "excluded": left.excluded,
        })
    });
    adopted.chain(left_out).map(|line| format!("{line}\n")).collect()
}

fn traces_text(traces: &Traces) -> String {
    let mut text = format!("goes:  the tables {}\n", traces.tables.join(", "));
    for table in &traces.keyless {
        text += &format!("goes:  the column _syncline_rowid of {table}, its primary key\n");
    }
    if !traces.texts.is_empty() {
        let texts = traces.texts.join(", ");
        text += &format!("goes:  {texts}: they exist only in the nodes' copies\n");
    }
    if traces.held > 0 {
        text += &format!(
            "goes:  {} held commits (`syncline held list`), only with --accept-loss\n",
            traces.held
        );
    }
    for (table, key) in &traces.keys {
        text += &format!("stays: the key {key} of {table}, by another name\n");
    }
    for (table, sequence) in &traces.sequences {
        text += &format!("stays: the sequence {sequence}, advanced past the rows of {table}\n");
    }
    text + "stays: every other table, with every row\n"
}

fn traces_line(traces: &Traces) -> String {
    let keys = traces.keys.iter().map(|(table, key)| json!({"table": table, "key": key}));
    let sequences =
        traces.sequences.iter().map(|(table, name)| json!({"table": table, "sequence": name}));
    let line = json!({
        "type": "traces", "tables": traces.tables, "keyless": traces.keyless,
        "renamed_keys": keys.collect::<Vec<Json>>(), "only_in_copies": traces.texts,
        "advanced_sequences": sequences.collect::<Vec<Json>>(),
        "held": traces.held, "holder": traces.holder.as_ref().map(|holder| &holder.node),
    });
    format!("{line}\n")
}
