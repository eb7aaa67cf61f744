//! The arguments of `held`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use syncline_api::client::held::ReplayOptions;
use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};

use crate::cli::arguments::DatabaseArgs;

#[derive(Debug, Args)]
pub struct HeldArgs {
    #[command(subcommand)]
    pub action: HeldAction,
}

/// What to do with held entries.
#[derive(Debug, Subcommand)]
pub enum HeldAction {
    /// Lists the held entries, grouped under the conflict that caused them.
    List(HeldListArgs),
    /// Shows an entry with its changes, and the current rows that are in its way.
    Show(HeldShowArgs),
    /// Applies an entry as a new commit at the writer, or all entries that are safe to apply.
    Replay(HeldReplayArgs),
    /// When an entry cannot be replayed as it is: commits your statements in its place.
    #[command(after_help = crate::cli::help::DECISIONS)]
    Resolve(HeldResolveArgs),
    /// Deletes an entry.
    Discard(HeldDiscardArgs),
}

#[derive(Debug, Args)]
pub struct HeldListArgs {
    #[command(flatten)]
    pub target: DatabaseArgs,
    /// Does not shorten a long list.
    #[arg(long)]
    pub all: bool,
    /// Prints one JSON object per line, for every entry.
    #[arg(long)]
    pub json: bool,
}

/// One held entry.
#[derive(Debug, Args)]
pub struct HeldOne {
    #[command(flatten)]
    pub target: DatabaseArgs,
    /// The entry's id, as `held list` shows it.
    pub id: i64,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct HeldShowArgs {
    #[command(flatten)]
    pub entry: HeldOne,
    /// Prints the entry as statements that you can edit and pass to `held resolve`.
    #[arg(long)]
    pub sql: bool,
}

#[derive(Debug, Args)]
pub struct HeldReplayArgs {
    #[command(flatten)]
    pub target: DatabaseArgs,
    /// The entry's id, as `held list` shows it.
    #[arg(required_unless_present = "all", conflicts_with_all = ["all", "dry_run"])]
    pub id: Option<i64>,
    /// Replays all entries in order. Skips those that would overwrite newer values, delete changed
    /// rows or revive deleted rows, and what builds on them. Exits with 4 if any remain.
    #[arg(long)]
    pub all: bool,
    /// With --all, reports what would happen, and changes nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// With many writers, supplies a column that was added after the entry was written. VALUE is an SQL literal or plain
    /// text. Repeat the option for more columns.
    #[arg(long, value_name = "TABLE.COLUMN=VALUE", value_parser = assignment)]
    pub set: Vec<(String, String)>,
    /// Replays one entry even if it may reach a row or a value that its writer never saw, and first prints those values.
    /// With --all, adds only the entries for which that check is in doubt.
    #[arg(long)]
    pub force: bool,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

impl HeldReplayArgs {
    pub(super) fn options(&self) -> Result<ReplayOptions> {
        let mut values = BTreeMap::<String, String>::new();
        for (column, value) in &self.set {
            if values.keys().any(|other| other.eq_ignore_ascii_case(column)) {
                let message = format!("--set names {column} twice");
                let hint = "give one value for each column";
                return Err(Error::invalid(codes::ARGUMENT_INVALID, message).hint(hint));
            }
            values.insert(column.clone(), value.clone());
        }
        Ok(ReplayOptions { force: self.force, set: values })
    }
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let pieces: Vec<&str> = text.split('=').collect();
    let (column, count) = quoting::first_item(&pieces, '=');
    if count == pieces.len() || !column.contains('.') {
        return Err("write TABLE.COLUMN=VALUE, such as orders.gift=0");
    }
    Ok((column, pieces[count..].join("=")))
}

#[derive(Debug, Args)]
pub struct HeldResolveArgs {
    #[command(flatten)]
    pub entry: HeldOne,
    /// The file with the statements, or `-` for standard input. They run as one transaction.
    #[arg(long, value_name = "FILE")]
    pub sql: PathBuf,
}

#[derive(Debug, Args)]
pub struct HeldDiscardArgs {
    #[command(flatten)]
    pub entry: HeldOne,
    /// Also deletes all entries that build on this one.
    #[arg(long)]
    pub dependents: bool,
}
