//! Every metric there is: what describes them to Prometheus, and the page of the reference.

use std::fmt::Write;

use MetricKind::{Counter, Gauge, Histogram};
use metrics::{describe_counter, describe_gauge, describe_histogram};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

pub(super) struct Metric {
    pub name: &'static str,
    pub kind: MetricKind,
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

const fn metric(
    name: &'static str,
    kind: MetricKind,
    labels: &'static [&'static str],
    help: &'static str,
) -> Metric {
    Metric { name, kind, labels, help }
}

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

const SYNC: &[&str] = &["sync"];
const DB: &[&str] = &["database"];
const FOLLOWER: &[&str] = &["database", "follower", "member"];

/// All of them, as the reference lists them; `process_…` are a library's.
#[rustfmt::skip]
pub(super) const METRICS: &[Metric] = &[
    metric("syncline_position_version", Gauge, DB, "Version of the last commit in this copy"),
    metric("syncline_verified_version", Gauge, DB, "Last version at which stored rows were recounted and agreed with the digest"),
    metric("syncline_verified_timestamp_seconds", Gauge, DB, "Time of the last successful recount, in \
        seconds since 1970; 0 if there was none since the process started"),
    metric("syncline_lag_commits", Gauge, DB, "Commits by which this copy was behind its source when it last checked"),
    metric("syncline_lag_seconds", Gauge, DB, "Time since this copy was last known to have everything; 0 at a writer that needs no follower, and none while the first copy is loaded"),
    metric("syncline_role", Gauge, &["database", "role"], "1 for this node's role in the database, 0 for the other role"),
    metric("syncline_state", Gauge, &["database", "state"], "1 for the state that the database is in, 0 for all others"),
    metric("syncline_health", Gauge, &["database", "grade"], "1 for the grade of the database's health at this node, 0 for all others"),
    metric("syncline_backing_reachable", Gauge, DB, "1 if the backing database answered when it was last asked, else 0"),
    metric("syncline_digest_mismatch_total", Counter, DB, "Mismatches found between copies that should be equal"),
    metric("syncline_heal_total", Counter, &["database", "rung"], "Times that this copy caught up or was repaired, by method"),
    metric("syncline_held", Gauge, DB, "Held entries: changes that were undone or not applied, and wait \
        for an operator's decision"),
    metric("syncline_locks", Gauge, DB, "Locks that are held"),
    metric("syncline_prepared_seconds", Gauge, DB, "Age of the spanning transaction for which writes wait, or 0"),
    metric("syncline_readers", Gauge, DB, "Readers that have recently reported to this writer"),
    metric("syncline_reader_lag_commits", Gauge, &["database", "reader"], "Commits by which a reader was behind at its last report"),
    metric("syncline_reader_seen_seconds", Gauge, &["database", "reader"], "Time since a reader last reported to this writer"),
    metric("syncline_readers_lost_total", Counter, DB, "Readers that needed a full copy because the log no longer had the commits they lacked"),
    metric("syncline_followers", Gauge, DB, "Listed followers whose confirmations count, whether they are up or not; 0 unless this node leads"),
    metric("syncline_followers_joining", Gauge, DB, "Listed followers whose confirmations do not count yet"),
    metric("syncline_follower_confirmed_version", Gauge, FOLLOWER, "Last version that a follower confirmed to this leader; 0 before its first confirmation in this epoch"),
    metric("syncline_follower_lag_commits", Gauge, FOLLOWER, "Commits of this leader that a follower has \
        not confirmed; absent before its first confirmation"),
    metric("syncline_degraded", Gauge, DB, "1 while this leader acknowledges at disk because too few followers confirm, else 0"),
    metric("syncline_history_disputed", Gauge, DB, "1 while another node has a conflicting history and an operator must choose one, else 0"),
    metric("syncline_queue_up", Gauge, DB, "With a queue: 1 while this node can use it, else 0"),
    metric("syncline_queue_unpublished_commits", Gauge, DB, "With a queue: commits that this leader has yet to publish"),
    metric("syncline_queue_unread_records", Gauge, DB, "With a queue: records that wait for this node"),
    metric("syncline_queue_rereads", Gauge, DB, "With a queue: how often since its start this node has read it again from the oldest message"),
    metric("syncline_queue_resends", Gauge, DB, "With a queue: how often since this node's start commits that the queue lacked were sent again"),
    metric("syncline_destination_lag_commits", Gauge, &["database", "destination"], "With a queue: commits that a destination lacks, by its last report"),
    metric("syncline_destination_lag_seconds", Gauge, &["database", "destination"], "With a queue: age of the \
        oldest commit that a destination lacks, or of its last report if the log has dropped that commit"),
    metric("syncline_merged_transactions", Gauge, DB, "With many writers: transactions of the stream that this one has merged"),
    metric("syncline_unconfirmed_transactions", Gauge, DB, "With many writers: own transactions that this one has not read back"),
    metric("syncline_conflicts", Gauge, DB, "With many writers: conflicts that wait for a decision, because you have chosen `versions`"),
    metric("syncline_writers_differing", Gauge, DB, "With many writers: others that differ from this one at the same position in the stream"),
    metric("syncline_writers_expired", Gauge, DB, "With many writers: others that were silent for too long, and have neither returned nor been removed"),
    metric("syncline_backup_up", Gauge, DB, "With a backup, at the leader: 1 while every continuous backup has a restore point and no problem, else 0"),
    metric("syncline_backup_age_seconds", Gauge, DB, "With a backup, at the leader: the age of the \
        newest point in time that it can restore; 0 while it lacks no commit. With several backups, the highest age"),
    metric("syncline_mirror_lag_seconds", Gauge, DB, "At a mirror: time since it last had every commit of the application's file; none before its first round"),
    metric("syncline_mirror_rounds_total", Counter, DB, "At a mirror: snapshots of the file that it has read"),
    metric("syncline_mirror_scans_total", Counter, &["database", "cause"], "At a mirror: rounds that read every page"),
    metric("syncline_mirror_fills_total", Counter, DB, "At a mirror: rounds that rebuilt the copy, under a new epoch"),
    metric("syncline_mirror_read_bytes_total", Counter, DB, "At a mirror: bytes of the pages that it has read"),
    metric("syncline_mirror_busy_seconds_total", Counter, DB, "At a mirror: time in which it held a snapshot, which delays the application's checkpoints"),
    metric("syncline_mirror_wal_bytes", Gauge, DB, "At a mirror: size of the application's write-ahead log"),
    metric("syncline_mirror_inexact_objects", Gauge, DB, "At a mirror: tables, indexes and other objects that the copies do not have exactly"),
    metric("syncline_application_running", Gauge, DB, "Under `run --publish`: 1 while the command runs at this node and accepts connections, else 0"),
    metric("syncline_application_starts_total", Counter, DB, "Under `run --publish`: starts of the command at this node after which it accepted connections"),
    metric("syncline_application_findings", Gauge, DB, "Under `run --publish`: the findings `command-failed` and `inexact` of all files at this node"),
    metric("syncline_gate_holds_total", Counter, DB, "Under `run --publish`: times that an answer, or a part of one, waited until its commits were safe"),
    metric("syncline_gate_held_seconds_total", Counter, DB, "Under `run --publish`: the sum of those waits"),
    metric("syncline_sites_up", Gauge, &[], "At a gateway: 1 if this scrape could read the records of the sites, else 0"),
    metric("syncline_sites", Gauge, &[], "At a gateway: sites of which the central database has a record"),
    metric("syncline_site_problem", Gauge, &["site", "problem"], "At a gateway: 1 for each problem that `syncline sites` lists with its default of one hour"),
    metric("syncline_site_round_age_seconds", Gauge, &["site"], "At a gateway: time since the site last finished a round; absent before the first"),
    metric("syncline_site_comparison_age_seconds", Gauge, &["site"], "At a gateway: time since the site's last complete comparison; absent before the first"),
    metric("syncline_site_held_rows", Gauge, &["site"], "At a gateway: rows of the site that the central database has refused"),
    metric("syncline_site_paused_tables", Gauge, &["site"], "At a gateway: tables that the site's sync has paused"),
    metric("syncline_sync_lag_seconds", Gauge, SYNC, "At `sync --log`: time since all running tables of B were last known to be current, or since the start; grows during a comparison"),
    metric("syncline_sync_rounds_total", Counter, SYNC, "At `sync --log`: rounds that were written to B"),
    metric("syncline_sync_written_rows_total", Counter, SYNC, "At `sync --log`: rows inserted, updated or deleted in B"),
    metric("syncline_sync_repaired_rows_total", Counter, SYNC, "At `sync --log`: rows that the walk found different without a change in the log"),
    metric("syncline_sync_held_rows", Gauge, SYNC, "At `sync --log`: rows that B has refused"),
    metric("syncline_sync_paused_tables", Gauge, SYNC, "At `sync --log`: tables that are paused"),
    metric("syncline_sync_comparing_tables", Gauge, SYNC, "At `sync --log`: tables whose first load or comparison has not ended"),
    metric("syncline_sync_comparisons_total", Counter, &["sync", "cause"], "At `sync --log`: comparisons of a table that have begun"),
    metric("syncline_sync_compared_timestamp_seconds", Gauge, SYNC, "At `sync --log`: the oldest of the tables' last complete comparisons, in seconds since 1970; 0 before the first"),
    metric("syncline_sync_retained_log_bytes", Gauge, SYNC, "At `sync --log`: log that A kept for this sync when A was last asked; 0 if unknown"),
    metric("syncline_sync_retained_log_limit_bytes", Gauge, SYNC, "At `sync --log`: size at which that log is given up; 0 if unknown"),
    metric("syncline_cluster_manager_up", Gauge, &[], "In a cluster: 1 while this node reaches the manager's leader and a majority of the voters, else 0"),
    metric("syncline_cluster_voter_up", Gauge, &["voter"], "In a cluster: 1 if the voter has answered this node within the last lease, else 0"),
    metric("syncline_cluster_leader_up", Gauge, DB, "In a cluster: 1 while enough members confirm the database's leader, else 0"),
    metric("syncline_cluster_epoch", Gauge, DB, "In a cluster: the last complete epoch. It changes with every leader, member and level"),
    metric("syncline_placed_databases", Gauge, &[], "Databases that were created at run time, in the whole cluster"),
    metric("syncline_placed_moving", Gauge, &[], "Placed databases whose copies are not yet on their assigned nodes"),
    metric("syncline_placed_unavailable", Gauge, &[], "Placed databases that have no leader, or could not elect one"),
    metric("syncline_placed_lacking_copies", Gauge, &[], "Placed databases that have fewer copies than \
        configured, for example after a node was removed"),
    metric("syncline_placed_dropped", Gauge, &[], "Dropped databases that can still be brought back"),
    metric("syncline_placed_copies", Gauge, &[], "This node's copies of placed databases"),
    metric("syncline_placed_copies_open", Gauge, &[], "This node's copies of placed databases that are open"),
    metric("syncline_placed_copies_unwell", Gauge, &[], "Copies of placed databases that have a \
        finding in `syncline status`, or held entries"),
    metric("syncline_placed_backups_failing", Gauge, &[], "Placed databases, open or closed, that this node backs up, \
        and whose backup fails, is late or has yet to be checked"),
    metric("syncline_placed_held", Gauge, &[], "Held entries in this node's copies of placed databases"),
    metric("syncline_commit_seconds", Histogram, DB, "Time from the beginning of a group of writes until it is durable"),
    metric("syncline_group_size", Histogram, DB, "Write requests that shared one disk sync"),
    metric("syncline_sync_seconds", Histogram, DB, "Time that the commit of a group took, which is mostly its sync"),
    metric("syncline_statements_total", Counter, DB, "SQL statements that ran, or failed"),
    metric("syncline_statement_errors_total", Counter, &["database", "code"], "SQL statements and whole batches that failed, by error code"),
    metric("syncline_waiting", Gauge, &["database", "kind"], "Requests that wait for the writer or for a read thread"),
    metric("syncline_transactions", Gauge, &["database", "kind"], "Open transactions"),
    metric("syncline_transaction_oldest_seconds", Gauge, &["database", "kind"], "How long the oldest open transaction is open; 0 if there is none"),
    metric("syncline_transaction_conflicts_total", Counter, DB, "Transactions that failed with \
        SQLITE_BUSY_SNAPSHOT, because another transaction changed a result that they had read"),
    metric("syncline_statements_repeated_total", Counter, DB, "Statements that the writer ran again to resume their transaction"),
    metric("syncline_writer_held_seconds", Histogram, DB, "How long an interactive transaction kept the writer to itself"),
    metric("syncline_log_bytes", Gauge, DB, "Bytes of commits that this copy's log keeps"),
    metric("syncline_log_oldest_seconds", Gauge, DB, "Age of the oldest commit in the log; 0 if the log is empty"),
    metric("syncline_wal_bytes", Gauge, DB, "Bytes of SQLite's write-ahead log that wait for a checkpoint, at a writer"),
    metric("syncline_disk_free_bytes", Gauge, &["database", "place"], "Free bytes on the file system that holds the database"),
    metric("syncline_disk_size_bytes", Gauge, &["database", "place"], "Total bytes of the file system that holds the database"),
    metric("syncline_http_requests_total", Counter, &["route", "status"], "Requests that were answered"),
    metric("syncline_http_request_seconds", Histogram, &["route"], "Time until the answer to a request began"),
    metric("syncline_http_refused_total", Counter, &["code"], "Requests and connections that were refused as a whole, by code"),
    metric("syncline_forwarded_total", Counter, &["outcome"], "Requests that this node sent on to a writer"),
    metric("syncline_connections", Gauge, &[], "Open HTTP connections"),
    metric("syncline_streams", Gauge, &[], "Open streams (SQL sessions of clients)"),
    metric("syncline_node_findings", Gauge, &[], "Findings about the node as a whole, such as a full disk or an expired certificate"),
    metric("syncline_build_info", Gauge, &["version"], "Always 1; the label says which version runs"),
    metric("syncline_certificate_expiry_timestamp_seconds", Gauge, &["file"], "When the first certificate that this node has loaded from a file expires, in seconds since 1970"),
    metric("syncline_uptime_seconds", Gauge, &[], "Time since this process began to record metrics"),
    metric("process_cpu_seconds_total", Counter, &[], "Total user and system CPU time spent in seconds."),
    metric("process_open_fds", Gauge, &[], "Number of open file descriptors."),
    metric("process_max_fds", Gauge, &[], "Maximum number of open file descriptors."),
    metric("process_virtual_memory_bytes", Gauge, &[], "Virtual memory size in bytes."),
    metric("process_virtual_memory_max_bytes", Gauge, &[], "Maximum amount of virtual memory available in bytes."),
    metric("process_resident_memory_bytes", Gauge, &[], "Resident memory size in bytes."),
    metric("process_start_time_seconds", Gauge, &[], "Start time of the process since unix epoch in seconds."),
    metric("process_threads", Gauge, &[], "Number of OS threads in the process."),
];

