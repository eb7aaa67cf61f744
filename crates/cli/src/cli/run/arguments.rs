//! The arguments of `run`, and the configuration that they stand for.

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args};
use ipnet::IpNet;
use syncline_base::codes;

use super::further_files;
use super::publish::{self, PublishedPort};
use crate::cli::arguments::LogFormat;
use crate::cli::comparison::duration;
use crate::cli::configure;
use crate::cli::exit::{Exit, Failure};
use crate::config::{Config, Flag, keys};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("files").required(true).args(["mirror", "config"])))]
pub struct RunArgs {
    /// The application's SQLite file. A missing file is restored, or created if the backup is empty. Repeat it for
    /// further files, and name the main one first.
    #[arg(long, value_name = "FILE")]
    mirror: Vec<String>,
    /// Passes HTTP requests on to the application at 127.0.0.1:APP_PORT, and holds each answer until what the application
    /// has committed is safe. HOST is 0.0.0.0 unless given. Repeat it for further ports.
    #[arg(long, value_name = "[HOST:]PORT:APP_PORT")]
    pub(super) publish: Vec<PublishedPort>,
    /// A load balancer whose X-Forwarded-* headers reach the application, such as 10.0.0.0/8. Repeat it for several.
    #[arg(long, value_name = "ADDRESS", value_parser = network, requires = "publish")]
    pub(super) trusted_proxy: Vec<IpNet>,
    /// A folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH.
    #[arg(long, value_name = "LOCATION", conflicts_with = "config")]
    backup: Option<String>,
    /// Encrypts the backup with the key in this file.
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    key_file: Option<String>,
    /// A configuration with one or more mirrors, or its folder.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where Syncline keeps its own copy. Default with --mirror: FILE-syncline.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Opens a client address, for reads and followers.
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
    /// Opens an admin address, for `status` and metrics. Without --listen or tokens, it serves nothing else.
    #[arg(long, value_name = "ADDR")]
    admin_listen: Option<String>,
    /// Starts the command even if the restored file differs from what the application stored.
    #[arg(long)]
    pub(super) allow_inexact: bool,
    /// Accepts an existing file that may be older than the backup, as the newest version. Use it for one start only.
    #[arg(long)]
    pub(super) keep_source: bool,
    /// Starts with an empty database even if the location seems to be a mistake.
    #[arg(long)]
    pub(super) start_empty: bool,
    /// How long to wait for another `run` with the same backup or file to end. With 0, takes the backup over at once.
    /// With `forever`, this is a standby. In a cluster, also how long the command may take to listen.
    #[arg(long, value_name = "TIME", value_parser = wait, default_value = "5m")]
    pub(super) wait: Duration,
    /// How log lines are written.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    log_format: LogFormat,
    /// The same as --log-format json.
    #[arg(long, conflicts_with = "log_format")]
    json: bool,
    /// The application, and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(super) command: Vec<OsString>,
}

/// An `Instant` can be that far away.
pub(super) const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);
/// Without readers, a round is only needed as often as the backup stores.
const UNREAD_EVERY: Duration = Duration::from_secs(1);
/// Without readers, only the backup needs the log, which keeps what that lacks anyway.
const UNREAD_KEEP_FOR: Duration = Duration::from_secs(2);

fn wait(text: &str) -> Result<Duration, String> {
    match text {
        "0" => Ok(Duration::ZERO),
        "forever" => Ok(FOREVER),
        _ => duration(text).map(|it| it.min(FOREVER)),
    }
}

fn network(text: &str) -> Result<IpNet, String> {
    let single = || text.parse::<IpAddr>().map(IpNet::from);
    text.parse()
        .or_else(|_| single())
        .map_err(|_| "write an IP address, or a network such as 10.0.0.0/8".into())
}

/// Whether clients or other nodes can connect. Without them, the admin address shows rows only for a token.
fn serves_rows(config: &Config) -> bool {
    config.cluster.is_some()
        || [keys::LISTEN, keys::PEER_LISTEN].iter().any(|key| config.written.is_explicit(key))
}

