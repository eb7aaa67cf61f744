//! Three nodes under `quorum`. They, the baselines' members and the load generator share this machine's cores and disk.

mod coordination;
mod disaster;
mod etcd;
mod flood;
mod hiqlite;
mod idle;
pub mod pauses;
mod tenants;
mod throughput;
pub mod trio;

use std::path::PathBuf;

use crate::{Result, Settings};

/// Which measurements to take, and at what sizes.
#[derive(clap::Args)]
pub struct Args {
    /// Only these parts.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// How often the leader is killed, and how often it hands over.
    #[arg(long, default_value_t = 20)]
    changes: usize,
    /// Idle databases on each node.
    #[arg(long, default_value_t = 1_000)]
    databases: usize,
    /// Databases that are created at run time on six nodes.
    #[arg(long, default_value_t = 5_000)]
    tenants: usize,
    /// The program of `bench/hiqlite`.
    #[arg(long, default_value = "target/release/examples/hiqlite-member")]
    hiqlite: PathBuf,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
enum Part {
    Throughput,
    Pauses,
    Idle,
    Locks,
    Spanning,
    Tenants,
    Scaling,
    Disaster,
    Flood,
}

/// The `cluster` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let all = <Part as clap::ValueEnum>::value_variants();
    let parts = if args.only.is_empty() { all } else { &args.only };
    parts.iter().try_for_each(|part| match part {
        Part::Throughput => throughput::run(settings, &args.hiqlite),
        Part::Pauses => pauses::run(settings, args.changes),
        Part::Locks => coordination::locks(settings),
        Part::Spanning => coordination::spanning(settings),
        Part::Tenants => tenants::thousands(settings, args.tenants),
        Part::Scaling => tenants::scaling(settings),
        Part::Flood => flood::run(settings),
        Part::Disaster => disaster::run(settings, args.tenants.min(disaster::MAX_TENANTS)),
        Part::Idle => idle::run(settings, args.databases),
    })
}
