//! The arguments of `init`.

use std::path::PathBuf;

use clap::Args;

#[derive(Debug, Args)]
pub struct InitArgs {
    /// A node, and the address at which clients and the other nodes reach it: a=https://db1.example:8080. Give three
    /// or more for a cluster, or one for a single node.
    #[arg(long = "node", value_name = "NAME=URL", num_args = 1.., value_parser = named)]
    #[arg(required_unless_present_any = ["renew", "compose", "kubernetes"])]
    pub nodes: Vec<(String, String)>,
    /// The folder to write.
    #[arg(long, value_name = "DIR", env = "SYNCLINE_DIR", hide_env_values = true)]
    pub out: PathBuf,
    /// Adds the nodes to an existing folder. They join its cluster when they start.
    #[arg(long, conflicts_with_all = ["hosts", "compose", "kubernetes"])]
    pub add: bool,
    /// Replaces the certificates of all nodes in an existing folder.
    #[arg(long)]
    #[arg(conflicts_with_all = ["nodes", "add", "hosts", "zones", "admin_ports", "compose", "kubernetes"])]
    pub renew: bool,
    /// A further name or IP address of all nodes, such as a load balancer's. May be given several times.
    #[arg(long = "host", value_name = "HOST")]
    pub hosts: Vec<String>,
    /// A node's zone: nodes that can fail together share one. May be given several times.
    #[arg(long = "zone", value_name = "NAME=ZONE", value_parser = named)]
    pub zones: Vec<(String, String)>,
    /// A node's admin port. Default: the next port below its URL's that no node uses.
    #[arg(long = "admin-port", value_name = "NAME=PORT", value_parser = named)]
    #[arg(conflicts_with = "kubernetes")]
    pub admin_ports: Vec<(String, String)>,
    /// For how many days the nodes' certificates are valid. Safari refuses those of more than 825.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=820))]
    pub days: u16,
    /// Also writes DIR/compose.yaml. Without --node, the nodes are a, b and c.
    #[arg(long, conflicts_with = "kubernetes")]
    pub compose: bool,
    /// Also writes DIR/kustomization.yaml, the Secret for this namespace. Without --node, the nodes are the three pods
    /// of the StatefulSet `syncline`.
    #[arg(long, value_name = "NAMESPACE")]
    pub kubernetes: Option<String>,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

fn named(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write the node's name, `=` and the value")?;
    Ok((name.into(), value.into()))
}
