//! Hashes and encodings. `sha1`, `sha3` and `base64` give what SQLite's shell gives; the others are hexadecimal text.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use rusqlite::Result;
use rusqlite::functions::Context;
use rusqlite::types::{Value, ValueRef};
use sha2::Digest;

use super::call::{Scalar, bytes, failure, integer};

/// So many bytes make a line of 72 characters.
const BASE64_LINE: usize = 54;

pub(super) const ALL: &[Scalar] = &[
    ("md5", 1, hexadecimal::<md5::Md5>),
    ("sha1", 1, hexadecimal::<sha1::Sha1>),
    ("sha224", 1, hexadecimal::<sha2::Sha224>),
    ("sha256", 1, hexadecimal::<sha2::Sha256>),
    ("sha384", 1, hexadecimal::<sha2::Sha384>),
    ("sha512", 1, hexadecimal::<sha2::Sha512>),
    ("sha3", 1, |call| sha3(call, 256)),
    ("sha3", 2, |call| sha3(call, integer(call, 1)?)),
    ("base64", 1, base64),
];

fn hexadecimal<Hash: Digest>(call: &Context<'_>) -> Result<Value> {
    Ok(hex::encode(Hash::digest(bytes(call, 0))).into())
}

fn sha3(call: &Context<'_>, bits: i64) -> Result<Value> {
    let input = bytes(call, 0);
    Ok(Value::Blob(match bits {
        224 => sha3::Sha3_224::digest(input).to_vec(),
        256 => sha3::Sha3_256::digest(input).to_vec(),
        384 => sha3::Sha3_384::digest(input).to_vec(),
        512 => sha3::Sha3_512::digest(input).to_vec(),
        _ => return Err(failure("the size of sha3 is 224, 256, 384 or 512")),
    }))
}

/// Encodes a blob, and decodes a text.
fn base64(call: &Context<'_>) -> Result<Value> {
    match call.get_raw(0) {
        ValueRef::Blob(blob) => {
            let lines = blob.chunks(BASE64_LINE).map(|line| STANDARD.encode(line) + "\n");
            Ok(lines.collect::<String>().into())
        }
        ValueRef::Text(encoded) => {
            let mut digits = encoded.to_vec();
            digits.retain(|byte| !byte.is_ascii_whitespace());
            while digits.pop_if(|byte| *byte == b'=').is_some() {}
            let decoded = STANDARD_NO_PAD.decode(digits);
            decoded.map(Value::Blob).map_err(|_| failure("the text is not Base64"))
        }
        _ => Err(failure("base64 takes a blob or a text")),
    }
}
