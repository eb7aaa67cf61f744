//! `sync`: makes one database equal to another, once or continuously.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value as Json, json};

use super::comparison::{
    EndpointPair, Progress, SelectionArgs, cost, counted, duration, not_compared, number,
    open_both, refused, traffic,
};
use super::diff::not_compared_line;
use super::exit::{Exit, Outcome};
use super::output::{note, print, print_line, printable};
use super::runtime::stop_on_signals;
use super::shell::table;
use super::{sync_file, target};
use crate::codes;
use crate::config::units;
use crate::endpoint::Traffic;
use crate::endpoint::sqlite::Access;
use crate::error::{Error, Kind};
use crate::net::discreet;
use crate::reloading::Reloading;
use crate::sync::{
    DRY_RUN_ROWS, Event, MaxDelete, SyncOptions, SyncReport, TableReport, sync_once,
};

/// Held rows that are listed per table, except with `--json`.
const HELD_SHOWN: usize = 20;

/// Arguments that would have no effect with `--config`.
const CONFLICTS_WITH_CONFIG: [&str; 19] = [
    "a",
    "b",
    "database",
    "tables",
    "exclude",
    "filters",
    "columns",
    "follow",
    "every",
    "dry_run",
    "create",
    "versions",
    "overlap",
    "walk",
    "state",
    "max_delete",
    "yes",
    "limit_rate",
    "force_retry",
];

#[derive(Debug, Args)]
pub struct SyncArgs {
    /// The source, which is only read: sqlite:PATH, a path, postgres://…, mysql://…, http(s)://….
    #[arg(
        value_name = "A",
        env = "SYNCLINE_A",
        hide_env_values = true,
        required_unless_present = "config"
    )]
    pub a: Option<String>,
    /// The database that is made equal to it.
    #[arg(
        value_name = "B",
        env = "SYNCLINE_B",
        hide_env_values = true,
        required_unless_present = "config"
    )]
    pub b: Option<String>,
    /// The database on each side that is a node. You can also append /NAME to a node's URL.
    #[arg(long, value_name = "DB")]
    database: Option<String>,
    /// A file with [[sync]] tables, all of which are followed.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = CONFLICTS_WITH_CONFIG)]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub selected: SelectionArgs,
    /// Repeats until it is stopped.
    #[arg(long)]
    pub follow: bool,
    /// The pause between two rounds.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "30s")]
    pub every: Duration,
    /// Writes nothing; says what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// Creates tables that B lacks.
    #[arg(long)]
    pub create: bool,
    /// A column that grows with every insert and update across the whole table: a number from one sequence, or the time
    /// of the change. A per-row counter (an optimistic lock) does not qualify. May be given several times.
    #[arg(long = "version-column", value_name = "TABLE=COLUMN")]
    pub versions: Vec<String>,
    /// How long a transaction may stay open after taking a version (detected automatically on PostgreSQL).
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "10m")]
    pub overlap: Duration,
    /// The period over which a table with a version column is fully compared, a part in each round.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "24h")]
    pub walk: Duration,
    /// Keeps the position in this file, and makes no table in B for it.
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
    /// Stops before more of a table than this is deleted: a number of rows, or a share.
    #[arg(long, value_name = "20%", default_value = "20%")]
    pub max_delete: MaxDelete,
    /// Deletes rows without the limit of --max-delete.
    #[arg(long)]
    pub yes: bool,
    /// The maximum rate of row data, such as 1MiB/s.
    #[arg(long, value_name = "SIZE/s", value_parser = rate)]
    pub limit_rate: Option<u64>,
    /// Tries held rows again although they have not changed.
    #[arg(long)]
    pub force_retry: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

fn rate(text: &str) -> Result<u64, String> {
    let size = text.strip_suffix("/s").unwrap_or(text);
    units::size(size)
        .filter(|n| *n > 0)
        .ok_or_else(|| "write a size a second, such as 1MiB/s".into())
}

impl SyncArgs {
    fn options(&self) -> crate::error::Result<SyncOptions> {
        Ok(SyncOptions {
            selection: self.selected.selection(&self.versions)?,
            dry_run: self.dry_run,
            create: self.create,
            overlap: self.overlap,
            max_delete: self.max_delete,
            yes: self.yes,
            limit_rate: self.limit_rate,
            force_retry: self.force_retry,
            walk_within: self.walk,
            state_file: self.state.clone(),
            ..SyncOptions::default()
        })
    }
}

