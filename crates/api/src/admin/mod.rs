//! Operators' requests, at `admin_listen`. [`history`], [`inspect`], [`nodes`], [`compare()`] and [`query()`] serve the
//! console.
//!
//! | request | does |
//! | --- | --- |
//! | `GET /v1/status` | everything the node says of its databases |
//! | `POST /v1/findings/CODE/dismiss` | ends a finding about a past or intended state: `{"database": null}` |
//! | `…/held` | see [`held`] |
//! | `POST …/transactions/ID/end` | ends a prepared transaction; `{"commit": false}` applies if its decider is gone |
//! | `POST …/verify` | recounts: `{"mode": "report" \| "adopt" \| "repair"}` |
//! | `POST …/compact` | frees the log that all copies and the backup have; a follower forwards it |
//! | `POST …/promote` | makes this node the writer: `{"accept_loss": false}` |
//! | `POST …/resolve` | decides a restore: `{"keep": "node" \| "backing" \| "peer" \| "source"}` |
//! | `POST …/followers/NAME/remove` | takes a follower, a destination or another writer off the list: `{"accept_loss": false}` |

mod compare;
pub(super) mod conflicts;
pub(super) mod held;
pub(super) mod held_forward;
pub(super) mod history;
pub(super) mod inspect;
pub(super) mod nodes;
pub(super) mod placed;
mod query;

use hyper::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use syncline_base::change::{Clock, Position, SystemClock, Timestamp};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Database, Keep, Role, Status, VerifyMode};
use syncline_protocol::heal::RUNGS;
use syncline_protocol::heal::recount::VerifyReport;

use super::auth::grants::Scopes;
use super::forward::WriterRequest;
use super::health::{statuses, table_json};
use super::http::body::read;
use super::http::handler::{ApiRequest, on_database};
use super::http::params::query as query_value;
use super::http::reply::{self, ApiResult};
use super::node::Node;

pub(super) use compare::compare;
pub(super) use query::query;

const MAX_OPTIONS_BYTES: usize = 64 << 10;
/// Placed databases in each list of a status.
const MAX_NAMED: usize = 20;

/// `GET /v1/status`, for the databases on which the caller has any scope. `?database=` adds a placed one.
pub(super) async fn status(node: &Node, call: &ApiRequest) -> ApiResult {
    let principal = &call.principal;
    let mut databases = statuses(node, principal).await?;
    let mut placed_id = None;
    if let Some(name) = query_value(&call.head.uri, "database")
        && !node.databases.configured().contains_key(&*name)
        && principal.on(&name).has(Scopes::ALL)
        && node.serves(&name).await?
        && let Some(database) = node.databases.own_copy(&name).await?
    {
        placed_id = database.options().placed_id;
        databases.push(on_database(&database, |database| Ok(database.status())).await?);
    }
    let placed = placed::PlacedCopies::of(node, principal).await?;
    // A store of queues that does not open becomes a finding of the node, so this comes before the verdict.
    let hosted_queues = super::queue::hosted(node, &databases, principal).await.unwrap_or_default();
    let mut health = super::findings::node_verdict(node, principal.everywhere().has(Scopes::ALL));
    let only = query_value(&call.head.uri, "database");
    placed.judge_idle(only.as_deref(), &mut health);
    let is_shown = |name: &str| {
        only.as_deref().is_none_or(|only| only == name) && principal.on(name).has(Scopes::ALL)
    };
    placed::judge_records(node, is_shown, &mut health);
    let default = node.default.as_ref().map(|database| database.options().name.as_str());
    let default = default.filter(|name| principal.on(name).has(Scopes::ALL));
    let scopes: serde_json::Map<_, _> = databases
        .iter()
        .map(|it| (it.name.clone(), principal.on(&it.name).names().into()))
        .collect();
    Ok(reply::json(
        StatusCode::OK,
        &json!({
            "node": node.name(),
            "now": SystemClock.now().to_string(),
            "caller": {
                "name": principal.token().map(|_| principal.name()),
                "everywhere": principal.everywhere().names(),
                "databases": scopes,
                "administers_any": principal.anywhere().has(Scopes::ADMIN),
            },
            "version": env!("CARGO_PKG_VERSION"),
            "advertise": node.advertise,
            "default": default,
            "cluster": node.cluster.is_some(),
            "health": health,
            "hosted_queues": hosted_queues,
            "placed": {
                "asked_id": placed_id.map(|id| format!("{id:016x}")),
                "copies": placed.local.count,
                "open": placed.local.open,
                "unwell": placed.unwell.iter().take(MAX_NAMED).map(database_json).collect::<Vec<_>>(),
                "holding": placed.local.holding.iter().take(MAX_NAMED).map(|(name, held)| json!({"name": name, "held": held})).collect::<Vec<_>>(),
                "held": placed.count_held(),
            },
            "databases": databases.iter().map(database_json).collect::<Vec<_>>(),
        }),
    ))
}

