//! Formats the result of a sync as text or as JSON lines.

use std::time::Instant;

use serde_json::{Value as Json, json};
use syncline_sync::endpoint::Traffic;
use syncline_sync::{DRY_RUN_ROWS, SyncOptions, SyncReport, TableReport};

use crate::cli::comparison::{counted, not_compared, number, truncated_times};
use crate::cli::diff::not_compared_line;
use crate::cli::output::printable;
use crate::cli::shell::table;

/// Held rows that are listed per table, except with `--json`.
pub(super) const HELD_SHOWN: usize = 20;

pub(super) fn sentence(table: &TableReport) -> String {
    let applied = table.applied;
    let parts = [
        (applied.inserted, "inserted"),
        (applied.updated, "updated"),
        (applied.deleted, "deleted"),
    ];
    let mut parts: Vec<String> = parts
        .iter()
        .filter(|(n, _)| *n > 0)
        .map(|(n, what)| format!("{} {what}", number(*n)))
        .collect();
    if !table.held.is_empty() {
        parts.push(format!("{} held", table.held.len()));
    }
    if table.postponed_deletes > 0 {
        parts.push(format!("{} postponed", counted(table.postponed_deletes as usize, "delete")));
    }
    if table.postponed_updates > 0 {
        parts.push(format!("{} postponed", counted(table.postponed_updates as usize, "update")));
    }
    if table.put_aside > 0 {
        parts.push(format!("{} refused", number(table.put_aside)));
    }
    format!(
        "{}: {}",
        table.table,
        if parts.is_empty() { "nothing to do".into() } else { parts.join(", ") }
    )
}

pub(super) fn table_line(table: &TableReport) -> Json {
    let mut line = json!({
        "type": "table", "table": table.table,
        "only_in_a": table.found.only_in_a, "only_in_b": table.found.only_in_b, "changed": table.found.changed,
        "inserted": table.applied.inserted, "updated": table.applied.updated, "deleted": table.applied.deleted,
        "held": table.held.len(), "equal": table.totals.map(|totals| totals.equal()),
        "refused_together": table.put_aside, "postponed_deletes": table.postponed_deletes,
        "postponed_updates": table.postponed_updates,
        "columns_only_in_b": table.columns_only_b,
        "columns_not_compared": ([&table.columns_computed[..], &table.columns_central].concat()),
    });
    if let (Some(totals), Some(line)) = (table.totals, line.as_object_mut()) {
        line.insert("rows_a".into(), json!(totals.rows[0]));
        line.insert("rows_b".into(), json!(totals.rows[1]));
        line.insert("digest_a".into(), json!(totals.digests[0].to_string()));
        line.insert("digest_b".into(), json!(totals.digests[1].to_string()));
    }
    line
}

