//! `cluster`: shows and changes a cluster, or the list of followers of a leader that is in none.

mod by_hand;
mod drain;
mod recover;
mod reset;
mod set;
pub(crate) mod view;

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use serde_json::json;
use syncline_api::client::{self, Client};
use syncline_base::codes;
use syncline_engine::{ApplicationStatus, ClusterStatus};

use super::admin::{self, choose_database, named};
use super::arguments::{DatabaseArgs, NodeArgs, PromoteArgs};
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, print, print_line, printable};
use super::runtime::block_on;
use super::wait;

const TIMEOUT: Duration = Duration::from_secs(60);
/// For its status, a node waits at most 10 seconds for the others.
const STATUS_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the default of `run --wait`, after which a node gives up on its command.
const START_TIMEOUT: Duration = Duration::from_secs(330);
const START_POLL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(subcommand)]
    pub action: ClusterAction,
}

/// What to do with a cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterAction {
    /// When you wonder how a cluster is doing: shows nodes, leaders, and what is wrong. Outside a cluster: a leader's followers.
    #[command(after_help = super::help::CHECKS)]
    Status {
        #[command(flatten)]
        target: DatabaseArgs,
        /// Prints one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Makes a running node a voter, and a member of the databases that it has.
    Add {
        #[command(flatten)]
        target: NodeArgs,
        /// Its `node.name`, and the address at which the other nodes reach it.
        #[arg(value_name = "NAME=URL", value_parser = named_url)]
        member: (String, String),
    },
    /// Takes a node out of the cluster. Outside a cluster: takes a stopped follower off the leader's list. Also removes a retired destination or writer.
    Remove {
        #[command(flatten)]
        target: DatabaseArgs,
        /// The node's name, or a follower's member id, as `cluster status` shows them.
        name: String,
        /// Removes a node although acknowledged writes exist only there, or the last follower that confirms writes.
        #[arg(long)]
        accept_loss: bool,
    },
    /// Changes a database's acknowledge level, or where leaders should be, without a restart. Outside a cluster: a leader's level.
    Set(set::SetArgs),
    /// Moves all databases that were created at run time off a node, and places no new ones there.
    Drain(drain::DrainArgs),
    /// Shows the databases that have lost too many copies, and what may be lost if they continue.
    Recover(recover::RecoverArgs),
    /// Makes a stopped node leave its cluster, and keeps its databases. Run it on all survivors to form the cluster again.
    Reset(reset::ResetArgs),
}

fn named_url(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(name, url)| (name.into(), url.into()))
        .ok_or("write NAME=http://HOST:PORT")
}

pub(crate) fn run(arguments: &ClusterArgs) -> Outcome {
    match &arguments.action {
        ClusterAction::Status { target, json } => block_on(show(target, *json)),
        ClusterAction::Add { target, member: (name, url) } => block_on(add(target, name, url)),
        ClusterAction::Remove { target, name, accept_loss } => {
            block_on(remove(target, name, *accept_loss))
        }
        ClusterAction::Set(arguments) => block_on(set::run(arguments)),
        ClusterAction::Drain(arguments) => block_on(drain::run(arguments)),
        ClusterAction::Recover(arguments) => block_on(recover::run(arguments)),
        ClusterAction::Reset(arguments) => reset::run(arguments),
    }
}

/// The cluster, with the database that the command names.
async fn fetch(client: &Client, target: &DatabaseArgs) -> client::Result<ClusterStatus> {
    client.cluster_with(named(client, target)).await
}

/// None for a node that is in no cluster.
async fn cluster_at(
    client: &Client,
    target: &DatabaseArgs,
) -> Result<Option<ClusterStatus>, Failure> {
    match fetch(client, target).await {
        Ok(cluster) => Ok(Some(cluster)),
        Err(silence @ client::Failure::Unreachable { .. }) => Err(silence.into()),
        // A token for one database may not use the route.
        Err(refused) if client.status().await?.cluster => Err(refused.into()),
        Err(_) => Ok(None),
    }
}

fn database_in(
    cluster: &ClusterStatus,
    client: &Client,
    target: &DatabaseArgs,
) -> Result<String, Failure> {
    // A placed database is chosen only by its name.
    let named = named(client, target);
    let candidates = cluster.databases.iter().filter(|it| !it.placed || named == Some(&it.name));
    let mut candidates: Vec<_> = candidates.collect();
    // An application's further files follow its first file.
    if named.is_none() && candidates.iter().any(|it| it.application.is_some()) {
        candidates.retain(|it| it.application.is_some());
    }
    let names: Vec<&str> = candidates.iter().map(|database| database.name.as_str()).collect();
    choose_database(client, target, &names)
}

/// The status has another node's unmanaged database only while that database has a problem.
fn ensure_reported(cluster: &ClusterStatus, name: &str) -> Result<(), Failure> {
    let managed = cluster.databases.iter().map(|database| &database.name);
    let with_problems = cluster.problems.iter().flat_map(|problem| &problem.databases);
    if managed.chain(&cluster.unmanaged).chain(with_problems).any(|known| known == name) {
        return Ok(());
    }
    let message = format!("the cluster manages no database {name:?}");
    let hint = "`syncline database list` shows the databases; for one outside the cluster, ask the node that hosts it";
    Err(Failure::new(Exit::Usage, codes::DATABASE_UNKNOWN, &message, hint))
}

