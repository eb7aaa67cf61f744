//! Reads a CSV file for import.
//!
//! The first 8 MiB are sampled for gzip, a byte order mark, the delimiter, the header and the types. The rest is
//! streamed, so standard input works and memory does not grow with the file.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::super::exit::{Exit, Failure};
use super::super::output::printable;
use super::arguments::{CsvArgs, types_option};
use super::dialect::{
    check_encoding, check_text, delimiter_of, layout_of, named_delimiter, skip_lines,
};
use super::guess::Guess;
use super::items::{InsertTarget, Packer};
use super::kinds::{self, Decimal, Fit, ImportType};
use super::records::{CsvLayout, CsvParser, Malformed};
use super::target::TargetColumn;
use crate::change::{ValueRef, quoted};
use crate::codes;
use crate::quoting;

/// The sample size; smaller in tests.
const SAMPLE: u64 = if cfg!(test) { 64 << 10 } else { 8 << 20 };

type Input = Chain<Cursor<Vec<u8>>, Box<dyn BufRead + Send>>;

pub struct CsvSource {
    records: CsvParser<Input>,
    /// The columns, in the file's order.
    pub columns: Vec<String>,
    guesses: Vec<Guess>,
    decimal: Option<Decimal>,
    nulls: Vec<String>,
    /// Types given by name: (column, type).
    types: Vec<(String, String)>,
    key: Vec<String>,
    pub meter: ReadProgress,
}

/// Read progress in bytes: of the file, of its decompressed text, and of the parsed records.
#[derive(Clone)]
pub struct ReadProgress {
    read: Arc<AtomicU64>,
    text: Arc<AtomicU64>,
    used: Arc<AtomicU64>,
    /// Bytes that the file has; unknown of standard input.
    size: Option<u64>,
}

impl ReadProgress {
    /// The fraction read, assuming a uniform compression ratio.
    pub fn part(&self) -> Option<f64> {
        let [read, text, used] =
            [&self.read, &self.text, &self.used].map(|n| n.load(Ordering::Relaxed) as f64);
        let whole = text / read.max(1.0) * self.size? as f64;
        Some((used / whole.max(1.0)).min(1.0))
    }
}

struct CountingReader<R>(R, Arc<AtomicU64>);

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.0.read(buffer)?;
        self.1.fetch_add(n as u64, Ordering::Relaxed);
        Ok(n)
    }
}

impl CsvSource {
    /// Opens a file, or standard input, and looks at its beginning.
    pub fn open(path: &Path, reading: &CsvArgs) -> Result<CsvSource, Failure> {
        let (raw, size): (Box<dyn Read + Send>, _) = match path == Path::new("-") {
            true => (Box::new(io::stdin()), None),
            false => {
                let file = File::open(path).map_err(|e| unreadable(path, &e))?;
                let about = file.metadata().map_err(|e| unreadable(path, &e))?;
                (Box::new(file), about.is_file().then_some(about.len()))
            }
        };
        let meter =
            ReadProgress { read: Arc::default(), text: Arc::default(), used: Arc::default(), size };
        let mut input = plain(raw, &meter).map_err(|e| unreadable(path, &e))?;
        let mut sample = Vec::new();
        input.by_ref().take(SAMPLE).read_to_end(&mut sample).map_err(|e| unreadable(path, &e))?;
        let cut = sample.len() as u64 >= SAMPLE;
        check_text(&sample)?;
        if sample.starts_with(b"\xef\xbb\xbf") {
            sample.drain(..3);
        }
        let named = named_delimiter(&sample);
        let above = reading.skip.max(usize::from(named.is_some()));
        skip_lines(&mut sample, above);
        check_encoding(&sample, above)?;
        let delimiter = match reading.delimiter.or(named) {
            Some(delimiter) => delimiter,
            None => delimiter_of(&sample, above)?,
        };
        let layout = layout(&sample, delimiter, cut, reading);
        let dialect = CsvParser::new(&sample[..], delimiter).with_layout(layout).below(above);
        let (columns, guesses) = look(dialect, cut, reading)?;
        let input = Cursor::new(sample).chain(input);
        let mut records = CsvParser::new(input, delimiter).with_layout(layout).below(above);
        if !reading.no_header {
            records.next().map_err(malformed)?;
        }
        let (nulls, types) = (reading.null.clone(), reading.types.concat());
        let key = quoting::items(&reading.primary_key);
        let decimal = reading.decimal;
        let sheet = CsvSource { records, columns, guesses, decimal, nulls, types, key, meter };
        sheet.check_names()?;
        Ok(sheet)
    }

