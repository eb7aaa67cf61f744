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
