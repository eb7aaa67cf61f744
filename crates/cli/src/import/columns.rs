//! The table that gets the rows of a CSV or JSON file: how it is created, and how its columns take values.

use syncline_base::change::{ValueRef, quoted};
use syncline_base::codes;
use syncline_base::quoting::printable;

use super::items::Packer;
use super::kinds::{self, Decimal, Fit, ImportType};
use super::options::{TableOptions, types_option};
use super::target::TargetColumn;
use crate::exit::{Exit, Failure};

/// A column's name, and the type that its values suggest.
pub(crate) type GuessedColumn = (String, &'static str);

/// A file of rows for one table.
pub(crate) trait RowSource: Send {
    /// The columns of a new table. Calls `announce` before it reads more than the sample.
    fn guess_columns(&mut self, announce: &mut dyn FnMut()) -> Result<Vec<GuessedColumn>, Failure>;

    /// Sends all rows to the packer and returns notes for the user.
    fn feed(self: Box<Self>, to: &Destination, packer: &mut Packer)
    -> Result<Vec<String>, Failure>;
}

/// A table that exists.
pub(crate) struct Destination {
    pub table: String,
    pub columns: Vec<TargetColumn>,
    pub options: TableOptions,
}

impl Destination {
    pub fn converter(&self, target: &TargetColumn) -> ColumnConverter {
        ColumnConverter {
            column: target.name.clone(),
            kind: ImportType::of_declared(&target.declared),
            is_untyped: ["", "ANY", "BLOB"].iter().any(|it| same(it, &target.declared)),
            is_rowid: target.is_rowid,
            decimal: None,
            has_decimal_comma: false,
            asked_for: given_type(&self.options, &target.name).is_some(),
            why_text: None,
            texts: 0,
            first: 0,
        }
    }

    pub fn column_names(&self) -> String {
        Vec::from_iter(self.columns.iter().map(|column| column.name.as_str())).join(", ")
    }
}

/// Refuses options that contradict each other, or name none of `columns`.
pub(crate) fn check_names(options: &TableOptions, columns: &[&str]) -> Result<(), Failure> {
    for (column, declared) in &options.types {
        if let Some(first) = given_type(options, column).filter(|first| !same(first, declared)) {
            let message = format!("--types gives {column} both {first} and {declared}");
            let hint = "give each column one type";
            return Err(Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, hint));
        }
    }
    let mut named = options.types.iter().map(|(column, _)| column).chain(&options.key);
    match named.find(|name| !columns.iter().any(|column| same(column, name))) {
        Some(name) => Err(Failure::new(
            Exit::Usage,
            codes::IMPORT_COLUMNS,
            &format!("there is no column {name}"),
            &format!("the columns are: {}", columns.join(", ")),
        )),
        None => Ok(()),
    }
}

/// The statement that creates a table.
pub(crate) fn create(
    table: &str,
    columns: &[GuessedColumn],
    options: &TableOptions,
) -> Result<String, Failure> {
    check_names(options, &Vec::from_iter(columns.iter().map(|(name, _)| name.as_str())))?;
    let single = options.key.len() == 1;
    let mut parts: Vec<String> = Vec::new();
    for (name, guessed) in columns {
        let declared = given_type(options, name).unwrap_or(guessed);
        let key = match options.key.iter().any(|key| same(key, name)) {
            true if single && same(declared, "INTEGER") => " PRIMARY KEY",
            true if single => " PRIMARY KEY NOT NULL",
            true => " NOT NULL",
            false => "",
        };
        parts.push(format!("{} {declared}", quoted(name)).trim_end().to_owned() + key);
    }
    if options.key.len() > 1 {
        let key: Vec<String> = options.key.iter().map(|name| quoted(name)).collect();
        parts.push(format!("PRIMARY KEY ({})", key.join(", ")));
    }
    Ok(format!("CREATE TABLE {} ({})", quoted(table), parts.join(", ")))
}

fn given_type<'a>(options: &'a TableOptions, column: &str) -> Option<&'a str> {
    let found = options.types.iter().find(|(name, _)| same(name, column));
    found.map(|(_, declared)| declared.as_str())
}

/// Converts the fields of one column.
pub(crate) struct ColumnConverter {
    pub column: String,
    pub kind: ImportType,
    /// It has no type, so SQLite converts nothing.
    pub is_untyped: bool,
    /// It is the rowid: SQLite would make a number up for NULL.
    pub is_rowid: bool,
    pub decimal: Option<Decimal>,
    /// A comma is a decimal one, whatever a point is.
    pub has_decimal_comma: bool,
    /// Its type was given by name: then SQLite's conversions are wanted.
    pub asked_for: bool,
    /// The note to print if the column is text.
    pub why_text: Option<String>,
    /// Texts among numbers.
    texts: u64,
    /// The line of the first one.
    first: u64,
}

impl ColumnConverter {
    pub fn value<'t>(&mut self, text: &'t str, line: u64) -> Result<ValueRef<'t>, Failure> {
        let has_comma = self.has_decimal_comma && text.contains(',');
        let decimal = if has_comma { Some(Decimal::Comma) } else { self.decimal };
        Ok(match kinds::fit(self.kind, text, decimal) {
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

    pub fn no_key(&self, line: u64) -> Failure {
        let column = &self.column;
        let message = format!(
            "line {line}: the column {column} is the primary key and has no value; a number would be made up for it"
        );
        let hint =
            "add the keys to the file, or leave the column out so that all keys are generated";
        Failure::new(Exit::No, codes::IMPORT_VALUE_ALTERED, &message, hint)
    }

    pub fn note(&self) -> Option<String> {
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

pub(crate) fn same(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b)
}
