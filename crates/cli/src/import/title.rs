//! Finds the header of a CSV file below comments or a title.
//!
//! ```text
//! # station 7             a comment
//! Sales, 2024             a title has fewer fields than the table …
//! Region: north;;;        … or a spreadsheet has padded it
//! ;;;
//! day;shop;item;price     the first full line is the header
//! ```
//!
//! Skipping a line that is the header, or a row, would lose data. So a title is skipped only if something confirms it: an
//! empty line below it, its padding, or names above numbers. Otherwise the user must give `--skip`.
//!
//! Left out: lines below the table, and headers of several lines.

use std::collections::BTreeMap;

use syncline_base::codes;

use super::dialect::Dialect;
use super::guess::looks_like_data;
use super::options::CsvOptions;
use super::records::{CsvParser, CsvRecord};
use crate::exit::{Exit, Failure};

/// How many records are read, apart from comments.
const MAX_RECORDS: usize = 2000;
/// A longer title is skipped only above a table that is longer still.
const SHORT_TITLE_LINES: usize = 10;

/// The first lines, if they begin with `#` and something else follows them.
pub(super) fn comments<'t>(lines: impl Iterator<Item = &'t [u8]>) -> Vec<&'t [u8]> {
    let mut found = Vec::new();
    for line in lines {
        if !line.starts_with(b"#") && !line.trim_ascii().is_empty() {
            return if found.iter().any(|it: &&[u8]| it.starts_with(b"#")) {
                found
            } else {
                Vec::new()
            };
        }
        found.push(line);
    }
    Vec::new()
}

/// What a record looks like.
struct Shape {
    /// Counted from zero.
    line: usize,
    follows_blank: bool,
    begins_quoted: bool,
    fields: usize,
    filled: usize,
    /// How many fields are numbers or dates.
    values: usize,
    /// Only its first fields are empty, as in the header of a data frame with an index.
    is_filled_to_end: bool,
}

impl Shape {
    fn of(record: &CsvRecord, next_line: &mut usize) -> Shape {
        let texts = || record.fields().map(|(text, _)| text.trim());
        let line = record.line as usize - 1;
        let follows_blank = line > *next_line;
        *next_line =
            line + 1 + record.fields().map(|(text, _)| text.matches('\n').count()).sum::<usize>();
        Shape {
            line,
            follows_blank,
            begins_quoted: record.fields().next().is_some_and(|(_, quoted)| quoted),
            fields: record.len(),
            filled: texts().filter(|text| !text.is_empty()).count(),
            values: texts().filter(|text| looks_like_data(text)).count(),
            is_filled_to_end: texts()
                .skip_while(|text| text.is_empty())
                .all(|text| !text.is_empty()),
        }
    }
}

/// The first records under one delimiter.
pub(super) struct Outline {
    records: Vec<Shape>,
    /// The most common number of fields, other than one.
    width: usize,
    /// The most fields that a record of that width fills.
    filled: usize,
}

impl Outline {
    pub fn of(mut parser: CsvParser<&[u8]>) -> Outline {
        let (mut records, mut next_line) = (Vec::new(), 0);
        for _ in 0..MAX_RECORDS {
            match parser.next_of_any_length() {
                Ok(Some(record)) => records.push(Shape::of(record, &mut next_line)),
                Ok(None) => break,
                // The import reports it, unless it is in the title.
                Err(_) => {}
            }
        }
        let mut counts = BTreeMap::new();
        for record in records.iter().filter(|record| record.fields > 1) {
            *counts.entry(record.fields).or_insert(0) += 1;
        }
        let width =
            counts.into_iter().max_by_key(|(_, count)| *count).map_or(1, |(width, _)| width);
        let rows = records.iter().filter(|record| record.fields == width);
        let filled = rows.map(|record| record.filled).max().unwrap_or(0);
        Outline { records, width, filled }
    }

    /// The rows and the columns of the table, if there is one.
    pub fn size(&self) -> Option<(usize, usize)> {
        let (title, table) = self.split(false);
        (self.width > 1 && self.is_table(title, table)).then_some((table.len(), self.width))
    }

    /// The records above the first one that could be the header, and the others.
    fn split(&self, is_headless: bool) -> (&[Shape], &[Shape]) {
        let is_full = |it: &Shape| match self.width.checked_sub(it.fields) {
            Some(0) => is_headless || it.is_filled_to_end || it.filled * 2 > self.filled,
            // Only the rows end with a delimiter.
            Some(1) => it.filled >= self.filled,
            _ => false,
        };
        self.records.split_at(self.records.iter().position(is_full).unwrap_or(0))
    }

