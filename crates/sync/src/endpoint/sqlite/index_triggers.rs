//! Keeps B's full-text and R-Tree indexes in step with the rows that `sync` writes.
//!
//! Applications maintain such indexes with triggers, and `sync` writes with triggers off. An index with external content
//! would then be corrupt. TEMP triggers still fire. So for the time of a batch, each trigger gets a TEMP copy that has
//! only the statements which write an index. Rows and index commit together.
//!
//! Left out, with a warning: indexes without triggers, and those that need the application's functions or tokenizer.
//! Also those with several triggers for one event, since TEMP triggers fire in no fixed order; and those whose triggers
//! read a table or are fired by another trigger, since `sync` writes rows in another order than the application did.

use std::collections::HashSet;

use rusqlite::Connection;
use syncline_base::change::quoted;
use syncline_base::error::Result;
use syncline_base::sqlite_format::sql::{ModuleCall, ModuleKind, SqlToken, tokens};

use super::describe::{rows, texts, virtual_statements};
use super::failure::failed;
use super::schema_text::LossySql;
use crate::endpoint::Table;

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
        let indexes = virtual_statements(connection)?;
        let triggers = if indexes.is_empty() { Vec::new() } else { Trigger::all(connection)? };
        for (index, statement) in indexes {
            // The shadow tables of an unknown module are synced as ordinary tables.
            let call = ModuleCall::of(&statement.sql).filter(|it| it.kind() != ModuleKind::Unknown);
            let Some(call) = call else { continue };
            let definitions = definitions(&triggers, table, &index);
            let is_unmaintained = if !reaches(&triggers, table, &index) {
                call.option("content").is_some_and(|content| content.eq_ignore_ascii_case(table))
            } else {
                !are_self_contained(&triggers, &index)
                    || share_an_event(&definitions)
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

/// The table's triggers that write `index`, each from after its name, and without their other statements.
fn definitions(triggers: &[Trigger], table: &str, index: &str) -> Vec<String> {
    let own = triggers.iter().filter(|it| it.table.eq_ignore_ascii_case(table) && it.writes(index));
    own.map(|it| it.only_writes_to(index)).collect()
}

/// Whether a write to `table` can change `index`, through any number of triggers.
fn reaches(triggers: &[Trigger], table: &str, index: &str) -> bool {
    let mut sources = HashSet::new();
    let mut pending = vec![index];
    while let Some(target) = pending.pop() {
        for trigger in triggers.iter().filter(|it| it.writes(target)) {
            if sources.insert(trigger.table.to_ascii_lowercase()) {
                pending.push(&trigger.table);
            }
        }
    }
    sources.contains(&table.to_ascii_lowercase())
}

/// Whether every write to `index` follows from one changed row alone.
fn are_self_contained(triggers: &[Trigger], index: &str) -> bool {
    triggers.iter().filter(|it| it.writes(index)).all(|trigger| {
        let is_nested = triggers.iter().any(|other| other.writes(&trigger.table));
        !is_nested && !trigger.may_end_early && !reads_beyond_row(&trigger.only_writes_to(index))
    })
}

fn reads_beyond_row(sql: &str) -> bool {
    const STATE_FUNCTIONS: [&str; 3] = ["last_insert_rowid", "changes", "total_changes"];
    tokens(sql).zip(tokens(sql).skip(1)).any(|(word, next)| {
        if next.text == "(" {
            return STATE_FUNCTIONS.iter().any(|name| word.is(name));
        }
        // Without a parenthesis, IN is followed by a table.
        word.is("IN") || (next.is("FROM") && !word.is("DELETE") && !word.is("DISTINCT"))
    })
}

struct Trigger {
    /// The table or view whose changes fire the trigger.
    table: String,
    /// The text between the name and BEGIN.
    event: String,
    /// Each statement that writes: its target, and its text.
    statements: Vec<(String, String)>,
    /// Whether it has `RAISE(IGNORE)`.
    may_end_early: bool,
}

impl Trigger {
    fn all(connection: &Connection) -> Result<Vec<Trigger>> {
        let sql = "SELECT tbl_name, sql FROM sqlite_schema WHERE type = 'trigger'";
        let found: Vec<(LossySql, LossySql)> = rows(connection, sql, &[])?;
        Ok(found.iter().filter_map(|(table, text)| Trigger::parse(&table.sql, &text.sql)).collect())
    }

    fn parse(table: &str, sql: &str) -> Option<Trigger> {
        const VERBS: [&str; 7] =
            ["INSERT", "REPLACE", "UPDATE", "DELETE", "SELECT", "VALUES", "WITH"];
        let words: Vec<SqlToken<'_>> = tokens(sql).collect();
        // BEGIN can also be a name.
        let begin = words
            .windows(2)
            .rposition(|it| it[0].is("BEGIN") && VERBS.iter().any(|verb| it[1].is(verb)))?;
        let mut statements = Vec::new();
        for statement in words[begin + 1..].split_inclusive(|word| word.text == ";") {
            if let Some(target) = written_table(statement) {
                let text = &sql[statement.first()?.start..statement.last()?.end()];
                statements.push((target, text.to_owned()));
            }
        }
        // SQLite stores `CREATE TRIGGER name`, without IF NOT EXISTS or a schema.
        let event = sql.get(words.get(3)?.start..words[begin].start)?.to_owned();
        let may_end_early = words.windows(3).any(|it| it[0].is("RAISE") && it[2].is("IGNORE"));
        Some(Trigger { table: table.to_owned(), event, statements, may_end_early })
    }

    fn writes(&self, table: &str) -> bool {
        self.statements.iter().any(|(target, _)| target.eq_ignore_ascii_case(table))
    }

    fn only_writes_to(&self, index: &str) -> String {
        let kept = self.statements.iter().filter(|(target, _)| target.eq_ignore_ascii_case(index));
        let body: String = kept.map(|(_, text)| text.as_str()).collect();
        format!("{} BEGIN {body} END", self.event)
    }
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
