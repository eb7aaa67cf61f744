//! Reads a CSV file for import.
//!
//! The delimiter, the header and the types are guessed from the sample. Only the meaning of a point, as in `2.500`, may
//! need the whole file.

use std::collections::HashSet;
use std::io::BufRead;

use syncline_base::change::ValueRef;
use syncline_base::codes;
use syncline_base::quantity::counted;
use syncline_base::quoting::printable;

use super::columns::{ColumnConverter, Destination, GuessedColumn, RowSource, check_names, same};
use super::dialect::Dialect;
use super::guess::{Guess, looks_like_data};
use super::input::{Input, ReadProgress, Text, TextFile};
use super::items::{InsertTarget, Packer};
use super::kinds::{Decimal, ImportType};
use super::options::{CsvOptions, TableOptions};
use super::records::{CsvParser, CsvRecord};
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

/// The columns in the file's order, with what their values show.
#[derive(Clone)]
struct Survey {
    columns: Vec<String>,
    /// The columns whose name in the file is empty or taken, each with that name.
    renamed: Renamed,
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

    /// A spreadsheet exports the empty columns beside a table, too.
    fn is_margin(&self, column: usize) -> bool {
        self.guesses[column].is_empty() && self.renamed.contains(&(column, String::new()))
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
        let dialect = Dialect::detect(&input.sample, input.is_cut, options)?;
        dialect.skip_lines(&mut input.sample);
        let sample = survey(&input.sample, dialect, input.is_cut, options)?;
        check_names(table, &Vec::from_iter(sample.columns.iter().map(String::as_str)))?;

        let (whole_file, meter) = (input.whole.take(), input.meter.clone());
        let records = rows(input.into_text(), dialect, sample.columns.len(), options)?;
        let options = options.clone();
        Ok(CsvSource { records, dialect, options, sample, whole: None, whole_file, meter })
    }

    /// Adds what the rest of the file shows about points. A malformed line ends the survey, as it will end the import.
    fn survey_whole(&self, file: &TextFile) -> Result<Survey, Failure> {
        let mut whole = self.sample.clone();
        // Searching for a point takes a fraction of the time of parsing.
        if !Input::open(file)?.contains(b'.') {
            return Ok(whole);
        }
        let mut input = Input::open(file)?;
        self.dialect.skip_lines(&mut input.sample);
        let mut records =
            rows(input.into_text(), self.dialect, whole.columns.len(), &self.options)?;
        while let Ok(Some(record)) = records.next() {
            whole.watch_separators(record);
        }
        Ok(whole)
    }

    /// The first value of a column whose point may separate thousands, with its line, and the column that suggests so.
    fn ambiguity(&self, column: usize) -> Option<(&(String, u64), &str)> {
        let survey = self.whole.as_ref().unwrap_or(&self.sample);
        Some((
            survey.guesses[column].ambiguous_point()?,
            survey.column_with_commas(self.dialect.delimiter)?,
        ))
    }

    /// Whether a comma in this column is a decimal one, although no option says so. Spreadsheets use `;` where the comma is
    /// taken. `1,250` could also be an integer, so it needs another column that leaves no doubt.
    fn has_decimal_comma(&self, column: usize) -> bool {
        let guesses = &self.sample.guesses;
        let is_sure = |guess: &Guess| {
            guess.has_decimal_commas() && guess.kind_with_comma() != ImportType::Text
        };
        let follows_others = || {
            guesses[column].allows_decimal_commas()
                && guesses.iter().any(is_sure)
                && !guesses.iter().any(Guess::has_decimal_points)
        };
        self.dialect.delimiter == b';' && (guesses[column].has_decimal_commas() || follows_others())
    }

    /// The columns that are imported.
    fn kept(&self) -> impl Iterator<Item = usize> {
        (0..self.sample.columns.len()).filter(|index| !self.sample.is_margin(*index))
    }

