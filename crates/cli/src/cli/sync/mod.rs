//! `sync`: makes one database equal to another, once or continuously.

mod changes;
mod command;
mod delete_limits;
mod log;
mod report;

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args};
use syncline_base::error::Error;
use syncline_base::reloading::Reloading;
use syncline_sync::SyncOptions;
use syncline_sync::endpoint::watch::WatchOptions;
use syncline_sync::log::monitor::Monitor;
use syncline_sync::repeat::errors::GiveUp;
use syncline_sync::repeat::log::LogTask;
use syncline_sync::repeat::task::SyncTask;

use super::comparison::{SelectionArgs, duration, refused};
use super::exit::Outcome;
use super::proxy::ProxyArgs;
use super::runtime::stop_on_signals;
use super::{new_path, sync_file, target};
use crate::config::{ListenAddress, units};
pub(super) use command::follow;
pub(super) use delete_limits::{DeleteLimits, GivenLimit};
pub(super) use log::{DEFAULT_EVERY, follow_log, serve_metrics};

/// Arguments that would have no effect with `--config`.
const CONFLICTS_WITH_CONFIG: [&str; 30] = [
    "a",
    "b",
    "database",
    "tables",
    "exclude",
    "filters",
    "columns",
    "site",
    "follow",
    "log",
    "slot",
    "publication",
    "ignore_statements",
    "allow_triggers",
    "finish",
    "accept_difference",
    "undo_finish",
    "every",
    "dry_run",
    "create",
    "constraints",
    "versions",
    "overlap",
    "walk",
    "state",
    "max_delete",
    "yes",
    "limit_rate",
    "proxy",
    "force_retry",
];

/// Arguments that would have no effect with `--log`.
const CONFLICTS_WITH_LOG: [&str; 3] = ["dry_run", "versions", "overlap"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("reads_log").args(["log", "finish"]).multiple(true)))]
#[command(group(ArgGroup::new("has_metrics").args(["log", "finish", "config"]).multiple(true)))]
pub struct SyncArgs {
    /// The source, which is only read: sqlite:PATH, a path, postgres://…, mysql://…, http(s)://….
    #[arg(
        value_name = "A",
        env = "SYNCLINE_A",
        hide_env_values = true,
        required_unless_present = "config"
    )]
    pub a: Option<String>,
    /// The database that is made equal to it.
    #[arg(
        value_name = "B",
        env = "SYNCLINE_B",
        hide_env_values = true,
        required_unless_present = "config"
    )]
    pub b: Option<String>,
    /// The database on each side that is a node. You can also append /NAME to a node's URL.
    #[arg(long, value_name = "DB")]
    database: Option<String>,
    /// A file with [[sync]] tables, all of which are followed.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = CONFLICTS_WITH_CONFIG)]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub selected: SelectionArgs,
    /// Repeats until it is stopped. A table that cannot be synced is paused while the others continue.
    #[arg(long)]
    pub follow: bool,
    /// Follows the log of PostgreSQL, MySQL, MariaDB or a node until it is stopped, and reads only the rows that changed.
    #[arg(long, conflicts_with_all = CONFLICTS_WITH_LOG)]
    log: bool,
    /// With --log: creates or uses this permanent replication slot of PostgreSQL, so that a restart needs no comparison.
    #[arg(long, value_name = "NAME", requires = "reads_log")]
    slot: Option<String>,
    /// With --log: reads this publication of PostgreSQL with pgoutput, instead of using test_decoding.
    #[arg(long, value_name = "NAME", requires = "reads_log")]
    publication: Option<String>,
    /// With --log: ignores the statements in MySQL's log that write this table, instead of comparing every table.
    #[arg(long, value_name = "DATABASE.TABLE", value_delimiter = ',', requires = "reads_log")]
    ignore_statements: Vec<String>,
    /// With --log: loads tables although B has triggers that run on the copied rows.
    #[arg(long, requires = "reads_log")]
    allow_triggers: bool,
    /// Cuts over after you have stopped the application: catches up, compares all rows, moves the sequences, and checks
    /// that nobody wrote to A meanwhile. Implies --log, and drops the slot on success.
    #[arg(long, conflicts_with_all = CONFLICTS_WITH_LOG)]
    finish: bool,
    /// With --finish: accepts a difference of B's schema by the name in the error, such as trigger:orders.audit. A name's
    /// beginning, such as trigger:orders or trigger, accepts all that it covers. May be given several times.
    #[arg(long, value_name = "NAME", requires = "finish")]
    accept_difference: Vec<String>,
    /// Only removes the record of --finish, for example after a rehearsal, and exits. The next sync undoes B's own writes.
    #[arg(long, conflicts_with_all = ["dry_run", "finish"])]
    undo_finish: bool,
    /// With --log: serves Prometheus metrics at http://ADDR/metrics, without authentication.
    #[arg(long, value_name = "ADDR", value_parser = listen_address, requires = "has_metrics")]
    metrics_listen: Option<ListenAddress>,
    /// The pause between two rounds. With --log, the default is 10ms.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "30s")]
    #[arg(default_value_ifs = [("log", "true", DEFAULT_EVERY), ("finish", "true", DEFAULT_EVERY)])]
    pub every: Duration,
    /// Writes nothing; says what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// Adds the tables and columns that B lacks. Never drops anything.
    #[arg(long)]
    pub create: bool,
    /// With --create and --site: new central tables also get A's unique keys and foreign keys, which then bind all sites.
    #[arg(long, requires_all = ["create", "site"])]
    constraints: bool,
    /// A column that grows with every insert and update across the whole table: a number from one sequence, or the time
    /// of the change. A per-row counter (an optimistic lock) does not qualify. May be given several times.
    #[arg(long = "version-column", value_name = "TABLE=COLUMN")]
    pub versions: Vec<String>,
    /// How long a transaction may stay open after taking a version (detected automatically on PostgreSQL).
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "10m")]
    pub overlap: Duration,
    /// The period over which a table is fully compared, a part in each round, with --log or a version column.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "24h")]
    pub walk: Duration,
    /// Keeps the position in this file, and makes no table in B for it.
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
    /// Stops before more of a table than this is deleted: a number of rows, or a share. TABLE=LIMIT gives one table its own
    /// limit, and may be given several times. The default is 20%; with --follow or --site, it is a fifth of all rows, or half
    /// of a table.
    #[arg(long, value_name = "[TABLE=]LIMIT")]
    pub max_delete: Vec<GivenLimit>,
    /// Deletes rows without the limit of --max-delete. In a single run, it also confirms that a copy may overwrite its source.
    #[arg(long)]
    pub yes: bool,
    /// The maximum traffic of each connection, both directions together, such as 1MiB/s. Between two files, the rate at
    /// which rows are written.
    #[arg(long, value_name = "SIZE/s", value_parser = rate)]
    pub limit_rate: Option<u64>,
    #[command(flatten)]
    proxy: ProxyArgs,
    /// Retries all held rows now, including the large ones.
    #[arg(long)]
    pub force_retry: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