/// The values that labels take, and how many there may be.
const LABELS: &[(&str, &str)] = &[
    ("database", "the configured databases, and `*` for all placed ones together"),
    ("role", "`writer` (also a leader), `reader` (also a follower)"),
    ("follower", "names of listed followers, 32 at most"),
    ("site", "`COLUMN=VALUE` of up to 2,000 sites, those with problems first"),
    (
        "problem",
        "`second-source`, `error`, `overdue`, `released`, `paused`, `held`, `differs`, `outdated`",
    ),
    ("voter", "names of the cluster's voters"),
    ("destination", "names of the nodes that consume a queue, 64 at most"),
    ("member", "the id of that follower's data directory"),
    ("grade", "`ok`, `degraded`, `read-only`, `unavailable`"),
    (
        "state",
        "`ok`, `loading`, `healing`, `stale`, `restored`, `fenced`, `disk-full`, `source-damaged`, `failed`",
    ),
    ("rung", "`incremental`, `rewind`, `diff`, `full`"),
    (
        "cause",
        "at a mirror `start`, `reopen`, `wal-lost`, `recount`, `retry`; a sync has [its own](sync.md#comparisons)",
    ),
    ("sync", "the number of the `[[sync]]` section, counted from 1; `1` without a file"),
    ("file", "`cert` for `tls.cert`, and `ca` for `tls.ca`, where they are set"),
    ("kind", "`write`, `read`"),
    ("place", "`data_dir`, and `backing` if that is a file"),
    ("code", "a code from [errors](errors.md), or an extended code of SQLite; the set is fixed"),
    (
        "reader",
        "names of the 100 readers that are furthest behind; an expired reader's series is removed",
    ),
    (
        "route",
        "the kinds of requests of the [HTTP interface](http.md), such as `pipeline`, and `none` for an unknown route",
    ),
    ("status", "the HTTP statuses that Syncline answers with"),
    (
        "outcome",
        "`answered`, `unreachable` (nothing was sent), `unknown` (it broke before the answer)",
    ),
    ("version", "one"),
];

