//! Plans the import of a virtual table.
//!
//! A node lets no client write shadow tables, so the rows go through the module, with their rowids. A full-text index
//! with external content gets only the rows that it has in the file, since applications may index part of a table.

use rusqlite::Connection;
use syncline_base::change::quoted;
use syncline_base::sqlite_format::sql::{ModuleCall, ModuleKind};

use super::contentless;

/// How to fill a virtual table after it was created.
#[derive(Default)]
pub(super) struct VirtualRows {
    /// Empty if the table stores nothing.
    pub columns: Vec<String>,
    /// The rest of the query for these columns, after FROM.
    pub from: String,
    /// The statements that restore FTS5's settings, such as its ranking function.
    pub settings: Vec<String>,
}

/// Fails with the reason why the table cannot be imported.
pub(super) fn plan(
    file: &Connection,
    name: &str,
    call: &ModuleCall<'_>,
) -> Result<VirtualRows, String> {
    let rowid = match call.kind() {
        ModuleKind::Unknown => return Err(format!("a node lacks the module {}", call.module)),
        ModuleKind::Vocabulary => return Ok(VirtualRows::default()),
        ModuleKind::Fts5 | ModuleKind::Geopoly => Some("rowid"),
        ModuleKind::Fts4 => Some("docid"),
        // The first column is the rowid.
        ModuleKind::Rtree => None,
    };
    let rows = plan_rows(file, name, call, rowid).map_err(|error| error.to_string())?;
    rows.ok_or_else(|| "the indexed text cannot be read or recovered from the index".to_owned())
}

fn plan_rows(
    file: &Connection,
    name: &str,
    call: &ModuleCall<'_>,
    rowid: Option<&str>,
) -> rusqlite::Result<Option<VirtualRows>> {
    let declared = texts(file, "SELECT name FROM pragma_table_info(?1)", name)?;
    let Some(from) = row_source(file, name, call, &declared)? else { return Ok(None) };
    let columns =
        rowid.map(str::to_owned).into_iter().chain(declared).chain(call.option("languageid"));
    let mut settings = Vec::new();
    if call.kind() == ModuleKind::Fts5 {
        // The first search loads the tokenizer, which only the application may have.
        file.prepare(&format!("SELECT 1 FROM {}('word')", quoted(name)))?.exists([])?;
        let sql = format!(
            "SELECT format('INSERT INTO %s (%s, rank) VALUES (%Q, %s)', ?1, ?1, k, quote(v)) FROM {} WHERE k <> 'version'",
            quoted(&format!("{name}_config"))
        );
        settings = texts(file, &sql, &quoted(name))?;
    }
    Ok(Some(VirtualRows { columns: columns.collect(), from, settings }))
}

fn row_source(
    file: &Connection,
    name: &str,
    call: &ModuleCall<'_>,
    columns: &[String],
) -> rusqlite::Result<Option<String>> {
    let table = quoted(name);
    let first_row =
        file.prepare(&format!("SELECT * FROM {table}")).and_then(|mut it| it.exists([]));
    let Some(content) = call.option("content") else { return first_row.map(|_| Some(table)) };
    let sizes = format!("{name}_docsize");
    let sizes = file.table_exists(None, sizes.as_str())?.then(|| quoted(&sizes));
    if content.is_empty() || first_row.is_err() {
        return contentless::recover(file, name, call, columns, sizes.as_deref());
    }
    let indexed = sizes.map(|sizes| format!(" WHERE +rowid IN (SELECT rowid FROM {sizes})"));
    Ok(Some(table + &indexed.unwrap_or_default()))
}

fn texts(file: &Connection, sql: &str, argument: &str) -> rusqlite::Result<Vec<String>> {
    file.prepare(sql)?.query_map([argument], |row| row.get(0))?.collect()
}
