//! Our own index on a key with text, in the byte order in which rows are compared.
//!
//! The column keeps its collation, so the application's queries behave as before. Without this index, each slice of a
//! comparison would scan and sort the table.

use syncline_base::change::quoted;
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::session::{SyncSession, quote};
use crate::endpoint::Engine;
use crate::endpoint::ddl::table_name;

/// What the names of these indexes begin with.
pub(super) const ORDER_INDEX: &str = "_syncline_order_";

/// A statement that creates the index for a new table, unless its key already has that order.
pub(super) fn create_statement(table: &str, key: &[String]) -> String {
    let name = quote(&format!("{ORDER_INDEX}{:016x}", xxh3_64(table.as_bytes())));
    let table = quote(&table_name(table, Engine::Postgres));
    let key = key.iter().map(|column| quote(column)).collect::<Vec<_>>().join(", ");
    let body = format!(
        "DECLARE parts text; BEGIN \
         SELECT string_agg(quote_ident(a.attname) || CASE WHEN a.attcollation <> 0 THEN ' COLLATE {}' ELSE '' END, \
            ', ' ORDER BY k.place) INTO parts \
         FROM unnest(ARRAY[{key}]) WITH ORDINALITY k(name, place) \
         JOIN pg_attribute a ON a.attrelid = {table}::regclass AND a.attname = k.name \
         LEFT JOIN pg_collation l ON l.oid = a.attcollation JOIN pg_database e ON e.datname = current_database() \
         HAVING bool_or(NOT ({}) AND a.atttypid IN ('text'::regtype, 'varchar'::regtype, 'bpchar'::regtype)); \
         IF parts IS NOT NULL THEN EXECUTE format('CREATE INDEX %I ON %s (%s)', {name}, {table}, parts); END IF; END",
        quoted("C"),
        IS_BYTEWISE
    );
    format!("DO {}", quote(&body))
}

/// SQL for whether the collation `l` in the database `e` compares texts as their bytes.
pub(super) const IS_BYTEWISE: &str = "l.collname IN ('C', 'POSIX') OR l.collprovider = 'd' \
    AND e.datcollate IN ('C', 'POSIX') AND coalesce(to_jsonb(e) ->> 'datlocprovider', 'c') = 'c'";

/// The statements that drop the indexes of these tables.
pub(super) fn drop_statements(session: &mut SyncSession, oids: &[String]) -> Result<Vec<String>> {
    let rows = session.rows(&format!(
        "SELECT 'DROP INDEX ' || indexrelid::regclass FROM pg_index JOIN pg_class c ON c.oid = indexrelid \
         WHERE indrelid = ANY ('{{{}}}') AND starts_with(c.relname, '{ORDER_INDEX}')",
        oids.join(",")
    ))?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}