pub fn run(arguments: &SyncArgs) -> Outcome {
    let stop = stop_on_signals()?;
    let refuse = |error: Error| refused(error, arguments.json);
    if let Some(file) = &arguments.config {
        return sync_file::run(file, arguments.json, &stop);
    }
    let a = arguments.a.as_deref().unwrap_or_default();
    let b = arguments.b.as_deref().unwrap_or_default();
    let (a, b) = target::sides(a, b, arguments.database.as_deref()).map_err(refuse)?;
    let options = arguments.options().map_err(refuse)?;
    let job =
        SyncCommand { a: Reloading::new(a), b: Reloading::new(b), options, json: arguments.json };
    match arguments.follow {
        false => job.once(&stop).map_err(refuse),
        true => job.follow(arguments.every, &stop, is_transient),
    }
}

/// One sync from `a` to `b`.
pub struct SyncCommand {
    pub a: Reloading<String>,
    pub b: Reloading<String>,
    pub options: SyncOptions,
    pub json: bool,
}

impl SyncCommand {
    fn open(&self) -> crate::error::Result<EndpointPair> {
        let access = if self.options.dry_run { Access::Read } else { Access::Write };
        open_both(&self.a.get(), &self.b.get(), access, self.options.dry_run && self.options.create)
    }

    /// `lists_held`: print newly held rows, because no report will.
    fn round(
        &self,
        lists_held: bool,
        opened: &mut EndpointPair,
        progress: &mut Progress,
        stop: &AtomicBool,
    ) -> crate::error::Result<SyncReport> {
        let json = self.json;
        let mut held = BTreeMap::<String, usize>::new();
        let mut show = |event: Event<'_>| match (json, &event) {
            (true, Event::Row { table, key, difference, .. }) => {
                // Printing the summary reports a failed output.
                drop(print_line(
                    json!({"type": "row", "table": table, "key": key_of(key), "difference": difference}),
                ));
            }
            (false, Event::Row { table, key, difference, .. }) => {
                progress.clear();
                let what = serde_json::to_value(difference).unwrap_or_default();
                let key: Vec<&str> = key.iter().map(|(_, value)| value.as_str()).collect();
                let (key, what) =
                    (printable(&key.join(", ")), words(what.as_str().unwrap_or_default()));
                drop(print_line(format_args!("{table} {key}: {what}")));
            }
            (_, Event::Held { .. }) if !lists_held => {}
            (false, Event::Held { table, .. }) => {
                let count = held.entry((*table).to_owned()).or_default();
                *count += 1;
                if *count <= HELD_SHOWN {
                    progress.show(&event);
                }
            }
            _ => progress.show(&event),
        };
        let report =
            sync_once(&mut (opened.0.as_mut(), opened.1.as_mut()), &self.options, stop, &mut show);
        progress.clear();
        held.iter().filter_map(|(table, count)| more_held(table, *count)).for_each(note);
        report
    }

    fn once(&self, stop: &AtomicBool) -> crate::error::Result<Exit> {
        let mut opened = self.open()?;
        let mut progress = Progress::new(self.json);
        let report = self.round(false, &mut opened, &mut progress, stop)?;
        let traffic = traffic(&opened);
        match self.json {
            true => print(&lines(&report, &self.options, progress.began(), traffic))?,
            false => {
                print(&text(&report, &self.options))?;
                print_line(cost(progress.began(), traffic))?;
            }
        }
        Ok(if self.options.dry_run || report.done() { Exit::Yes } else { Exit::No })
    }

    /// Runs rounds and retries after any error, because other syncs share the process.
    pub fn serve(&self, every: Duration, stop: &AtomicBool) -> Outcome {
        self.follow(every, stop, |_| true)
    }

    /// Runs rounds until `stop` is set or an error is not transient.
    fn follow(
        &self,
        every: Duration,
        stop: &AtomicBool,
        is_transient: fn(&Error) -> bool,
    ) -> Outcome {
        let mut opened: Option<EndpointPair> = None;
        let mut last_error = String::new();
        while !stop.load(Ordering::Relaxed) {
            let began = Instant::now();
            let was_open = opened.is_some();
            match self.follow_once(&mut opened, stop) {
                Ok(()) => last_error.clear(),
                Err(error) if error.code() == codes::INTERRUPTED => break,
                // The token may have been renewed since: opening again reads its file.
                Err(error) if was_open && error.code() == codes::ENDPOINT_LOGIN => continue,
                Err(error) if is_transient(&error) => {
                    opened = None;
                    let said = error.to_string();
                    if said != last_error {
                        note(format_args!(
                            "{} → {}: {error}; trying again every {}",
                            without_secrets(&self.a.get()),
                            without_secrets(&self.b.get()),
                            units::show_duration(every)
                        ));
                    }
                    last_error = said;
                }
                Err(error) => return Err(error.into()),
            }
            while began.elapsed() < every && !stop.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(50).min(every));
            }
        }
        Ok(Exit::Yes)
    }

    fn follow_once(
        &self,
        opened: &mut Option<EndpointPair>,
        stop: &AtomicBool,
    ) -> crate::error::Result<()> {
        let mut ends = match opened.take() {
            Some(ends) => ends,
            None => self.open()?,
        };
        let mut progress = Progress::new(true);
        let report = self.round(true, &mut ends, &mut progress, stop)?;
        let wrote = |table: &&TableReport| {
            let applied = table.applied;
            applied.inserted + applied.updated + applied.deleted > 0
        };
        let tables: Vec<&TableReport> = report.tables.iter().filter(wrote).collect();
        if self.json {
            tables.iter().try_for_each(|table| print_line(table_line(table)))?;
        } else {
            for table in tables {
                let (a, b) = (without_secrets(&self.a.get()), without_secrets(&self.b.get()));
                print_line(format_args!("{a} → {b}: {}", sentence(table)))?;
            }
        }
        *opened = Some(ends);
        Ok(())
    }
}

