//! What a copy says when it is asked: rows that compare exactly.

use std::fmt;

use syncline_base::change::Value;

/// A cell. Two are equal if their types and every byte are; -0.0 is 0.0, as SQLite shows it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cell {
    Null,
    Integer(i64),
    /// Its bits.
    Real(u64),
    Text(String),
    Blob(Vec<u8>),
}

pub type Row = Vec<Cell>;
/// The rows of a query, or why there are none.
pub type Answer = Result<Vec<Row>, String>;

impl Cell {
    pub fn real(value: f64) -> Cell {
        Cell::Real(if value == 0.0 { 0 } else { value.to_bits() })
    }

    /// As text; empty if it is none.
    pub fn text(&self) -> &str {
        if let Cell::Text(text) = self { text } else { "" }
    }

    pub fn integer(&self) -> i64 {
        if let Cell::Integer(number) = self { *number } else { 0 }
    }
}

impl From<Value> for Cell {
    fn from(value: Value) -> Cell {
        match value {
            Value::Null => Cell::Null,
            Value::Integer(number) => Cell::Integer(number),
            Value::Real(real) => Cell::real(real),
            Value::Text(text) => Cell::Text(text),
            Value::Blob(bytes) => Cell::Blob(bytes),
        }
    }
}

impl From<rusqlite::types::Value> for Cell {
    fn from(value: rusqlite::types::Value) -> Cell {
        use rusqlite::types::Value;
        match value {
            Value::Null => Cell::Null,
            Value::Integer(number) => Cell::Integer(number),
            Value::Real(real) => Cell::real(real),
            Value::Text(text) => Cell::Text(text),
            Value::Blob(bytes) => Cell::Blob(bytes),
        }
    }
}

/// Shortened: for people who look for a difference.
impl fmt::Debug for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cell::Null => write!(f, "NULL"),
            Cell::Integer(number) => write!(f, "{number}"),
            Cell::Real(bits) => write!(f, "{:?}", f64::from_bits(*bits)),
            Cell::Text(text) => write!(f, "{:?}", text.chars().take(300).collect::<String>()),
            Cell::Blob(bytes) if bytes.len() <= 60 => write!(f, "b\"{}\"", bytes.escape_ascii()),
            Cell::Blob(bytes) => {
                write!(f, "b\"{}\"… {} bytes", bytes[..60].escape_ascii(), bytes.len())
            }
        }
    }
}
