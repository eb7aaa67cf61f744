//! `POST /v1/databases/{db}/query`: one read-only statement, for an operator.
//!
//! It runs in a READONLY transaction, on a connection that cannot write, under the same authorizer and limits as any
//! client, so no SQL can change anything. The response has a limited number of rows and says whether there are more.
//! A long value is truncated and has a hash, by which a second request gets it whole.
//!
//! # What is left out
//!
//! Parameters, several statements, and everything that a driver needs: those speak to `listen`.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use base64::Engine as _;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use syncline_base::change::{Value, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{
    Database, Outcome, Program, ReadOptions, RequestOptions, ResultColumn, Rights, Row, Session,
    Sink, Statement, Step, StepOutcome,
};
use xxhash_rust::xxh3::xxh3_128;

use super::read_options;
use crate::feed::put_value;
use crate::hrana::BASE64;
use crate::http::handler::ApiRequest;
use crate::http::reply::{self, ApiResult};
use crate::node::Node;

const DEFAULT_ROWS: usize = 200;
const MAX_ROWS: usize = 1000;
/// Bytes of a response's rows.
const MAX_BYTES: usize = 1 << 20;
const MAX_VALUE_BYTES: usize = 4 << 10;
/// Bytes of the one value that is asked for whole.
const MAX_WHOLE_BYTES: usize = 16 << 20;
/// How long a member of a cluster may take to confirm that its copy is current.
const LATEST_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct QueryBody {
    #[serde(default)]
    sql: String,
    rows: Option<usize>,
    /// The `hash` of a truncated value.
    whole: Option<String>,
}

pub(crate) async fn query(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let QueryBody { sql, rows, whole } = read_options(node, call).await?;
    let began = Instant::now();
    let most = rows.unwrap_or(DEFAULT_ROWS).min(MAX_ROWS);
    let found = Arc::new(Mutex::new(QueryResult { most, wanted: whole, ..QueryResult::default() }));
    let mut session = database.session();
    session.set_rights(Rights::Read);
    session.leave_out_of_statistics();
    // With a first read the snapshot is taken: the response can name its position.
    let begin = ["BEGIN TRANSACTION READONLY", "SELECT 1"];
    let usual = RequestOptions { timeout: Some(LATEST_TIMEOUT), ..RequestOptions::default() };
    let any = RequestOptions { read: ReadOptions::any(), ..RequestOptions::default() };
    // An operator needs this route most when the cluster has no leader.
    let may_be_old = run(&mut session, &begin, &usual, None).await.is_err();
    if may_be_old {
        run(&mut session, &begin, &any, None).await?;
    }
    run(&mut session, &[&sql], &any, Some(found.clone())).await?;
    if session.is_autocommit() {
        return Err(reads_only());
    }
    let last = run(&mut session, &["SELECT syncline_position()", "ROLLBACK"], &any, None).await?;
    let position = match &last.steps[..] {
        [StepOutcome::Done(result), ..] => text(result.rows.first()),
        _ => Json::Null,
    };
    let mut answer = lock(&found).answer(position, began.elapsed())?;
    answer["may_be_old"] = may_be_old.into();
    Ok(reply::json(StatusCode::OK, &answer))
}

/// Runs statements one after the other; rows go to `found`, if there is one.
async fn run(
    session: &mut Session,
    sql: &[&str],
    options: &RequestOptions,
    found: Option<Arc<Mutex<QueryResult>>>,
) -> Result<Outcome> {
    let step = |sql: &&str| Step { statement: Statement::new(*sql, []), condition: None };
    let program = Program { steps: sql.iter().map(step).collect() };
    let sink = found.map(|found| Box::new(QuerySink(found)) as Box<dyn Sink>);
    let ran = session.run_into(program, options, sink).await;
    ran.map_err(reword_write_error)
}

/// The engine's errors explain how to write, which is not possible on this route.
fn reword_write_error(error: Error) -> Error {
    match error.code() {
        codes::SQLITE_READONLY | codes::NOT_WRITER | codes::AUTH_SCOPE => reads_only(),
        _ => error,
    }
}

fn reads_only() -> Error {
    Error::new(
        Kind::Forbidden,
        codes::SQLITE_READONLY,
        "only a single read-only statement can run here",
    )
    .hint("write with `syncline shell`, or through a client at `listen`")
}

fn lock(found: &Mutex<QueryResult>) -> MutexGuard<'_, QueryResult> {
    found.lock().unwrap_or_else(|e| e.into_inner())
}

