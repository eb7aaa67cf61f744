//! Many writers. The first node also keeps their stream, and all share this machine's cores and disk.
//!
//! Each rate includes the time until every writer has merged everything.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rusqlite::{Connection, OpenFlags};
use serde_json::Value;
use syncline_engine::{Database, DatabaseOptions, WritersOptions};

use crate::engine::{Drive, drive_clients};
use crate::leader::member::{LONG, SHORT};
use crate::load::{self, Kind};
use crate::mariadb::Galera;
use crate::node::{Node, exchange, exchange_on, free_address, get, wait_for, wait_until};
use crate::table::{Latencies, Row, medians, per_second};
use crate::workload::{self, Writer};
use crate::{Result, Settings, http};

const CLIENTS: usize = 64;

/// Which measurements to take.
#[derive(clap::Args)]
pub struct Args {
    /// Only these parts.
    #[arg(long, value_delimiter = ',', default_values = ["http", "engine", "galera", "visible", "state", "schema"])]
    only: Vec<Part>,
    /// The file that `schema` imports. The default is a generated one with about as many objects as django-oscar has.
    #[arg(long)]
    sqlite: Option<PathBuf>,
}

#[derive(clap::ValueEnum, Clone, Copy)]
enum Part {
    Http,
    Engine,
    Galera,
    Visible,
    State,
    Schema,
}

/// The `writers` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    args.only.iter().try_for_each(|part| {
        match part {
            Part::Http => over_http(settings),
            Part::Engine => in_process(settings),
            Part::Galera => beside_galera(settings),
            Part::Visible => visible(settings),
            Part::State => state(settings),
            Part::Schema => schema(settings, args.sqlite.as_deref()),
        }?
        .publish(settings)
    })
}

fn table() -> String {
    workload::CREATE.replace("PRIMARY KEY", "PRIMARY KEY AUTOINCREMENT")
}

struct Writers {
    nodes: Vec<Node>,
    dir: tempfile::TempDir,
}

impl Writers {
    /// With 0 writers, it is one plain node.
    fn start(settings: &Settings, writers: usize) -> Result<Writers> {
        // The files of the last measurement must not be written back or freed during this one.
        // SAFETY: it has no arguments.
        unsafe { libc::sync() };
        let (dir, first) = (settings.fresh_dir()?, free_address()?);
        let start = |i: usize| {
            let (folder, config) = (
                dir.path().join(i.to_string()),
                format!(
                    "[node]\nname = 'w{i}'\n[databases.main]\npreset = 'writers'\nqueue = 'http://{first}'"
                ),
            );
            std::fs::create_dir(&folder)?;
            let node = Node::spawn_at(
                if i == 0 { first } else { free_address()? },
                settings,
                &folder,
                (writers > 0).then_some(&config),
            )?;
            wait_for(node.address, "/ready", SHORT).map(|_| node)
        };
        let all = Writers { nodes: (0..writers.max(1)).map(start).collect::<Result<_>>()?, dir };
        all.nodes[0].sql(&[&table()])?;
        all.nodes.iter().try_for_each(|node| {
            wait_until("the table", SHORT, || {
                node.sql(&["INSERT INTO bench (client, body) VALUES (0, '')"]).map(|_| true)
            })
        })?;
        all.wait_merged().map(|()| all)
    }

    fn wait_merged(&self) -> Result<()> {
        let status = |Node { admin, .. }: &Node| {
            Ok(serde_json::from_str::<Value>(&exchange(
                *admin,
                get(*admin, "/v1/status").as_bytes(),
            )?)?["databases"][0]
                .take())
        };
        wait_until("equal writers", LONG, || {
            let all = self.nodes.iter().map(status).collect::<Result<Vec<_>>>()?;
            Ok(all.iter().all(|it| {
                it["tables"] == all[0]["tables"]
                    && it["held"] == 0
                    && it["writers"]["unconfirmed"].as_u64() < Some(1)
            }))
        })
    }

    /// Inserts a second at the first `loaded` nodes together.
    fn rate(&self, settings: &Settings, loaded: usize, more: &[&str]) -> Result<f64> {
        let rate = std::thread::scope(|scope| {
            let loads: Vec<_> = self.nodes[..loaded]
                .iter()
                .map(|node| {
                    scope.spawn(|| http::load(settings, node.address, CLIENTS, Kind::Insert, more))
                })
                .collect();
            loads
                .into_iter()
                .map(|load| Ok(load.join().expect("it does not panic")?.rate))
                .sum::<Result<f64>>()
        })?;
        with_tail(settings, rate, || self.wait_merged())
    }
}

