//! Waking readers: the writer's side. (The reader's is in [`syncline_transport`].)
//!
//! A line is sent whenever the position moves. Moves are coalesced while a line is in flight, so a slow reader gets
//! the latest position and never delays the writer.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::StatusCode;
use serde::Deserialize;
use syncline_base::change::capability::Capabilities;
use syncline_base::change::{Position, hex};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Database, Role};
use syncline_transport::readers;
use tokio::sync::watch;

use super::forward::writer;
use super::http::body::read;
use super::http::connection::ServerStage;
use super::http::handler::ApiRequest;
use super::http::reply::{self, ApiResult};
use super::node::Node;

/// Each heartbeat makes the readers poll, so that they satisfy `max_stale` while there are no writes.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// `GET /v1/databases/{db}/wake?node=NAME`.
pub(super) fn wake(node: &Node, database: &Database) -> ApiResult {
    ensure_writer(database)?;
    let mut positions = database.watch();
    positions.mark_changed();
    let state = (positions, node.stage.clone());
    let lines = stream::unfold(state, |(mut positions, mut stage)| async move {
        let position = next(&mut positions, &mut stage).await?;
        let line = Bytes::from(format!("{{\"position\":\"{position}\"}}\n"));
        Some((line, (positions, stage)))
    });
    Ok(reply::stream("application/jsonl", lines.boxed()))
}

/// The position when it moves, or at the latest after a while; none when the stream must end.
async fn next(
    positions: &mut watch::Receiver<Position>,
    stage: &mut watch::Receiver<ServerStage>,
) -> Option<Position> {
    tokio::select! {
        biased;
        moved = positions.changed() => moved.ok()?,
        _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => return None,
        () = tokio::time::sleep(HEARTBEAT) => {}
    }
    Some(*positions.borrow_and_update())
}

#[derive(Deserialize)]
struct ReportBody {
    node: String,
    position: String,
    undone: Option<String>,
    signature: Option<String>,
    proof: Option<String>,
    #[serde(default)]
    on_disk: bool,
    #[serde(default)]
    capabilities: Capabilities,
    address: Option<String>,
}

impl ReportBody {
    fn read(&self) -> Result<readers::Report> {
        let undone = self.undone.as_deref().map(str::parse).transpose()?;
        let signature = self.signature.as_deref().and_then(parse_signature);
        let proof = self.proof.as_deref().and_then(parse_signature);
        let position = self.position.parse()?;
        Ok(readers::Report { position, undone, signature, proof, on_disk: self.on_disk })
    }
}

/// A malformed signature counts as none.
fn parse_signature(text: &str) -> Option<readers::Signature> {
    hex::bytes(text)?.try_into().ok()
}

/// `POST /v1/databases/{db}/readers`.
pub(super) async fn register(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    ensure_writer(database)?;
    let body = read(&node.limits, &call.head.headers, call.body, 64 << 10).await?;
    let report: ReportBody = serde_json::from_slice(&body.bytes).map_err(|error| {
        Error::invalid(codes::JSON_INVALID, format!("the body is not a report: {error}"))
            .hint("send {\"node\": \"NAME\", \"position\": \"EPOCH.VERSION.CHAIN\"}")
    })?;
    let is_from_node = call.principal.is_node_of(database);
    let stopped = database.receive_report(
        &report.node,
        &report.read()?,
        report.capabilities,
        is_from_node,
    )?;
    if let Some(address) = report.address.filter(|_| is_from_node) {
        database.set_reader_address(&report.node, address);
    }
    let (audit, who) = (node.audit.clone(), call.principal.clone());
    let name = database.options().name.clone();
    // The writer may be busy for longer than the reader waits.
    tokio::spawn(async move {
        if stopped.await {
            audit.record_by(&who, "restored", Some(&name), codes::RESTORED);
        }
    });
    Ok(reply::full(StatusCode::NO_CONTENT, "application/json", ""))
}

/// Readers listen to the writer only: another reader's position says nothing of what is there.
fn ensure_writer(database: &Database) -> Result<()> {
    if database.role() == Role::Writer {
        return Ok(());
    }
    let writer = writer(database).unwrap_or_else(|_| "not known here".into());
    Err(Error::unavailable(codes::NOT_WRITER, format!("the writer of this database is {writer}"))
        .hint("connect to the writer"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_engine::duration;

    /// Load balancers were told to ask for the very time between two heartbeats: healthy readers came and went.
    #[test]
    fn idle_readers_are_fresher_than_the_manual_asks_for() {
        let manual = include_str!("../../../docs/operate/monitor.md");
        let asked: Vec<_> = manual.split("max_stale=").skip(1).collect();
        assert!(asked.len() >= 3);
        for text in asked {
            let end = text.find(|c: char| !c.is_alphanumeric()).unwrap();
            assert!(duration(&text[..end]).unwrap() >= 2 * HEARTBEAT, "{}", &text[..end]);
        }
    }
}
