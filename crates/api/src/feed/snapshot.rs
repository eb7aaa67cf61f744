//! `GET /v1/databases/{db}/snapshot`: all rows at one position, and that position last.
//!
//! ```text
//! {"type":"schema","kind":"table","name":"t","table":"t","sql":"CREATE TABLE t(…)"}
//! {"type":"row","table":"t","values":{"id":1,"a":"x"}}              and "rowid", without a usable key
//! {"type":"position","position":"7.1042.…"}
//! ```
//!
//! A snapshot that breaks off has no last line: what came is then not a whole database. It holds a
//! read transaction of the store open, so only a few run at a time, and a client that takes nothing
//! for the server's stall timeout is given up.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde_json::json;
use syncline_base::change::SchemaStep;
use syncline_base::error::Result;
use syncline_engine::{Database, SnapshotItem};
use tokio::sync::mpsc;

use super::encode::row;
use super::schema::FeedSchema;
use super::{CHUNK_BYTES, TableFilter, body};
use crate::http::handler::{ApiRequest, blocking, client_gone};
use crate::http::reply::{self, ApiResult};
use crate::node::Node;

/// Chunks that may wait for the client; then a slow client slows the snapshot down.
const QUEUED_CHUNKS: usize = 4;

pub(crate) async fn snapshot(
    node: &Arc<Node>,
    database: &Database,
    call: &ApiRequest,
) -> ApiResult {
    database.shared().ensure_source_is_loaded()?;
    let permit = node.snapshot_permit()?;
    let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
    let tables = TableFilter::of(&call.head.uri);
    let known_tables =
        if tables.wants_all() { Vec::new() } else { table_names(database.clone()).await? };
    let headers = tables.check_against(&known_tables)?;
    let database = database.clone();
    let sent = tokio::spawn(blocking(move || {
        let _turn = permit;
        send(&database, &tables, &sender)
    }));
    // An error before the first chunk can still be a status.
    let Some(first) = chunks.recv().await else {
        return match sent.await {
            Ok(Err(error)) => Err(error),
            _ => Err(client_gone()),
        };
    };
    let rest = stream::poll_fn(move |context| chunks.poll_recv(context));
    let all = stream::iter([first]).chain(rest);
    let mut response = reply::stream("application/jsonl", body(all, node.stage.clone()));
    response.headers_mut().extend(headers);
    Ok(response)
}

async fn table_names(database: Database) -> Result<Vec<String>> {
    let (_, objects) = blocking(move || database.schema()).await?;
    Ok(objects.into_iter().map(|object| object.table).collect())
}

fn send(database: &Database, tables: &TableFilter, sender: &mpsc::Sender<Bytes>) -> Result<()> {
    let mut schema = FeedSchema::new(&[]);
    let mut buffer = Vec::new();
    let flush = |buffer: Vec<u8>| sender.blocking_send(buffer.into()).map_err(|_| client_gone());
    let position = database.snapshot(&mut |item| {
        write(item, &mut schema, tables, &mut buffer);
        if buffer.len() < CHUNK_BYTES { Ok(()) } else { flush(std::mem::take(&mut buffer)) }
    })?;
    let last = json!({"type": "position", "position": position.to_string()});
    buffer.extend_from_slice(format!("{last}\n").as_bytes());
    flush(buffer)
}

fn write(item: SnapshotItem<'_>, schema: &mut FeedSchema, tables: &TableFilter, out: &mut Vec<u8>) {
    match item {
        SnapshotItem::Object(object) => {
            schema.follow(&SchemaStep::Create(object.clone()));
            if tables.wants(&object.table) {
                let line = json!({
                    "type": "schema",
                    "kind": object.kind.as_str(),
                    "name": object.name,
                    "table": object.table,
                    "sql": object.sql,
                });
                out.extend_from_slice(format!("{line}\n").as_bytes());
            }
        }
        SnapshotItem::Row { table, rowid, values } => {
            if !tables.wants(table) {
                return;
            }
            out.extend_from_slice(b"{\"type\":\"row\",\"table\":");
            serde_json::to_writer(&mut *out, table).expect("a buffer takes every byte");
            if let Some(rowid) = rowid {
                out.extend_from_slice(format!(",\"rowid\":{rowid}").as_bytes());
            }
            out.extend_from_slice(b",\"values\":");
            row(out, schema.columns(table).as_deref(), values);
            out.extend_from_slice(b"}\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::{Object, ObjectKind, ValueRef};

    #[test]
    fn rows_are_named_by_the_schema_before_them() {
        let object = Object {
            kind: ObjectKind::Table,
            name: "t".into(),
            table: "t".into(),
            sql: "CREATE TABLE t(a, b)".into(),
        };
        let (mut schema, all) = (FeedSchema::new(&[]), TableFilter::of(&hyper::Uri::default()));
        let mut out = Vec::new();
        write(SnapshotItem::Object(&object), &mut schema, &all, &mut out);
        let values = [ValueRef::Integer(1), ValueRef::Null];
        let item = SnapshotItem::Row { table: "t", rowid: Some(7), values: &values };
        write(item, &mut schema, &all, &mut out);
        let lines: Vec<serde_json::Value> = String::from_utf8(out)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(lines[0]["sql"], "CREATE TABLE t(a, b)");
        assert_eq!(
            lines[1],
            json!({"type": "row", "table": "t", "rowid": 7, "values": {"a": 1, "b": null}})
        );
    }
}
