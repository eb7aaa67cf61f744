//! Values as PostgreSQL sends them in binary, in canonical form.
//!
//! The formats are those of the types' send functions. Dates count days, and timestamps microseconds, from 2000-01-01;
//! a `numeric` is digits to the base of 10000, and where the point is.
//!
//! Left out: what PostgreSQL sends for types that it is asked to give as text.

use std::fmt::Write as _;

use syncline_base::change::{ValueRef, calendar};
use syncline_base::error::{Error, Result};

use super::base::Base;
use super::failure::lost;
use super::interval;
use super::relation::Planned;
use super::tuples::TupleFields;
use crate::endpoint::canon::{self, form};
use crate::endpoint::{Key, Plan, Row, Type};

pub(super) const MINUS_ZERO: &str = "-0";

pub(super) struct PostgresRenderer {
    columns: Vec<(Base, Type, bool)>,
    key_columns: usize,
    key: Key,
    row: Row,
    scratch: String,
}

/// Whether the server is asked for text: of what is not read in binary.
pub(super) fn is_text(base: Base) -> bool {
    matches!(base, Base::Json | Base::Other)
}

impl PostgresRenderer {
    pub fn new(plan: &Plan, columns: &[Planned<'_>]) -> PostgresRenderer {
        let columns = columns.iter().map(|(column, storage)| {
            let exact =
                storage.base.is_exact(storage.digits, column.agreed) && !is_text(storage.base);
            (storage.base, column.agreed, exact)
        });
        let (key, row, scratch) = Default::default();
        PostgresRenderer { columns: columns.collect(), key_columns: plan.key, key, row, scratch }
    }

    pub fn render(&mut self, fields: &mut TupleFields<'_>) -> Result<(&[u8], &[u8])> {
        self.key.clear();
        self.row.clear();
        for (i, (base, agreed, exact)) in self.columns.iter().enumerate() {
            let value = match fields.next() {
                None => ValueRef::Null,
                Some(bytes) => decode(*base, *agreed, bytes, &mut self.scratch)?,
            };
            let ready = *exact || form::is_ready(value, *agreed);
            let owned = if ready { None } else { Some(form::conform(value, *agreed)) };
            let value = owned.as_deref().map_or(value, |value| value.as_ref());
            if i < self.key_columns {
                canon::put_key_as(&mut self.key, value, *agreed);
            }
            canon::put_value(&mut self.row, value);
        }
        Ok((&self.key, &self.row))
    }
}

fn damaged() -> Error {
    lost("a value is not in its type's format")
}

fn array<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    bytes.try_into().map_err(|_| damaged())
}

/// The value; in the scratch, if PostgreSQL sends it in another form.
fn decode<'a>(
    base: Base,
    agreed: Type,
    bytes: &'a [u8],
    scratch: &'a mut String,
) -> Result<ValueRef<'a>> {
    scratch.clear();
    Ok(match base {
        Base::Bool => ValueRef::Integer(i64::from(array::<1>(bytes)?[0] != 0)),
        Base::Int2 => ValueRef::Integer(i16::from_be_bytes(array(bytes)?).into()),
        Base::Int4 => ValueRef::Integer(i32::from_be_bytes(array(bytes)?).into()),
        Base::Int8 => ValueRef::Integer(i64::from_be_bytes(array(bytes)?)),
        Base::Float4 => real(form::in_digits(f32::from_be_bytes(array(bytes)?)), agreed),
        Base::Float8 => real(f64::from_be_bytes(array(bytes)?), agreed),
        Base::Other if agreed == Type::Integer => {
            let micros = str::from_utf8(bytes).ok().and_then(interval::micros);
            micros.map_or(text(bytes), ValueRef::Integer)
        }
        Base::Text | Base::Json | Base::Other => text(bytes),
        Base::Char if agreed == Type::Stored => text(bytes),
        Base::Char => match text(bytes) {
            ValueRef::Text(text) => ValueRef::Text(text.trim_end_matches(' ')),
            bytes => bytes,
        },
        Base::Bytea => ValueRef::Blob(bytes),
        Base::Uuid => {
            uuid(scratch, array(bytes)?);
            ValueRef::Text(scratch)
        }
        Base::Date => {
            date(scratch, i32::from_be_bytes(array(bytes)?));
            ValueRef::Text(scratch)
        }
        Base::Time => {
            clock(scratch, i64::from_be_bytes(array(bytes)?));
            ValueRef::Text(scratch)
        }
        Base::Timestamp | Base::Timestamptz => {
            moment(scratch, i64::from_be_bytes(array(bytes)?));
            ValueRef::Text(scratch)
        }
        Base::Numeric => {
            numeric(scratch, bytes).ok_or_else(damaged)?;
            if matches!(agreed, Type::Text { .. } | Type::Number { keeps_scale: true }) {
                add_zeros(scratch, bytes).ok_or_else(damaged)?;
            }
            match agreed {
                Type::Number { .. } => {
                    scratch.parse().map_or(ValueRef::Text(scratch), ValueRef::Integer)
                }
                _ => ValueRef::Text(scratch),
            }
        }
    })
}

