//! A streaming CSV parser that holds one record in memory.
//!
//! It follows RFC 4180, with LF or CR LF line ends. It refuses malformed input with the line number: an unterminated
//! quote, text after a closing quote, a field count that differs from the first record's, or a lone CR
//! outside quotes. Lines that are blank, or have only delimiters, are skipped if records have several fields. A
//! [`CsvLayout`] allows padding, trailing delimiters, CR line ends and text without quoting.
//!
//! The tests use the `csv` crate as an oracle. It cannot replace this parser: it does not report whether an empty field
//! was quoted, which distinguishes NULL from the empty text, and it accepts an unterminated quote.
//!
//! Left out: other quotes than `"`, escapes with `\`, comments.

use std::borrow::Cow;
use std::io::{self, BufRead, ErrorKind};
use std::ops::Range;

use syncline_base::codes;

use crate::exit::{Exit, Failure};
use crate::text::InvalidBytes;

/// A record that is longer has a quote missing.
pub(crate) const LONGEST: usize = 64 << 20;
/// No build of SQLite allows more columns.
pub(crate) const MAX_FIELDS: usize = 32_767;
pub(crate) const TOO_MANY_FIELDS: &str = "has more than 32,767 fields";
const QUOTES: &str = "a quote inside a quoted field is written twice; if quotes are ordinary text in this file, \
    give --quote none";

/// What is wrong, and on which line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Malformed {
    /// Counted from one.
    pub line: u64,
    /// The sentence after "line N".
    pub what: String,
    pub hint: Cow<'static, str>,
}

impl Malformed {
    /// Reading has failed on this line.
    pub fn unreadable(line: u64, error: &io::Error) -> Malformed {
        let Some(invalid) = InvalidBytes::of(error) else {
            return Malformed { line, what: format!("cannot be read: {error}"), hint: "".into() };
        };
        let hint = "correct that line; but if the whole file has another encoding, and no byte order mark, name the \
                    encoding with import's option --encoding, such as \
                    windows-1252 (Western Europe), windows-1250 (Central Europe) or shift_jis (Japan)";
        Malformed { line, what: invalid.to_string(), hint: hint.into() }
    }
}

impl From<Malformed> for Failure {
    fn from(wrong: Malformed) -> Failure {
        let message = format!("line {} {}", wrong.line, wrong.what);
        Failure::new(Exit::No, codes::IMPORT_MALFORMED, &message, &wrong.hint)
    }
}

/// Tolerated deviations from RFC 4180.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CsvLayout {
    /// Blanks behind a delimiter and behind a closing quote, as in `JAN, "Oslo"`: they belong to no field.
    pub blanks: bool,
    /// A delimiter at the end of each line, as in `JAN;Oslo;`: no field follows it.
    pub closing: bool,
    /// A CR alone ends a line.
    pub returns: bool,
    pub quoting: Quoting,
}

/// What a `"` at the start of a field means.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Quoting {
    /// It encloses the field. But files with tabs or bars often have no quoting, so there it must not join whole rows.
    #[default]
    Assumed,
    Confirmed,
    /// It is text.
    None,
}

#[derive(Debug, Default)]
pub(crate) struct CsvRecord {
    /// The fields, with one delimiter between them.
    text: Vec<u8>,
    /// Where each field ends, and whether it was quoted.
    ends: Vec<(usize, bool)>,
    /// The line it begins on.
    pub line: u64,
    /// Whether a line end closed it, not the end of the text.
    pub closed: bool,
    /// Whether a delimiter at its end was passed over, as the layout says.
    pub trimmed: bool,
}

impl CsvRecord {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// About how many bytes it took.
    pub fn size(&self) -> usize {
        self.text.len() + 1
    }

    /// Its fields, and whether each was quoted.
    pub fn fields(&self) -> impl Iterator<Item = (&str, bool)> {
        let text = std::str::from_utf8(&self.text).expect("the input is UTF-8");
        self.spans().map(|(span, quoted)| (&text[span], quoted))
    }

    fn spans(&self) -> impl Iterator<Item = (Range<usize>, bool)> {
        let mut start = 0;
        self.ends
            .iter()
            .map(move |&(end, quoted)| (std::mem::replace(&mut start, end + 1)..end, quoted))
    }

