//! `diff`: compares two databases and lists the rows that differ.

use clap::Args;
use serde_json::{Map, Value as Json, json};
use syncline_base::change::Value;
use syncline_sync::endpoint::Traffic;
use syncline_sync::endpoint::chunk::Difference;
use syncline_sync::repeat::open::OpenSides;
use syncline_sync::{DiffOptions, DiffReport, NotCompared, RowDifference, TableDiff, diff};

use super::comparison::{
    Progress, SelectionArgs, cost, counted, not_compared, number, refused, truncated_times,
};
use super::exit::{Exit, Outcome};
use super::output::{json_value, print, print_line, shown};
use super::proxy::ProxyArgs;
use super::shell::table;
use super::target;

#[derive(Debug, Args)]
pub struct DiffArgs {
    /// One database: sqlite:PATH, a path, postgres://…, mysql://…, or http(s)://… of a gateway or a node.
    #[arg(value_name = "A", env = "SYNCLINE_A", hide_env_values = true)]
    pub a: String,
    /// The other one.
    #[arg(value_name = "B", env = "SYNCLINE_B", hide_env_values = true)]
    pub b: String,
    /// The database on each side that is a node. You can also append /NAME to a node's URL.
    #[arg(long, value_name = "DB")]
    database: Option<String>,
    #[command(flatten)]
    pub selected: SelectionArgs,
    #[command(flatten)]
    proxy: ProxyArgs,
    /// How many differing rows of a table are printed; 0: all.
    #[arg(long, default_value_t = 20, value_name = "N")]
    pub rows: usize,
    /// Rechecks differences after this time, for a B that follows A with a delay.
    #[arg(long, value_name = "TIME", value_parser = super::comparison::duration)]
    pub settle: Option<std::time::Duration>,
    /// Prints the type as which each column was compared.
    #[arg(long)]
    pub types: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

pub(crate) fn run(arguments: &DiffArgs) -> Outcome {
    compare(arguments).map_err(|error| refused(error, arguments.json))
}

fn compare(arguments: &DiffArgs) -> syncline_base::error::Result<Exit> {
    let selection = arguments.selected.selection(&[])?;
    let (a, b) = target::sides(&arguments.a, &arguments.b, arguments.database.as_deref())?;
    let [a, b] = arguments.proxy.apply([&a, &b])?;
    let mut opened = OpenSides::to_compare(&a, &b, arguments.selected.site.as_ref())?;
    let mut options = DiffOptions { selection, rows: arguments.rows, ..DiffOptions::default() };
    options.looks.extend(arguments.settle);
    let progress = std::sync::Mutex::new(Progress::new(arguments.json));
    let report = Progress::watch(&progress, || {
        diff(&mut opened.ends(), &options, &mut |event| {
            if !matches!(event, syncline_sync::Event::Comparing { .. }) {
                progress.lock().expect("printing does not panic").show(&event);
            }
        })
    });
    let progress = progress.into_inner().expect("printing does not panic");
    let report = report?;
    match arguments.json {
        true => print(&lines(&report, progress.began(), opened.traffic()))?,
        false => {
            print(&text(&report, arguments))?;
            print_line(cost(progress.began(), opened.traffic()))?;
        }
    }
    Ok(if report.equal() { Exit::Yes } else { Exit::No })
}

fn object<'v>(values: impl Iterator<Item = (&'v String, &'v Value)>) -> Json {
    Json::Object(
        values.map(|(name, value)| (name.clone(), json_value(value))).collect::<Map<_, _>>(),
    )
}

