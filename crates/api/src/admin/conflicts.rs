//! `GET …/conflicts`, `GET …/conflicts/ID` and `POST …/conflicts/ID/resolve`. Values are written as in the change feed.

use hyper::StatusCode;
use serde_json::{Map, Value as Json, json};
use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_engine::{Conflict, ConflictVersion, Database, Resolution};

use super::{position_response, read_options};
use crate::feed;
use crate::http::handler::{ApiRequest, on_database};
use crate::http::reply::{self, ApiResult};
use crate::node::Node;

fn value_json(value: &Value) -> Json {
    let mut text = Vec::new();
    feed::put_value(&mut text, value.as_ref());
    serde_json::from_slice(&text).unwrap_or_default()
}

fn conflict_json(Conflict { id, table, key, column, versions }: &Conflict) -> Json {
    let version = |it: &ConflictVersion| json!({"writer": it.writer, "at": it.at.map(|at| at.to_string()), "value": value_json(&it.value)});
    let (key, versions): (Json, Json) =
        (key.iter().map(value_json).collect(), versions.iter().map(version).collect());
    json!({"id": id, "table": table, "key": key, "column": column, "versions": versions})
}

pub(crate) async fn list(database: &Database) -> ApiResult {
    let conflicts: Json =
        on_database(database, Database::conflicts).await?.iter().map(conflict_json).collect();
    Ok(reply::json(StatusCode::OK, &json!({"conflicts": conflicts})))
}

pub(crate) async fn show(database: &Database, item: &str) -> ApiResult {
    let id = item.parse().map_err(|_| reply::not_found(item))?;
    Ok(reply::json(
        StatusCode::OK,
        &conflict_json(&on_database(database, move |it| it.conflict(id)).await?),
    ))
}

pub(crate) async fn resolve(
    node: &Node,
    database: &Database,
    item: &str,
    call: ApiRequest,
) -> ApiResult {
    let (id, body): (_, Map<_, _>) =
        (item.parse().map_err(|_| reply::not_found(item))?, read_options(node, call).await?);
    let resolution = match (body.get("take"), body.get("value")) {
        (Some(Json::String(writer)), None) => Resolution::Take(writer.clone()),
        (None, Some(Json::Null)) => Resolution::Value(Value::Null),
        (None, Some(Json::String(text))) => Resolution::Value(Value::Text(text.clone())),
        (None, Some(Json::Number(n))) => Resolution::Value(
            n.as_i64().map_or(Value::Real(n.as_f64().unwrap_or_default()), Value::Integer),
        ),
        _ => {
            return Err(Error::invalid(
                codes::REQUEST_INVALID,
                "the body does not say which value to keep",
            )
            .hint("send {\"take\": WRITER}, or {\"value\": V} with a text, a number or null"));
        }
    };
    position_response(database.resolve_conflict(id, resolution).await?)
}
