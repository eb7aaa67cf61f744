//! A cluster on one screen.

use syncline_engine::{
    ClusterDatabase, ClusterMember, ClusterNode, ClusterStatus, Finding, PlacedSummary,
};

use crate::cli::comparison::number;
use crate::cli::mirror::holds;
use crate::cli::output::printable;
use crate::cli::shell::table::align;

const MOST_DATABASES: usize = 10;
const MOST_NAMES: usize = 3;
const MOST_PROBLEMS: usize = 20;

/// The whole cluster. Placed databases get a row only if they have a problem.
pub(crate) fn render(cluster: &ClusterStatus) -> String {
    let has_problem = |database: &ClusterDatabase| {
        cluster.problems.iter().any(|problem| problem.databases.contains(&database.name))
    };
    let lacks_leader = |database: &ClusterDatabase| database.leader.is_none() && !database.closed;
    let mut databases: Vec<_> =
        cluster.databases.iter().filter(|it| !it.placed || has_problem(it)).collect();
    databases.sort_by_cached_key(|it| (!lacks_leader(it), !has_problem(it)));

    let mut out = nodes(cluster) + &table(&databases);
    out += &placed(&cluster.placed);
    if !cluster.prefer.is_empty() {
        out += &format!("leaders are preferred at {}\n", printable(&cluster.prefer.join(", ")));
    }
    out + &unmanaged(cluster) + &verdict(&cluster.problems)
}

/// A cluster whose databases were narrowed to one.
pub(crate) fn render_one(cluster: &ClusterStatus) -> String {
    let databases: Vec<_> = cluster.databases.iter().collect();
    nodes(cluster) + &table(&databases) + &unmanaged(cluster) + &verdict(&cluster.problems)
}

/// The columns ZONE and PLACED appear only in a cluster that has such things.
fn nodes(cluster: &ClusterStatus) -> String {
    let has_zones = cluster.nodes.iter().any(|node| !node.zone.is_empty());
    let has_placed = cluster.placed.databases > 0;
    let mut head = vec!["NODE", "ADDRESS"];
    if has_zones {
        head.push("ZONE");
    }
    head.extend(["STATE", "DATABASES", "LEADS"]);
    if has_placed {
        head.push("PLACED");
    }

    let mut rows = Vec::new();
    for node in &cluster.nodes {
        let count = |count: usize| if node.answers { count.to_string() } else { "-".into() };
        let mut row = vec![printable(&node.name), printable(&node.url)];
        if has_zones {
            row.push(printable(&node.zone));
        }
        row.extend([node_state(cluster, node), count(node.databases), count(node.leads)]);
        if has_placed {
            row.push(node.placed.to_string());
        }
        rows.push(row);
    }
    align(&head, &rows) + "\n"
}

fn node_state(cluster: &ClusterStatus, node: &ClusterNode) -> String {
    let state = match () {
        () if !node.answers => "down",
        () if node.learner => "up, no vote",
        () if !node.voter => "up, not in the cluster",
        () if cluster.manager.as_ref() == Some(&node.name) => "up, manager",
        () => "up",
    };
    match (node.drained, node.placed) {
        (false, _) => state.into(),
        (true, 0) => format!("{state}, drained"),
        (true, _) => format!("{state}, draining"),
    }
}

fn table(databases: &[&ClusterDatabase]) -> String {
    if databases.is_empty() {
        return String::new();
    }
    let rows: Vec<_> = databases.iter().take(MOST_DATABASES).map(|it| database_row(it)).collect();
    let mut out = align(&["DATABASE", "LEADER", "EPOCH", "ACKNOWLEDGE", "COPIES"], &rows);
    if databases.iter().skip(MOST_DATABASES).any(|database| database.placed) {
        out += "and more: --database shows one, `syncline database list` all\n";
    } else if databases.len() > rows.len() {
        let hidden = databases.len() - rows.len();
        out += &format!("and {hidden} more: --database shows one, --json all\n");
    }
    out.extend(databases.iter().filter_map(|it| command(it)));
    out
}

/// Where the application runs, if this is its main file.
fn command(database: &ClusterDatabase) -> Option<String> {
    let application = database.application.as_ref()?;
    let line = match &application.node {
        Some(node) if application.is_running => {
            format!("the command runs at {node}; {}", holds(application))
        }
        Some(node) => format!("the command is to run at {node}, but accepts no connections yet"),
        None => "no leader reports that it runs the command".into(),
    };
    Some(format!("\n{}\n", printable(&line)))
}

