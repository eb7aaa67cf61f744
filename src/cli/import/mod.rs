//! `import`: the rows of a CSV file, or all of a SQLite file, into a database of a node.
//!
//! ```text
//! records   CSV text ─┐
//! beginning delimiter │
//! encodings hints     │
//! guess     types     ├ sheet ─┐
//! kinds     values    ┘        ├ items ──────────────── target ─────────── node
//! file      a SQLite file ─────┘ transactions of a size, each with its place, once
//! ```
//!
//! The source is read on a thread of its own, so that the next transaction is written while the last one runs;
//! two wait at most. An import that is stopped, at either end and whenever, is gone on with by the same command:
//! see [`target`] for how a place is kept, and [`items`] for how it is found again.
//!
//! Nothing is half-done beyond whole transactions: what is refused (a malformed line, a constraint) leaves those
//! before it in, and says how many rows that is.
//!
//! Left out: rows that are passed over where they are refused, other databases as sources (`sync` reads
//! those), more than one request at a time: the node writes one after the other anyway.

mod arguments;
mod beginning;
mod encodings;
mod file;
mod guess;
mod items;
mod kinds;
mod needs;
mod records;
mod refused;
mod sheet;
mod show;
mod target;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::mpsc::channel;

pub use arguments::Import;
use arguments::Reading;

use super::exit::{Exit, Failure, Outcome};
use super::output::note;
use super::runtime::block_on;
use super::runtime::stop_on_signals;
use crate::client::Client;
use items::{Packer, Place, changed};
use show::Show;
use target::{Target, check};

/// A transaction, or an index over many rows, may take minutes.
const TIMEOUT: Duration = Duration::from_secs(900);
/// Bytes of a request.
const BATCH: usize = 2 << 20;
/// Transactions that are written and wait for the one that runs.
const AHEAD: usize = 2;

/// Reads a source to its end; what is to be said of it.
type Feed = Box<dyn FnOnce(&mut Packer) -> Result<Vec<String>, Failure> + Send>;

/// An import that is about to begin.
struct Job {
    target: Target,
    /// Where it goes on.
    resume: Place,
    /// The tables that are made for it, before any row.
    made: Vec<String>,
    /// What runs in front of each transaction.
    before: &'static [&'static str],
    feed: Feed,
    show: Show,
}

/// Imports.
pub fn run(arguments: &Import) -> Outcome {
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
        carry(job, arguments.batch, &stop).await
    })
}

/// Brings the rows of a CSV file into a table, with nothing said about how it is to be read.
pub async fn sheet_into(client: Client, path: &Path, table: &str) -> Result<(), Failure> {
    let job = sheet_job(&Reading::default(), false, client, path, table).await?;
    carry(job, BATCH, &AtomicBool::new(false)).await.map(drop)
}

async fn sheet_job(
    reading: &Reading,
    json: bool,
    client: Client,
    path: &Path,
    table: &str,
) -> Result<Job, Failure> {
    file::check_name(table, "name another table")?;
    let sheet = sheet::Sheet::open(path, reading)?;
    let target = Target::new(client, format!("table {}", table.to_ascii_lowercase()));
    let place = target.place().await?;
    let mut columns = target.columns(table).await?;
    let is_new = columns.is_empty();
    let resume = match place {
        Some(place) if !is_new => place,
        _ => {
            let make = if is_new { vec![sheet.create(table)] } else { Vec::new() };
            target.enter(&make, place.is_some()).await?;
            Place::default()
        }
    };
    if is_new {
        columns = target.columns(table).await?;
    }
    let meter = sheet.meter.clone();
    let show = Show::new(json, Box::new(move || meter.part()), resume);
    let table = table.to_owned();
    let made = if is_new { vec![table.clone()] } else { Vec::new() };
    let feed: Feed = Box::new(move |packer| sheet.feed(&table, &columns, packer));
    Ok(Job { target, resume, made, before: &[], feed, show })
}

async fn file_job(arguments: &Import, client: Client, path: &Path) -> Result<Job, Failure> {
    // Of files with one name in several folders each has a place of its own.
    let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let target = Target::new(client, format!("file {}", whole.display()));
    let versions = [target.pragma("user_version").await?, target.pragma("application_id").await?];
    let file = file::File::open(path, &arguments.exclude, versions)?;
    if file.locks {
        note(format_args!(
            "note: other programs cannot write to {} until this import ends; after PRAGMA journal_mode = WAL in that \
             file they can",
            path.display()
        ));
    }
    if !file.broken.is_empty() {
        note(format_args!(
            "note: left out, too, since they use tables that are: {}",
            file.broken.join(", ")
        ));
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
                "IMPORT_TABLE_EXISTS",
                &format!("the database has a table {taken} already"),
                "import into an empty database, drop the table, or leave it out with --exclude",
            ));
        }
        target.enter(&[], false).await?;
    }
    let resume = place.unwrap_or_default();
    let (read, size) = (file.read.clone(), file.size);
    let part = move || Some(read.load(Ordering::Relaxed) as f64 / size?.max(1) as f64);
    let show = Show::new(arguments.json, Box::new(part), resume);
    let made = file.tables().map(str::to_owned).collect();
    let feed: Feed = Box::new(move |packer| file.feed(packer).map(|()| Vec::new()));
    Ok(Job { target, resume, made, before: &["PRAGMA foreign_keys = OFF"], feed, show })
}

/// Carries an import out. One that fails with no row in leaves nothing behind.
async fn carry(mut job: Job, batch: usize, stop: &AtomicBool) -> Outcome {
    let (target, made) = (job.target.clone(), std::mem::take(&mut job.made));
    let mut reached = job.resume;
    let ended = carry_all(job, batch, stop, &mut reached).await;
    // Beyond the tables, a file without rows has views and triggers: those stay, and are gone on with.
    if ended.is_err() && reached.rows == 0 && reached.items <= made.len() as u64 {
        target.forget_start(reached, &made).await;
    }
    ended
}

/// Reads on one thread what is brought in on another; keeps the place that it has reached.
async fn carry_all(job: Job, batch: usize, stop: &AtomicBool, reached: &mut Place) -> Outcome {
    let Job { target, resume, before, feed, mut show, .. } = job;
    let (sender, mut packed) = channel(AHEAD);
    let mut packer = Packer::new(sender, before, batch, resume);
    let reader = std::thread::Builder::new().name("import".into()).spawn(move || {
        let notes = feed(&mut packer)?;
        Ok::<_, Failure>((packer.finish()?, notes))
    })?;
    let mut brought = Ok(());
    while let Some(packed) = packed.recv().await {
        brought = match check(stop) {
            Ok(()) => target.bring(&packed).await,
            stopped => stopped,
        };
        if brought.is_err() {
            break;
        }
        *reached = packed.to;
        show.brought(&packed);
    }
    drop(packed);
    show.clear();
    // Why the node took no more comes before that nobody took what was read.
    brought?;
    let panicked = |_| Failure::new(Exit::No, "INTERNAL", "reading the source met a bug", "");
    let (end, notes) = reader.join().map_err(panicked)??;
    show.done(end, &notes)?;
    target.leave().await;
    Ok(Exit::Yes)
}
