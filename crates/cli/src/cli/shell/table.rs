//! Results as text: aligned columns, CSV, JSON lines, or a line for each value.

use std::fmt::Write as _;

use syncline_api::client::Rows;
use syncline_base::change::{Value, hex};
use unicode_width::UnicodeWidthStr;

use super::super::arguments::Format;
use super::super::output::printable;

/// Writes a result in `format`.
pub(crate) fn render(rows: &Rows, format: Format) -> String {
    if format == Format::Table {
        return aligned(rows);
    }
    let mut by_row = ByRow::new(format, rows.columns.clone());
    let head = by_row.head();
    rows.rows.iter().fold(head, |out, row| out + &by_row.row(row))
}

/// Renders a result row by row, for streaming.
pub(crate) struct ByRow {
    format: Format,
    columns: Vec<String>,
    begun: bool,
}

impl ByRow {
    /// For a result with these columns; a table, which needs all rows first, comes as CSV.
    pub fn new(format: Format, columns: Vec<String>) -> ByRow {
        let columns = if format == Format::Json { distinct(&columns) } else { columns };
        ByRow { format, columns, begun: false }
    }

    pub fn head(&self) -> String {
        let names = || self.columns.iter().map(|name| field(name)).collect::<Vec<_>>().join(",");
        match self.format {
            Format::Json | Format::Line => String::new(),
            _ if self.columns.is_empty() => String::new(),
            _ => names() + "\n",
        }
    }

    pub fn row(&mut self, row: &[Value]) -> String {
        let begun = std::mem::replace(&mut self.begun, true);
        match self.format {
            Format::Json => object(&self.columns, row),
            Format::Line => {
                (if begun { "\n" } else { "" }).to_owned() + &vertical(&self.columns, row)
            }
            _ => row.iter().map(cell).collect::<Vec<_>>().join(",") + "\n",
        }
    }
}

/// Numbers to the right, text to the left.
fn aligned(rows: &Rows) -> String {
    if rows.columns.is_empty() {
        let s = if rows.affected == 1 { "" } else { "s" };
        return format!("ok, {} row{s} changed\n", rows.affected);
    }
    let head: Vec<String> = rows.columns.iter().map(|name| one_line(name)).collect();
    let head: Vec<&str> = head.iter().map(String::as_str).collect();
    let cells: Vec<Vec<String>> = rows
        .rows
        .iter()
        .map(|row| row.iter().map(|value| one_line(&show(value))).collect())
        .collect();
    let mut out = align(&head, &cells);
    let s = if rows.rows.len() == 1 { "" } else { "s" };
    let _ = writeln!(out, "({} row{s})", rows.rows.len());
    out
}

/// One line a value.
fn vertical(columns: &[String], row: &[Value]) -> String {
    let names: Vec<String> = columns.iter().map(|name| one_line(name)).collect();
    let widest = names.iter().map(|name| width(name)).max().unwrap_or(0);
    let line = |(name, value): (&String, &Value)| {
        let gap = " ".repeat(widest - width(name));
        format!("{gap}{name} = {}\n", one_line(&show(value)))
    };
    names.iter().zip(row).map(line).collect()
}

/// A cell's text must not break the table, nor move a terminal's cursor.
fn one_line(text: &str) -> String {
    printable(&text.replace('\\', "\\\\"))
}

/// Aligned columns under their heads: those that hold only numbers to the right.
pub(crate) fn align(head: &[&str], rows: &[Vec<String>]) -> String {
    let is_number = |text: &str| text == "NULL" || text.parse::<f64>().is_ok();
    let columns: Vec<(usize, bool)> = head
        .iter()
        .enumerate()
        .map(|(i, name)| {
            let cells = || rows.iter().filter_map(|row| row.get(i));
            let widest = cells().map(|cell| width(cell)).max().unwrap_or(0);
            let right = !rows.is_empty()
                && cells().all(|cell| is_number(cell) || is_grouped_number(cell) || unit(cell));
            (widest.max(width(name)), right)
        })
        .collect();
    let mut out = String::new();
    let head: Vec<String> = head.iter().map(|name| name.to_string()).collect();
    for row in std::iter::once(&head).chain(rows) {
        let mut line = String::new();
        for (cell, (wide, right)) in row.iter().zip(&columns) {
            let gap = " ".repeat(wide.saturating_sub(width(cell)));
            let (before, after) = if *right { (gap.as_str(), "") } else { ("", gap.as_str()) };
            let _ = write!(line, "{before}{cell}{after}  ");
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
    out
}

/// Whether the text is a count with thousands separators, such as `3,000`.
fn is_grouped_number(text: &str) -> bool {
    text.split(',').all(|group| group.parse::<u16>().is_ok())
        && text.split(',').skip(1).all(|group| group.len() == 3)
}

/// `12 ms` is a number with a unit.
fn unit(text: &str) -> bool {
    text.split_once(' ').is_some_and(|(number, unit)| number.parse::<f64>().is_ok() && unit == "ms")
}

/// The display width: most CJK characters take two columns.
fn width(text: &str) -> usize {
    UnicodeWidthStr::width(text)
}

/// A value as a person reads it.
fn show(value: &Value) -> String {
    match value {
        Value::Null => "NULL".into(),
        Value::Integer(n) => n.to_string(),
        Value::Real(x) => real(*x),
        Value::Text(text) => text.clone(),
        Value::Blob(bytes) => format!("x'{}'", hex::text(bytes)),
    }
}

/// Always includes a decimal point, to distinguish reals from integers.
fn real(x: f64) -> String {
    let text = x.to_string();
    if text.contains(['.', 'e', 'N', 'i']) { text } else { format!("{text}.0") }
}

/// A field of CSV: NULL is an empty one, an empty text a quoted one.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Blob(bytes) => hex::text(bytes),
        other => field(&show(other)),
    }
}

