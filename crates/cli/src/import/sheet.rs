//! Reads a CSV file for import.
//!
//! The delimiter, the header and the types are guessed from the sample. Only the meaning of a point, as in `2.500`, may
//! need the whole file.

use std::collections::HashSet;
use std::io::BufRead;

use syncline_base::change::ValueRef;
use syncline_base::codes;
use syncline_base::quoting::printable;

use super::columns::{ColumnConverter, Destination, GuessedColumn, RowSource, check_names, same};
use super::dialect::{check_is_csv, delimiter_of, layout_of, named_delimiter, skip_lines};
use super::guess::{Guess, looks_like_data};
use super::input::{Input, ReadProgress, Text, TextFile};
use super::items::{InsertTarget, Packer};
use super::kinds::ImportType;
use super::options::{CsvOptions, TableOptions};
use super::records::{CsvLayout, CsvParser, CsvRecord};
use crate::exit::{Exit, Failure};

pub(crate) struct CsvSource {
    records: CsvParser<Text>,
    dialect: Dialect,
    options: CsvOptions,
    /// What the sample shows.
    sample: Survey,
    /// What the whole file shows, if it was read for that.
    whole: Option<Survey>,
    whole_file: Option<TextFile>,
    meter: ReadProgress,
}

#[derive(Clone, Copy)]
struct Dialect {
    delimiter: u8,
    layout: CsvLayout,
    /// The lines that are skipped.
    above: usize,
}

impl Dialect {
    fn parser<R: BufRead>(self, text: R) -> CsvParser<R> {
        CsvParser::new(text, self.delimiter).with_layout(self.layout).below(self.above)
    }
}

/// The columns in the file's order, with what their values show.
#[derive(Clone)]
struct Survey {
    columns: Vec<String>,
    guesses: Vec<Guess>,
    /// A field of the header that looks like a value.
    odd_name: Option<String>,
}

impl Survey {
    /// A column that suggests a decimal comma. Spreadsheets use `;` where the comma is taken, so then a hint is enough.
    fn column_with_commas(&self, delimiter: u8) -> Option<&str> {
        let suggests: fn(&Guess) -> bool = match delimiter {
            b';' => Guess::may_have_decimal_commas,
            _ if self.guesses.iter().any(Guess::has_decimal_points) => return None,
            _ => Guess::has_decimal_commas,
        };
        Some(&self.columns[self.guesses.iter().position(suggests)?])
    }

    /// Whether a value beyond the sample could change what a point means.
    fn is_undecided(&self, options: &CsvOptions) -> bool {
        options.decimal.is_none() && self.guesses.iter().any(Guess::may_be_ambiguous)
    }

    fn watch_separators(&mut self, record: &CsvRecord) {
        for ((text, _), guess) in record.fields().zip(&mut self.guesses) {
            guess.watch_separators(text, record.line);
        }
    }
}

impl CsvSource {
    pub fn open(
        mut input: Input,
        options: &CsvOptions,
        table: &TableOptions,
    ) -> Result<CsvSource, Failure> {
        let named = named_delimiter(&input.sample);
        let above = options.skip.max(usize::from(named.is_some()));
        skip_lines(&mut input.sample, above);
        let text = &input.sample[..];
        if options.delimiter.is_none() && options.columns.is_empty() {
            check_is_csv(text)?;
        }
        let delimiter = match options.delimiter.or(named) {
            Some(delimiter) => delimiter,
            None => delimiter_of(text, above)?,
        };
        let dialect =
            Dialect { delimiter, layout: layout(text, delimiter, input.is_cut, options), above };
        let sample = survey(dialect.parser(text), input.is_cut, options)?;
        check_names(table, &Vec::from_iter(sample.columns.iter().map(String::as_str)))?;

        let (whole_file, meter) = (input.whole.take(), input.meter.clone());
        let mut records = dialect.parser(input.into_text());
        if !options.no_header {
            records.next()?;
        }
        let options = options.clone();
        Ok(CsvSource { records, dialect, options, sample, whole: None, whole_file, meter })
    }