    fn check_names(&self) -> Result<(), Failure> {
        for (column, declared) in &self.types {
            if let Some(first) = self.given(column).filter(|first| !same(first, declared)) {
                let message = format!("--types gives {column} both {first} and {declared}");
                let hint = "give each column one type";
                return Err(Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, hint));
            }
        }
        let named = self.types.iter().map(|(column, _)| column).chain(&self.key);
        match named.into_iter().find(|name| !self.columns.iter().any(|c| same(c, name))) {
            Some(name) => Err(Failure::new(
                Exit::Usage,
                codes::IMPORT_COLUMNS,
                &format!("there is no column {name}"),
                &format!("the columns are: {}", self.columns.join(", ")),
            )),
            None => Ok(()),
        }
    }

    /// The statement that makes a table for it.
    pub fn create(&self, table: &str) -> String {
        let single = self.key.len() == 1;
        let mut parts: Vec<String> = Vec::new();
        for (name, guess) in self.columns.iter().zip(&self.guesses) {
            let declared = self.given(name).unwrap_or_else(|| guess.kind().declared());
            let key = match self.key.iter().any(|key| same(key, name)) {
                true if single && same(declared, "INTEGER") => " PRIMARY KEY",
                true if single => " PRIMARY KEY NOT NULL",
                true => " NOT NULL",
                false => "",
            };
            parts.push(format!("{} {declared}{key}", quoted(name)));
        }
        if self.key.len() > 1 {
            let key: Vec<String> = self.key.iter().map(|name| quoted(name)).collect();
            parts.push(format!("PRIMARY KEY ({})", key.join(", ")));
        }
        format!("CREATE TABLE {} ({})", quoted(table), parts.join(", "))
    }

    /// The type that was given for a column.
    fn given(&self, column: &str) -> Option<&str> {
        let found = self.types.iter().find(|(name, _)| same(name, column));
        found.map(|(_, declared)| declared.as_str())
    }

    /// Sends all rows to the packer and returns notes for the user.
    pub fn feed(
        mut self,
        table: &str,
        there: &[TargetColumn],
        packer: &mut Packer,
    ) -> Result<Vec<String>, Failure> {
        let (names, mut cells) = self.cells(table, there)?;
        let goal = InsertTarget::new(table, &names, "line");
        let mut blank = None;
        while let Some(record) = self.records.next().map_err(malformed)? {
            if record.len() != cells.len() {
                return Err(not_as_named(record.line, record.len(), cells.len()));
            }
            let mut values = Vec::with_capacity(cells.len());
            for ((text, quoted), cell) in record.fields().zip(&mut cells) {
                values.push(match is_null(text, quoted, &self.nulls) {
                    true if cell.is_rowid => return Err(cell.no_key(record.line)),
                    true => ValueRef::Null,
                    false => cell.value(text, record.line)?,
                });
            }
            if values.iter().all(|value| matches!(value, ValueRef::Null)) {
                blank.get_or_insert((0, record.line)).0 += 1;
            }
            self.meter.used.fetch_add(record.size() as u64, Ordering::Relaxed);
            packer.row(&goal, &values, record.line)?;
        }
        // Spreadsheets write such rows below a table. A NULL in each column may be meant, too.
        let blank = blank.map(|(rows, first): (u64, u64)| {
            format!("{rows} rows have no value at all, the first on line {first}")
        });
        Ok(cells.iter().filter_map(ColumnConverter::note).chain(blank).collect())
    }

    /// The table's own names of the columns, and how each takes texts.
    fn cells(
        &self,
        table: &str,
        there: &[TargetColumn],
    ) -> Result<(Vec<String>, Vec<ColumnConverter>), Failure> {
        let mut names = Vec::new();
        let mut cells = Vec::new();
        for (column, guess) in self.columns.iter().zip(&self.guesses) {
            let Some(target) = there.iter().find(|t| same(&t.name, column)) else {
                let have: Vec<&str> = there.iter().map(|t| t.name.as_str()).collect();
                return Err(Failure::new(
                    Exit::Usage,
                    codes::IMPORT_COLUMNS,
                    &format!("the table {table} has no column {column}"),
                    &format!("it has {}; --columns names those of the file", have.join(", ")),
                ));
            };
            names.push(target.name.clone());
            cells.push(ColumnConverter {
                column: target.name.clone(),
                kind: ImportType::of_declared(&target.declared),
                is_rowid: target.is_rowid,
                decimal: self.decimal,
                asked_for: self.given(column).is_some(),
                why_text: guess.note(&target.name),
                texts: 0,
                first: 0,
            });
        }
        Ok((names, cells))
    }
}

