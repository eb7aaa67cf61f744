//! The rows of a table, as INSERTs, a page at a time.
//!
//! Pages use keyset pagination on the rowid, or on the primary key of a table without one. A table with a descending or
//! collated key, or with a shadowed rowid, is streamed by a single statement.

use std::fmt::Write as _;

use syncline_api::client::Part;
use syncline_base::change::{Value, quoted, rowid_name};

use super::super::super::exit::{Exit, Failure};
use super::super::super::output::print_data;
use super::super::{ShellSession, print_part};
use super::literal;

/// Rows of one page.
const PAGE: usize = 10_000;
/// An INSERT is closed when it is this long.
const STATEMENT: usize = 64 << 10;
/// Rows of one INSERT.
const ROWS: usize = 500;

const COLUMNS: &str = "SELECT name, pk FROM pragma_table_xinfo(?1) WHERE hidden = 0 ORDER BY cid";
/// The columns of the primary key's index, and whether pages can go by them.
const KEY: &str = "SELECT x.name, x.\"desc\" = 0 AND x.coll = 'BINARY' \
    FROM pragma_index_list(?1) AS i, pragma_index_xinfo(i.name) AS x \
    WHERE i.origin = 'pk' AND x.key ORDER BY x.seqno";

impl ShellSession {
    /// Prints a table's rows. Returns false if standard output is closed.
    pub(super) async fn dump_rows(
        &mut self,
        table: &str,
        without_rowid: bool,
    ) -> Result<bool, Failure> {
        let layout = self.layout(table, without_rowid).await?;
        let mut insert = Insert::new(&layout);
        let mut last = Vec::new();
        loop {
            let (sql, arguments) = layout.page(&last);
            let mut rows = 0;
            let page = self.stream.each_part(&sql, &arguments, |part| {
                let Part::Row(row) = part else { return Ok(true) };
                let row = exact(row);
                rows += 1;
                last = layout.key.iter().map(|i| row[*i].clone()).collect();
                insert.add(&row).map_or(Ok(true), |full| print_part(&full))
            });
            let heard = page.await?.map_err(|error| {
                let hint = error.hint.as_deref().unwrap_or_default();
                Failure::new(Exit::No, &error.code, &error.message, hint)
            })?;
            if !heard {
                return Ok(false);
            }
            if rows < PAGE || layout.key.is_empty() {
                print_data(&insert.take())?;
                return Ok(true);
            }
        }
    }

    async fn layout(&mut self, table: &str, without_rowid: bool) -> Result<PagedTable, Failure> {
        let name = [Value::Text(table.to_owned())];
        let found = self.texts(COLUMNS, &name).await?;
        let index = self.texts(KEY, &name).await?;
        let is_key = |row: &Vec<String>| row.get(1).is_some_and(|pk| pk != "0");
        let own_key = found.iter().position(is_key);
        let mut columns: Vec<String> =
            found.into_iter().filter_map(|row| row.into_iter().next()).collect();
        let key = match (without_rowid, own_key) {
            (true, _) => paged_by(&columns, &index),
            // An INTEGER PRIMARY KEY, which is the rowid, needs no index.
            (false, Some(key)) if index.is_empty() => vec![key],
            (false, _) => match rowid_name(&columns) {
                Some(rowid) => {
                    columns.insert(0, rowid.to_owned());
                    vec![0]
                }
                None => Vec::new(),
            },
        };
        Ok(PagedTable { table: quoted(table), columns, key })
    }
}

/// The indexes of the key's columns; empty if the key is unusable for paging.
fn paged_by(columns: &[String], index: &[Vec<String>]) -> Vec<usize> {
    let place = |row: &Vec<String>| match &row[..] {
        [name, fit] if fit == "1" => columns.iter().position(|column| column == name),
        _ => None,
    };
    index.iter().map(place).collect::<Option<_>>().unwrap_or_default()
}

struct PagedTable {
    /// Its name, quoted.
    table: String,
    columns: Vec<String>,
    /// Which of the columns tell where a page ends.
    key: Vec<usize>,
}

impl PagedTable {
    /// The query for the rows behind `last`, and its arguments.
    fn page(&self, last: &[Value]) -> (String, Vec<Value>) {
        let cells: Vec<String> = self.columns.iter().map(|name| finite(&quoted(name))).collect();
        let signs: Vec<String> = self.columns.iter().map(|name| sign(&quoted(name))).collect();
        let (cells, signs) = (cells.join(", "), signs.join(" || "));
        let mut sql = format!("SELECT {cells}, {signs} FROM {} NOT INDEXED", self.table);
        if self.key.is_empty() {
            return (sql, Vec::new());
        }
        let key: Vec<String> = self.key.iter().map(|i| quoted(&self.columns[*i])).collect();
        let key = key.join(", ");
        let mut arguments = Vec::new();
        if !last.is_empty() {
            let bound: Vec<String> =
                last.iter().map(|value| bound(value, &mut arguments)).collect();
            let _ = write!(sql, " WHERE ({key}) > ({})", bound.join(", "));
        }
        let _ = write!(sql, " ORDER BY {key} LIMIT {PAGE}");
        (sql, arguments)
    }
}

/// Binds a value, or inlines it if it is infinite, which the protocol cannot carry.
fn bound(value: &Value, arguments: &mut Vec<Value>) -> String {
    match value {
        Value::Real(x) if x.is_infinite() => literal(value),
        value => {
            arguments.push(value.clone());
            "?".into()
        }
    }
}

/// SQL that selects a column without its infinite values.
fn finite(name: &str) -> String {
    format!("CASE WHEN typeof({name}) = 'real' AND abs({name}) = 9e999 THEN NULL ELSE {name} END")
}

/// A character: the sign of a column's value if it is infinite.
fn sign(name: &str) -> String {
    format!(
        "CASE WHEN typeof({name}) <> 'real' THEN '.' WHEN {name} = 9e999 THEN '+' \
         WHEN {name} = -9e999 THEN '-' ELSE '.' END"
    )
}

/// Restores a row's infinite values from the signs that follow its cells.
fn exact(mut row: Vec<Value>) -> Vec<Value> {
    let signs = row.pop();
    if let Some(Value::Text(signs)) = signs {
        for (cell, sign) in row.iter_mut().zip(signs.chars()) {
            match sign {
                '+' => *cell = Value::Real(f64::INFINITY),
                '-' => *cell = Value::Real(f64::NEG_INFINITY),
                _ => {}
            }
        }
    }
    row
}

/// Rows that become one statement.
struct Insert {
    head: String,
    text: String,
    rows: usize,
}

impl Insert {
    fn new(layout: &PagedTable) -> Insert {
        let names: Vec<String> = layout.columns.iter().map(|name| quoted(name)).collect();
        let head = format!("INSERT INTO {} ({}) VALUES\n", layout.table, names.join(", "));
        Insert { head, text: String::new(), rows: 0 }
    }

    /// Adds a row; the statement, when it is long enough.
    fn add(&mut self, row: &[Value]) -> Option<String> {
        self.text.push_str(if self.rows == 0 { &self.head } else { ",\n" });
        let cells: Vec<String> = row.iter().map(literal).collect();
        let _ = write!(self.text, "({})", cells.join(","));
        self.rows += 1;
        (self.rows >= ROWS || self.text.len() >= STATEMENT).then(|| self.take())
    }

    /// The statement with the rows so far; nothing, if there are none.
    fn take(&mut self) -> String {
        self.rows = 0;
        let mut text = std::mem::take(&mut self.text);
        if !text.is_empty() {
            text.push_str(";\n");
        }
        text
    }
}