pub(super) fn lines(
    report: &SyncReport,
    options: &SyncOptions,
    began: Instant,
    traffic: Traffic,
) -> String {
    let mut lines: Vec<Json> = Vec::new();
    for table in &report.tables {
        lines.push(table_line(table));
        lines.extend(table.held.iter().map(|held| {
            json!({"type": "held", "table": held.table, "key": held.shown, "code": held.code, "reason": held.reason})
        }));
    }
    lines.extend(report.not_synced.iter().map(not_compared_line));
    let not_compared: Vec<&String> = report.not_synced.iter().map(|s| &s.name).collect();
    let sum = |of: fn(&TableReport) -> u64| report.tables.iter().map(of).sum::<u64>();
    lines.push(json!({
        "type": "summary", "done": report.done(), "dry_run": options.dry_run,
        "equal": report.equal(), "truncated_times": report.truncated_times,
        "tables_only_in_b": report.only_b, "not_compared": not_compared,
        "inserted": sum(|t| t.applied.inserted), "updated": sum(|t| t.applied.updated),
        "deleted": sum(|t| t.applied.deleted), "held": sum(|t| t.held.len() as u64),
        "rounds": report.rounds, "seconds": began.elapsed().as_secs_f64(),
        "bytes": traffic.bytes, "round_trips": traffic.round_trips,
    }));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

pub(super) fn text(report: &SyncReport, options: &SyncOptions) -> String {
    let row = |table: &TableReport| {
        let proof = match table.totals {
            Some(totals) if totals.equal() => "equal",
            Some(_) => "differs",
            None => "in part",
        };
        let (found, applied) = (table.found, table.applied);
        let counts = match options.dry_run {
            true => [found.only_in_a, found.changed, found.only_in_b],
            false => [applied.inserted, applied.updated, applied.deleted],
        };
        let counts = [counts.map(number).to_vec(), vec![table.held.len().to_string()]].concat();
        [vec![table.table.clone()], counts, vec![proof.into()]].concat()
    };
    let rows: Vec<Vec<String>> = report.tables.iter().map(row).collect();
    let headings = match options.dry_run {
        true => ["TABLE", "TO INSERT", "TO UPDATE", "TO DELETE", "HELD", "COMPARED"],
        false => ["TABLE", "INSERTED", "UPDATED", "DELETED", "HELD", "COMPARED"],
    };
    let mut out = if rows.is_empty() { String::new() } else { table::align(&headings, &rows) };
    if options.dry_run {
        out.extend(report.tables.iter().filter_map(not_shown));
    }
    for held in report.tables.iter().flat_map(|table| table.held.iter().take(HELD_SHOWN)) {
        let (key, reason) = (printable(&held.shown), printable(&held.reason));
        out += &format!("held: {} {key}: {reason} ({})\n", held.table, held.code);
    }
    let more = report.tables.iter().filter_map(|table| more_held(&table.table, table.held.len()));
    out.extend(more.map(|line| line + "\n"));
    for table in report.tables.iter().filter(|table| table.put_aside > 0) {
        let (rows, why) =
            (counted(table.put_aside as usize, "more row"), printable(&table.why_put_aside));
        out += &format!("{}: {rows} refused together: {why}\n", table.table);
    }
    out + &leftovers(report)
        + verdict(report, options).trim_end()
        + &truncated_times(&report.truncated_times)
        + "\n"
}

pub(super) fn more_held(table: &str, held: usize) -> Option<String> {
    let more = held.saturating_sub(HELD_SHOWN);
    (more > 0).then(|| format!("{table}: {} (--json lists all)", counted(more, "more held row")))
}

/// Counts the rows that a dry run found but did not list.
fn not_shown(table: &TableReport) -> Option<String> {
    let found = table.found.only_in_a + table.found.changed + table.found.only_in_b;
    let more = found.saturating_sub(DRY_RUN_ROWS as u64);
    (more > 0).then(|| {
        format!("{}: {} more rows (`diff --rows 0` prints all)\n", table.table, number(more))
    })
}

fn verdict(report: &SyncReport, options: &SyncOptions) -> String {
    let held: usize = report.tables.iter().map(|table| table.held.len()).sum();
    let aside: u64 = report.tables.iter().map(|table| table.put_aside).sum();
    let proved = report.tables.iter().all(TableReport::proved);
    match () {
        () if options.dry_run => "nothing was written\n".into(),
        () if report.tables.is_empty() => {
            "nothing was synced: A has no table that was asked for\n".into()
        }
        () if aside > 0 => format!(
            "{} are not in B: it refuses too many; see the reasons above, and run the same command again\n",
            counted(held + aside as usize, "row")
        ),
        () if held > 0 => format!(
            "{} held; all other rows arrived. Later runs retry the held rows\n", counted(held, "row")
        ),
        () if proved => proof(report, options),
        () if report.done() && !options.selection.columns.is_empty() => {
            "rows with a newer version were synced, in the named columns only; `diff` compares all rows\n".into()
        }
        () if report.done() => {
            "rows with a newer version were synced, and the rows compared are equal; `diff` compares all rows\n"
                .into()
        }
        () if report.left_out().next().is_some() => {
            "not all was synced: see the reasons above\n".into()
        }
        () => format!(
            "B still differs after {} attempts: another client writes to it, or a trigger or rule changes \
             the synced rows; `diff` shows which rows\n",
            report.rounds
        ),
    }
}

/// All tables were compared, and their rows are equal.
fn proof(report: &SyncReport, options: &SyncOptions) -> String {
    let rows: u64 = report.tables.iter().filter_map(|table| Some(table.totals?.rows[0])).sum();
    let (tables, rows) = (counted(report.tables.len(), "table"), counted(rows as usize, "row"));
    let selection = &options.selection;
    let limits = match selection.filters.is_empty() && selection.columns.is_empty() {
        true => "",
        false => ", of the rows and columns that were named",
    };
    let compared = format!("{tables}, {rows}, all rows compared by hash{limits}");
    match (report.equal(), report.done()) {
        (true, _) if !selection.columns.is_empty() => {
            format!("equal in the named columns only: {compared}\n")
        }
        (true, _) => format!("B equals A: {compared}\n"),
        (false, true) => format!("A's rows are in B, which has more: {compared}\n"),
        (false, false) => format!("not all was synced, see above; in B are {compared}\n"),
    }
}

/// Lists what only B has, and what was neither compared nor written.
pub(super) fn leftovers(report: &SyncReport) -> String {
    let mut out = String::new();
    if !report.only_b.is_empty() {
        let names = printable(&report.only_b.join(", "));
        out += &format!("only B has these tables, which stay as they are: {names}\n");
    }
    for table in report.tables.iter().filter(|table| !table.columns_only_b.is_empty()) {
        let columns = table.columns_only_b.join(", ");
        out += &format!("{}: only B has {columns}, which stays as it is\n", table.table);
    }
    out + &not_compared(&report.not_synced, &uncompared_columns(report))
}

/// Each table's name, its computed columns, and the columns that only the centre has.
pub(super) fn uncompared_columns(report: &SyncReport) -> Vec<(&str, &[String], &[String])> {
    report.tables.iter().map(|t| (&*t.table, &*t.columns_computed, &*t.columns_central)).collect()
}
