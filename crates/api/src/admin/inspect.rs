//! What the console shows of a database beyond its status.
//!
//! | request | answers with |
//! | --- | --- |
//! | `GET …/tables`, `GET …/tables?table=NAME` | tables, views and indexes, with their sizes |
//! | `GET …/statements` | the slowest recent statements, without their values |
//! | `GET …/restore-points` | what the configured backup can restore |
//! | `POST …/restore-points/verify` | the result of replaying that backup |

use hyper::StatusCode;
use serde_json::json;
use syncline_engine::{Database, Presence};

use crate::http::handler::{ApiRequest, client_gone, on_database};
use crate::http::params::query;
use crate::http::reply::{self, ApiResult};
use crate::node::Node;

pub(crate) async fn tables(node: &Node, database: &Database, call: &ApiRequest) -> ApiResult {
    let only = query(&call.head.uri, "table").map(String::from);
    let permit = node.snapshot_permit()?;
    let objects = on_database(database, move |database| {
        let _permit = permit;
        database.sized_objects(only.as_deref())
    });
    Ok(reply::json(StatusCode::OK, &json!({"objects": objects.await?})))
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
    let permit = node.snapshot_permit()?;
    let points = on_database(database, move |database| {
        let _permit = permit;
        Ok(database.restore_points())
    });
    let points = points.await?.map_or(json!({"location": null}), |points| json!(points));
    Ok(reply::json(StatusCode::OK, &points))
}

/// A client that disconnects ends the check.
pub(crate) async fn verify_backup(node: &Node, database: &Database) -> ApiResult {
    let permit = node.snapshot_permit()?;
    let (_waiting, client) = Presence::new();
    let check = on_database(database, move |database| {
        let _permit = permit;
        database.verify_backup(&mut |_, _, _| {
            if client.is_gone() { Err(client_gone()) } else { Ok(()) }
        })
    });
    Ok(reply::json(StatusCode::OK, &json!(check.await?)))
}
