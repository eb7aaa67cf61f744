//! Sites with SQLite files that sync into PostgreSQL through a gateway, each with its own token.
//!
//! A proxy counts bytes and round trips, so no figure depends on what Syncline reports about itself.

#[allow(dead_code, reason = "only the tests break the line")]
#[path = "../../tests/support/thin_line.rs"]
mod thin_line;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::SeqCst;
use std::thread::sleep;
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use rusqlite::Connection;

use crate::node::{Process, free_address, wait_until};
use crate::postgres::{DEFAULT, Postgres, checked};
use crate::table::{Row, count};
use crate::{Result, Settings};
use thin_line::{BYTES_A_SECOND, ThinLine};

const MINUTE: Duration = Duration::from_secs(60);
const IDLE_TABLES: usize = 100;

/// Arguments of `sites`.
#[derive(clap::Args)]
pub struct Args {
    /// Which figures to take.
    #[arg(long, value_delimiter = ',', default_value = "load,idle,restore,many")]
    only: Vec<Figure>,
    /// Flights in the first load.
    #[arg(long, default_value_t = 100_000)]
    flights: usize,
    /// Rows of the restored table, of which one in a thousand differs.
    #[arg(long, default_value_t = 1_000_000)]
    rows: u64,
    /// Sites that report once a minute. Each is a process.
    #[arg(long, default_value_t = 1000)]
    sites: u32,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Figure {
    Load,
    Idle,
    Restore,
    Many,
}

/// The `sites` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let postgres = Postgres::start(settings)?;
    let centre = |sites| Centre::start(settings, &postgres, sites);
    for figure in &args.only {
        match figure {
            Figure::Load => first_load(&centre(1)?, args.flights)?.publish(settings)?,
            Figure::Idle => {
                for has_versions in [false, true] {
                    idle_round(&centre(1)?, has_versions)?.publish(settings)?;
                }
            }
            Figure::Restore => {
                let centre = centre(1)?;
                centre.execute(0, &orders("orders", args.rows))?;
                for has_versions in [false, true] {
                    restore(&centre, args.rows, has_versions)?.publish(settings)?;
                }
            }
            Figure::Many => many_sites(&centre(args.sites)?, args.sites)?.publish(settings)?,
        }
    }
    Ok(())
}

/// An empty database with its gateway, and a folder for the sites' files.
struct Centre<'a> {
    gateway: Process,
    address: SocketAddr,
    postgres: &'a Postgres,
    database: String,
    program: PathBuf,
    tokens: Vec<String>,
    dir: tempfile::TempDir,
}

impl<'a> Centre<'a> {
    fn start(settings: &Settings, postgres: &'a Postgres, sites: u32) -> Result<Self> {
        let program = settings.syncline.canonicalize()?;
        let dir = settings.fresh_dir()?;
        let mut tokens = Vec::new();
        for site in 0..sites {
            let create =
                format!("token create s{site} --scope *:ddl --site site=s{site} --file tokens");
            tokens.push(checked(Command::new(&program).args(create.split(' ')).current_dir(&dir))?);
        }
        let address = free_address()?;
        let config =
            format!("node.listen = '{address}'\nauth.mode = 'tokens'\nauth.tokens_file = 'tokens'");
        fs::write(dir.path().join("gateway.toml"), config)?;
        let url = postgres.database()?;
        let mut command = Command::new(&program);
        command.args(["gateway", &url, "-c", "gateway.toml"]).current_dir(&dir);
        let gateway =
            Process(command.stderr(File::create(dir.path().join("gateway.log"))?).spawn()?);
        wait_until("the gateway", MINUTE, || Ok(TcpStream::connect(address).is_ok()))?;
        let database = url.rsplit('/').next().unwrap_or_default().to_owned();
        Ok(Centre { gateway, address, postgres, database, program, tokens, dir })
    }

    fn file(&self, site: u32) -> PathBuf {
        self.dir.path().join(format!("s{site}.db"))
    }

    /// Runs SQL in a site's file.
    fn execute(&self, site: u32, sql: &str) -> Result<()> {
        let sql = format!("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; {sql}");
        Ok(Connection::open(self.file(site))?.execute_batch(&sql)?)
    }

