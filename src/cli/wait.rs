//! Waits with a progress line for work that the cluster does by itself.

use std::time::{Duration, Instant};

use super::comparison::Progress;
use super::exit::Failure;
use super::output::note;
use crate::client;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the node that is asked may be away, as for a restart.
const OUTAGE_LIMIT: Duration = Duration::from_secs(60);

pub enum Poll<T> {
    Done(T),
    /// With the text of the progress line.
    Pending(String),
}

/// Repeats `poll` until it is done. There is no deadline, because copying takes as long as the databases are large.
pub async fn until_done<T>(
    quiet: bool,
    mut poll: impl AsyncFnMut() -> client::Result<Poll<T>>,
) -> Result<T, Failure> {
    let mut progress = Progress::new(quiet);
    let mut answered = Instant::now();
    let ended = loop {
        match poll().await {
            Ok(Poll::Done(value)) => break Ok(value),
            Ok(Poll::Pending(line)) => {
                answered = Instant::now();
                progress.status(&line);
            }
            Err(failure) if failure.is_transient() && answered.elapsed() < OUTAGE_LIMIT => {
                progress.status(&failure.to_string());
            }
            Err(failure) => break Err(failure),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    progress.clear();
    if ended.is_err() {
        note("the cluster has accepted the change, but this command cannot wait for its end");
    }
    Ok(ended?)
}
