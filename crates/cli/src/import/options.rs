//! What the user has said about a file of rows.

use syncline_base::quoting;

use super::kinds::Decimal;
use super::records::Quoting;

/// The format of a file of rows.
#[derive(Debug, Clone)]
pub(crate) enum RowFormat {
    Csv(CsvOptions),
    /// JSON Lines, or an array of objects.
    Json,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CsvOptions {
    pub delimiter: Option<u8>,
    pub quoting: Quoting,
    /// Lines above the header.
    pub skip: Option<usize>,
    pub no_header: bool,
    pub nulls: Vec<String>,
    pub decimal: Option<Decimal>,
    /// Names in place of the header's.
    pub columns: Vec<String>,
}

/// The parts of a new table that are not guessed.
#[derive(Debug, Clone, Default)]
pub(crate) struct TableOptions {
    /// Columns, each with its type.
    pub types: Vec<(String, String)>,
    pub key: Vec<String>,
}

/// The option that gives `column` this type.
pub(crate) fn types_option(column: &str, declared: &str) -> String {
    quoting::command("--types {}", &[&quoting::list([format!("{column}={declared}")])])
}