async fn show(target: &DatabaseArgs, as_json: bool) -> Outcome {
    let client = target.client(STATUS_TIMEOUT)?;
    let Some(mut cluster) = cluster_at(&client, target).await? else {
        return by_hand::show(target, as_json).await;
    };
    let only = named(&client, target);
    if let Some(name) = only.map(String::from) {
        ensure_reported(&cluster, &name)?;
        cluster.databases.retain(|database| database.name == name);
        cluster
            .problems
            .retain(|problem| problem.databases.is_empty() || problem.databases.contains(&name));
    }
    if as_json {
        let mut line = json!(cluster);
        line["type"] = "cluster".into();
        line["unchecked"] = json!([]);
        print_line(line)?;
    } else if only.is_some() {
        print(&view::render_one(&cluster))?;
    } else {
        print(&view::render(&cluster))?;
    }
    Ok(if cluster.problems.is_empty() { Exit::Yes } else { Exit::No })
}

async fn add(target: &NodeArgs, name: &str, url: &str) -> Outcome {
    target
        .client(TIMEOUT)?
        .change_cluster(json!({"action": "add", "node": name, "url": url}))
        .await?;
    print_line(format_args!(
        "{name} is a voter, and becomes a member of each of its databases when it has caught up"
    ))?;
    Ok(Exit::Yes)
}

async fn remove(target: &DatabaseArgs, name: &str, accept_loss: bool) -> Outcome {
    let client = target.client(TIMEOUT)?;
    let databases = client.status().await?.databases;
    let is_behind_queue = databases
        .iter()
        .any(|it| by_hand::has_writer(it, name) || by_hand::has_destination(it, name));
    let cluster = if is_behind_queue { None } else { cluster_at(&client, target).await? };
    let Some(cluster) = cluster else {
        return by_hand::remove(target, name, accept_loss).await;
    };
    let is_only_database =
        |database: &str| matches!(&cluster.databases[..], [only] if only.name == database);
    if named(&client, target).is_some_and(|database| !is_only_database(database)) {
        let hint = "to remove the whole node, name no database in the URL or with --database; to take one database off \
                    the node, use `syncline database move`, or remove it from the node's configuration";
        return Err(Failure::new(
            Exit::Usage,
            codes::CLUSTER_MANAGED,
            "a node leaves its cluster with all its databases",
            hint,
        ));
    }
    let remove = |accept: bool| {
        client.change_cluster(json!({"action": "remove", "node": name, "accept_loss": accept}))
    };
    wait::giving_up_copies(false, accept_loss, remove).await?;
    print_line(format_args!("{name} is no longer a voter, and its databases continue without it"))?;
    note("  hint: stop it when `syncline cluster status` at another node no longer lists it");
    Ok(Exit::Yes)
}

/// `promote`: any node of a cluster can ask for any member. Other databases are promoted at their own node.
pub(crate) fn promote(arguments: &PromoteArgs) -> Outcome {
    block_on(async {
        let client = arguments.target.client(admin::TIMEOUT)?;
        let managed = fetch(&client, &arguments.target).await.ok().and_then(|cluster| {
            Some((database_in(&cluster, &client, &arguments.target).ok()?, cluster))
        });
        let Some((database, before)) = managed else { return admin::promote(arguments).await };
        let node = arguments.to.as_ref().unwrap_or(&before.node);
        let has_led = before
            .databases
            .iter()
            .any(|it| it.name == database && it.leader.as_ref() == Some(node));
        let promote = |accept_loss| {
            client.change_cluster(json!({"action": "promote", "database": database, "node": node, "accept_loss": accept_loss}))
        };
        let (answer, doubt) = wait::accepting_loss(arguments.accept_loss, promote).await?;
        let verdict = match doubt {
            Some(doubt) => printable(&doubt),
            // Repeating a promotion must not take back what the first one has said.
            None if has_led => "it was the leader already".into(),
            None => "it has every acknowledged write".into(),
        };
        let position = answer["position"].as_str().unwrap_or_default();
        print_line(format_args!("{node} is the leader of {database} at {position}\n{verdict}"))?;
        if before.databases.iter().any(|it| it.name == database && it.application.is_some()) {
            let started = wait_for_application(&client, &arguments.target, &database, node);
            let progress =
                async || Some(format!("waiting until the application listens at {node}"));
            wait::with_progress(false, started, progress).await?;
            print_line("the application runs there")?;
        }
        Ok(Exit::Yes)
    })
}

/// A node whose command fails hands over again.
async fn wait_for_application(
    client: &Client,
    target: &DatabaseArgs,
    database: &str,
    node: &str,
) -> Result<(), Failure> {
    let began = Instant::now();
    let what = loop {
        let cluster = fetch(client, target).await.ok();
        let main = cluster.and_then(|it| it.databases.into_iter().find(|it| it.name == database));
        match main.and_then(|it| it.application) {
            Some(it) if it.is_running && it.node.as_deref() == Some(node) => return Ok(()),
            Some(ApplicationStatus { is_running: true, node: Some(other), .. }) => {
                break format!("the application has failed at {node}, and runs at {other} instead");
            }
            _ if began.elapsed() > START_TIMEOUT => {
                break format!("the application does not listen at {node} yet");
            }
            _ => tokio::time::sleep(START_POLL).await,
        }
    };
    Err(Failure::new(Exit::No, codes::COMMAND_FAILED, &what, "see the log of that node"))
}