fn database_json(status: &Status) -> Value {
    let tables: serde_json::Map<_, _> = status.tables.iter().map(table_json).collect();
    let rungs = RUNGS.map(str::to_owned).into_iter();
    let healed: serde_json::Map<_, _> = rungs.clone().zip(status.healed.map(Value::from)).collect();
    let healed_at: serde_json::Map<_, _> =
        rungs.zip(status.healed_at.map(timestamp_json)).collect();
    json!({
        "name": status.name,
        "role": status.role.as_str(),
        "state": status.state.as_str(),
        "note": status.note,
        "health": status.health,
        "position": status.position.to_string(),
        "digest": status.position.digest.to_string(),
        "verified": status.verified.to_string(),
        "verified_at": timestamp_json(status.verified_at),
        "verifying": status.verifying,
        "source_version": status.source_version.to_string(),
        "stale_ms": status.stale.map(|stale| stale.as_millis() as u64),
        "acknowledge": status.acknowledge.to_string(),
        "writer": status.writer,
        "tables": tables,
        "log_bytes": status.log_bytes,
        "held": status.held,
        "conflicts": status.conflicts,
        "expiring_conflicts": status.expiring_conflicts,
        "replication": status.replication,
        "queue": status.queue,
        "writers": status.writers,
        "writers_digest": status.writers_digest.map(|digest| digest.to_string()),
        "backup": status.backup,
        "mirror": status.mirror,
        "application": status.application,
        "inexact": status.inexact,
        "locks": status.locks,
        "prepared": status.prepared,
        "healed": healed,
        "healed_at": healed_at,
        "mismatches": status.mismatches,
        "readers": status.readers.iter().map(|reader| json!({
            "node": reader.node,
            "position": reader.position.to_string(),
            "seen": reader.seen.to_string(),
            "behind": reader.behind,
            "agrees": reader.agrees,
            "lost": reader.lost,
        })).collect::<Vec<_>>(),
    })
}

fn timestamp_json(at: Option<Timestamp>) -> Value {
    at.map_or(Value::Null, |at| at.to_string().into())
}

/// `POST /v1/findings/CODE/dismiss`.
pub(super) async fn dismiss(node: &Node, code: &str, call: ApiRequest) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct DismissBody {
        database: Option<String>,
    }
    let principal = call.principal.clone();
    let DismissBody { database } = read_options(node, call).await?;
    if let Some(name) = &database
        && !node.serves(name).await?
    {
        return Err(node.unknown(name, &principal));
    }
    let dismissed = node.placed.dismiss(code, database.as_deref()).await?;
    Ok(reply::json(StatusCode::OK, &json!({"dismissed": dismissed})))
}

/// `POST …/transactions/ID/end`.
pub(super) async fn end_transaction(
    node: &Node,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct EndBody {
        commit: Option<bool>,
    }
    let (id, principal) =
        (item.parse().map_err(|_| reply::not_found(item))?, call.principal.clone());
    let EndBody { commit } = read_options(node, call).await?;
    let committed = node.coordinator.end_for(&principal, database, id, commit).await?;
    Ok(reply::json(StatusCode::OK, &json!({"committed": committed})))
}

/// Parses a JSON body; an empty one means the defaults.
pub(super) async fn read_options<T: DeserializeOwned + Default>(
    node: &Node,
    call: ApiRequest,
) -> Result<T> {
    read_body(node, call, MAX_OPTIONS_BYTES, <[u8]>::is_empty).await
}

/// Like [`read_options`], for a route that once ignored its body: whatever is not a JSON object means the defaults.
pub(super) async fn read_added_options<T: DeserializeOwned + Default>(
    node: &Node,
    call: ApiRequest,
) -> Result<T> {
    read_body(node, call, MAX_OPTIONS_BYTES, |body| !body.trim_ascii_start().starts_with(b"{"))
        .await
}