fn text(row: Option<&Vec<Value>>) -> Json {
    match row.and_then(|row| row.first()) {
        Some(Value::Text(text)) => text.as_str().into(),
        _ => Json::Null,
    }
}

#[derive(Default)]
struct QueryResult {
    columns: Vec<ResultColumn>,
    /// Rows as JSON arrays, with commas between them.
    rows: Vec<u8>,
    count: usize,
    most: usize,
    more: bool,
    failed: Option<Error>,
    /// The hash of the value that is asked for whole, until that value is found.
    wanted: Option<String>,
    whole: Option<Box<RawValue>>,
}

impl QueryResult {
    /// Takes a row; false if there is no room for it.
    fn take(&mut self, row: &Row<'_>) -> Result<bool> {
        if self.count == 0 {
            self.columns = row.headings();
        }
        self.more = self.count >= self.most || self.rows.len() >= MAX_BYTES;
        if self.more {
            return Ok(false);
        }
        self.rows.extend_from_slice(if self.count == 0 { b"[" } else { b",[" });
        for column in 0..row.columns() {
            if column > 0 {
                self.rows.push(b',');
            }
            self.put_shown(row.get(column)?);
        }
        self.rows.push(b']');
        self.count += 1;
        Ok(true)
    }

    fn answer(&mut self, position: Json, took: Duration) -> Result<Json> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        let rows = raw_json(&[b"[", &self.rows[..], b"]"].concat());
        let column = |column: &ResultColumn| json!({"name": column.name, "type": column.decltype});
        Ok(json!({
            "position": position,
            "columns": self.columns.iter().map(column).collect::<Vec<_>>(),
            "rows": rows,
            "whole": self.whole,
            "more": self.more,
            "took_ms": took.as_secs_f64() * 1e3,
        }))
    }

    /// Appends a value as the change feed has it. A long one is truncated, and says how long it is.
    fn put_shown(&mut self, value: ValueRef<'_>) {
        let (mut cut, bytes) = match value {
            ValueRef::Text(text) if text.len() > MAX_VALUE_BYTES => {
                let start = &text[..text.floor_char_boundary(MAX_VALUE_BYTES)];
                (json!({"text": start}), text.as_bytes())
            }
            ValueRef::Blob(blob) if blob.len() > MAX_VALUE_BYTES => {
                (json!({"base64": BASE64.encode(&blob[..MAX_VALUE_BYTES])}), blob)
            }
            _ => return put_value(&mut self.rows, value),
        };
        cut["bytes"] = bytes.len().into();
        if bytes.len() <= MAX_WHOLE_BYTES {
            let hash = format!("{:032x}", xxh3_128(bytes));
            if self.wanted.take_if(|wanted| *wanted == hash).is_some() {
                let mut whole = Vec::new();
                put_value(&mut whole, value);
                self.whole = Some(raw_json(&whole));
            }
            cut["hash"] = hash.into();
        }
        self.rows.extend_from_slice(cut.to_string().as_bytes());
    }
}

fn raw_json(written: &[u8]) -> Box<RawValue> {
    serde_json::from_str(&String::from_utf8_lossy(written)).expect("it was written as JSON")
}

/// Takes rows until there are enough.
struct QuerySink(Arc<Mutex<QueryResult>>);

/// An internal code that stops the statement; it never reaches the client.
const ENOUGH: &str = codes::ROWS_ENOUGH;

impl Sink for QuerySink {
    fn row(&mut self, _: usize, row: &Row<'_>) -> Result<bool> {
        match lock(&self.0).take(row)? {
            true => Ok(false),
            false => Err(Error::invalid(ENOUGH, "there are more rows than were asked for")),
        }
    }

    fn end(&mut self, _: usize, outcome: &StepOutcome) -> Result<bool> {
        let mut found = lock(&self.0);
        match outcome {
            StepOutcome::Done(result) => found.columns.clone_from(&result.columns),
            StepOutcome::Failed(error) if error.code() != ENOUGH => {
                let same = Error::new(error.kind(), error.code(), error.message());
                found.failed = Some(reword_write_error(same.hint(error.hint_text())));
            }
            StepOutcome::Failed(_) | StepOutcome::Skipped => {}
        }
        Ok(false)
    }

    fn wait(&mut self, _: Duration) -> Result<bool> {
        Ok(true)
    }
}
