//! Values under an agreed type: what an engine holds, in the one form that equal values share.
//!
//! An engine gives what it has, as a number, as text in the engine's ordinary form, or as bytes. Nothing is cut or
//! rounded to make it fit, except under [`Type::ANY_DIGITS`]. What the type cannot hold whole stays as it is: it differs from every value that conforms,
//! and the endpoint that is asked to store it refuses the row.

use std::borrow::Cow;

use syncline_base::change::{Value, ValueRef, decimal as doubles, hex};

use super::{json, moment};
use crate::endpoint::table::Type;

/// The canonical value; the same one where nothing needs to be done.
pub fn conform<'a>(value: ValueRef<'a>, agreed: Type) -> Cow<'a, Value> {
    Cow::Owned(conformed(value, agreed).unwrap_or_else(|| value.to_owned()))
}

/// Whether a value of this class may need another form under this type. The rest can be hashed as it is.
pub(crate) fn is_ready(value: ValueRef<'_>, agreed: Type) -> bool {
    use ValueRef::*;
    matches!(
        (value, agreed),
        (Null, _)
            | (_, Type::Stored)
            | (Integer(_), Type::Integer | Type::Number { .. })
            | (Text(_), Type::Text { padded: false })
            | (Real(_), Type::Real { single: false })
            | (Blob(_), Type::Bytes)
            | (Integer(0 | 1), Type::Boolean)
    )
}

/// Whether a value is one of this type, in whatever form.
pub(crate) fn conforms(value: ValueRef<'_>, agreed: Type) -> bool {
    conformed(value, agreed).is_some()
}

fn conformed(value: ValueRef<'_>, agreed: Type) -> Option<Value> {
    if value.is_null() {
        return Some(Value::Null);
    }
    match agreed {
        Type::Stored => None,
        Type::Integer => integer(value).map(Value::Integer),
        Type::Decimal { .. } => decimal(value).map(Value::Text),
        Type::Fixed { scale } => decimal(meant(value, scale)).map(Value::Text),
        Type::Real { single: false } => real(value).map(Value::Real),
        Type::Real { single: true } => single_real(value).map(Value::Real),
        Type::Text { padded } => text(value).map(|t| Value::Text(unpadded(t, padded))),
        Type::Bytes => bytes(value).map(Value::Blob),
        Type::Boolean => boolean(value).map(Value::Integer),
        Type::Timestamp { digits } | Type::Timestamptz { digits } => {
            moment::moment(text_in(value)?, digits).map(Value::Text)
        }
        Type::Date => moment::date(text_in(value)?).map(Value::Text),
        Type::Time { digits } => moment::time(text_in(value)?, digits).map(Value::Text),
        Type::Uuid => uuid(value).map(Value::Text),
        Type::Json => document(value, normal_decimal).map(Value::Text),
        // B may be SQLite, which stores a document that is only a number as that number.
        Type::Document { keeps_scale: true, .. } if text_in(value).is_some_and(json::is_number) => {
            document(value, normal_decimal).map(Value::Text)
        }
        Type::Document { keeps_scale: true, .. } => {
            document(value, scaled_decimal).map(Value::Text)
        }
        Type::Document { keeps_scale: false, .. } => {
            document(value, integer_or_double).map(Value::Text)
        }
        Type::Number { keeps_scale } => number(value, keeps_scale),
    }
}

/// SQLite makes a number of a document that is one.
fn document(value: ValueRef<'_>, number: json::NumberForm) -> Option<String> {
    match value {
        ValueRef::Integer(_) | ValueRef::Real(_) => json::canonical(&decimal(value)?, number),
        other => json::canonical(text_in(other)?, number),
    }
}

fn number(value: ValueRef<'_>, keeps_scale: bool) -> Option<Value> {
    let text = match value {
        ValueRef::Text(text) if keeps_scale => scaled_decimal(text)?,
        other => decimal(other)?,
    };
    Some(text.parse().map_or(Value::Text(text), Value::Integer))
}

/// A decimal as PostgreSQL keeps it: like [`normal_decimal`], but with the zeros at the end of its fraction.
fn scaled_decimal(text: &str) -> Option<String> {
    let mut scaled = normal_decimal(text)?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let scale = fraction_digits(mantissa) as i64 - exponent.parse::<i64>().ok()?;
    let kept = fraction_digits(&scaled);
    let missing = usize::try_from(scale).unwrap_or(0).saturating_sub(kept);
    if missing > 0 && kept == 0 {
        scaled.push('.');
    }
    scaled.extend(std::iter::repeat_n('0', missing));
    Some(scaled)
}