/// Tells the recorder what each of them says.
pub(super) fn describe() {
    for metric in METRICS {
        match metric.kind {
            Counter => describe_counter!(metric.name, metric.help),
            Gauge => describe_gauge!(metric.name, metric.help),
            Histogram => describe_histogram!(metric.name, metric.help),
        }
    }
}

pub(super) fn help(name: &str) -> &'static str {
    METRICS.iter().find(|metric| metric.name == name).map_or("", |metric| metric.help)
}

/// A label's value as the text format has it.
pub(super) fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// The page of the reference that lists them.
pub fn metrics_reference() -> String {
    let mut page = String::from(
        "# Metrics\n\n*Generated from the code; a test keeps it current.*\n\n\
         `GET /metrics` of `admin_listen` answers in Prometheus' text format. [Monitor](../operate/monitor.md) says\n\
         which of them to watch, and [`packaging/`](../../packaging) has a dashboard and alert rules. Counters begin at 0\n\
         with the process. No label can grow without end: each has the values below, which makes some 150 series for a node\n\
         with one database, and 20 more for each kind of request that it has answered.\n\n\
         | metric | kind | labels | says |\n| --- | --- | --- | --- |\n",
    );
    for Metric { name, kind, labels, help } in METRICS {
        let kind = format!("{kind:?}").to_lowercase();
        let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
        let _ = writeln!(page, "| `{name}` | {kind} | {} | {help} |", labels.join(", "));
    }
    page.push_str("\n| label | values |\n| --- | --- |\n");
    for (label, values) in LABELS {
        let _ = writeln!(page, "| `{label}` | {values} |");
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_label_of_a_metric_is_explained() {
        for metric in METRICS {
            for label in metric.labels {
                assert!(LABELS.iter().any(|(known, _)| known == label), "{}: {label}", metric.name);
            }
        }
    }

    #[test]
    fn names_are_in_the_usual_form() {
        for Metric { name, kind, .. } in METRICS {
            assert!(name.starts_with("syncline_") || name.starts_with("process_"), "{name}");
            assert_eq!(name.ends_with("_total"), *kind == Counter, "{name}");
            assert_eq!(
                METRICS.iter().filter(|m| m.name == *name).count(),
                1,
                "{name} is there twice"
            );
        }
    }
}
