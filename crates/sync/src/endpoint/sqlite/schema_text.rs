//! Reads the statements in `sqlite_schema`, which SQLite does not require to be UTF-8.

use rusqlite::types::{FromSql, FromSqlResult, ValueRef};
use syncline_base::sqlite_format::sql::tokens;

/// A statement in which U+FFFD replaces any invalid bytes.
pub struct LossySql {
    pub sql: String,
    /// No byte was replaced.
    pub(crate) is_exact: bool,
    /// False if a byte was replaced outside comments. Such a statement must not be run.
    pub keeps_meaning: bool,
}

impl FromSql for LossySql {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<LossySql> {
        let bytes = value.as_bytes()?;
        let sql = String::from_utf8_lossy(bytes).into_owned();
        let is_exact = sql.as_bytes() == bytes;
        let keeps_meaning =
            is_exact || !tokens(&sql).any(|token| token.text.contains(char::REPLACEMENT_CHARACTER));
        Ok(LossySql { sql, is_exact, keeps_meaning })
    }
}
