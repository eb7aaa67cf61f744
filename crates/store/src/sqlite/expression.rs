//! Evaluates SQL over the two values `older` and `newer`, in an empty database.

use std::collections::HashMap;

use rusqlite::Connection;
use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::client::text::{has_word, is_single};
use super::connection::in_memory;
use super::raw::{Db, RawStatement};

/// A limit in steps of SQLite's machine, and not in time, so that every writer gives up at the same place.
const MOST_STEPS: i32 = 10_000_000;
const VARYING: &str = "random randomblob rand uuid uuid4 uuid7 uuidv4 uuidv7 current_time current_date current_timestamp";

pub struct Evaluator {
    statements: HashMap<String, RawStatement>,
    connection: Connection,
}

impl Evaluator {
    pub fn new() -> Result<Evaluator> {
        let mut connection = in_memory()?;
        connection
            .progress_handler(MOST_STEPS, Some(|| true))
            .map_err(super::codes::from_rusqlite)?;
        Ok(Evaluator { statements: HashMap::new(), connection })
    }

    pub fn prepare(&mut self, expression: &str) -> Result<&mut RawStatement> {
        if !self.statements.contains_key(expression) {
            let sql = format!("SELECT ({expression}\n) FROM (SELECT ?1 AS older, ?2 AS newer)");
            if !is_single(&sql, false)
                || VARYING.split(' ').any(|word| has_word(&sql, word))
                || sql.to_ascii_lowercase().contains("'now'")
            {
                return Err(failed(
                    "it must be one deterministic expression, without random numbers or the current time",
                ));
            }
            let statement =
                Db::of(&self.connection).prepare(&sql).map_err(|error| failed(error.message()))?;
            self.statements.insert(expression.into(), statement);
        }
        Ok(self.statements.get_mut(expression).expect("it was just prepared"))
    }

    pub(crate) fn evaluate(
        &mut self,
        expression: &str,
        older: &Value,
        newer: &Value,
    ) -> Result<Value> {
        let (statement, mut result) = (self.prepare(expression)?, Value::Null);
        statement.take_step_count();
        let ran = statement.rows(&[older.as_ref(), newer.as_ref()], |row| {
            row.value(0).map(|value| result = value.to_owned())
        });
        ran.map(|()| result).map_err(|error| failed(error.message()))
    }
}

fn failed(why: &str) -> Error {
    Error::invalid(codes::MERGE_RULE_FAILED, format!("a merge rule fails: {why}"))
        .hint("write last-writer, versions, sum, max, min, or SQL over `older` and `newer`")
}
