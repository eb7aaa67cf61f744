//! A cluster on one screen.

use crate::cli::output::printable;
use crate::cli::shell::table::align;
use crate::engine::{ClusterDatabase, ClusterMember, ClusterNode, ClusterProblem, ClusterStatus};

const MOST_DATABASES: usize = 10;
const MOST_NAMES: usize = 3;

pub fn render(cluster: &ClusterStatus) -> String {
    let nodes: Vec<_> = cluster.nodes.iter().map(|node| node_row(cluster, node)).collect();
    let mut out = align(&["NODE", "ADDRESS", "STATE", "DATABASES", "LEADS"], &nodes) + "\n";
    let mut databases: Vec<_> = cluster.databases.iter().collect();
    databases.sort_by_cached_key(|it| {
        (
            it.leader.is_some(),
            !cluster.problems.iter().any(|problem| problem.databases.contains(&it.name)),
        )
    });
    let rows: Vec<_> =
        databases.iter().take(MOST_DATABASES).map(|database| database_row(database)).collect();
    out += &align(&["DATABASE", "LEADER", "EPOCH", "ACKNOWLEDGE", "COPIES"], &rows);
    if databases.len() > rows.len() {
        out += &format!(
            "and {} more: --database shows one, --json all\n",
            databases.len() - rows.len()
        );
    }
    if !cluster.unmanaged.is_empty() {
        let names = cluster.unmanaged.join(", ");
        out += &format!(
            "outside the cluster, at {}: {}\n",
            printable(&cluster.node),
            printable(&names)
        );
    }
    out += if cluster.problems.is_empty() { "\nall is well\n" } else { "\n" };
    out.extend(cluster.problems.iter().map(problem));
    out
}

fn node_row(cluster: &ClusterStatus, node: &ClusterNode) -> Vec<String> {
    let state = match () {
        () if !node.answers => "down",
        () if !node.voter => "no voter",
        () if cluster.manager.as_ref() == Some(&node.name) => "up, manager",
        () => "up",
    };
    let count = |count: usize| if node.answers { count.to_string() } else { "-".into() };
    vec![
        printable(&node.name),
        printable(&node.url),
        state.into(),
        count(node.databases),
        count(node.leads),
    ]
}

fn database_row(database: &ClusterDatabase) -> Vec<String> {
    let copy =
        |ClusterMember { node, state, version }: &ClusterMember| match (version, state.as_str()) {
            (None, _) => format!("{node} {state}"),
            (Some(version), "leader" | "follower") => format!("{node} at {version}"),
            (Some(version), _) => format!("{node} at {version} ({state})"),
        };
    let level = match database.epoch {
        0 => "-".into(),
        _ if database.degraded => format!("disk, not {}", database.acknowledge),
        _ => format!("{}: leader + {}", database.acknowledge, database.needed),
    };
    let (leader, copies) = (
        database.leader.as_deref().unwrap_or("none"),
        database.members.iter().map(copy).collect::<Vec<_>>(),
    );
    [&database.name, leader, &database.epoch.to_string(), &level, &copies.join(", ")]
        .map(printable)
        .into()
}

fn problem(ClusterProblem { databases, what, hint }: &ClusterProblem) -> String {
    let subject = match databases.len() {
        0 => String::new(),
        count if count <= MOST_NAMES => format!("{}: ", databases.join(", ")),
        count => {
            format!("{} and {} more: ", databases[..MOST_NAMES].join(", "), count - MOST_NAMES)
        }
    };
    format!("{}\n  hint: {}\n", printable(&(subject + what)), printable(hint))
}
