//! Output to terminals and pipes.
//!
//! Names and values from a database or another node may contain terminal control sequences. So all output is escaped
//! here, except [data](print_data) that goes to a file or a pipe, and [screens](draw). A closed pipe (`| head`) is not an
//! error. Messages may quote a connection string, so everything on standard error is also redacted.

use std::borrow::Cow;
use std::io::{ErrorKind, IsTerminal, Write};

use serde_json::{Value as Json, json};
use syncline_base::change::{Timestamp, Value};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::redact;

pub(crate) use syncline_base::quoting::printable;

/// Writes to standard output, ignoring a closed pipe.
pub(crate) fn print(text: &str) -> Result<()> {
    try_print(text).map(drop)
}

/// Writes to standard output. Returns false if the pipe is closed.
pub(crate) fn try_print(text: &str) -> Result<bool> {
    draw(&escape_controls(text))
}

/// Writes rows or SQL, which a file or a pipe must get unchanged.
pub(crate) fn print_data(text: &str) -> Result<()> {
    try_print_data(text).map(drop)
}

pub(crate) fn try_print_data(text: &str) -> Result<bool> {
    if std::io::stdout().is_terminal() { try_print(text) } else { draw(text) }
}

/// Writes control sequences as they are. The caller has escaped the text between them.
pub(crate) fn draw(text: &str) -> Result<bool> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            let what = format!("the output could not be written: {error}");
            Err(Error::storage(codes::OUTPUT_FAILED, what)
                .hint("free space on the disk that receives the output")
                .source(error))
        }
        written => Ok(written.is_ok()),
    }
}

pub(crate) fn print_line(line: impl std::fmt::Display) -> Result<()> {
    print(&format!("{line}\n"))
}

/// Writes a line to standard error, without passwords and tokens. Ignores failures.
pub(crate) fn note(line: impl std::fmt::Display) {
    note_redacted(&redact(&line.to_string()));
}

/// For JSON whose strings are redacted already. Redacting the whole line could remove its quotes.
pub(super) fn note_redacted(line: &str) {
    let _ = writeln!(std::io::stderr(), "{}", escape_controls(line));
}

/// An error as a line of `--json`.
pub(super) fn error_json(kind: &str, error: &Error) -> Json {
    let (message, hint) = (redact(error.message()), redact(error.hint_text()));
    json!({"type": kind, "code": error.code(), "message": message, "hint": hint})
}

/// Escapes control characters other than line ends and tabs. A JSON text keeps its meaning.
pub(crate) fn escape_controls(text: &str) -> Cow<'_, str> {
    let is_unsafe = |c: char| c.is_control() && c != '\n' && c != '\t';
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::new();
    for c in text.chars() {
        if !is_unsafe(c) {
            escaped.push(c);
        } else if c < ' ' {
            escaped.extend(c.escape_debug());
        } else {
            // JSON may contain these unescaped, so they get its notation.
            escaped += &format!("\\u{:04x}", u32::from(c));
        }
    }
    Cow::Owned(escaped)
}

/// Formats a timestamp in whole seconds.
pub(crate) fn short(at: Timestamp) -> String {
    let text = at.to_string();
    text.split_once('.').map_or(text.clone(), |(text, _)| format!("{text}Z"))
}

/// A value that fits on a line. Texts are quoted: `"1"` is not 1, nor is `"NULL"` NULL.
pub(crate) fn shown(value: &Value) -> String {
    const WIDEST: usize = 60;
    let text = match value {
        Value::Text(text) => format!("{text:?}"),
        Value::Real(real) => format!("{real:?}"),
        other => syncline_sync::show(other),
    };
    match text.char_indices().nth(WIDEST) {
        Some((at, _)) => format!("{}… ({} characters)", &text[..at], text.chars().count()),
        None => text,
    }
}

/// Converts a value to JSON. Blobs become hex strings, and non-finite numbers become strings.
pub(crate) fn json_value(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Integer(i) => json!(i),
        Value::Real(r) if r.is_nan() => json!("NaN"),
        Value::Real(r) if r.is_infinite() => json!(if *r > 0.0 { "Infinity" } else { "-Infinity" }),
        Value::Real(r) => json!(r),
        Value::Text(text) => json!(text),
        Value::Blob(_) => json!(syncline_sync::show(value)),
    }
}

/// Such as `40 KiB` or `1.5 GiB`.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        ..0x10_0000 => format!("{} KiB", bytes.div_ceil(1024)),
        0x10_0000..0x4000_0000 => format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)),
        _ => format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_look_alike_are_told_apart() {
        let values = [
            Value::Null,
            Value::Text("NULL".into()),
            Value::Integer(1),
            Value::Real(1.0),
            Value::Text("1".into()),
            Value::Blob(b"1".to_vec()),
            Value::Text("x'31'".into()),
        ];
        let all: std::collections::HashSet<String> = values.iter().map(shown).collect();
        assert_eq!(all.len(), values.len(), "{all:?}");
    }

    #[test]
    fn what_json_has_not_is_no_null() {
        for (real, text) in
            [(f64::INFINITY, "Infinity"), (f64::NEG_INFINITY, "-Infinity"), (f64::NAN, "NaN")]
        {
            assert_eq!(json_value(&Value::Real(real)), json!(text));
        }
    }

    #[test]
    fn escaped_json_means_the_same() {
        let value = json!({"a\u{9b}": "\\\u{7f}\u{1b}\n"});
        let escaped = escape_controls(&value.to_string()).into_owned();
        assert!(!escaped.contains(char::is_control), "{escaped:?}");
        assert_eq!(serde_json::from_str::<Json>(&escaped).unwrap(), value);
    }

    #[test]
    fn nothing_moves_the_cursor() {
        let text = "a\u{1b}[2Jb\nc\u{9b}d";
        for shown in [printable(text), shown(&Value::Text(text.into()))] {
            assert!(!shown.chars().any(char::is_control), "{shown}");
        }
        assert_eq!(printable("Größe 5"), "Größe 5");
    }
}
