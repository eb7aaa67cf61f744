//! Arguments shared between commands, and those of the commands that run or manage a node.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use syncline_api::client::Client;

use super::comparison::duration;
use super::exit::Failure;
use super::target::{self, DATABASE_HELP, TargetArgs, URL_HELP, note_override};

#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Which system to show.
    #[arg(value_enum, default_value_t = DemoPreset::Readers)]
    pub preset: DemoPreset,
    /// The first node's client port. The other nodes use the next two; each admin port is 10 higher. `failover` also
    /// uses the six after those.
    #[arg(long, default_value_t = 8080)]
    pub port: u16,
    /// Ends by itself after this time, such as 30s.
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    pub duration: Option<Duration>,
    /// Writes nothing after the data is loaded.
    #[arg(long)]
    pub no_traffic: bool,
    /// Is the web application of `demo failover`, on this file and at `--port`.
    #[arg(long, value_name = "FILE", hide = true)]
    pub application: Option<PathBuf>,
}

/// Which system a demo shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DemoPreset {
    /// A writer and two readers over one file; a reader is killed and catches up.
    Readers,
    /// A leader and two followers; the leader is killed and replaced, and comes back.
    Leader,
    /// A cluster of three; the leader is killed twice under load, and writes continue.
    Quorum,
    /// A web application on plain SQLite under `run`; its machine is killed twice, and no answered request is lost.
    Failover,
    /// Two datacenters and a queue on a third node; the link is cut and comes back.
    Relay,
    /// Three writers; the stream is cut, they make conflicting writes, and all end equal.
    Writers,
    /// An application on plain SQLite, its mirror and two followers; the mirror is killed and catches up.
    Mirror,
    /// Three sites sync into one database; one restores a backup, and one writes a row that is refused.
    Sites,
}

#[derive(Debug, Args, Default)]
pub struct ServeArgs {
    /// The configuration, or its folder. Without it: the one that `init` wrote into the working directory, or else one
    /// database `main`, a writer on `sqlite:main.db`.
    #[arg(short, long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Where the node keeps its own files.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The client address. Default: 127.0.0.1:8080.
    #[arg(long, value_name = "ADDR")]
    pub listen: Option<String>,
    /// The admin address. Default: 127.0.0.1:8079.
    #[arg(long, value_name = "ADDR")]
    pub admin_listen: Option<String>,
    /// A further address at which other nodes can connect; by default they use `--listen`.
    #[arg(long, value_name = "ADDR")]
    pub peer_listen: Option<String>,
    /// Follows the node at this address (`http(s)://HOST:PORT[/DATABASE]`), with a copy in `--data-dir`.
    #[arg(long, value_name = "URL")]
    pub follow: Option<String>,
    /// Keeps a follower's copy in this new file, which other programs can read with SQLite. Needs `--follow`, or a
    /// follower's configuration.
    #[arg(long, value_name = "FILE")]
    pub copy_file: Option<PathBuf>,
    /// Mirrors this SQLite file, which an application keeps writing. With `--follow`: once this node is promoted.
    #[arg(long, value_name = "FILE")]
    pub mirror: Option<String>,
    /// How log lines are written.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// Takes over from a writer that seems alive, and fences it.
    #[arg(long)]
    pub take_over: bool,
    /// Ends when standard input does (for a parent that must not leave it behind).
    #[arg(long, hide = true)]
    pub until_stdin_ends: bool,
}

/// How log lines are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// Prints one JSON object per line.
    Json,
}

/// A node's address.
#[derive(Debug, Args)]
pub struct NodeArgs {
    #[arg(env = "SYNCLINE_URL", hide_env_values = true, help = URL_HELP)]
    pub url: String,
}

impl NodeArgs {
    /// A client of this node.
    pub(crate) fn client(&self, timeout: Duration) -> Result<Client, Failure> {
        target::client(&self.url, target::endpoint(&self.url)?, timeout)
    }

    /// A client of this node. Prints a note if the URL names a different database than `database`.
    pub(super) fn client_for(
        &self,
        database: Option<&str>,
        timeout: Duration,
    ) -> Result<Client, Failure> {
        let client = self.client(timeout)?;
        note_override(client.endpoint().database.as_deref(), database);
        Ok(client)
    }
}

