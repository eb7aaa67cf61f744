//! The schema as the writer's catalogue describes it, and the queries that read all of it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::answers::{Answer, Row};
use super::grammar::{Column, Schema, Table, quoted};

/// Objects, columns, tables whose key is an index, and tables without a rowid.
pub const QUERIES: [&str; 4] = [
    "SELECT type, name, tbl_name, sql FROM sqlite_schema",
    "SELECT m.name, x.name, x.type, x.\"notnull\", x.pk, x.hidden \
     FROM sqlite_schema m, pragma_table_xinfo(m.name) x WHERE m.type = 'table' ORDER BY m.name, x.cid",
    "SELECT m.name FROM sqlite_schema m, pragma_index_list(m.name) l \
     WHERE m.type = 'table' AND l.origin = 'pk'",
    "SELECT name FROM pragma_table_list WHERE schema = 'main' AND wr",
];
/// In plain SQLite, a TEMP table with AUTOINCREMENT leaves a `temp.sqlite_sequence` behind.
const SEQUENCES: &str = "SELECT name, seq FROM main.sqlite_sequence \
     WHERE name NOT LIKE '\\_syncline%' ESCAPE '\\' ORDER BY name";
const SETTINGS: &str = "SELECT * FROM pragma_user_version, pragma_application_id";
/// Words that the grammar writes into full-text tables.
const WORDS: [&str; 3] = ["hello", "ab", "running"];

/// A query that reads all rows of something.
pub struct Reading {
    pub name: String,
    pub sql: String,
}

pub struct Catalogue {
    /// Type, name, table and SQL of each object.
    pub objects: Vec<Row>,
    columns: BTreeMap<String, Vec<Column>>,
    keyed_by_index: BTreeSet<String>,
    without_rowid: BTreeSet<String>,
}

impl Catalogue {
    /// From the answers to [`QUERIES`].
    pub fn new(answers: Vec<Answer>) -> Result<Catalogue, String> {
        let mut answers = answers.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter();
        let mut next = || answers.next().unwrap_or_default();
        let objects = visible(next());
        let mut columns: BTreeMap<_, Vec<Column>> = BTreeMap::new();
        for row in next() {
            columns.entry(row[0].text().to_owned()).or_default().push(column(&row));
        }
        let mut names = || next().iter().map(|row| row[0].text().to_owned()).collect();
        Ok(Catalogue { objects, columns, keyed_by_index: names(), without_rowid: names() })
    }

    /// What the grammar is guided by.
    pub fn schema(&self) -> Schema {
        let mut schema = Schema::default();
        for row in &self.objects {
            let (name, sql) = (row[1].text().to_owned(), row[3].text().to_owned());
            match row[0].text() {
                "index" if !sql.is_empty() => schema.indexes.push(name),
                "trigger" => schema.triggers.push(name),
                "view" => {
                    let columns = columns_of_view(&sql);
                    schema.views.push(Rc::new(Table { name, sql, columns, is_view: true }));
                }
                "table" => {
                    let columns = self.columns_of(&name).to_vec();
                    schema.tables.push(Rc::new(Table { name, sql, columns, is_view: false }));
                }
                _ => {}
            }
        }
        schema.tables.retain(|table| !table.columns.is_empty());
        schema.views.retain(|view| !view.columns.is_empty());
        schema
    }

    pub fn columns_of(&self, table: &str) -> &[Column] {
        self.columns.get(table).map_or(&[], Vec::as_slice)
    }

    /// The names of tables whose rows are stored as such.
    pub fn stored_tables(&self) -> impl Iterator<Item = &str> {
        let tables = self.objects.iter().filter(|row| row[0].text() == "table");
        tables.filter(|row| !is_virtual(row[3].text())).map(|row| row[1].text())
    }

