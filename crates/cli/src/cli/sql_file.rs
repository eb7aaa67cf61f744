//! Reads a script as editors and shells write it: UTF-8, or UTF-16 with a byte order mark.

use std::io::Read;
use std::path::Path;

use syncline_base::codes;

use crate::cli::exit::{Exit, Failure};
use crate::text::{TextReader, last_line};

/// `-` is standard input.
pub(crate) fn read(file: &Path) -> Result<String, Failure> {
    let bytes = read_bytes(file).map_err(|error| {
        let message = format!("{} cannot be read: {error}", file.display());
        let hint = "check the file's name and permissions";
        Failure::new(Exit::Usage, codes::SCRIPT_INVALID, &message, hint)
    })?;
    decode(&bytes).map_err(|problem| {
        let message = format!("{}: {problem}", file.display());
        let hint = "convert it to UTF-8: iconv -f ENCODING -t UTF-8";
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

fn decode(bytes: &[u8]) -> Result<String, String> {
    let mut text = Vec::new();
    let read = TextReader::new(bytes, encoding_rs::UTF_8).read_to_end(&mut text);
    read.map_err(|invalid| format!("line {} {invalid}", last_line(&text)))?;
    // UTF-16 without a mark, and UTF-32, decode to a text with zeros.
    if let Some(at) = text.iter().position(|byte| *byte == 0) {
        return Err(format!("line {} has a zero byte", last_line(&text[..at])));
    }
    Ok(String::from_utf8(text).expect("the reader yields UTF-8"))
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
            assert_eq!(decode(bytes).as_deref(), Ok(text));
        }
        let cut = &little[..little.len() - 1];
        for (bytes, problem) in [
            (cut, "line 1 is not UTF-16LE"),
            (b"S\0E\0L\0", "line 1 has a zero byte"),
            (b"SELECT\n'\xf6'", "line 2 is not UTF-8"),
            (b"\xff\xfe\0\0S\0\0\0", "line 1 has a zero byte"),
        ] {
            assert_eq!(decode(bytes).unwrap_err(), problem);
        }
    }
}
