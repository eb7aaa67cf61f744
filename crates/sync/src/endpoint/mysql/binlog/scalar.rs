//! Decimals, dates and times in their stored formats, as the texts that a SELECT returns.

use super::super::value::{bits, clock};
use super::input::Input;

/// A decimal is stored in groups of nine digits. These are the bytes for a group of 0 to 9 digits.
const GROUP_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

pub(super) fn decimal_size(whole: u8, scale: u8) -> usize {
    let size = |digits: usize| digits / 9 * 4 + GROUP_BYTES[digits % 9];
    size(whole.into()) + size(scale.into())
}

/// `whole` and `scale` count the digits before and after the point.
pub(super) fn decimal(stored: &[u8], whole: usize, scale: usize) -> Option<String> {
    // The highest bit marks a positive number, and a negative one has all bits inverted.
    let is_negative = stored.first()? & 0x80 == 0;
    let mut bytes: Vec<u8> =
        stored.iter().map(|byte| if is_negative { !byte } else { *byte }).collect();
    bytes[0] ^= 0x80;
    let mut input = Input(&bytes);
    let full_groups = std::iter::repeat_n(9, whole / 9 + scale / 9);
    let mut digits = String::new();
    for width in
        [whole % 9].into_iter().chain(full_groups).chain([scale % 9]).filter(|width| *width > 0)
    {
        digits += &format!("{:0width$}", bits(input.bytes(GROUP_BYTES[width])?));
    }
    if digits.len() != whole + scale {
        return None;
    }
    let (before, after) = digits.split_at(whole);
    let sign = if is_negative { "-" } else { "" };
    let point = if scale > 0 { "." } else { "" };
    Some(format!("{sign}{:0>1}{point}{after}", before.trim_start_matches('0')))
}

pub(super) fn date(packed: u64) -> String {
    format!("{:04}-{:02}-{:02}", packed >> 9, packed >> 5 & 15, packed & 31)
}

pub(super) fn datetime(stored: &[u8]) -> Option<String> {
    let (whole, fraction) = stored.split_at_checked(5)?;
    let packed = bits(whole).checked_sub(1 << 39)?;
    let months = packed >> 22;
    let time = packed_clock(packed & 0x1_ffff, micros(bits(fraction), fraction.len())?);
    Some(format!("{:04}-{:02}-{:02} {time}", months / 13, months % 13, packed >> 17 & 31))
}

/// In UTC, like the session that reads the rows.
pub(super) fn timestamp(stored: &[u8]) -> Option<String> {
    if bits(stored) == 0 {
        return Some("0000-00-00 00:00:00".into());
    }
    let (seconds, fraction) = stored.split_at_checked(4)?;
    let text = jiff::Timestamp::from_second(bits(seconds) as i64)
        .ok()?
        .strftime("%Y-%m-%d %H:%M:%S")
        .to_string();
    Some(match micros(bits(fraction), fraction.len())? {
        0 => text,
        micros => format!("{text}.{micros:06}"),
    })
}

/// The time and its fraction form one number, whose middle value is zero.
pub(super) fn time(stored: &[u8]) -> Option<String> {
    let fraction_bytes = stored.len().checked_sub(3).filter(|bytes| *bytes <= 3)?;
    let zero = 1 << (8 * stored.len() - 1);
    let sign = if bits(stored) < zero { "-" } else { "" };
    let magnitude = bits(stored).abs_diff(zero);
    let second = 1 << (8 * fraction_bytes);
    Some(format!(
        "{sign}{}",
        packed_clock(magnitude / second, micros(magnitude % second, fraction_bytes)?)
    ))
}

fn packed_clock(packed: u64, micros: u32) -> String {
    clock((packed >> 12) as u32, (packed >> 6 & 63) as u8, (packed & 63) as u8, micros)
}

/// Each byte of a fraction adds two digits.
fn micros(fraction: u64, bytes: usize) -> Option<u32> {
    let unit: u64 = *[0, 10_000, 100, 1].get(bytes)?;
    (fraction * unit).try_into().ok()
}
