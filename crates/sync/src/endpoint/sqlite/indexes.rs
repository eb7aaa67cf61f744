//! Describes the indexes of a SQLite table that are not unique.

use rusqlite::Connection;
use syncline_base::error::Result;

use super::catalogue;
use super::describe::rows;
use crate::endpoint::table::{Index, IndexColumn, TableDetails};

const INDEXES: &str = "SELECT name, partial FROM pragma_index_list(?) \
    WHERE NOT \"unique\" AND name NOT GLOB '_syncline_*' ORDER BY name";
const COLUMNS: &str =
    "SELECT name, \"desc\", upper(coll) FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno";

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
    Ok(details)
}
