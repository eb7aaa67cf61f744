//! This program beside another version of it, usually the last release.

use std::path::{Path, PathBuf};

use crate::cluster::pauses::fail_over;
use crate::cluster::trio::Trio;
use crate::load::Kind;
use crate::relay::{self, Relay};
use crate::table::{Row, count, median_of};
use crate::{Result, Settings, backup, http, transactions, workload, writers};

/// Which measurements to take, and beside what.
#[derive(clap::Args)]
#[group(skip)]
pub struct Args {
    /// The other program: `tests/releases/build --release` prints the path of the last release.
    program: PathBuf,
    /// Only these parts.
    #[arg(long, value_delimiter = ',', default_values = ["cluster", "relay", "writers", "transactions", "backup"])]
    only: Vec<Part>,
    /// pgbench's scale, for the transactions.
    #[arg(long, default_value_t = 8)]
    scale: u64,
    /// A gzipped CSV file of flights, for the backup.
    #[arg(long, default_value = "data/flights.csv.gz")]
    csv: PathBuf,
    #[command(flatten)]
    relay: relay::Args,
}

#[derive(clap::ValueEnum, Clone, Copy)]
enum Part {
    Cluster,
    Relay,
    Writers,
    Transactions,
    Backup,
}

/// This program and the other one.
pub struct Pair {
    pub sides: [Settings; 2],
}

impl Pair {
    /// Takes figures of each side, which `take` gets by its index, and returns their medians.
    ///
    /// Each side goes first in turn, because the second may meet the first one's checkpoint.
    pub fn medians<const N: usize>(
        &self,
        mut take: impl FnMut(usize) -> Result<[f64; N]>,
    ) -> Result<[[f64; 2]; N]> {
        let mut runs = [Vec::new(), Vec::new()];
        for run in 0..self.sides[0].runs {
            for side in [run % 2, 1 - run % 2] {
                runs[side].push(take(side)?);
            }
        }
        Ok(std::array::from_fn(|figure| runs.each_ref().map(|side| median_of(side, figure))))
    }

    fn publish_rates(&self, what: &str, rates: [f64; 2]) -> Result<()> {
        let settings = &self.sides[0];
        Row::rates(settings, &format!("previous: {what}"), rates, "").publish(settings)
    }

    fn publish_milliseconds(&self, what: &str, [ours, theirs]: [f64; 2]) -> Result<()> {
        let settings = &self.sides[0];
        let row = Row {
            what: format!("previous: {what}, {}", settings.sync_label()),
            ours: format!("p50 {ours:.2} ms"),
            baseline: format!("p50 {theirs:.2} ms"),
            ratio: Some(theirs / ours),
            notes: String::new(),
        };
        row.publish(settings)
    }
}

/// The `previous` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let other = Settings { syncline: args.program.clone(), ..settings.clone() };
    let pair = Pair { sides: [settings.clone(), other] };
    args.only.iter().try_for_each(|part| match part {
        Part::Cluster => compare_clusters(&pair),
        Part::Relay => compare_relays(&pair, &args.relay),
        Part::Writers => compare_writers(&pair),
        Part::Transactions => transactions::compare_versions(&pair, args.scale),
        Part::Backup => compare_backups(&pair, &args.csv),
    })
}

fn compare_clusters(pair: &Pair) -> Result<()> {
    let mut clusters = Vec::new();
    for settings in &pair.sides {
        let trio = Trio::start(settings, 1)?;
        trio.nodes[trio.leader()?].sql(&[workload::CREATE])?;
        clusters.push(trio);
    }

    let [pauses] = pair.medians(|side| {
        let pause = fail_over(&pair.sides[side], &mut clusters[side])?;
        Ok([pause.as_secs_f64() * 1000.0])
    })?;
    pair.publish_milliseconds("`quorum`, failover", pauses)?;

    for clients in [1, 16, 64] {
        let [rates] = pair.medians(|side| {
            let trio = &clusters[side];
            let leader = trio.nodes[trio.leader()?].address;
            Ok([http::load(&pair.sides[side], leader, clients, Kind::Insert, &[])?.rate])
        })?;
        pair.publish_rates(&format!("`quorum`, inserts, {clients} at once"), rates)?;
    }
    Ok(())
}

fn compare_relays(pair: &Pair, args: &relay::Args) -> Result<()> {
    let [delays, rates] = pair.medians(|side| {
        let settings = &pair.sides[side];
        let relay = Relay::start(settings, args)?;
        let delay = relay.visible(settings.duration())?.delays.quantile(0.5);
        let (_, rate) = relay.backlog(settings, args)?;
        Ok([delay, rate])
    })?;
    pair.publish_milliseconds("`relay`, visible at a destination through NATS", delays)?;
    pair.publish_rates("`relay`, backlog of one-row commits through NATS", rates)
}

fn compare_writers(pair: &Pair) -> Result<()> {
    let [rates] = pair.medians(|side| Ok([writers::rate_of_three(&pair.sides[side])?]))?;
    pair.publish_rates("`writers`, three nodes, 64 connections each", rates)
}

/// Both nodes back up the flights, and get the same updates at the same moments. Then they take turns under full load.
fn compare_backups(pair: &Pair, csv: &Path) -> Result<()> {
    let settings = &pair.sides[0];
    let dirs = [settings.fresh_dir()?, settings.fresh_dir()?];
    let places = dirs.each_ref().map(|dir| dir.path().join("place"));
    let start = |side: usize| {
        backup::node_with_flights(&pair.sides[side], csv, dirs[side].path(), Some(&places[side]))
    };
    let nodes = [start(0)?, start(1)?];

    let seconds = (settings.seconds * settings.runs as f64).ceil() as u32;
    let updates = backup::update_alike(&nodes, seconds)?;
    nodes.iter().try_for_each(backup::wait_backed_up)?;
    let publish_bytes = |what: &str, is_wanted: fn(&str) -> bool| -> Result<()> {
        let ours = backup::bytes_below(&places[0], is_wanted)? as f64;
        let theirs = backup::bytes_below(&places[1], is_wanted)? as f64;
        let row = Row {
            what: format!("previous: backup, bytes stored for {what}, {}", settings.sync_label()),
            ours: count(ours),
            baseline: count(theirs),
            ratio: Some(theirs / ours),
            notes: "one run".into(),
        };
        row.publish(settings)
    };
    // In a single figure, the snapshot would hide any growth of the segments and notes.
    publish_bytes("the snapshot of the flights", |path| path.contains("/snapshots/"))?;
    publish_bytes(&format!("{updates} updates"), |path| !path.contains("/snapshots/"))?;

    let [rates] = pair.medians(|side| {
        let load = http::load(&pair.sides[side], nodes[side].address, 64, Kind::Insert, &[])?;
        backup::wait_backed_up(&nodes[side])?;
        Ok([load.rate])
    })?;
    pair.publish_rates("inserts with a backup, 64 at once", rates)
}