    /// The first value of a column whose point may separate thousands, with its line, and the column that suggests so.
    fn ambiguity(&self, column: usize) -> Option<(&(String, u64), &str)> {
        let survey = self.whole.as_ref().unwrap_or(&self.sample);
        Some((
            survey.guesses[column].ambiguous_point()?,
            survey.column_with_commas(self.dialect.delimiter)?,
        ))
    }

    fn converters(&self, to: &Destination) -> Result<Vec<ColumnConverter>, Failure> {
        let mut cells = Vec::new();
        for (column, guess) in self.sample.columns.iter().zip(&self.sample.guesses) {
            let Some(target) = to.columns.iter().find(|t| same(&t.name, column)) else {
                return Err(Failure::new(
                    Exit::Usage,
                    codes::IMPORT_COLUMNS,
                    &format!("the table {} has no column {column}", to.table),
                    &format!(
                        "it has {}; --columns names those of the file, and --no-header reads its first line as data",
                        to.column_names()
                    ),
                ));
            };
            let mut cell = to.converter(target);
            cell.decimal = self.options.decimal;
            cell.why_text = guess.note(&target.name);
            cells.push(cell);
        }
        Ok(cells)
    }

    fn note_on_point(&self, index: usize, cell: &ColumnConverter) -> Option<String> {
        let ((first, line), other) = self.ambiguity(index).filter(|_| !cell.asked_for)?;
        let outcome = match cell.kind {
            ImportType::Text => "its numbers stay text",
            _ => "a point was read as the decimal separator",
        };
        Some(format!(
            "{}: {outcome}. {other} suggests a decimal comma, so the point in {first:?} on line {line} may separate \
             thousands; --decimal , reads it that way, and --decimal . as a fraction",
            cell.column
        ))
    }

    fn notes(&self, cells: &[ColumnConverter]) -> Vec<String> {
        let header = self.sample.odd_name.iter().map(|name| {
            format!("the first line was read as column names, but {name:?} looks like a value; --no-header imports that line too")
        });
        let on_column =
            |(index, cell)| self.note_on_point(index, cell).or_else(|| ColumnConverter::note(cell));
        header.chain(cells.iter().enumerate().filter_map(on_column)).collect()
    }
}

impl RowSource for CsvSource {
    fn guess_columns(&mut self, announce: &mut dyn FnMut()) -> Result<Vec<GuessedColumn>, Failure> {
        if let Some(file) =
            self.whole_file.as_ref().filter(|_| self.sample.is_undecided(&self.options))
        {
            announce();
            let mut input = Input::open(file)?;
            skip_lines(&mut input.sample, self.dialect.above);
            let mut records = self.dialect.parser(input.into_text());
            if !self.options.no_header {
                records.next()?;
            }
            let whole = self.whole.insert(self.sample.clone());
            // A malformed line ends the survey, as it will end the import.
            while let Ok(Some(record)) = records.next() {
                whole.watch_separators(record);
            }
        }
        let mut columns = Vec::new();
        for (index, (name, guess)) in
            self.sample.columns.iter().zip(&self.sample.guesses).enumerate()
        {
            let kind =
                if self.ambiguity(index).is_some() { ImportType::Text } else { guess.kind() };
            columns.push((name.clone(), kind.declared()));
        }
        Ok(columns)
    }

    fn feed(
        mut self: Box<Self>,
        to: &Destination,
        packer: &mut Packer,
    ) -> Result<Vec<String>, Failure> {
        let mut cells = self.converters(to)?;
        let names = Vec::from_iter(cells.iter().map(|cell| cell.column.clone()));
        let goal = InsertTarget::new(&to.table, &names, "line");
        // Without a survey of the whole file, a doubtful point may come later.
        let watches_points = self.whole.is_none() && self.sample.is_undecided(&self.options);
        let mut blank = None;
        while let Some(record) = self.records.next()? {
            if record.len() != cells.len() {
                return Err(not_as_named(record.line, record.len(), cells.len()));
            }
            let mut values = Vec::with_capacity(cells.len());
            for ((text, quoted), cell) in record.fields().zip(&mut cells) {
                values.push(match is_null(text, quoted, &self.options.nulls) {
                    true if cell.is_rowid => return Err(cell.no_key(record.line)),
                    true => ValueRef::Null,
                    false => cell.value(text, record.line)?,
                });
            }
            if watches_points {
                self.sample.watch_separators(record);
            }
            if values.iter().all(|value| matches!(value, ValueRef::Null)) {
                blank.get_or_insert((0, record.line)).0 += 1;
            }
            self.meter.advance(record.size());
            packer.row(&goal, &values, record.line)?;
        }
        // Spreadsheets write such rows below a table. A NULL in each column may be meant, too.
        let blank = blank.map(|(rows, first): (u64, u64)| {
            format!("{rows} rows have no value at all, the first on line {first}")
        });
        Ok(self.notes(&cells).into_iter().chain(blank).collect())
    }
}

