//! The end of every command that hosts databases: flushes, publishes and backs up their last writes, and closes them.

use std::time::{Duration, Instant};

use futures_util::FutureExt;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Cluster, Database, finish_writes};
use tokio::task::spawn_blocking;

use super::exit::{Exit, Failure};
use crate::config::Config;

/// A short `limits.drain` is meant for clients, and must not cost commits.
const MIN_FINISH_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_FINISH_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub(super) fn finish_timeout(config: &Config) -> Duration {
    config.limits.http.drain.clamp(MIN_FINISH_TIMEOUT, MAX_FINISH_TIMEOUT)
}

/// Closes `configured`, and stops the cluster with its placed databases. Fails afterwards if acknowledged writes
/// exist only here, or if the storage of a configured database has failed.
///
/// Call it once the server has drained. A mirror's backup gets what the application has committed before the call.
pub(super) async fn close_databases(
    configured: Vec<Database>,
    cluster: Option<&Cluster>,
    finish_timeout: Duration,
) -> Result<(), Failure> {
    let began = Instant::now();
    let closed = match cluster {
        Some(cluster) => cluster.open_unsaved_databases(finish_timeout / 2).await,
        None => Vec::new(),
    };
    let finish_timeout = finish_timeout.saturating_sub(began.elapsed());
    let mut open = configured.clone();
    open.extend(cluster.into_iter().flat_map(Cluster::open_placed_databases));
    let incomplete = blocking(move || finish_writes(&open, finish_timeout)).await;
    let stopped = match cluster {
        Some(cluster) => cluster.stop().await,
        None => Ok(()),
    };
    let closing = configured.clone();
    blocking(move || closing.iter().for_each(Database::close)).await?;
    ensure_no_storage_failure(&configured)?;

    let mut incomplete = incomplete?;
    incomplete.extend(closed);
    let mut incomplete = incomplete.into_iter();
    let Some(first) = incomplete.next() else { return stopped.map_err(last_line) };
    let mut failure = last_line(first);
    if incomplete.len() > 0 {
        failure.text +=
            &format!("; other places that lack writes, logged above: {}", incomplete.len());
    }
    Err(failure)
}

/// The last writes and the checkpoint of a stopping node can fail too.
fn ensure_no_storage_failure(databases: &[Database]) -> Result<(), Failure> {
    let mut stops = databases.iter().filter_map(|database| database.stopped().now_or_never());
    match stops.find(|(code, _)| *code == 5) {
        Some((code, why)) => Err(fatal(code, &why)),
        None => Ok(()),
    }
}

pub(super) fn fatal(code: u8, why: &str) -> Failure {
    Failure { exit: Exit::from_code(code), text: format!("error: {why}") }
}

/// Puts the message and its hint on one line, because supervisors often show only the last one.
pub(super) fn last_line(error: Error) -> Failure {
    Failure { text: format!("error: {error}").replace('\n', " "), ..error.into() }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let done = spawn_blocking(work).await;
    done.map_err(|error| Error::storage(codes::CLOSE_FAILED, error.to_string()))
}