/// A canonical real has only one zero, so an exact copy carries minus zero as text.
fn real(real: f64, agreed: Type) -> ValueRef<'static> {
    let is_minus_zero = real == 0.0 && real.is_sign_negative();
    if is_minus_zero && agreed == Type::Stored {
        ValueRef::Text(MINUS_ZERO)
    } else {
        ValueRef::Real(real)
    }
}

/// Text that is not UTF-8 (in a database that is not) counts as the bytes that it is.
fn text(bytes: &[u8]) -> ValueRef<'_> {
    std::str::from_utf8(bytes).map_or(ValueRef::Blob(bytes), ValueRef::Text)
}

fn uuid(out: &mut String, bytes: [u8; 16]) {
    let mut digits = [0; 32];
    hex::encode_to_slice(bytes, &mut digits).expect("two digits for each byte");
    for (i, digit) in digits.into_iter().enumerate() {
        if matches!(i, 8 | 12 | 16 | 20) {
            out.push('-');
        }
        out.push(char::from(digit));
    }
}

/// PostgreSQL counts from 2000-01-01, this many days after 1970-01-01.
const POSTGRES_EPOCH: i64 = 10_957;

/// Microseconds of a day.
const DAY: i64 = 86_400_000_000;

fn push_number(out: &mut String, number: i64, width: usize) {
    let mut divisor = 10i64.pow(width as u32 - 1);
    while divisor > 0 {
        out.push(char::from(b'0' + (number / divisor % 10) as u8));
        divisor /= 10;
    }
}

fn date(out: &mut String, days: i32) {
    match days {
        i32::MAX => out.push_str("infinity"),
        i32::MIN => out.push_str("-infinity"),
        days => {
            let before = push_date(out, days.into());
            out.push_str(before);
        }
    }
}

fn moment(out: &mut String, micros: i64) {
    match micros {
        i64::MAX => out.push_str("infinity"),
        i64::MIN => out.push_str("-infinity"),
        micros => {
            let before = push_date(out, micros.div_euclid(DAY));
            out.push(' ');
            clock(out, micros.rem_euclid(DAY));
            out.push_str(before);
        }
    }
}

/// Adds the date, and gives what stands at the end of one before the year 1.
fn push_date(out: &mut String, days: i64) -> &'static str {
    let (year, month, day) = calendar::year_month_day(POSTGRES_EPOCH + days);
    let (year, before) = if year > 0 { (year, "") } else { (1 - year, " BC") };
    match year {
        0..=9999 => push_number(out, year, 4),
        year => write!(out, "{year}").expect("text takes everything"),
    }
    out.push('-');
    push_number(out, month, 2);
    out.push('-');
    push_number(out, day, 2);
    before
}

fn clock(out: &mut String, micros: i64) {
    let seconds = micros / 1_000_000;
    push_number(out, seconds / 3600, 2);
    out.push(':');
    push_number(out, seconds / 60 % 60, 2);
    out.push(':');
    push_number(out, seconds % 60, 2);
    let micros = micros % 1_000_000;
    if micros > 0 {
        out.push('.');
        push_number(out, micros, 6);
        out.truncate(out.trim_end_matches('0').len());
    }
}