fn is_null(text: &str, quoted: bool, nulls: &[String]) -> bool {
    !quoted && text.is_empty() || nulls.iter().any(|null| null == text)
}

/// Detects the layout. Without a header, a trailing empty field may be a real column.
fn layout(sample: &[u8], delimiter: u8, cut: bool, reading: &CsvOptions) -> CsvLayout {
    let layout = layout_of(sample, delimiter, cut);
    let closing = layout.closing
        && match reading.columns.len() {
            0 => !reading.no_header,
            named => {
                let first = CsvParser::new(sample, delimiter)
                    .with_layout(layout)
                    .next()
                    .map(|r| r.map(|r| r.len()));
                first == Ok(Some(named))
            }
        };
    CsvLayout { closing, ..layout }
}

/// Infers column names and types. A text that is `cut` may end anywhere.
fn survey(
    mut records: CsvParser<impl BufRead>,
    cut: bool,
    reading: &CsvOptions,
) -> Result<Survey, Failure> {
    let mut odd_name = None;
    let mut names: Option<Vec<String>> = None;
    let mut guesses: Vec<Guess> = Vec::new();
    loop {
        let record = match records.next() {
            Ok(Some(record)) if record.closed || !cut => record,
            Ok(_) => break,
            // A truncated record may look malformed. The full read reports real errors.
            Err(_) if cut && names.is_some() => break,
            Err(wrong) => return Err(wrong.into()),
        };
        if names.is_none() {
            names = Some(first_names(record, reading)?);
            guesses.resize(record.len(), Guess::default());
            if !reading.no_header {
                let mut fields = record.fields().map(|(text, _)| text);
                odd_name = fields.find(|text| looks_like_data(text)).map(printable);
                continue;
            }
        }
        for ((text, quoted), guess) in record.fields().zip(&mut guesses) {
            if !is_null(text, quoted, &reading.nulls) {
                guess.see(text, record.line, reading.decimal);
            }
        }
    }
    let names = names.ok_or_else(|| {
        Failure::new(
            Exit::Usage,
            codes::IMPORT_MALFORMED,
            "there is nothing in it",
            "name a file that has a first line",
        )
    })?;
    Ok(Survey { columns: names, guesses, odd_name })
}

/// The columns' names: given, on the first line, or numbered.
fn first_names(record: &CsvRecord, reading: &CsvOptions) -> Result<Vec<String>, Failure> {
    let names: Vec<String> = match (&reading.columns[..], reading.no_header) {
        ([], false) => record.fields().map(|(name, _)| name.trim().to_owned()).collect(),
        ([], true) => (1..=record.len()).map(|n| format!("c{n}")).collect(),
        (given, _) => given.to_vec(),
    };
    let hint = "--columns A,B,… gives names in the file's order; --skip 1 skips a title above them; \
                --no-header reads the first line as data";
    if names.len() != record.len() {
        let message = format!("{} columns are named, the file has {}", names.len(), record.len());
        return Err(Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, hint));
    }
    let mut taken = HashSet::new();
    for (i, name) in names.iter().enumerate() {
        if name.is_empty() {
            return Err(Failure::new(
                Exit::Usage,
                codes::IMPORT_COLUMNS,
                &format!("column {} has no name", i + 1),
                hint,
            ));
        }
        if !taken.insert(name.to_ascii_lowercase()) {
            let message = format!("two columns are named {}", printable(name));
            return Err(Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, hint));
        }
    }
    Ok(names)
}

