//! `cluster reset`: takes a stopped node out of its consensus group.

use std::path::PathBuf;

use clap::Args;
use syncline_base::{codes, quoting};
use syncline_engine::Cluster;

use crate::cli::comparison::counted;
use crate::cli::configure;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line};

#[derive(Debug, Args)]
pub struct ResetArgs {
    /// The node's configuration.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Lets the cluster form without these lost nodes, and without the writes that only they have. Give it at one survivor.
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    without: Vec<String>,
}

fn listed<'a>(names: impl Iterator<Item = &'a String>) -> String {
    Vec::from_iter(names.map(String::as_str)).join(", ")
}

pub(crate) fn run(ResetArgs { config, without }: &ResetArgs) -> Outcome {
    let without = &quoting::items(without);
    let config = configure::load(config.as_deref(), Vec::new())?;
    let members = Vec::from_iter(config.cluster.iter().flat_map(|it| it.members.keys().cloned()));
    let node = &config.node;
    let name = &node.name;
    if without.contains(name) {
        let message = format!("--without names this node, {name}");
        let hint = "run the command with the configuration of a node that stays";
        return Err(Failure::new(Exit::Usage, codes::MEMBER_REFUSED, &message, hint));
    }
    let outcome = Cluster::reset(&node.data_dir, without, &members)?;
    match &outcome.kept {
        Some(kept) => print_line(format_args!(
            "{name} has left its cluster; its cluster state is saved in {}",
            kept.display()
        ))?,
        None => print_line(format_args!("{name} belongs to no cluster"))?,
    }

    let former = &outcome.former;
    if !former.nodes.is_empty() {
        let nodes = listed(former.nodes.keys());
        let live = former.databases.values().filter(|database| !database.is_dropped);
        let databases = counted(live.count(), "database");
        print_line(format_args!("it remembers {databases} and the nodes {nodes}"))?;
    }
    if !former.without.is_empty() {
        let lost = listed(former.without.iter());
        print_line(format_args!(
            "the cluster will not wait for {lost}; writes that no other node has are lost"
        ))?;
    }
    if let Some(why) = &outcome.damage {
        note(format_args!(
            "  warning: its cluster state cannot be read ({why}); if you reset all nodes, list each in cluster.members"
        ));
    }
    note(super::recover::PARTIAL_TRANSACTIONS);
    note(
        "  hint: to form the cluster again, reset every survivor, start the survivors, and then the empty nodes",
    );
    Ok(Exit::Yes)
}