fn key_of(key: &[(String, String)]) -> Json {
    Json::Object(key.iter().map(|(name, value)| (name.clone(), json!(value))).collect())
}

fn words(difference: &str) -> &str {
    match difference {
        "only_in_a" => "would be inserted",
        "only_in_b" => "would be deleted",
        _ => "would be written",
    }
}

/// Removes the credentials from a URL, including those among its parameters.
pub(super) fn without_secrets(address: &str) -> String {
    let address = if address.contains("://") { discreet(address) } else { address.to_owned() };
    match (address.split_once("://"), address.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, rest))) => format!("{scheme}://{rest}"),
        _ => address,
    }
}

fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Retry | Kind::Unknown | Kind::Behind)
}

fn sentence(table: &TableReport) -> String {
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
    if table.put_aside > 0 {
        parts.push(format!("{} refused", number(table.put_aside)));
    }
    format!(
        "{}: {}",
        table.table,
        if parts.is_empty() { "nothing to do".into() } else { parts.join(", ") }
    )
}

fn table_line(table: &TableReport) -> Json {
    let mut line = json!({
        "type": "table", "table": table.table,
        "only_in_a": table.found.only_in_a, "only_in_b": table.found.only_in_b, "changed": table.found.changed,
        "inserted": table.applied.inserted, "updated": table.applied.updated, "deleted": table.applied.deleted,
        "held": table.held.len(), "equal": table.totals.map(|totals| totals.equal()),
        "refused_together": table.put_aside,
        "columns_only_in_b": table.columns_only_b, "columns_not_compared": table.columns_computed,
    });
    if let (Some(totals), Some(line)) = (table.totals, line.as_object_mut()) {
        line.insert("rows_a".into(), json!(totals.rows[0]));
        line.insert("rows_b".into(), json!(totals.rows[1]));
        line.insert("digest_a".into(), json!(totals.digests[0].to_string()));
        line.insert("digest_b".into(), json!(totals.digests[1].to_string()));
    }
    line
}

fn lines(report: &SyncReport, options: &SyncOptions, began: Instant, traffic: Traffic) -> String {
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
        "equal": report.equal(),
        "tables_only_in_b": report.only_b, "not_compared": not_compared,
        "inserted": sum(|t| t.applied.inserted), "updated": sum(|t| t.applied.updated),
        "deleted": sum(|t| t.applied.deleted), "held": sum(|t| t.held.len() as u64),
        "rounds": report.rounds, "seconds": began.elapsed().as_secs_f64(),
        "bytes": traffic.bytes, "round_trips": traffic.round_trips,
    }));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn text(report: &SyncReport, options: &SyncOptions) -> String {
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
    out + &leftovers(report) + &verdict(report, options)
}

fn more_held(table: &str, held: usize) -> Option<String> {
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
            "{} held; all other rows arrived. A held row is retried when it changes, or with --force-retry\n", counted(held, "row")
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
            "B still differs after {} rounds: another client writes to it, or a trigger or rule changes \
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
fn leftovers(report: &SyncReport) -> String {
    let mut out = String::new();
    if !report.only_b.is_empty() {
        let names = printable(&report.only_b.join(", "));
        out += &format!("only B has these tables, which stay as they are: {names}\n");
    }
    for table in report.tables.iter().filter(|table| !table.columns_only_b.is_empty()) {
        let columns = table.columns_only_b.join(", ");
        out += &format!("{}: only B has {columns}, which stays as it is\n", table.table);
    }
    let tables = report.tables.iter();
    let computed: Vec<_> = tables.map(|t| (&*t.table, &*t.columns_computed)).collect();
    out + &not_compared(&report.not_synced, &computed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `--follow` prints both addresses with every change and every failure.
    #[test]
    fn a_password_among_the_parameters_is_not_printed() {
        assert_eq!(without_secrets("postgres://u@h/d?password=s@cret"), "postgres://h/d?(hidden)");
        assert_eq!(without_secrets("mysql://u:secret@h/d"), "mysql://h/d");
        assert_eq!(without_secrets("a@b?.db"), "a@b?.db");
    }
}
