//! Arguments, formatting and progress output that `diff` and `sync` share.

use std::io::{IsTerminal, Write};
use std::sync::Mutex;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use clap::Args;
use syncline_base::error::{Error, Result};
use syncline_base::progress::{Gauge, Reading};
use syncline_base::{codes, quoting};
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::{SkippedKind, Traffic};
use syncline_sync::{Event, NotCompared, Selection};

use super::exit::{Exit, Failure};
use super::output::{error_json, note, print_line, printable, size};
use crate::config::units;
pub(crate) use syncline_base::quantity::{counted, number};

/// Which tables, and what of them.
#[derive(Debug, Args, Default)]
pub struct SelectionArgs {
    /// Only these tables, separated by commas.
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub tables: Vec<String>,
    /// Not this table; may be given several times, or with commas.
    #[arg(long, value_name = "TABLE", value_delimiter = ',')]
    pub exclude: Vec<String>,
    /// Only rows of a table for which an SQL condition holds, on both sides: --where 'orders:year >= 2024'. If you give
    /// several for one table, all of them must hold.
    #[arg(long = "where", value_name = "TABLE:SQL")]
    pub filters: Vec<String>,
    /// Only these columns of a table (and its key), separated by commas: --columns orders.state,orders.total.
    #[arg(long, value_name = "TABLE.COLUMN,…", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// Treats A as one of many sites: only the rows of B with this value are read and written. The column exists only
    /// in B, where it is part of every key.
    #[arg(long, value_name = "COLUMN=VALUE")]
    pub site: Option<Site>,
}

impl SelectionArgs {
    /// Converts to the library's type. `versions` holds `table=column` pairs.
    pub(crate) fn selection(&self, versions: &[String]) -> Result<Selection> {
        let split = |list: &[String], by: char, what: &str| {
            let pairs = list.iter().map(|entry| {
                let (table, of) =
                    entry.split_once(by).ok_or_else(|| not_a_pair(entry, by, what))?;
                Ok((table.trim().to_owned(), of.trim().to_owned()))
            });
            pairs.collect::<Result<Vec<_>>>()
        };
        Ok(Selection {
            tables: quoting::items(&self.tables),
            exclude: quoting::items(&self.exclude),
            filters: split(&self.filters, ':', "--where 'TABLE:SQL'")?,
            columns: quoting::items(&self.columns),
            versions: split(versions, '=', "--version-column TABLE=COLUMN")?,
        })
    }

    /// The qualifier that `--site`, `--where` and `--columns` add to a verdict.
    pub(crate) fn limits(&self) -> String {
        let site = self.site.as_ref().map_or(String::new(), |site| format!(", for {site}"));
        site + match (self.filters.is_empty(), self.columns.is_empty()) {
            (true, true) => "",
            (false, true) => ", of the rows that --where names",
            (true, false) => ", of the columns that --columns names",
            (false, false) => ", of the rows and columns that --where and --columns name",
        }
    }
}

/// The end of a verdict, if the times of some columns were not compared in full.
pub(crate) fn truncated_times(columns: &[String]) -> String {
    if columns.is_empty() {
        return String::new();
    }
    format!("; times to the microsecond only in {}", printable(&columns.join(", ")))
}

/// What was not compared, a line for each kind of thing. `columns` has each table's computed and central columns.
pub(crate) fn not_compared(
    skipped: &[NotCompared],
    columns: &[(&str, &[String], &[String])],
) -> String {
    let mut out = String::new();
    let views: Vec<&str> =
        skipped.iter().filter(|s| !s.kind.has_own_rows()).map(|s| &*s.name).collect();
    if !views.is_empty() {
        out += &format!("views are not compared: {}\n", printable(&views.join(", ")));
    }
    for (table, computed, central) in columns {
        for (kind, names) in [("computed columns", computed), ("columns that only B has", central)]
        {
            if !names.is_empty() {
                out += &format!(
                    "{table}: {kind} are not compared: {}\n",
                    printable(&names.join(", "))
                );
            }
        }
    }
    for skipped in skipped.iter().filter(|s| s.kind.has_own_rows()) {
        let advice = match skipped.kind {
            SkippedKind::UnreadableTable => {
                "grant USAGE on the schema or correct the name, or use --exclude"
            }
            SkippedKind::HiddenColumns => "grant SELECT on the whole table, or use --columns",
            SkippedKind::HiddenTables => "grant SELECT on the whole database, or use --tables",
            _ => "--exclude leaves it out",
        };
        let skipped = printable(&skipped.to_string());
        out += &format!("not compared: {skipped} ({advice})\n");
    }
    out
}

fn not_a_pair(entry: &str, by: char, what: &str) -> Error {
    Error::invalid(codes::ARGUMENT_INVALID, format!("{entry:?} has no {by:?} in it"))
        .hint(format!("write {what}"))
}

/// Converts an error to a failure, and prints it as a JSON line if asked. Exit code 1 means "different", so an error
/// must not use it.
pub(crate) fn refused(error: Error, json: bool) -> Failure {
    if json {
        // Standard error carries the same message.
        drop(print_line(error_json("error", &error)));
    }
    let was_asked_to = error.code() == codes::INTERRUPTED;
    match Failure::from(error) {
        failure if failure.exit == Exit::No && !was_asked_to => {
            Failure { exit: Exit::Usage, ..failure }
        }
        failure => failure,
    }
}

