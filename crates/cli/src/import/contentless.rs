//! Recovers the rows of an FTS5 index whose text is not in the file.
//!
//! The index knows each term's row, column and position. Joining the terms gives a text that most tokenizers split into
//! the same terms again. A stemmer may not, so a trial index must prove that terms, positions and row sizes are equal.
//! All of this happens in temporary tables.
//!
//! Left out: FTS4, which does not show positions, and values that `contentless_unindexed` stores.

use rusqlite::Connection;
use syncline_base::change::quoted;
use syncline_base::sqlite_format::sql::{ModuleCall, ModuleKind};

/// Returns a temporary table whose rows give the same index, if there are such rows. `sizes` is the index's quoted
/// `_docsize` table.
pub(super) fn recover(
    file: &Connection,
    name: &str,
    call: &ModuleCall<'_>,
    columns: &[String],
    sizes: Option<&str>,
) -> rusqlite::Result<Option<String>> {
    if call.kind() != ModuleKind::Fts5
        || call.option("contentless_unindexed").is_some_and(|it| it == "1")
    {
        return Ok(None);
    }
    let recovered = format!("temp.{}", quoted(&format!("syncline_text_{name}")));
    let names = columns.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
    for sql in [
        "DROP TABLE IF EXISTS temp.syncline_terms".to_owned(),
        "DROP TABLE IF EXISTS temp.syncline_trial_terms".to_owned(),
        "DROP TABLE IF EXISTS temp.syncline_trial".to_owned(),
        format!(
            "CREATE VIRTUAL TABLE temp.syncline_terms USING fts5vocab(main, {}, instance)",
            quoted(name)
        ),
        format!("CREATE TABLE {recovered} (rowid INTEGER PRIMARY KEY, {names})"),
        format!("INSERT INTO {recovered} {}", joined_terms(call, columns, sizes)),
        format!("CREATE VIRTUAL TABLE temp.syncline_trial USING {}", call.text),
        format!("INSERT INTO temp.syncline_trial (rowid, {names}) SELECT * FROM {recovered}"),
        "CREATE VIRTUAL TABLE temp.syncline_trial_terms USING fts5vocab(syncline_trial, instance)"
            .to_owned(),
    ] {
        file.execute(&sql, [])?;
    }
    let mut is_exact = are_equal(file, "*", "syncline_terms", "syncline_trial_terms")?;
    if let Some(sizes) = sizes {
        is_exact &= are_equal(file, "id, sz", sizes, "syncline_trial_docsize")?;
    }
    Ok(is_exact.then_some(recovered))
}

/// The query for each row's rowid and texts.
fn joined_terms(call: &ModuleCall<'_>, columns: &[String], sizes: Option<&str>) -> String {
    let overlaps = call.option("tokenize").is_some_and(|it| it.starts_with("trigram"));
    let parts = if overlaps { "iif(offset = 0, term, substr(term, -1)), ''" } else { "term, ' '" };
    let text = |column: &String| {
        let column = column.replace('\'', "''");
        format!(
            "group_concat({parts} ORDER BY offset) FILTER (WHERE col IS NULL OR col = '{column}')"
        )
    };
    let texts: Vec<String> = columns.iter().map(text).collect();
    // A row without terms still counts for the ranking.
    let all_rows = sizes.map(|sizes| format!("UNION ALL SELECT NULL, id, NULL, NULL FROM {sizes}"));
    format!(
        "SELECT doc, {} FROM (SELECT * FROM syncline_terms {}) GROUP BY doc",
        texts.join(", "),
        all_rows.unwrap_or_default()
    )
}

fn are_equal(file: &Connection, columns: &str, a: &str, b: &str) -> rusqlite::Result<bool> {
    let within =
        |a, b| format!("NOT EXISTS (SELECT {columns} FROM {a} EXCEPT SELECT {columns} FROM {b})");
    file.query_row(&format!("SELECT {} AND {}", within(a, b), within(b, a)), [], |row| row.get(0))
}