fn fraction_digits(text: &str) -> usize {
    text.split_once('.').map_or(0, |(_, fraction)| fraction.len())
}

/// A number as MySQL keeps it in a document: as a 64-bit integer, or else as a double, which it prints with a point.
fn integer_or_double(text: &str) -> Option<String> {
    let normal = normal_decimal(text)?;
    let is_integer = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
    Some(if is_integer || normal.contains('.') {
        normal
    } else if normal == "0" && text.starts_with('-') {
        "-0.0".into()
    } else {
        normal + ".0"
    })
}

fn text_in(value: ValueRef<'_>) -> Option<&str> {
    match value {
        ValueRef::Text(text) => Some(text),
        ValueRef::Blob(blob) => std::str::from_utf8(blob).ok(),
        _ => None,
    }
}

fn integer(value: ValueRef<'_>) -> Option<i64> {
    match value {
        ValueRef::Integer(i) => Some(i),
        // Beyond 2^53 a real is no one integer.
        ValueRef::Real(r) if r.fract() == 0.0 && r.abs() <= 9_007_199_254_740_992.0 => {
            Some(r as i64)
        }
        // 01234 is a postcode, and 1234 another one.
        ValueRef::Text(text) if is_spelled_as_integer(text) => text.parse().ok(),
        _ => None,
    }
}

fn is_spelled_as_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    text == "0" || !digits.starts_with(['0', '+'])
}

fn real(value: ValueRef<'_>) -> Option<f64> {
    match value {
        ValueRef::Integer(i) => Some(i as f64).filter(|r| *r as i128 == i128::from(i)),
        ValueRef::Real(r) => Some(r),
        other => {
            let text = text_in(other)?;
            let real: f64 = text.parse().ok()?;
            gives_back(&real, text).then_some(real)
        }
    }
}

/// Whether a double has all digits of this decimal.
pub(crate) fn is_double(text: &str) -> bool {
    real(ValueRef::Text(text)).is_some()
}

/// Every integer up to here is a float of 32 bits.
const SINGLE_INTEGERS: u64 = 1 << 24;

fn single_real(value: ValueRef<'_>) -> Option<f64> {
    let single = match value {
        ValueRef::Integer(i) => (i.unsigned_abs() <= SINGLE_INTEGERS).then_some(i as f32),
        ValueRef::Real(r) if r.is_nan() => Some(f32::NAN),
        ValueRef::Real(r) => {
            let single = r as f32;
            // 0.1 is what 32 bits have of it, and so is that as a double: 0.10000000149011612.
            (in_digits(single) == r || f64::from(single) == r).then_some(single)
        }
        other => {
            let text = text_in(other)?;
            text.parse().ok().filter(|single: &f32| gives_back(single, text))
        }
    };
    single.map(in_digits)
}

/// Whether a float has all digits of the decimal that it was read from.
fn gives_back(float: &impl ToString, text: &str) -> bool {
    normal_decimal(&float.to_string()) == normal_decimal(text)
}

/// The double with the digits that a float of 32 bits is written with.
pub(in crate::endpoint) fn in_digits(single: f32) -> f64 {
    single.to_string().parse().expect("floats can be read as they are written")
}

fn boolean(value: ValueRef<'_>) -> Option<i64> {
    match value {
        ValueRef::Integer(i) => (i == 0 || i == 1).then_some(i),
        ValueRef::Real(r) => (r == 0.0 || r == 1.0).then_some(r as i64),
        ValueRef::Blob(bits) => match bits {
            [0] => Some(0),
            [1] => Some(1),
            _ => None,
        },
        ValueRef::Text(text) => match text.to_ascii_lowercase().as_str() {
            "t" | "true" | "1" => Some(1),
            "f" | "false" | "0" => Some(0),
            _ => None,
        },
        ValueRef::Null => None,
    }
}

fn text(value: ValueRef<'_>) -> Option<String> {
    match value {
        ValueRef::Integer(i) => Some(i.to_string()),
        ValueRef::Real(r) => Some(r.to_string()),
        other => text_in(other).map(str::to_owned),
    }
}

fn unpadded(mut text: String, padded: bool) -> String {
    if padded {
        text.truncate(text.trim_end_matches(' ').len());
    }
    text
}

fn bytes(value: ValueRef<'_>) -> Option<Vec<u8>> {
    match value {
        ValueRef::Blob(blob) => Some(blob.to_vec()),
        ValueRef::Text(text) => Some(text.as_bytes().to_vec()),
        _ => None,
    }
}