fn not_as_named(line: u64, found: usize, named: usize) -> Failure {
    let message = format!("line {line} has {found} fields, {named} columns are named");
    Failure::new(Exit::Usage, codes::IMPORT_MALFORMED, &message, "")
}

#[cfg(test)]
mod tests {
    use super::super::input::SAMPLE;
    use super::*;

    fn open(path: &std::path::Path, options: &CsvOptions) -> CsvSource {
        let file = TextFile { path: path.into(), encoding: None };
        CsvSource::open(Input::open(&file).unwrap(), options, &TableOptions::default()).unwrap()
    }

    /// Where the sample ends, a record may be cut in two: whatever was taken away at its beginning.
    #[test]
    fn a_large_file_is_looked_at_whatever_it_begins_with() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("large.csv");
        let row = "1,\"a, quoted\",2\n";
        let rows = row.repeat(SAMPLE as usize / row.len() + 2);
        for (before, skip) in [("", 0), ("\u{feff}", 0), ("A title\n", 1)] {
            std::fs::write(&path, format!("{before}a,b,c\n{rows}")).unwrap();
            let sheet = open(&path, &CsvOptions { skip, ..CsvOptions::default() });
            assert_eq!(sheet.sample.columns, ["a", "b", "c"], "{before:?}");
        }
    }

    #[test]
    fn the_sample_does_not_end_within_a_character() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("large.csv");
        for name in ["a", "ab", "abc"] {
            std::fs::write(&path, format!("{name}\n{}\n", "€".repeat(SAMPLE as usize))).unwrap();
            let input = Input::open(&TextFile { path: path.clone(), encoding: None }).unwrap();
            assert!(input.is_cut && std::str::from_utf8(&input.sample).is_ok(), "{name}");
        }
    }

    #[test]
    fn a_point_is_doubted_wherever_in_the_file_it_and_the_decimal_commas_stand() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("large.csv");
        for (first, last, expected) in [
            ("12,50;2.500", "1;1", "TEXT"),
            ("12,50;3", "1;2.500", "TEXT"),
            ("12;2.500", "12,50;1", "TEXT"),
            ("12;2.500", "1;1", "REAL"),
            ("7;1", "1,5;2.500", "TEXT"),
            ("1,50;2.500", "k.A.;n.a.", "TEXT"),
            ("k.A.;2.500", "12,5 %;1", "TEXT"),
            ("1.200.000;2.500", "1;1", "TEXT"),
            ("rooms 1,2;2.500", "1;1", "REAL"),
            ("12,50;2.500", "1;0.5", "REAL"),
            ("1,250;2.500", "1;1", "TEXT"),
            ("1,250.5;2.500", "1;1", "REAL"),
        ] {
            let filler = "1;1\n".repeat(SAMPLE as usize / 4);
            std::fs::write(&path, format!("price;quantity\n{first}\n{filler}{last}\n")).unwrap();
            let columns = open(&path, &CsvOptions::default()).guess_columns(&mut || {}).unwrap();
            assert_eq!(columns[1].1, expected, "{first} … {last}");
        }
    }

    #[test]
    fn a_point_is_doubted_beside_units_and_not_beside_lists() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("small.csv");
        for (text, expected) in [
            ("n;p\n2.500;12,50 Euro", "TEXT"),
            ("n;p\n2.500;12,- €", "TEXT"),
            ("n;p\n2.500;EUR 1,50", "TEXT"),
            ("n,p\n2.500,\"1,5 €/kg\"\n1,k.A.", "TEXT"),
            ("n,days\n2.500,\"1,3\"\n1,\"1,3,5\"", "REAL"),
            ("n,grades,price\n2.500,\"9,10\",19.99", "REAL"),
            ("n,day\n2.500,\"Jan 5,2020\"", "REAL"),
            ("n,ip\n2.500,10.100.200.123", "REAL"),
            ("n,sum\n2.500,\"1,250\"", "REAL"),
        ] {
            std::fs::write(&path, text).unwrap();
            let columns = open(&path, &CsvOptions::default()).guess_columns(&mut || {}).unwrap();
            assert_eq!(columns[0].1, expected, "{text}");
        }
    }
}
