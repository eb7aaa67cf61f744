//! `.dump`: prints SQL that recreates the database.
//!
//! ```text
//! PRAGMA foreign_keys = OFF
//! BEGIN TRANSACTION
//! CREATE TABLE …                    what the tables were made with
//! INSERT INTO … VALUES (…), (…)     rows, many to a statement, with rowids that are no column
//! INSERT … VALUES ('rebuild')       full-text indexes of other tables' rows
//! sqlite_sequence                   the counters of AUTOINCREMENT
//! CREATE INDEX, VIEW, TRIGGER …     last: no trigger fires for a row
//! COMMIT                            or why it is not whole, and ROLLBACK
//! ```
//!
//! Tables are read in one snapshot, page by page ([`rows`]), so memory is bounded and no statement runs long. Values
//! round-trip exactly, so the recreated database has the same digest. A truncated dump commits nothing.
//!
//! Left out: the rows of virtual tables that cannot give them back (full-text indexes without content, modules that are
//! not SQLite's own): these are made again, empty, and a note says so. Settings that were written into a full-text
//! table. A dump that takes longer to be read than a node's transactions may last goes by way of `sqlite3` and
//! `import --sqlite`.

mod rows;

use syncline_base::change::literal::literal;
use syncline_base::change::{Value, quoted};
use syncline_base::codes;
use syncline_base::sqlite_format::sql::{terminated, tokens};

use super::super::exit::{Exit, Failure};
use super::super::output::{note, print_data, printable};
use super::ShellSession;

const OBJECTS: &str = "SELECT type, name, sql FROM sqlite_schema WHERE sql IS NOT NULL \
    AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' AND (?1 IS NULL OR tbl_name = ?1 COLLATE NOCASE) \
    ORDER BY CASE type WHEN 'table' THEN 0 WHEN 'index' THEN 1 WHEN 'view' THEN 2 ELSE 3 END, name";
const TABLES: &str = "SELECT name, type, wr FROM pragma_table_list WHERE schema = 'main'";
const COUNTER: &str = "SELECT seq FROM sqlite_sequence WHERE name = ?1";

struct DumpObject {
    kind: String,
    name: String,
    sql: String,
}

impl ShellSession {
    /// Prints the whole database, or what belongs to one table.
    pub(super) async fn dump(&mut self, table: Option<&str>) -> Result<(), Failure> {
        let own = !self.stream.in_transaction();
        if own {
            self.query("BEGIN TRANSACTION READONLY", &[]).await?;
        }
        let dumped = self.dump_snapshot(table).await;
        if own && self.stream.in_transaction() {
            self.query("ROLLBACK", &[]).await?;
        }
        dumped
    }

    async fn dump_snapshot(&mut self, table: Option<&str>) -> Result<(), Failure> {
        let about = table.map_or(Value::Null, |table| Value::Text(table.to_owned()));
        let objects: Vec<DumpObject> =
            self.texts(OBJECTS, &[about]).await?.into_iter().filter_map(object).collect();
        if let (Some(table), true) = (table, objects.is_empty()) {
            let message = format!("there is no table {}", printable(table));
            return Err(Failure::new(
                Exit::No,
                codes::TABLE_NOT_FOUND,
                &message,
                ".tables lists them",
            ));
        }
        print_data("PRAGMA foreign_keys = OFF;\nBEGIN TRANSACTION;\n")?;
        match self.dump_objects(objects).await {
            Ok(()) => Ok(print_data("COMMIT;\n")?),
            Err(failure) => {
                print_data(&abort_trailer(&failure))?;
                Err(failure)
            }
        }
    }

    async fn dump_objects(&mut self, objects: Vec<DumpObject>) -> Result<(), Failure> {
        objects.iter().for_each(note_line_ends);
        let about = self.kinds().await?;
        let kind = |name: &str| about.iter().find(|row| row.first().is_some_and(|n| n == name));
        let is = |object: &DumpObject, wanted: &str| {
            kind(&object.name).is_some_and(|row| row.get(1).is_some_and(|kind| kind == wanted))
        };
        let (tables, others): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(|object| object.kind == "table");
        // A virtual table creates its own shadow tables.
        let tables: Vec<DumpObject> =
            tables.into_iter().filter(|object| !is(object, "shadow")).collect();
        tables.iter().try_for_each(|object| print_data(&(terminated(&object.sql) + "\n")))?;
        let mut rebuilt = Vec::new();
        for object in &tables {
            if is(object, "virtual") {
                let has_content = kind(&format!("{}_content", object.name)).is_some();
                match content(&object.sql, has_content) {
                    Content::Own => {}
                    Content::OfTable => {
                        rebuilt.push(&object.name);
                        continue;
                    }
                    Content::Unknown => {
                        note(format_args!(
                            "note: {} is a virtual table that does not give its rows back: they are not dumped",
                            object.name
                        ));
                        continue;
                    }
                }
            }
            let without_rowid =
                kind(&object.name).is_some_and(|row| row.get(2).is_some_and(|wr| wr == "1"));
            if !self.dump_rows(&object.name, without_rowid).await? {
                return Ok(());
            }
        }
        for name in rebuilt {
            let name = quoted(name);
            print_data(&format!("INSERT INTO {name} ({name}) VALUES ('rebuild');\n"))?;
        }
        for object in &tables {
            self.dump_counter(object).await?;
        }
        Ok(others.iter().try_for_each(|object| print_data(&(terminated(&object.sql) + "\n")))?)
    }

