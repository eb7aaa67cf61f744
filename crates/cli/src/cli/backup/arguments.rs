//! The arguments of `export`, `backup` and `restore`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use syncline_api::client::Endpoint;
use syncline_backup::restore::Moment;
use syncline_backup::{Archive, BranchId, Place, RemoteNode, Survey};
use syncline_base::change::{Clock, Position, SystemClock, Timestamp, Version};
use syncline_base::quantity;

use crate::cli::arguments::LogFormat;
use crate::cli::comparison::duration;
use crate::cli::exit::Failure;
use crate::cli::target::{self, DATABASE_HELP};

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Any node: http(s)://HOST:PORT, or with /DATABASE. SYNCLINE_TOKEN holds a token with the scope `replicate`.
    #[arg(env = "SYNCLINE_URL", hide_env_values = true)]
    pub url: String,
    #[arg(long, value_name = "DB", help = DATABASE_HELP)]
    pub(super) database: Option<String>,
    /// The new file.
    #[arg(long, value_name = "FILE")]
    pub to: PathBuf,
    /// Prints the result as JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    pub action: Option<BackupAction>,
    /// Any node's client address, or several with commas. Add /DATABASE to choose a database. SYNCLINE_TOKEN
    /// holds a token with the scope `replicate`. In place of a URL, you can name a SQLite file.
    #[arg(env = "SYNCLINE_URL", hide_env_values = true, required = true)]
    pub url: Option<String>,
    #[arg(long, value_name = "DB", help = DATABASE_HELP)]
    pub(super) database: Option<String>,
    /// A folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH.
    #[arg(long, value_name = "LOCATION", required = true)]
    pub to: Option<String>,
    /// Keeps backing up new commits until you stop it.
    #[arg(long)]
    pub follow: bool,
    /// With --follow: how far the backup may be behind.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "1s")]
    pub every: Duration,
    /// How far back in time you can restore. A longer period that the backup has recorded takes precedence. Default: 7d with
    /// --follow, otherwise the backup's own period.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value_if("follow", "true", "7d"))]
    pub keep_for: Option<Duration>,
    /// Encrypts with the key in this file.
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// With a file: where Syncline keeps its copy, so that the next backup stores only the changes. Default: FILE-syncline.
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// With a file: stores it as the newest version, even if it may be older than the backup or unrelated.
    #[arg(long)]
    pub(super) keep_source: bool,
    /// Prints the result as JSON; with --follow, the log.
    #[arg(long)]
    pub json: bool,
}

impl BackupArgs {
    pub(super) fn log_format(&self) -> LogFormat {
        if self.json { LogFormat::Json } else { LogFormat::Text }
    }
}

