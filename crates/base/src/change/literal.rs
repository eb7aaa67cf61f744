//! Values as SQL literals.

use super::hex;
use super::value::Value;

/// Renders a SQL literal that round-trips through any client.
pub fn literal(value: &Value) -> String {
    match value {
        Value::Null => "NULL".into(),
        // The number alone is read as a real, before its sign.
        Value::Integer(i64::MIN) => "(-9223372036854775807 - 1)".into(),
        Value::Integer(n) => n.to_string(),
        Value::Real(x) if x.is_infinite() => if *x > 0.0 { "9e999" } else { "-9e999" }.into(),
        Value::Real(x) => format!("{x:?}"),
        Value::Text(text) if text.contains(changeable) => {
            format!("CAST({} AS TEXT)", blob(text.as_bytes()))
        }
        Value::Text(text) => format!("'{}'", text.replace('\'', "''")),
        Value::Blob(bytes) => blob(bytes),
    }
}

/// Whether `c` may be altered in transit: line readers drop CR, SQLite stops at NUL, and terminals interpret other
/// control characters. LF is safe.
fn changeable(c: char) -> bool {
    c.is_control() && c != '\n'
}

fn blob(bytes: &[u8]) -> String {
    format!("x'{}'", hex::text(bytes))
}

/// Reads a value that a person has typed. What is not a literal counts as text, because a shell removes quotes.
pub fn parse_literal(text: &str) -> Value {
    let in_quotes =
        |text: &str| Some(text.strip_prefix('\'')?.strip_suffix('\'')?.replace("''", "'"));
    let bytes = || hex::bytes(&in_quotes(text.strip_prefix(['x', 'X'])?)?.to_ascii_lowercase());
    // `007` and `1.10` stay text, which a numeric column converts and a TEXT column keeps.
    let integer = text.parse::<i64>().ok().filter(|it| it.to_string() == text);
    let real = || text.parse::<f64>().ok().filter(|it| it.is_finite() && format!("{it:?}") == text);
    match text.to_ascii_lowercase().as_str() {
        "null" => Value::Null,
        "false" => Value::Integer(0),
        "true" => Value::Integer(1),
        _ => integer
            .map(Value::Integer)
            .or_else(|| real().map(Value::Real))
            .or_else(|| bytes().map(Value::Blob))
            .unwrap_or_else(|| Value::Text(in_quotes(text).unwrap_or_else(|| text.into()))),
    }
}

/// Whether the person expects SQL to compute a value, as with `CURRENT_DATE` or `datetime('now')`.
pub fn looks_computed(text: &str) -> bool {
    let text = text.trim().trim_start_matches('(').to_ascii_lowercase();
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    let (word, rest) = text.split_at(end);
    matches!(word, "current_date" | "current_time" | "current_timestamp")
        || (word.starts_with(char::is_alphabetic) && rest.starts_with('(') && rest.contains(')'))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// SQLite's own reading of decimal numbers decides whether a dump is exact: it must give back every bit.
    #[test]
    fn sqlite_reads_every_literal_as_the_value_it_was() {
        let db = rusqlite::Connection::open_in_memory().unwrap();
        let mut bits = 0x9e37_79b9_7f4a_7c15_u64;
        let mut wrong = 0;
        for n in 0..20_000_u64 {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            // Of every size, and those that people have.
            let x = if n % 2 == 0 { f64::from_bits(bits) } else { (bits >> 40) as f64 / 1000.0 };
            if !x.is_finite() || x == 0.0 {
                continue;
            }
            let sql = format!("SELECT {}", literal(&Value::Real(x)));
            let read: f64 = db.query_row(&sql, [], |row| row.get(0)).unwrap();
            wrong += usize::from(read.to_bits() != x.to_bits());
        }
        assert_eq!(wrong, 0, "reals that SQLite reads as another");
        for n in [0, -1, i64::MAX, i64::MIN] {
            let sql = format!("SELECT {}", literal(&Value::Integer(n)));
            assert_eq!(db.query_row(&sql, [], |row| row.get::<_, i64>(0)).unwrap(), n);
        }
        for text in ["", "a'b", "a\0b", "\n;--", "ü", "\r\n", "\t"] {
            let sql = format!("SELECT {}", literal(&Value::Text(text.into())));
            assert_eq!(db.query_row(&sql, [], |row| row.get::<_, String>(0)).unwrap(), text);
        }
    }
}
