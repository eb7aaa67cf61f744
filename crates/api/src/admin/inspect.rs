//! What the console shows of a database beyond its status.
//!
//! | request | answers with |
//! | --- | --- |
//! | `GET …/tables`, `GET …/tables?table=NAME` | tables, views and indexes, with their sizes |
//! | `GET …/statements` | the slowest recent statements, without their values |
//! | `GET …/restore-points` | what the configured backup can restore |
//! | `GET …/restore-points/find?at=TIME`, `?version=N` | that point, its neighbours, and what came after it |
//! | `GET …/restore-points/activity` | how many rows the backup's commits have changed, over time |
//! | `POST …/restore-points/verify` | the result of replaying that backup |

use hyper::StatusCode;
use serde::Serialize;
use serde_json::json;
use syncline_backup::restore::Moment;
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Database, Presence};

use crate::http::handler::{ApiRequest, client_gone, on_database};
use crate::http::params::query;
use crate::http::reply::{self, ApiResult};
use crate::node::Node;

/// Answers with the result of work that reads much, of which only a few run at a time.
async fn answer_with<T: Serialize + Send + 'static>(
    node: &Node,
    database: &Database,
    work: impl FnOnce(&Database) -> Result<T> + Send + 'static,
) -> ApiResult {
    let permit = node.snapshot_permit()?;
    let result = on_database(database, move |database| {
        let _permit = permit;
        work(database)
    });
    Ok(reply::json(StatusCode::OK, &json!(result.await?)))
}

pub(crate) async fn tables(node: &Node, database: &Database, call: &ApiRequest) -> ApiResult {
    let only = query(&call.head.uri, "table").map(String::from);
    let measure = move |it: &Database| Ok(json!({"objects": it.sized_objects(only.as_deref())?}));
    answer_with(node, database, measure).await
}

pub(crate) async fn statements(database: &Database) -> ApiResult {
    let mut statements = Vec::new();
    for statement in on_database(database, Database::slow_statements).await? {
        statements.push(json!({
            "sql": statement.sql,
            "took_ms": statement.took.as_secs_f64() * 1e3,
            "at": statement.at.to_string(),
            "failed": statement.has_failed,
            "runs": statement.runs,
        }));
    }
    Ok(reply::json(StatusCode::OK, &json!({"statements": statements})))
}

pub(crate) async fn restore_points(node: &Node, database: &Database) -> ApiResult {
    let list = |database: &Database| {
        Ok(database.restore_points().map_or(json!({"location": null}), |points| json!(points)))
    };
    answer_with(node, database, list).await
}

pub(crate) async fn restore_point(
    node: &Node,
    database: &Database,
    call: &ApiRequest,
) -> ApiResult {
    let invalid = |what| Error::invalid(codes::QUERY_INVALID, what);
    let moment = if let Some(time) = query(&call.head.uri, "at") {
        Moment::At(
            time.parse().map_err(|()| invalid("`at` is a time such as 2026-01-31T12:00:00Z"))?,
        )
    } else if let Some(version) = query(&call.head.uri, "version") {
        let version = version.parse().map_err(|_| invalid("`version` is a whole number"))?;
        Moment::Version(Version(version), None)
    } else {
        Moment::Newest
    };
    answer_with(node, database, move |database| database.restore_point(moment)).await
}

pub(crate) async fn backup_activity(node: &Node, database: &Database) -> ApiResult {
    answer_with(node, database, Database::backup_activity).await
}

/// A client that disconnects ends the check.
pub(crate) async fn verify_backup(node: &Node, database: &Database) -> ApiResult {
    let (_waiting, client) = Presence::new();
    let check = move |database: &Database| {
        database.verify_backup(&mut |_, _, _| {
            if client.is_gone() { Err(client_gone()) } else { Ok(()) }
        })
    };
    answer_with(node, database, check).await
}
