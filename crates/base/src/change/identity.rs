//! The columns by which a row is known, and when two of their values count as one.

use std::borrow::Cow;

use super::affinity::Affinity;
use super::value::Value;

/// SQLite's built-in collations. Clients cannot add others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Collation {
    Binary,
    NoCase,
    RTrim,
}

impl Collation {
    pub fn named(name: &str) -> Collation {
        match name.to_ascii_uppercase().as_str() {
            "NOCASE" => Collation::NoCase,
            "RTRIM" => Collation::RTrim,
            _ => Collation::Binary,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Collation::Binary => "BINARY",
            Collation::NoCase => "NOCASE",
            Collation::RTrim => "RTRIM",
        }
    }

    /// One of the texts that are equal to `text`; the same for all of them.
    fn canonical(self, text: &str) -> Cow<'_, str> {
        match self {
            Collation::Binary => text.into(),
            Collation::RTrim => text.trim_end_matches(' ').into(),
            Collation::NoCase => {
                // After a NUL, only the length counts.
                let compared = text.split('\0').next().unwrap_or_default();
                (compared.to_ascii_lowercase() + &"\0".repeat(text.len() - compared.len())).into()
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct IdentityColumn {
    /// In a row of the table that has the [`Identity`].
    pub place: usize,
    /// For a reference, both are the parent's. A table's own values need no conversion, and have `Blob`.
    pub affinity: Affinity,
    pub collation: Collation,
}

impl IdentityColumn {
    /// Equal for all values that name one row.
    pub fn canonical<'a>(&self, row: &'a [Value]) -> Cow<'a, Value> {
        let value = &row[self.place];
        let converted = match (self.affinity, value) {
            (Affinity::Text, Value::Integer(number)) => Some(Value::Text(number.to_string())),
            (Affinity::Text, Value::Real(real)) => Some(Value::Text(format!("{real:?}"))),
            (Affinity::Integer | Affinity::Real | Affinity::Numeric, Value::Text(text)) => {
                number_in(text)
            }
            _ => None,
        };
        let value = converted.map_or(Cow::Borrowed(value), Cow::Owned);
        match &*value {
            Value::Real(real) if is_whole(*real) => Cow::Owned(Value::Integer(*real as i64)),
            Value::Text(text) if self.collation != Collation::Binary => {
                Cow::Owned(Value::Text(self.collation.canonical(text).into_owned()))
            }
            _ => value,
        }
    }
}

fn is_whole(real: f64) -> bool {
    real.fract() == 0.0 && real >= i64::MIN as f64 && real < i64::MAX as f64
}

fn number_in(text: &str) -> Option<Value> {
    let text = text.trim_ascii();
    if let Ok(whole) = text.parse() {
        return Some(Value::Integer(whole));
    }
    // Rust also reads "inf" and "NaN".
    let has_digit = text.contains(|letter: char| letter.is_ascii_digit());
    text.parse().ok().filter(|_| has_digit).map(Value::Real)
}

/// Whether two values are equal, or are one number as an integer and as a real.
pub fn is_same_value(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Integer(whole), Value::Real(real)) | (Value::Real(real), Value::Integer(whole)) => {
            is_whole(*real) && *real as i64 == *whole
        }
        _ => one == other,
    }
}

/// A table's key, other unique columns that foreign keys refer to, or a foreign key's own columns.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The same for a foreign key and what it refers to. For a key, it is the table's name.
    pub name: String,
    /// The table whose rows it names.
    pub table: String,
    pub columns: Vec<IdentityColumn>,
}
