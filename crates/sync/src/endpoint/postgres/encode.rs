//! Canonical values as the text that a column's input function reads.
//!
//! What the column would keep as another value is refused here: PostgreSQL rounds decimals and floats, cuts blanks from
//! a text, and takes the number 20240506 for a day, silently. Everything else that does not fit it refuses itself, but
//! for texts that it reads as timestamps or documents in its own way: those are read back ([`is_doubtful`]).

use syncline_base::change::{Value, ValueRef};
use syncline_base::error::{Error, Result};

use super::base::Base;
use super::canonical::MINUS_ZERO;
use super::failure::refused;
use super::interval;
use super::literal::value_text;
use super::relation::{Planned, Relation};
use crate::endpoint::canon::form::{self, uuid_bytes};
use crate::endpoint::{Type, short};

/// The text; none for NULL.
pub(super) fn written(
    relation: &Relation,
    column: Planned<'_>,
    value: &Value,
) -> Result<Option<String>> {
    let (planned, storage) = column;
    let cannot = |why: &str| {
        let what = format!("{}.{} ({}) {why}", relation.table.name, planned.name, planned.declared);
        Err(refused(what))
    };
    let value = match (storage.base, value) {
        (Base::Text | Base::Char, Value::Text(id)) if planned.agreed == Type::Uuid => {
            &Value::Text(form::uuid_text(id, storage.size))
        }
        _ => value,
    };
    match (storage.base, value) {
        (_, Value::Null) => Ok(None),
        (Base::Bytea, value) => match bytes_of(value, planned.agreed) {
            Some(bytes) => Ok(Some(value_text(&Value::Blob(bytes)))),
            None => cannot("holds bytes, and the value is not bytes"),
        },
        (_, Value::Blob(blob)) => match std::str::from_utf8(blob) {
            Ok(text) if planned.agreed == Type::Bytes => Ok(Some(text.to_owned())),
            _ => cannot("holds text, and the value is bytes"),
        },
        (Base::Other, Value::Integer(micros)) if storage.cast == "interval" => {
            Ok(Some(interval::text(*micros)))
        }
        (Base::Text | Base::Char, Value::Text(text)) if too_long(text, storage.size) => {
            cannot("is too short for the value")
        }
        (Base::Time | Base::Timestamp | Base::Timestamptz, Value::Text(text))
            if text.contains(":60") || text.contains(" 24:") =>
        {
            cannot("would store a later timestamp")
        }
        (Base::Numeric, value)
            if storage.scale.is_some_and(|scale| digits(value) > scale as usize) =>
        {
            cannot("keeps fewer digits after the decimal point than the value has")
        }
        (Base::Date | Base::Time | Base::Timestamp | Base::Timestamptz, value)
            if !matches!(value, Value::Text(_)) =>
        {
            cannot("holds timestamps, and the value is a number")
        }
        (_, value) if !gives_back(column, value) => {
            cannot(&format!("would not give back {}", short(value)))
        }
        // The fewest digits that give a double back may be those of another integer.
        (Base::Int2 | Base::Int4 | Base::Int8, Value::Real(r)) => Ok(Some(format!("{r:.0}"))),
        (_, value) => Ok(Some(value_text(value))),
    }
}

/// Whether a column of numbers, truth values or texts gives back what is written to it.
fn gives_back((planned, storage): Planned<'_>, value: &Value) -> bool {
    let agreed = planned.agreed;
    let is = |kept: ValueRef<'_>| *form::conform(kept, agreed) == *value;
    match (storage.base, value) {
        (Base::Bool, Value::Text(text)) => matches!(text.as_str(), "0" | "1"),
        (Base::Bool, value) => matches!(value, Value::Integer(0 | 1)),
        (Base::Int2 | Base::Int4 | Base::Int8, Value::Text(text)) => {
            text.parse().is_ok_and(|i| is(ValueRef::Integer(i)))
        }
        (Base::Int2 | Base::Int4 | Base::Int8, Value::Real(r)) => {
            r.fract() == 0.0 && is(ValueRef::Integer(*r as i64))
        }
        (Base::Float4 | Base::Float8, Value::Text(text)) if agreed == Type::Stored => {
            text == MINUS_ZERO
        }
        (Base::Float8, Value::Text(text)) => text.parse().is_ok_and(|r| is(ValueRef::Real(r))),
        (Base::Float8, value) => matches!(value, Value::Real(_)),
        (Base::Float4, Value::Text(text)) => {
            text.parse().is_ok_and(|r| is(ValueRef::Real(form::in_digits(r))))
        }
        (Base::Float4, value) => {
            matches!(value, Value::Real(r) if r.is_nan() || form::in_digits(*r as f32) == *r)
        }
        (Base::Numeric, Value::Text(text)) => match agreed {
            Type::Text { .. } | Type::Number { keeps_scale: true } => {
                is_own_decimal(text, storage.scale)
            }
            _ => form::is_plain_decimal(text),
        },
        (Base::Text | Base::Char | Base::Json, value) if !matches!(value, Value::Text(_)) => {
            is(ValueRef::Text(&value_text(value)))
        }
        _ => true,
    }
}

