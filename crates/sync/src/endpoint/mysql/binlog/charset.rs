//! Converts text from a column's character set, in which the log has it.

use std::collections::HashMap;
use std::sync::Arc;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use syncline_base::error::Result;

use super::super::catalogue::field;
use super::super::declared::quoted;
use super::super::session::MysqlSession;
use super::super::value::bits;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Charset {
    Utf8,
    Utf16(&'static Encoding),
    Utf32,
    /// The server's own character for each byte. The multi-byte characters of a set such as `gbk` are unknown.
    ByByte(Arc<[char]>),
}

impl Charset {
    pub(super) fn decode(&self, bytes: &[u8]) -> Option<String> {
        match self {
            Charset::Utf8 => String::from_utf8(bytes.to_vec()).ok(),
            Charset::Utf16(encoding) => encoding
                .decode_without_bom_handling_and_without_replacement(bytes)
                .map(String::from),
            Charset::Utf32 => {
                let character =
                    |unit: &[u8]| char::from_u32(bits(unit) as u32).filter(|_| unit.len() == 4);
                bytes.chunks(4).map(character).collect()
            }
            Charset::ByByte(characters) => {
                // The server converts an unassigned byte to a question mark, by which no query finds the row.
                let character = |byte: &u8| {
                    characters.get(usize::from(*byte)).filter(|c| **c != '?' || *byte == b'?')
                };
                bytes.iter().map(character).collect()
            }
        }
    }
}

/// The character sets that were needed so far.
#[derive(Default)]
pub(in crate::endpoint::mysql) struct Charsets(HashMap<String, Charset>);

impl Charsets {
    pub fn of_collation(&mut self, session: &mut MysqlSession, collation: &str) -> Result<Charset> {
        let name = collation.split('_').next().unwrap_or_default();
        if let Some(known) = self.0.get(name) {
            return Ok(known.clone());
        }
        let charset = match name {
            "utf8" | "utf8mb3" | "utf8mb4" => Charset::Utf8,
            "ucs2" | "utf16" => Charset::Utf16(UTF_16BE),
            "utf16le" => Charset::Utf16(UTF_16LE),
            "utf32" => Charset::Utf32,
            _ => Charset::ByByte(characters(session, name)?),
        };
        self.0.insert(name.to_owned(), charset.clone());
        Ok(charset)
    }
}

/// Lets the server convert each byte alone. A byte that only begins a character yields a question mark.
fn characters(session: &mut MysqlSession, charset: &str) -> Result<Arc<[char]>> {
    let convert = |byte: u8| {
        format!("CONVERT(CONVERT(x'{byte:02x}' USING {}) USING utf8mb4)", quoted(charset))
    };
    let columns: Vec<String> = (0..=u8::MAX).map(convert).collect();
    let row = session.show(&format!("SELECT {}", columns.join(", ")))?.concat();
    Ok((0..row.len()).map(|i| field(&row, i).parse().unwrap_or('?')).collect())
}