/// A `numeric` as decimals are written: without insignificant zeros, and without a sign on zero.
fn numeric(out: &mut String, bytes: &[u8]) -> Option<()> {
    let words: Vec<i16> =
        bytes.as_chunks().0.iter().map(|&word| i16::from_be_bytes(word)).collect();
    let (head, digits) = words.split_at_checked(4)?;
    match head[2] as u16 {
        0 => {}
        0x4000 => out.push('-'),
        0xc000 => out.push_str("NaN"),
        0xd000 => out.push_str("Infinity"),
        0xf000 => out.push_str("-Infinity"),
        _ => return None,
    }
    if head[2] as u16 >= 0xc000 {
        return Some(());
    }
    if digits.iter().all(|digit| *digit == 0) {
        out.clear();
        out.push('0');
        return Some(());
    }
    let digit = |place: i32| digits.get(usize::try_from(place).ok()?).copied();
    let weight = i32::from(head[1]);
    let start = out.len();
    for place in 0..=weight {
        push_number(out, digit(place).unwrap_or(0).into(), 4);
    }
    let zeros = out[start..].bytes().take_while(|byte| *byte == b'0').count();
    out.replace_range(start..start + zeros, "");
    if out.len() == start {
        out.push('0');
    }
    out.push('.');
    for place in weight + 1..digits.len() as i32 {
        push_number(out, digit(place).unwrap_or(0).into(), 4);
    }
    let fraction = out.trim_end_matches('0');
    out.truncate(fraction.strip_suffix('.').unwrap_or(fraction).len());
    Some(())
}

/// The zeros at the end of a `numeric` that PostgreSQL would write: 1.10 is not 1.1 as a text.
fn add_zeros(out: &mut String, bytes: &[u8]) -> Option<()> {
    let scale = usize::from(u16::from_be_bytes(*bytes.get(6..)?.first_chunk()?));
    if scale == 0 || !out.ends_with(|last: char| last.is_ascii_digit()) {
        return Some(());
    }
    let point = out.find('.').unwrap_or_else(|| {
        out.push('.');
        out.len() - 1
    });
    let missing = (point + 1 + scale).saturating_sub(out.len());
    out.extend(std::iter::repeat_n('0', missing));
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn under(base: Base, bytes: &[u8]) -> String {
        shown(base, base.kind(6), bytes)
    }

    fn shown(base: Base, agreed: Type, bytes: &[u8]) -> String {
        let mut scratch = String::new();
        match decode(base, agreed, bytes, &mut scratch).unwrap() {
            ValueRef::Text(text) => text.to_owned(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn moments_are_written_as_everybody_writes_them() {
        let date = |days: i32| under(Base::Date, &days.to_be_bytes());
        assert_eq!(date(0), "2000-01-01");
        assert_eq!(date(59), "2000-02-29");
        assert_eq!(date(60), "2000-03-01");
        assert_eq!(date(-1), "1999-12-31");
        assert_eq!(date(-730_119), "0001-01-01");
        assert_eq!(date(-730_120), "0001-12-31 BC");
        assert_eq!(date(2_921_940), "10000-01-01");
        assert_eq!(date(i32::MIN), "-infinity");
        let moment = |micros: i64| under(Base::Timestamp, &micros.to_be_bytes());
        assert_eq!(moment(-1), "1999-12-31 23:59:59.999999");
        assert_eq!(moment(10_120_000), "2000-01-01 00:00:10.12");
        assert_eq!(moment(i64::MAX), "infinity");
        assert_eq!(under(Base::Time, &DAY.to_be_bytes()), "24:00:00");
    }

    #[test]
    fn numbers_lose_what_says_nothing() {
        let bytes = |words: &[i32]| {
            words.iter().flat_map(|word| (*word as i16).to_be_bytes()).collect::<Vec<_>>()
        };
        let number = |words: &[i32]| under(Base::Numeric, &bytes(words));
        let text =
            |words: &[i32]| shown(Base::Numeric, Type::Text { padded: false }, &bytes(words));
        assert_eq!(text(&[0, 0, 0, 2]), "0.00");
        assert_eq!(text(&[2, 0, 0, 2, 12, 5000]), "12.50");
        assert_eq!(text(&[1, 2, 0, 0, 1]), "100000000");
        assert_eq!(text(&[0, 0, 0xc000, 0]), "NaN");
        assert_eq!(number(&[0, 0, 0, 2]), "0");
        assert_eq!(number(&[2, 0, 0, 2, 12, 5000]), "12.5");
        assert_eq!(number(&[1, -1, 0x4000, 4, 7]), "-0.0007");
        assert_eq!(number(&[1, -2, 0, 8, 7000]), "0.00007");
        assert_eq!(number(&[1, 2, 0, 0, 1]), "100000000");
        assert_eq!(number(&[2, 1, 0x4000, 0, 1, 20]), "-10020");
        assert_eq!(number(&[0, 0, 0xc000, 0]), "NaN");
        assert_eq!(number(&[0, 0, 0xf000, 0]), "-Infinity");
    }
}
