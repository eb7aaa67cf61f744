//! The arguments of `init`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("containers").args(["compose", "kubernetes"]))]
#[command(group = ArgGroup::new("backed").args(["compose", "kubernetes", "mirror"]).multiple(true))]
pub struct InitArgs {
    /// A node, and the address at which clients and the other nodes reach it: a=https://db1.example:8080. Give three
    /// or more for a cluster, or one for a single node.
    #[arg(long = "node", value_name = "NAME=URL", num_args = 1.., value_parser = named)]
    #[arg(required_unless_present_any = ["renew", "add", "compose", "kubernetes"])]
    pub nodes: Vec<(String, String)>,
    /// The folder to write.
    #[arg(long, value_name = "DIR", env = "SYNCLINE_DIR", hide_env_values = true)]
    pub out: PathBuf,
    /// An application's SQLite file, for `syncline run`. A relative path starts from the application's working directory
    /// on each machine. Repeat it for further files, and name the main one first.
    #[arg(long, value_name = "FILE", conflicts_with = "renew")]
    pub(super) mirror: Vec<String>,
    /// Adds the nodes to an existing folder. They join its cluster when they start. For containers, the default is one
    /// node with the next name.
    #[arg(long, conflicts_with_all = ["hosts", "compose", "kubernetes"])]
    pub add: bool,
    /// With --add: the nodes are read replicas. They follow the single node or the cluster, do not vote, and are never
    /// elected.
    #[arg(long)]
    pub(super) replica: bool,
    /// Replaces the certificates of all nodes in an existing folder.
    #[arg(long)]
    #[arg(conflicts_with_all = ["nodes", "add", "replica", "hosts", "zones", "admin_ports", "compose", "kubernetes"])]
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
    /// Also writes a deployment to this namespace, for `kubectl apply -k DIR`. Without --node, it has three pods.
    #[arg(long, value_name = "NAMESPACE")]
    pub kubernetes: Option<String>,
    /// The containers' image. Default: syncline, under Kubernetes with this program's version as its tag.
    #[arg(long, value_name = "IMAGE", requires = "containers", value_parser = image)]
    pub(super) image: Option<String>,
    /// The bucket to which the containers back up: s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH. With
    /// --mirror, the same location as for `syncline run`, which may be a folder that all nodes share.
    #[arg(long, value_name = "LOCATION", requires = "backed", conflicts_with_all = ["add", "renew"])]
    pub(super) backup: Option<String>,
    /// With --mirror, encrypts the backup with the key in this file. It is copied into each node's folder.
    #[arg(long, value_name = "FILE", requires = "backup", conflicts_with = "containers")]
    pub(super) key_file: Option<PathBuf>,
    /// A file with the bucket's credentials, as lines such as AWS_ACCESS_KEY_ID=…. It is copied into the folder.
    #[arg(long, value_name = "FILE", requires = "backup", conflicts_with = "mirror")]
    pub(super) backup_credentials: Option<PathBuf>,
    /// Adds a token, a PodMonitor and the alert rules for the Prometheus Operator.
    #[arg(long, requires = "containers", conflicts_with = "compose")]
    pub(super) monitoring: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

fn named(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write the node's name, `=` and the value")?;
    Ok((name.into(), value.into()))
}

fn image(text: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/:@".contains(c);
    match text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_plain) {
        true => Ok(text.into()),
        false => Err("write an image, such as registry.example/syncline:0.5.0"),
    }
}
