//! Describes a SQLite table's triggers, and its indexes that are not unique.

use rusqlite::Connection;
use syncline_base::error::Result;

use super::catalogue;
use super::describe::rows;
use super::schema_text::LossySql;
use crate::endpoint::Engine;
use crate::endpoint::ddl::tokens::{DdlToken, tokenize};
use crate::endpoint::table::{Index, IndexColumn, TableDetails, Trigger};

const INDEXES: &str = "SELECT name, partial FROM pragma_index_list(?) \
    WHERE NOT \"unique\" AND name NOT GLOB '_syncline_*' ORDER BY name";
const COLUMNS: &str =
    "SELECT name, \"desc\", upper(coll) FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno";
const TRIGGERS: &str =
    "SELECT name, sql FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE";

pub(super) fn details(connection: &Connection, table: &str) -> Result<TableDetails> {
    let mut details = TableDetails::default();
    for (name, is_partial) in rows::<(String, bool)>(connection, INDEXES, &[table])? {
        let sql = catalogue::statement(connection, &name)?.map(|it| it.sql).unwrap_or_default();
        let parts: Vec<(Option<String>, bool, String)> = rows(connection, COLUMNS, &[&name])?;
        // Without a COLLATE clause, an index has the collations of its columns.
        let has_own_collation = parts.iter().any(|(.., collation)| collation != "BINARY")
            && sql.to_ascii_uppercase().contains("COLLATE");
        // An expression has no name.
        let columns = parts
            .into_iter()
            .map(|(name, is_descending, _)| Some(IndexColumn { name: name?, is_descending }));
        match columns.collect() {
            Some(columns) if !is_partial && !has_own_collation => {
                details.indexes.push(Index { name, columns })
            }
            _ => details.unsupported.push(format!("an index ({sql})")),
        }
    }
    for (name, sql) in rows::<(LossySql, LossySql)>(connection, TRIGGERS, &[table])? {
        let tokens = tokenize(&sql.sql, Engine::Sqlite).unwrap_or_default();
        let head = || tokens.iter().take_while(|it| !it.is("ON"));
        let mut events = vec!["AFTER", "INSERT", "UPDATE", "DELETE"];
        events.retain(|word| head().any(|it| it.is(word)));
        let is_on_update = events.contains(&"UPDATE");
        let is_assignment = |it: &&[DdlToken]| {
            (it[0].is("SET") || it[0] == DdlToken::Sign(",")) && it[2] == DdlToken::Sign("=")
        };
        let assigned = tokens.windows(3).filter(|it| is_on_update && is_assignment(it));
        let on_update = assigned.filter_map(|it| it[1].name()).map(String::from).collect();
        let events = events.join(" ");
        details.triggers.push(Trigger { name: name.sql, events, disable: None, on_update });
    }
    Ok(details)
}
