//! A cluster as this node sees it. Voters come and go, so their series are rendered here and not kept by the recorder.

use std::fmt::Write;

use syncline_engine::{ClusterDatabase, ClusterStatus, PlacedSummary};

use super::followers::head;
use super::table::escaped;
use crate::admin::placed::PlacedCopies;

pub(super) fn render(text: &mut String, status: &ClusterStatus) {
    head(text, "syncline_cluster_manager_up");
    let _ = writeln!(text, "syncline_cluster_manager_up {}", u8::from(status.manager.is_some()));
    head(text, "syncline_cluster_voter_up");
    for node in status.nodes.iter().filter(|node| node.voter) {
        let _ = writeln!(
            text,
            "syncline_cluster_voter_up{{voter=\"{}\"}} {}",
            escaped(&node.name),
            u8::from(node.answers)
        );
    }
    let mut of_database = |name, value: fn(&ClusterDatabase) -> u64| {
        head(text, name);
        for database in status.databases.iter().filter(|database| !database.placed) {
            let _ = writeln!(
                text,
                "{name}{{database=\"{}\"}} {}",
                escaped(&database.name),
                value(database)
            );
        }
    };
    of_database("syncline_cluster_leader_up", |it| it.leader.is_some().into());
    of_database("syncline_cluster_epoch", |it| it.epoch);
}

/// Placed databases have no series of their own, since there may be thousands.
pub(super) fn render_placed(text: &mut String, all: &PlacedSummary, own: &PlacedCopies) {
    for (name, value) in [
        ("syncline_placed_databases", all.databases),
        ("syncline_placed_moving", all.moving),
        ("syncline_placed_unavailable", all.unavailable),
        ("syncline_placed_lacking_copies", all.lacking_copies),
        ("syncline_placed_dropped", all.dropped),
        ("syncline_placed_copies", own.local.count),
        ("syncline_placed_copies_open", own.local.open),
        ("syncline_placed_copies_unwell", own.count_unwell()),
        (
            "syncline_placed_backups_failing",
            own.local.backups.iter().filter(|(is_up, _)| !is_up).count(),
        ),
        ("syncline_placed_held", own.count_held()),
    ] {
        head(text, name);
        let _ = writeln!(text, "{name} {value}");
    }
}
