//! The rows that a PostgreSQL server holds, compared with the writer's.

use std::sync::Arc;

use syncline_engine::BackingPlace;
use syncline_store::postgres::PostgresPlace;
use tokio::runtime::Runtime;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::answers::{Cell, Row};
use super::catalogue::Catalogue;
use super::compare::{Contents, Finding};
use super::grammar::{Column, quoted};
use crate::support::postgres::Server as Installed;

/// A database of its own.
pub struct Server {
    url: String,
    runtime: Runtime,
    client: Client,
}

impl Server {
    /// PostgreSQL must be installed.
    pub fn new() -> Server {
        let url = Installed::get().expect("the caller has looked").database();
        let (runtime, client) = connect(&url);
        Server { url, runtime, client }
    }

    pub fn place(&self) -> BackingPlace {
        BackingPlace::Server(Arc::new(PostgresPlace::read(&self.url).expect("it is a URL")))
    }

    pub fn difference(&self, catalogue: &Catalogue, writer: &Contents) -> Result<(), Finding> {
        let mut lines = Vec::new();
        for table in catalogue.stored_tables() {
            let columns: Vec<&Column> =
                catalogue.columns_of(table).iter().filter(|c| c.hidden != 1).collect();
            let skip = usize::from(catalogue.is_addressed_by_rowid(table));
            match self.rows(table, &columns) {
                Ok(there) => {
                    lines.extend(differing(table, &columns, skip, &writer.rows[table], there))
                }
                Err(error) => lines.push(format!("{table}: {error}")),
            }
        }
        if lines.is_empty() {
            return Ok(());
        }
        lines.truncate(10);
        Err(Finding { kind: "rows: writer and PostgreSQL".into(), lines })
    }

    /// The stored columns of all rows, as text.
    fn rows(&self, table: &str, columns: &[&Column]) -> Result<Vec<Vec<Option<String>>>, String> {
        let wanted: Vec<String> =
            columns.iter().filter(|c| c.hidden == 0).map(|c| as_text(c)).collect();
        let sql = format!("SELECT {} FROM {}", wanted.join(", "), quoted(table));
        let answer = self.runtime.block_on(self.client.simple_query(&sql));
        let answer = answer.map_err(|error| format!("{error:?}"))?;
        let rows = answer.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        });
        let texts = |row: &tokio_postgres::SimpleQueryRow| {
            (0..row.len()).map(|i| row.get(i).map(str::to_owned)).collect()
        };
        Ok(rows.map(texts).collect())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let name = self.url.rsplit('/').next().expect("a URL names the database");
        let drop = format!("DROP DATABASE {name} WITH (FORCE)");
        Installed::get().expect("it is running").sql("postgres", &drop);
    }
}

fn connect(url: &str) -> (Runtime, Client) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime needs nothing");
    let client = runtime.block_on(async {
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        Ok::<_, tokio_postgres::Error>(client)
    });
    (runtime, client.expect("the server is there"))
}

fn as_text(column: &Column) -> String {
    let (name, kind) = (quoted(&column.name), column.kind.to_uppercase());
    if kind.contains("BLOB") || kind.contains("BYTEA") {
        return format!("encode({name}, 'hex')");
    }
    if kind.contains("FLOAT4") {
        return format!("CAST(CAST({name} AS float8) AS text)");
    }
    format!("CASE WHEN {name} IS NOT NULL THEN concat({name}) END")
}

/// Rows that only one side has. `skip` cells of the writer's rows are no columns.
fn differing(
    table: &str,
    columns: &[&Column],
    skip: usize,
    here: &[Row],
    mut there: Vec<Vec<Option<String>>>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for row in here {
        // Each column has two cells: its type and its value.
        let cells = row[skip..].chunks(2).zip(columns).filter(|(_, c)| c.hidden == 0);
        let cells: Vec<&[Cell]> = cells.map(|(cell, _)| cell).collect();
        let is_same = |theirs: &Vec<Option<String>>| {
            cells.iter().zip(theirs).all(|(cell, text)| same(cell, text.as_deref()))
        };
        match there.iter().position(is_same) {
            Some(found) => drop(there.swap_remove(found)),
            None => lines.push(format!("{table}: only at the writer: {row:?}")),
        }
    }
    lines.extend(there.iter().map(|row| format!("{table}: only at PostgreSQL: {row:?}")));
    lines
}

/// Whether the server's text says what the cell holds.
fn same(cell: &[Cell], text: Option<&str>) -> bool {
    let [kind, value] = cell else { return false };
    let Some(text) = text else { return *value == Cell::Null };
    match value {
        Cell::Null => false,
        Cell::Integer(number) => {
            let is_decimal = || text.contains('.') && text.parse() == Ok(*number as f64);
            text == number.to_string()
                || text == ["f", "t"][usize::from(*number == 1)]
                || is_decimal()
        }
        Cell::Text(real) => text.parse::<f64>() == real.parse(),
        Cell::Blob(bytes) if kind.text() == "blob" => {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            hex == text
        }
        Cell::Blob(bytes) => bytes == text.as_bytes(),
        Cell::Real(_) => false,
    }
}
