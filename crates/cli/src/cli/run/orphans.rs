//! A command can outlive a killed `run`. It must neither answer nor write once the next one starts.
//!
//! Each command has a variable in its environment that names its first file. Whoever holds that file's lock knows that a
//! process with the variable belongs to an earlier command.
//!
//! Left out: processes that overwrite their environment, and systems without `/proc`. A start waits for those.

use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::process::{Pid, Signal, getpid, kill_process};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::{directory_of, link_target};

use super::publish::{PublishedPort, is_listening};

pub(super) const VARIABLE: &str = "SYNCLINE_COMMAND_OF";
/// How long killed processes may take to go.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);

/// The value of the variable. A path would also match another container's file.
pub(super) fn mark_of(source: &Path) -> io::Result<String> {
    let source = link_target(source);
    let folder = directory_of(&source).metadata()?;
    let name = hex::encode(source.file_name().unwrap_or_default().as_bytes());
    Ok(format!("{}-{}-{name}", folder.dev(), folder.ino()))
}

/// Returns whether there were any.
fn kill_marked(mark: &str) -> bool {
    let entry = format!("{VARIABLE}={mark}");
    let ids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = ids.filter_map(|it| Pid::from_raw(it.file_name().to_str()?.parse().ok()?));
    let mut has_killed = false;
    for id in ids.filter(|id| *id != getpid()) {
        let environment =
            fs::read(format!("/proc/{}/environ", id.as_raw_nonzero())).unwrap_or_default();
        if environment.split(|it| *it == 0).any(|it| it == entry.as_bytes())
            && kill_process(id, Signal::KILL).is_ok()
        {
            tracing::warn!(
                "killed process {}, which an earlier command has left behind",
                id.as_raw_nonzero()
            );
            has_killed = true;
        }
    }
    has_killed
}

/// Ends the earlier commands. Fails if something else listens at the application's ports, or if `file_in_use` names a file.
pub(super) async fn clear(
    mark: &str,
    ports: &[PublishedPort],
    file_in_use: impl Fn() -> Option<String>,
) -> Result<()> {
    let began = Instant::now();
    loop {
        let has_killed = kill_marked(mark);
        let mut obstacle = file_in_use().map(|file| {
            Error::diverged(
                codes::HOLDER_ALIVE,
                format!("another process has {file} open, so the command cannot start"),
            )
            .hint("end that process")
        });
        for PublishedPort { application, .. } in ports {
            if is_listening(*application).await {
                let message =
                    format!("another process listens at the application's port, {application}");
                obstacle = Some(
                    Error::invalid(codes::LISTEN, message)
                        .hint("end that process, or choose another port"),
                );
            }
        }
        if (!has_killed && obstacle.is_none()) || began.elapsed() >= EXIT_TIMEOUT {
            return obstacle.map_or(Ok(()), Err);
        }
        tokio::time::sleep(POLL).await;
    }
}
