//! `cluster drain`: moves the copies of placed databases off a node.

use clap::Args;
use serde_json::json;
use syncline_api::client::Client;
use syncline_base::codes;
use syncline_engine::{ClusterStatus, Finding};

use super::TIMEOUT;
use crate::cli::arguments::NodeArgs;
use crate::cli::comparison::counted;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line};
use crate::cli::wait::{self, Poll};

#[derive(Debug, Args)]
pub struct DrainArgs {
    #[command(flatten)]
    target: NodeArgs,
    /// The node's name, as `cluster status` shows it.
    #[arg(value_name = "NODE")]
    name: String,
    /// Lets the node have copies again.
    #[arg(long)]
    undo: bool,
    /// Returns at once. The copies keep moving in the background.
    #[arg(long, conflicts_with = "undo")]
    no_wait: bool,
    /// Goes on although the backup lacks acknowledged writes of this node.
    #[arg(long, conflicts_with = "undo")]
    accept_loss: bool,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: &DrainArgs) -> Outcome {
    let DrainArgs { target, name, undo, no_wait, accept_loss, json } = arguments;
    let client = target.client(TIMEOUT)?;
    if let Some(database) = client.endpoint().database.as_deref().filter(|_| !undo) {
        check_named(&client, database).await?;
    }
    let drain = |accept: bool| {
        let change = json!({"action": "drain", "node": name, "undo": undo, "accept_loss": accept});
        client.change_cluster(change)
    };
    wait::giving_up_copies(*json, *accept_loss, drain).await?;

    let state = match (undo, no_wait) {
        (true, _) => State::Undone,
        (_, true) => State::Draining,
        _ => wait_until_empty(&client, name, *json).await?,
    };
    let (word, sentence) = match state {
        State::Undone => ("undone", "accepts copies of placed databases again"),
        State::Draining => {
            ("draining", "is draining; `syncline cluster status` shows its progress")
        }
        State::Drained { .. } => {
            ("drained", "is drained: no live placed database has a copy there")
        }
        State::Cancelled => ("cancelled", "is not drained: another operator has undone the drain"),
    };
    if *json {
        let mut result = json!({"type": "drain", "node": name, "state": word});
        if let State::Drained { dropped } = state {
            result["dropped"] = dropped.into();
        }
        print_line(result)?;
    } else {
        print_line(format_args!("{name} {sentence}"))?;
    }
    if let State::Drained { dropped } = state
        && !json
    {
        if dropped > 0 {
            let databases = counted(dropped, "dropped database");
            note(format_args!(
                "  note: the node still has the files of {databases}; keep it running while you remove \
                 it, so that Syncline can check that undrop does not need them"
            ));
        }
        note(
            "  hint: it keeps the databases of its configuration; `syncline cluster remove` takes it out",
        );
    }
    Ok(if state == State::Cancelled { Exit::No } else { Exit::Yes })
}

#[derive(PartialEq)]
enum State {
    Undone,
    Draining,
    Drained { dropped: usize },
    Cancelled,
}

async fn wait_until_empty(client: &Client, name: &str, quiet: bool) -> Result<State, Failure> {
    // The node that is asked may learn of the drain a moment after the manager.
    let mut was_marked = false;
    wait::until_done(quiet, async || {
        let cluster = client.cluster().await?;
        let Some(node) = cluster.nodes.iter().find(|node| node.name == name) else {
            // It was removed meanwhile, and its copies with it.
            return Ok(Poll::Done(Ok(State::Drained { dropped: 0 })));
        };
        if let Some(stuck) = cluster.problems.iter().find(|it| it.is(Finding::DRAIN_STUCK, name)) {
            let failure = Failure::new(Exit::No, codes::TOO_FEW_MEMBERS, &stuck.what, &stuck.hint);
            return Ok(Poll::Done(Err(failure)));
        }
        was_marked |= node.drained;
        Ok(match (node.drained, node.placed) {
            (true, 0) => Poll::Done(Ok(State::Drained { dropped: node.dropped })),
            (false, _) if was_marked => Poll::Done(Ok(State::Cancelled)),
            (_, left) => Poll::Pending(progress(&cluster, name, left)),
        })
    })
    .await?
}

/// A problem of the cluster is the likely reason why a drain stands still.
fn progress(cluster: &ClusterStatus, name: &str, left: usize) -> String {
    let line = format!("draining {name}: {} left", counted(left, "database"));
    match cluster.problems.first() {
        Some(problem) => format!("{line}; {}", problem.what),
        None => line,
    }
}

/// A script may use one URL for all commands. But somebody who names a placed database may want to move only that one.
async fn check_named(client: &Client, database: &str) -> Result<(), Failure> {
    let message = "a drain moves all placed databases off a node";
    let cluster = client.cluster().await?;
    if cluster.databases.iter().any(|it| it.name == database && !it.placed) {
        note(format_args!("warning: {database} in the URL has no effect: {message}"));
        return Ok(());
    }
    let hint = "to drain the node, leave the database out of the URL; to move one database, use `syncline database move`";
    Err(Failure::new(Exit::Usage, codes::CLUSTER_MANAGED, message, hint))
}
