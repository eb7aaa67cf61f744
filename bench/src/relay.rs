//! A leader and a destination, joined by a NATS server with its defaults.
//!
//! The backlog is written while NATS is away. Both nodes then stop, so that no pause before a reconnection is measured,
//! and the time runs from their start until the destination has the last commit. The baseline
//! stores one row's bytes as each message, without waiting for acknowledgements, and does not read them.

#[path = "../../tests/brokers/process.rs"]
mod process;

use std::io::{BufWriter, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use syncline_transport::queue::{Queue, Topic, TopicKind, broker};

use crate::leader::member::{Files, LONG, Member, SHORT};
use crate::leader::traffic::Traffic;
use crate::leader::visible::probe;
use crate::node::{Process, free_address, wait_until};
use crate::table::{Latencies, Row, count, medians, per_second};
use crate::workload::BODY;
use crate::{Result, Settings};

/// The sizes of the measurements.
#[derive(clap::Args)]
pub struct Args {
    /// Commits of the backlog.
    #[arg(long, default_value_t = 500_000)]
    backlog: u64,
    /// What `tests/brokers/install` has filled.
    #[arg(long, default_value = "target/brokers")]
    brokers: PathBuf,
}

pub struct Relay {
    east: Member,
    west: Member,
    nats: Process,
    port: u16,
    dir: tempfile::TempDir,
}

/// How soon commits show at the destination.
pub struct Visible {
    /// From the leader's answer to the first read that shows the commit.
    pub delays: Latencies,
    /// The same read again.
    reads: Latencies,
    /// Commits a second meanwhile.
    load: f64,
}

fn start_nats(args: &Args, dir: &Path, port: u16) -> Result<Process> {
    let nats = Process(process::command("nats", &args.brokers, dir, [port, 0], "").spawn()?);
    wait_until("NATS", SHORT, || Ok(TcpStream::connect(("127.0.0.1", port)).is_ok()))?;
    Ok(nats)
}

impl Relay {
    pub fn start(settings: &Settings, args: &Args) -> Result<Relay> {
        let (dir, port) = (settings.fresh_dir()?, free_address()?.port());
        let nats = start_nats(args, dir.path(), port)?;
        let database = format!("preset = 'relay'\nqueue = 'nats://127.0.0.1:{port}'\n");
        let east = Files::new(settings, "", &database)?.start(settings)?;
        let west = Files::new(
            settings,
            "",
            &format!("{database}follow = ['http://{}']", east.node.address),
        )?
        .start(settings)?;
        east.create(0)?;
        west.catch_up_with(&east)?;
        Ok(Relay { east, west, nats, port, dir })
    }

    /// Probes for so long, under a load of 2,000 commits a second.
    pub fn visible(&self, duration: Duration) -> Result<Visible> {
        let traffic = Traffic::start(&self.east, 16, Some(2000.0))?;
        let [delays, reads] = probe(&self.east, &self.west, duration)?;
        Ok(Visible { delays, reads, load: traffic.stop()? })
    }

    /// Returns the restarted relay, and commits a second.
    pub fn backlog(self, settings: &Settings, args: &Args) -> Result<(Relay, f64)> {
        let Relay { east, west, nats, port, dir } = self;
        west.catch_up_with(&east)?;
        let before = west.version()?;
        let west = west.stop()?;
        nats.terminate()?;
        Traffic::start(&east, 256, None)?.stop_at(args.backlog)?;
        let address = east.node.address;
        let east = east.stop()?;
        let nats = start_nats(args, dir.path(), port)?;

        let started = Instant::now();
        let east = east.start_at(settings, address)?;
        let west = west.start(settings)?;
        west.catch_up_with(&east)?;
        let rate = (west.version()? - before) as f64 / started.elapsed().as_secs_f64();

        west.ensure_equals(&east)?;
        let rungs = west.rungs()?;
        if !["", "incremental"].contains(&rungs.as_str()) {
            return Err(format!("the backlog went past the queue, by {rungs}").into());
        }
        Ok((Relay { east, west, nats, port, dir }, rate))
    }

    async fn queue(&self, database: &str) -> Result<Box<dyn Queue>> {
        let topic = Topic {
            database: database.into(),
            kind: TopicKind::Commits,
            node: "bench".into(),
            keep_for: LONG,
            peers: Default::default(),
        };
        Ok(broker(&format!("nats://127.0.0.1:{}", self.port))?.open(&topic).await?)
    }

    /// Messages a second.
    async fn one_message_each(&self, rows: u64) -> Result<f64> {
        const WINDOW: u64 = 4000;
        let (mut queue, mut raw) = (
            self.queue("rows").await?,
            BufWriter::new(TcpStream::connect(("127.0.0.1", self.port))?),
        );
        let (first, started) = (queue.offsets().await?.end, Instant::now());
        raw.write_all(b"CONNECT {\"verbose\":false}\r\n")?;
        for sent in (0..rows).step_by(WINDOW as usize) {
            (0..WINDOW).try_for_each(|_| {
                write!(raw, "PUB syncline.rows.commits {}\r\n{BODY}\r\n", BODY.len())
            })?;
            raw.flush()?;
            while queue.offsets().await?.end - first < sent && started.elapsed() < SHORT {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        Ok((queue.offsets().await?.end - first) as f64 / started.elapsed().as_secs_f64())
    }

    /// Reads our own messages and publishes them again. Returns commits a second, and bytes for each.
    async fn same_messages(&self, commits: u64) -> Result<[f64; 2]> {
        let (mut from, mut to) = (self.queue("main").await?, self.queue("copy").await?);
        let (mut left, mut bytes, started) = (from.offsets().await?, 0, Instant::now());
        while !left.is_empty() {
            for record in from.read(left.start, SHORT).await? {
                (left.start, bytes) = (record.offset + 1, bytes + record.bytes.len());
                to.publish(record.bytes).await?;
            }
        }
        Ok([commits as f64 / started.elapsed().as_secs_f64(), bytes as f64 / commits as f64])
    }
}

/// The `relay` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    visible(settings, &Relay::start(settings, args)?)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let [ours, single, packed, bytes] = medians(settings, || {
        let (relay, ours) = Relay::start(settings, args)?.backlog(settings, args)?;
        let [packed, bytes] = runtime.block_on(relay.same_messages(relay.east.version()?))?;
        Ok([ours, runtime.block_on(relay.one_message_each(args.backlog))?, packed, bytes])
    })?;
    let notes = format!(
        "{bytes:.0} bytes a commit in the queue; NATS alone moves these packed messages at {} commits",
        per_second(packed)
    );
    Row {
        notes,
        ..Row::rates(
            settings,
            "relay: backlog of one-row commits through NATS",
            [ours, single],
            "NATS storing a message for each row",
        )
    }
    .publish(settings)
}

fn visible(settings: &Settings, relay: &Relay) -> Result<()> {
    let Visible { mut delays, mut reads, load } =
        relay.visible(settings.duration() * settings.runs as u32)?;
    let row = Row {
        what: format!("relay: visible at a destination through NATS, {}", settings.sync_label()),
        ours: format!("p50 {:.2} p99 {:.2} ms", delays.quantile(0.5), delays.quantile(0.99)),
        baseline: format!("p50 {:.2} ms the HTTP read alone", reads.quantile(0.5)),
        ratio: None,
        notes: format!(
            "includes the read; {} probes; load {}",
            count(delays.len() as f64),
            per_second(load)
        ),
    };
    row.publish(settings)
}
