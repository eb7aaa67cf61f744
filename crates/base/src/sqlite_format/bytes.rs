//! The integers of the format, and the error for bytes that SQLite would not have written.

use crate::codes;
use crate::error::{Error, Result};

pub fn u32_at(bytes: &[u8], at: usize) -> Result<u32> {
    let four = bytes.get(at..).and_then(|rest| rest.first_chunk()).ok_or_else(damaged)?;
    Ok(u32::from_be_bytes(*four))
}

/// SQLite's variable-length integer: high bits first, and all eight bits of a ninth byte.
#[inline]
pub(crate) fn varint(bytes: &mut &[u8]) -> Result<u64> {
    match *bytes {
        [byte, rest @ ..] if *byte < 0x80 => {
            *bytes = rest;
            Ok(u64::from(*byte))
        }
        _ => long_varint(bytes),
    }
}

fn long_varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut n = 0;
    for (at, byte) in bytes.iter().take(9).enumerate() {
        if at == 8 {
            n = n << 8 | u64::from(*byte);
        } else {
            n = n << 7 | u64::from(byte & 0x7f);
        }
        if byte & 0x80 == 0 || at == 8 {
            *bytes = &bytes[at + 1..];
            return Ok(n);
        }
    }
    Err(damaged())
}

pub fn damaged() -> Error {
    Error::corrupt(codes::ENDPOINT_CORRUPT, "a page of the SQLite file is corrupt")
        .hint("PRAGMA integrity_check says more")
}
