//! Keys of decimals that are no 64-bit integers, in numeric order among the keys of integers.
//!
//! ```text
//!   0d                           minus infinity
//!   0e ~count ~digits ff         below every i64; `count` digits precede the point
//!   10 i64 fe digits 00          between two integers: the lower one, and the digits of the distance to it
//!   12 count digits 00           above every i64
//! ```

use syncline_base::error::Result;

use super::{damaged, put_integer, take, take_array};

pub(super) const MINUS_INFINITY: u8 = 0x0d;
pub(super) const BELOW: u8 = 0x0e;
pub(super) const ABOVE: u8 = 0x12;
pub(super) const FRACTION: u8 = 0xfe;

/// Adds a decimal that has no exponent and no leading zero. Returns false, with nothing added, for any other text.
pub(super) fn put(key: &mut Vec<u8>, text: &str) -> bool {
    if text == "-Infinity" {
        key.push(MINUS_INFINITY);
        return true;
    }
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    if !are_digits(whole) || !are_digits(fraction) || whole.starts_with('0') && whole != "0" {
        return false;
    }
    let fraction = fraction.trim_end_matches('0');
    let is_negative = unsigned.len() < text.len();
    let rounds_down = is_negative && !fraction.is_empty();
    let magnitude = whole.parse::<u64>().ok().map(i128::from);
    let floor = magnitude.map(|it| if is_negative { -it - i128::from(rounds_down) } else { it });
    match floor.and_then(|floor| i64::try_from(floor).ok()) {
        Some(floor) if fraction.is_empty() => put_integer(key, floor),
        Some(floor) => {
            put_integer(key, floor);
            key.push(FRACTION);
            key.extend(if rounds_down { complement(fraction) } else { fraction.into() }.bytes());
            key.push(0);
        }
        None => {
            let count = (whole.len() as u32).to_be_bytes();
            let bytes = count.into_iter().chain(whole.bytes()).chain(fraction.bytes()).chain([0]);
            key.push(if is_negative { BELOW } else { ABOVE });
            key.extend(bytes.map(|byte| if is_negative { !byte } else { byte }));
        }
    }
    true
}

/// The digits of one minus this fraction, which does not end with a zero.
fn complement(fraction: &str) -> String {
    let digits = fraction.bytes().enumerate();
    digits
        .map(|(at, it)| char::from(b'0' + b'9' - it + u8::from(at + 1 == fraction.len())))
        .collect()
}

/// Takes what follows `FRACTION`.
pub(super) fn take_fraction(key: &mut &[u8], floor: i64) -> Result<String> {
    let digits = take_digits(key, 0)?;
    Ok(match floor {
        0.. => format!("{floor}.{digits}"),
        _ => format!("-{}.{}", (floor + 1).unsigned_abs(), complement(&digits)),
    })
}

/// Takes what follows `tag`, which is `BELOW` or `ABOVE`.
pub(super) fn take_large(key: &mut &[u8], tag: u8) -> Result<String> {
    let (sign, mask) = if tag == BELOW { ("-", 0xff) } else { ("", 0) };
    let count = u32::from_be_bytes(take_array::<4>(key)?.map(|byte| byte ^ mask));
    let digits = take_digits(key, mask)?;
    Ok(match digits.split_at_checked(count as usize).ok_or_else(damaged)? {
        (whole, "") => format!("{sign}{whole}"),
        (whole, fraction) => format!("{sign}{whole}.{fraction}"),
    })
}

fn take_digits(key: &mut &[u8], mask: u8) -> Result<String> {
    let mut digits = String::new();
    loop {
        match take(key, 1)?[0] ^ mask {
            0 => return Ok(digits),
            digit @ b'0'..=b'9' => digits.push(digit.into()),
            _ => return Err(damaged()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::endpoint::Type;
    use crate::endpoint::canon::{decode_key, form, put_key_as};
    use syncline_base::change::{Value, ValueRef};

    const NUMBER: Type = Type::Number { keeps_scale: false };

    /// Thousandths, near the places where the encoding changes.
    fn thousandths() -> impl Strategy<Value = i128> {
        let centres = [
            0,
            i64::MIN.into(),
            i64::MAX.into(),
            u64::MAX.into(),
            10_i128.pow(19),
            -(10_i128.pow(20)),
        ];
        (proptest::sample::select(centres.to_vec()), -30..30_i128, 0..3_u32)
            .prop_map(|(centre, near, zeros)| centre * 1000 + near * 10_i128.pow(zeros))
    }

    /// The number's canonical value, and a key in which a text follows the number.
    fn encoded(thousandths: i128) -> (Value, Vec<u8>) {
        let sign = if thousandths < 0 { "-" } else { "" };
        let text = format!("{sign}{}.{:03}", thousandths.abs() / 1000, thousandths.abs() % 1000);
        let mut key = Vec::new();
        put_key_as(&mut key, ValueRef::Text(&text), NUMBER);
        put_key_as(&mut key, ValueRef::Text("z"), Type::Stored);
        (form::conform(ValueRef::Text(&text), NUMBER).into_owned(), key)
    }

    proptest! {
        #[test]
        fn keys_are_in_numeric_order_and_come_back(a in thousandths(), b in thousandths()) {
            let (value, key) = encoded(a);
            prop_assert_eq!(key.cmp(&encoded(b).1), a.cmp(&b));
            prop_assert_eq!(decode_key(&key).unwrap(), [value, Value::Text("z".into())]);
        }
    }
}
