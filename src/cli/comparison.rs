//! Arguments, formatting and progress output that `diff` and `sync` share.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use clap::Args;

use super::exit::{Exit, Failure};
use super::output::{error_json, note, print_line, printable};
use crate::codes;
use crate::config::units;
use crate::endpoint::site::Site;
use crate::endpoint::{SkippedKind, Traffic};
use crate::error::{Error, Result};
use crate::quoting;
use crate::sync::{Event, NotCompared, Selection};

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
    pub fn selection(&self, versions: &[String]) -> Result<Selection> {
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
    pub fn limits(&self) -> String {
        let site = self.site.as_ref().map_or(String::new(), |site| format!(", for {site}"));
        site + match (self.filters.is_empty(), self.columns.is_empty()) {
            (true, true) => "",
            (false, true) => ", of the rows that --where names",
            (true, false) => ", of the columns that --columns names",
            (false, false) => ", of the rows and columns that --where and --columns name",
        }
    }
}

/// What was not compared, a line for each kind of thing. `columns` has each table's computed and central columns.
pub fn not_compared(skipped: &[NotCompared], columns: &[(&str, &[String], &[String])]) -> String {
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

/// `1 table`, `2 tables`.
pub fn counted(n: usize, what: &str) -> String {
    format!("{} {what}{}", number(n as u64), if n == 1 { "" } else { "s" })
}

fn not_a_pair(entry: &str, by: char, what: &str) -> Error {
    Error::invalid(codes::ARGUMENT_INVALID, format!("{entry:?} has no {by:?} in it"))
        .hint(format!("write {what}"))
}

/// Converts an error to a failure, and prints it as a JSON line if asked. Exit code 1 means "different", so an error
/// must not use it.
pub fn refused(error: Error, json: bool) -> Failure {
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

/// Formats the elapsed time and the network traffic.
pub fn cost(began: Instant, traffic: Traffic) -> String {
    let time = format!("{:.1} s", began.elapsed().as_secs_f64());
    match traffic.round_trips {
        0 => time,
        trips => {
            format!("{time}, {trips} round trips, {} transferred", units::show_size(traffic.bytes))
        }
    }
}

/// `1,234,567`.
pub fn number(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Reports progress on standard error: one updating line on a terminal, else periodic lines.
pub struct Progress {
    quiet: bool,
    terminal: bool,
    began: Instant,
    shown: Instant,
    /// The table being written, and when it was started.
    table: Option<(String, Instant)>,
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
        Progress { quiet, terminal, began: now, shown: now, table: None, wrote: false }
    }

    pub fn began(&self) -> Instant {
        self.began
    }

    pub fn show(&mut self, event: &Event<'_>) {
        match event {
            Event::Estimate { tables, rows, bytes } if !self.quiet => {
                let bytes = bytes.map(|b| format!(", {}", units::show_size(b))).unwrap_or_default();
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
        let rate = done as f64 / since.as_secs_f64().max(0.001);
        let left = of.filter(|of| *of >= done && rate > 0.0).map(|of| {
            let seconds = (of - done) as f64 / rate;
            format!(" of {}, {seconds:.0} s left", number(of))
        });
        let rate =
            if since < OFTEN { String::new() } else { format!(", {}/s", number(rate as u64)) };
        self.status(&format!("{table}: {}{}{rate}", number(done), left.unwrap_or_default()));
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

/// Parses a duration argument.
pub fn duration(text: &str) -> std::result::Result<Duration, String> {
    units::duration(text).ok_or_else(|| "write a number and a unit, such as 30s or 5m".into())
}