async fn read_body<T: DeserializeOwned + Default>(
    node: &Node,
    call: ApiRequest,
    max_bytes: usize,
    means_defaults: fn(&[u8]) -> bool,
) -> Result<T> {
    let body = read(&node.limits, &call.head.headers, call.body, max_bytes).await?;
    if means_defaults(&body.bytes) {
        return Ok(T::default());
    }
    serde_json::from_slice(&body.bytes).map_err(|error| {
        Error::invalid(
            codes::JSON_INVALID,
            format!("the body is not what {} takes: {error}", call.head.uri.path()),
        )
    })
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct VerifyBody {
    #[serde(default)]
    mode: ModeOption,
}

#[derive(Deserialize, Default, Clone, Copy)]
#[serde(rename_all = "snake_case")]
enum ModeOption {
    #[default]
    Report,
    Adopt,
    Repair,
}

/// `POST …/verify`.
pub(super) async fn verify(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let VerifyBody { mode } = read_options(node, call).await?;
    let mode = match mode {
        ModeOption::Report => VerifyMode::Report,
        ModeOption::Adopt => VerifyMode::Adopt,
        ModeOption::Repair => VerifyMode::Repair,
    };
    verify_response(&on_database(database, move |db| db.verify(mode)).await?)
}

pub(super) fn verify_response(report: &VerifyReport) -> ApiResult {
    Ok(reply::json(
        StatusCode::OK,
        &json!({
            "position": report.position.to_string(),
            "equal": report.equal,
            "findings": report.findings,
        }),
    ))
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct PromoteBody {
    #[serde(default)]
    accept_loss: bool,
}

/// `POST …/followers/NAME/remove`.
pub(super) async fn remove_follower(
    node: &Node,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    let (PromoteBody { accept_loss }, follower) =
        (read_options(node, call).await?, item.to_owned());
    if !database.remove_writer(item) {
        on_database(database, move |db| {
            if db.remove_destination(&follower) {
                Ok(())
            } else {
                db.remove_follower(&follower, accept_loss)
            }
        })
        .await?;
    }
    Ok(reply::json(StatusCode::OK, &json!({"removed": item})))
}

/// `POST …/compact`.
pub(super) async fn compact(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct CompactBody {}

    if database.role() == Role::Writer {
        let CompactBody {} = read_options(node, call).await?;
        return Ok(reply::json(StatusCode::OK, &json!(database.compact().await?)));
    }
    let body = read(&node.limits, &call.head.headers, call.body, MAX_OPTIONS_BYTES).await?;
    let path = format!("/v1/databases/{}/compact", database.options().name);
    let request =
        WriterRequest::of(database, &call.principal, &call.head, path, body.bytes.clone());
    node.forwarder.relay(&request, node.limits.forward_wait).await
}

/// `POST …/promote`.
pub(super) async fn promote(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let PromoteBody { accept_loss } = read_options(node, call).await?;
    if let Some(cluster) =
        node.placed.cluster().filter(|_| database.shared().membership.is_managed())
    {
        return position_response(
            cluster.promote(&database.options().name, None, accept_loss).await?,
        );
    }
    let (position, caveats) =
        on_database(database, move |db| db.promote_with_caveats(accept_loss)).await?;
    let mut answer = json!({"position": position.to_string()});
    if !caveats.is_empty() {
        answer["may_be_lost"] = json!(caveats);
    }
    Ok(reply::json(StatusCode::OK, &answer))
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct ResolveBody {
    keep: Option<KeepOption>,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "snake_case")]
enum KeepOption {
    Node,
    Backing,
    Peer,
    Source,
}

/// `POST …/resolve`.
pub(super) async fn resolve(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let keep = match read_options::<ResolveBody>(node, call).await?.keep {
        Some(KeepOption::Node) => Keep::Node,
        Some(KeepOption::Backing) => Keep::Backing,
        Some(KeepOption::Peer) => Keep::Peer,
        Some(KeepOption::Source) => Keep::Source,
        None => {
            return Err(Error::invalid(
                codes::REQUEST_INVALID,
                "the body does not say which side to keep",
            )
            .hint("send {\"keep\": \"node\"}; the other sides are backing, peer and source"));
        }
    };
    position_response(on_database(database, move |db| db.resolve(keep)).await?)
}

fn position_response(position: Position) -> ApiResult {
    Ok(reply::json(StatusCode::OK, &json!({"position": position.to_string()})))
}