/// Converts the fields of one column.
struct ColumnConverter {
    column: String,
    kind: ImportType,
    /// It is the rowid: SQLite would make a number up for NULL.
    is_rowid: bool,
    decimal: Option<Decimal>,
    /// Its type was given by name: then SQLite's conversions are wanted.
    asked_for: bool,
    /// The note to print if the column is text.
    why_text: Option<String>,
    /// Texts among numbers.
    texts: u64,
    /// The line of the first one.
    first: u64,
}

impl ColumnConverter {
    fn value<'t>(&mut self, text: &'t str, line: u64) -> Result<ValueRef<'t>, Failure> {
        Ok(match kinds::fit(self.kind, text, self.decimal) {
            Fit::Integer(n) => ValueRef::Integer(n),
            Fit::Real(x) => ValueRef::Real(x),
            Fit::Text => {
                if self.kind != ImportType::Text {
                    self.first = if self.texts == 0 { line } else { self.first };
                    self.texts += 1;
                }
                ValueRef::Text(text)
            }
            Fit::Altered if self.asked_for => ValueRef::Text(text),
            Fit::Altered => return Err(self.altered(text, line)),
        })
    }

    fn altered(&self, text: &str, line: u64) -> Failure {
        let (column, kind) = (&self.column, self.kind.declared());
        let shown: String = printable(text).chars().take(40).collect();
        let message = format!(
            "line {line}: the column {column} is {kind} and would change the digits of {shown:?}"
        );
        let hint = format!(
            "drop the table and import with {}, or pass {} to accept the change",
            types_option(column, "TEXT"),
            types_option(column, kind)
        );
        Failure::new(Exit::No, codes::IMPORT_VALUE_ALTERED, &message, &hint)
    }

    fn no_key(&self, line: u64) -> Failure {
        let column = &self.column;
        let message = format!(
            "line {line}: the column {column} is the primary key and has no value; a number would be made up for it"
        );
        let hint =
            "add the keys to the file, or leave the column out so that all keys are generated";
        Failure::new(Exit::No, codes::IMPORT_VALUE_ALTERED, &message, hint)
    }

    fn note(&self) -> Option<String> {
        let ColumnConverter { column, texts, first, .. } = self;
        if self.kind == ImportType::Text && !self.asked_for {
            return self.why_text.clone();
        }
        (*texts > 0).then(|| {
            format!(
                "{column}: {texts} values are not numbers and stay text, the first on line {first}"
            )
        })
    }
}

fn is_null(text: &str, quoted: bool, nulls: &[String]) -> bool {
    !quoted && text.is_empty() || nulls.iter().any(|null| null == text)
}

fn same(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b)
}

/// Decompresses the input if it is gzip.
fn plain(raw: Box<dyn Read + Send>, meter: &ReadProgress) -> io::Result<Box<dyn BufRead + Send>> {
    const PIECE: usize = 128 << 10;
    let mut raw = BufReader::with_capacity(PIECE, CountingReader(raw, meter.read.clone()));
    let text: Box<dyn Read + Send> = match raw.fill_buf()?.starts_with(&[0x1f, 0x8b]) {
        true => Box::new(flate2::bufread::MultiGzDecoder::new(raw)),
        false => Box::new(raw),
    };
    Ok(Box::new(BufReader::with_capacity(PIECE, CountingReader(text, meter.text.clone()))))
}

