//! Detects a CSV file's dialect from a sample: line ends, delimiter, padding and the lines above the header.

use std::io::BufRead;

use syncline_base::codes;

use super::options::CsvOptions;
use super::records::{CsvLayout, CsvParser, CsvRecord, MAX_FIELDS, Quoting, TOO_MANY_FIELDS};
use super::title::{Outline, comments};
use crate::exit::{Exit, Failure};

const DELIMITERS: [u8; 4] = *b"|\t;,";
/// How many records are parsed for each candidate dialect.
const TRIED: usize = 100;

/// File types mistaken for CSV: magic bytes, name and hint.
const OTHERS: [(&[u8], &str, &str); 3] = [
    (b"PK\x03\x04", "a workbook, or another archive", SAVE),
    (b"\xd0\xcf\x11\xe0", "a workbook", SAVE),
    (b"SQLite format 3\0", "a SQLite file", "syncline import URL --sqlite FILE"),
];
const SAVE: &str = "save it as CSV in the program that made it";

/// `start` has the first bytes of the file, not yet decoded.
pub(crate) fn check_text(start: &[u8]) -> Result<(), Failure> {
    let Some((_, what, hint)) = OTHERS.iter().find(|(magic, ..)| start.starts_with(magic)) else {
        return Ok(());
    };
    Err(Failure::new(Exit::Usage, codes::IMPORT_MALFORMED, &format!("the file is {what}"), hint))
}

/// Refuses JSON and SQL, which would parse as a table with strange names.
fn check_is_csv(sample: &[u8]) -> Result<(), Failure> {
    let (what, hint) = if is_json(sample) {
        ("JSON", "import it with --jsonl instead of --csv")
    } else if is_sql(sample) {
        (
            "SQL",
            "run it with `syncline shell URL < FILE`, or load it into a SQLite file for `import --sqlite`",
        )
    } else {
        return Ok(());
    };
    let hint = format!("{hint}; if it is CSV after all, give --delimiter");
    Err(Failure::new(Exit::Usage, codes::IMPORT_MALFORMED, &format!("the file is {what}"), &hint))
}

fn is_json(sample: &[u8]) -> bool {
    let start =
        Vec::from_iter(sample.iter().copied().filter(|it| !it.is_ascii_whitespace()).take(3));
    let object = start.strip_prefix(b"[").unwrap_or(&start);
    let begins_well = object.starts_with(b"{\"") || object.starts_with(b"{}") || start == b"[]";
    // A first field that holds JSON is followed by other fields.
    let line_end = sample.trim_ascii_start().iter().position(|byte| *byte == b'\n');
    let last = line_end.and_then(|end| sample.trim_ascii_start()[..end].trim_ascii_end().last());
    begins_well && last.is_none_or(|last| b"{}[],".contains(last))
}