    /// Each table's name, what it is, and whether it is without rowids.
    async fn kinds(&mut self) -> Result<Vec<Vec<String>>, Failure> {
        // SQLite reports shadow tables only after their virtual table was accessed.
        for row in self.texts(TABLES, &[]).await? {
            if let [name, kind, ..] = &row[..]
                && kind == "virtual"
            {
                self.query(&format!("SELECT 1 FROM {} LIMIT 0", quoted(name)), &[]).await?;
            }
        }
        self.texts(TABLES, &[]).await
    }

    async fn dump_counter(&mut self, table: &DumpObject) -> Result<(), Failure> {
        if !tokens(&table.sql).any(|token| token.is("AUTOINCREMENT")) {
            return Ok(());
        }
        let counter = self.texts(COUNTER, &[Value::Text(table.name.clone())]).await?;
        let Some(counter) = counter.into_iter().flatten().next() else { return Ok(()) };
        let name = literal(&Value::Text(table.name.clone()));
        Ok(print_data(&format!(
            "DELETE FROM sqlite_sequence WHERE name = {name};\n\
             INSERT INTO sqlite_sequence (name, seq) VALUES ({name}, {counter});\n"
        ))?)
    }

    /// A query's rows as texts.
    async fn texts(&mut self, sql: &str, arguments: &[Value]) -> Result<Vec<Vec<String>>, Failure> {
        let text = |value: Value| match value {
            Value::Text(text) => text,
            Value::Integer(n) => n.to_string(),
            _ => String::new(),
        };
        let rows = self.query(sql, arguments).await?.rows;
        Ok(rows.into_iter().map(|row| row.into_iter().map(text).collect()).collect())
    }
}

fn object(row: Vec<String>) -> Option<DumpObject> {
    let [kind, name, sql] = <[String; 3]>::try_from(row).ok()?;
    Some(DumpObject { kind, name, sql })
}

/// Where the rows of a virtual table are.
#[derive(Debug, PartialEq)]
enum Content {
    /// In the table: they can be read and inserted.
    Own,
    /// In another table: its full-text index is built from that.
    OfTable,
    /// Nowhere, or only its module knows.
    Unknown,
}

/// Classifies a virtual table by its CREATE statement and whether it has a content table.
fn content(sql: &str, has_content: bool) -> Content {
    let words: Vec<String> = tokens(sql)
        .skip_while(|token| !token.is("USING"))
        .map(|token| token.unquoted().unwrap_or(token.text.into()).to_ascii_lowercase())
        .collect();
    let [_using, module, arguments @ ..] = &words[..] else { return Content::Unknown };
    if module.starts_with("rtree") {
        return Content::Own;
    }
    match (module.starts_with("fts"), has_content) {
        (false, _) => Content::Unknown,
        (true, true) => Content::Own,
        (true, false) => {
            let nowhere = arguments.windows(3).any(|option| {
                option[..2] == ["content", "="] && matches!(option[2].as_str(), "" | "," | ")")
            });
            if nowhere { Content::Unknown } else { Content::OfTable }
        }
    }
}

/// Warns about line ends in schema text, which has to be dumped verbatim.
fn note_line_ends(object: &DumpObject) {
    if object.sql.contains("\r\n") {
        let name = printable(&object.name);
        note(format_args!(
            "note: the text of {name} has CR LF, which SQLite's own shell reads as LF"
        ));
    }
}

/// The trailer of an incomplete dump, which rolls it back.
fn abort_trailer(failure: &Failure) -> String {
    let why = failure.text.lines().next().unwrap_or_default().replace("*/", "* /");
    format!("/**** {} ****/\nROLLBACK; -- this dump is incomplete\n", printable(&why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_text_tables_are_filled_from_where_their_rows_are() {
        let of = |arguments: &str, has_content| {
            content(&format!("CREATE VIRTUAL TABLE f USING {arguments}"), has_content)
        };
        assert_eq!(of("fts5(a)", true), Content::Own);
        assert_eq!(of("FTS5(a, content = 't', content_rowid='id')", false), Content::OfTable);
        assert_eq!(of("fts5(a, content = '')", false), Content::Unknown);
        assert_eq!(of("fts4(content=\"\", a)", false), Content::Unknown);
        assert_eq!(of("rtree(id, x0, x1)", false), Content::Own);
        assert_eq!(of("/* using x */ \"fts5\"(a)", true), Content::Own);
        assert_eq!(of("fts5(a, content=t /* not content='' */)", false), Content::OfTable);
        assert_eq!(of("fts5(a, content=[])", false), Content::Unknown);
        assert_eq!(of("dbstat", false), Content::Unknown);
    }
}
