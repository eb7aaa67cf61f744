//! `GET /v1/databases/{db}/compare`, at a reader: which tables equal the writer's, at one version.
//!
//! Digests say nothing while one side is a commit ahead. So the writer is asked where it stands, this copy is
//! waited for until it stands there too, and if it has gone on by then, the writer is asked again. Under
//! steady writes that may never meet; what then has the same digest on both sides is equal all the same,
//! and of the rest the answer says that the versions differ.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use serde_json::{Map, Value, json};

use crate::api::auth::principal::Principal;
use crate::api::forward::writer;
use crate::api::health::of_table;
use crate::api::http::handler::on_database;
use crate::api::http::reply::{self, Answer};
use crate::api::node::Node;
use crate::change::Position;
use crate::engine::{Database, Role};
use crate::error::{Error, Kind, Result};

/// How often the two may miss each other.
const TRIES: usize = 8;
/// How long this copy may take to get where the writer was.
const PATIENCE: Duration = Duration::from_secs(1);

/// One side: where it stands, and its tables.
struct Side {
    position: Position,
    tables: Map<String, Value>,
}

/// Compares this copy with the writer's.
pub(crate) async fn compare(
    node: &Node,
    database: &Database,
    asks: (&Principal, &HeaderMap),
) -> Answer {
    if database.role() == Role::Writer {
        return Err(Error::invalid(
            "NOT_A_READER",
            "this node is the writer: the others compare with it",
        )
        .hint("ask a reader, or look at its console"));
    }
    let url = writer(database)?;
    let mut tries = 0;
    let (here, there) = loop {
        let there = theirs(node, &url, database, asks).await?;
        // Whatever it fails with, the comparison shows.
        let _ = database.reached(there.position, PATIENCE).await;
        let here = ours(database).await?;
        tries += 1;
        if here.position.version == there.position.version || tries == TRIES {
            break (here, there);
        }
    };
    Ok(reply::json(StatusCode::OK, &compared(&url, &here, &there)))
}

async fn ours(database: &Database) -> Result<Side> {
    let (position, tables) = on_database(database, Database::digests).await?;
    Ok(Side { position, tables: tables.iter().map(of_table).collect() })
}

async fn theirs(
    node: &Node,
    url: &str,
    database: &Database,
    asks: (&Principal, &HeaderMap),
) -> Result<Side> {
    let url = format!("{url}/v1/databases/{}/position", database.options().name);
    let sent = node.forwarder.send(Method::GET, &url, asks, Bytes::new(), Some(PATIENCE * 5));
    let answered = sent.await.map_err(|error| {
        Error::unavailable("WRITER_UNAVAILABLE", "the writer does not say where it stands")
            .hint("see whether its process runs, and can be reached from this node")
            .source(error)
    })?;
    let mut answer: Value = serde_json::from_slice(&answered.body).unwrap_or_default();
    let part = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
    let position = format!("{}.{}.{}", part("epoch"), part("version"), part("chain"));
    match (position.parse(), answer["tables"].take()) {
        (Ok(position), Value::Object(tables)) if answered.status.is_success() => {
            Ok(Side { position, tables })
        }
        _ => Err(strange(answered.status, &answer["error"])),
    }
}

/// Why the writer did not say where it stands, in its own words.
fn strange(status: StatusCode, error: &Value) -> Error {
    let word = |name: &str| error[name].as_str().unwrap_or_default().to_owned();
    let message = format!("the writer did not say where it stands: {status} {}", word("message"));
    Error::new(Kind::Unavailable, "WRITER_UNAVAILABLE", message).hint(word("hint"))
}

fn compared(url: &str, here: &Side, there: &Side) -> Value {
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

    fn side(version: u64, chain: char, tables: &[(&str, &str)]) -> Side {
        let position = format!("1.{version}.{}", chain.to_string().repeat(32)).parse().unwrap();
        let table = |(name, digest): &(&str, &str)| (name.to_string(), json!({"digest": digest}));
        Side { position, tables: tables.iter().map(table).collect() }
    }

    #[test]
    fn only_one_version_shows_that_copies_are_equal_or_not() {
        let mine = side(9, 'a', &[("t", "01"), ("u", "02")]);
        let with = |there: &Side| compared("http://w", &mine, there)["equal"].clone();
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
