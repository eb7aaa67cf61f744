//! A continuous backup to a folder, beside Litestream.
//!
//! Both back up the flights, and get the same updates of uniformly random rows at the same moments. Litestream's database
//! is an export of ours.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rusqlite::Connection;
use serde_json::Value;

use crate::node::{Node, Process, exchange, get, wait_until};
use crate::table::{Row, count, medians};
use crate::{Result, Settings, http, load, workload};

const UPDATES_A_SECOND: u32 = 100;
const PATIENCE: Duration = Duration::from_secs(120);

/// What to back up.
#[derive(clap::Args)]
pub struct Args {
    /// A gzipped CSV file of flights.
    #[arg(long, default_value = "data/flights.csv.gz")]
    csv: PathBuf,
    /// The program of Litestream 0.5.
    #[arg(long, default_value = "litestream")]
    litestream: PathBuf,
    /// Seconds of updates. With 0, only the writer's rate is measured.
    #[arg(long, default_value_t = 60)]
    updating: u32,
}

/// The `backup` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    if args.updating > 0 {
        beside_litestream(settings, args)?;
    }
    under_full_load(settings, &args.csv)
}

fn succeed(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// A node in `dir` that has all flights, and backs up to `place` if there is one.
pub fn node_with_flights(
    settings: &Settings,
    csv: &Path,
    dir: &Path,
    place: Option<&Path>,
) -> Result<Node> {
    let node = Node::start(settings, dir, None)?;
    let url = format!("http://{}", node.address);
    let import = ["import", &url, "--table", "flights", "--null", "NA", "--csv"];
    succeed(Command::new(&settings.syncline).args(import).arg(csv))?;
    node.sql(&[workload::CREATE])?;
    node.process.terminate()?;
    let config = place.map(|place| format!("[databases.main.backup]\nto = {place:?}\n"));
    let node = Node::start(settings, dir, config.as_deref())?;
    if place.is_some() {
        wait_backed_up(&node)?;
    }
    Ok(node)
}

/// Waits until the node's backup lacks no commit.
pub fn wait_backed_up(node: &Node) -> Result<()> {
    wait_until("the backup has all", PATIENCE, || {
        let status = exchange(node.admin, get(node.admin, "/v1/status").as_bytes())?;
        Ok(serde_json::from_str::<Value>(&status)?["databases"][0]["backup"]["behind"] == 0)
    })
}

/// The bytes of the files below `folder` whose paths are wanted.
pub fn bytes_below(folder: &Path, is_wanted: fn(&str) -> bool) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            bytes += bytes_below(&path, is_wanted)?;
        } else if is_wanted(&path.to_string_lossy()) {
            bytes += path.metadata()?.len();
        }
    }
    Ok(bytes)
}