fn placed(summary: &PlacedSummary) -> String {
    let PlacedSummary { databases, open, moving, unavailable, dropped, .. } = *summary;
    if databases == 0 && dropped == 0 {
        return String::new();
    }
    let mut out = format!("placed databases: {}", number(databases as u64));
    for (count, state) in [(unavailable, "unavailable"), (moving, "moving"), (open, "open")] {
        if count > 0 {
            out += &format!(", {} {state}", number(count as u64));
        }
    }
    if dropped > 0 {
        out += &format!("; {} dropped", number(dropped as u64));
    }
    out + "\n"
}

fn unmanaged(cluster: &ClusterStatus) -> String {
    if cluster.unmanaged.is_empty() {
        return String::new();
    }
    let names = printable(&cluster.unmanaged.join(", "));
    format!("outside the cluster, at {}: {names}\n", printable(&cluster.node))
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
    let leader = database.leader.as_deref().unwrap_or(if database.closed { "-" } else { "none" });
    let copies: Vec<_> = database.members.iter().map(copy).collect();
    [&database.name, leader, &database.epoch.to_string(), &level, &copies.join(", ")]
        .map(printable)
        .into()
}

/// Joins the problems that differ only in the node that has found them.
fn without_repeats(problems: &[Finding]) -> Vec<Finding> {
    let mut shown = Vec::<Finding>::new();
    for problem in problems {
        let is_repeat = |known: &&mut Finding| {
            !known.node.is_empty()
                && !problem.node.is_empty()
                && known.says_the_same(problem)
                && (&known.databases, known.more) == (&problem.databases, problem.more)
        };
        match shown.iter_mut().find(is_repeat) {
            Some(known) => {
                let nodes = format!("{}, {}", known.node, problem.node);
                *known = Finding { what: problem.message().into(), ..problem.clone() }.at(&nodes);
            }
            None => shown.push(problem.clone()),
        }
    }
    shown
}

fn verdict(problems: &[Finding]) -> String {
    if problems.is_empty() {
        return "\nall is well\n".into();
    }
    let problems = without_repeats(problems);
    let mut out = String::from("\n");
    out.extend(problems.iter().take(MOST_PROBLEMS).map(problem));
    if problems.len() > MOST_PROBLEMS {
        out += &format!("and {} more problems: --json shows all\n", problems.len() - MOST_PROBLEMS);
    }
    out
}

fn problem(Finding { databases, more, what, hint, .. }: &Finding) -> String {
    let named = &databases[..databases.len().min(MOST_NAMES)];
    let subject = match databases.len() - named.len() + more {
        _ if named.is_empty() => String::new(),
        0 => format!("{}: ", named.join(", ")),
        others => format!("{} and {} more: ", named.join(", "), number(others as u64)),
    };
    format!("{}\n  hint: {}\n", printable(&(subject + what)), printable(hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_finding_of_several_nodes_is_shown_once() {
        let problems = [("a", "full"), ("b", "stalled"), ("c", "full")]
            .map(|(node, what)| Finding::new(what, what, "").at(node));
        let shown = Vec::from_iter(without_repeats(&problems).into_iter().map(|it| it.what));
        assert_eq!(shown, ["at a, c: full", "at b: stalled"]);
    }

    #[test]
    fn thousands_of_databases_fit_on_a_screen_with_their_problems_first() {
        let names: Vec<String> = (0..100).map(|n| format!("t{n:02}")).collect();
        let members = json!([{"node": "a", "state": "closed"}]);
        let placed =
            |name| json!({"name": name, "placed": true, "closed": true, "members": members});
        let mut databases = vec![json!({"name": "main", "leader": "a"})];
        databases.extend(names.iter().map(placed));
        let cluster = json!({
            "manager": "a",
            "nodes": [
                {"name": "a", "voter": true, "answers": true, "zone": "east", "placed": 5000},
                {"name": "b", "learner": true, "answers": true, "zone": "west", "drained": true, "placed": 7},
            ],
            "databases": databases,
            "placed": {"databases": 5000, "open": 12, "moving": 7, "unavailable": 0, "dropped": 2},
            "prefer": ["a"],
            "problems": [{"databases": names[1..], "more": 2000, "what": "c is down", "hint": "start it"}],
        });
        let text = render(&serde_json::from_value(cluster).unwrap());
        assert!(text.lines().count() <= 24, "{text}");
        for part in [
            "east  up, manager",
            "west  up, no vote, draining",
            "COPIES\nt01 ",
            "placed databases: 5,000, 7 moving, 12 open; 2 dropped",
            "leaders are preferred at a",
            "t01, t02, t03 and 2,096 more: c is down",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("t00"), "{text}");
    }
}