    /// Outside quotes, copies the start of `bytes` up to a byte that [`step`] must decide on, and returns its length.
    fn take_unquoted(&mut self, bytes: &[u8], delimiter: u8, layout: CsvLayout) -> usize {
        let mut length = 0;
        for &byte in bytes {
            if byte <= b'"'
                && (matches!(byte, b'"' | b'\r' | b'\n') || byte == b' ' && layout.blanks)
            {
                break;
            }
            if byte == delimiter {
                if self.ends.len() + 1 == MAX_FIELDS {
                    break;
                }
                self.ends.push((self.text.len() + length, false));
            }
            length += 1;
        }
        self.text.extend_from_slice(&bytes[..length]);
        length
    }

    /// Nothing is on its line but delimiters and spaces.
    fn is_blank(&self) -> bool {
        self.spans().all(|(span, quoted)| !quoted && self.text[span].trim_ascii().is_empty())
    }

    /// Whether each of its lines has enough fields to be a record of its own.
    fn joins_rows(&self, delimiter: u8) -> bool {
        let delimiter = char::from(delimiter).to_string();
        let text = Vec::from_iter(self.fields().map(|(text, _)| text)).join(&delimiter);
        let mut lines = text.split(['\r', '\n']).filter(|line| !line.is_empty());
        self.len() > 1
            && lines.clone().count() > 1
            && lines.all(|line| line.split(&delimiter).count() >= self.len())
    }

