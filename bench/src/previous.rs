//! This program beside another version of it, usually the last release.

use std::path::PathBuf;

use crate::cluster::pauses::fail_over;
use crate::cluster::trio::Trio;
use crate::load::Kind;
use crate::relay::{self, Relay};
use crate::table::{Row, median_of};
use crate::{Result, Settings, http, transactions, workload, writers};

/// Which measurements to take, and beside what.
#[derive(clap::Args)]
#[group(skip)]
pub struct Args {
    /// The other program: `tests/releases/build --release` prints the path of the last release.
    program: PathBuf,
    /// Only these parts.
    #[arg(long, value_delimiter = ',', default_values = ["cluster", "relay", "writers", "transactions"])]
    only: Vec<Part>,
    /// pgbench's scale, for the transactions.
    #[arg(long, default_value_t = 8)]
    scale: u64,
    #[command(flatten)]
    relay: relay::Args,
}

#[derive(clap::ValueEnum, Clone, Copy)]
enum Part {
    Cluster,
    Relay,
    Writers,
    Transactions,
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
