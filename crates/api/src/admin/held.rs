//! The routes below `…/held`. Values and statements are written as in Hrana.
//!
//! | request | does |
//! | --- | --- |
//! | `GET …/held` | lists the entries; with `after` and `wait`, once the list has changed |
//! | `GET …/held/ID`, `GET …/held/ID/sql` | shows one beside the current rows, or as statements |
//! | `POST …/held/ID/replay` | applies one again as a new commit, at the writer |
//! | `POST …/held/replay` | replays all that can be replayed safely, and streams its progress |
//! | `POST …/held/ID/resolve` | commits other statements in its place |
//! | `DELETE …/held/ID`, `POST …/held/ID/discard` | forgets one |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use syncline_base::change::Value;
use syncline_base::change::layout::ROWID;
use syncline_base::change::literal::{looks_computed, parse_literal};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{
    BulkReport, Database, HeldRow, ListedEntry, PreviewHash, Program, ReplayRequest,
    SuppliedValues, duration,
};
use tokio::sync::watch;

use super::held_forward::HttpOperator;
use super::{position_response, read_added_options, read_body, read_options};
use crate::hrana::{JsonWriter, parse_statement};
use crate::http::connection::ServerStage;
use crate::http::handler::{ApiRequest, on_database};
use crate::http::params::query;
use crate::http::reply::{self, ApiResult};
use crate::http::shares::Priority;
use crate::node::Node;

const LONGEST_WAIT: Duration = Duration::from_secs(600);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

fn id(text: &str) -> Result<i64> {
    text.parse().map_err(|_| {
        Error::invalid(codes::HELD_UNKNOWN, format!("nothing is held as {text:?}"))
            .hint("`syncline held list` shows the ids")
    })
}