    pub fn readings(&self) -> Vec<Reading> {
        let reading = |name: &str, sql: String| Reading { name: name.to_owned(), sql };
        let mut all = vec![
            reading("the settings", SETTINGS.into()),
            reading("the sequences", SEQUENCES.into()),
        ];
        all.extend(self.stored_tables().map(|name| reading(name, self.all_rows(name))));
        for row in self.objects.iter().filter(|row| is_virtual(row[3].text())) {
            let name = row[1].text();
            if row[3].text().to_lowercase().contains("using rtree") {
                all.push(reading(
                    name,
                    self.all_rows(name).replace(" NOT INDEXED", " ORDER BY 1, 2"),
                ));
                continue;
            }
            all.extend(WORDS.map(|word| {
                let found = format!("{name} MATCH {word}");
                let table = quoted(name);
                reading(
                    &found,
                    format!(
                        "SELECT rowid FROM {table} WHERE {table} MATCH '{word}' ORDER BY rowid"
                    ),
                )
            }));
        }
        all
    }

    /// Every type and value; the rowid where no key addresses the rows.
    fn all_rows(&self, table: &str) -> String {
        let columns = self.columns_of(table).iter().filter(|c| c.hidden != 1);
        let mut wanted: Vec<String> = columns.map(|c| exactly(&quoted(&c.name))).collect();
        if self.is_addressed_by_rowid(table) {
            wanted.splice(0..0, self.rowid_of(table).map(str::to_owned));
        }
        format!("SELECT {} FROM {} NOT INDEXED", wanted.join(", "), quoted(table))
    }

    fn rowid_of(&self, table: &str) -> Option<&'static str> {
        let columns = self.columns_of(table);
        let is_free = |name: &&str| !columns.iter().any(|c| c.name.eq_ignore_ascii_case(name));
        ["rowid", "_rowid_", "oid"].into_iter().find(is_free)
    }

    /// Elsewhere each copy numbers its rows for itself.
    pub fn is_addressed_by_rowid(&self, table: &str) -> bool {
        let key: Vec<_> = self.columns_of(table).iter().filter(|c| c.key > 0).collect();
        let is_rowid = key.len() == 1
            && key[0].kind.eq_ignore_ascii_case("INTEGER")
            && !self.keyed_by_index.contains(table);
        let is_usable = !key.is_empty() && key.iter().all(|c| c.not_null);
        !self.without_rowid.contains(table) && !is_rowid && !is_usable
    }
}

/// Without Syncline's own objects and those that each SQLite keeps for itself.
pub fn visible(mut objects: Vec<Row>) -> Vec<Row> {
    objects.retain(|row| !is_hidden(row[1].text()) && !is_hidden(row[2].text()));
    objects.sort();
    objects
}

fn is_hidden(name: &str) -> bool {
    let name = name.to_lowercase();
    let hidden = ["_syncline_", "syncline_", "sqlite_stat", "sqlite_autoindex__syncline"];
    name == "sqlite_sequence" || hidden.iter().any(|start| name.starts_with(start))
}

pub fn is_virtual(sql: &str) -> bool {
    sql.get(..14).is_some_and(|start| start.eq_ignore_ascii_case("CREATE VIRTUAL"))
}

fn column(row: &Row) -> Column {
    Column {
        name: row[1].text().to_owned(),
        kind: row[2].text().to_owned(),
        not_null: row[3].integer() != 0,
        key: row[4].integer(),
        hidden: row[5].integer(),
    }
}

/// Its type and its value: text as bytes, for it need not be UTF-8, and reals as SQL has them, for answers
/// have no infinite ones.
fn exactly(column: &str) -> String {
    let value = format!("WHEN 'text' THEN CAST({column} AS BLOB) WHEN 'real' THEN quote({column})");
    format!("typeof({column}), CASE typeof({column}) {value} ELSE {column} END")
}

/// The quoted names in its SELECT: a view over what is gone cannot be asked.
fn columns_of_view(sql: &str) -> Vec<Column> {
    let selected = sql.split_once(" AS SELECT ").map_or("", |(_, rest)| rest);
    let selected = selected.split(" FROM ").next().unwrap_or_default();
    let names = selected.split(", ").filter_map(|name| name.strip_prefix('"')?.strip_suffix('"'));
    let column = |name: &str| Column {
        name: name.replace("\"\"", "\""),
        kind: String::new(),
        not_null: false,
        key: 0,
        hidden: 0,
    };
    names.map(column).collect()
}