#[derive(Debug, Subcommand)]
pub enum BackupAction {
    /// Shows the time range that a backup can restore, and its branches if there are several.
    List(ListArgs),
    /// When several nodes have written to one backup: chooses the branch to restore. Deletes no commit.
    #[command(after_help = crate::cli::help::DECISIONS)]
    Keep(KeepArgs),
    /// When you must know that a backup restores: replays and checks all of it. Needs room for one copy in TMPDIR.
    #[command(after_help = crate::cli::help::CHECKS)]
    Verify {
        #[command(flatten)]
        place: PlaceArgs,
        /// Also fails if the last stored commit is older than this, even if the database is idle.
        #[arg(long, value_name = "TIME", value_parser = duration)]
        max_age: Option<Duration>,
    },
    /// Shortens a backup's retention period, and deletes the objects that have expired. Works on a full store.
    Expire(ExpireArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub(super) place: PlaceArgs,
    /// Also reads all commits, and lists those that changed the schema.
    #[arg(long)]
    pub(super) schema: bool,
    /// Shows the time range of this branch.
    #[arg(long, value_name = "BRANCH")]
    pub(super) branch: Option<BranchId>,
}

#[derive(Debug, Args)]
pub struct KeepArgs {
    #[command(flatten)]
    pub(super) place: PlaceArgs,
    /// The branch to keep: EPOCH-TAG, as `backup list` shows it. All others are closed.
    pub(super) branch: BranchId,
    /// Only shows which commits a restore would leave out.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Closes the other branches without asking.
    #[arg(long)]
    pub(super) yes: bool,
}

#[derive(Debug, Args)]
pub struct ExpireArgs {
    #[command(flatten)]
    pub place: PlaceArgs,
    /// The period to keep, counted back from the last stored commit.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub keep_for: Duration,
    /// Only shows what would be deleted.
    #[arg(long)]
    pub dry_run: bool,
    /// Deletes without asking.
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct PlaceArgs {
    /// The backup: a folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH.
    #[arg(value_name = "LOCATION")]
    pub place: String,
    /// The key of an encrypted backup.
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

impl PlaceArgs {
    pub(super) fn survey(&self) -> syncline_base::error::Result<Survey> {
        let archive = Archive::open(&Place::parse(&self.place)?, self.key_file.as_deref())?;
        Survey::load(archive)
    }
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").required(true).args(["to", "into"])))]
#[command(after_help = "LOCATION may also be a file that `syncline export` wrote.")]
pub struct RestoreArgs {
    #[command(flatten)]
    pub place: PlaceArgs,
    /// The point in time to restore: an RFC 3339 time, or an age such as 5m. Default: the newest.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub at: Option<Timestamp>,
    /// Restores the state after this commit: its version, or its whole position.
    #[arg(long, value_name = "P", value_parser = position, conflicts_with = "at")]
    pub position: Option<(Version, Option<Position>)>,
    /// Restores from this branch: EPOCH-TAG, as `backup list` shows it. Default: the only standing branch.
    #[arg(long, value_name = "BRANCH")]
    pub(super) branch: Option<BranchId>,
    /// Writes the restored database to a new SQLite file. If LOCATION is the parent of several backups, name an existing
    /// folder, which gets a file for each database.
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
    /// Restores into a running database, as one new commit: any node's admin address, or with /DATABASE.
    /// SYNCLINE_TOKEN holds a token with the scope `admin`.
    #[arg(long, value_name = "URL")]
    pub into: Option<String>,
    /// With --into: the database to change. You can also append /NAME to the URL.
    #[arg(long, value_name = "DB", conflicts_with = "to")]
    pub(super) database: Option<String>,
    /// With --into: only these tables, with their indexes and triggers.
    #[arg(long, value_name = "A,B", value_delimiter = ',', conflicts_with = "to")]
    pub tables: Vec<String>,
    /// With one table in --tables: restores its rows to a new table with this name, and leaves the original alone.
    #[arg(long = "as", value_name = "NAME", requires = "tables", conflicts_with = "to")]
    pub(super) copy_name: Option<String>,
    /// Only shows the restore point, and with --into what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// With --into: commits without asking.
    #[arg(long, conflicts_with = "to")]
    pub yes: bool,
}

impl RestoreArgs {
    pub(super) fn moment(&self) -> Moment {
        match (self.at, self.position) {
            (Some(time), _) => Moment::At(time),
            (_, Some((version, whole))) => Moment::Version(version, whole.map(|it| it.chain)),
            (None, None) => Moment::Newest,
        }
    }
}

/// `urls` are separated by commas.
pub(super) fn remote_node(urls: &str, database: Option<&str>) -> Result<RemoteNode, Failure> {
    remote_node_at(urls, &target::endpoints(urls, database)?)
}

pub(super) fn remote_node_at(
    argument: &str,
    endpoints: &[Endpoint],
) -> Result<RemoteNode, Failure> {
    let urls: Vec<String> = endpoints.iter().map(Endpoint::sql).collect();
    let credentials =
        target::credentials(argument, &urls.iter().map(String::as_str).collect::<Vec<_>>())?;
    Ok(RemoteNode::new(urls, credentials.into_peers(None)))
}

/// A time without an offset is refused: guessing its zone would restore the wrong hour.
pub(crate) fn time(text: &str) -> Result<Timestamp, String> {
    if let Some(ago) = quantity::duration(text) {
        let ago = u64::try_from(ago.as_micros()).unwrap_or(u64::MAX);
        return Ok(Timestamp(SystemClock.now().0.saturating_sub(ago)));
    }
    let micros = text.trim().parse::<jiff::Timestamp>().map(|time| time.as_microsecond());
    micros.ok().and_then(|it| u64::try_from(it).ok()).map(Timestamp).ok_or_else(|| {
        "write a time with its zone, such as 2026-12-24T18:30:00Z or 2026-12-24T19:30:00+01:00, \
         or a duration such as 5m"
            .into()
    })
}

fn position(text: &str) -> Result<(Version, Option<Position>), String> {
    if let Ok(version) = text.parse() {
        return Ok((Version(version), None));
    }
    let whole: Position =
        text.parse().map_err(|_| "write a version, or EPOCH.VERSION.CHAIN".to_owned())?;
    Ok((whole.version, Some(whole)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_its_zone() {
        let expected = "2026-12-24T18:30:00Z".parse::<Timestamp>().ok();
        for text in
            ["2026-12-24T18:30:00Z", "2026-12-24t19:30:00+01:00", "2026-12-24 13:30:00-05:00"]
        {
            assert_eq!(time(text).ok(), expected, "{text}");
        }
        for text in ["2026-12-24T18:30:00", "2026-12-24", "yesterday", "5"] {
            assert!(time(text).is_err(), "{text}");
        }
    }
}
