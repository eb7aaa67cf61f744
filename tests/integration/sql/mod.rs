//! SQL as applications bring it: functions, statistics, the default of foreign keys, and plain values.

mod catalogue;
mod drop_table;
mod foreign_keys;
mod functions;
mod many_tables;
mod memory;
mod plain_values;
mod pragmas;
mod statistics;
mod temp_objects;
mod time_limit;

use rusqlite::types::Value as PlainValue;
use syncline_base::change::Value;
use syncline_engine::{RequestOptions, Session, StepOutcome};

use crate::support::engine::{program, wait};
use crate::support::peers::Peer;

/// The last column of each row, as text.
fn answer(node: &Peer, sql: &str) -> String {
    let result = node.sql(sql);
    let rows = result["rows"].as_array().unwrap().iter();
    let cells = rows.map(|row| &row.as_array().unwrap().last().unwrap()["value"]);
    cells
        .map(|cell| cell.as_str().map_or(cell.to_string(), String::from))
        .collect::<Vec<_>>()
        .join(", ")
}

/// The column names and the rows of a statement.
fn result(session: &mut Session, sql: &str) -> (Vec<String>, Vec<Vec<Value>>) {
    let mut outcome = wait(session.run(program(&[sql]), &RequestOptions::default())).unwrap();
    match outcome.steps.remove(0) {
        StepOutcome::Done(done) => {
            (done.columns.into_iter().map(|it| it.name).collect(), done.rows)
        }
        other => panic!("{sql}: {other:?}"),
    }
}

/// The same from plain SQLite.
fn plain_result(db: &rusqlite::Connection, sql: &str) -> (Vec<String>, Vec<Vec<Value>>) {
    let mut statement = db.prepare(sql).unwrap();
    let columns: Vec<String> = statement.column_names().map(String::from).collect();
    let convert = |value| match value {
        PlainValue::Null => Value::Null,
        PlainValue::Integer(number) => Value::Integer(number),
        PlainValue::Real(number) => Value::Real(number),
        PlainValue::Text(text) => Value::Text(text),
        PlainValue::Blob(bytes) => Value::Blob(bytes),
    };
    let rows = statement
        .query_map([], |row| (0..columns.len()).map(|i| row.get(i).map(convert)).collect());
    let rows = rows.unwrap().map(Result::unwrap).collect();
    (columns, rows)
}