fn field(text: &str) -> String {
    match text.is_empty() || text.contains([',', '"', '\n', '\r']) {
        true => format!("\"{}\"", text.replace('"', "\"\"")),
        false => text.to_string(),
    }
}

/// An object on a line, its keys in the order of the columns.
fn object(names: &[String], row: &[Value]) -> String {
    let pair = |(name, value): (&String, &Value)| format!("{name}:{}", to_json(value));
    let pairs: Vec<String> = names.iter().zip(row).map(pair).collect();
    format!("{{{}}}\n", pairs.join(","))
}

/// The columns' names as JSON texts, each once: a name's second use gets a number.
fn distinct(columns: &[String]) -> Vec<String> {
    let mut used: Vec<String> = Vec::new();
    for column in columns {
        let free = |name: &String| !used.contains(name);
        let numbered = (2..).map(|n| format!("{column}_{n}"));
        let name = std::iter::once(column.clone()).chain(numbered).find(free);
        used.extend(name);
    }
    used.into_iter().map(|name| serde_json::Value::from(name).to_string()).collect()
}

fn to_json(value: &Value) -> serde_json::Value {
    match value {
        Value::Null => serde_json::Value::Null,
        Value::Integer(n) => (*n).into(),
        Value::Real(x) => (*x).into(),
        Value::Text(text) => text.clone().into(),
        Value::Blob(bytes) => hex::text(bytes).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Rows {
        Rows {
            columns: vec!["id".into(), "name".into(), "id".into()],
            rows: vec![
                vec![Value::Integer(7), Value::Text("Zoë, \"Z\"\nx".into()), Value::Null],
                vec![Value::Integer(-10), Value::Text(String::new()), Value::Real(2.0)],
            ],
            affected: 0,
        }
    }

    #[test]
    fn a_table_is_aligned_and_stays_one_line_a_row() {
        insta::assert_snapshot!(render(&sample(), Format::Table), @r#"
         id  name           id
          7  Zoë, "Z"\nx  NULL
        -10                2.0
        (2 rows)
        "#);
    }

    #[test]
    fn wide_letters_and_names_with_escapes_stay_aligned() {
        let (osaka, tokyo) = (Value::Text("Ōsaka".into()), Value::Text("東京".into()));
        let rows = Rows {
            columns: vec!["名前".into(), "\u{1b}n".into()],
            rows: vec![vec![osaka, Value::Integer(7)], vec![tokyo, Value::Integer(10)]],
            affected: 0,
        };
        insta::assert_snapshot!(render(&rows, Format::Table), @r"
        名前   \u{1b}n
        Ōsaka        7
        東京        10
        (2 rows)
        ");
        insta::assert_snapshot!(render(&rows, Format::Line), @r"
           名前 = Ōsaka
        \u{1b}n = 7

           名前 = 東京
        \u{1b}n = 10
        ");
    }

    #[test]
    fn each_value_has_a_line_of_its_own() {
        insta::assert_snapshot!(render(&sample(), Format::Line), @r#"
          id = 7
        name = Zoë, "Z"\nx
          id = NULL

          id = -10
        name = 
          id = 2.0
        "#);
    }

    #[test]
    fn csv_keeps_null_and_empty_apart() {
        insta::assert_snapshot!(render(&sample(), Format::Csv), @r#"
        id,name,id
        7,"Zoë, ""Z""
        x",
        -10,"",2.0
        "#);
    }

    #[test]
    fn json_is_one_object_a_row_with_distinct_keys() {
        insta::assert_snapshot!(render(&sample(), Format::Json), @r#"
        {"id":7,"name":"Zoë, \"Z\"\nx","id_2":null}
        {"id":-10,"name":"","id_2":2.0}
        "#);
    }

    #[test]
    fn a_statement_without_rows_says_what_it_changed() {
        let one = Rows { affected: 1, ..Rows::default() };
        assert_eq!(render(&one, Format::Table), "ok, 1 row changed\n");
        assert_eq!(render(&one, Format::Json), "");
    }
}
