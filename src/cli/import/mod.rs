//! `import`: loads a CSV or SQLite file into a node's database.
//!
//! ```text
//! records   CSV text ─┐
//! dialect   delimiter │
//! encodings hints     │
//! guess     types     ├ sheet ─┐
//! kinds     values    ┘        ├ items ──────────────── target ─────────── node
//! file      a SQLite file ─────┘ transactions, each with its checkpoint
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

mod arguments;
mod contentless;
mod dependents;
mod dialect;
mod encodings;
mod file;
mod guess;
mod items;
mod kinds;
mod order;
mod progress;
mod records;
mod refused;
mod sheet;
mod target;
mod virtual_tables;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::mpsc::channel;

use arguments::CsvArgs;
pub use arguments::ImportArgs;

use super::exit::{Exit, Failure, Outcome};
use super::output::note;
use super::runtime::{block_on, stop_on_signals};
use crate::client::Client;
use crate::codes;
use crate::quoting;
use items::{ImportCheckpoint, Packed, Packer, changed};
use progress::ImportProgress;
use target::{ImportTarget, Sent, check};

/// A transaction, or an index over many rows, may take minutes.
const TIMEOUT: Duration = Duration::from_secs(900);
/// Bytes of a request.
const BATCH: usize = 2 << 20;
/// How many prepared transactions may be queued.
const AHEAD: usize = 2;

/// Reads a whole source and returns notes for the user.
type ReadSource = Box<dyn FnOnce(&mut Packer) -> Result<Vec<String>, Failure> + Send>;

struct ImportJob {
    target: ImportTarget,
    resume: ImportCheckpoint,
    /// The tables that are made for it, before any row.
    made: Vec<String>,
    /// How many statements come before the first row.
    preamble: usize,
    /// What runs in front of each transaction.
    before: &'static [&'static str],
    feed: ReadSource,
    show: ImportProgress,
}

pub fn run(arguments: &ImportArgs) -> Outcome {
    let client = arguments.node.client(TIMEOUT)?;
    let stop = stop_on_signals()?;
    block_on(async {
        let job = match (&arguments.csv, &arguments.sqlite, &arguments.table) {
            (_, Some(path), _) => file_job(arguments, client, path).await?,
            (Some(path), _, Some(table)) => {
                sheet_job(&arguments.reading, arguments.json, client, path, table).await?
            }
            _ => unreachable!("clap asks for one of them"),
        };
        run_job(job, arguments.batch, &stop).await
    })
}

/// Imports a CSV file with default options.
pub async fn sheet_into(client: Client, path: &Path, table: &str) -> Result<(), Failure> {
    let job = sheet_job(&CsvArgs::default(), false, client, path, table).await?;
    run_job(job, BATCH, &AtomicBool::new(false)).await.map(drop)
}

async fn sheet_job(
    reading: &CsvArgs,
    json: bool,
    client: Client,
    path: &Path,
    table: &str,
) -> Result<ImportJob, Failure> {
    file::check_name(table, "name another table")?;
    let sheet = sheet::CsvSource::open(path, reading)?;
    let target = ImportTarget::new(client, format!("table {}", table.to_ascii_lowercase()));
    let place = target.place().await?;
    let mut columns = target.columns(table).await?;
    let is_new = columns.is_empty();
    if !is_new && place.is_none() && !(reading.types.is_empty() && reading.primary_key.is_empty()) {
        note(format_args!(
            "note: {table} exists, so --types and --primary-key do not change its columns or its key"
        ));
    }
    let resume = match place {
        Some(place) if !is_new => place,
        _ => {
            let make = if is_new { vec![sheet.create(table)] } else { Vec::new() };
            target.enter(&make, place.is_some()).await?;
            ImportCheckpoint::default()
        }
    };
    if is_new {
        columns = target.columns(table).await?;
    }
    let meter = sheet.meter.clone();
    let show = ImportProgress::new(json, Box::new(move || meter.part()), resume);
    let table = table.to_owned();
    let made = if is_new { vec![table.clone()] } else { Vec::new() };
    let feed: ReadSource = Box::new(move |packer| sheet.feed(&table, &columns, packer));
    Ok(ImportJob { target, resume, preamble: made.len(), made, before: &[], feed, show })
}

