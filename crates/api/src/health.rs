//! Liveness, readiness, version, position and receipts.

use futures_util::future::join_all;
use hyper::StatusCode;
use hyper::http::request::Parts;
use serde_json::{Value, json};
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Cluster, Confirmation, Database, ReceiptState, Status, duration};
use syncline_protocol::acknowledge::Level;

use super::auth::grants::Scopes;
use super::auth::principal::Principal;
use super::http::handler::{ApiRequest, blocking, on_database};
use super::http::params::{flag, query};
use super::http::reply::{self, ApiResult};
use super::node::Node;

/// `/health` needs no token, so it reveals only that the node is alive.
pub(super) fn health() -> ApiResult {
    Ok(reply::json(StatusCode::OK, &json!({"status": "ok"})))
}

const OPENING: &str = "this node is still opening its databases, or waits as a standby";

/// The responses of a node that is still opening its databases: alive, but not ready.
pub(super) fn while_opening(head: &Parts) -> ApiResult {
    let not_ready = json!({"ready": false, "reasons": [OPENING]});
    match head.uri.path().trim_matches('/') {
        "health" => {
            let alive = json!({"status": "ok", "ready": false, "reasons": [OPENING]});
            Ok(reply::json(StatusCode::OK, &alive))
        }
        "ready" => Ok(reply::json(StatusCode::SERVICE_UNAVAILABLE, &not_ready)),
        "version" => version(),
        _ => Err(Error::unavailable(codes::NOT_READY, OPENING)
            .hint("try again in a moment; GET /ready says when")),
    }
}

/// `/version`.
pub(super) fn version() -> ApiResult {
    let version = json!({"name": "syncline", "version": env!("CARGO_PKG_VERSION")});
    Ok(reply::json(StatusCode::OK, &version))
}

/// 200 if every database of the configuration, or the one in `?database=`, is ready as asked; else 503 with the reasons.
/// Databases on which the caller has no scope are not named.
pub(super) async fn ready(node: &Node, call: &ApiRequest) -> ApiResult {
    let (uri, principal) = (&call.head.uri, &call.principal);
    let role = query(uri, "role");
    if !matches!(role.as_deref(), None | Some("writer" | "reader")) {
        return Err(Error::invalid(codes::QUERY_INVALID, "role is writer or reader"));
    }
    let max_stale = query(uri, "max_stale").map(|text| duration(&text)).transpose()?;
    // A role and an age are properties of this node's own copy.
    let accepts_any_copy = flag(uri, "any_copy")? && role.is_none() && max_stale.is_none();
    let mut reasons: Vec<String> = Vec::new();
    let mut databases: Vec<Database> = node.databases.configured().values().cloned().collect();
    if let Some(name) = query(uri, "database") {
        if !principal.on(&name).has(Scopes::ALL) || !node.serves(&name).await? {
            return Err(node.unknown(&name, principal));
        }
        let is_configured = node.databases.configured().contains_key(&*name);
        databases.clear();
        if is_configured || !accepts_any_copy {
            databases.extend(node.databases.own_copy(&name).await?);
        }
        if !is_configured && let Some(placed) = node.placed.get() {
            reasons
                .extend(placed.why_unavailable(&name).await?.map(|why| format!("{name}: {why}")));
        }
    } else if databases.is_empty() && node.placed.get().is_some_and(|it| it.is_cut_off()) {
        // No configured database speaks for this node.
        reasons.push("this node reaches no other node of its cluster".into());
    }
    if let Some(limit) = max_stale {
        // A leader asks its followers. The outcome shows in its status.
        join_all(databases.iter().map(|database| database.ensure_fresh(limit, None))).await;
    }
    for status in statuses_of(databases).await? {
        let lacks_leader =
            node.cluster.as_ref().is_some_and(|it| it.lacks_leader_for_reads(&status.name));
        let found = unready(&status, role.as_deref(), max_stale)
            .or_else(|| lacks_leader.then(|| "no leader is confirmed".into()));
        reasons.extend(found.map(|reason| match principal.on(&status.name).has(Scopes::ALL) {
            true => format!("{}: {reason}", status.name),
            false => "a database is not ready".to_owned(),
        }));
    }
    if node.proxy.as_ref().is_some_and(|proxy| !proxy.is_ready()) {
        reasons.push("the published ports reach no running application".into());
    }
    let awaited = node.cluster.as_ref().map(Cluster::awaited_voters).unwrap_or_default();
    for voter in awaited {
        reasons.push(format!("{voter} has not reached this node since it started"));
    }
    let status = if reasons.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Ok(reply::json(status, &json!({"ready": reasons.is_empty(), "reasons": reasons})))
}

/// The status of every database on which the caller has any scope, sorted by name.
pub(super) async fn statuses(node: &Node, principal: &Principal) -> Result<Vec<Status>> {
    let seen = |(name, database): (&String, &Database)| {
        principal.on(name).has(Scopes::ALL).then(|| database.clone())
    };
    statuses_of(node.databases.configured().iter().filter_map(seen).collect()).await
}

