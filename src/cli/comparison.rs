//! Arguments, formatting and progress output that `diff` and `sync` share.

use std::io::{IsTerminal, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use clap::Args;

use super::exit::{Exit, Failure};
use super::output::{error_json, note, print_line, printable};
use crate::codes;
use crate::config::units;
use crate::endpoint::open::{none_yet, open, open_target, path_of};
use crate::endpoint::site::{Site, SiteView};
use crate::endpoint::sqlite::Access;
use crate::endpoint::{Endpoint, SkippedKind, Traffic};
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
            SkippedKind::UnreadableTable => "grant USAGE on the schema, or use --exclude",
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

pub type EndpointPair = (Box<dyn Endpoint>, Box<dyn Endpoint>);

/// The endpoints that stay open between two rounds.
#[derive(Default)]
pub struct KeptEndpoints {
    a: Option<Box<dyn Endpoint>>,
    b: Option<Box<dyn Endpoint>>,
}

impl KeptEndpoints {
    /// Closes SQLite files, because a restore may replace them. An open connection would keep reading the old file. It
    /// would also keep the application from removing its WAL, which SQLite would then apply to the restored file.
    pub fn without_files((a, b): EndpointPair) -> KeptEndpoints {
        let [a, b] = [a, b].map(|end| (!end.address().starts_with("sqlite:")).then_some(end));
        KeptEndpoints { a, b }
    }

    pub fn is_empty(&self) -> bool {
        self.a.is_none() && self.b.is_none()
    }
}

/// Opens A for reading and B with `b_access`.
///
/// With `is_new`, a missing file B is treated as empty and is not created.
pub fn open_both(
    a: &str,
    b: &str,
    site: Option<&Site>,
    b_access: Access,
    is_new: bool,
) -> Result<EndpointPair> {
    open_missing(KeptEndpoints::default(), a, b, site, b_access, is_new)
}

/// Like [`open_both`], but reuses the endpoints in `kept`.
pub fn open_missing(
    kept: KeptEndpoints,
    a: &str,
    b: &str,
    site: Option<&Site>,
    b_access: Access,
    is_new: bool,
) -> Result<EndpointPair> {
    let a = kept
        .a
        .map_or_else(|| open(a, Access::Read), Ok)
        .map_err(|error| error_of_side("A", &error))?;
    let b = match kept.b.map_or_else(|| open_b(b, b_access, site), Ok) {
        Err(error) if is_new && error.code() == codes::ENDPOINT_NOT_FOUND => {
            none_yet(b).ok_or(error).map(|empty| match site {
                Some(site) => Box::new(SiteView::owning(empty, site)),
                None => empty,
            })
        }
        opened => opened,
    };
    let b = b.map_err(|error| error_of_side("B", &error))?;
    refuse_same(&*a, &*b)?;
    Ok((a, b))
}

/// Opens B, and tells the user if that has created a file.
pub fn open_b(address: &str, access: Access, site: Option<&Site>) -> Result<Box<dyn Endpoint>> {
    let missing = path_of(address).map(Path::new).filter(|file| !file.exists());
    let b = open_target(address, access, site)?;
    if let Some(file) = missing.and_then(|file| file.canonicalize().ok()) {
        note(format_args!("created the SQLite file {}", file.display()));
    }
    Ok(b)
}

pub fn refuse_same(a: &dyn Endpoint, b: &dyn Endpoint) -> Result<()> {
    if a.address() != b.address() {
        return Ok(());
    }
    Err(Error::invalid(codes::SAME_ENDPOINT, format!("A and B are both {}", a.address()))
        .hint("name two different databases"))
}

/// Says which side could not be opened.
pub fn error_of_side(side: &str, error: &Error) -> Error {
    Error::new(error.kind(), error.code(), format!("{side}: {}", error.message()))
        .hint(error.hint_text().to_owned())
}

/// Whether [`open_both`] failed to open A.
pub fn is_error_of_a(error: &Error) -> bool {
    error.message().starts_with("A: ")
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

/// What both sides sent and received.
pub fn traffic(opened: &EndpointPair) -> Traffic {
    let (a, b) = (opened.0.traffic(), opened.1.traffic());
    Traffic { bytes: a.bytes + b.bytes, round_trips: a.round_trips + b.round_trips }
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
