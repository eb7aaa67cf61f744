//! The result of a statement in a session and in plain SQLite, in one form.

use rusqlite::types::Value as PlainValue;
use syncline_base::change::Value;
use syncline_engine::{RequestOptions, Session, StepOutcome};

use super::engine::{program, wait};

/// The column names and the rows of a statement.
pub fn result(session: &mut Session, sql: &str) -> (Vec<String>, Vec<Vec<Value>>) {
    let mut outcome = wait(session.run(program(&[sql]), &RequestOptions::default())).unwrap();
    match outcome.steps.remove(0) {
        StepOutcome::Done(done) => {
            (done.columns.into_iter().map(|it| it.name).collect(), done.rows)
        }
        other => panic!("{sql}: {other:?}"),
    }
}

/// The same from plain SQLite.
pub fn plain_result(db: &rusqlite::Connection, sql: &str) -> (Vec<String>, Vec<Vec<Value>>) {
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