    /// Otherwise, a few lines of a single column happen to contain the delimiter.
    fn is_table(&self, title: &[Shape], table: &[Shape]) -> bool {
        // A source, or a total, may stand below a short table.
        let odd = table.iter().skip(1).filter(|record| record.fields != self.width).count();
        table.len() > (4 * odd).max(1)
            && (table.len() > title.len()
                || table[0].follows_blank
                || has_names_above_values(table))
    }

    /// How many lines must be skipped, besides those that `dialect` skips. `comments` precede these records.
    pub fn lines_above(
        &self,
        comments: &[&[u8]],
        dialect: Dialect,
        options: &CsvOptions,
    ) -> Result<usize, Failure> {
        let (title, table) = self.split(options.no_header);
        let (lines, is_sure) = match !title.is_empty() && self.is_table(title, table) {
            true => match self.judge_title(title, table, options.no_header) {
                Some(is_sure) => (comments.len() + table[0].line, is_sure),
                None => (comments.len(), true),
            },
            false => self.judge_comments(comments, dialect, options.no_header),
        };
        let is_one_column = || match comments.first() {
            Some(comment) => !comment.contains(&dialect.delimiter),
            None => self.records[0].fields == 1,
        };
        match options.skip {
            None if is_sure => Ok(lines),
            Some(_) if lines == 0 || self.width == 1 || !is_one_column() => Ok(0),
            _ => Err(unclear(dialect.above, lines, is_one_column())),
        }
    }

    /// Whether `title` is surely a title. `None` if it is none, and the first line is the header.
    fn judge_title(&self, title: &[Shape], table: &[Shape], is_headless: bool) -> Option<bool> {
        let header = &table[0];
        let are_captions = title.iter().all(|line| line.filled <= 1);
        let are_labels = title.iter().all(|line| line.filled <= 2.max(self.filled / 2));
        let is_padded = title[0].fields == self.width;
        let is_short = title.len() < table.len();
        let is_set_apart = header.follows_blank || (are_captions && is_padded && self.filled > 2);
        let is_sure = match has_names_above_values(table) {
            true => are_labels && (is_short || title.len() <= SHORT_TITLE_LINES),
            false if header.values > 0 => is_short && are_captions && header.follows_blank,
            false => is_short && are_labels && is_set_apart,
        };
        // As in `id,` above `1,2`, or in R's `"x"` above `"1",2`.
        let is_from_r = title.len() == 1 && title[0].begins_quoted && header.begins_quoted;
        let lacks_a_name = (is_padded || is_from_r) && self.filled == 2 && header.values > 0;
        (is_sure || (are_captions && !lacks_a_name)).then_some(is_sure && !is_headless)
    }

    /// How many of the lines are comments, and whether that is sure. A header or a row may begin with `#` too.
    fn judge_comments(
        &self,
        comments: &[&[u8]],
        dialect: Dialect,
        is_headless: bool,
    ) -> (usize, bool) {
        let fits = |line: &[u8]| {
            dialect.parser(line).next().is_ok_and(|it| it.is_some_and(|it| it.len() == self.width))
        };
        let is_prose = |line: &[u8]| {
            line.starts_with(b"# ") || line.starts_with(b"##") || line.trim_ascii() == b"#"
        };
        let has_own_header = !is_headless && has_names_above_values(&self.records);
        let all = comments.len();
        match comments.iter().rev().take_while(|line| fits(line) && !is_prose(line)).count() {
            0 if is_headless
                || has_own_header
                || !comments.last().is_some_and(|line| fits(line)) =>
            {
                (all, true)
            }
            // NumPy writes its header as a comment.
            0 if self.records.first().is_some_and(|first| first.values > 0) => (all - 1, true),
            0 => (all, all > 1),
            1 if has_own_header => (all, false),
            in_table => (all - in_table, true),
        }
    }
}

fn has_names_above_values(table: &[Shape]) -> bool {
    let [header, rows @ ..] = table else { return false };
    let is_named = |row: &Shape| row.filled <= header.filled + 1;
    header.values == 0
        && rows.iter().all(is_named)
        && rows.iter().filter(|row| row.values > 0).count() * 2 > rows.len()
}

