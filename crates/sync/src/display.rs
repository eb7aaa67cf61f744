//! Keys and values as text for people.

use syncline_base::change::{Value, hex};

use crate::endpoint::{Plan, canon};

/// Formats a key for display.
pub(crate) fn show_key(key: &[u8]) -> String {
    match canon::decode_key(key) {
        Ok(values) => values.iter().map(show).collect::<Vec<_>>().join(", "),
        // A keyless row is identified by its hash.
        Err(_) => format!("row {}", hex::text(key)),
    }
}

/// A key as text, by column.
pub(crate) fn named_key(plan: &Plan, key: &[u8]) -> Vec<(String, String)> {
    match canon::decode_key(key) {
        Ok(values) if values.len() == plan.key => {
            let names = plan.columns.iter().map(|column| column.name.clone());
            names.zip(values.iter().map(show)).collect()
        }
        _ => vec![("key".to_owned(), show_key(key))],
    }
}

/// Formats a value for display.
pub fn show(value: &Value) -> String {
    match value {
        Value::Null => "NULL".into(),
        Value::Integer(i) => i.to_string(),
        Value::Real(r) => r.to_string(),
        Value::Text(text) => text.clone(),
        Value::Blob(blob) => format!("x'{}'", hex::text(blob)),
    }
}
