//! Renders a node's leader and followers for `status` and `cluster status`.

use syncline_api::client::DatabaseStatus;
use syncline_engine::{FollowerStatus, ReplicationStatus};

use super::comparison::counted;
use super::output::printable;
use super::shell::table::align;

/// A follower that was silent for longer is shown as such.
const SILENT_MS: u64 = 3_000;

pub(crate) fn leads(replication: &ReplicationStatus) -> bool {
    replication.role == "leader"
}

/// The node's role, the followers of a leader, and what needs attention.
pub(crate) fn describe(database: &DatabaseStatus) -> String {
    let Some(replication) = &database.replication else { return String::new() };
    let line = |text: &str| format!("{}: {}\n", database.name, printable(text));
    let mut out = format!("\n{}", line(&role(database, replication)));
    if leads(replication) {
        out += &table(replication);
    }
    if !replication.note.is_empty() && replication.note != database.note {
        out += &line(&replication.note);
    }
    if replication.needs_decision {
        out +=
            "  hint: `syncline resolve --keep node` or `--keep peer` chooses the history to keep\n";
    }
    out
}

/// The same in short, to append to a line of `status --watch`.
pub(crate) fn summary(database: &DatabaseStatus) -> String {
    let Some(replication) = &database.replication else { return String::new() };
    let mut out = format!("; {}", role(database, replication));
    for follower in replication.followers.iter().filter(|_| leads(replication)) {
        let (confirmed, state) = (number(follower.confirmed), state(follower));
        out += &format!("; {} confirmed {confirmed} ({state})", follower.node);
    }
    if replication.needs_decision {
        out += "; needs `syncline resolve`";
    }
    printable(&out)
}

fn role(database: &DatabaseStatus, replication: &ReplicationStatus) -> String {
    let ReplicationStatus { source, ship, leader, degraded, followers, .. } = replication;
    let (level, leader) = (&database.acknowledge, leader.as_deref().unwrap_or("unknown"));
    match (leads(replication), source) {
        (true, _) if *degraded => {
            format!(
                "leads, degraded from the level {level}: until followers catch up, a write waits only for this node's disk"
            )
        }
        (true, _) if database.mirror.is_some() && level != "quorum" => {
            "leads, and takes no writes from clients".into()
        }
        (true, _) if followers.is_empty() && database.queue.is_none() => {
            format!("{}; no follower has joined", leads_at(level))
        }
        (true, _) => leads_at(level),
        (false, Some(source)) if ship == "stream" => {
            format!("follows {source}; the leader is {leader}")
        }
        (false, Some(source)) => {
            format!("follows {source} (ship = {ship}); the leader is {leader}")
        }
        (false, None) => "reaches no leader".into(),
    }
}

/// Names the acknowledge level, and says what it means.
fn leads_at(level: &str) -> String {
    let followers =
        level.strip_prefix("followers(").and_then(|it| it.strip_suffix(')')?.parse().ok());
    let awaited = match (level, followers) {
        (_, Some(count)) => counted(count, "follower"),
        ("memory", _) => "no disk".into(),
        ("disk", _) => "this node's disk only".into(),
        ("quorum", _) => "a majority of the copies".into(),
        ("all", _) => "all followers".into(),
        _ => return format!("leads at the level {level}"),
    };
    format!("leads at the level {level}: a write waits for {awaited}")
}

/// The listed followers. A follower has the list, but not their progress.
pub(crate) fn table(replication: &ReplicationStatus) -> String {
    let head = ["FOLLOWER", "MEMBER", "ADDRESS", "CONFIRMED", "BEHIND", "STATE"];
    let columns = if leads(replication) { head.len() } else { 3 };
    let row = |follower: &FollowerStatus| {
        let names = [&follower.node, &follower.member, &follower.url].map(|text| printable(text));
        let progress = [number(follower.confirmed), number(follower.behind), state(follower)];
        names.into_iter().chain(progress).take(columns).collect()
    };
    let rows: Vec<Vec<String>> = replication.followers.iter().map(row).collect();
    if rows.is_empty() { String::new() } else { align(&head[..columns], &rows) }
}

fn state(follower: &FollowerStatus) -> String {
    match follower.silent_ms {
        None => "silent".into(),
        Some(ms) if ms > SILENT_MS => format!("silent for {} s", ms / 1000),
        _ if !follower.counts => "joining".into(),
        _ => "counts".into(),
    }
}

fn number(known: Option<u64>) -> String {
    known.map_or("-".into(), |number| number.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_level_comes_with_its_meaning() {
        assert_eq!(
            leads_at("followers(2)"),
            "leads at the level followers(2): a write waits for 2 followers"
        );
        assert!(leads_at("disk").ends_with("this node's disk only"));
    }

    #[test]
    fn a_degraded_leader_names_its_silent_and_joining_followers() {
        let status = json!({"replication": {"role": "leader", "degraded": true, "followers": [
            {"node": "b", "counts": true, "confirmed": 40, "behind": 2, "silent_ms": 9000},
            {"node": "c\u{1b}[2J", "silent_ms": 5},
        ]}});
        let database = serde_json::from_value(status).unwrap();
        for text in [describe(&database), summary(&database)] {
            for part in ["degraded", "40", "silent for 9 s", "joining"] {
                assert!(text.contains(part), "{part}: {text}");
            }
            assert!(!text.contains('\u{1b}'), "{text:?}");
        }
    }
}