/// Relaxes the defaults of the mirrors that no queue reads, in a process that serves no rows.
fn spare_unread_mirrors(config: &mut Config) {
    let written = &config.written;
    for database in config.databases.iter_mut().filter(|it| it.queue.is_none()) {
        let (Some(mirror), Some(backup)) = (&mut database.mirror, &database.backup) else {
            continue;
        };
        let is_default = |key: &str| !written.is_explicit(&key.replace('*', &database.name));
        if is_default(keys::MIRROR_EVERY) {
            mirror.every = backup.every.min(UNREAD_EVERY);
        }
        if is_default(keys::LOG_KEEP_FOR) {
            database.keep_for = UNREAD_KEEP_FOR;
        }
    }
}

impl RunArgs {
    pub(super) fn log_format(&self) -> LogFormat {
        if self.json { LogFormat::Json } else { self.log_format }
    }

    pub(super) fn has_further_files(&self) -> bool {
        self.mirror.len() > 1
    }

    pub(super) fn load(&self) -> Result<Config, Failure> {
        if self.keep_source && self.wait == FOREVER {
            let message = "with --keep-source, a standby would undo the commits of the other `run`";
            let hint = "run once with --keep-source, and then again with --wait forever";
            return Err(Failure::new(Exit::Usage, codes::CONFIG_CONFLICT, message, hint));
        }
        let mut config = match &self.config {
            Some(file) => configure::load_for_run(file, self.flags())?,
            None => configure::load_for_file(self.flags())?,
        };
        config.order_files();
        let missing =
            |message, hint| Err(Failure::new(Exit::Usage, codes::CONFIG_MISSING, message, hint));
        if sources(&config).next().is_none() {
            let hint = "name the application's file in databases.NAME.mirror.source";
            return missing("the configuration has no mirror", hint);
        }
        if config.cluster.is_some() && self.publish.is_empty() {
            let hint = "add --publish PORT:APP_PORT; a node without an application starts with `syncline serve`";
            return missing("in a cluster, the application needs a published port", hint);
        }
        for database in config.databases.iter().filter(|it| it.mirror.is_some() && !it.managed) {
            if database.backup.is_none() && !self.publish.is_empty() {
                let hint = "add --backup LOCATION, or backup.to in the configuration";
                return missing(
                    "on a single machine, a published port needs a backup of each file",
                    hint,
                );
            }
            if database.backup.is_some() || database.restore_from.is_some() {
                continue;
            }
            if self.config.is_none() {
                return missing("the file has no backup location", "add --backup LOCATION");
            }
            tracing::warn!(database = %database.name, "this mirror has no backup.to");
        }
        configure::check_backups(&config).map_err(Failure::at_start)?;
        if serves_rows(&config) {
            config.ensure_may_serve()?;
        } else {
            spare_unread_mirrors(&mut config);
        }
        further_files::add(&mut config, self.mirror.get(1..).unwrap_or_default())?;
        publish::check(&self.publish, &config)?;
        Ok(config)
    }

    fn flags(&self) -> Vec<Flag> {
        configure::given_flags([
            ("--mirror", keys::MIRROR_SOURCE, self.mirror.first().cloned()),
            ("--backup", keys::BACKUP_TO, self.backup.clone()),
            ("--key-file", keys::BACKUP_KEY_FILE, self.key_file.clone()),
            ("--data-dir", keys::DATA_DIR, self.data_dir.clone()),
            ("--listen", keys::LISTEN, self.listen.clone()),
            ("--admin-listen", keys::ADMIN_LISTEN, self.admin_listen.clone()),
        ])
    }
}

/// The application's files.
pub(super) fn sources(config: &Config) -> impl Iterator<Item = &Path> {
    config.databases.iter().filter_map(|database| Some(database.mirror.as_ref()?.source.as_path()))
}
