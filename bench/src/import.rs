//! `syncline import` of all flights, beside plain SQLite doing the same inserts.
//!
//! Both read the same gzipped CSV, find NULL where it says `NA`, and commit durably after as many rows as one
//! request of ours holds; the baseline with a prepared statement in one process, ours over HTTP into a node,
//! which keeps a log and a digest of what comes in. The time is from the command's start to its end.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use rusqlite::Connection;

use crate::node::Node;
use crate::table::{Row, count, median, per_second};
use crate::{Result, Settings};

/// What to bring in.
#[derive(clap::Args)]
pub struct Args {
    /// A gzipped CSV file with a header.
    #[arg(long, default_value = "data/flights.csv.gz")]
    csv: PathBuf,
    /// Rows of a transaction of the baseline: about what 2 MiB of ours hold.
    #[arg(long, default_value_t = 2_600)]
    batch: usize,
}

/// The `import` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let (mut ours, mut base, mut rows) = (Vec::new(), Vec::new(), 0);
    for _ in 0..settings.runs {
        let dir = settings.fresh_dir()?;
        let node = Node::start(settings, dir.path(), None)?;
        let (came, rate) = imported(settings, args, &node)?;
        let create = table_of(&dir.path().join("main.db"))?;
        node.process.terminate()?;
        let (inserted, plain) = inserted(args, &dir.path().join("plain.db"), &create)?;
        if came != inserted {
            return Err(format!("{came} rows were imported, {inserted} inserted").into());
        }
        rows = came;
        ours.push(rate);
        base.push(plain);
    }
    let (ours, base) = (median(&ours), median(&base));
    let row = Row {
        what: format!(
            "import: {} flights of 19 columns, {}",
            count(rows as f64),
            settings.sync_label()
        ),
        ours: per_second(ours),
        baseline: format!("{} plain SQLite", per_second(base)),
        ratio: Some(ours / base),
        notes: format!(
            "gunzip and CSV in both; transactions of {} rows in the baseline",
            args.batch
        ),
    };
    row.publish(settings)
}

/// Ours: the rows and how many a second.
fn imported(settings: &Settings, args: &Args, node: &Node) -> Result<(u64, f64)> {
    let started = Instant::now();
    let output = Command::new(&settings.syncline)
        .arg("import")
        .arg(format!("http://{}", node.address))
        .arg("--csv")
        .arg(&args.csv)
        .args(["--table", "flights", "--null", "NA", "--json"])
        .output()?;
    let seconds = started.elapsed().as_secs_f64();
    let text = String::from_utf8(output.stdout)?;
    let summary: serde_json::Value = serde_json::from_str(text.trim())
        .map_err(|_| format!("{text}{}", String::from_utf8_lossy(&output.stderr)))?;
    let rows = summary["rows"].as_u64().ok_or("the import says no rows")?;
    Ok((rows, rows as f64 / seconds))
}

/// The table as the import made it.
fn table_of(database: &Path) -> Result<String> {
    let db = Connection::open(database)?;
    let sql = "SELECT sql FROM sqlite_schema WHERE name = 'flights'";
    Ok(db.query_row(sql, [], |row| row.get(0))?)
}

/// The baseline: the same rows by a prepared statement.
fn inserted(args: &Args, database: &Path, create: &str) -> Result<(u64, f64)> {
    let started = Instant::now();
    let db = Connection::open(database)?;
    db.pragma_update(None, "journal_mode", "WAL")?;
    db.pragma_update(None, "synchronous", "FULL")?;
    db.execute(create, [])?;
    let gzip = flate2::read::GzDecoder::new(std::fs::File::open(&args.csv)?);
    let mut reader = csv::Reader::from_reader(gzip);
    let marks = vec!["?"; reader.headers()?.len()].join(",");
    let mut insert = db.prepare(&format!("INSERT INTO flights VALUES ({marks})"))?;
    let (mut record, mut rows) = (csv::StringRecord::new(), 0);
    db.execute_batch("BEGIN")?;
    while reader.read_record(&mut record)? {
        for (i, cell) in record.iter().enumerate() {
            insert.raw_bind_parameter(i + 1, (cell != "NA").then_some(cell))?;
        }
        insert.raw_execute()?;
        rows += 1;
        if rows % args.batch as u64 == 0 {
            db.execute_batch("COMMIT; BEGIN")?;
        }
    }
    db.execute_batch("COMMIT")?;
    Ok((rows, rows as f64 / started.elapsed().as_secs_f64()))
}