fn beside_litestream(settings: &Settings, args: &Args) -> Result<()> {
    let dir = settings.fresh_dir()?;
    let [ours, theirs, plain, restored] =
        ["ours", "theirs", "plain.db", "restored.db"].map(|name| dir.path().join(name));
    let syncline = || Command::new(&settings.syncline);
    let litestream = || Command::new(&args.litestream);
    let baseline = format!("Litestream {}", succeed(litestream().arg("version"))?.trim());
    let replica = format!("file://{}", theirs.display());

    let node = node_with_flights(settings, &args.csv, dir.path(), Some(&ours))?;
    succeed(syncline().args(["export", &format!("http://{}", node.address), "--to"]).arg(&plain))?;
    let database = Connection::open(&plain)?;
    database.pragma_update(None, "journal_mode", "WAL")?;
    let mut replicate = litestream();
    replicate.arg("replicate").arg(&plain).arg(&replica).stdout(Stdio::null());
    let replicating = Process(replicate.spawn()?);
    wait_until("Litestream's first file", PATIENCE, || {
        Ok(bytes_below(&theirs, |path| path.ends_with(".ltx"))? > 0)
    })?;

    update_both(&node, &database, args.updating)?;
    wait_backed_up(&node)?;
    let expected = sum(&database)?;
    wait_until("Litestream has every update", PATIENCE, || {
        succeed(litestream().args(["restore", "-o"]).arg(&restored).arg(&replica))?;
        let found = sum(&Connection::open(&restored)?)?;
        std::fs::remove_file(&restored)?;
        Ok(found == expected)
    })?;
    replicating.terminate()?;
    node.process.terminate()?;

    // Each of Litestream's files that begins at transaction 1 counts as its first snapshot.
    let our_bytes = bytes_below(&ours, |path| path.contains("/commits/"))? as f64;
    let their_bytes = bytes_below(&theirs, |path| !path.contains("/0000000000000001-"))? as f64;
    let stored = Row {
        what: format!(
            "backup: bytes stored for {} s of {UPDATES_A_SECOND} updates a second",
            args.updating
        ),
        ours: format!("{} KiB", count(our_bytes / 1024.0)),
        baseline: format!("{} KiB {baseline}", count(their_bytes / 1024.0)),
        ratio: Some(their_bytes / our_bytes),
        notes: "one run; without the first snapshots".into(),
    };
    stored.publish(settings)?;

    let timed = |restore: &mut Command, checks_integrity: bool| -> Result<f64> {
        let began = Instant::now();
        succeed(restore)?;
        let file = Connection::open(&restored)?;
        if checks_integrity {
            file.query_row("PRAGMA integrity_check", [], |_| Ok(()))?;
        }
        let seconds = began.elapsed().as_secs_f64();
        if sum(&file)? != expected {
            return Err(format!("{restore:?} has lost updates").into());
        }
        drop(file);
        std::fs::remove_file(&restored)?;
        Ok(seconds)
    };
    let [our_time, their_time] = medians(settings, || {
        Ok([
            timed(syncline().arg("restore").arg(&ours).arg("--to").arg(&restored), false)?,
            timed(litestream().args(["restore", "-o"]).arg(&restored).arg(&replica), true)?,
        ])
    })?;
    let restoring = Row {
        what: format!("backup: restoring and checking the latest state, {}", settings.sync_label()),
        ours: format!("{our_time:.2} s"),
        baseline: format!("{their_time:.2} s {baseline}, and `integrity_check`"),
        ratio: Some(their_time / our_time),
        notes: String::new(),
    };
    restoring.publish(settings)
}

fn sum(file: &Connection) -> Result<f64> {
    Ok(file.query_row("SELECT total(dep_delay) FROM flights", [], |row| row.get(0))?)
}

/// Yields the number of each update when it is due.
fn paced_turns(seconds: u32) -> impl Iterator<Item = u32> {
    let began = Instant::now();
    (0..seconds * UPDATES_A_SECOND).inspect(move |turn| {
        let due = began + Duration::from_secs((*turn).into()) / UPDATES_A_SECOND;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    })
}

/// Updates scattered flights, the same ones at every node and in every run. Returns the number of updates.
pub fn update_alike(nodes: &[Node], seconds: u32) -> Result<u32> {
    const PRIME_STRIDE: u32 = 104_729;
    for turn in paced_turns(seconds) {
        let row = format!("1 + {turn} * {PRIME_STRIDE} % (SELECT max(rowid) FROM flights)");
        let sql = format!("UPDATE flights SET dep_delay = {} WHERE rowid = {row}", turn % 500);
        for node in nodes {
            node.sql(&[&sql])?;
        }
    }
    Ok(seconds * UPDATES_A_SECOND)
}

fn update_both(node: &Node, database: &Connection, seconds: u32) -> Result<()> {
    let rows: i64 = database.query_row("SELECT max(rowid) FROM flights", [], |row| row.get(0))?;
    for turn in paced_turns(seconds) {
        let row: i64 =
            database.query_row("SELECT 1 + abs(random() % ?1)", [rows], |row| row.get(0))?;
        let sql = format!("UPDATE flights SET dep_delay = {} WHERE rowid = {row}", turn % 500);
        node.sql(&[&sql])?;
        database.execute(&sql, [])?;
    }
    Ok(())
}

/// Two nodes with the flights take turns under the load of the `http` command.
fn under_full_load(settings: &Settings, csv: &Path) -> Result<()> {
    let (one, other) = (settings.fresh_dir()?, settings.fresh_dir()?);
    let backed_up = node_with_flights(settings, csv, one.path(), Some(&one.path().join("place")))?;
    let alone = node_with_flights(settings, csv, other.path(), None)?;
    let rate = |node: &Node| -> Result<f64> {
        Ok(http::load(settings, node.address, 64, load::Kind::Insert, &[])?.rate)
    };
    let rates = medians(settings, || {
        let with_backup = rate(&backed_up)?;
        wait_backed_up(&backed_up)?;
        Ok([with_backup, rate(&alone)?])
    })?;
    Row::rates(settings, "backup: inserts, 64 clients", rates, "without a backup").publish(settings)
}