/// Whether the first line after the comments begins like a dump.
fn is_sql(sample: &[u8]) -> bool {
    const STARTS: [&str; 11] = [
        "PRAGMA ",
        "BEGIN TRANSACTION",
        "START TRANSACTION",
        "CREATE TABLE ",
        "CREATE VIRTUAL TABLE ",
        "CREATE DATABASE ",
        "INSERT INTO ",
        "DROP TABLE ",
        "/*!",
        "/*M!",
        "\\RESTRICT ",
    ];
    let mut lines = sample.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let Some(first) = lines.find(|line| !line.is_empty() && !line.starts_with(b"--")) else {
        return false;
    };
    let first = first.to_ascii_uppercase();
    let is_setting = first.starts_with(b"SET ") && first.contains(&b'=') && first.ends_with(b";");
    is_setting
        || first == b"BEGIN;"
        || (sample.contains(&b';') && STARTS.iter().any(|it| first.starts_with(it.as_bytes())))
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Dialect {
    pub delimiter: u8,
    pub layout: CsvLayout,
    /// The lines that are skipped.
    pub above: usize,
    /// How many of those were found to be a title or comments.
    pub titles: usize,
}

impl Dialect {
    /// `cut`: the sample may end within a record.
    pub fn detect(sample: &[u8], cut: bool, options: &CsvOptions) -> Result<Dialect, Failure> {
        let layout = CsvLayout {
            returns: has_returns(sample),
            quoting: options.quoting,
            ..CsvLayout::default()
        };
        let mut dialect = Dialect { layout, ..Dialect::default() };
        let named = dialect.lines(sample).next().and_then(named_delimiter);
        dialect.above = options.skip.unwrap_or(0).max(usize::from(named.is_some()));
        let text = dialect.below(sample, dialect.above);
        if options.delimiter.is_none() && options.columns.is_empty() {
            check_is_csv(text)?;
        }

        // Comments are no CSV, so they have no say in the delimiter.
        let comments = comments(dialect.lines(text));
        let body = dialect.below(text, comments.len());
        dialect.delimiter =
            options.delimiter.or(named).unwrap_or_else(|| dialect.delimiter_of(body));
        dialect.titles = dialect.outline(body).lines_above(&comments, dialect, options)?;
        dialect.above += dialect.titles;

        let table = dialect.below(text, dialect.titles);
        dialect.layout.blanks = dialect.has_blanks(table, cut);
        dialect.layout.closing = dialect.has_closing(table, options);
        Ok(dialect)
    }

    /// `text` begins after the skipped lines.
    pub fn parser<R: BufRead>(self, text: R) -> CsvParser<R> {
        CsvParser::new(text, self.delimiter).with_layout(self.layout).below(self.above)
    }

    pub fn skip_lines(self, sample: &mut Vec<u8>) {
        sample.drain(..sample.len() - self.below(sample, self.above).len());
    }

    fn lines(self, text: &[u8]) -> impl Iterator<Item = &[u8]> {
        text.split_inclusive(move |byte| *byte == b'\n' || self.layout.returns && *byte == b'\r')
    }

    /// What follows the first lines.
    fn below(self, text: &[u8], lines: usize) -> &[u8] {
        &text[self.lines(text).take(lines).map(<[u8]>::len).sum()..]
    }

    fn trial(self, text: &[u8], blanks: bool, closing: bool) -> CsvParser<&[u8]> {
        CsvParser::new(text, self.delimiter).with_layout(CsvLayout {
            blanks,
            closing,
            ..self.layout
        })
    }

    fn outline(self, text: &[u8]) -> Outline {
        Outline::of(self.trial(text, self.has_blanks(text, true), false))
    }

    /// Picks the delimiter that gives the first records the largest consistent number of fields, or else the longest table
    /// below a title. If there is none (malformed input, or one column), the header decides. Names and numbers often
    /// contain commas, so a comma is the last choice among the consistent delimiters.
    fn delimiter_of(self, sample: &[u8]) -> u8 {
        let score = |dialect: &Dialect, is_loose| {
            let mut records = dialect.trial(sample, is_loose, is_loose);
            let fields = match records.next() {
                Ok(Some(record)) => record.len(),
                Err(wrong) if wrong.what == TOO_MANY_FIELDS => return (true, MAX_FIELDS, true),
                _ => 0,
            };
            // The sample's last record may be cut, but is hardly among these.
            let even = (0..TRIED).all(|_| records.next().is_ok());
            (even && fields > 1, fields, even)
        };
        let best = |dialect: &Dialect| {
            let loose = score(dialect, true);
            let is_preferred = loose.0 && dialect.delimiter != b',';
            match score(dialect, false).max(loose) {
                (true, fields, _) => (true, is_preferred, None, fields, true),
                (false, fields, even) => {
                    (false, false, dialect.outline(sample).size(), fields, even)
                }
            }
        };
        // R's `write.table` puts spaces between quoted names.
        let header = self.lines(sample).next().unwrap_or_default();
        let has_spaces = header.starts_with(b"\"") && header.windows(3).any(|it| it == b"\" \"");
        let candidates = has_spaces.then_some(b' ').into_iter().chain(DELIMITERS);
        let candidates = candidates.map(|delimiter| Dialect { delimiter, ..self });
        candidates.max_by_key(best).expect("there are delimiters").delimiter
    }

    /// Whether blanks precede quotes or follow every delimiter.
    fn has_blanks(self, sample: &[u8], cut: bool) -> bool {
        let read = |blanks| self.trial(sample, blanks, true);
        let has_quote = |record: &CsvRecord| {
            record.fields().any(|(text, quoted)| !quoted && text.trim_start().starts_with('"'))
        };
        let before_quotes = || {
            let (text, delimiter) = (str::from_utf8(sample), char::from(self.delimiter));
            let text = text.expect("the input is UTF-8");
            [' ', '"'].iter().any(|next| text.contains(&format!("{delimiter} {next}")))
        };
        let quotes_need_it = || {
            self.layout.quoting != Quoting::None
                && all(read(true), cut, |_| true)
                && !all(read(false), cut, |r| !has_quote(r))
        };
        self.delimiter != b' '
            && (has_blanks_everywhere(read(false)) || before_quotes() && quotes_need_it())
    }

    /// Whether each line ends with a delimiter; the names may lack it. Without a header, that may be a real column.
    fn has_closing(self, sample: &[u8], options: &CsvOptions) -> bool {
        let mut records = self.trial(sample, self.layout.blanks, true);
        let Ok(Some(names)) = records.next() else { return false };
        let named = options.columns.len();
        if named != names.len() && (named > 0 || options.no_header) {
            return false;
        }
        let mut closing = names.trimmed;
        for _ in 0..TRIED {
            match records.next() {
                Ok(Some(record)) if record.trimmed => closing = true,
                Ok(Some(record)) if record.closed => return false,
                Ok(_) => break,
                Err(_) => return false,
            }
        }
        closing
    }
}

/// Whether the first line ends with CR alone. Line ends within quotes belong to a field.
fn has_returns(sample: &[u8]) -> bool {
    let mut is_quoted = false;
    let end = sample.iter().position(|byte| {
        is_quoted ^= *byte == b'"';
        !is_quoted && b"\r\n".contains(byte)
    });
    let rest = &sample[end.unwrap_or(0)..];
    let mut from_line_end = rest.iter().skip_while(|byte| !b"\r\n".contains(byte)).peekable();
    from_line_end.peek() == Some(&&b'\r')
        && from_line_end.find(|byte| **byte != b'\r') != Some(&b'\n')
}

/// Reads Excel's `sep=;` directive.
fn named_delimiter(line: &[u8]) -> Option<u8> {
    match line.split_at_checked(4)? {
        (name, [delimiter, end @ ..]) if name.eq_ignore_ascii_case(b"sep=") => {
            (!b"\r\n".contains(delimiter) && end.trim_ascii().is_empty()).then_some(*delimiter)
        }
        _ => None,
    }
}

/// Whether each field without quotes begins with a blank, the first of each line aside.
fn has_blanks_everywhere(mut records: CsvParser<&[u8]>) -> bool {
    let mut any = false;
    for _ in 0..TRIED {
        let Ok(record) = records.next() else { return false };
        let Some(record) = record else { break };
        for (text, _) in
            record.fields().skip(1).filter(|(text, quoted)| !quoted && !text.is_empty())
        {
            if !text.starts_with(' ') {
                return false;
            }
            any = true;
        }
    }
    any
}

/// Whether all records parse and satisfy the predicate.
fn all(mut records: CsvParser<&[u8]>, cut: bool, is_so: impl Fn(&CsvRecord) -> bool) -> bool {
    loop {
        match records.next() {
            Ok(Some(record)) if is_so(record) => {}
            Ok(None) => return true,
            Ok(_) => return false,
            Err(_) => return cut && records.is_at_end(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detect(text: &str) -> Dialect {
        Dialect::detect(text.as_bytes(), false, &CsvOptions::default()).unwrap()
    }

    #[test]
    fn the_delimiter_is_the_one_that_cuts_evenly() {
        for (text, delimiter) in [
            ("a,b\n1,2\n", b','),
            ("a;b\n1,5;2\n", b';'),
            ("a\tb, c\n1\t2\n", b'\t'),
            ("a;b\n1,5;\"x\";\n2,5;y;\n", b';'),
            ("\"a\", \"b\"\n1, \"x, y; z\"\n", b','),
            ("Name;Preis, EUR\nA;1,50\nB;2,25\n", b';'),
            ("Name, full\tAge\nDoe, J\t5\n", b'\t'),
            ("a,b;\n1,2;\n", b','),
            ("\"a\" \"b\"\n\"1\" 5 \"x\"\n", b' '),
            ("\"a\",\" \"\n1,2\n", b','),
            ("a|b\n", b'|'),
            ("name\nSmith\nDoe, John\n", b';'),
            ("name\nSmith\n\nDoe\n", b','),
            ("text\nWell, yes\nWell, no\nWell\nNo\n", b';'),
            ("", b','),
        ] {
            assert_eq!(detect(text).delimiter, delimiter, "{text:?}");
        }
    }

    #[test]
    fn what_stands_around_fields_is_seen() {
        for (text, blanks, closing) in [
            ("a,b\n1,2\n", false, false),
            ("\"month\", \"year\"\n\"JAN\", 1958\n", true, false),
            ("month,place\nJAN, \"Oslo, Norway\"\nFEB,x\n", true, false),
            ("a, b\n1, x\n", true, false),
            ("a, b, c\n1,\"x\", y\n", true, false),
            ("a,b\n1, x\n", false, false),
            // A quote that belongs to the text.
            ("a,b\n1, \"so-called\" x\n", false, false),
            ("a,b\n1,\"x, \"\"y\"\"\"\n", false, false),
            ("a,b,\n1,2,\n", false, true),
            ("a,b\n1,2,\n3,4,\n", false, true),
            ("a,b\n1,\n2,\n", false, false),
            ("a,b,\n1,2,3\n", false, false),
            ("a, b,\n1, 2,\n", true, true),
        ] {
            let expected = CsvLayout { blanks, closing, ..CsvLayout::default() };
            assert_eq!(detect(text).layout, expected, "{text:?}");
        }
    }

    #[test]
    fn a_line_for_excel_names_the_delimiter() {
        for (text, delimiter) in [
            ("sep=;\r\n", Some(b';')),
            ("SEP=\t\n", Some(b'\t')),
            ("sep=,", Some(b',')),
            ("sep\n", None),
            ("sep=a,b\n", None),
            ("", None),
        ] {
            assert_eq!(named_delimiter(text.as_bytes()), delimiter, "{text:?}");
        }
    }

    #[test]
    fn lines_are_passed_over_to_the_end_at_most() {
        for (lines, rest) in [(0, "a\nb\nc"), (1, "b\nc"), (2, "c"), (3, ""), (9, "")] {
            let mut sample = b"a\nb\nc".to_vec();
            Dialect { above: lines, ..Dialect::default() }.skip_lines(&mut sample);
            assert_eq!(sample, rest.as_bytes(), "{lines}");
        }
    }
}
