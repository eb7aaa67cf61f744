//! Renders a database's queue, with its destinations or writers, for `status`.

use syncline_api::client::{DatabaseStatus, HostedQueue};
use syncline_engine::{DestinationStatus, Finding, QueueStatus, WriterStatus, WritersStatus};

use super::output::printable;
use super::shell::table::align;

const SILENT_MS: u64 = 5_000;

pub(crate) fn seconds(ms: u64) -> String {
    format!("{:.1} s", ms as f64 / 1000.0)
}

pub(crate) fn describe(database: &DatabaseStatus) -> String {
    let Some(queue) = &database.queue else { return String::new() };
    let waiting = match queue.unpublished {
        Some(lag) => {
            format!("{} commits unpublished ({})", lag.commits, lag.ms.map_or("-".into(), seconds))
        }
        None if database.role == "writer" && database.writers.is_none() => {
            "nothing is published yet".into()
        }
        None if queue.unread_unknown => "an unknown number of records unread".into(),
        None => format!("{} records unread", queue.unread),
    };
    let mut lines = vec![format!("queue {}: {waiting}", queue.url)];
    lines.extend(queue.problem.clone().filter(|problem| *problem != database.note));
    let [diff, full] = ["diff", "full"].map(|rung| database.healed.get(rung).copied().unwrap_or(0));
    if queue.rereads + queue.resends + diff + full > 0 {
        lines.push(format!(
            "healed: {} by reading again, {} by resend, {diff} by diff, {full} in full",
            queue.rereads, queue.resends
        ));
    }
    lines.extend(queue.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.iter().map(|line| format!("{}: {}\n", database.name, printable(line))).collect::<String>()
        + &database
            .writers
            .as_ref()
            .map_or_else(|| destinations(database, queue), |it| writers(&database.name, it))
}

/// The topics that the node stores.
pub(crate) fn hosted(topics: &[HostedQueue]) -> String {
    if topics.is_empty() {
        return String::new();
    }
    let row = |it: &HostedQueue| {
        let stored_in = it.stored_in.as_deref().unwrap_or("DATA_DIR/queue");
        vec![
            printable(&it.database),
            printable(&it.topic),
            it.records.to_string(),
            printable(stored_in),
        ]
    };
    let rows: Vec<_> = topics.iter().map(row).collect();
    format!(
        "\nqueues that this node stores:\n{}",
        align(&["DATABASE", "TOPIC", "RECORDS", "STORED IN"], &rows)
    )
}

fn destinations(database: &DatabaseStatus, queue: &QueueStatus) -> String {
    let refuses = |node: &str| {
        let mut findings = database.health.findings.iter();
        findings.any(|finding| finding.is(Finding::HISTORY_REFUSED, node))
    };
    let row = |it: &DestinationStatus| {
        let state = match it.lag.ms {
            _ if refuses(&it.node) => "conflicting history".into(),
            None => "beyond the log".into(),
            Some(_) if it.silent_ms > SILENT_MS.max(queue.silent_after_ms) => {
                format!("silent for {} s", it.silent_ms / 1000)
            }
            Some(_) => "follows".into(),
        };
        let lag = it.lag.ms.map_or("-".into(), seconds);
        vec![
            printable(&it.node),
            it.applied.to_string(),
            it.lag.commits.to_string(),
            lag,
            it.unread.to_string(),
            state,
        ]
    };
    let rows: Vec<_> = queue.destinations.iter().map(row).collect();
    if rows.is_empty() {
        String::new()
    } else {
        align(&["DESTINATION", "APPLIED", "BEHIND", "LAG", "UNREAD", "STATE"], &rows)
    }
}

fn writers(database: &str, me: &WritersStatus) -> String {
    let number = |known: Option<u64>| known.map_or("-".into(), |number| number.to_string());
    let row = |it: &WriterStatus| {
        vec![printable(&it.writer), number(it.merged), number(it.unconfirmed), it.state.clone()]
    };
    let own = vec![
        printable(&me.writer),
        me.merged.to_string(),
        me.unconfirmed.to_string(),
        "this one".into(),
    ];
    let rows: Vec<_> = [own].into_iter().chain(me.others.iter().map(row)).collect();
    let notes = [
        me.equal.then(|| {
            format!("all writers are equal: their tables have the digest {:.12}", me.digest)
        }),
        me.problem.as_deref().map(printable),
        (me.conflicts > 0)
            .then(|| format!("{} in conflict; see `syncline conflicts list`", me.conflicts)),
    ];
    align(&["WRITER", "MERGED", "UNCONFIRMED", "STATE"], &rows)
        + &notes.iter().flatten().map(|note| format!("{database}: {note}\n")).collect::<String>()
}
