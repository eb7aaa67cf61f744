//! Loads a CSV, JSON or SQLite file into a node's database.
//!
//! ```text
//! records   CSV text ─┐
//! dialect   delimiter ├ sheet ─┐
//! title     header    │        │
//! guess     types     ┘        ├ columns ─┐
//! objects   JSON text ─ json ──┘ kinds    ├ items ──────────────── target ─────────── node
//! file      a SQLite file ────────────────┘ transactions, each with its checkpoint
//! order     its rows, parents first
//! ```
//!
//! A separate thread reads the source and prepares up to two transactions ahead. Running the same command again resumes
//! an interrupted import: [`target`] stores the checkpoint, and [`items`] finds it in the source.
//!
//! After an error (a malformed line, a constraint), earlier transactions stay committed and their row count is
//! reported.
//!
//! Left out: skipping refused rows, other databases as sources (`sync` reads those), and concurrent requests, since the
//! node serializes writes anyway.

mod columns;
mod contentless;
mod dependents;
mod dialect;
mod file;
mod guess;
mod input;
mod items;
mod json;
mod kinds;
mod objects;
mod options;
mod order;
mod records;
mod refused;
mod sheet;
mod target;
mod title;
mod virtual_tables;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use syncline_api::client::Client;
use syncline_base::codes;
use syncline_base::quantity::counted;
use tokio::sync::mpsc::channel;

pub(crate) use input::TextFile;
pub(crate) use kinds::Decimal;
pub(crate) use options::{CsvOptions, RowFormat, TableOptions};
pub(crate) use records::Quoting;

use crate::exit::{Exit, Failure};
use columns::{Destination, RowSource};
use input::Input;
use items::{ImportCheckpoint, Packed, Packer, StatementOrigin, changed};
use target::{ImportTarget, Sent, check};

/// How many prepared transactions may be queued.
const AHEAD: usize = 2;

/// Is told how an import goes. Counts of rows include those of earlier runs.
pub(crate) trait Observer {
    fn note(&mut self, text: &str);
    /// The whole file is read once, before any row is sent.
    fn survey(&mut self);
    fn begin(&mut self, rows_before: u64);
    /// `table` has got the latest rows, and `fraction` of the source has been read.
    fn committed(&mut self, table: Option<&str>, rows: u64, fraction: Option<f64>);
    /// No further transaction follows, whatever the reason.
    fn end(&mut self);
    /// The checkpoint is removed only after this has reported the success.
    fn succeeded(&mut self, rows: u64, notes: &[String]) -> Result<(), Failure>;
}

/// Reads a whole source and returns notes for the user.
type ReadSource = Box<dyn FnOnce(&mut Packer) -> Result<Vec<String>, Failure> + Send>;

/// An import that the database has registered.
pub(crate) struct Import {
    target: ImportTarget,
    resume: ImportCheckpoint,
    /// The tables that are made for it, before any row.
    made: Vec<String>,
    /// How many statements come before the first row.
    preamble: usize,
    /// What runs in front of each transaction.
    before: &'static [&'static str],
    feed: ReadSource,
    /// How much of the source has been read, if that is known.
    fraction: Box<dyn Fn() -> Option<f64>>,
}