/// `once`, or `3 times`.
pub(crate) fn times(count: u64) -> String {
    if count == 1 { "once".into() } else { format!("{} times", number(count)) }
}

/// Formats the elapsed time and the network traffic.
pub(crate) fn cost(began: Instant, traffic: Traffic) -> String {
    let time = format!("{:.1} s", began.elapsed().as_secs_f64());
    match traffic.round_trips {
        0 => time,
        trips => {
            format!("{time}, {trips} round trips, {} transferred", size(traffic.bytes))
        }
    }
}

/// Reports progress on standard error: one updating line on a terminal, else periodic lines.
pub(crate) struct Progress {
    quiet: bool,
    terminal: bool,
    began: Instant,
    shown: Instant,
    /// The table being written, and when it was started.
    table: Option<(String, Instant)>,
    /// The first reading of the stage that is shown, and its time.
    stage: Option<(Reading, Instant)>,
    wrote: bool,
}

/// The progress interval when standard error is not a terminal.
const SELDOM: Duration = Duration::from_secs(5);
const OFTEN: Duration = Duration::from_millis(100);

impl Progress {
    /// `quiet` suppresses all but essential messages.
    pub fn new(quiet: bool) -> Progress {
        let now = Instant::now();
        let terminal = std::io::stderr().is_terminal();
        Progress { quiet, terminal, began: now, shown: now, table: None, stage: None, wrote: false }
    }

    pub fn began(&self) -> Instant {
        self.began
    }

    pub fn show(&mut self, event: &Event<'_>) {
        match event {
            Event::Estimate { tables, rows, bytes } if !self.quiet => {
                let bytes = bytes.map(|b| format!(", {}", size(b))).unwrap_or_default();
                let rows = if *rows > 0 {
                    format!(", about {}{bytes}", counted(*rows as usize, "row"))
                } else {
                    bytes
                };
                self.line(&format!("{}{rows}", counted(*tables, "table")));
            }
            Event::Comparing { table } => self.status(&format!("comparing {table} …")),
            Event::Progress { table, done, of, .. } => self.progress(table, *done, *of),
            Event::Held { table, key, reason } => {
                self.line(&format!("held: {table} {}: {}", printable(key), printable(reason)))
            }
            Event::Note(note) => self.line(note),
            _ => {}
        }
    }

    fn progress(&mut self, table: &str, done: u64, of: Option<u64>) {
        if self.table.as_ref().is_none_or(|(name, _)| name != table) {
            self.table = Some((table.to_owned(), Instant::now()));
        }
        let since = self.table.as_ref().map_or(Duration::ZERO, |(_, began)| began.elapsed());
        self.status(&format!("{table}: {}", extent(done, of, done, since)));
    }

    /// Shows how far a stage of the work has come.
    pub fn reading(&mut self, now: &Reading) {
        self.stage.take_if(|(first, _)| first.what != now.what || first.done > now.done);
        let (first, since) = self.stage.get_or_insert_with(|| (now.clone(), Instant::now()));
        let extent = match (now.done, now.total) {
            (0, 0) => " …".into(),
            (done, total) => {
                format!(": {}", extent(done, Some(total), done - first.done, since.elapsed()))
            }
        };
        self.status(&format!("{}{extent}", now.what));
    }

    /// Runs `work`, and shows what it reports to its thread's gauge.
    pub fn watch<T>(progress: &Mutex<Progress>, work: impl FnOnce() -> T) -> T {
        let locked = || progress.lock().expect("printing does not panic");
        let gauge = &Gauge::default();
        let result = std::thread::scope(|scope| {
            let (_working, ended) = channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(OFTEN) == Err(RecvTimeoutError::Timeout) {
                    if let Some(reading) = gauge.read() {
                        locked().reading(&reading);
                    }
                }
            });
            gauge.measure(work)
        });
        locked().clear();
        result
    }

    /// A line that the next one replaces.
    pub fn status(&mut self, text: &str) {
        let due = if self.terminal { OFTEN } else { SELDOM };
        if self.quiet || self.shown.elapsed() < due {
            return;
        }
        self.shown = Instant::now();
        match self.terminal {
            true => {
                let _ = write!(std::io::stderr(), "\r\x1b[K{}", printable(text));
                self.wrote = true;
            }
            false => note(text),
        }
    }

    fn line(&mut self, text: &str) {
        self.clear();
        note(text);
    }

    /// Erases the progress line.
    pub fn clear(&mut self) {
        if std::mem::take(&mut self.wrote) {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

/// Such as `1,000 of 3,000, 4 s left, 500/s`. The rate is that of `recent` units in `time`.
fn extent(done: u64, total: Option<u64>, recent: u64, time: Duration) -> String {
    let rate = recent as f64 / time.as_secs_f64().max(0.001);
    let mut text = number(done);
    if let Some(total) = total.filter(|total| *total >= done) {
        text += &format!(" of {}", number(total));
        if rate > 0.0 {
            text += &format!(", {:.0} s left", (total - done) as f64 / rate);
        }
    }
    if time >= OFTEN && rate >= 1.0 {
        text += &format!(", {}/s", number(rate as u64));
    }
    text
}

/// Parses a duration argument.
pub(crate) fn duration(text: &str) -> std::result::Result<Duration, String> {
    units::duration(text).ok_or_else(|| "write a number and a unit, such as 30s or 5m".into())
}
