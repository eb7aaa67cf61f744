//! `GET /metrics`: Prometheus text.
//!
//! The engine records counters and histograms as events happen, through the `metrics` macros. Gauges are read at each
//! scrape.
//!
//! ```text
//! engine ── counters, histograms ──▶ recorder ──┐
//! HTTP   ── counters, histograms ──▶    ▲       ├──▶ text
//!                                       │       │
//! status, vitals, process ── read at each scrape
//! ```
//!
//! [`table`] lists every metric. The reference page is generated from it, and a test compares it with real nodes.
//! The names of nodes and sites are the only labels that come from outside. They come and go, and the recorder never
//! forgets a series, so they are rendered here.
//!
//! Left out: histograms of each statement's time (a request's is there), and pushing to a gateway.

mod backups;
mod certificates;
mod cluster;
mod followers;
mod http;
mod mirrors;
mod queues;
mod sites;
mod syncs;
mod table;

pub(super) use http::{answered, forwarded, refused, route_label};
pub use syncs::serve_sync_metrics;
pub use table::metrics_reference;

use std::cmp::Reverse;
use std::fmt::Write;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use hyper::StatusCode;
use metrics::{counter, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Kind};
use syncline_engine::{Database, Grade, OpenTransactions, ResourceUsage, Role, State, Status};
use syncline_protocol::heal::RUNGS;

use super::auth::principal::Principal;
use super::http::handler::blocking;
use super::http::reply::{self, ApiResult};
use super::node::Node;
use table::escaped;

/// From 50 µs to 10 s.
const SECONDS: [f64; 16] = [
    0.000_05, 0.000_1, 0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0,
    2.0, 10.0,
];
/// Commits that shared a sync.
const SIZES: [f64; 12] =
    [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 4096.0];

/// How often recorded samples are folded into their buckets.
const FOLD_EVERY: Duration = Duration::from_secs(1);
/// So many readers of a database have series of their own.
const MAX_READERS: usize = 100;

struct Recorder {
    prometheus: PrometheusHandle,
    process: metrics_process::Collector,
    began: Instant,
}

/// The process's recorder: there can be only one, however many servers there are. None, if the
/// program that we are a library of has one of its own.
fn recorder() -> Option<&'static Recorder> {
    static RECORDER: OnceLock<Option<Recorder>> = OnceLock::new();
    let install = || {
        let suffix = |text: &str| Matcher::Suffix(text.to_owned());
        let prometheus = PrometheusBuilder::new()
            .set_buckets_for_metric(suffix("_seconds"), &SECONDS)
            .and_then(|builder| builder.set_buckets_for_metric(suffix("_size"), &SIZES))
            .and_then(PrometheusBuilder::install_recorder)
            .map_err(|error| tracing::debug!(%error, "metrics are recorded elsewhere"))
            .ok()?;
        table::describe();
        http::register();
        let process = metrics_process::Collector::default();
        Some(Recorder { prometheus, process, began: Instant::now() })
    };
    RECORDER.get_or_init(install).as_ref()
}

/// Begins to record metrics, for `GET /metrics` to tell.
///
/// A server does so by itself when it begins to serve; but a database asks for its histograms when
/// it is opened, and what is asked for before goes nowhere: call this first.
pub fn record_metrics() {
    recorder();
}

/// Folds samples into buckets while it is polled; they would pile up between scrapes.
pub(super) async fn fold() {
    let Some(recorder) = recorder() else { return std::future::pending().await };
    loop {
        let began = Instant::now();
        recorder.prometheus.run_upkeep();
        // Less often where there are thousands of histograms.
        tokio::time::sleep((began.elapsed() * 1000).clamp(FOLD_EVERY, 10 * FOLD_EVERY)).await;
    }
}

/// Answers with everything recorded.
pub(super) async fn render(node: &Node) -> ApiResult {
    let recorder = recorder().ok_or_else(|| {
        Error::new(
            Kind::Unavailable,
            codes::METRICS_ELSEWHERE,
            "this program records its metrics itself",
        )
    })?;
    let databases: Vec<_> = node.databases.configured().values().cloned().collect();
    let look = |database: &Database| (database.status(), database.resource_usage());
    let peers = |database: &Database| {
        (database.options().name.clone(), database.replication_status().unwrap_or_default())
    };
    let (seen, replication): (Vec<_>, Vec<_>) =
        blocking(move || Ok(databases.iter().map(|it| (look(it), peers(it))).unzip())).await?;
    for (status, vitals) in &seen {
        observe(status);
        observe_vitals(&status.name, vitals);
    }
    observe_node(node, recorder);
    let mut text = recorder.prometheus.render();
    render_readers(&mut text, seen.iter().map(|(status, vitals)| (status, vitals.at)));
    followers::render(&mut text, &replication);
    let statuses: Vec<_> = seen.iter().map(|(status, _)| status).collect();
    queues::render(&mut text, &statuses);
    let own = super::admin::placed::PlacedCopies::of(node, &Principal::anyone()).await?;
    backups::render(&mut text, &statuses, &own);
    mirrors::render(&mut text, &statuses);
    if let Some(cluster) = node.placed.cluster().cloned() {
        let status = blocking(move || Ok(cluster.known_status())).await?;
        if node.cluster.is_some() {
            cluster::render(&mut text, &status);
        }
        cluster::render_placed(&mut text, &status.placed, &own);
    }
    if let Some(gateway) = &node.gateway {
        sites::render(&mut text, gateway).await;
    }
    let trust = node.peers.clone();
    let ca_expires =
        blocking(move || Ok(trust.ca_validity().and_then(|ca| ca.first_expiry()))).await?;
    let cert_expires = node.tls.as_ref().and_then(|tls| tls.validity().first_expiry());
    certificates::render(&mut text, cert_expires, ca_expires);
    Ok(reply::full(StatusCode::OK, table::CONTENT_TYPE, text))
}