async fn statuses_of(databases: Vec<Database>) -> Result<Vec<Status>> {
    blocking(move || {
        let mut all: Vec<_> = databases.iter().map(Database::status).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    })
    .await
}

/// Why a database may not be used as asked.
fn unready(
    status: &Status,
    role: Option<&str>,
    max_stale: Option<std::time::Duration>,
) -> Option<String> {
    if role.is_some_and(|role| role != status.role.as_str()) {
        return Some(format!("this node is a {}", status.role.as_str()));
    }
    let is_ready = if role == Some("writer") { status.is_usable } else { status.is_ready };
    if !is_ready {
        return Some(match status.health.findings.first().filter(|_| status.note.is_empty()) {
            Some(finding) if !finding.what.is_empty() => finding.what.clone(),
            _ => format!("it is {}: {}", status.state.as_str(), status.note),
        });
    }
    let stale = status.stale.filter(|stale| max_stale.is_some_and(|most| *stale > most))?;
    Some(format!("it may be {} ms old", stale.as_millis()))
}

/// `/v1/databases/{db}/position`.
pub(super) async fn position(database: &Database) -> ApiResult {
    let (position, tables) = on_database(database, Database::digests).await?;
    let tables: serde_json::Map<_, _> = tables.iter().map(table_json).collect();
    Ok(reply::json(
        StatusCode::OK,
        &json!({
            "epoch": position.epoch.to_string(),
            "version": position.version.to_string(),
            "chain": position.chain.to_string(),
            "digest": position.digest.to_string(),
            "verified": database.verified().to_string(),
            "tables": tables,
        }),
    ))
}

/// Among many writers, no other writer need have a write that is confirmed.
const CONFIRMED_SURVIVES: &str = "loss of the writer, as long as the stream keeps it; \
    if the stream loses it before all writers have merged it, it can still lose a conflict";

/// `/v1/databases/{db}/receipts/{receipt}`: how far a write has got.
pub(super) async fn receipt(database: &Database, receipt: &str) -> ApiResult {
    let receipt: Position = receipt.parse().map_err(|_| {
        Error::invalid(codes::RECEIPT_INVALID, format!("{receipt:?} is not a receipt"))
            .hint("send the Syncline-Receipt header of the write's response unchanged")
    })?;
    let (state, durable_on, survives) =
        match on_database(database, move |db| db.receipt_state(receipt)).await? {
            ReceiptState::Pending => ("pending", vec![], Level::Memory.survives()),
            ReceiptState::Durable(on) => {
                ("durable", on, database.level_reached(receipt).unwrap_or(Level::Disk).survives())
            }
            ReceiptState::Undone => ("undone", vec![], "nothing: it was undone; see what is held"),
        };
    let mut answer = json!({"state": state, "durable_on": durable_on, "survives": survives});
    if let Some(confirmation) = on_database(database, move |db| db.confirmation(receipt)).await? {
        answer["confirmed"] = (confirmation == Confirmation::Confirmed).into();
        match confirmation {
            Confirmation::Held(id) => {
                (answer["state"], answer["held"], answer["survives"]) =
                    ("undone".into(), id.into(), "it lost a conflict; see what is held".into())
            }
            Confirmation::Discarded => {
                (answer["state"], answer["survives"]) =
                    ("undone".into(), "it lost a conflict, and was replayed or discarded".into())
            }
            Confirmation::Confirmed => answer["survives"] = CONFIRMED_SURVIVES.into(),
            Confirmation::Unconfirmed => {}
        }
    }
    Ok(reply::json(StatusCode::OK, &answer))
}

pub(super) fn table_json(
    (name, rows, digest): &(String, u64, syncline_base::change::Digest),
) -> (String, Value) {
    (name.clone(), json!({"rows": rows.to_string(), "digest": digest.to_string()}))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use syncline_base::change::Version;
    use syncline_engine::{Role, State};

    fn status(role: Role, is_usable: bool) -> Status {
        Status {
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
            name: "main".into(),
            role,
            state: State::Stale,
            note: "see the log".into(),
            position: Position::default(),
            verified: Version(0),
            verified_at: None,
            source_version: Version(0),
            is_usable,
            is_ready: is_usable,
            health: Default::default(),
            stale: Some(Duration::from_secs(3)),
            acknowledge: Level::Disk,
            writer: None,
            tables: vec![],
            held: 0,
            healed: [0; 4],
            healed_at: [None; 4],
            mismatches: 0,
            readers: vec![],
        }
    }

    #[test]
    fn ready_means_usable_as_asked() {
        let of = |role, is_usable, asked, most: Option<u64>| {
            unready(&status(role, is_usable), asked, most.map(Duration::from_secs)).is_none()
        };
        use Role::*;
        assert!(of(Writer, true, None, None) && of(Writer, true, Some("writer"), None));
        assert!(!of(Writer, true, Some("reader"), None) && !of(Reader, true, Some("writer"), None));
        assert!(!of(Writer, false, None, None) && !of(Reader, false, Some("reader"), None));
        assert!(of(Reader, true, None, Some(3)) && !of(Reader, true, None, Some(2)));
    }
}
