//! Detects a CSV file's dialect from a sample: delimiter, padding and title lines.
//!
//! Spreadsheet exports may have a title above the header. Such a file would parse as a single column, so it is refused
//! with a hint to use `--skip`.

use syncline_base::codes;

use super::records::{CsvLayout, CsvParser, CsvRecord, MAX_FIELDS, TOO_MANY_FIELDS};
use crate::exit::{Exit, Failure};

const DELIMITERS: [u8; 4] = *b"|\t;,";
/// How many records are parsed for each candidate dialect.
const TRIED: usize = 100;
/// The most title lines to look for.
const TITLES: usize = 10;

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
pub(crate) fn check_is_csv(sample: &[u8]) -> Result<(), Failure> {
    let (what, hint) = if is_json(sample) {
        ("JSON", "import it with --jsonl instead of --csv")
    } else if is_sql(sample) {
        ("SQL", "run it with `syncline shell URL < FILE`")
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

/// Reads Excel's `sep=;` directive from the first line.
pub(crate) fn named_delimiter(sample: &[u8]) -> Option<u8> {
    let line = sample.split(|byte| *byte == b'\n').next()?;
    match line.strip_suffix(b"\r").unwrap_or(line) {
        [name @ .., delimiter] if name.eq_ignore_ascii_case(b"sep=") => Some(*delimiter),
        _ => None,
    }
}

pub(crate) fn skip_lines(sample: &mut Vec<u8>, lines: usize) {
    let end = sample.len() - below(sample, lines).len();
    sample.drain(..end);
}

/// What follows the first lines.
fn below(text: &[u8], lines: usize) -> &[u8] {
    let ends = text.iter().enumerate().filter(|(_, byte)| **byte == b'\n').map(|(at, _)| at + 1);
    let start = std::iter::once(0).chain(ends).nth(lines);
    &text[start.unwrap_or(text.len())..]
}

/// Picks the delimiter that gives the first records the largest consistent number of fields. If none does (malformed
/// input, or one column), the header decides. `above` is the number of skipped lines.
pub(crate) fn delimiter_of(sample: &[u8], above: usize) -> Result<u8, Failure> {
    let score = |delimiter: u8, layout: CsvLayout| {
        let mut records = CsvParser::new(sample, delimiter).with_layout(layout);
        let fields = match records.next() {
            Ok(Some(record)) => record.len(),
            Err(wrong) if wrong.what == TOO_MANY_FIELDS => return (true, MAX_FIELDS, true),
            _ => 0,
        };
        // The sample's last record may be cut, but is hardly among these.
        let even = (0..TRIED).all(|_| records.next().is_ok());
        (even && fields > 1, fields, even)
    };
    let loose = CsvLayout { blanks: true, closing: true };
    let best = |delimiter| score(delimiter, CsvLayout::default()).max(score(delimiter, loose));
    let scored = DELIMITERS.map(|delimiter| (best(delimiter), delimiter));
    let best = scored.into_iter().max_by_key(|(score, _)| *score);
    let (best, delimiter) = best.unwrap_or_default();
    match titles(sample).filter(|_| best == (false, 1, true)) {
        Some((lines, fields)) => Err(titled(above + lines, fields)),
        None => Ok(delimiter),
    }
}

/// Detects padding and trailing delimiters. `cut`: the sample may end within a record.
pub(crate) fn layout_of(sample: &[u8], delimiter: u8, cut: bool) -> CsvLayout {
    let blanks = delimiter != b' ' && has_blanks(sample, delimiter, cut);
    CsvLayout { blanks, closing: has_closing(sample, delimiter, blanks) }
}

/// Whether blanks precede quotes or follow every delimiter.
fn has_blanks(sample: &[u8], delimiter: u8, cut: bool) -> bool {
    let read =
        |blanks| CsvParser::new(sample, delimiter).with_layout(CsvLayout { blanks, closing: true });
    let has_quote = |record: &CsvRecord| {
        record.fields().any(|(text, quoted)| !quoted && text.trim_start().starts_with('"'))
    };
    let before_quotes = sample
        .windows(3)
        .any(|part| part[0] == delimiter && part[1] == b' ' && matches!(part[2], b' ' | b'"'));
    let quotes_need_it =
        || all(read(true), cut, |_| true) && !all(read(false), cut, |r| !has_quote(r));
    before_quotes && quotes_need_it() || has_blanks_everywhere(read(false))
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

/// Whether each line ends with a delimiter; the names may lack it.
fn has_closing(sample: &[u8], delimiter: u8, blanks: bool) -> bool {
    let mut records =
        CsvParser::new(sample, delimiter).with_layout(CsvLayout { blanks, closing: true });
    let Ok(Some(names)) = records.next() else { return false };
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

/// Returns the number of title lines, and the number of fields in the records below them.
fn titles(sample: &[u8]) -> Option<(usize, usize)> {
    (1..=TITLES).find_map(|lines| {
        let rest = below(sample, lines);
        let fields = DELIMITERS.map(|delimiter| agreed(rest, delimiter, lines + 1));
        Some((lines, fields.into_iter().max()?)).filter(|(_, fields)| *fields > 1)
    })
}

/// The number of fields that the first records have; none if too many differ, or if there are fewer than `least`.
fn agreed(text: &[u8], delimiter: u8, least: usize) -> usize {
    let mut records = CsvParser::new(text, delimiter);
    let (mut fields, mut even, mut odd) = (0, 0, 0);
    for _ in 0..TRIED {
        match records.next() {
            Ok(Some(record)) => (fields, even) = (record.len(), even + 1),
            Ok(None) => break,
            // A source, or a total, may stand below a short table.
            Err(_) => odd += 1,
        }
    }
    if even >= least && even > 3 * odd { fields } else { 0 }
}

fn titled(lines: usize, fields: usize) -> Failure {
    let message = format!(
        "the lines from {} on have {fields} fields, and the lines above them have one: is that a title?",
        lines + 1
    );
    let hint = format!(
        "--skip {lines} skips the title; if each line is a single value, set --delimiter to a character \
         that the file does not contain"
    );
    Failure::new(Exit::Usage, codes::IMPORT_TITLE, &message, &hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delimiter_is_the_one_that_cuts_evenly() {
        for (text, delimiter) in [
            ("a,b\n1,2\n", b','),
            ("a;b\n1,5;2\n", b';'),
            ("a\tb, c\n1\t2\n", b'\t'),
            ("a;b\n1,5;\"x\";\n2,5;y;\n", b';'),
            ("\"a\", \"b\"\n1, \"x, y; z\"\n", b','),
            ("a|b\n", b'|'),
            ("name\nSmith\nDoe, John\n", b';'),
            ("name\nSmith\n\nDoe\n", b','),
            ("text\nWell, yes\nWell, no\nWell\nNo\n", b';'),
            ("", b','),
        ] {
            assert_eq!(delimiter_of(text.as_bytes(), 0).ok(), Some(delimiter), "{text:?}");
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
            let expected = CsvLayout { blanks, closing };
            assert_eq!(layout_of(text.as_bytes(), b',', false), expected, "{text:?}");
        }
    }

    #[test]
    fn a_line_for_excel_names_the_delimiter() {
        for (text, delimiter) in [
            ("sep=;\r\na;b\r\n", Some(b';')),
            ("SEP=\t\na\tb\n", Some(b'\t')),
            ("sep=,", Some(b',')),
            ("sep\n", None),
            ("sep=a,b\n", None),
            ("", None),
        ] {
            assert_eq!(named_delimiter(text.as_bytes()), delimiter, "{text:?}");
        }
    }

    #[test]
    fn a_title_is_no_column() {
        for (text, lines) in [
            ("Report 2024\nid,name\n1,a\n", 1),
            ("Report 2024\n\nid;name\n1;a\n2;b\n", 1),
            ("Report 2024\nid,name\n1,a\n2,b\n3,c\nSource: us\n", 1),
            ("Report\nof 2024\nid\tname\n1\ta\n2\tb\n", 2),
        ] {
            let failure = delimiter_of(text.as_bytes(), 3).unwrap_err();
            assert!(failure.text.contains(&format!("--skip {} ", lines + 3)), "{}", failure.text);
            let mut sample = text.as_bytes().to_vec();
            skip_lines(&mut sample, lines);
            assert!(delimiter_of(&sample, lines).is_ok(), "{text:?}");
        }
    }

    #[test]
    fn lines_are_passed_over_to_the_end_at_most() {
        for (lines, rest) in [(0, "a\nb\nc"), (1, "b\nc"), (2, "c"), (3, ""), (9, "")] {
            let mut sample = b"a\nb\nc".to_vec();
            skip_lines(&mut sample, lines);
            assert_eq!(sample, rest.as_bytes(), "{lines}");
        }
    }
}
