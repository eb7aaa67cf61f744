//! `compact`: frees the log that all copies and the backup have.

use clap::Args;
use serde_json::json;
use syncline_engine::Compaction;

use super::admin::connect;
use super::arguments::DatabaseArgs;
use super::exit::{Exit, Outcome};
use super::output::{print_line, printable, size};
use super::runtime::block_on;

#[derive(Debug, Args)]
pub struct CompactArgs {
    #[command(flatten)]
    target: DatabaseArgs,
    /// Prints one JSON object per line.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(CompactArgs { target, json }: &CompactArgs) -> Outcome {
    block_on(async {
        let (client, database, _) = connect(target).await?;
        let path = format!("/v1/databases/{database}/compact");
        let Compaction { freed_bytes, log_bytes, kept_for, not_shrunk } =
            client.post(&path, json!({})).await?;
        if *json {
            print_line(json!({
                "type": "compacted", "database": database,
                "freed_bytes": freed_bytes, "log_bytes": log_bytes, "kept_for": kept_for,
                "not_shrunk": not_shrunk,
            }))?;
            return Ok(Exit::Yes);
        }
        print_line(format_args!("{database}: freed {} of the log", size(freed_bytes)))?;
        if !kept_for.is_empty() {
            let names = printable(&kept_for.join(", "));
            print_line(format_args!("{database}: kept {} for {names}", size(log_bytes)))?;
        }
        if let Some(why) = not_shrunk {
            print_line(format_args!("{database}: the file was not shrunk: {}", printable(&why)))?;
        }
        Ok(Exit::Yes)
    })
}