/// Detects the layout. Without a header, a trailing empty field may be a real column.
fn layout(sample: &[u8], delimiter: u8, cut: bool, reading: &CsvArgs) -> CsvLayout {
    let layout = layout_of(sample, delimiter, cut);
    let closing = layout.closing
        && match quoting::items(&reading.columns).len() {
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

/// Infers column names and types from the sample, which may end anywhere.
fn look(
    mut records: CsvParser<&[u8]>,
    cut: bool,
    reading: &CsvArgs,
) -> Result<(Vec<String>, Vec<Guess>), Failure> {
    let mut names: Option<Vec<String>> = None;
    let mut guesses: Vec<Guess> = Vec::new();
    loop {
        let record = match records.next() {
            Ok(Some(record)) if record.closed || !cut => record,
            Ok(_) => break,
            // A truncated record may look malformed. The full read reports real errors.
            Err(_) if cut && names.is_some() => break,
            Err(wrong) => return Err(malformed(wrong)),
        };
        if names.is_none() {
            names = Some(first_names(record, reading)?);
            guesses.resize(record.len(), Guess::default());
            if !reading.no_header {
                continue;
            }
        }
        for ((text, quoted), guess) in record.fields().zip(&mut guesses) {
            if !is_null(text, quoted, &reading.null) {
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
    Ok((names, guesses))
}

/// The columns' names: given, on the first line, or numbered.
fn first_names(
    record: &super::records::CsvRecord,
    reading: &CsvArgs,
) -> Result<Vec<String>, Failure> {
    let names: Vec<String> = match (&quoting::items(&reading.columns)[..], reading.no_header) {
        ([], false) => record.fields().map(|(name, _)| name.trim().to_owned()).collect(),
        ([], true) => (1..=record.len()).map(|n| format!("c{n}")).collect(),
        (given, _) => given.to_vec(),
    };
    let hint = "--columns A,B,… gives names in the file's order; --skip 1 skips a title above them";
    if names.len() != record.len() {
        let message = format!("{} columns are named, the file has {}", names.len(), record.len());
        return Err(Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, hint));
    }
    for (i, name) in names.iter().enumerate() {
        if name.is_empty() {
            return Err(Failure::new(
                Exit::Usage,
                codes::IMPORT_COLUMNS,
                &format!("column {} has no name", i + 1),
                hint,
            ));
        }
        if names[..i].iter().any(|other| same(other, name)) {
            let message = format!("two columns are named {}", printable(name));
            return Err(Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, hint));
        }
    }
    Ok(names)
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Usage,
        codes::IMPORT_UNREADABLE,
        &format!("{} cannot be read: {error}", path.display()),
        "",
    )
}

fn not_as_named(line: u64, found: usize, named: usize) -> Failure {
    let message = format!("line {line} has {found} fields, {named} columns are named");
    Failure::new(Exit::Usage, codes::IMPORT_MALFORMED, &message, "")
}

fn malformed(wrong: Malformed) -> Failure {
    let message = format!("line {} {}", wrong.line, wrong.what);
    Failure::new(Exit::No, codes::IMPORT_MALFORMED, &message, &wrong.hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Where the sample ends, a record may be cut in two: whatever was taken away at its beginning.
    #[test]
    fn a_large_file_is_looked_at_whatever_it_begins_with() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("large.csv");
        let row = "1,\"a, quoted\",2\n";
        let rows = row.repeat(SAMPLE as usize / row.len() + 2);
        for (before, skip) in [("", 0), ("\u{feff}", 0), ("A title\n", 1)] {
            std::fs::write(&path, format!("{before}a,b,c\n{rows}")).unwrap();
            let reading = CsvArgs { skip, ..CsvArgs::default() };
            let sheet = CsvSource::open(&path, &reading).unwrap_or_else(|e| panic!("{}", e.text));
            assert_eq!(sheet.columns, ["a", "b", "c"], "{before:?}");
        }
    }
}