    /// A site's `sync`. The port is that of the gateway, or of a line to the gateway.
    fn sync(&self, site: u32, port: u16) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("sync").arg(self.file(site)).arg(format!("http://127.0.0.1:{port}"));
        command.arg("--create").arg(format!("--site=site=s{site}"));
        command.env("SYNCLINE_TOKEN", self.tokens[site as usize].trim());
        command
    }

    fn query(&self, sql: &str) -> Result<String> {
        self.postgres.psql(&self.database, sql)
    }

    fn count(&self, rows: &str) -> Result<u64> {
        Ok(self.query(&format!("SELECT count(*) FROM {rows}"))?.trim().parse()?)
    }

    /// The connections to the database, as PostgreSQL counts them.
    fn connections(&self) -> Result<u64> {
        let sql = format!(
            "SELECT count(*) FROM pg_stat_activity WHERE datname = '{}' AND backend_type = 'client backend'",
            self.database
        );
        Ok(self.postgres.psql(DEFAULT, &sql)?.trim().parse()?)
    }
}

fn orders(table: &str, rows: u64) -> String {
    format!(
        "CREATE TABLE {table} (id INTEGER PRIMARY KEY, version INTEGER, amount INTEGER, name TEXT, note TEXT); \
         WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) INSERT INTO {table} \
         SELECT i, i, i * 7919 % 10000, 'name of ' || i, 'something that is said of row ' || (i % 977) FROM n;"
    )
}

fn versions_label(has_versions: bool) -> &'static str {
    if has_versions { "with a version column" } else { "without a version column" }
}

/// Loads the first flights into a site's file, and returns the same rows as CSV.
fn load_flights(file: PathBuf, flights: usize) -> Result<String> {
    let mut lines = BufReader::new(GzDecoder::new(File::open("data/flights.csv.gz")?)).lines();
    let header = lines.next().ok_or("the flights have no header")??;
    let declare = |name| match name {
        "carrier" | "tailnum" | "origin" | "dest" | "time_hour" => format!("{name} TEXT"),
        _ => format!("{name} INTEGER"),
    };
    let columns: Vec<String> = header.split(',').map(declare).collect();
    let database = Connection::open(file)?;
    database.execute_batch(&format!(
        "PRAGMA journal_mode = WAL; BEGIN; CREATE TABLE flights (id INTEGER PRIMARY KEY, {})",
        columns.join(", ")
    ))?;
    let values = ", nullif(?, 'NA')".repeat(columns.len());
    let mut insert = database.prepare(&format!("INSERT INTO flights VALUES (?{values})"))?;
    let mut csv = String::new();
    for (id, line) in (1..=flights).zip(lines) {
        let line = format!("{id},{}\n", line?);
        insert.execute(rusqlite::params_from_iter(line.trim_end().split(',')))?;
        csv += &line;
    }
    database.execute_batch("COMMIT")?;
    Ok(csv)
}

fn first_load(centre: &Centre<'_>, flights: usize) -> Result<Row> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(load_flights(centre.file(0), flights)?.as_bytes())?;
    let compressed = gzip.finish()?.len() as f64;
    let needed = compressed / f64::from(BYTES_A_SECOND);

    let line = ThinLine::to(centre.address);
    line.is_thin.store(true, SeqCst);
    let started = Instant::now();
    checked(&mut centre.sync(0, line.port))?;
    let seconds = started.elapsed().as_secs_f64();
    if centre.count("flights")? != flights as u64 {
        return Err("not all flights arrived".into());
    }
    Ok(Row {
        what: format!(
            "sites: first load of {} flights at 256 kbit/s and 300 ms",
            count(flights as f64)
        ),
        ours: format!("{seconds:.1} s"),
        baseline: format!("{needed:.1} s for {} bytes of gzipped CSV", count(compressed)),
        ratio: Some(needed / seconds),
        notes: format!(
            "{} bytes in {} round trips",
            count(line.bytes.load(SeqCst) as f64),
            line.round_trips.load(SeqCst)
        ),
    })
}

/// Waits for the next round of a `sync --follow`, which ends when the line falls silent. Returns its bytes and round trips.
fn next_round(line: &ThinLine) -> Result<(u64, u64)> {
    wait_until("a round", MINUTE, || Ok(line.bytes.load(SeqCst) > 0))?;
    let mut bytes = 0;
    while let more @ 1.. = line.bytes.swap(0, SeqCst) {
        bytes += more;
        sleep(Duration::from_secs(4));
    }
    Ok((bytes, line.round_trips.swap(0, SeqCst)))
}

fn idle_round(centre: &Centre<'_>, has_versions: bool) -> Result<Row> {
    let line = ThinLine::to(centre.address);
    let mut sync = centre.sync(0, line.port);
    for table in 0..IDLE_TABLES {
        centre.execute(0, &orders(&format!("orders_{table}"), 100))?;
        if has_versions {
            sync.arg(format!("--version-column=orders_{table}=version"));
        }
    }
    checked(&mut sync)?;
    next_round(&line)?;
    let _follow = Process(sync.args(["--follow", "--every", "20s"]).stdout(Stdio::null()).spawn()?);
    let (first_bytes, first_trips) = next_round(&line)?;
    let (bytes, trips) = next_round(&line)?.max(next_round(&line)?);
    Ok(Row {
        what: format!(
            "sites: an idle round over {IDLE_TABLES} tables, {}",
            versions_label(has_versions)
        ),
        ours: format!("{} bytes, {trips} round trips", count(bytes as f64)),
        notes: format!(
            "the first round after a start takes {} and {first_trips}",
            count(first_bytes as f64)
        ),
        ..Row::default()
    })
}