/// A double is the shortest decimal that gives it back.
fn decimal(value: ValueRef<'_>) -> Option<String> {
    match value {
        ValueRef::Integer(i) => Some(i.to_string()),
        ValueRef::Real(r) => normal_decimal(&r.to_string()),
        other => normal_decimal(text_in(other)?),
    }
}

/// The decimal that a double stands for: what arithmetic made of it is no difference.
fn meant(value: ValueRef<'_>, scale: u32) -> ValueRef<'_> {
    match value {
        ValueRef::Real(real) => doubles::meant(real, scale).unwrap_or(value),
        _ => value,
    }
}

/// Whether a text is a decimal as its column writes it, with no zero, sign or exponent that this would lose.
pub(in crate::endpoint) fn is_plain_decimal(text: &str) -> bool {
    normal_decimal(text).is_some_and(|normal| normal == text)
}

/// A decimal number without exponent, without insignificant zeros, and without a sign on zero.
pub(crate) fn normal_decimal(text: &str) -> Option<String> {
    let lower = text.to_ascii_lowercase();
    match lower.trim_start_matches(['+', '-']) {
        "nan" => return Some("NaN".into()),
        "inf" | "infinity" => {
            return Some(if lower.starts_with('-') { "-Infinity" } else { "Infinity" }.into());
        }
        _ => {}
    }
    let (mantissa, exponent) = match lower.split_once('e') {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (lower.as_str(), 0),
    };
    let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = [whole, fraction].concat();
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    // More zeros than any engine keeps digits.
    if !is_number || exponent.abs() > 100_000 {
        return None;
    }
    let sign = if mantissa.starts_with('-') { "-" } else { "" };
    Some(placed(sign, digits, whole.len() as i64 + i64::from(exponent)))
}

/// Puts the point behind this many of the digits.
fn placed(sign: &str, mut digits: String, point: i64) -> String {
    let mut point = point;
    if point < 0 {
        digits.insert_str(0, &"0".repeat(point.unsigned_abs() as usize));
        point = 0;
    }
    while (digits.len() as i64) < point {
        digits.push('0');
    }
    let (whole, fraction) = digits.split_at(point as usize);
    let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    match (whole, fraction) {
        ("", "") => "0".into(),
        (whole, "") => format!("{sign}{whole}"),
        ("", fraction) => format!("{sign}0.{fraction}"),
        (whole, fraction) => format!("{sign}{whole}.{fraction}"),
    }
}

fn uuid(value: ValueRef<'_>) -> Option<String> {
    let hex = match value {
        ValueRef::Blob(bytes) if bytes.len() == 16 => hex::text(bytes),
        other => {
            let text = text_in(other)?.trim().trim_start_matches('{').trim_end_matches('}');
            text.replace('-', "").to_ascii_lowercase()
        }
    };
    if hex.len() != 32 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let parts = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]];
    Some(parts.join("-"))
}

/// Whether a column of this many characters is meant for a UUID's 32 digits, without the hyphens.
pub(crate) fn takes_bare_uuid(size: Option<u32>) -> bool {
    matches!(size, Some(32..36))
}

/// A UUID as a column of this many characters takes it. Any other text stays as it is.
pub(crate) fn uuid_text(text: &str, size: Option<u32>) -> String {
    let is_bare = takes_bare_uuid(size) && uuid_bytes(text).is_some();
    if is_bare { text.replace('-', "") } else { text.to_owned() }
}

