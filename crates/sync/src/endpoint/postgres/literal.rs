//! Canonical values as literals of SQL, and whether PostgreSQL's own comparison of them can be trusted.
//!
//! A value may be one that the column's type cannot hold, for the other side's can: a key of text, `2024-02-30`, a date
//! that is none. PostgreSQL would refuse the statement. Such a value has no literal, and the caller compares it
//! locally.

use syncline_base::change::{Value, ValueRef, hex, quoted};

use super::base::Base;
use super::canonical::is_text;
use super::relation::{ColumnStorage, Planned};
use super::session::quote;
use crate::endpoint::Type;
use crate::endpoint::canon::form;

/// The expression by which a column is read. What is read as text comes from its type's output function, as in `psql`
/// and in the log.
pub(super) fn selected((planned, storage): &Planned<'_>) -> String {
    let name = quoted(&planned.name);
    if !is_text(storage.base) {
        name
    } else if planned.is_printed {
        // `concat` calls that function, but turns NULL into an empty text. IS NOT NULL would look at a row's fields.
        format!("(CASE WHEN {name} IS DISTINCT FROM NULL THEN pg_catalog.concat({name}) END)")
    } else {
        format!("{name}::text")
    }
}

/// The expression by which a column's values have the order of their canonical keys; none if there is none.
pub(super) fn ordered(column @ (planned, storage): Planned<'_>) -> Option<String> {
    let selected = selected(&column);
    let exact = storage.base.is_exact(storage.digits, planned.agreed);
    match storage.base {
        _ if !exact => None,
        Base::Numeric if matches!(planned.agreed, Type::Number { .. }) => Some(selected),
        // Their canonical text does not compare as they do.
        Base::Numeric | Base::Json => None,
        Base::Other => Some(format!("{selected} COLLATE \"C\"")),
        Base::Text | Base::Char if !storage.bytewise => Some(format!("{selected} COLLATE \"C\"")),
        _ => Some(selected),
    }
}

/// Whether equal canonical values are equal to PostgreSQL, and the other way round but for case.
pub(super) fn is_comparable((planned, storage): Planned<'_>) -> bool {
    storage.base.is_exact(storage.digits, planned.agreed)
}

/// Whether of two values the lower one is nowhere the higher one under the agreed type: digits of a second that are
/// cut off make equal what was not, and no more.
pub(super) fn keeps_order((planned, storage): Planned<'_>) -> bool {
    matches!(
        (storage.base, planned.agreed),
        (Base::Timestamp | Base::Timestamptz, Type::Timestamptz { .. })
            | (Base::Timestamp, Type::Timestamp { .. })
    )
}

/// Whether the index of a key has the order of [`ordered`].
pub(super) fn is_indexed(column: &Planned<'_>) -> bool {
    let storage = column.1;
    match storage.base {
        Base::Text | Base::Char => storage.bytewise || storage.has_order_index,
        base => base != Base::Other,
    }
}

/// Whether the order is that of canonical keys for all values, and an index has it. (Of dates, those before
/// Christ come out of order.)
pub(super) fn is_total(column: &Planned<'_>) -> bool {
    use Base::{Date, Json, Time, Timestamp, Timestamptz};
    is_indexed(column) && !matches!(column.1.base, Date | Time | Timestamp | Timestamptz | Json)
}

/// The value's text for the type [`Base::literal`]; none if the type does not hold it.
pub(super) fn text(base: Base, value: &Value) -> Option<String> {
    match (base, value) {
        (Base::Bool, Value::Integer(0 | 1)) => Some(value_text(value)),
        (Base::Int2 | Base::Int4 | Base::Int8 | Base::Numeric, Value::Integer(_)) => {
            Some(value_text(value))
        }
        (Base::Float4 | Base::Float8, Value::Integer(_) | Value::Real(_)) => {
            Some(value_text(value))
        }
        (Base::Bytea, Value::Blob(_)) => Some(value_text(value)),
        (Base::Text | Base::Char | Base::Other, Value::Text(text)) if !text.contains('\0') => {
            Some(text.clone())
        }
        (_, Value::Text(text)) if is_of(base, text) => Some(text.clone()),
        _ => None,
    }
}

