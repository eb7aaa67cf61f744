//! The counters of AUTOINCREMENT tables.

use rusqlite::{Connection, TransactionBehavior};
use syncline_base::error::Result;

use super::describe::rows;
use super::failure::failed;
use crate::endpoint::Counter;

/// A table has no row in `sqlite_sequence` before its first insert, so the list comes from the schema.
const KEY_COLUMNS: &str = "SELECT t.name, c.name, \
    (SELECT coalesce(max(CAST(seq AS INTEGER)), 0) FROM sqlite_sequence s WHERE s.name = t.name) \
    FROM sqlite_schema t CROSS JOIN pragma_table_xinfo(t.name) c \
    WHERE t.type = 'table' AND t.rootpage > 0 AND t.sql LIKE '%autoincrement%' \
    AND t.name NOT LIKE '\\_syncline\\_%' ESCAPE '\\' AND c.pk = 1 ORDER BY 1";

pub(super) fn list(connection: &Connection) -> Result<Vec<Counter>> {
    let mut counters = Vec::new();
    let exists = "SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence'";
    if rows::<(i64,)>(connection, exists, &[])?.is_empty() {
        return Ok(counters);
    }
    for (table, column, last) in rows::<(String, String, i64)>(connection, KEY_COLUMNS, &[])? {
        let (.., is_autoincrement) =
            connection.column_metadata(None, table.as_str(), column.as_str()).map_err(failed)?;
        if is_autoincrement {
            counters.push(Counter::of_table(table, column, Some(i128::from(last) + 1)));
        }
    }
    Ok(counters)
}

pub(super) fn advance(connection: &mut Connection, counter: &Counter) -> rusqlite::Result<()> {
    let last = counter.next.and_then(|next| i64::try_from(next.saturating_sub(1)).ok());
    let Some(last) = last else { return Ok(()) };
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let update = "UPDATE sqlite_sequence SET seq = max(seq, ?2) WHERE name = ?1";
    if transaction.execute(update, (&counter.name, last))? == 0 {
        transaction
            .execute("INSERT INTO sqlite_sequence VALUES (?1, ?2)", (&counter.name, last))?;
    }
    transaction.commit()
}
