//! What operators ask and decide, at `admin_listen`.
//!
//! | request | does |
//! | --- | --- |
//! | `GET /v1/status` | everything the node says of its databases |
//! | `GET …/held`, `GET …/held/ID` | lists what is held; shows one with its changes in words |
//! | `POST …/held/ID/replay` | applies it again as a new commit, at the writer |
//! | `DELETE …/held/ID`, `POST …/held/ID/discard` | forgets it |
//! | `POST …/verify` | recounts: `{"mode": "report" \| "adopt" \| "repair"}` |
//! | `POST …/promote` | makes this node the writer: `{"accept_loss": false}` |
//! | `POST …/resolve` | decides a restore: `{"keep": "node" \| "backing"}` |

mod compare;
pub(super) mod history;
mod query;

use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::auth::grants::Scopes;
use super::auth::principal::Principal;
use super::forward::{once_only, writer};
use super::health::{of_table, statuses};
use super::http::body::read;
use super::http::handler::{Call, on_database};
use super::http::reply::{self, Answer};
use super::node::Node;
use crate::change::{Position, Timestamp};
use crate::engine::{Database, Held, Keep, Role, Status, VerifyMode};
use crate::error::{Error, Kind, Result};
use crate::heal::RUNGS;

pub(super) use compare::compare;
pub(super) use query::query;

/// Bytes of a held commit that one node sends to another.
const LARGEST_COMMIT: usize = 64 << 20;

/// `GET /v1/status`: of the databases on which who asks has any scope.
pub(super) async fn status(node: &Node, asks: &Principal) -> Answer {
    let databases = statuses(node, asks).await?;
    let default = node.default.as_ref().map(|database| database.options().name.as_str());
    let default = default.filter(|name| asks.on(name).has(Scopes::ALL));
    Ok(reply::json(
        StatusCode::OK,
        &json!({
            "node": node.name.to_str().unwrap_or_default(),
            "version": env!("CARGO_PKG_VERSION"),
            "advertise": node.advertise,
            "default": default,
            "databases": databases.iter().map(of_database).collect::<Vec<_>>(),
        }),
    ))
}