impl Import {
    /// Prepares to append the rows of a file to `table`, and creates that table if it is missing.
    pub async fn of_rows(
        client: Client,
        source: &TextFile,
        format: &RowFormat,
        table: &str,
        options: TableOptions,
        observer: &mut impl Observer,
    ) -> Result<Import, Failure> {
        file::check_name(table, "name another table")?;
        let input = Input::open(source)?;
        let meter = input.meter.clone();
        let mut source: Box<dyn RowSource> = match format {
            RowFormat::Csv(csv) => Box::new(sheet::CsvSource::open(input, csv, &options)?),
            RowFormat::Json => Box::new(json::JsonSource::open(input)?),
        };
        let target = ImportTarget::new(client, format!("table {}", table.to_ascii_lowercase()));
        let place = target.place().await?;
        let mut columns = target.columns(table).await?;
        let is_new = columns.is_empty();
        if !is_new && place.is_none() && !(options.types.is_empty() && options.key.is_empty()) {
            observer.note(&format!(
                "{table} exists, so --types and --primary-key do not change its columns or its key"
            ));
        }
        let resume = match place {
            Some(place) if !is_new => place,
            _ => {
                let mut make = Vec::new();
                if is_new {
                    let guessed = source.guess_columns(&mut || observer.survey())?;
                    make.push(columns::create(table, &guessed, &options)?);
                }
                target.enter(&make, place.is_some()).await?;
                ImportCheckpoint::default()
            }
        };
        if is_new {
            columns = target.columns(table).await?;
        }
        let made = Vec::from_iter(is_new.then(|| table.to_owned()));
        let destination = Destination { table: table.to_owned(), columns, options };
        let feed: ReadSource = Box::new(move |packer| source.feed(&destination, packer));
        let fraction = Box::new(move || meter.part());
        Ok(Import { target, resume, preamble: made.len(), made, before: &[], feed, fraction })
    }

    /// Prepares to copy a SQLite file, except for the tables and triggers in `exclude`.
    pub async fn of_sqlite(
        client: Client,
        path: &Path,
        exclude: &[String],
        observer: &mut impl Observer,
    ) -> Result<Import, Failure> {
        // Files of the same name in different folders get separate checkpoints.
        let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let target = ImportTarget::new(client, format!("file {}", whole.display()));
        let versions =
            [target.pragma("user_version").await?, target.pragma("application_id").await?];
        let mut file = file::SqliteFile::open(path, exclude, versions)?;
        if target.has_many_writers().await? {
            file.prepare_for_many_writers()?;
        }
        note_limitations(&file, path, observer);
        let names = target.names().await?;
        let there = |table: &str| names.iter().any(|name| name.eq_ignore_ascii_case(table));
        let place = target.place().await?;
        let is_there = file.tables().next().is_none_or(there);
        if !is_there && place.is_some_and(|place| place.items > 0) {
            return Err(changed());
        }
        if place.is_none() {
            if let Some(taken) = file.tables().find(|table| there(table)) {
                return Err(Failure::new(
                    Exit::Usage,
                    codes::IMPORT_TABLE_EXISTS,
                    &format!("the database has a table {taken} already"),
                    "import into an empty database, drop the table, or leave it out with --exclude",
                ));
            }
            target.enter(&[], false).await?;
        }
        let resume = place.unwrap_or_default();
        let (read, size) = (file.read.clone(), file.size);
        let fraction =
            Box::new(move || Some(read.load(Ordering::Relaxed) as f64 / size?.max(1) as f64));
        let made = file.tables().map(str::to_owned).collect();
        let preamble = file.preamble().count();
        let feed: ReadSource =
            Box::new(move |packer| file.feed(packer).map(|()| file.recomputed_columns()));
        let before = &["PRAGMA foreign_keys = OFF"];
        Ok(Import { target, resume, made, preamble, before, feed, fraction })
    }

    /// Sends requests of about `batch` bytes. Cleans up if the import fails before the first row.
    pub async fn run(
        mut self,
        batch: usize,
        stop: &AtomicBool,
        observer: &mut impl Observer,
    ) -> Result<(), Failure> {
        let (target, made) = (self.target.clone(), std::mem::take(&mut self.made));
        let preamble = self.preamble as u64;
        let mut reached = self.resume;
        let ended = self.transfer(batch, stop, &mut reached, observer).await;
        // Views and triggers already imported from a file without rows stay, and the next run resumes after them.
        if ended.is_err() && reached.rows == 0 && reached.items <= preamble {
            target.forget_start(reached, &made).await;
        }
        ended
    }