fn observe_node(node: &Node, recorder: &Recorder) {
    recorder.process.collect();
    let mut verdict = super::findings::node_verdict(node, true);
    super::admin::placed::judge_records(node, |_| true, &mut verdict);
    gauge!("syncline_node_findings").set(verdict.findings.len() as f64);
    gauge!("syncline_connections").set(node.connections.count() as f64);
    gauge!("syncline_streams").set(node.streams.count() as f64);
    gauge!("syncline_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    gauge!("syncline_uptime_seconds").set(recorder.began.elapsed().as_secs_f64());
}

fn observe(status: &Status) {
    let name = || status.name.clone();
    let set = |metric: &'static str, value: f64| {
        gauge!(metric, "database" => name()).set(value);
    };
    let behind = status.source_version.0.saturating_sub(status.position.version.0);
    set("syncline_position_version", status.position.version.0 as f64);
    set("syncline_verified_version", status.verified.0 as f64);
    let proved = status.verified_at.map_or(0, |at| at.0 / 1_000_000);
    set("syncline_verified_timestamp_seconds", proved as f64);
    set("syncline_lag_commits", behind as f64);
    if let Some(stale) = status.stale {
        set("syncline_lag_seconds", stale.as_secs_f64());
    }
    set("syncline_held", status.held as f64);
    set("syncline_locks", status.locks.len() as f64);
    set(
        "syncline_prepared_seconds",
        status.prepared.as_ref().map_or(0.0, |it| it.age_ms as f64 / 1000.0),
    );
    set("syncline_readers", status.readers.len() as f64);
    for role in [Role::Writer, Role::Reader] {
        gauge!("syncline_role", "database" => name(), "role" => role.as_str())
            .set(yes(role == status.role));
    }
    for state in State::ALL {
        gauge!("syncline_state", "database" => name(), "state" => state.as_str())
            .set(yes(state == status.state));
    }
    for grade in Grade::ALL {
        gauge!("syncline_health", "database" => name(), "grade" => grade.as_str())
            .set(yes(grade == status.health.grade));
    }
    counter!("syncline_digest_mismatch_total", "database" => name()).absolute(status.mismatches);
    for (rung, times) in RUNGS.into_iter().zip(status.healed) {
        counter!("syncline_heal_total", "database" => name(), "rung" => rung).absolute(times);
    }
}

fn observe_vitals(database: &str, vitals: &ResourceUsage) {
    let set = |metric: &'static str, value: f64| {
        gauge!(metric, "database" => database.to_owned()).set(value);
    };
    let of_kind = |metric: &'static str, kind: &'static str, value: f64| {
        gauge!(metric, "database" => database.to_owned(), "kind" => kind).set(value);
    };
    set("syncline_backing_reachable", yes(vitals.backing_reachable));
    set("syncline_log_bytes", vitals.log_bytes as f64);
    set("syncline_log_oldest_seconds", vitals.log_age.as_secs_f64());
    set("syncline_wal_bytes", vitals.wal_bytes as f64);
    of_kind("syncline_waiting", "write", vitals.waiting_writes as f64);
    of_kind("syncline_waiting", "read", vitals.waiting_reads as f64);
    for (kind, OpenTransactions { count, oldest }) in
        [("write", vitals.writing), ("read", vitals.reading)]
    {
        of_kind("syncline_transactions", kind, count as f64);
        of_kind("syncline_transaction_oldest_seconds", kind, oldest.as_secs_f64());
    }
    for room in &vitals.rooms {
        let of = |metric: &'static str| gauge!(metric, "database" => database.to_owned(), "place" => room.place);
        of("syncline_disk_free_bytes").set(room.free as f64);
        of("syncline_disk_size_bytes").set(room.size as f64);
    }
    counter!("syncline_readers_lost_total", "database" => database.to_owned())
        .absolute(vitals.readers_lost);
}