fn with_tail(settings: &Settings, rate: f64, wait: impl FnOnce() -> Result<()>) -> Result<f64> {
    let ended = Instant::now();
    wait().map(|()| rate * settings.seconds / (settings.seconds + ended.elapsed().as_secs_f64()))
}

/// Inserts a second at three writers together.
pub fn rate_of_three(settings: &Settings) -> Result<f64> {
    Writers::start(settings, 3)?.rate(settings, 3, &[])
}

fn over_http(settings: &Settings) -> Result<Row> {
    let rate = |writers| Writers::start(settings, writers)?.rate(settings, 1, &[]);
    let [ours, base, of_three] = medians(settings, || Ok([rate(1)?, rate(0)?, rate(3)?]))?;
    let notes = format!("{} while two more writers merge on the same cores", per_second(of_three));
    Ok(Row {
        notes,
        ..Row::rates(
            settings,
            "writers: one node with its shared log, 64 connections",
            [ours, base],
            "as the only writer",
        )
    })
}

fn in_process(settings: &Settings) -> Result<Row> {
    let rate = |is_one_of_many: bool| {
        let (dir, stream) = (settings.fresh_dir()?, Writers::start(settings, 0)?);
        let mut options = DatabaseOptions::writer(dir.path().join("main.db"));
        if is_one_of_many {
            options.replication.own_disk = true;
            options.replication.queue = Some(syncline_transport::queue::broker(&format!(
                "http://{}",
                stream.nodes[0].address
            ))?);
            options.replication.writers = Some(WritersOptions::default());
        }
        let database = Database::open(options)?;
        workload::execute(&database, &table())?;
        let rate = drive_clients(
            (0..CLIENTS).map(|client| Writer::new(&database, client as i64)).collect(),
            settings.duration(),
            Drive::Tasks,
        )?
        .rate;
        let rate = with_tail(settings, rate, || {
            wait_until("confirmation", LONG, || {
                Ok(database.status().writers.is_none_or(|it| it.unconfirmed == 0))
            })
        });
        database.close();
        rate
    };
    Ok(Row::rates(
        settings,
        "writers: 64 tasks in one process",
        medians(settings, || Ok([rate(true)?, rate(false)?]))?,
        "as the only writer",
    ))
}

fn beside_galera(settings: &Settings) -> Result<Row> {
    let galera = Galera::start(settings)?;
    let rows = (galera.rate(CLIENTS, 10 * CLIENTS)? * settings.seconds / 3.0) as usize;
    let rates = medians(settings, || Ok([rate_of_three(settings)?, galera.rate(CLIENTS, rows)?]))?;
    let row = Row::rates(settings, "writers: three nodes, 64 connections each", rates, "Galera");
    Ok(Row { notes: "Galera syncs each commit and has 4 appliers; it certifies before it answers, and Syncline does not".into(), ..row })
}

/// Between the two writers that do not keep the stream.
fn visible(settings: &Settings) -> Result<Row> {
    let writers = Writers::start(settings, 3)?;
    let mut idle = probe(settings, &writers)?;
    let mut busy = std::thread::scope(|scope| {
        let load = scope.spawn(|| writers.rate(settings, 3, &["--rate=300"]));
        probe(settings, &writers)
            .and_then(|times| load.join().expect("it does not panic").map(|_| times))
    })?;
    Ok(Row {
        what: format!(
            "writers: visible at another, 300 writes/s at each of three, {}",
            settings.sync_label()
        ),
        ours: format!("p50 {:.2} p99 {:.2} ms", busy.quantile(0.5), busy.quantile(0.99)),
        baseline: format!("p50 {:.2} ms without load", idle.quantile(0.5)),
        ratio: None,
        notes: "polled over HTTP every 0.3 ms".into(),
    })
}

fn probe(settings: &Settings, writers: &Writers) -> Result<Latencies> {
    let (from, to) = (writers.nodes[1].address, writers.nodes[2].address);
    let (mut writes, mut reads, started, mut times) =
        (TcpStream::connect(from)?, TcpStream::connect(to)?, Instant::now(), Latencies::default());
    while started.elapsed() < settings.duration() {
        let answer: Value = serde_json::from_str(&exchange_on(&mut writes, &load::write(from))?.1)?;
        let (begun, id) = (
            Instant::now(),
            answer["results"][0]["response"]["result"]["last_insert_rowid"]
                .as_str()
                .ok_or("the insert failed")?
                .parse()?,
        );
        while !exchange_on(&mut reads, &load::read(to, id))?.1.contains(workload::BODY)
            && begun.elapsed() < SHORT
        {
            std::thread::sleep(Duration::from_micros(300));
        }
        times.record(begun.elapsed());
    }
    Ok(times)
}

