//! Checks of `[cluster]`, and of the databases in it.

use std::collections::BTreeSet;
use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_engine::{Ship, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use super::keys;
use super::resolved::Config;
use super::sections::{Auth, ClusterSection, Database};

const SHORTEST_LEASE: Duration = Duration::from_millis(100);
const LONGEST_LEASE: Duration = Duration::from_secs(600);

pub(super) fn check(config: &Config) -> impl Iterator<Item = Error> {
    let databases = config.databases.iter().filter_map(|database| {
        check_database(config, database)
            .map(|(what, hint)| (format!("databases.{}: {what}", database.name), hint))
    });
    let found = check_section(config).into_iter().chain(databases);
    found.map(|(message, hint)| Error::invalid(codes::CONFIG_CONFLICT, message).hint(hint))
}

fn check_section(config: &Config) -> Option<(String, &'static str)> {
    let Some(ClusterSection { members, join, lease, .. }) = &config.cluster else {
        let has_settings = config.written.is_explicit(keys::CLUSTER_LEASE)
            || config.written.is_explicit(keys::REPLACE_AFTER);
        return has_settings.then(|| {
            (
                "[cluster] has neither members nor join".into(),
                "list the members, or remove the section",
            )
        });
    };
    let (name, count) = (&config.node.name, members.len());
    Some(match () {
        () if !(SHORTEST_LEASE..=LONGEST_LEASE).contains(lease) => {
            ("cluster.lease is not between 100ms and 10m".into(), "the default is 1s")
        }
        () if config.auth != Auth::None && config.peers.token().is_none() => (
            "the nodes of this cluster ask each other for a token".into(),
            "set auth.node_token_file; the token needs the scope replicate on all databases",
        ),
        () if join.is_some() && count > 0 => (
            "[cluster] has both members and join".into(),
            "keep members on the first nodes, and join on a later one",
        ),
        () if join.is_some() => return None,
        () if count < 3 => (
            format!("a cluster needs three voters, and cluster.members gives {count}"),
            "add a node; one without [databases] only votes",
        ),
        () if !members.contains_key(name) => (
            format!("cluster.members does not list this node, {name:?}"),
            "set node.name to one of the members, or write join instead",
        ),
        () if members.values().collect::<BTreeSet<_>>().len() < count => {
            ("two of cluster.members have the same address".into(), "give each node its own")
        }
        () => return None,
    })
}

fn check_database(config: &Config, database: &Database) -> Option<(&'static str, &'static str)> {
    let order = config.written.text(&keys::ORDER.replace('*', &database.name));
    let needs_manager = matches!(order, Some("manager" | "raft"))
        || config.written.text(&keys::PRESET.replace('*', &database.name)) == Some("quorum");
    Some(match () {
        () if !database.managed
            && (needs_manager || (database.own_disk && database.acknowledge == Level::Quorum)) =>
        {
            (
                "consensus needs a cluster manager",
                "add [cluster] with three members, or write preset = \"leader\" with { followers = N } or \"all\"",
            )
        }
        () if !database.managed => return None,
        () if !database.follow.is_empty() || database.writer.is_some() => (
            "in a cluster the manager says which node leads",
            "remove `role`, `follow` and `writer`",
        ),
        () if database.working_copy == WorkingCopy::Memory => (
            "a member of a cluster keeps its copy on disk",
            "remove `working_copy`, or follow the cluster from a node outside it",
        ),
        () if database
            .backing
            .file()
            .is_some_and(|file| file.parent() != Some(&config.node.data_dir)) =>
        {
            (
                "the members of a cluster share no file",
                "move the file into the data directory of one node, and remove `backing` on the others",
            )
        }
        () if database.ship != Ship::Stream => {
            ("the members of a cluster stream their commits", "remove `ship`")
        }
        () => return None,
    })
}
