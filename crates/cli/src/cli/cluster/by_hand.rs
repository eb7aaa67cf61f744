//! Without a manager: a leader's list of followers.

use std::time::Duration;

use serde_json::json;
use syncline_api::client::{DatabaseStatus, NodeStatus};
use syncline_base::codes;
use syncline_engine::ReplicationStatus;

use crate::cli::admin::connect_within;
use crate::cli::arguments::DatabaseArgs;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print, print_line, printable};
use crate::cli::{followers, status};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn show(target: &DatabaseArgs, as_json: bool) -> Outcome {
    let (client, name, mut node) = connect_within(target, TIMEOUT).await?;
    node.databases.retain(|database| database.name == name);
    // `NodeStatus` lacks the findings about the node as a whole.
    let written = client.status_json().await?;
    let (database, replication) = replicated(&node, &name)?;
    if as_json {
        let mut line = json!(replication);
        line["type"] = "cluster".into();
        line["node"] = json!(node.node);
        line["database"] = json!(name);
        line["position"] = json!(database.position);
        line["health"] = written["health"].clone();
        print_line(line)?;
    } else {
        let (epoch, version) = (database.epoch(), database.version());
        print_line(format_args!("node {}, epoch {epoch}, version {version}", node.node))?;
        print(&status::notes(database))?;
        if !followers::leads(replication) {
            print(&followers::table(replication))?;
        }
        print(&status::node_notes(&written, &node))?;
    }
    Ok(status::verdict_with_node(&written, &node))
}

pub(crate) fn has_writer(database: &DatabaseStatus, name: &str) -> bool {
    database.writers.iter().flat_map(|writers| &writers.others).any(|other| other.writer == name)
}

pub(crate) fn has_destination(database: &DatabaseStatus, name: &str) -> bool {
    database.queue.iter().flat_map(|queue| &queue.destinations).any(|it| it.node == name)
}

/// Behind `syncline forward`, a destination is known only as a reader.
fn has_unlisted_reader(database: &DatabaseStatus, name: &str) -> bool {
    let mut followers = database.replication.iter().flat_map(|it| &it.followers);
    database.readers.iter().any(|it| it.node == name) && followers.all(|it| it.node != name)
}

pub(crate) async fn remove(target: &DatabaseArgs, name: &str, accept_loss: bool) -> Outcome {
    let (client, database, node) = connect_within(target, TIMEOUT).await?;
    if node.database(&database).is_some_and(|it| has_writer(it, name)) {
        client.remove_follower(&database, name, accept_loss).await?;
        print_line(format_args!(
            "{database}: this writer's next heartbeat removes the writer {name}"
        ))?;
        note("  hint: it joins again if it is running or restarts");
        return Ok(Exit::Yes);
    }
    if node
        .database(&database)
        .is_some_and(|it| has_destination(it, name) || has_unlisted_reader(it, name))
    {
        client.remove_follower(&database, name, accept_loss).await?;
        print_line(format_args!("{database}: removed {name}; the log is no longer kept for it"))?;
        note(
            "  hint: it is listed again if it is running or restarts. On SQS, also delete its queue",
        );
        return Ok(Exit::Yes);
    }
    let listed = &replicated(&node, &database)?.1.followers;
    // A wiped node is listed twice under one name, its old directory first.
    let Some(follower) = listed.iter().find(|it| it.node == name || it.member == name) else {
        let (what, hint) = if node.database(&database).is_some_and(|it| it.writers.is_some()) {
            (
                "other writer or follower",
                "`syncline status` shows the writers, and `syncline cluster status` the followers",
            )
        } else {
            ("follower", "`syncline cluster status` shows the list")
        };
        let message = format!("no {what} {name:?} is listed");
        return Err(Failure::new(Exit::Usage, codes::FOLLOWER_UNKNOWN, &message, hint));
    };
    client.remove_follower(&database, &follower.member, accept_loss).await?;
    let (name, member) = (printable(&follower.node), &follower.member);
    print_line(format_args!("{database}: removed follower {name} (member {member})"))?;
    note("  hint: it joins again if it is running or restarts");
    Ok(Exit::Yes)
}

fn replicated<'a>(
    node: &'a NodeStatus,
    name: &str,
) -> Result<(&'a DatabaseStatus, &'a ReplicationStatus), Failure> {
    let found = node.database(name).and_then(|db| Some((db, db.replication.as_ref()?)));
    found.ok_or_else(|| {
        let place = if node.cluster { "no cluster manages it" } else { "this node is in no cluster" };
        let message = format!("{place}, and {name} has no list of followers");
        let hint = "`syncline status` shows a single node and its readers; `syncline init` sets up a cluster";
        Failure::new(Exit::No, codes::NO_FOLLOWERS, &message, hint)
    })
}