fn listen_address(text: &str) -> Result<ListenAddress, String> {
    ListenAddress::parse(text).ok_or_else(|| "write HOST:PORT, such as 127.0.0.1:9100".into())
}

fn rate(text: &str) -> Result<u64, String> {
    let size = text.strip_suffix("/s").unwrap_or(text);
    units::size(size)
        .filter(|n| *n > 0)
        .ok_or_else(|| "write a size a second, such as 1MiB/s".into())
}

impl SyncArgs {
    fn options(&self) -> syncline_base::error::Result<SyncOptions> {
        let is_unattended = self.follow || self.selected.site.is_some();
        let limits = DeleteLimits { given: &self.max_delete, yes: self.yes, is_unattended };
        Ok(SyncOptions {
            selection: self.selected.selection(&self.versions)?,
            dry_run: self.dry_run,
            create: self.create,
            constraints: self.constraints,
            overlap: self.overlap,
            allow_triggers: self.allow_triggers,
            accepted_differences: self.accept_difference.clone(),
            limit_rate: self.limit_rate,
            force_retry: self.force_retry,
            walk_within: self.walk,
            state_file: self.state.clone(),
            ..limits.into_options()?
        })
    }
}

pub(crate) fn run(arguments: &SyncArgs) -> Outcome {
    let stop = stop_on_signals()?;
    let refuse = |error: Error| refused(error, arguments.json);
    if let Some(file) = &arguments.config {
        return sync_file::run(file, arguments.metrics_listen.as_ref(), arguments.json, &stop);
    }
    let a = arguments.a.as_deref().unwrap_or_default();
    let b = arguments.b.as_deref().unwrap_or_default();
    let (a, b) = target::sides(a, b, arguments.database.as_deref()).map_err(refuse)?;
    let options = arguments.options().map_err(refuse)?;
    new_path::check_sync("", &b, arguments.state.as_deref()).map_err(refuse)?;
    let [a, b] = arguments.proxy.apply([&a, &b]).map_err(refuse)?;
    let json = arguments.json;
    let task = SyncTask {
        a: Reloading::new(a),
        b: Reloading::new(b),
        site: arguments.selected.site.clone(),
        options,
    };
    if arguments.undo_finish {
        return command::undo_finish(&task, json).map_err(refuse);
    }
    if arguments.log || arguments.finish {
        let monitor = Monitor::default();
        if let Some(address) = &arguments.metrics_listen {
            serve_metrics(address, vec![(1, monitor.clone())])?;
        }
        let SyncArgs { slot, publication, every, finish, .. } = arguments;
        let watch = WatchOptions {
            slot: slot.clone(),
            publication: publication.clone(),
            ignored_statements: arguments.ignore_statements.clone(),
        };
        let task = LogTask { sync: task, watch, every: *every, finish: *finish, monitor };
        return follow_log(&task, GiveUp::IfLasting, json, &stop);
    }
    match arguments.follow {
        false => command::once(&task, json, &stop).map_err(refuse),
        true => follow(task, arguments.every, GiveUp::IfLasting, json, &stop),
    }
}
