//! `backup URL --to LOCATION`: backs a database up from a process of its own, once or continuously.

use std::sync::Arc;

use serde_json::json;
use syncline_backup::incomplete::incomplete;
use syncline_backup::{Archive, BackupJob, Place, RemoteNode, Shipper};
use syncline_base::change::SystemClock;
use syncline_base::codes;

use super::arguments::{BackupArgs, remote_node};
use super::follow;
use super::report::with_progress;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::print_line;
use crate::cli::{log, new_path};

pub(super) fn run(arguments: &BackupArgs) -> Outcome {
    if arguments.keep_source || arguments.data_dir.is_some() {
        let message = "--keep-source and --data-dir are for the backup of a file";
        let hint = "leave them out when you back up a node";
        return Err(Failure::new(Exit::Usage, codes::ARGUMENT_INVALID, message, hint));
    }
    if arguments.follow {
        log::begin(arguments.log_format());
        let outcome =
            job(arguments).and_then(|job| follow::run(job, node(arguments)?, arguments.every));
        return log::ended(arguments.log_format(), outcome);
    }
    let job = job(arguments)?;
    let place = job.archive.place.to_string();
    // The copy of a mirror that has stopped is still worth a backup.
    let last_round = node(arguments)?.catch_up();
    let tip = with_progress(arguments.json, |progress| Shipper::once(job, progress))?;
    if let Err(error) = last_round {
        let missing = format!("may lack the application's commits after version {}", tip.version);
        let hint = "the node's copy was stored; check `syncline status` there, and back up again";
        return Err(incomplete(&place, &missing, &error).hint(hint).into());
    }
    if arguments.json {
        print_line(json!({"type": "summary", "place": place, "version": tip.version.0}))?;
    } else {
        print_line(format_args!("{place} can restore up to version {}", tip.version))?;
    }
    Ok(Exit::Yes)
}

fn node(arguments: &BackupArgs) -> Result<RemoteNode, Failure> {
    let url = arguments.url.as_ref().expect("it is required without a subcommand");
    remote_node(url, arguments.database.as_deref())
}

fn job(arguments: &BackupArgs) -> Result<BackupJob, Failure> {
    let to = arguments.to.as_ref().expect("it is required without a subcommand");
    new_path::check_backup("--to", to)?;
    Ok(BackupJob {
        restores_at_each_start: false,
        lease: None,
        origin: Arc::new(node(arguments)?),
        archive: Archive::open(&Place::parse(to)?, arguments.key_file.as_deref())?,
        keep_for: arguments.keep_for,
        scratch: tempfile::env::temp_dir(),
        clock: Arc::new(SystemClock),
    })
}