/// Whether a `numeric` with this many digits after the decimal point, or any, would be written like this.
fn is_own_decimal(text: &str, scale: Option<u32>) -> bool {
    let fraction = text.split_once('.').map(|(_, fraction)| fraction);
    let digits = fraction.map_or(0, str::len);
    let plain = match fraction {
        Some(_) => text.trim_end_matches('0').trim_end_matches('.'),
        None => text,
    };
    form::is_plain_decimal(plain)
        && fraction != Some("")
        && scale.is_none_or(|scale| digits == scale as usize)
}

/// Whether only PostgreSQL can tell what it makes of a value.
pub(super) fn is_doubtful((planned, storage): Planned<'_>, value: &Value) -> bool {
    let Value::Text(text) = value else { return false };
    match storage.base {
        Base::Date => {
            let day = text.strip_suffix(" 00:00:00").unwrap_or(text);
            !is_moment(day, "0000-00-00", 0)
        }
        Base::Time => !is_moment(text, "00:00:00", storage.digits),
        Base::Timestamp | Base::Timestamptz => {
            !is_moment(text, "0000-00-00 00:00:00", storage.digits)
        }
        Base::Json => {
            matches!(planned.agreed, Type::Json | Type::Document { .. })
                && !form::conforms(value.as_ref(), planned.agreed)
        }
        _ => false,
    }
}

/// Whether a text has digits where the pattern has zeros, is like it elsewhere, and goes on with no more than this many
/// digits of a second.
fn is_moment(text: &str, pattern: &str, digits: u8) -> bool {
    let Some((begin, rest)) = text.as_bytes().split_at_checked(pattern.len()) else { return false };
    let is_like = |(byte, like): (&u8, u8)| match like {
        b'0' => byte.is_ascii_digit(),
        like => *byte == like,
    };
    let is_fraction = match rest {
        [] => true,
        [b'.', fraction @ ..] => {
            fraction.len() <= usize::from(digits) && fraction.iter().all(u8::is_ascii_digit)
        }
        _ => false,
    };
    is_fraction && begin.iter().zip(pattern.bytes()).all(is_like)
}

/// The bytes that stand for a value in a column of bytes; none if it would come back as another one.
fn bytes_of(value: &Value, agreed: Type) -> Option<Vec<u8>> {
    match (value, agreed) {
        (Value::Blob(blob), _) => Some(blob.clone()),
        (Value::Integer(i @ 0..=1), Type::Boolean) => Some(vec![*i as u8]),
        (Value::Text(id), Type::Uuid) => uuid_bytes(id).or_else(|| Some(id.clone().into_bytes())),
        (Value::Text(text), Type::Json | Type::Document { .. }) => Some(text.clone().into_bytes()),
        _ => None,
    }
}

fn too_long(text: &str, size: Option<u32>) -> bool {
    size.is_some_and(|size| text.len() > size as usize && text.chars().count() > size as usize)
}

/// Digits after the decimal point.
fn digits(value: &Value) -> usize {
    value_text(value).split_once('.').map_or(0, |(_, fraction)| fraction.len())
}

/// Adds a row to `out` in the text format of COPY.
pub(super) fn add_row(out: &mut Vec<u8>, row: &[Option<String>]) {
    for (i, text) in row.iter().enumerate() {
        if i > 0 {
            out.push(b'\t');
        }
        let Some(text) = text else {
            out.extend(br"\N");
            continue;
        };
        // Without an early exit, this test is vectorized.
        if !text.bytes().fold(false, |found, byte| found | (byte == b'\\') | (byte <= b'\r')) {
            out.extend_from_slice(text.as_bytes());
            continue;
        }
        text.bytes().for_each(|byte| match byte {
            b'\\' => out.extend(br"\\"),
            b'\t' => out.extend(br"\t"),
            b'\n' => out.extend(br"\n"),
            b'\r' => out.extend(br"\r"),
            _ => out.push(byte),
        });
    }
    out.push(b'\n');
}

/// The values of a canonical row as texts.
pub(super) fn row(
    relation: &Relation,
    columns: &[Planned<'_>],
    values: &[Value],
) -> Result<Vec<Option<String>>> {
    let texts = columns.iter().zip(values).map(|(column, value)| written(relation, *column, value));
    texts.collect::<Result<_, Error>>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_told_from_what_only_looks_like_them() {
        let moment = |text: &str| is_moment(text, "0000-00-00 00:00:00", 3);
        assert!(moment("2024-05-06 07:08:09") && moment("2024-05-06 07:08:09.123"));
        for other in [
            "now",
            "2024-05-06",
            "2024-05-06 07:08:09.1234",
            "2024-05-06 07:08:09+02",
            "20240506 070809 123",
        ] {
            assert!(!moment(other), "{other}");
        }
    }

    #[test]
    fn a_decimal_is_its_own_text_with_the_zeros_of_its_column() {
        for (text, scale, is_own) in [
            ("1.50", Some(2), true),
            ("1.5", Some(2), false),
            ("1.10", None, true),
            ("100", Some(0), true),
            ("0.00", Some(2), true),
            ("01.5", None, false),
            ("1.", None, false),
            ("-0.00", Some(2), false),
            ("1e3", None, false),
            ("", None, false),
        ] {
            assert_eq!(is_own_decimal(text, scale), is_own, "{text}");
        }
    }
}
