//! Replaces lone surrogates in a request's JSON with U+FFFD.
//!
//! JavaScript makes one when it cuts a string within an emoji, and `JSON.stringify` writes it as `\ud83d`. The same
//! client stores U+FFFD in a local file.

use std::ops::RangeInclusive;

use hyper::HeaderMap;
use hyper::body::Incoming;
use syncline_base::error::Result;

use crate::http::body::{Buffered, read};
use crate::node::Node;

const HIGH: RangeInclusive<u16> = 0xd800..=0xdbff;
const LOW: RangeInclusive<u16> = 0xdc00..=0xdfff;
const REPLACEMENT: &[u8] = br"\ufffd";

/// Reads the body of a request with SQL, which must be JSON.
pub(super) async fn read_sql(node: &Node, headers: &HeaderMap, body: Incoming) -> Result<Buffered> {
    let mut body = read(&node.limits, headers, body, node.limits.body).await?;
    if let Some(repaired) = repaired(&body.bytes) {
        body.bytes = repaired.into();
    }
    Ok(body)
}

/// None if `json` has no lone surrogate.
pub(super) fn repaired(json: &[u8]) -> Option<Vec<u8>> {
    let mut repaired: Option<Vec<u8>> = None;
    let mut at = 0;
    while let Some(found) = json.get(at..).and_then(|rest| memchr::memchr(b'\\', rest)) {
        at += found;
        let next = at + REPLACEMENT.len();
        at = match escaped_unit(json, at) {
            Some(unit)
                if HIGH.contains(&unit)
                    && escaped_unit(json, next).is_some_and(|it| LOW.contains(&it)) =>
            {
                next + REPLACEMENT.len()
            }
            Some(unit) if HIGH.contains(&unit) || LOW.contains(&unit) => {
                repaired.get_or_insert_with(|| json.to_vec())[at..next]
                    .copy_from_slice(REPLACEMENT);
                next
            }
            // The escaped character may be another backslash.
            _ => at + 2,
        };
    }
    repaired
}

fn escaped_unit(json: &[u8], at: usize) -> Option<u16> {
    let digits = json.get(at..at + REPLACEMENT.len())?.strip_prefix(br"\u")?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn text_is_decoded_as_lossy_utf16(
            units in prop::collection::vec(prop::sample::select(vec![0xd83d, 0xde00, 0x5c, 0x75, 0x64, 0x38, 0xe9]), 0..12)
        ) {
            let escape = |unit: &u16| match unit {
                0x5c => r"\\".to_owned(),
                0..0x80 => char::from(*unit as u8).to_string(),
                _ => format!("\\u{unit:04X}"),
            };
            let json = format!("\"{}\"", units.iter().map(escape).collect::<String>()).into_bytes();
            let text: String = serde_json::from_slice(&repaired(&json).unwrap_or(json)).unwrap();
            prop_assert_eq!(text, String::from_utf16_lossy(&units));
        }
    }
}