fn of_database(status: &Status) -> Value {
    let tables: serde_json::Map<_, _> = status.tables.iter().map(of_table).collect();
    let rungs = RUNGS.map(str::to_owned).into_iter();
    let healed: serde_json::Map<_, _> = rungs.clone().zip(status.healed.map(Value::from)).collect();
    let healed_at: serde_json::Map<_, _> = rungs.zip(status.healed_at.map(moment)).collect();
    json!({
        "name": status.name,
        "role": status.role.as_str(),
        "state": status.state.as_str(),
        "note": status.note,
        "position": status.position.to_string(),
        "digest": status.position.digest.to_string(),
        "verified": status.verified.to_string(),
        "verified_at": moment(status.verified_at),
        "source_version": status.source_version.to_string(),
        "stale_ms": status.stale.map(|stale| stale.as_millis() as u64),
        "acknowledge": status.acknowledge.to_string(),
        "writer": status.writer,
        "tables": tables,
        "held": status.held,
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

fn moment(at: Option<Timestamp>) -> Value {
    at.map_or(Value::Null, |at| at.to_string().into())
}

fn id(text: &str) -> Result<i64> {
    text.parse().map_err(|_| {
        Error::invalid("HELD_UNKNOWN", format!("nothing is held as {text:?}"))
            .hint("`syncline held list` shows what is")
    })
}

/// `GET …/held`.
pub(super) async fn held_list(database: &Database) -> Answer {
    let list = on_database(database, Database::held_list).await?;
    let list: Vec<_> = list.iter().map(of_held).collect();
    Ok(reply::json(StatusCode::OK, &json!({ "held": list })))
}

/// `GET …/held/ID`.
pub(super) async fn held_show(database: &Database, item: &str) -> Answer {
    let id = id(item)?;
    let held = on_database(database, move |db| db.held_show(id)).await?;
    Ok(reply::json(StatusCode::OK, &of_held(&held)))
}

/// `POST …/held/ID/replay`.
pub(super) async fn held_replay(
    node: &Node,
    database: &Database,
    item: &str,
    call: &Call,
) -> Answer {
    moved(replay(node, database, id(item)?, (&call.principal, &call.head.headers)).await?)
}

/// `DELETE …/held/ID`, `POST …/held/ID/discard`.
pub(super) async fn held_discard(database: &Database, item: &str) -> Answer {
    let id = id(item)?;
    on_database(database, move |db| db.held_discard(id)).await?;
    Ok(reply::json(StatusCode::OK, &json!({"discarded": id})))
}

fn of_held(held: &Held) -> Value {
    json!({
        "id": held.id,
        "at": held.at.to_string(),
        "reason": held.reason,
        "position": held.position.to_string(),
        "changes": held.changes,
        "detail": held.detail,
    })
}

/// Replays at the writer, wherever that is; then it is held no longer.
async fn replay(
    node: &Node,
    database: &Database,
    id: i64,
    (who, headers): (&Principal, &HeaderMap),
) -> Result<Position> {
    if database.role() == Role::Writer {
        return database.held_replay(id).await;
    }
    let body = on_database(database, move |db| db.held_body(id)).await?;
    let url = format!("{}/v1/databases/{}/replay", writer(database)?, database.options().name);
    let mut headers = headers.clone();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    let answered =
        node.forwarder.send(Method::POST, &url, (who, &headers), body.into(), None).await?;
    let answer: Value = serde_json::from_slice(&answered.body).unwrap_or_default();
    let position = answer["position"].as_str().filter(|_| answered.status.is_success());
    let position = position.map_or_else(|| Err(refused(answered.status, &answer)), str::parse)?;
    on_database(database, move |db| db.held_discard(id)).await?;
    Ok(position)
}

/// Why the writer did not replay, in its own words.
fn refused(status: StatusCode, answer: &Value) -> Error {
    let error = &answer["error"];
    let word = |name: &str| error[name].as_str().unwrap_or_default().to_owned();
    let message = format!("the writer refused it: {} ({})", word("message"), word("code"));
    let kind = match (status, error["retry"].as_str()) {
        (StatusCode::CONFLICT, _) | (_, Some("no")) => Kind::Conflict,
        (_, Some("yes")) => Kind::Unavailable,
        _ => Kind::Unknown,
    };
    Error::new(kind, "REPLAY_REFUSED", message).hint(word("hint"))
}

/// `POST /v1/databases/{db}/replay`, from another node, at the writer: the body is a commit's.
pub(super) async fn replay_here(node: &Node, database: &Database, call: Call) -> Answer {
    if database.role() != Role::Writer {
        once_only(&call.head.headers, database)?;
        return Err(Error::unavailable("NOT_WRITER", "a commit is replayed at the writer")
            .hint(writer(database)?));
    }
    let body = read(&node.limits, &call.head.headers, call.body, LARGEST_COMMIT).await?;
    moved(database.replay(body.bytes.to_vec()).await?)
}

/// Reads the choices in a body; an empty one makes the default choices.
async fn choices<T: DeserializeOwned + Default>(node: &Node, call: Call) -> Result<T> {
    let body = read(&node.limits, &call.head.headers, call.body, 64 << 10).await?;
    if body.bytes.is_empty() {
        return Ok(T::default());
    }
    serde_json::from_slice(&body.bytes).map_err(|error| {
        Error::invalid(
            "JSON_INVALID",
            format!("the body is not what {} takes: {error}", call.head.uri.path()),
        )
    })
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Verify {
    #[serde(default)]
    mode: Mode,
}

#[derive(Deserialize, Default, Clone, Copy)]
#[serde(rename_all = "snake_case")]
enum Mode {
    #[default]
    Report,
    Adopt,
    Repair,
}

/// `POST …/verify`.
pub(super) async fn verify(node: &Node, database: &Database, call: Call) -> Answer {
    let Verify { mode } = choices(node, call).await?;
    let mode = match mode {
        Mode::Report => VerifyMode::Report,
        Mode::Adopt => VerifyMode::Adopt,
        Mode::Repair => VerifyMode::Repair,
    };
    let report = on_database(database, move |db| db.verify(mode)).await?;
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
struct Promote {
    #[serde(default)]
    accept_loss: bool,
}

/// `POST …/promote`.
pub(super) async fn promote(node: &Node, database: &Database, call: Call) -> Answer {
    let Promote { accept_loss } = choices(node, call).await?;
    moved(on_database(database, move |db| db.promote(accept_loss)).await?)
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Resolve {
    keep: Option<Side>,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "snake_case")]
enum Side {
    Node,
    Backing,
}

/// `POST …/resolve`.
pub(super) async fn resolve(node: &Node, database: &Database, call: Call) -> Answer {
    let keep = match choices::<Resolve>(node, call).await?.keep {
        Some(Side::Node) => Keep::Node,
        Some(Side::Backing) => Keep::Backing,
        None => {
            return Err(Error::invalid(
                "REQUEST_INVALID",
                "the body does not say which side to keep",
            )
            .hint("send {\"keep\": \"node\"} or {\"keep\": \"backing\"}"));
        }
    };
    moved(on_database(database, move |db| db.resolve(keep)).await?)
}

fn moved(position: Position) -> Answer {
    Ok(reply::json(StatusCode::OK, &json!({"position": position.to_string()})))
}