fn restore(centre: &Centre<'_>, rows: u64, has_versions: bool) -> Result<Row> {
    const AS_CSV: &str =
        "SELECT concat_ws(',', id, version, amount, name, note) FROM orders ORDER BY id";
    let line = ThinLine::to(centre.address);
    let mut sync = centre.sync(0, line.port);
    if has_versions {
        sync.arg("--version-column=orders=version");
    }
    let backup = centre.dir.path().join("backup.db");
    fs::copy(centre.file(0), &backup)?;
    // Changes that are spread evenly over the table are the most expensive to find.
    let changes = format!(
        "UPDATE orders SET amount = -1, version = {rows} + id WHERE id % 1250 = 1; \
         DELETE FROM orders WHERE id % 10000 = 600; \
         INSERT INTO orders SELECT {rows} + id, 2 * {rows} + id, amount, name, note FROM orders WHERE id % 10000 = 2"
    );
    centre.execute(0, &changes)?;
    // First without the version column, so that the deletes have certainly arrived.
    checked(&mut centre.sync(0, line.port))?;
    checked(&mut sync)?;

    fs::rename(backup, centre.file(0))?;
    line.bytes.store(0, SeqCst);
    line.round_trips.store(0, SeqCst);
    checked(&mut sync)?;
    let bytes = line.bytes.load(SeqCst) as f64;

    let csv: String = Connection::open(centre.file(0))?
        .prepare(AS_CSV)?
        .query_map([], |row| Ok(row.get::<_, String>(0)? + "\n"))?
        .collect::<rusqlite::Result<_>>()?;
    if centre.query(AS_CSV)? != csv {
        return Err("the centre differs from the restored site".into());
    }
    let table = csv.len() as f64;
    Ok(Row {
        what: format!(
            "sites: a restore that changes {} of {} rows, {}",
            count(rows as f64 / 1000.0),
            count(rows as f64),
            versions_label(has_versions)
        ),
        ours: format!("{} bytes", count(bytes)),
        baseline: format!("{} bytes, the table as CSV", count(table)),
        ratio: Some(table / bytes),
        notes: format!(
            "{:.2} % of the table; {} round trips",
            100.0 * bytes / table,
            line.round_trips.load(SeqCst)
        ),
    })
}

/// The sites start one after another during the first minute. In each of the next two minutes, each writes a row.
fn many_sites(centre: &Centre<'_>, sites: u32) -> Result<Row> {
    const FIRST_ROWS: u64 = 20;
    const MINUTES: u32 = 3;
    let schema = ["orders", "invoices", "payments"].map(|table| orders(table, FIRST_ROWS)).concat();
    let mut processes = Vec::new();
    let mut connections = 0;
    let started = Instant::now();
    for turn in 0..MINUTES * sites {
        sleep((MINUTE * turn / sites).saturating_sub(started.elapsed()));
        let site = turn % sites;
        if turn < sites {
            centre.execute(site, &schema)?;
            let mut sync = centre.sync(site, centre.address.port());
            sync.args(["--follow", "--every", "1m"]).stdout(Stdio::null());
            // With huge pages, a thousand processes on one machine would take 10 GB more.
            sync.env("MIMALLOC_ALLOW_THP", "0");
            processes.push(Process(sync.spawn()?));
        } else {
            centre.execute(site, "INSERT INTO orders (name) VALUES ('new')")?;
        }
        if turn % sites.div_ceil(60) == 0 {
            connections = connections.max(centre.connections()?);
        }
    }
    let last_write = Instant::now();
    let expected = u64::from(sites) * (FIRST_ROWS + u64::from(MINUTES) - 1);
    wait_until("the rows of all sites", 10 * MINUTE, || {
        sleep(Duration::from_secs(1));
        connections = connections.max(centre.connections()?);
        Ok(centre.count("orders")? == expected)
    })?;
    Ok(Row {
        what: format!(
            "sites: the gateway of {} sites that sync once a minute",
            count(sites.into())
        ),
        ours: format!("{:.0} MiB, {connections} connections", centre.gateway.memory("VmHWM")?),
        notes: format!(
            "all rows had arrived {:.0} s after the last write",
            last_write.elapsed().as_secs_f64()
        ),
        ..Row::default()
    })
}
