//! The arguments of `database`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use syncline_api::check_name;
use syncline_api::client::Client;
use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_engine::DatabaseEntry;

use crate::cli::backup::time;
use crate::cli::comparison::duration;
use crate::cli::exit::{Exit, Failure};
use crate::cli::target::{TargetArgs, one_database};

#[derive(Debug, Args)]
pub struct DatabaseCommand {
    #[command(subcommand)]
    pub action: DatabaseAction,
}

/// What to do with databases.
#[derive(Debug, Subcommand)]
pub enum DatabaseAction {
    /// Creates a database: empty, as a copy of another, or from a backup.
    Create(CreateArgs),
    /// Lists the databases, problems first. Exits with 1 if one has a problem.
    List(ListArgs),
    /// Moves a database to other nodes, or changes its number of copies.
    Move(MoveArgs),
    /// Drops a database. It can be brought back for template.keep_dropped.
    Drop(DropArgs),
    /// Brings a dropped database back.
    Undrop(UndropArgs),
    /// Deletes the files of a dropped database now. Its backups stay.
    Purge(PurgeArgs),
    /// Runs a script on many databases, in one transaction and exactly once on each.
    Run(RunArgs),
}

/// One database at a node's admin address.
#[derive(Debug, Args)]
pub struct NamedArgs {
    #[command(flatten)]
    pub node: TargetArgs,
    /// The database; optional if the URL or --database names it.
    pub name: Option<String>,
    /// Prints the result as JSON.
    #[arg(long)]
    pub json: bool,
}

impl NamedArgs {
    /// A client of the node, and the database's name.
    pub(crate) fn connect(&self, timeout: Duration) -> Result<(Client, String), Failure> {
        // These commands create and drop databases, so they do not let a name override the URL.
        let explicit = self.name.as_deref().or(self.node.database.as_deref());
        one_database(crate::cli::target::endpoint(&self.node.url)?.database.as_deref(), explicit)?;
        let client = self.node.client_for(self.name.as_deref(), timeout)?;
        let Some(name) = client.endpoint().database.clone() else {
            let message = "the command names no database";
            let hint = "write its name after the URL";
            return Err(Failure::new(Exit::Usage, codes::DATABASE_MISSING, message, hint));
        };
        check_name(&name)?;
        Ok((client, name))
    }
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    pub target: NamedArgs,
    /// How many nodes store the database. Default: template.copies.
    #[arg(long, value_name = "N")]
    pub copies: Option<usize>,
    /// Pins it to these nodes.
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    pub to: Vec<String>,
    /// Starts it as a copy of this database.
    #[arg(long, value_name = "DATABASE", conflicts_with = "from_backup")]
    pub from: Option<String>,
    /// Starts it from this backup, which the node reads: a folder there, or s3://, gs:// or az://.
    #[arg(long, value_name = "LOCATION")]
    pub from_backup: Option<String>,
    /// The point in time to restore: an RFC 3339 time, or an age such as 5m. Default: the newest.
    #[arg(long, value_name = "TIME", value_parser = time, requires = "from_backup", conflicts_with = "from")]
    pub at: Option<Timestamp>,
    /// Creates the first database without asking, although clients must then name their database.
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub node: TargetArgs,
    /// Only this database.
    #[arg(conflicts_with = "prefix")]
    pub name: Option<String>,
    /// Only the databases whose names have this prefix.
    #[arg(long, value_name = "TEXT", conflicts_with = "database")]
    pub prefix: Option<String>,
    /// Lists the dropped databases that can still be brought back.
    #[arg(long)]
    pub dropped: bool,
    /// Lists the databases with the largest figure first, instead of those with problems.
    #[arg(long, value_name = "FIGURE", value_parser = DatabaseEntry::FIGURES, conflicts_with = "dropped")]
    pub sort: Option<String>,
    /// Prints every row at a terminal, too. Without it, a terminal gets the first 40.
    #[arg(long)]
    pub all: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("placement").required(true).multiple(true).args(["to", "copies", "anywhere"])))]
pub struct MoveArgs {
    #[command(flatten)]
    pub target: NamedArgs,
    /// Pins it to these nodes, and deletes its copies on all others.
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    pub to: Vec<String>,
    /// How many nodes store the database.
    #[arg(long, value_name = "N")]
    pub copies: Option<usize>,
    /// Unpins it, so that the cluster chooses its nodes.
    #[arg(long, conflicts_with = "to")]
    pub anywhere: bool,
    /// Returns at once. The copies keep moving in the background.
    #[arg(long)]
    pub no_wait: bool,
    /// Goes on although the backup lacks acknowledged writes of a node that gives up its copy.
    #[arg(long)]
    pub accept_loss: bool,
}

#[derive(Debug, Args)]
pub struct DropArgs {
    #[command(flatten)]
    pub target: NamedArgs,
    /// Drops it without asking.
    #[arg(long)]
    pub yes: bool,
    /// Drops it although its backup lacks acknowledged writes. Its files are then kept until you purge it.
    #[arg(long)]
    pub accept_loss: bool,
}

#[derive(Debug, Args)]
pub struct UndropArgs {
    #[command(flatten)]
    pub target: NamedArgs,
    /// Which of several dropped databases of this name, as `list --dropped` shows it.
    #[arg(long)]
    pub id: Option<String>,
}

#[derive(Debug, Args)]
pub struct PurgeArgs {
    #[command(flatten)]
    pub target: NamedArgs,
    /// Its id, as `list --dropped` shows it. Required if the name was reused.
    #[arg(long)]
    pub id: Option<String>,
    /// Purges it without asking.
    #[arg(long)]
    pub yes: bool,
    /// Also deletes held entries, and acknowledged writes that its backup lacks.
    #[arg(long)]
    pub accept_loss: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("script").required(true).args(["sql", "file"])))]
#[command(
    after_help = "Each database records the script in its table applied_scripts. To resume, run the same command again."
)]
pub struct RunArgs {
    #[command(flatten)]
    pub node: TargetArgs,
    /// The statements.
    pub sql: Option<String>,
    /// Reads the statements from a file, or with - from standard input.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The databases whose names match, such as 'tenant_*'; * stands for any text. May be given several times.
    #[arg(long = "match", value_name = "PATTERN")]
    pub patterns: Vec<String>,
    /// Every database that `database list` shows, also those of the configuration.
    #[arg(long, conflicts_with = "patterns")]
    pub all: bool,
    /// The name under which the script is recorded. Default: a hash of its text.
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Corrects the script of this --name. Databases that ran an earlier text only record the new one.
    #[arg(long, requires = "name")]
    pub amend: bool,
    /// How many databases run it at a time.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub jobs: u16,
    /// Checks the syntax, lists the databases that would run it, and changes nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Where SQL is sent; the next address is used when one fails. Default: the client address of the node.
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub clients: Vec<String>,
    /// How long to retry a database that is busy or unavailable.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "30s")]
    pub retry_for: Duration,
    /// How long to wait for one answer.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "15m")]
    pub timeout: Duration,
    /// Commits a script that runs with foreign keys off, even if rows then refer to missing ones.
    #[arg(long)]
    pub no_foreign_key_check: bool,
    /// One JSON object for each database, and a summary.
    #[arg(long)]
    pub json: bool,
}
