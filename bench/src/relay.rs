//! A leader and a destination, joined by a NATS server with its defaults.
//!
//! The backlog is written while NATS is away, and is timed from its first commit at the destination to its last. The
//! baseline stores one row's bytes as each message, without waiting for acknowledgements, and does not read them.

#[path = "../../tests/brokers/process.rs"]
mod process;

use std::io::{BufWriter, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Instant;

use syncline::queue::{Queue, Topic, TopicKind, broker};

use crate::leader::member::{Files, LONG, Member, SHORT};
use crate::leader::traffic::Traffic;
use crate::leader::visible::probe;
use crate::node::{Process, free_address, wait_until};
use crate::table::{Row, count, medians, per_second};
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

struct Relay {
    east: Member,
    west: Member,
    nats: Option<Process>,
    port: u16,
    dir: tempfile::TempDir,
}

impl Relay {
    fn start(settings: &Settings, args: &Args) -> Result<Relay> {
        let (dir, port) = (settings.fresh_dir()?, free_address()?.port());
        let nats = Some(Process(
            process::command("nats", &args.brokers, dir.path(), [port, 0], "").spawn()?,
        ));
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

    /// Commits a second.
    fn backlog(&mut self, args: &Args) -> Result<f64> {
        self.nats.take().map(Process::terminate).transpose()?;
        let before = self.west.version()?;
        Traffic::start(&self.east, 256, None)?.stop_at(args.backlog)?;
        if self.west.version()? != before {
            return Err("commits arrived without the queue".into());
        }
        self.nats = Some(Process(
            process::command("nats", &args.brokers, self.dir.path(), [self.port, 0], "").spawn()?,
        ));
        wait_until("the first commits", SHORT, || Ok(self.west.version()? > before))?;
        let (first, started) = (self.west.version()?, Instant::now());
        self.west.catch_up_with(&self.east)?;
        let rate = (self.west.version()? - first) as f64 / started.elapsed().as_secs_f64();
        self.west.ensure_equals(&self.east).map(|()| rate)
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
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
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
        let mut relay = Relay::start(settings, args)?;
        let (ours, [packed, bytes]) =
            (relay.backlog(args)?, runtime.block_on(relay.same_messages(relay.east.version()?))?);
        Ok([ours, runtime.block_on(relay.one_message_each(args.backlog))?, packed, bytes])
    })?;
    let notes = format!(
        "{bytes:.0} bytes a commit in the queue; NATS alone moves our packed messages at {} commits",
        per_second(packed)
    );
    Row {
        notes,
        ..Row::rates(
            settings,
            "relay: backlog of one-row commits through NATS",
            [ours, single],
            "NATS storing a message for each row",
            "≥ 100,000/s, ≥ 0.6",
        )
    }
    .publish(settings)
}

fn visible(settings: &Settings, Relay { east, west, .. }: &Relay) -> Result<()> {
    let traffic = Traffic::start(east, 16, Some(2000.0))?;
    let [mut first, mut again] = probe(east, west, settings.duration() * settings.runs as u32)?;
    let row = Row {
        what: format!("relay: visible at a destination through NATS, {}", settings.sync_label()),
        ours: format!("p50 {:.2} p99 {:.2} ms", first.quantile(0.5), first.quantile(0.99)),
        baseline: format!("p50 {:.2} ms the HTTP read alone", again.quantile(0.5)),
        ratio: None,
        asked: "p50 < 5 ms, p99 < 25 ms".into(),
        notes: format!(
            "includes the read; {} probes; load {}",
            count(first.len() as f64),
            per_second(traffic.stop()?)
        ),
    };
    row.publish(settings)
}
