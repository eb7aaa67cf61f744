//! What a copy holds and runs: the sizes of its tables, and its slowest statements.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use serde::Serialize;
use syncline_base::change::layout::is_system_table;
use syncline_base::error::Result;
use syncline_store::sqlite::outline::{add_names, without_quoted_values};

use crate::database::Database;
use crate::state::slow_statements::SlowStatement;

/// Measuring reads every page, so a list gets only this much time for it.
const LIST_BUDGET: Duration = Duration::from_secs(1);

/// A table, view or index that clients can see.
#[derive(Serialize)]
pub struct SizedObject {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    /// The table of an index; otherwise its own name.
    table: String,
    /// None for a view or a virtual table, and if there was no time to measure it.
    bytes: Option<u64>,
}

impl Database {
    /// All objects, or one table with its indexes, which gets the time of a client's statement. Blocks on storage.
    pub fn sized_objects(&self, only: Option<&str>) -> Result<Vec<SizedObject>> {
        let budget = if only.is_some() { self.options().limits.statement } else { LIST_BUDGET };
        let deadline = Instant::now() + budget;
        self.with_reader(|reader| {
            let sql = "SELECT name, type, tbl_name, rootpage > 0 FROM main.sqlite_schema \
                       WHERE type <> 'trigger' AND tbl_name NOT GLOB '_syncline_*' \
                       AND tbl_name NOT GLOB 'sqlite_*' ORDER BY name";
            let all = reader.db.query_all(sql, &[], |row| {
                let (name, kind, table) = (row.text(0)?, row.text(1)?, row.text(2)?);
                let object = SizedObject {
                    name: name.into(),
                    kind: kind.into(),
                    table: table.into(),
                    bytes: None,
                };
                Ok((object, row.i64(3) != 0))
            })?;
            let mut objects = Vec::new();
            for (mut object, has_pages) in all {
                if is_system_table(&object.table) || only.is_some_and(|only| only != object.table) {
                    continue;
                }
                if has_pages {
                    object.bytes = reader.stored_bytes(&object.name, deadline)?;
                }
                objects.push(object);
            }
            Ok(objects)
        })
    }

    /// Slowest first. Blocks on storage.
    pub fn slow_statements(&self) -> Result<Vec<SlowStatement>> {
        let mut statements = self.shared().counters.slow_statements.recent(self.shared().now());
        if statements.iter().all(|statement| !statement.sql.contains('"')) {
            return Ok(statements);
        }
        let mut names = HashSet::new();
        self.with_reader(|reader| {
            reader.db.query("SELECT sql FROM main.sqlite_schema WHERE sql NOT NULL", &[], |row| {
                add_names(row.text(0)?, &mut names);
                Ok(())
            })
        })?;
        for statement in &mut statements {
            statement.sql = without_quoted_values(&statement.sql, &names);
        }
        Ok(statements)
    }
}