    /// Reads on one thread and sends on another, tracking the checkpoint reached.
    async fn transfer(
        self,
        batch: usize,
        stop: &AtomicBool,
        reached: &mut ImportCheckpoint,
        observer: &mut impl Observer,
    ) -> Result<(), Failure> {
        let Import { target, resume, before, feed, fraction, .. } = self;
        observer.begin(resume.rows);
        let (sender, mut packed) = channel(AHEAD);
        let batch = Arc::new(AtomicUsize::new(batch));
        let mut packer = Packer::new(sender, before, batch.clone(), resume);
        let reader = std::thread::Builder::new().name("import".into()).spawn(move || {
            let notes = feed(&mut packer)?;
            Ok::<_, Failure>((packer.finish()?, notes))
        })?;
        let mut committed = Ok(());
        let mut table = None;
        while let Some(packed) = packed.recv().await {
            committed = commit_in_parts(&target, packed, &batch, stop, |part| {
                *reached = part.to;
                if let Some(StatementOrigin::Rows(goal, _)) = part.about.last() {
                    table = Some(goal.table.clone());
                }
                observer.committed(table.as_deref(), part.to.rows, fraction());
            })
            .await;
            if committed.is_err() {
                break;
            }
        }
        drop(packed);
        observer.end();
        // Report the node's error first: it causes the reader's.
        committed?;
        let panicked = |_| {
            Failure::new(Exit::No, codes::INTERNAL, "internal error while reading the source", "")
        };
        let read = reader.join().map_err(panicked)?;
        let (end, notes) = read.map_err(|failure| with_rows_kept(failure, reached.rows))?;
        observer.succeeded(end.rows, &notes)?;
        if let Some(left_over) = target.leave().await {
            observer.note(&left_over);
        }
        Ok(())
    }
}

/// Adds to an error in the source that the import is partly done, if it is. A changed source cannot resume.
fn with_rows_kept(mut failure: Failure, rows: u64) -> Failure {
    if rows > 0 && !failure.text.contains(codes::IMPORT_SOURCE_CHANGED) {
        let rows = counted(rows as usize, "row");
        failure.text += &format!("\n  {rows} imported so far; the next run resumes after them");
    }
    failure
}

fn note_limitations(file: &file::SqliteFile, path: &Path, observer: &mut impl Observer) {
    if file.locks {
        observer.note(&format!(
            "other programs cannot write to {} until this import ends; after PRAGMA journal_mode = WAL in that \
             file they can",
            path.display()
        ));
    }
    for (what, names) in [
        ("--exclude has no effect for names that the file does not have", &file.unknown_excludes),
        ("also left out, because they use excluded tables", &file.broken),
        (
            "left out, because a node allows no triggers or indexes on shadow tables",
            &file.on_shadows,
        ),
        ("these views cannot be read, since a node lacks their functions", &file.unreadable_views),
    ] {
        if !names.is_empty() {
            observer.note(&format!("{what}: {}", names.join(", ")));
        }
    }
}

/// Commits a transaction, or its halves if it is too large, and so on. Each refusal also lowers `batch`.
async fn commit_in_parts(
    target: &ImportTarget,
    whole: Packed,
    batch: &AtomicUsize,
    stop: &AtomicBool,
    mut committed: impl FnMut(&Packed),
) -> Result<(), Failure> {
    let mut parts = vec![whole];
    while let Some(part) = parts.pop() {
        check(stop)?;
        // It was packed before a refusal, and would be refused too.
        if part.transaction.size() > batch.load(Ordering::Relaxed) / 2 * 3
            && let Some([first, second]) = part.halves()
        {
            parts.extend([second, first]);
            continue;
        }
        match target.commit(&part).await? {
            Sent::Committed => committed(&part),
            Sent::Split(halves) => {
                batch.fetch_min(part.transaction.size() / 2, Ordering::Relaxed);
                let [first, second] = *halves;
                parts.extend([second, first]);
            }
        }
    }
    Ok(())
}