/// Whether the type may hold this value although it has no [`text`], so that only a scan finds it.
pub(super) fn needs_scan(base: Base, value: &Value) -> bool {
    let may_be_stored = match (base, value) {
        (Base::Date | Base::Timestamp | Base::Timestamptz, Value::Text(text)) => {
            text.ends_with(" BC") || text.find('-').is_some_and(|year_digits| year_digits > 4)
        }
        (Base::Time, Value::Text(text)) => text == "24:00:00",
        (Base::Numeric | Base::Json, _)
        | (Base::Text | Base::Char | Base::Other, Value::Blob(_)) => true,
        _ => false,
    };
    may_be_stored && text(base, value).is_none()
}

/// As PostgreSQL reads it.
pub(super) fn value_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Integer(i) => i.to_string(),
        Value::Real(r) if r.is_nan() => "NaN".into(),
        Value::Real(r) if r.is_infinite() => if *r > 0.0 { "Infinity" } else { "-Infinity" }.into(),
        Value::Real(r) => r.to_string(),
        Value::Text(text) => text.clone(),
        Value::Blob(blob) => format!(r"\x{}", hex::text(blob)),
    }
}

/// Whether a canonical text is one of this type. What conforms in a longer form conforms.
fn is_of(base: Base, text: &str) -> bool {
    let back = |longer: String, agreed: Type| matches!(form::conform(ValueRef::Text(&longer), agreed).as_ref(), Value::Text(t) if t == text);
    // PostgreSQL turns a leap second into the next minute.
    let even = !text.contains(":60");
    match base {
        Base::Date | Base::Timestamp | Base::Timestamptz
            if matches!(text, "infinity" | "-infinity") =>
        {
            true
        }
        Base::Uuid => text.len() == 36 && back(text.replace('-', ""), Type::Uuid),
        Base::Date => back(format!("{text} 00:00:00"), Type::Date),
        Base::Timestamp | Base::Timestamptz => {
            even && back(format!("{text}+00"), Type::Timestamptz { digits: 6 })
        }
        Base::Time => {
            let longer = if text.contains('.') { format!("{text}0") } else { format!("{text}.0") };
            even && text < "24"
                && text.find(':') == Some(2)
                && text.len() >= 8
                && back(longer, Type::Time { digits: 6 })
        }
        Base::Numeric => {
            let digits = |byte: u8| byte.is_ascii_digit() || matches!(byte, b'-' | b'.');
            text.bytes().all(digits) && back(format!("{text}e0"), Type::Decimal { exact: true })
        }
        _ => false,
    }
}

/// The value as SQL writes it, to be compared with what [`ordered`] orders by.
pub(super) fn of(storage: &ColumnStorage, value: &Value) -> Option<String> {
    let text = text(storage.base, value)?;
    let literal = format!("{}::{}", quote(&text), storage.base.literal());
    Some(match storage.base {
        Base::Other => format!("{literal} COLLATE \"C\""),
        // An explicit collation would prevent the use of the index, even an equal one.
        Base::Text | Base::Char if !storage.bytewise => format!("{literal} COLLATE \"C\""),
        _ => literal,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_type_holds_has_a_literal() {
        let of = |base: Base, text: &str| super::text(base, &Value::Text(text.into()));
        assert_eq!(of(Base::Date, "2024-02-29").as_deref(), Some("2024-02-29"));
        assert!(of(Base::Timestamp, "2024-02-29 10:00:00.5").is_some());
        assert!(of(Base::Time, "23:59:59").is_some());
        assert!(of(Base::Date, "infinity").is_some());
        assert!(of(Base::Timestamptz, "-infinity").is_some());
        assert!(of(Base::Numeric, "-0.5").is_some());
        assert!(of(Base::Uuid, "6ba7b810-9dad-11d1-80b4-00c04fd430c8").is_some());
        for (base, text) in [
            (Base::Date, "2023-02-29"),
            (Base::Date, "2024-02-29 00:00:00"),
            (Base::Date, "x"),
            (Base::Date, "Infinity"),
            (Base::Timestamp, "2024-02-29"),
            (Base::Timestamp, "2024-02-30 10:00:00"),
            (Base::Timestamp, "2024-02-29 10:00:60"),
            (Base::Time, "101:00:00"),
            (Base::Time, "-01:00:00"),
            (Base::Time, "7"),
            (Base::Numeric, "12a"),
            (Base::Numeric, ""),
            (Base::Uuid, "6ba7b810-9dad-11d1-80b4-00c04fd430cg"),
            (Base::Int8, "7"),
            (Base::Bool, "true"),
            (Base::Text, "a\0b"),
        ] {
            assert_eq!(of(base, text), None, "{base:?} {text:?}");
        }
    }
}