async fn file_job(
    arguments: &ImportArgs,
    client: Client,
    path: &Path,
) -> Result<ImportJob, Failure> {
    // Files of the same name in different folders get separate checkpoints.
    let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let target = ImportTarget::new(client, format!("file {}", whole.display()));
    let versions = [target.pragma("user_version").await?, target.pragma("application_id").await?];
    let mut file = file::SqliteFile::open(path, &quoting::items(&arguments.exclude), versions)?;
    if target.has_many_writers().await? {
        file.prepare_for_many_writers()?;
    }
    if file.locks {
        note(format_args!(
            "note: other programs cannot write to {} until this import ends; after PRAGMA journal_mode = WAL in that \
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
            note(format_args!("note: {what}: {}", names.join(", ")));
        }
    }
    let names = target.names().await?;
    let there = |table: &str| names.iter().any(|name| name.eq_ignore_ascii_case(table));
    let place = target.place().await?;
    let is_there = file.tables().next().is_none_or(there);
    if !is_there && place.is_some_and(|place| place.items > 0) {
        return Err(changed());
    }
    let begun = place.is_some();
    if !begun {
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
    let part = move || Some(read.load(Ordering::Relaxed) as f64 / size?.max(1) as f64);
    let show = ImportProgress::new(arguments.json, Box::new(part), resume);
    let made = file.tables().map(str::to_owned).collect();
    let preamble = file.preamble().count();
    let feed: ReadSource =
        Box::new(move |packer| file.feed(packer).map(|()| file.recomputed_columns()));
    let before = &["PRAGMA foreign_keys = OFF"];
    Ok(ImportJob { target, resume, made, preamble, before, feed, show })
}

/// Runs an import, and cleans up if it fails before the first row.
async fn run_job(mut job: ImportJob, batch: usize, stop: &AtomicBool) -> Outcome {
    let (target, made) = (job.target.clone(), std::mem::take(&mut job.made));
    let preamble = job.preamble as u64;
    let mut reached = job.resume;
    let ended = transfer(job, batch, stop, &mut reached).await;
    // Views and triggers already imported from a file without rows stay, and the next run resumes after them.
    if ended.is_err() && reached.rows == 0 && reached.items <= preamble {
        target.forget_start(reached, &made).await;
    }
    ended
}

/// Reads on one thread and sends on another, tracking the checkpoint reached.
async fn transfer(
    job: ImportJob,
    batch: usize,
    stop: &AtomicBool,
    reached: &mut ImportCheckpoint,
) -> Outcome {
    let ImportJob { target, resume, before, feed, mut show, .. } = job;
    let (sender, mut packed) = channel(AHEAD);
    let batch = Arc::new(AtomicUsize::new(batch));
    let mut packer = Packer::new(sender, before, batch.clone(), resume);
    let reader = std::thread::Builder::new().name("import".into()).spawn(move || {
        let notes = feed(&mut packer)?;
        Ok::<_, Failure>((packer.finish()?, notes))
    })?;
    let mut committed = Ok(());
    while let Some(packed) = packed.recv().await {
        committed = commit_in_parts(&target, packed, &batch, stop, |part| {
            *reached = part.to;
            show.committed(part);
        })
        .await;
        if committed.is_err() {
            break;
        }
    }
    drop(packed);
    show.clear();
    // Report the node's error first: it causes the reader's.
    committed?;
    let panicked =
        |_| Failure::new(Exit::No, codes::INTERNAL, "internal error while reading the source", "");
    let (end, notes) = reader.join().map_err(panicked)??;
    show.done(end, &notes)?;
    target.leave().await;
    Ok(Exit::Yes)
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
