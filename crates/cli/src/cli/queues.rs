//! Renders a database's queue, with its destinations or writers, for `status`.

use syncline_api::client::{DatabaseStatus, HostedQueue};
use syncline_engine::{DestinationStatus, Finding, QueueStatus, WriterStatus, WritersStatus};

use super::comparison::{counted, times};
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
            let age = lag.ms.filter(|_| lag.commits > 0);
            let age = age.map(|ms| format!(", the oldest for {}", seconds(ms))).unwrap_or_default();
            format!("{} unpublished{age}", counted(lag.commits as usize, "commit"))
        }
        None if database.role == "writer" && database.writers.is_none() => {
            "nothing is published yet".into()
        }
        None if queue.unread_unknown => "an unknown number of records unread".into(),
        None => format!("{} unread", counted(queue.unread as usize, "record")),
    };
    let mut lines = vec![format!("queue {}: {waiting}", queue.url)];
    lines.extend(queue.problem.clone().filter(|problem| *problem != database.note));
    lines.extend(repairs(database, queue));
    lines.extend(queue.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.iter().map(|line| format!("{}: {}\n", database.name, printable(line))).collect::<String>()
        + &database
            .writers
            .as_ref()
            .map_or_else(|| destinations(database, queue), |it| writers(&database.name, it))
}

/// How commits that were missing have arrived after all.
fn repairs(database: &DatabaseStatus, queue: &QueueStatus) -> Option<String> {
    let healed = |rung: &str| database.healed.get(rung).copied().unwrap_or(0);
    let all = [
        (queue.rereads, "the queue was read again"),
        (queue.resends, "commits were sent again"),
        (healed("diff"), "the rows that differed were fetched"),
        (healed("full"), "all rows were fetched"),
    ];
    let done = all.iter().filter(|(count, _)| *count > 0);
    let done = Vec::from_iter(done.map(|(count, what)| format!("{what} {}", times(*count))));
    (!done.is_empty()).then(|| format!("to catch up, {}", done.join("; ")))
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
            None => "too far behind for the log".into(),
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
        (me.conflicts > 0).then(|| {
            let conflicts = counted(me.conflicts as usize, "conflict");
            format!("{conflicts} to decide; see `syncline conflicts list`")
        }),
    ];
    align(&["WRITER", "MERGED", "UNCONFIRMED", "STATE"], &rows)
        + &notes.iter().flatten().map(|note| format!("{database}: {note}\n")).collect::<String>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_repairs_that_happened_are_named() {
        let described = |resends: u64, full: u64| {
            let queue = json!({"url": "nats://q", "unread": 1, "resends": resends});
            let status = json!({"name": "main", "queue": queue, "healed": {"full": full}});
            describe(&serde_json::from_value(status).unwrap())
        };
        assert_eq!(described(0, 0), "main: queue nats://q: 1 record unread\n");
        let repairs =
            "main: to catch up, commits were sent again 2 times; all rows were fetched once\n";
        assert!(described(2, 1).ends_with(repairs), "{}", described(2, 1));
    }
}
