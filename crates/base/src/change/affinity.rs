//! Affinities: what SQLite makes of values that are stored in a column.
//!
//! <https://www.sqlite.org/datatype3.html>, chapter 3.1.

use super::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Affinity {
    Integer,
    Text,
    Blob,
    Real,
    Numeric,
}

impl Affinity {
    /// By SQLite's rules, in their order.
    pub fn of(declared: &str) -> Affinity {
        let word = declared.to_ascii_uppercase();
        let has_any = |parts: &[&str]| parts.iter().any(|part| word.contains(part));
        match () {
            () if has_any(&["INT"]) => Affinity::Integer,
            () if has_any(&["CHAR", "CLOB", "TEXT"]) => Affinity::Text,
            () if word.is_empty() || has_any(&["BLOB"]) => Affinity::Blob,
            () if has_any(&["REAL", "FLOA", "DOUB"]) => Affinity::Real,
            () => Affinity::Numeric,
        }
    }

    /// Whether such a column is certain to store the value unchanged.
    pub fn keeps(self, value: &Value) -> bool {
        match value {
            Value::Null | Value::Blob(_) => true,
            Value::Integer(_) => self == Affinity::Integer,
            Value::Real(r) => self == Affinity::Real && !r.is_nan(),
            Value::Text(_) => self == Affinity::Text,
        }
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::Connection;

    fn stored(sql: &str) -> String {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(sql).unwrap();
        connection.query_row("SELECT typeof(b) || ' ' || b FROM t", [], |row| row.get(0)).unwrap()
    }

    /// Otherwise a stored log, or a node of the previous release, would give other digests.
    #[test]
    fn a_column_converts_values_as_in_earlier_releases() {
        for (declared, value, expected) in [
            ("INTEGER", "-0.0", "integer 0"),
            ("NUMERIC", "-0.0", "integer 0"),
            ("NUMERIC", "-9223372036854775808.0", "real -9.2233720368547758e+18"),
            ("REAL", "'Inf'", "text Inf"),
        ] {
            let sql = format!("CREATE TABLE t (b {declared}); INSERT INTO t VALUES ({value})");
            assert_eq!(stored(&sql), expected, "{sql}");
        }
    }

    #[test]
    fn old_rows_keep_their_value_of_an_added_column() {
        for (column, expected) in [
            ("TEXT DEFAULT 1.50", "text 1.50"),
            ("TEXT DEFAULT 1e2", "text 1e2"),
            ("DEFAULT 1.50", "real 1.5"),
            ("DEFAULT (CAST(1.50 AS TEXT))", "text 1.50"),
            ("DEFAULT (CAST('1e2' AS INTEGER))", "integer 100"),
        ] {
            let sql = format!("CREATE TABLE t AS SELECT 0 AS a; ALTER TABLE t ADD b {column}");
            assert_eq!(stored(&sql), expected, "{sql}");
        }
    }
}