    /// Drops the empty extra field that a trailing delimiter produces.
    fn trim(&mut self, fields: Option<usize>) {
        let is_empty = match self.ends[..] {
            [.., (before, _), (end, false)] => before + 1 == end,
            _ => false,
        };
        self.trimmed = is_empty && fields.is_none_or(|fields| self.ends.len() == fields + 1);
        if self.trimmed {
            self.ends.pop();
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ParserState {
    Start,
    Plain,
    Quoted,
    /// After a quote inside a quoted field: its end, or half of a doubled one.
    Quote,
    /// After the quote's end came a blank.
    Behind,
    /// After the quote's end came CR.
    Return,
    /// After a field without quotes came CR.
    Bare,
}

pub(crate) struct CsvParser<R> {
    input: R,
    delimiter: u8,
    layout: CsvLayout,
    line: u64,
    record: CsvRecord,
    /// How many fields each record must have. If it is not set, the first record decides.
    pub fields: Option<usize>,
    /// How many lines of only delimiters were skipped.
    pub empty_rows: u64,
}

impl<R: BufRead> CsvParser<R> {
    /// `input` must be valid UTF-8, without a byte order mark.
    pub fn new(input: R, delimiter: u8) -> CsvParser<R> {
        let (layout, record) = Default::default();
        CsvParser { input, delimiter, layout, line: 1, record, fields: None, empty_rows: 0 }
    }

    pub fn with_layout(mut self, layout: CsvLayout) -> CsvParser<R> {
        self.layout = layout;
        self
    }

    /// Adds skipped lines to the line numbers.
    pub fn below(mut self, lines: usize) -> CsvParser<R> {
        self.line += lines as u64;
        self
    }

    pub fn next(&mut self) -> Result<Option<&CsvRecord>, Malformed> {
        loop {
            if !self.read()? {
                return Ok(None);
            }
            if !(self.record.is_blank() && self.fields.is_none_or(|fields| fields > 1)) {
                break;
            }
            self.empty_rows += u64::from(self.record.len() > 1);
        }
        if self.layout.closing {
            self.record.trim(self.fields);
        }
        let has_several_lines = self.line > self.record.line + u64::from(self.record.closed);
        let may_lack_quoting =
            self.layout.quoting == Quoting::Assumed && !b",; ".contains(&self.delimiter);
        if has_several_lines && may_lack_quoting && self.record.joins_rows(self.delimiter) {
            let what = "has a quote that would join several complete rows into one".into();
            let hint = "--quote none reads quotes as ordinary text, and --quote double reads these lines as one row";
            return Err(self.wrong(what, hint));
        }
        let (found, expected) = (self.record.len(), self.fields);
        if *self.fields.get_or_insert(found) != found {
            let what = format!("has {found} fields, the first has {}", expected.unwrap_or(0));
            let hint = match self.record.ends.iter().any(|(_, quoted)| *quoted) {
                true => {
                    "is a delimiter inside a field not quoted? --quote none reads quotes as ordinary text, and \
                         --skip skips a title above the names"
                }
                false => {
                    "is a delimiter inside a field not quoted? --skip skips a title above the names"
                }
            };
            return Err(self.wrong(what, hint));
        }
        Ok(Some(&self.record))
    }

    /// The next record that is not blank, with any number of fields.
    pub fn next_of_any_length(&mut self) -> Result<Option<&CsvRecord>, Malformed> {
        self.fields = None;
        self.next()
    }

    fn wrong(&self, what: String, hint: &'static str) -> Malformed {
        Malformed { line: self.record.line, what, hint: hint.into() }
    }

    /// Reads up to the end of a record; false at the end of the text.
    fn read(&mut self) -> Result<bool, Malformed> {
        let record = &mut self.record;
        record.text.clear();
        record.ends.clear();
        (record.line, record.closed, record.trimmed) = (self.line, false, false);
        let (mut at, mut quoted, mut any) = (ParserState::Start, false, false);
        loop {
            let chunk = match self.input.fill_buf() {
                Ok(chunk) => chunk,
                Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                Err(e) => return Err(Malformed::unreadable(self.line, &e)),
            };
            if chunk.is_empty() {
                return self.end(at, quoted, any);
            }
            any = true;
            let mut used = 0;
            let mut done = None;
            loop {
                if matches!(at, ParserState::Start | ParserState::Plain) {
                    let taken = record.take_unquoted(&chunk[used..], self.delimiter, self.layout);
                    used += taken;
                    if taken > 0 {
                        let ends_field = chunk[used - 1] == self.delimiter;
                        at = if ends_field { ParserState::Start } else { ParserState::Plain };
                    }
                }
                let Some(&byte) = chunk.get(used) else { break };
                used += 1;
                let meaning = if self.layout.returns && byte == b'\r' { b'\n' } else { byte };
                match step(at, meaning, self.delimiter, self.layout) {
                    ParserAction::Keep(next) => {
                        record.text.push(byte);
                        (at, self.line) = (next, self.line + u64::from(meaning == b'\n'));
                    }
                    ParserAction::Pass(next) => {
                        quoted |= next == ParserState::Quoted;
                        at = next;
                    }
                    ParserAction::Field => {
                        record.ends.push((record.text.len(), std::mem::take(&mut quoted)));
                        record.text.push(byte);
                        at = ParserState::Start;
                        if record.ends.len() == MAX_FIELDS {
                            return Err(
                                self.wrong(TOO_MANY_FIELDS.into(), "are its line ends missing?")
                            );
                        }
                    }
                    ParserAction::Record | ParserAction::Unexpected | ParserAction::LoneReturn => {
                        done = Some(meaning);
                        break;
                    }
                }
            }
            // A caller may go on after an error, and must not begin within a character.
            self.input.consume(used - usize::from(done.is_some_and(|byte| !byte.is_ascii())));
            match done {
                Some(b'\n') => return Ok(self.close(quoted)),
                Some(_) if at == ParserState::Bare => return Err(self.alone()),
                Some(_) => return Err(self.strange()),
                None if record.text.len() > LONGEST => return Err(self.endless()),
                None => {}
            }
        }
    }

    /// A line end closes the record.
    fn close(&mut self, quoted: bool) -> bool {
        self.record.ends.push((self.record.text.len(), quoted));
        self.record.closed = true;
        self.line += 1;
        true
    }

    /// Handles the end of the input.
    fn end(&mut self, at: ParserState, quoted: bool, any: bool) -> Result<bool, Malformed> {
        match at {
            ParserState::Quoted => Err(self.endless()),
            ParserState::Bare => Err(self.alone()),
            ParserState::Start if !any => Ok(false),
            _ => {
                self.record.ends.push((self.record.text.len(), quoted));
                Ok(true)
            }
        }
    }

    fn endless(&self) -> Malformed {
        let what = "begins a record with a quote that does not end".into();
        self.wrong(what, QUOTES)
    }

    fn alone(&self) -> Malformed {
        let what = "has a CR that is not followed by LF".into();
        self.wrong(what, "end all lines in the same way; a field that holds a CR is quoted")
    }

    fn strange(&self) -> Malformed {
        let what = "has text after a quoted field".into();
        self.wrong(what, QUOTES)
    }
}

impl CsvParser<&[u8]> {
    pub fn is_at_end(&self) -> bool {
        self.input.is_empty()
    }
}

enum ParserAction {
    /// The byte belongs to the field.
    Keep(ParserState),
    /// The byte is syntax.
    Pass(ParserState),
    /// The field ends.
    Field,
    /// The record ends.
    Record,
    /// The byte is not allowed here.
    Unexpected,
    /// The preceding CR has no LF.
    LoneReturn,
}

#[inline(always)]
fn step(at: ParserState, byte: u8, delimiter: u8, layout: CsvLayout) -> ParserAction {
    let CsvLayout { blanks, quoting, .. } = layout;
    match (at, byte) {
        (ParserState::Quoted, b'"') => ParserAction::Pass(ParserState::Quote),
        (ParserState::Quoted, _) => ParserAction::Keep(ParserState::Quoted),
        (ParserState::Quote, b'"') => ParserAction::Keep(ParserState::Quoted),
        (ParserState::Start, b'"') if quoting != Quoting::None => {
            ParserAction::Pass(ParserState::Quoted)
        }
        (ParserState::Start, b' ') if blanks => ParserAction::Pass(ParserState::Start),
        (ParserState::Quote | ParserState::Behind, b' ') if blanks => {
            ParserAction::Pass(ParserState::Behind)
        }
        (
            ParserState::Quote | ParserState::Behind | ParserState::Return | ParserState::Bare,
            b'\n',
        ) => ParserAction::Record,
        (ParserState::Quote | ParserState::Behind, b'\r') => {
            ParserAction::Pass(ParserState::Return)
        }
        (ParserState::Return, _) => ParserAction::Unexpected,
        (ParserState::Bare, _) => ParserAction::LoneReturn,
        (ParserState::Start | ParserState::Plain, b'\r') => ParserAction::Pass(ParserState::Bare),
        (_, byte) if byte == delimiter => ParserAction::Field,
        (ParserState::Quote | ParserState::Behind, _) => ParserAction::Unexpected,
        (_, b'\n') => ParserAction::Record,
        _ => ParserAction::Keep(ParserState::Plain),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::TextReader;
    use proptest::prelude::*;

    fn all(text: &[u8]) -> Result<Vec<Vec<(String, bool)>>, Malformed> {
        let text = TextReader::new(text, encoding_rs::UTF_8);
        // Small pieces: every state meets a border between two of them.
        let mut records = CsvParser::new(std::io::BufReader::with_capacity(3, text), b',');
        let mut out = Vec::new();
        while let Some(record) = records.next()? {
            out.push(record.fields().map(|(text, quoted)| (text.to_owned(), quoted)).collect());
        }
        Ok(out)
    }

    fn texts(text: &str) -> Vec<Vec<String>> {
        let all = all(text.as_bytes()).unwrap();
        all.into_iter().map(|record| record.into_iter().map(|(text, _)| text).collect()).collect()
    }

    #[test]
    fn records_are_read_as_people_write_them() {
        for (text, expected) in [
            ("a,b\n1,2\n", vec![vec!["a", "b"], vec!["1", "2"]]),
            ("a,b\r\n1,2\r\n", vec![vec!["a", "b"], vec!["1", "2"]]),
            ("a,b\n\n1,2", vec![vec!["a", "b"], vec!["1", "2"]]),
            ("  \na,b\n \t\n1,2\n", vec![vec!["a", "b"], vec!["1", "2"]]),
            ("x\n \n", vec![vec!["x"], vec![" "]]),
            ("\"a\"\"b\",\"c\nd\"\r\n,\n", vec![vec!["a\"b", "c\nd"]]),
            ("\"a\r\",\"\"\r\n", vec![vec!["a\r", ""]]),
            ("a b,c\"d\n", vec![vec!["a b", "c\"d"]]),
            ("x\n\ny\n", vec![vec!["x"], vec![""], vec!["y"]]),
            ("", vec![]),
        ] {
            assert_eq!(texts(text), expected, "{text:?}");
        }
    }

    /// The search for the delimiter goes on after errors.
    #[test]
    fn an_error_ends_before_a_whole_character() {
        let mut records = CsvParser::new("\"x\"Öl,2\n".as_bytes(), b',');
        assert!(records.next().is_err());
        let rest = records.next().unwrap().unwrap();
        assert_eq!(Vec::from_iter(rest.fields()), [("Öl", false), ("2", false)]);
    }

    /// Files written with `', '.join(…)` kept the quotes of their values, and those with a delimiter at the end of each
    /// line were refused for a column without a name.
    #[test]
    fn what_stands_around_fields_belongs_to_none() {
        let read = |text: &str, blanks, closing| {
            let mut records = CsvParser::new(text.as_bytes(), b',').with_layout(CsvLayout {
                blanks,
                closing,
                ..CsvLayout::default()
            });
            let mut out = Vec::new();
            while let Some(record) = records.next()? {
                let fields: Vec<&str> = record.fields().map(|(text, _)| text).collect();
                out.push(fields.join("|"));
            }
            Ok::<_, Malformed>(out)
        };
        let of = |text, blanks, closing| read(text, blanks, closing).unwrap();
        assert_eq!(of("a, \"b, c\" , d\n1, , \" x\" \r\n", true, false), ["a|b, c|d", "1|| x"]);
        assert_eq!(of("a, \"b\"\n", false, false), ["a| \"b\""]);
        assert!(read("a, \"b\" c\n", true, false).is_err());
        assert_eq!(of("a,b,\n1,2,\n1,,\n3,4\n", false, true), ["a|b", "1|2", "1|", "3|4"]);
        assert_eq!(of("a,b\n1,2,\n1,\n", false, true), ["a|b", "1|2", "1|"]);
        assert!(read("a,b\n1,2,3\n", false, true).is_err());
        assert!(read("a,b\n1,2,\"\"\n", false, true).is_err());
    }

    #[test]
    fn an_empty_field_tells_whether_it_was_quoted() {
        let read = all(b"\"\",,x\n").unwrap();
        let quoted: Vec<bool> = read[0].iter().map(|(_, quoted)| *quoted).collect();
        assert_eq!(quoted, [true, false, false]);
    }

    #[test]
    fn what_is_malformed_is_refused_with_its_line() {
        for (text, line, word) in [
            (&b"a,b\n1\n"[..], 2, "1 fields, the first has 2"),
            (b"a,b\n1,2\n1,2,3\n", 3, "3 fields"),
            (b"a,b\n\"x\ny\",1\n\"z,2\n", 4, "does not end"),
            (b"a,b\n\"x\"y,1\n", 2, "after a quoted field"),
            (b"a,b\n\"x\"\ry,1\n", 2, "after a quoted field"),
            (b"a,b\n\"1\n\n\",2\nx,\xff\n", 5, "not UTF-8"),
            (b"a,b\n\xc3,\xa9\n", 2, "not UTF-8"),
            (b"a,b\r1,2\r3,4\r", 1, "CR that is not followed by LF"),
            (b"a,b\n1,2\r3,4\n", 2, "CR that is not followed by LF"),
            (b"a,b\r\n1,2\r", 2, "CR that is not followed by LF"),
            (b"a,b\n1,\r\r\n", 2, "CR that is not followed by LF"),
        ] {
            let wrong = all(text).unwrap_err();
            assert_eq!(wrong.line, line, "{text:?}: {wrong:?}");
            assert!(wrong.what.contains(word), "{text:?}: {wrong:?}");
        }
    }

    #[test]
    fn a_record_is_refused_at_its_first_field_too_many() {
        assert_eq!(
            all((",".repeat(MAX_FIELDS - 1) + "a").as_bytes()).unwrap()[0].len(),
            MAX_FIELDS
        );
        let mut endless = CsvParser::new(std::io::BufReader::new(std::io::repeat(b',')), b',');
        assert_eq!(endless.next().unwrap_err().what, TOO_MANY_FIELDS);
    }

    proptest! {
        /// The twin reads the same, whatever the fields hold.
        #[test]
        fn the_csv_crate_reads_the_same(rows in prop::collection::vec(
            prop::collection::vec("[a,\"\n\r é]{0,5}", 3), 0..8))
        {
            prop_assume!(rows.iter().all(|row| !row.concat().trim_matches(' ').is_empty()));
            let mut writer = csv::Writer::from_writer(Vec::new());
            rows.iter().for_each(|row| writer.write_record(row).unwrap());
            let text = writer.into_inner().unwrap();
            let twin: Vec<Vec<String>> = csv::ReaderBuilder::new()
                .has_headers(false)
                .from_reader(&text[..])
                .records()
                .map(|record| record.unwrap().iter().map(str::to_owned).collect())
                .collect();
            prop_assert_eq!(&twin, &rows);
            let ours = texts(std::str::from_utf8(&text).unwrap());
            prop_assert_eq!(ours, rows);
        }
    }
}
