//! A leader's followers. They come and go, so their series are rendered here and not kept by the recorder.

use std::fmt::Write;

use syncline_engine::{FollowerStatus, ReplicationStatus};

use super::table::{escaped, help};

/// Appends the series of these databases. One without followers has the default status.
pub(super) fn render(text: &mut String, databases: &[(String, ReplicationStatus)]) {
    let mut of_database = |name, value: fn(&ReplicationStatus) -> usize| {
        head(text, name);
        for (database, status) in databases {
            let _ = writeln!(text, "{name}{{database=\"{database}\"}} {}", value(status));
        }
    };
    of_database("syncline_followers", |it| led(it).filter(|it| it.counts).count());
    of_database("syncline_followers_joining", |it| led(it).filter(|it| !it.counts).count());
    of_database("syncline_degraded", |it| it.degraded.into());
    of_database("syncline_history_disputed", |it| it.needs_decision.into());
    of_followers(text, databases, "syncline_follower_confirmed_version", |it| {
        it.confirmed.or(Some(0))
    });
    of_followers(text, databases, "syncline_follower_lag_commits", |it| it.behind);
}

fn of_followers(
    text: &mut String,
    databases: &[(String, ReplicationStatus)],
    name: &str,
    value: fn(&FollowerStatus) -> Option<u64>,
) {
    head(text, name);
    for (database, status) in databases {
        for (follower, value) in led(status).filter_map(|it| Some((it, value(it)?))) {
            let (node, member) = (escaped(&follower.node), &follower.member);
            let labels = format!("database=\"{database}\",follower=\"{node}\",member=\"{member}\"");
            let _ = writeln!(text, "{name}{{{labels}}} {value}");
        }
    }
}

/// The listed followers, if this node leads them.
fn led(status: &ReplicationStatus) -> impl Iterator<Item = &FollowerStatus> {
    status.followers.iter().filter(|_| status.role == "leader")
}

pub(super) fn head(text: &mut String, name: &str) {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    let _ = writeln!(text, "# HELP {name} {}\n# TYPE {name} {kind}", help(name));
}