    /// A converter for each field, except for the margins.
    fn converters(&self, to: &Destination) -> Result<Vec<Option<ColumnConverter>>, Failure> {
        let mut cells = Vec::from_iter(self.sample.columns.iter().map(|_| None));
        for index in self.kept() {
            let (column, guess) = (&self.sample.columns[index], &self.sample.guesses[index]);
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
            if self.has_decimal_comma(index) {
                cell.has_decimal_comma = true;
                // Beside `12,50`, the point in `2.500` separates thousands.
                cell.decimal = guess.has_decimal_commas().then_some(Decimal::Comma);
                cell.why_text = (guess.kind_with_comma() == ImportType::Text).then(|| {
                    format!("{column}: its numbers stay text, since not every value is a number with a decimal comma; \
                             --null reads a text such as n/a as NULL")
                }).filter(|_| guess.has_decimal_commas());
            }
            cells[index] = Some(cell);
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

    fn notes(&self, cells: &[Option<ColumnConverter>]) -> Vec<String> {
        let Dialect { above, titles, .. } = self.dialect;
        let mut notes = Vec::new();
        if titles > 0 {
            let lines = counted(titles, "line");
            notes.push(format!(
                "skipped {lines} above line {} as a title or comments; --skip sets another number",
                above + 1
            ));
        }
        notes.extend(self.sample.odd_name.iter().map(|name| {
            format!("the first line was read as column names, but {name:?} looks like a value; --no-header imports that line too")
        }));
        for (index, written) in self.sample.renamed.iter().filter(|it| cells[it.0].is_some()) {
            let why = if written.is_empty() { "has no name" } else { "repeats a name" };
            let name = printable(&self.sample.columns[*index]);
            notes.push(format!(
                "column {} {why}, and is called {name}; --columns gives other names",
                index + 1
            ));
        }
        for (index, cell) in cells.iter().enumerate() {
            notes.extend(
                cell.as_ref().and_then(|it| self.note_on_point(index, it).or_else(|| it.note())),
            );
        }
        if self.records.empty_rows > 0 {
            notes.push(format!(
                "skipped {} with only delimiters",
                counted(self.records.empty_rows as usize, "line")
            ));
        }
        notes
    }
}

impl RowSource for CsvSource {
    fn guess_columns(&mut self, announce: &mut dyn FnMut()) -> Result<Vec<GuessedColumn>, Failure> {
        if let Some(file) =
            self.whole_file.as_ref().filter(|_| self.sample.is_undecided(&self.options))
        {
            announce();
            self.whole = Some(self.survey_whole(file)?);
        }
        let mut columns = Vec::new();
        for index in self.kept() {
            let guess = &self.sample.guesses[index];
            let kind = match self.ambiguity(index) {
                Some(_) => ImportType::Text,
                None if self.has_decimal_comma(index) => guess.kind_with_comma(),
                None => guess.kind(),
            };
            columns.push((self.sample.columns[index].clone(), kind.declared()));
        }
        Ok(columns)
    }

    fn feed(
        mut self: Box<Self>,
        to: &Destination,
        packer: &mut Packer,
    ) -> Result<Vec<String>, Failure> {
        let mut cells = self.converters(to)?;
        let names = Vec::from_iter(cells.iter().flatten().map(|cell| cell.column.clone()));
        let goal = InsertTarget::new(&to.table, &names, "line");
        // Without a survey of the whole file, a doubtful point may come later.
        let watches_points = self.whole.is_none() && self.sample.is_undecided(&self.options);
        while let Some(record) = self.records.next()? {
            let mut values = Vec::with_capacity(cells.len());
            for ((text, quoted), cell) in record.fields().zip(&mut cells) {
                let Some(cell) = cell else {
                    if is_null(text, quoted, &self.options.nulls) {
                        continue;
                    }
                    let message = format!(
                        "line {} has the first value of a column without a name",
                        record.line
                    );
                    let hint =
                        "name that column in the file or with --columns, and start the import over";
                    return Err(Failure::new(Exit::No, codes::IMPORT_COLUMNS, &message, hint));
                };
                values.push(match is_null(text, quoted, &self.options.nulls) {
                    true if cell.is_rowid => return Err(cell.no_key(record.line)),
                    true => ValueRef::Null,
                    false => cell.value(text, record.line)?,
                });
            }
            if watches_points {
                self.sample.watch_separators(record);
            }
            self.meter.advance(record.size());
            packer.row(&goal, &values, record.line)?;
        }
        Ok(self.notes(&cells))
    }
}

fn is_null(text: &str, quoted: bool, nulls: &[String]) -> bool {
    !quoted && text.is_empty() || nulls.iter().any(|null| null == text)
}

/// A parser for the records below the header.
fn rows<R: BufRead>(
    text: R,
    dialect: Dialect,
    fields: usize,
    options: &CsvOptions,
) -> Result<CsvParser<R>, Failure> {
    let mut records = dialect.parser(text);
    if !options.no_header {
        records.next()?;
    }
    records.fields = Some(fields);
    Ok(records)
}

/// Infers column names and types. A text that is `cut` may end anywhere.
fn survey(
    text: &[u8],
    dialect: Dialect,
    cut: bool,
    options: &CsvOptions,
) -> Result<Survey, Failure> {
    let mut records = dialect.parser(text);
    let Some(first) = records.next()?.filter(|record| record.closed || !cut) else {
        let hint = "name a file that has a first line";
        return Err(Failure::new(
            Exit::Usage,
            codes::IMPORT_MALFORMED,
            "there is nothing in it",
            hint,
        ));
    };
    let name = |(text, _): (&str, bool)| {
        if options.no_header { String::new() } else { text.trim().to_owned() }
    };
    let mut written = Vec::from_iter(first.fields().map(name));
    let odd_name = written.iter().find(|text| looks_like_data(text)).map(|text| printable(text));
    // R's `write.table` has no field above the rows' names. It quotes them, and the columns' names.
    let is_quoted = !options.no_header && first.fields().all(|(_, quoted)| quoted);
    let has_row_name = |row: &CsvRecord| {
        row.len() == written.len() + 1 && row.fields().next().is_some_and(|it| it.1)
    };
    let mut is_from_r =
        || records.next_of_any_length().is_ok_and(|row| row.is_some_and(has_row_name));
    if is_quoted && !dialect.layout.closing && is_from_r() {
        written.insert(0, String::new());
    }
    let (columns, renamed) = names(written, options)?;

    let mut guesses = vec![Guess::default(); columns.len()];
    let mut records = rows(text, dialect, columns.len(), options)?;
    loop {
        let record = match records.next() {
            Ok(Some(record)) if record.closed || !cut => record,
            Ok(_) => break,
            // A truncated record may look malformed. The full read reports real errors.
            Err(_) if cut => break,
            Err(wrong) => return Err(wrong.into()),
        };
        for ((text, quoted), guess) in record.fields().zip(&mut guesses) {
            if !is_null(text, quoted, &options.nulls) {
                guess.see(text, record.line, options.decimal);
            }
        }
    }
    Ok(Survey { columns, renamed, guesses, odd_name })
}

type Renamed = Vec<(usize, String)>;

/// The columns' names: given, `written` on the first line, or numbered.
fn names(written: Vec<String>, options: &CsvOptions) -> Result<(Vec<String>, Renamed), Failure> {
    let refuse = |message: String| {
        let hint = "--columns A,B,… gives names in the file's order; --skip 1 skips a title above them; \
                    --no-header reads the first line as data";
        Err(Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, hint))
    };
    let given = &options.columns;
    if !given.is_empty() && given.len() != written.len() {
        return refuse(format!(
            "{} columns are named, the file has {}",
            given.len(),
            written.len()
        ));
    }
    let mut names = if given.is_empty() { written } else { given.clone() };
    let mut taken = HashSet::from([String::new()]);
    let unfit = Vec::from_iter(
        (0..names.len()).filter(|at| !taken.insert(names[*at].to_ascii_lowercase())),
    );
    if let Some(at) = unfit.first().filter(|_| !given.is_empty()) {
        return refuse(format!("--columns gives column {} an empty or repeated name", at + 1));
    }
    let mut renamed = Vec::new();
    for at in unfit {
        let mut name =
            if names[at].is_empty() { format!("c{}", at + 1) } else { names[at].clone() };
        let (stem, mut number) = (name.clone(), 1);
        while !taken.insert(name.to_ascii_lowercase()) {
            number += 1;
            name = format!("{stem}_{number}");
        }
        renamed.push((at, std::mem::replace(&mut names[at], name)));
    }
    Ok((names, if options.no_header { Vec::new() } else { renamed }))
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
            let sheet = open(&path, &CsvOptions { skip: Some(skip), ..CsvOptions::default() });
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
