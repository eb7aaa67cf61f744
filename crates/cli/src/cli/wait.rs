//! Waits with a progress line for work that the cluster does by itself.

use std::time::{Duration, Instant};

use syncline_api::client;
use syncline_base::codes;

use super::comparison::Progress;
use super::exit::Failure;
use super::output::{note, printable};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long the node that is asked may be away, as for a restart.
const OUTAGE_LIMIT: Duration = Duration::from_secs(60);

pub(crate) enum Poll<T> {
    Done(T),
    /// With the text of the progress line.
    Pending(String),
}

/// Repeats `poll` until it is done. There is no deadline, because copying takes as long as the databases are large.
pub(crate) async fn until_done<T>(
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

/// Shows what `progress` returns, until `work` is done.
pub(crate) async fn with_progress<T>(
    quiet: bool,
    work: impl Future<Output = T>,
    mut progress: impl AsyncFnMut() -> Option<String>,
) -> T {
    let mut line = Progress::new(quiet);
    let show = async {
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            if let Some(text) = progress().await {
                line.status(&text);
            }
        }
    };
    let done = tokio::select! {
        done = work => done,
        never = show => never,
    };
    line.clear();
    done
}

/// Sends a request without accepting loss first, because the refusal says what the operator accepts. Returns that too.
pub(crate) async fn accepting_loss<T, F: Future<Output = client::Result<T>>>(
    accept_loss: bool,
    request: impl Fn(bool) -> F,
) -> client::Result<(T, Option<String>)> {
    match request(false).await {
        Err(doubt) if accept_loss && doubt.code() == codes::LOSS_POSSIBLE => {
            Ok((request(true).await?, Some(doubt.to_string())))
        }
        answer => Ok((answer?, None)),
    }
}

/// Sends a request that gives up a copy. The node first waits for the writes that exist only there.
pub(crate) async fn giving_up_copies<T, F: Future<Output = client::Result<T>>>(
    quiet: bool,
    accept_loss: bool,
    request: impl Fn(bool) -> F,
) -> client::Result<T> {
    let waiting = async || Some("waiting for the nodes, and for writes that only they have".into());
    let (answer, doubt) =
        with_progress(quiet, accepting_loss(accept_loss, request), waiting).await?;
    if let Some(doubt) = doubt {
        note(format_args!("warning: {}", printable(&doubt)));
    }
    Ok(answer)
}
