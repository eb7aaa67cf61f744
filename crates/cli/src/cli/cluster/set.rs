//! `cluster set`: the acknowledge level of a database, and the nodes that should lead.

use clap::{ArgGroup, Args};
use serde_json::json;
use syncline_api::client::Client;
use syncline_protocol::acknowledge::Level;

use super::{TIMEOUT, cluster_at, database_in};
use crate::cli::admin::{connect_within, named};
use crate::cli::arguments::DatabaseArgs;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("setting").required(true).multiple(true).args(["acknowledge", "prefer"])))]
pub struct SetArgs {
    #[command(flatten)]
    target: DatabaseArgs,
    /// `disk`, `followers(N)`, `quorum` or `all`, which overrides the configuration; `configured` removes the override.
    #[arg(long, value_name = "LEVEL")]
    acknowledge: Option<String>,
    /// The nodes that should lead; `none` clears the list. If no database is named, it is the default of all.
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    prefer: Option<Vec<String>>,
    /// Prints one JSON object per line.
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: &SetArgs) -> Outcome {
    let client = arguments.target.client(TIMEOUT)?;
    if let Some(level) = &arguments.acknowledge {
        acknowledge(&client, arguments, level).await?;
    }
    if let Some(nodes) = &arguments.prefer {
        prefer(&client, arguments, nodes).await?;
    }
    Ok(Exit::Yes)
}

async fn acknowledge(client: &Client, arguments: &SetArgs, level: &str) -> Result<(), Failure> {
    let level = if level == "configured" { None } else { Some(level.parse::<Level>()?) };
    let cluster = cluster_at(client, &arguments.target).await?.filter(|cluster| {
        let named = named(client, &arguments.target);
        !cluster.unmanaged.iter().any(|name| named == Some(name))
    });
    let database = match &cluster {
        Some(cluster) => database_in(cluster, client, &arguments.target)?,
        None => connect_within(&arguments.target, TIMEOUT).await?.1,
    };
    let written = level.map(|level| level.to_string());
    let change = json!({"action": "set", "database": database, "acknowledge": written});
    let answer = client.change_cluster(change).await?;
    // Outside a cluster, the leader answers with the level that is in force.
    let in_force = answer["acknowledge"].as_str().and_then(|level| level.parse::<Level>().ok());

    match level.or(in_force) {
        _ if arguments.json => print_line(
            json!({"type": "acknowledge", "database": database, "acknowledge": written}),
        )?,
        Some(level) => print_line(format_args!(
            "{database} acknowledges writes at the level {level}; a write survives {}",
            level.survives()
        ))?,
        None => print_line(format_args!(
            "{database} returns to the level in its leader's configuration"
        ))?,
    }
    if cluster.is_none() && level.is_some() {
        note(
            "  hint: this overrides the configuration, also after a restart, until you set `configured` or another node leads",
        );
    } else if level.is_some_and(|level| level <= Level::Disk) {
        note(
            "  hint: at this level there is no automatic failover, because only the leader has every write",
        );
    }
    Ok(())
}

async fn prefer(client: &Client, arguments: &SetArgs, nodes: &[String]) -> Result<(), Failure> {
    let nodes = if nodes == ["none"] { &[] } else { nodes };
    let database = named(client, &arguments.target);
    let change = json!({"action": "prefer", "database": database, "nodes": nodes});
    client.change_cluster(change).await?;

    if arguments.json {
        return Ok(print_line(json!({"type": "prefer", "database": database, "nodes": nodes}))?);
    }
    let listed = nodes.join(", ");
    let line = match (database, nodes) {
        (Some(name), []) => format!("{name} returns to the cluster's default for its leader"),
        (Some(name), _) => format!("the leader of {name} is preferred at {listed}"),
        (None, []) => "leaders have no preferred nodes, unless a database has its own".into(),
        (None, _) => {
            format!("leaders are preferred at {listed}, unless a database has its own list")
        }
    };
    Ok(print_line(line)?)
}