#[derive(Debug, Args)]
pub struct ShellArgs {
    #[command(flatten)]
    pub node: TargetArgs,
    /// Runs this SQL and exits; without it, statements are read from standard input.
    #[arg(short, long = "command", value_name = "SQL", allow_hyphen_values = true)]
    pub command: Option<String>,
    /// How results are written.
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

/// How results are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Aligned columns.
    Table,
    /// With a header line.
    Csv,
    /// One JSON object per row.
    Json,
    /// Each value on a line of its own, after its column's name.
    Line,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub node: NodeArgs,
    /// Shows and checks only this database. A /NAME at the end of the URL does not narrow the status.
    #[arg(long, value_name = "DB")]
    pub database: Option<String>,
    /// Refreshes the status every second.
    #[arg(long)]
    pub watch: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct HealthArgs {
    #[command(flatten)]
    pub node: TargetArgs,
    /// Also checks that the named database, or else every configured one, is ready in this role.
    #[arg(long, value_enum)]
    pub role: Option<NodeRole>,
    /// Also checks that the data is no staler than this, such as 5s.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub max_stale: Option<Duration>,
    /// For a probe on the same host: uses TLS if the node does, and accepts any certificate. The URL must name a
    /// loopback address.
    #[arg(long)]
    pub local: bool,
}

/// What a node is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum NodeRole {
    /// To write.
    Writer,
    /// To read; other nodes write.
    Reader,
}

#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// The configuration file. Default: the same as for `serve`.
    #[arg(short, long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Only this database.
    pub database: Option<String>,
    /// The same as the argument DATABASE.
    #[arg(long = "database", value_name = "DB", conflicts_with = "for_writers")]
    pub(super) database_option: Option<String>,
    /// An earlier configuration: says what changes from it, and how to get there.
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,
    /// A SQLite file: says what the preset `writers` would refuse in it, and exits with 1 if there is anything.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "database", "from"])]
    pub for_writers: Option<PathBuf>,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct ConfigArgs {
    #[command(subcommand)]
    pub action: ConfigAction,
}

/// What to do with a configuration.
#[derive(Debug, Subcommand)]
pub enum ConfigAction {
    /// Reports every problem in the configuration.
    Check {
        /// The configuration.
        #[arg(short, long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Prints the resolved configuration with the origin of each value; secrets are hidden.
    Show {
        /// The configuration.
        #[arg(short, long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
}

/// Which database of a node.
#[derive(Debug, Args)]
pub struct DatabaseArgs {
    #[command(flatten)]
    pub node: NodeArgs,
    #[arg(long, value_name = "DB", help = DATABASE_HELP)]
    pub database: Option<String>,
}

impl DatabaseArgs {
    pub(super) fn client(&self, timeout: Duration) -> Result<Client, Failure> {
        self.node.client_for(self.database.as_deref(), timeout)
    }
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    pub target: DatabaseArgs,
    /// Commits rows that were changed outside Syncline.
    #[arg(long, conflicts_with = "repair", requires = "url")]
    pub adopt: bool,
    /// Undoes changes that were made outside Syncline.
    #[arg(long, requires = "url")]
    pub repair: bool,
    /// Checks every database of the node, and in a cluster every node's copy. Exits with 1 unless all agree.
    #[arg(long, conflicts_with_all = ["database", "adopt", "repair"])]
    pub all: bool,
    /// Prints one JSON object for each copy, and with --all a summary.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    #[command(flatten)]
    pub target: DatabaseArgs,
    /// The node to promote. Outside a cluster, this must be the node at URL.
    #[arg(long, value_name = "NODE")]
    pub to: Option<String>,
    /// Proceeds although acknowledged writes may be lost.
    #[arg(long)]
    pub accept_loss: bool,
}

#[derive(Debug, Args)]
pub struct ResolveArgs {
    #[command(flatten)]
    pub target: DatabaseArgs,
    /// Which side to keep.
    #[arg(long, value_enum)]
    pub keep: RestoreSide,
}

/// Which side of a restore or of a conflict between nodes to keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RestoreSide {
    /// This node's copy.
    Node,
    /// The contents of the backing database.
    Backing,
    /// The history of the other node, which `status` names.
    Peer,
    /// At a mirror: what the application's file has now.
    Source,
}

#[derive(Debug, Args)]
pub struct AdoptArgs {
    /// The database: postgres://USER@HOST/DATABASE. If the URL has a password, set SYNCLINE_BACKING instead.
    #[arg(value_name = "POSTGRES", env = "SYNCLINE_BACKING", hide_env_values = true)]
    pub url: String,
    /// Leaves this table as it is; may be given several times.
    #[arg(long, value_name = "TABLE")]
    pub exclude: Vec<String>,
    /// Carries out the plan. Without it, the plan is only printed.
    #[arg(long)]
    pub yes: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct ReleaseArgs {
    /// Drops only this replication slot of `sync --log`, so that the server can remove the log that the slot retains.
    #[arg(long, value_name = "NAME")]
    pub slot: Option<String>,
    /// The database: postgres://USER@HOST/DATABASE. If the URL has a password, set SYNCLINE_BACKING instead.
    #[arg(value_name = "POSTGRES", env = "SYNCLINE_BACKING", hide_env_values = true)]
    pub url: String,
    /// Carries out the plan. Without it, the plan is only printed.
    #[arg(long)]
    pub yes: bool,
    /// Also deletes held writes.
    #[arg(long, conflicts_with = "slot")]
    pub accept_loss: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}
