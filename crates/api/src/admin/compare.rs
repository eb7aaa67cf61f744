//! `GET /v1/databases/{db}/compare`, at a reader: which tables equal the writer's, at one version.
//!
//! Digests can only be compared at the same version. So the reader fetches the writer's position, waits until its
//! copy reaches it, and retries if the copy has moved past it. Under steady writes the two may never meet. Tables
//! with equal digests are then still equal, and the response says that the versions differ.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use serde_json::{Map, Value, json};
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{Database, Role};

use crate::auth::principal::Principal;
use crate::forward::{WriterRequest, writer};
use crate::health::table_json;
use crate::http::handler::on_database;
use crate::http::reply::{self, ApiResult};
use crate::node::Node;

/// Attempts to find both copies at one version.
const TRIES: usize = 8;
/// How long this copy may take to reach the writer's position.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

struct CopyDigests {
    position: Position,
    tables: Map<String, Value>,
}

pub(crate) async fn compare(
    node: &Node,
    database: &Database,
    caller: (&Principal, &HeaderMap),
) -> ApiResult {
    if database.role() == Role::Writer {
        return Err(Error::invalid(
            codes::NOT_A_READER,
            "this node is the writer: the others compare with it",
        )
        .hint("ask a reader, or look at its console"));
    }
    let url = writer(database)?;
    let mut tries = 0;
    let (here, there) = loop {
        let there = writer_digests(node, &url, database, caller).await?;
        // A failure shows in the comparison.
        let _ = database.reached(there.position, CATCH_UP_TIMEOUT).await;
        let here = local_digests(database).await?;
        tries += 1;
        if here.position.version == there.position.version || tries == TRIES {
            break (here, there);
        }
    };
    Ok(reply::json(StatusCode::OK, &compared(&url, &here, &there)))
}

async fn local_digests(database: &Database) -> Result<CopyDigests> {
    let (position, tables) = on_database(database, Database::digests).await?;
    Ok(CopyDigests { position, tables: tables.iter().map(table_json).collect() })
}

async fn writer_digests(
    node: &Node,
    url: &str,
    database: &Database,
    (principal, headers): (&Principal, &HeaderMap),
) -> Result<CopyDigests> {
    let request = WriterRequest {
        database,
        method: Method::GET,
        path: format!("/v1/databases/{}/position", database.options().name),
        principal,
        headers,
        body: Bytes::new(),
        timeout: Some(CATCH_UP_TIMEOUT * 5),
    };
    let answered = node.forwarder.send(url, &request).await.map_err(|error| {
        Error::unavailable(codes::WRITER_UNAVAILABLE, "the writer does not report its position")
            .hint("see whether its process runs, and can be reached from this node")
            .source(error)
    })?;
    let mut answer: Value = serde_json::from_slice(&answered.body).unwrap_or_default();
    let part = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
    let position = format!("{}.{}.{}", part("epoch"), part("version"), part("chain"));
    match (position.parse(), answer["tables"].take()) {
        (Ok(position), Value::Object(tables)) if answered.status.is_success() => {
            Ok(CopyDigests { position, tables })
        }
        _ => Err(writer_error(answered.status, &answer["error"])),
    }
}

/// Wraps the writer's error.
fn writer_error(status: StatusCode, error: &Value) -> Error {
    let word = |name: &str| error[name].as_str().unwrap_or_default().to_owned();
    let message = format!("the writer did not report its position: {status} {}", word("message"));
    Error::new(Kind::Unavailable, codes::WRITER_UNAVAILABLE, message).hint(word("hint"))
}

fn compared(url: &str, here: &CopyDigests, there: &CopyDigests) -> Value {
    let names: BTreeSet<&String> = here.tables.keys().chain(there.tables.keys()).collect();
    let table = |name: &String| {
        let (mine, its) = (here.tables.get(name), there.tables.get(name));
        (name.clone(), json!({"here": mine, "there": its, "equal": mine == its}))
    };
    let same_version = here.position.version == there.position.version;
    json!({
        "writer": url,
        "here": here.position.to_string(),
        "there": there.position.to_string(),
        "same_version": same_version,
        "equal": same_version.then(|| here.position.chain == there.position.chain && here.tables == there.tables),
        "tables": names.into_iter().map(table).collect::<Map<_, _>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn side(version: u64, chain: char, tables: &[(&str, &str)]) -> CopyDigests {
        let position = format!("1.{version}.{}", chain.to_string().repeat(32)).parse().unwrap();
        let table = |(name, digest): &(&str, &str)| (name.to_string(), json!({"digest": digest}));
        CopyDigests { position, tables: tables.iter().map(table).collect() }
    }

    #[test]
    fn only_one_version_shows_that_copies_are_equal_or_not() {
        let mine = side(9, 'a', &[("t", "01"), ("u", "02")]);
        let with = |there: &CopyDigests| compared("http://w", &mine, there)["equal"].clone();
        assert_eq!(with(&side(9, 'a', &[("t", "01"), ("u", "02")])), true);
        assert_eq!(with(&side(9, 'a', &[("t", "01"), ("u", "03")])), false, "other rows");
        assert_eq!(with(&side(9, 'b', &[("t", "01"), ("u", "02")])), false, "another history");
        assert_eq!(with(&side(9, 'a', &[("t", "01")])), false, "a table is missing");
        assert_eq!(with(&side(10, 'b', &[("t", "01"), ("u", "02")])), Value::Null);
    }

    #[test]
    fn tables_are_named_that_only_one_side_has() {
        let all = compared("", &side(1, 'a', &[("t", "01")]), &side(1, 'a', &[("u", "01")]));
        assert_eq!(
            (&all["tables"]["t"]["equal"], &all["tables"]["u"]["equal"]),
            (&false.into(), &false.into())
        );
        assert_eq!(all["tables"]["u"]["here"], Value::Null);
    }
}