/// The 16 bytes of a UUID's text; none if it is not one.
pub(crate) fn uuid_bytes(text: &str) -> Option<Vec<u8>> {
    hex::bytes(&text.replace('-', "")).filter(|bytes| bytes.len() == 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn under(agreed: Type, value: &str) -> Value {
        conform(ValueRef::Text(value), agreed).into_owned()
    }

    fn text(value: &str) -> Value {
        Value::Text(value.into())
    }

    #[test]
    fn decimals_have_one_form() {
        let exact = Type::Decimal { exact: true };
        for (written, form) in [
            ("12.50", "12.5"),
            ("-0.00", "0"),
            ("007", "7"),
            ("+1e3", "1000"),
            ("1.5E-3", "0.0015"),
            (".5", "0.5"),
            ("-12.", "-12"),
            ("1000", "1000"),
            ("nan", "NaN"),
            ("-inf", "-Infinity"),
            ("123456789012345678901234567890.10", "123456789012345678901234567890.1"),
        ] {
            assert_eq!(under(exact, written), text(form), "{written}");
        }
        assert_eq!(under(exact, "12a"), text("12a"), "what is no number stays");
        let double = |r: f64| conform(ValueRef::Real(r), exact).into_owned();
        assert_eq!(double(1_627_303_906.122_456_3), text("1627303906.1224563"), "17 digits");
        assert_eq!(double(0.1), text("0.1"));
        assert_ne!(under(exact, "98765432101234.5678"), double(98_765_432_101_234.56));
        assert_eq!(conform(ValueRef::Integer(-20), exact).into_owned(), text("-20"));
    }

    #[test]
    fn exact_types_keep_what_b_can_keep() {
        let (plain, scaled) =
            (Type::Number { keeps_scale: false }, Type::Number { keeps_scale: true });
        assert_eq!(under(plain, "10.00"), Value::Integer(10));
        assert_eq!(under(plain, "18446744073709551615"), text("18446744073709551615"));
        for (written, kept) in [
            ("10.50", "10.50"),
            ("-0.00", "0.00"),
            ("1.10e1", "11.0"),
            ("1e-2", "0.01"),
            ("nan", "NaN"),
        ] {
            assert_eq!(under(scaled, written), text(kept));
        }
        let as_document = |keeps_scale| Type::Document { keeps_scale, is_python: false };
        let document = r#"{"b": [10.0, 1e2], "a": 1.50, "c": 7}"#;
        assert_eq!(under(as_document(true), document), text(r#"{"a":1.50,"b":[10.0,100],"c":7}"#));
        assert_eq!(
            under(as_document(false), document),
            text(r#"{"a":1.5,"b":[10.0,100.0],"c":7}"#)
        );
        for (written, in_mysql) in [("10.00", "10.0"), ("10", "10"), ("[-0.00, -0]", "[-0.0,0]")] {
            assert_eq!(under(as_document(false), written), text(in_mysql));
        }
        assert_eq!(under(as_document(true), " 10.00"), text("10"));
    }

    #[test]
    fn what_a_type_cannot_hold_whole_stays() {
        let padded = Type::Text { padded: true };
        assert_eq!(under(padded, "ab  "), under(padded, "ab"));
        assert_ne!(under(Type::Text { padded: false }, "ab  "), text("ab"));
        let single = Type::Real { single: true };
        assert_eq!(
            conform(ValueRef::Real(0.1), single),
            conform(ValueRef::Real(0.1f32.into()), single)
        );
        assert_eq!(under(Type::Boolean, "t"), Value::Integer(1));
        assert_eq!(under(Type::Boolean, "yes"), text("yes"), "a boolean does not give that back");
        assert_eq!(conform(ValueRef::Integer(2), Type::Boolean).into_owned(), Value::Integer(2));
        assert_eq!(conform(ValueRef::Real(1.0 / 3.0), single).into_owned(), Value::Real(1.0 / 3.0));
        assert_eq!(under(single, "4.50"), Value::Real(4.5));
        let (real, odd) = (Type::Real { single: false }, (1 << 53) + 1);
        assert_eq!(conform(ValueRef::Integer(odd), real).into_owned(), Value::Integer(odd));
        assert_eq!(
            conform(ValueRef::Integer(odd - 1), real).into_owned(),
            Value::Real(2f64.powi(53))
        );
        for other in ["", "01234", "+1", "-0", " 1", "1.0"] {
            assert_eq!(
                under(Type::Integer, other),
                text(other),
                "{other:?} is no number's own spelling"
            );
        }
        assert_eq!(under(Type::Integer, "-12"), Value::Integer(-12));
        let added = ValueRef::Real(4.35 + 0.10);
        assert_eq!(conform(added, Type::Fixed { scale: 2 }).into_owned(), text("4.45"));
        assert_eq!(
            conform(added, Type::Fixed { scale: 15 }).into_owned(),
            text("4.449999999999999")
        );
        assert_eq!(conform(ValueRef::Null, Type::Integer).into_owned(), Value::Null);
    }

    #[test]
    fn uuids_come_as_bytes_and_as_text() {
        let id = "6ba7b810-9dad-11d1-80b4-00c04fd430c8";
        let bytes = uuid_bytes(id).unwrap();
        assert_eq!(conform(ValueRef::Blob(&bytes), Type::Uuid).into_owned(), text(id));
        assert_eq!(under(Type::Uuid, &id.to_uppercase()), text(id));
        assert_eq!(under(Type::Uuid, "6ba7"), text("6ba7"));
    }
}