fn lines(report: &DiffReport, began: std::time::Instant, traffic: Traffic) -> String {
    let mut lines = Vec::new();
    for table in &report.tables {
        lines.push(json!({
            "type": "table", "table": table.table, "equal": table.equal(),
            "rows_a": table.totals.rows[0], "rows_b": table.totals.rows[1],
            "digest_a": table.totals.digests[0].to_string(), "digest_b": table.totals.digests[1].to_string(),
            "only_in_a": table.only_in_a, "only_in_b": table.only_in_b, "changed": table.changed,
            "in_flight": table.in_flight, "not_looked_at_again": table.not_looked_at_again,
            "columns_only_in_a": table.columns_only_a, "columns_only_in_b": table.columns_only_b,
            "columns_not_compared": ([&table.columns_computed[..], &table.columns_central].concat()),
            "types": table.agreed.iter().cloned().collect::<std::collections::BTreeMap<_, _>>(),
        }));
        lines.extend(table.rows.iter().map(|row| row_line(&table.table, row)));
    }
    for (side, names) in [("a", &report.only_a), ("b", &report.only_b)] {
        lines.extend(
            names.iter().map(
                |name| json!({"type": "table", "table": name, "equal": false, "only_in": side}),
            ),
        );
    }
    lines.extend(report.not_compared.iter().map(not_compared_line));
    let differing: u64 = report.tables.iter().map(TableDiff::differing).sum();
    let not_compared: Vec<&String> = report.not_compared.iter().map(|s| &s.name).collect();
    lines.push(json!({
        "type": "summary", "equal": report.equal(), "tables": report.tables.len(),
        "differing_rows": differing, "tables_only_in_a": report.only_a, "tables_only_in_b": report.only_b,
        "not_compared": not_compared, "missing_constraints": report.missing_constraints,
        "truncated_times": report.truncated_times,
        "seconds": began.elapsed().as_secs_f64(), "bytes": traffic.bytes, "round_trips": traffic.round_trips,
    }));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

pub(super) fn not_compared_line(skipped: &NotCompared) -> Json {
    json!({
        "type": "not_compared", "name": skipped.name, "kind": skipped.kind,
        "in_a": skipped.sides[0], "in_b": skipped.sides[1],
    })
}

fn row_line(table: &str, row: &RowDifference) -> Json {
    let columns: Vec<&String> = row.columns.iter().map(|(name, ..)| name).collect();
    json!({
        "type": "row", "table": table, "difference": row.difference, "columns": columns,
        "key": object(row.key.iter().map(|(name, value)| (name, value))),
        "a": object(row.columns.iter().map(|(name, a, _)| (name, a))),
        "b": object(row.columns.iter().map(|(name, _, b)| (name, b))),
    })
}

fn text(report: &DiffReport, arguments: &DiffArgs) -> String {
    let row = |diff: &TableDiff| {
        let verdict = if diff.equal() { "equal" } else { "different" };
        let counts = [
            diff.totals.rows[0],
            diff.totals.rows[1],
            diff.only_in_a,
            diff.only_in_b,
            diff.changed,
        ];
        let counts = counts.map(number);
        [vec![diff.table.clone(), verdict.into()], counts.to_vec()].concat()
    };
    let rows: Vec<Vec<String>> = report.tables.iter().map(row).collect();
    let mut out = String::new();
    if !rows.is_empty() {
        out +=
            &table::align(&["TABLE", "", "ROWS A", "ROWS B", "ONLY A", "ONLY B", "CHANGED"], &rows);
    }
    for diff in &report.tables {
        out += &details(diff);
        if arguments.types {
            for (column, agreed) in &diff.agreed {
                out += &format!("  {}.{column}: {agreed}\n", diff.table);
            }
        }
    }
    for (side, names) in [("A", &report.only_a), ("B", &report.only_b)] {
        for name in names {
            out += &format!("table {name}: only in {side}\n");
        }
    }
    let columns: Vec<_> = report
        .tables
        .iter()
        .map(|diff| (&*diff.table, &*diff.columns_computed, &*diff.columns_central))
        .collect();
    out + &not_compared(&report.not_compared, &columns)
        + verdict(report, arguments).trim_end()
        + &truncated_times(&report.truncated_times)
        + "\n"
}

fn verdict(report: &DiffReport, arguments: &DiffArgs) -> String {
    let tables = counted(report.tables.len(), "table");
    let limits = arguments.selected.limits();
    if report.differs() {
        return different(report);
    }
    match report.equal() {
        true if !arguments.selected.columns.is_empty() => {
            format!(
                "equal in the named columns only: {tables}, all rows compared by hash{limits}\n"
            )
        }
        true => format!("equal: {tables}, all rows compared by hash{limits}\n"),
        false if report.tables.is_empty() => {
            "nothing was compared: neither side has a table that was asked for\n".to_owned()
        }
        false => format!(
            "not all was compared: {tables} equal, all rows compared by hash{limits}; see above for the rest\n"
        ),
    }
}

fn different(report: &DiffReport) -> String {
    let differing: u64 = report.tables.iter().map(TableDiff::differing).sum();
    let mut parts = vec![counted(differing as usize, "row")];
    for (side, tables) in [("A", &report.only_a), ("B", &report.only_b)] {
        if !tables.is_empty() {
            parts.push(format!("{} only in {side}", counted(tables.len(), "table")));
        }
    }
    let columns = report.tables.iter().map(|t| t.columns_only_a.len() + t.columns_only_b.len());
    match columns.sum::<usize>() {
        0 => {}
        columns => parts.push(format!("{} on one side only", counted(columns, "column"))),
    }
    if !report.missing_constraints.is_empty() {
        let names = report.missing_constraints.join(", ");
        parts.push(format!("and B lacks the constraints {names} until a sync completes its load"));
    }
    format!("different: {}\n", parts.join(", "))
}

fn details(diff: &TableDiff) -> String {
    let mut out = String::new();
    if diff.multiset && diff.differing() > 0 {
        out += &format!(
            "{}: the two sides have no common key; rows are compared as a whole\n",
            diff.table
        );
    }
    for row in &diff.rows {
        let mark = match row.difference {
            Difference::OnlyInA => "only in A",
            Difference::OnlyInB => "only in B",
            Difference::Changed => "changed",
        };
        let key: Vec<String> =
            row.key.iter().map(|(name, value)| format!("{name}={}", shown(value))).collect();
        out += &format!("{} {}: {mark}\n", diff.table, key.join(" "));
        for (name, a, b) in &row.columns {
            out += &format!("    {name}: {} | {}\n", shown(a), shown(b));
        }
    }
    let more = diff.differing().saturating_sub(diff.rows.len() as u64);
    if more > 0 {
        out +=
            &format!("{}: {} more rows differ (--rows 0 prints all)\n", diff.table, number(more));
    }
    if diff.in_flight > 0 {
        out += &format!(
            "{}: {} became equal as replication caught up\n",
            diff.table,
            counted(diff.in_flight as usize, "row")
        );
    }
    if diff.not_looked_at_again > 0 {
        let many = number(diff.not_looked_at_again);
        out += &format!("{}: {many} of these were not checked a second time\n", diff.table);
    }
    for (side, names) in [("A", &diff.columns_only_a), ("B", &diff.columns_only_b)] {
        if !names.is_empty() {
            out += &format!("{}: only {side} has {}\n", diff.table, names.join(", "));
        }
    }
    out
}
