//! A leader and a follower with disks of their own: two processes of the real binary on loopback.
//!
//! Both nodes and the load generator share this machine's cores and its disk. So do the baselines.

mod bootstrap;
mod catch_up;
mod heal;
mod inserts;
pub mod member;
pub mod proxy;
pub mod traffic;
pub mod visible;

use crate::{Result, Settings};

/// Which measurements to take, and at what sizes.
#[derive(clap::Args)]
pub struct Args {
    /// Only these parts.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Clients that insert.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64])]
    connections: Vec<usize>,
    /// One-row commits that a follower catches up on.
    #[arg(long, default_value_t = 500_000)]
    backlog: u64,
    /// Rows of the table that is healed.
    #[arg(long, default_value_t = 1_000_000)]
    heal_rows: u64,
    /// How many of those rows differ.
    #[arg(long, default_value_t = 100)]
    differences: u64,
    /// Rows of the table that a new follower loads.
    #[arg(long, default_value_t = 10_000_000)]
    bootstrap_rows: u64,
    /// Inserts a second at the leader during the bootstrap.
    #[arg(long, default_value_t = 2_000.0)]
    bootstrap_load: f64,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
enum Part {
    Inserts,
    Visible,
    CatchUp,
    Heal,
    Bootstrap,
}

/// The `leader` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let all = <Part as clap::ValueEnum>::value_variants();
    let parts = if args.only.is_empty() { all } else { &args.only };
    parts.iter().try_for_each(|part| match part {
        Part::Inserts => inserts::run(settings, &args.connections),
        Part::Visible => visible::run(settings),
        Part::CatchUp => catch_up::run(settings, args.backlog),
        Part::Heal => heal::run(settings, args.heal_rows, args.differences),
        Part::Bootstrap => bootstrap::run(settings, args.bootstrap_rows, args.bootstrap_load),
    })
}