fn unclear(skipped: usize, lines: usize, is_one_column: bool) -> Failure {
    let above = skipped + lines;
    let message = format!("a table begins on line {}: is what stands above it a title?", above + 1);
    let otherwise = match is_one_column {
        true => "if each line is a single value, set --delimiter to a character that the file does not contain".into(),
        false => format!("--skip {} reads line {} as the columns' names", above - 1, above),
    };
    let hint = format!("--skip {above} skips the title; {otherwise}");
    Failure::new(Exit::Usage, codes::IMPORT_TITLE, &message, &hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines that are skipped, or those that the refusal proposes to skip.
    fn above(text: &str, options: &CsvOptions) -> Result<usize, usize> {
        Dialect::detect(text.as_bytes(), false, options).map(|it| it.above).map_err(|failure| {
            failure
                .text
                .split("--skip ")
                .nth(1)
                .unwrap()
                .split(' ')
                .next()
                .unwrap()
                .parse()
                .unwrap()
        })
    }

    #[test]
    fn a_title_is_skipped_unless_it_may_be_the_header() {
        let remarks = "# a remark, or \"two\n".repeat(3000) + "day;level\n1;2\n";
        let prose = "a remark\n".repeat(30) + "day,level\n1,2\n";
        for (text, expected) in [
            ("Report 2024\nid,name\n1,a\n", Ok(1)),
            ("Report, 2024\nid;name\n1;a\n", Ok(1)),
            ("Report, 2024\nid,name,b\n1,a,b\n", Ok(1)),
            ("Report\rof 2024\rid\tname\r1\ta\r2\tb\r", Ok(2)),
            ("Report\n\nname;city\nAda;London\n", Ok(2)),
            ("Report\n\nland,2023\nPeru,7\n", Ok(2)),
            ("Report;;\n;;\nname;city;land\nAda;London;UK\n", Ok(2)),
            ("Report;;\nname;city;land\nAda;London;UK\n", Ok(1)),
            ("Account;7;;\nFrom;May;;\nday;to;for;sum\n1;a;b;2,50\n", Ok(2)),
            ("Report\nid,name\n1,a,\n2,b,\n", Ok(1)),
            ("Report\nid,name\n1,a\n2,b\n3,c\nSource: us\n", Ok(1)),
            (&remarks, Ok(3000)),
            ("# a\n# b\nname\nAda\n", Ok(2)),
            ("# a, b\nday,level\n1,2\n", Ok(1)),
            ("##a\n#CHROM\tPOS\nx\t1\n", Ok(1)),
            // These begin with their header.
            ("# x,y\n1,2\n", Ok(0)),
            ("#,name\n1,Ada\n", Ok(0)),
            ("#hex,name\n#fff,white\nred,red\n", Ok(0)),
            (",name\nx,Ada\n", Ok(0)),
            (",,sum\nx,y,1\n", Ok(0)),
            ("a,\n1,2\n", Ok(0)),
            ("\"x\"\n\"1\",5\n\"2\",6\n", Ok(0)),
            ("name,,\nAda,,\nBo,,\n", Ok(0)),
            ("name,age\nAda,old,\nBo,5,\n", Ok(0)),
            ("a,b\n1,2,3\n4,5,6\n", Ok(0)),
            // Either reading is possible.
            ("name\nDoe, John\nRoe, Jane\n", Err(1)),
            ("name,\nAda,London\nBo,Oslo\n", Err(1)),
            ("id,,\n1,2,3\n4,5,6\n", Err(1)),
            ("#a, b\nday,level\n1,2\n", Err(1)),
            (&prose, Err(30)),
        ] {
            assert_eq!(above(text, &CsvOptions::default()), expected, "{text:.80?}");
        }
    }

    #[test]
    fn options_decide_but_never_make_one_column_of_a_table() {
        let skip = |lines| CsvOptions { skip: Some(lines), ..CsvOptions::default() };
        assert_eq!(above("name,\nAda,London\nBo,Oslo\n", &skip(0)), Ok(0));
        assert_eq!(above("Report\nof 2024\nid,name\n1,a\n", &skip(1)), Err(2));
        let headless = CsvOptions { no_header: true, ..CsvOptions::default() };
        assert_eq!(above("# a, b\n1,2\n", &headless), Ok(1));
        assert_eq!(above("Ada,,\nBo,x,y\nCy,1,2\n", &headless), Ok(0));
    }
}
