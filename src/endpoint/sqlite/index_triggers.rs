//! Keeps B's full-text and R-Tree indexes in step with the rows that `sync` writes.
//!
//! Applications maintain such indexes with triggers, and `sync` writes with triggers off. An index with external content
//! would then be corrupt. TEMP triggers still fire. So for the time of a batch, each trigger gets a TEMP copy that has
//! only the statements which write an index. Rows and index commit together.
//!
//! Left out, with a warning: indexes without triggers, those that need the application's functions or tokenizer, and
//! those with several triggers for one event, since TEMP triggers fire in no fixed order.

use std::collections::HashSet;

use rusqlite::Connection;

use super::describe::{rows, texts, virtual_statements};
use super::failure::failed;
use super::schema_text::LossySql;
use crate::change::quoted;
use crate::endpoint::Table;
use crate::error::Result;
use crate::sqlite_format::sql::{ModuleCall, ModuleKind, SqlToken, tokens};

/// The TEMP triggers on one table. A rollback removes them too.
#[derive(Default)]
pub(super) struct IndexTriggers {
    names: Vec<String>,
    /// The indexes on the table that no trigger maintains.
    unmaintained: Vec<String>,
}

impl IndexTriggers {
    pub fn install(connection: &Connection, table: &str) -> Result<IndexTriggers> {
        assert!(!connection.is_autocommit(), "the triggers must not outlive a failure");
        let mut installed = IndexTriggers::default();
        for (index, statement) in virtual_statements(connection)? {
            // The shadow tables of an unknown module are synced as ordinary tables.
            let call = ModuleCall::of(&statement.sql).filter(|it| it.kind() != ModuleKind::Unknown);
            let Some(call) = call else { continue };
            let definitions = definitions(connection, table, &index)?;
            let is_unmaintained = if definitions.is_empty() {
                call.option("content").is_some_and(|content| content.eq_ignore_ascii_case(table))
            } else {
                share_an_event(&definitions)
                    || !installed.try_add(connection, table, &definitions)?
            };
            if is_unmaintained {
                installed.unmaintained.push(index);
            }
        }
        Ok(installed)
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub fn remove(mut self, connection: &Connection) -> Result<()> {
        self.truncate(connection, 0)
    }

    /// Adds all triggers of one index, or none if one of them cannot run here.
    fn try_add(
        &mut self,
        connection: &Connection,
        table: &str,
        definitions: &[String],
    ) -> Result<bool> {
        let before = self.names.len();
        for definition in definitions {
            let name = format!("_syncline_index_{}", self.names.len());
            connection
                .execute(&format!("CREATE TEMP TRIGGER {name} {definition}"), [])
                .map_err(failed)?;
            self.names.push(name);
        }
        let can_run = accepts_writes(connection, table)?;
        if !can_run {
            self.truncate(connection, before)?;
        }
        Ok(can_run)
    }

    fn truncate(&mut self, connection: &Connection, kept: usize) -> Result<()> {
        for name in self.names.drain(kept..) {
            connection.execute_batch(&format!("DROP TRIGGER temp.{name}")).map_err(failed)?;
        }
        Ok(())
    }
}

/// Names the indexes that writes to these tables would leave out of date.
pub(super) fn warnings(connection: &Connection, tables: &[Table]) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    if virtual_statements(connection)?.is_empty() {
        return Ok(warnings);
    }
    for Table { name, .. } in tables {
        connection.execute_batch("SAVEPOINT trial").map_err(failed)?;
        let installed = IndexTriggers::install(connection, name);
        connection.execute_batch("ROLLBACK TO trial; RELEASE trial").map_err(failed)?;
        for index in installed?.unmaintained {
            warnings.push(format!(
                "{name}: B has no triggers that sync can run to update the index {index}; \
                 if rows change, rebuild that index before you use it"
            ));
        }
    }
    Ok(warnings)
}

fn share_an_event(definitions: &[String]) -> bool {
    // BEFORE is the default. The rest begins like `AFTER UPDATE` or `UPDATE`.
    let event = |definition: &String| {
        let words = tokens(definition).filter(|word| !word.is("BEFORE"));
        let words = words.take_while(|word| !word.is("OF") && !word.is("ON"));
        words.map(|word| word.text.to_ascii_uppercase()).collect::<String>()
    };
    definitions.iter().map(event).collect::<HashSet<_>>().len() < definitions.len()
}

fn accepts_writes(connection: &Connection, table: &str) -> Result<bool> {
    let columns = texts(connection, "SELECT name FROM pragma_table_info(?)", &[table])?;
    let set: Vec<String> = columns.iter().map(|name| format!("{} = NULL", quoted(name))).collect();
    let table = quoted(table);
    let writes = [
        format!("INSERT INTO {table} DEFAULT VALUES"),
        format!("UPDATE {table} SET {}", set.join(", ")),
        format!("DELETE FROM {table}"),
    ];
    Ok(writes.iter().all(|sql| connection.prepare(sql).is_ok()))
}

/// The table's triggers that write `index`, each from after its name.
fn definitions(connection: &Connection, table: &str, index: &str) -> Result<Vec<String>> {
    let sql =
        "SELECT sql FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE";
    let triggers: Vec<(LossySql,)> = rows(connection, sql, &[table])?;
    Ok(triggers.iter().filter_map(|(trigger,)| only_writes_to(index, &trigger.sql)).collect())
}

fn only_writes_to(index: &str, trigger: &str) -> Option<String> {
    const VERBS: [&str; 7] = ["INSERT", "REPLACE", "UPDATE", "DELETE", "SELECT", "VALUES", "WITH"];
    let words: Vec<SqlToken<'_>> = tokens(trigger).collect();
    // BEGIN can also be a name.
    let begin = words
        .windows(2)
        .rposition(|it| it[0].is("BEGIN") && VERBS.iter().any(|verb| it[1].is(verb)))?;
    let mut body = String::new();
    for statement in words[begin + 1..].split_inclusive(|word| word.text == ";") {
        if written_table(statement).is_some_and(|table| table.eq_ignore_ascii_case(index)) {
            body += &trigger[statement.first()?.start..statement.last()?.end()];
        }
    }
    // SQLite stores `CREATE TRIGGER name`, without IF NOT EXISTS or a schema.
    let event = trigger.get(words.get(3)?.start..words[begin].start)?;
    (!body.is_empty()).then(|| format!("{event} BEGIN {body} END"))
}

fn written_table(statement: &[SqlToken<'_>]) -> Option<String> {
    let name = match statement {
        [verb, or, _, name, ..] if verb.is("UPDATE") && or.is("OR") => name,
        [verb, name, ..] if verb.is("UPDATE") => name,
        [verb, _, name, ..] if verb.is("DELETE") => name,
        _ => statement.iter().skip_while(|word| !word.is("INTO")).nth(1)?,
    };
    Some(name.unquoted()?.into_owned())
}