/// 90 tables, each with two foreign keys and three indexes.
fn generate_schema(file: &Path) -> Result<()> {
    let db = Connection::open(file)?;
    db.execute_batch("BEGIN")?;
    for i in 0..90 {
        db.execute_batch(&format!(
            "CREATE TABLE t{i:02} (id INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL,
                 amount INT CHECK (amount >= 0), owner INT REFERENCES t{:02} (id), kind INT REFERENCES t{:02} (id));
             CREATE UNIQUE INDEX t{i:02}_name ON t{i:02} (name);
             CREATE INDEX t{i:02}_owner ON t{i:02} (owner);
             CREATE INDEX t{i:02}_kind ON t{i:02} (kind);
             INSERT INTO t{i:02} VALUES (1, 'first', 0, 1, 1)",
            i / 2,
            i / 10
        ))?;
    }
    Ok(db.execute_batch("COMMIT")?)
}

/// The processor time of the node that takes the import, until all is merged.
fn import_seconds(settings: &Settings, writers: usize, file: &Path) -> Result<f64> {
    let writers = Writers::start(settings, writers)?;
    let node = writers.nodes.last().expect("there is a node");
    let before = node.process.processor_time()?;
    let output = Command::new(&settings.syncline)
        .args(["import", &format!("http://{}", node.address), "--sqlite"])
        .arg(file)
        .output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned().into());
    }
    writers.wait_merged()?;
    Ok(node.process.processor_time()? - before)
}

fn schema(settings: &Settings, file: Option<&Path>) -> Result<Row> {
    let dir = settings.fresh_dir()?;
    let generated = dir.path().join("schema.db");
    generate_schema(&generated)?;
    let seconds = |writers| import_seconds(settings, writers, file.unwrap_or(&generated));
    let [ours, base] = medians(settings, || Ok([seconds(2)?, seconds(0)?]))?;
    let name = file.map_or("90 tables with 270 indexes".into(), Path::to_string_lossy);
    Ok(Row {
        what: format!("writers: processor time to import {name}, {}", settings.sync_label()),
        ours: format!("{ours:.2} s"),
        baseline: format!("{base:.2} s as the only writer"),
        ratio: Some(base / ours),
        notes: "at one of two writers; only there do schema statements share transactions".into(),
    })
}

/// Pages of the table, and of all that merging keeps. The log is left out: `log.keep_size` bounds it under any preset.
fn stored_bytes(writers: &Writers) -> Result<f64> {
    let file = writers.dir.path().join("1/main.db");
    let db = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let sql = "SELECT sum(pgsize) FROM dbstat WHERE name = 'bench' OR name GLOB 'syncline_*'";
    Ok(db.query_row(sql, [], |row| row.get(0))?)
}

/// The least size within a few beats: the horizon passes once every writer has sent one.
fn settled_bytes(writers: &Writers) -> Result<f64> {
    writers.wait_merged()?;
    (0..8).try_fold(f64::MAX, |least, _| {
        std::thread::sleep(Duration::from_millis(500));
        Ok(least.min(stored_bytes(writers)?))
    })
}

fn state(settings: &Settings) -> Result<Row> {
    let (writers, mut peak) = (Writers::start(settings, 3)?, 0.0f64);
    for _ in 0..5 {
        writers.nodes[0].sql(&[&format!(
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000) \
             INSERT INTO bench (client, body) SELECT i, '{}' FROM n",
            workload::BODY
        )])?;
    }
    let before = settled_bytes(&writers)?;
    for turn in 0..100 {
        writers.nodes[turn % 3].sql(&["UPDATE bench SET client = client + 1"])?;
        writers.wait_merged()?;
        peak = peak.max(stored_bytes(&writers)?);
    }
    let (after, kib) =
        (settled_bytes(&writers)?, |bytes: f64| format!("{:.0} KiB", bytes / 1024.0));
    Ok(Row {
        what: "writers: 10,000 rows and their state, rewritten 100 times at three writers".into(),
        ours: kib(after),
        baseline: format!("{} before", kib(before)),
        ratio: Some(before / after),
        notes: format!("without the log; at most {} before the horizon passed", kib(peak)),
    })
}
