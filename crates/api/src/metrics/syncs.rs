//! The metrics of `sync --log`, and the listener that serves them, because a sync is not a node.
//!
//! The listener has neither tokens nor TLS, so no label names a host, a database or a table.

use std::convert::Infallible;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::json;
use syncline_sync::log::monitor::{LogStatus, Monitor};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::table::{CONTENT_TYPE, help};
use crate::http::reply;

const MAX_CONNECTIONS: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

/// Answers `GET /metrics` for as long as it is polled. Each monitor comes with the number of its sync.
pub async fn serve_sync_metrics(listener: TcpListener, monitors: Vec<(usize, Monitor)>) {
    let monitors: Arc<[_]> = monitors.into();
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == MAX_CONNECTIONS {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok((stream, _)) => drop(connections.spawn(answer(stream, monitors.clone()))),
            Err(_) => tokio::time::sleep(PAUSE_AFTER_ERROR).await,
        }
    }
}

async fn answer(stream: TcpStream, monitors: Arc<[(usize, Monitor)]>) {
    let respond = service_fn(move |request: Request<Incoming>| {
        let response = if request.method() == Method::GET && request.uri().path() == "/metrics" {
            reply::full(StatusCode::OK, CONTENT_TYPE, render(&monitors))
        } else {
            reply::full(StatusCode::NOT_FOUND, "text/plain", "only GET /metrics is served here\n")
        };
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let served =
        http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), respond);
    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, served).await;
}

fn render(monitors: &[(usize, Monitor)]) -> String {
    let syncs: Vec<_> = monitors.iter().map(|(sync, monitor)| (sync, monitor.status())).collect();
    let mut text = String::new();
    let mut per_sync = |name: &str, value: fn(&LogStatus) -> f64| {
        text += &head(name);
        for (sync, status) in &syncs {
            let _ = writeln!(text, "{name}{{sync=\"{sync}\"}} {}", value(status));
        }
    };
    per_sync("syncline_sync_lag_seconds", |it| it.lag_seconds);
    per_sync("syncline_sync_rounds_total", |it| it.rounds as f64);
    per_sync("syncline_sync_written_rows_total", |it| it.written as f64);
    per_sync("syncline_sync_repaired_rows_total", |it| it.repaired as f64);
    per_sync("syncline_sync_held_rows", |it| it.held as f64);
    per_sync("syncline_sync_paused_tables", |it| it.paused as f64);
    per_sync("syncline_sync_comparing_tables", |it| it.comparing.len() as f64);
    per_sync("syncline_sync_compared_timestamp_seconds", |it| {
        it.last_comparison.unwrap_or(0) as f64
    });
    per_sync("syncline_sync_retained_log_bytes", |it| it.retained_log_bytes.unwrap_or(0) as f64);
    per_sync("syncline_sync_retained_log_limit_bytes", |it| {
        it.retained_log_limit_bytes.unwrap_or(0) as f64
    });

    let name = "syncline_sync_comparisons_total";
    text += &head(name);
    for (sync, status) in &syncs {
        for (cause, count) in &status.comparisons {
            let _ = writeln!(text, "{name}{{sync=\"{sync}\",cause={}}} {count}", json!(cause));
        }
    }
    text
}

fn head(name: &str) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    format!("# HELP {name} {}\n# TYPE {name} {kind}\n", help(name))
}