fn yes(is: bool) -> f64 {
    f64::from(u8::from(is))
}

/// Each known reader's lag, and the time since its last report.
fn render_readers<'a>(text: &mut String, statuses: impl Iterator<Item = (&'a Status, Timestamp)>) {
    let (mut lags, mut seen) = (String::new(), String::new());
    for (status, now) in statuses {
        let mut readers: Vec<_> = status.readers.iter().collect();
        readers.sort_by_key(|reader| Reverse(reader.behind));
        for reader in readers.into_iter().take(MAX_READERS) {
            let labels =
                format!("{{database=\"{}\",reader=\"{}\"}}", status.name, escaped(&reader.node));
            let behind = reader.behind;
            let _ = writeln!(lags, "syncline_reader_lag_commits{labels} {behind}");
            let silent = now.since(reader.seen).as_secs_f64();
            let _ = writeln!(seen, "syncline_reader_seen_seconds{labels} {silent}");
        }
    }
    for (name, series) in
        [("syncline_reader_lag_commits", lags), ("syncline_reader_seen_seconds", seen)]
    {
        let _ =
            write!(text, "# HELP {name} {}\n# TYPE {name} gauge\n{series}\n", table::help(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::{Position, Version};
    use syncline_engine::ReaderStatus;
    use syncline_protocol::acknowledge::Level;

    #[test]
    fn what_status_says_is_what_metrics_say() {
        let recorder = recorder().expect("no other recorder exists in this test");
        metrics::histogram!("syncline_commit_seconds", "database" => "m").record(0.003);
        metrics::histogram!("syncline_group_size", "database" => "m").record(64.0);
        let reader = |node: &str| ReaderStatus {
            node: node.into(),
            position: Position { version: Version(38), ..Position::default() },
            seen: Timestamp(3_500_000),
            behind: 2,
            agrees: None,
            lost: false,
            on_disk: false,
        };
        let status = Status {
            verifying: None,
            conflicts: 0,
            expiring_conflicts: 0,
            log_bytes: 0,
            backup: None,
            mirror: None,
            application: None,
            inexact: Vec::new(),
            replication: None,
            queue: None,
            writers: None,
            writers_digest: None,
            locks: Vec::new(),
            prepared: None,
            name: "m".into(),
            role: Role::Reader,
            state: State::Ok,
            note: String::new(),
            position: Position { version: Version(40), ..Position::default() },
            verified: Version(39),
            verified_at: Some(Timestamp(7_000_000)),
            source_version: Version(42),
            is_usable: true,
            is_ready: true,
            health: Default::default(),
            stale: Some(Duration::from_millis(1500)),
            acknowledge: Level::Disk,
            writer: None,
            tables: vec![],
            held: 3,
            healed: [5, 1, 0, 2],
            healed_at: [None; 4],
            mismatches: 1,
            readers: vec![reader("b"), reader("a \"quoted\" name")],
        };
        observe(&status);
        observe(&Status { name: "loading".into(), stale: None, ..status.clone() });
        let mut text = recorder.prometheus.render();
        render_readers(&mut text, [(&status, Timestamp(5_000_000))].into_iter());
        for line in [
            r#"syncline_position_version{database="m"} 40"#,
            r#"syncline_verified_version{database="m"} 39"#,
            r#"syncline_verified_timestamp_seconds{database="m"} 7"#,
            r#"syncline_lag_commits{database="m"} 2"#,
            r#"syncline_lag_seconds{database="m"} 1.5"#,
            r#"syncline_held{database="m"} 3"#,
            r#"syncline_role{database="m",role="reader"} 1"#,
            r#"syncline_role{database="m",role="writer"} 0"#,
            r#"syncline_state{database="m",state="ok"} 1"#,
            r#"syncline_state{database="m",state="fenced"} 0"#,
            r#"syncline_readers{database="m"} 2"#,
            r#"syncline_reader_lag_commits{database="m",reader="b"} 2"#,
            r#"syncline_reader_seen_seconds{database="m",reader="a \"quoted\" name"} 1.5"#,
            r#"syncline_digest_mismatch_total{database="m"} 1"#,
            r#"syncline_heal_total{database="m",rung="rewind"} 1"#,
            r#"syncline_heal_total{database="m",rung="full"} 2"#,
            r#"syncline_commit_seconds_bucket{database="m",le="0.005"} 1"#,
            r#"syncline_commit_seconds_bucket{database="m",le="0.002"} 0"#,
            r#"syncline_group_size_bucket{database="m",le="64"} 1"#,
        ] {
            assert!(text.lines().any(|l| l == line), "no line {line} in\n{text}");
        }
        assert!(!text.contains("syncline_lag_seconds{database=\"loading\"}"), "of no copy");
    }
}
