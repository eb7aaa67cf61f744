//! Arguments of `import`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use encoding_rs::Encoding;
use syncline_base::quoting;

use super::super::target::TargetArgs;
use crate::config::units;
use crate::import::{CsvOptions, Decimal, Quoting, TableOptions};

#[derive(Debug, Args)]
#[group(skip)]
#[command(group = ArgGroup::new("source").required(true).args(["csv", "jsonl", "sqlite"]))]
pub struct ImportArgs {
    #[command(flatten)]
    pub node: TargetArgs,
    /// The rows of this CSV file, `-` for standard input; gzip is recognised.
    #[arg(long, value_name = "FILE", requires = "table")]
    pub csv: Option<PathBuf>,
    /// The objects in this file of JSON Lines or with a JSON array, `-` for standard input; gzip is recognised.
    #[arg(long, value_name = "FILE", requires = "table")]
    #[arg(conflicts_with_all = ["delimiter", "quote", "skip", "no_header", "null", "decimal", "columns", "exclude"])]
    pub jsonl: Option<PathBuf>,
    /// Tables, indexes, views and triggers of this SQLite file, with all rows.
    #[arg(long, value_name = "FILE", conflicts_with = "table")]
    pub sqlite: Option<PathBuf>,
    /// The table for the rows of the CSV or JSON file; created if missing.
    #[arg(long, value_name = "TABLE")]
    pub table: Option<String>,
    /// The encoding of a file without a byte order mark, such as windows-1252; UTF-8 if not given.
    #[arg(long, value_name = "NAME", value_parser = encoding, conflicts_with = "sqlite")]
    pub encoding: Option<&'static Encoding>,
    #[command(flatten)]
    pub reading: CsvArgs,
    /// Leaves this table or trigger of the SQLite file out; may be given several times, or with commas.
    #[arg(long, value_name = "TABLE", value_delimiter = ',', conflicts_with = "csv")]
    pub exclude: Vec<String>,
    /// How much goes into one request, and so into one transaction. It is halved when a node or a proxy refuses it.
    #[arg(long, value_name = "SIZE", default_value = "2MiB", value_parser = batch)]
    pub batch: usize,
    /// Prints one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

/// How a CSV file is to be read.
#[derive(Debug, Args, Default)]
#[group(skip)]
pub struct CsvArgs {
    /// The field delimiter: a character, or `tab`; detected if not given.
    #[arg(long, value_name = "CHAR", value_parser = delimiter, conflicts_with = "sqlite")]
    pub delimiter: Option<u8>,
    /// `none` reads quotation marks as ordinary text; `double` confirms that they enclose fields.
    #[arg(long, value_name = "KIND", value_parser = quote, conflicts_with = "sqlite")]
    pub quote: Option<Quoting>,
    /// How many lines to skip before the header, such as a title; detected if not given.
    #[arg(long, value_name = "LINES", conflicts_with = "sqlite")]
    pub skip: Option<usize>,
    /// The first line holds values, not names.
    #[arg(long, conflicts_with = "sqlite")]
    pub no_header: bool,
    /// Reads this text as NULL, like an unquoted empty field. May be given several times.
    #[arg(long, value_name = "TEXT", conflicts_with = "sqlite")]
    pub null: Vec<String>,
    /// The decimal separator: `,` reads 1.234,50 and `.` reads 1,234.50. Without it, only an unambiguous comma between semicolons is read.
    #[arg(long, value_name = "CHAR", value_parser = decimal, conflicts_with = "sqlite")]
    pub decimal: Option<Decimal>,
    /// Types of columns, in place of those that the values suggest: zip=TEXT,price=REAL.
    #[arg(long, value_name = "COLUMN=TYPE,…", value_parser = column_types, conflicts_with = "sqlite")]
    pub types: Vec<ColumnTypes>,
    /// The columns' names in the file's order, in place of those on its first line.
    #[arg(long, value_name = "A,B,…", value_delimiter = ',', conflicts_with = "sqlite")]
    pub columns: Vec<String>,
    /// The primary key of a created table, separated by commas.
    #[arg(long, value_name = "COLUMN", value_delimiter = ',', conflicts_with = "sqlite")]
    pub primary_key: Vec<String>,
}

impl CsvArgs {
    pub(super) fn csv(&self) -> CsvOptions {
        CsvOptions {
            delimiter: self.delimiter,
            quoting: self.quote.unwrap_or_default(),
            skip: self.skip,
            no_header: self.no_header,
            nulls: self.null.clone(),
            decimal: self.decimal,
            columns: quoting::items(&self.columns),
        }
    }

    pub(super) fn table(&self) -> TableOptions {
        TableOptions { types: self.types.concat(), key: quoting::items(&self.primary_key) }
    }
}

/// The value of one `--types`: columns, each with its type.
type ColumnTypes = Vec<(String, String)>;

fn batch(text: &str) -> Result<usize, String> {
    let size = units::size(text).filter(|n| (1024..=(1 << 30)).contains(n));
    size.map(|n| n as usize).ok_or_else(|| "write a size from 1KiB on, such as 2MiB".into())
}

fn encoding(name: &str) -> Result<&'static Encoding, String> {
    let hint = "write a name such as utf-8, latin1, windows-1252, iso-8859-2, shift_jis or utf-16le; convert other \
                encodings, such as CP850, to UTF-8 with iconv";
    Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| hint.into())
}

fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r') => Ok(*byte),
        _ => Err("write one ASCII character, or tab".into()),
    }
}

fn quote(text: &str) -> Result<Quoting, String> {
    match text {
        "none" => Ok(Quoting::None),
        "double" | "\"" => Ok(Quoting::Confirmed),
        _ => Err("write none or double".into()),
    }
}

fn decimal(text: &str) -> Result<Decimal, String> {
    match text {
        "," => Ok(Decimal::Comma),
        "." => Ok(Decimal::Point),
        _ => Err("write , or .".into()),
    }
}

fn column_types(text: &str) -> Result<ColumnTypes, String> {
    let pieces: Vec<&str> = text.split(',').collect();
    quoting::items(&pieces).iter().map(|item| column_type(item)).collect()
}

fn column_type(text: &str) -> Result<(String, String), String> {
    let wrong = || {
        r#"write COLUMN=TYPE, such as zip=TEXT, or '"net, EUR=REAL"' for a name with a comma"#
            .to_string()
    };
    let (column, declared) = text.rsplit_once('=').ok_or_else(wrong)?;
    let plain = |c: char| c.is_ascii_alphanumeric() || c == ' ' || c == '_' || c == '(' || c == ')';
    match !column.is_empty() && !declared.is_empty() && declared.chars().all(plain) {
        true => Ok((column.to_owned(), declared.to_owned())),
        false => Err(wrong()),
    }
}
