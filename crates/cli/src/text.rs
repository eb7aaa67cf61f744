//! Turns the bytes of a file into text. Nothing is guessed, and nothing is replaced.

use std::fmt;
use std::io::{self, BufRead, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding};

const PIECE_BYTES: usize = 64 << 10;

/// Yields UTF-8. At invalid bytes, it yields all the text before them, and then fails with [`InvalidBytes`].
pub(crate) struct TextReader<R> {
    input: R,
    decoder: Decoder,
    piece: Cursor<String>,
    after_piece: Remainder,
}

enum Remainder {
    More,
    Nothing,
    Invalid,
}

impl<R: BufRead> TextReader<R> {
    /// A byte order mark overrides `encoding`, and is not part of the text.
    pub fn new(input: R, encoding: &'static Encoding) -> TextReader<R> {
        let decoder = encoding.new_decoder();
        TextReader { input, decoder, piece: Cursor::default(), after_piece: Remainder::More }
    }

    fn decode_piece(&mut self) -> io::Result<()> {
        let bytes = self.input.fill_buf()?;
        let is_last = bytes.is_empty();
        let mut piece = String::with_capacity(PIECE_BYTES);
        let (result, used) =
            self.decoder.decode_to_string_without_replacement(bytes, &mut piece, is_last);
        self.input.consume(used);
        self.piece = Cursor::new(piece);
        self.after_piece = match result {
            DecoderResult::Malformed(..) => Remainder::Invalid,
            DecoderResult::InputEmpty if is_last => Remainder::Nothing,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => Remainder::More,
        };
        Ok(())
    }
}

impl<R: BufRead> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.fill_buf()?.is_empty() {
            match self.after_piece {
                Remainder::More => self.decode_piece()?,
                Remainder::Nothing => break,
                Remainder::Invalid => {
                    return Err(io::Error::other(InvalidBytes(self.decoder.encoding())));
                }
            }
        }
        self.piece.read(buffer)
    }
}

/// Prints as the sentence after "line N".
#[derive(Debug)]
pub(crate) struct InvalidBytes(&'static Encoding);

impl InvalidBytes {
    pub fn of(error: &io::Error) -> Option<&InvalidBytes> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for InvalidBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "is not {}", self.0.name())
    }
}

impl std::error::Error for InvalidBytes {}

/// The number of the line on which `text` ends.
pub(crate) fn last_line(text: &[u8]) -> u64 {
    text.split(|byte| *byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use encoding_rs::{SHIFT_JIS, UTF_8, UTF_16BE, WINDOWS_1250};

    use super::*;

    #[test]
    fn text_is_read_up_to_the_first_invalid_byte_however_it_arrives() {
        for (bytes, encoding, text, error) in [
            (&b"\xa3\xf3d\x9f"[..], WINDOWS_1250, "Łódź", None),
            (b"\x93\xfa\x96{", SHIFT_JIS, "日本", None),
            (b"\0a\xd8\x3d\xde\0", UTF_16BE, "a😀", None),
            (b"\xef\xbb\xbf\xc3\xa9", WINDOWS_1250, "é", None),
            (b"\xff\xfea\0", UTF_8, "a", None),
            (b"", UTF_8, "", None),
            (b"a\n\xc3,\xa9\n", UTF_8, "a\n", Some("is not UTF-8")),
            (b"a\xc3", UTF_8, "a", Some("is not UTF-8")),
            (b"\xef\xbb", UTF_8, "", Some("is not UTF-8")),
            (b"\xff\xfea\0b", UTF_8, "a", Some("is not UTF-16LE")),
            (b"a\x93\n", SHIFT_JIS, "a", Some("is not Shift_JIS")),
        ] {
            for capacity in [1, 2, 3, 100] {
                let input = io::BufReader::with_capacity(capacity, bytes);
                let mut read = Vec::new();
                let failed = TextReader::new(input, encoding).read_to_end(&mut read).err();
                let failed = failed.map(|it| InvalidBytes::of(&it).unwrap().to_string());
                assert_eq!((&read[..], failed.as_deref()), (text.as_bytes(), error), "{bytes:?}");
            }
        }
    }
}
