//! Reads a script as editors and shells write it: UTF-8, or UTF-16 with a byte order mark.

use std::io::Read;
use std::path::Path;

use syncline_base::codes;

use crate::cli::exit::{Exit, Failure};

/// `-` is standard input.
pub(crate) fn read(file: &Path) -> Result<String, Failure> {
    let bytes = read_bytes(file).map_err(|error| {
        let message = format!("{} cannot be read: {error}", file.display());
        let hint = "check the file's name and permissions";
        Failure::new(Exit::Usage, codes::SCRIPT_INVALID, &message, hint)
    })?;
    decode(&bytes).ok_or_else(|| {
        let message =
            format!("{} is neither UTF-8, nor UTF-16 with a byte order mark", file.display());
        let hint = "convert it: iconv -f ENCODING -t UTF-8";
        Failure::new(Exit::Usage, codes::SCRIPT_ENCODING, &message, hint)
    })
}

fn read_bytes(file: &Path) -> std::io::Result<Vec<u8>> {
    if file != Path::new("-") {
        return std::fs::read(file);
    }
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn decode(bytes: &[u8]) -> Option<String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok()?,
    };
    // UTF-16 without a mark, and UTF-32, decode to a text with zeros.
    (!text.contains('\0')).then_some(text)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    String::from_utf16(&units).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_names_the_encoding_and_nothing_is_guessed() {
        let text = "SELECT 'Łódź 😀'";
        let marked = format!("\u{feff}{text}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Some(text));
        }
        let cut = &little[..little.len() - 1];
        for bytes in [cut, b"S\0E\0L\0", b"SELECT '\xf6'", b"\xff\xfe\0\0S\0\0\0"] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }
}