pub(crate) async fn list(node: &Node, database: &Database, call: &ApiRequest) -> ApiResult {
    wait_for_change(node, database, call).await?;
    let wants_state = query(&call.head.uri, "wait").is_some();
    on_database(database, move |database| {
        let mut json = JsonWriter::default();
        json.raw("{");
        if wants_state {
            // The state is read first, so that a change between the two reads ends the next wait.
            json.raw(r#""state":"#).put(&database.held_state()?).raw(",");
        }
        json.raw(r#""held":["#);
        for entry in database.held_entries()? {
            put_fields(json.comma().raw("{"), &entry);
            json.raw(r#","group":"#).put(&entry.group);
            json.raw(r#","builds_on":"#).put(&entry.builds_on).raw("}");
        }
        json.raw("]}");
        Ok(reply::full(StatusCode::OK, "application/json", json.bytes))
    })
    .await
}

async fn wait_for_change(node: &Node, database: &Database, call: &ApiRequest) -> Result<()> {
    let Some(wait) = query(&call.head.uri, "wait") else { return Ok(()) };
    let wait = duration(&wait)?;
    if wait > LONGEST_WAIT {
        return Err(Error::invalid(codes::QUERY_INVALID, "a request waits 10 minutes at most")
            .hint("ask again after that"));
    }
    let Some(known) = query(&call.head.uri, "after") else { return Ok(()) };
    node.claim_connection(&database.options().name, Priority::Waiting, &call.connection)?;
    let mut stage = node.stage.clone();
    tokio::select! {
        changed = database.wait_for_held_change(&known) => changed?,
        () = tokio::time::sleep(wait) => {}
        _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => {}
    }
    Ok(())
}

fn put_fields(json: &mut JsonWriter, ListedEntry { held, writer, tables, .. }: &ListedEntry) {
    json.raw(r#""id":"#).put(&held.id);
    json.raw(r#","at":"#).put(&held.at.to_string());
    json.raw(r#","reason":"#).put(&held.reason);
    json.raw(r#","position":"#).put(&held.position.to_string());
    json.raw(r#","changes":"#).put(&held.changes);
    json.raw(r#","detail":"#).put(&held.detail);
    json.raw(r#","writer":"#).put(writer);
    json.raw(r#","tables":"#).put(tables);
}

pub(crate) async fn show(node: &Node, database: &Database, item: &str) -> ApiResult {
    let id = id(item)?;
    let replay = database.preview_replay(id).await;
    let mut json = JsonWriter::counted(&node.limits.buffers);
    on_database(database, move |database| {
        put_fields(json.raw("{"), &database.held_entry(id)?);
        json.raw(r#","hazards":"#).put(&replay.hazards).raw(r#","rows":["#);
        let rows = database.each_held_row(id, |row| {
            put_write(json.comma(), row, replay.result_of(row));
            json.cover()
        })?;
        json.raw(r#"],"preview":"#).put(&replay.hash(rows).to_text()).raw("}");
        Ok(reply::full(StatusCode::OK, "application/json", json.finish(false)?))
    })
    .await
}

fn put_write(json: &mut JsonWriter, row: &HeldRow<'_>, result: Option<Option<&[Value]>>) {
    let op = match (row.old, row.new) {
        (None, _) => "insert",
        (_, None) => "delete",
        _ => "update",
    };
    let key = row.key();
    let columns_now = row.layout.as_ref().map_or(&[][..], |layout| &layout.columns[..]);
    json.raw(r#"{"table":"#).put(&row.header.name).raw(r#","op":"#).put(op);
    json.raw(r#","key":"#).put(&key);
    put_row(json.raw(r#","old":"#), &key, &row.header.columns, row.old);
    put_row(json.raw(r#","new":"#), &key, &row.header.columns, row.new);
    put_row(json.raw(r#","current":"#), &key, columns_now, row.current.as_deref());
    if let Some(result) = result {
        put_row(json.raw(r#","result":"#), &key, columns_now, result);
    }
    json.raw(r#","clashes":["#);
    for clash in &row.clashes {
        json.comma().raw(r#"{"columns":"#).put(&clash.columns);
        put_row(json.raw(r#","row":"#), &key, columns_now, Some(&clash.row));
        json.raw("}");
    }
    json.raw("]}");
}

/// A hidden rowid is shown only where it is the key.
fn put_row(json: &mut JsonWriter, key: &[&str], columns: &[String], row: Option<&[Value]>) {
    let Some(row) = row else {
        json.raw("null");
        return;
    };
    json.raw("{");
    let cells = columns.iter().zip(row).filter(|(column, _)| *column != ROWID || key == [ROWID]);
    for (place, (column, value)) in cells.enumerate() {
        json.raw(if place > 0 { "," } else { "" }).put(column).raw(":").value(value.as_ref());
    }
    json.raw("}");
}

pub(crate) async fn sql(database: &Database, item: &str) -> ApiResult {
    let id = id(item)?;
    let preview = database.preview_replay(id).await;
    let sql = on_database(database, move |database| database.held_sql(id, &preview)).await?;
    Ok(reply::json(StatusCode::OK, &json!({"sql": sql})))
}

fn supplied_values(set: BTreeMap<String, Json>) -> Result<SuppliedValues> {
    let parse = |(name, json): (String, Json)| match json {
        Json::String(text) if looks_computed(&text) => {
            let message =
                format!("{name} needs a constant, but {text} looks like a SQL expression");
            Err(Error::invalid(codes::REQUEST_INVALID, message)
                .hint(r#"give the value itself; if you mean this text, quote it: --set "TABLE.COLUMN='TEXT'""#))
        }
        Json::String(text) => Ok((name, parse_literal(&text))),
        Json::Null => Ok((name, Value::Null)),
        Json::Bool(flag) => Ok((name, Value::Integer(flag.into()))),
        Json::Number(number) => {
            let real = Value::Real(number.as_f64().unwrap_or_default());
            Ok((name, number.as_i64().map_or(real, Value::Integer)))
        }
        Json::Array(_) | Json::Object(_) => {
            Err(Error::invalid(codes::REQUEST_INVALID, format!("{name} needs a single value"))
                .hint("send a string, a number, a boolean or null"))
        }
    };
    set.into_iter().map(parse).collect()
}

pub(crate) async fn replay(
    node: &Arc<Node>,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct ReplayBody {
        force: bool,
        preview: Option<String>,
        set: BTreeMap<String, Json>,
    }
    let id = id(item)?;
    let operator = HttpOperator::of(node, &call);
    let ReplayBody { force, preview, set } = read_added_options(node, call).await?;
    let unknown = || {
        Error::invalid(codes::REQUEST_INVALID, "`preview` is not one that this node has given")
            .hint("send the `preview` of GET …/held/ID unchanged")
    };
    let preview = preview.map(|text| PreviewHash::parse(&text).ok_or_else(unknown)).transpose()?;
    let request = ReplayRequest { values: supplied_values(set)?, is_forced: force, preview };
    let (position, warnings) = database.replay_entry(id, request, &operator).await?;
    note_fewer_held(node, database);
    let body = json!({"position": position.to_string(), "warnings": warnings});
    Ok(reply::json(StatusCode::OK, &body))
}

/// The response owns the run, so a client that disconnects stops the run after its current step.
pub(crate) async fn replay_all(
    node: &Arc<Node>,
    database: &Database,
    call: ApiRequest,
) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct ReplayAllBody {
        dry_run: bool,
        force: bool,
        set: BTreeMap<String, Json>,
    }
    let (principal, operator) = (call.principal.clone(), HttpOperator::of(node, &call));
    let ReplayAllBody { dry_run, force, set } = read_options(node, call).await?;
    let prepared = database.prepare_bulk_replay(supplied_values(set)?, force).await;
    if !dry_run {
        let outcome = prepared.as_ref().map_or_else(Error::code, |_| "ok");
        node.audit.record_by(
            &principal,
            "held_replay_all",
            Some(&database.options().name),
            outcome,
        );
    }
    let bulk = prepared?;
    let permit = dry_run.then(|| node.snapshot_permit()).transpose()?;
    let total = bulk.total();
    let (progress, done) = watch::channel(0);
    let (database, own_node) = (database.clone(), node.clone());
    let run = Box::pin(async move {
        let _permit = permit;
        if dry_run {
            on_database(&database, move |database| bulk.rehearse(database, &progress)).await
        } else {
            let report = bulk.run(&database, &operator, &progress).await;
            note_fewer_held(&own_node, &database);
            report
        }
    });

    let progress_line =
        move |done: usize| json!({"type": "progress", "done": done, "total": total});
    let rest = stream::unfold(Some((run, done)), move |running| async move {
        let (mut run, done) = running?;
        if let Ok(ended) = tokio::time::timeout(PROGRESS_INTERVAL, &mut run).await {
            return Some((last_line(ended, dry_run), None));
        }
        let line = progress_line(*done.borrow());
        Some((line, Some((run, done))))
    });
    let mut stage = node.stage.clone();
    let drains = async move { drop(stage.wait_for(|stage| *stage != ServerStage::Serving).await) };
    let lines = stream::iter([progress_line(0)]).chain(rest).take_until(drains);
    let chunks = lines.map(|line| Bytes::from(format!("{line}\n")));
    Ok(reply::stream("application/x-ndjson", chunks.boxed()))
}

fn last_line(ended: Result<BulkReport>, dry_run: bool) -> Json {
    match ended {
        Ok(BulkReport { replayed, decided_elsewhere, remaining }) => json!({
            "type": "report",
            "dry_run": dry_run,
            "replayed": replayed,
            "decided_elsewhere": decided_elsewhere,
            "remaining": remaining,
        }),
        Err(error) => json!({"type": "error", "error": reply::error_object(&error)}),
    }
}

pub(crate) async fn resolve(
    node: &Arc<Node>,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct ResolutionBody {
        sql: Option<String>,
        statements: Option<Vec<Box<RawValue>>>,
    }
    let id = id(item)?;
    let operator = HttpOperator::of(node, &call);
    let body: ResolutionBody = read_body(node, call, node.limits.body, <[u8]>::is_empty).await?;
    let statements = match (body.sql, body.statements) {
        (Some(sql), None) => {
            let steps = Program::sequence(&sql).steps;
            on_database(database, move |database| database.ensure_script_is_for(id, &sql)).await?;
            steps.into_iter().map(|it| it.statement).collect()
        }
        (None, Some(all)) => {
            all.iter().map(|it| parse_statement(it.get())).collect::<Result<_>>()?
        }
        _ => {
            return Err(Error::invalid(
                codes::REQUEST_INVALID,
                "the body needs either `sql` or `statements`",
            )
            .hint(r#"send {"sql": "…"} or {"statements": [{"sql": "…", "args": […]}]}"#));
        }
    };
    let position = database.resolve_entry(id, statements, &operator).await?;
    note_fewer_held(node, database);
    position_response(position)
}

pub(crate) async fn discard(
    node: &Node,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct DiscardBody {
        dependents: bool,
    }
    let id = id(item)?;
    let body: DiscardBody = read_added_options(node, call).await?;
    let answer = if body.dependents {
        json!({"discarded": id, "dependents": database.discard_with_dependents(id).await?})
    } else {
        on_database(database, move |database| database.held_discard(id)).await?;
        json!({"discarded": id, "dependents": []})
    };
    note_fewer_held(node, database);
    Ok(reply::json(StatusCode::OK, &answer))
}

fn note_fewer_held(node: &Node, database: &Database) {
    if let Some(placed) = node.placed.get() {
        placed.held_has_changed(&database.options().key());
    }
}
