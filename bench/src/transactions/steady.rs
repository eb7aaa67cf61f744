//! A long, steady load on a large database with a backup. Rate, latency, memory and disk use must level off.
//!
//! The updates keep the size of each row, so whatever grows is Syncline's own. The first third of the run fills the log
//! and the backup, and the last third is compared with the middle one. Sizes rise and fall with each snapshot, so
//! their peaks are compared.

use std::num::NonZeroU32;
use std::path::Path;
use std::time::{Duration, Instant};

use super::clients::{self, Load};
use super::workload::{Workload, sqlite_setup};
use crate::backup::{bytes_below, wait_backed_up};
use crate::node::Node;
use crate::table::{Row, count, median};
use crate::{Result, Settings};

const SIZES: [&str; 4] = ["resident memory", "database", "WAL", "backup"];
const SAMPLE_EVERY: Duration = Duration::from_millis(500);

/// How long, and how much.
#[derive(clap::Args)]
pub struct Args {
    /// As pgbench's: 100,000 accounts each.
    #[arg(long, default_value_t = 80)]
    scale: u64,
    /// The length of the run. The log keeps a thirtieth of it, and the backup a fifth.
    #[arg(long, default_value_t = 30.0)]
    minutes: f64,
    /// How many lines to print.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(3..))]
    intervals: u32,
    /// Transactions a second. Default: as many as possible.
    #[arg(long)]
    rate: Option<NonZeroU32>,
    /// Use the preset `leader`, which checkpoints and trims as a cluster's nodes do.
    #[arg(long)]
    leader: bool,
}

struct Interval {
    rate: f64,
    p99: f64,
    longest: f64,
    /// The peak of each of [`SIZES`], in MiB.
    peaks: [f64; 4],
}

/// The `steady` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let duration = Duration::try_from_secs_f64(args.minutes * 60.0)?;
    let dir = settings.fresh_dir()?;
    let preset = "preset = 'leader'\nrole = 'leader'\nacknowledge = 'disk'";
    let config = format!(
        "[databases.main]\n{}\nlog.keep_for = '{}s'\nbackup.keep_for = '{}s'\nbackup.to = {:?}\n",
        if args.leader { preset } else { "" },
        duration.as_secs().div_ceil(30),
        duration.as_secs().div_ceil(5),
        dir.path().join("backup")
    );
    let node = Node::start(settings, dir.path(), Some(&config))?;
    for sql in sqlite_setup(args.scale) {
        node.sql(&[&sql])?;
    }
    wait_backed_up(&node)?;

    println!("seconds, transactions/s, p99 ms, longest ms, peak MiB of {}", SIZES.join(", "));
    let began = Instant::now();
    let mut intervals = Vec::new();
    for number in 1..=args.intervals {
        let interval =
            measure(&node, dir.path(), args, began + duration * number / args.intervals)?;
        let Interval { rate, p99, longest, peaks } = interval;
        let peaks = peaks.map(|mib| format!(" {mib:6.0}")).concat();
        println!("{:5} {rate:7.0} {p99:7.2} {longest:6.0}{peaks}", began.elapsed().as_secs());
        intervals.push(interval);
    }
    publish(settings, &intervals)?;
    wait_backed_up(&node)
}

fn measure(node: &Node, dir: &Path, args: &Args, end: Instant) -> Result<Interval> {
    let load = Load::usual(node.address, Workload::Update, args.scale);
    std::thread::scope(|scope| {
        let sampler = scope.spawn(|| peak_sizes(node, dir, end));
        let mut figures = clients::run_until(load, args.rate, &mut |_| Instant::now() >= end)?;
        Ok(Interval {
            rate: figures.rate,
            p99: figures.latencies.quantile(0.99),
            longest: figures.latencies.quantile(1.0),
            peaks: sampler.join().expect("it does not panic")?,
        })
    })
}

fn peak_sizes(node: &Node, dir: &Path, end: Instant) -> Result<[f64; 4]> {
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let mut peaks = [0.0; 4];
    while Instant::now() < end {
        let sizes = [
            node.process.memory("VmRSS")?,
            mib(dir.join("main.db").metadata()?.len()),
            mib(dir.join("main.db-wal").metadata()?.len()),
            // The listing fails if an object expires meanwhile.
            mib(bytes_below(&dir.join("backup"), |_| true).unwrap_or(0)),
        ];
        peaks = std::array::from_fn(|index| sizes[index].max(peaks[index]));
        std::thread::sleep(SAMPLE_EVERY.min(end.saturating_duration_since(Instant::now())));
    }
    Ok(peaks)
}

fn publish(settings: &Settings, intervals: &[Interval]) -> Result<()> {
    let mut thirds = intervals.rchunks(intervals.len() / 3);
    let thirds = [(); 2].map(|()| thirds.next().expect("there are at least three intervals"));
    let rates =
        thirds.map(|third| third.iter().map(|it| it.rate).sum::<f64>() / third.len() as f64);
    Row::rates(settings, "steady: rate at the end", rates, "in the middle").publish(settings)?;

    let publish_cost = |name: &str, [end, middle]: [f64; 2], show: fn(f64) -> String| {
        let row = Row {
            what: format!("steady: {name} at the end, {}", settings.sync_label()),
            ours: show(end),
            baseline: format!("{} in the middle", show(middle)),
            ratio: Some(middle / end),
            ..Row::default()
        };
        row.publish(settings)
    };
    let p99 = thirds.map(|third| median(&third.iter().map(|it| it.p99).collect::<Vec<_>>()));
    publish_cost("p99", p99, |ms| format!("{ms:.1} ms"))?;
    for (index, name) in SIZES.iter().enumerate() {
        let peaks = thirds.map(|third| third.iter().map(|it| it.peaks[index]).fold(0.0, f64::max));
        publish_cost(name, peaks, |mib| format!("{} MiB", count(mib)))?;
    }
    Ok(())
}
