//! Values in messages.

use syncline_base::change::Value;

/// A value in few words: long texts and blobs by their size.
pub(crate) fn short(value: &Value) -> String {
    const MOST: usize = 40;
    match value {
        Value::Null => "NULL".into(),
        Value::Integer(i) => i.to_string(),
        Value::Real(r) => r.to_string(),
        Value::Text(text) if text.chars().count() <= MOST => format!("{text:?}"),
        Value::Text(text) => format!("a text of {} bytes", text.len()),
        Value::Blob(blob) => format!("{} bytes", blob.len()),
    }
}
