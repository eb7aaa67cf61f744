//! What the shell completes: keywords, commands, and the names of tables and their columns.
//!
//! Names are loaded at startup and after each schema change in this shell. Other clients' changes appear only then.

use std::collections::BTreeSet;

use syncline_api::client::Client;
use syncline_base::change::Value;
use syncline_store::sqlite::text::begins_with;

/// The most names to load.
const MOST: usize = 10_000;

const NAMES: &str = "SELECT m.name, p.name FROM sqlite_schema AS m, pragma_table_xinfo(m.name) AS p \
                     WHERE m.type IN ('table', 'view') LIMIT ?1";

const COMMANDS: &[&str] = &[
    ".dump",
    ".help",
    ".import",
    ".indexes",
    ".mode",
    ".position",
    ".quit",
    ".schema",
    ".tables",
    ".timer",
];

const KEYWORDS: &[&str] = &[
    "ADD",
    "ALL",
    "ALTER",
    "AND",
    "AS",
    "ASC",
    "BEGIN",
    "BETWEEN",
    "BY",
    "CASE",
    "CAST",
    "CHECK",
    "COLLATE",
    "COLUMN",
    "COMMIT",
    "CONFLICT",
    "CONSTRAINT",
    "CREATE",
    "CROSS",
    "DEFAULT",
    "DELETE",
    "DESC",
    "DISTINCT",
    "DO",
    "DROP",
    "ELSE",
    "END",
    "EXCEPT",
    "EXISTS",
    "EXPLAIN",
    "FOREIGN",
    "FROM",
    "GROUP",
    "HAVING",
    "IMMEDIATE",
    "INDEX",
    "INNER",
    "INSERT",
    "INTERSECT",
    "INTO",
    "IS",
    "JOIN",
    "KEY",
    "LEFT",
    "LIKE",
    "LIMIT",
    "NOT",
    "NOTHING",
    "NULL",
    "OFFSET",
    "ON",
    "OR",
    "ORDER",
    "OVER",
    "PARTITION",
    "PRAGMA",
    "PRIMARY",
    "RECURSIVE",
    "REFERENCES",
    "RELEASE",
    "RENAME",
    "RETURNING",
    "ROLLBACK",
    "SAVEPOINT",
    "SELECT",
    "SET",
    "STRICT",
    "TABLE",
    "THEN",
    "TRIGGER",
    "UNION",
    "UNIQUE",
    "UPDATE",
    "USING",
    "VALUES",
    "VIEW",
    "WHEN",
    "WHERE",
    "WINDOW",
    "WITH",
    "WITHOUT",
];

#[derive(Debug, Default)]
pub(crate) struct Names(Vec<(String, String)>);

impl Names {
    /// Loads the names; empty on error.
    pub async fn of(client: &Client) -> Names {
        let most = [Value::Integer(MOST as i64)];
        let Ok(Ok(rows)) = client.stream().execute(NAMES, &most).await else {
            return Names::default();
        };
        let pair = |row: Vec<Value>| match <[Value; 2]>::try_from(row) {
            Ok([Value::Text(table), Value::Text(column)]) => Some((table, column)),
            _ => None,
        };
        Names(rows.rows.into_iter().filter_map(pair).collect())
    }

    /// Returns the start of the word before `at`, and its completions.
    pub fn complete(&self, line: &str, at: usize) -> (usize, Vec<String>) {
        let before = &line[..at];
        if before.starts_with('.') && !before.contains(char::is_whitespace) {
            let commands = COMMANDS.iter().map(|command| command.to_string());
            return (0, commands.filter(|command| command.starts_with(before)).collect());
        }
        let of_word = |c: char| c.is_alphanumeric() || c == '_';
        let start = before.trim_end_matches(of_word).len();
        let word = &before[start..];
        let table = before[..start].strip_suffix('.').map(|rest| {
            let from = rest.trim_end_matches(of_word).len();
            &rest[from..]
        });
        let candidates = match table {
            Some(table) => self.columns(table),
            None if word.is_empty() => return (start, Vec::new()),
            None => self.all(word),
        };
        (start, candidates.into_iter().filter(|name| begins(name, word)).collect())
    }

    fn columns(&self, table: &str) -> BTreeSet<String> {
        let of = self.0.iter().filter(|(name, _)| name.eq_ignore_ascii_case(table));
        of.map(|(_, column)| column.clone()).collect()
    }

    /// Every name, and the keywords in the case that the word has.
    fn all(&self, word: &str) -> BTreeSet<String> {
        let small = word.starts_with(|c: char| c.is_lowercase());
        let keyword =
            |keyword: &&str| if small { keyword.to_lowercase() } else { keyword.to_string() };
        let names = self.0.iter().flat_map(|(table, column)| [table.clone(), column.clone()]);
        names.chain(KEYWORDS.iter().map(keyword)).collect()
    }
}

fn begins(name: &str, word: &str) -> bool {
    name.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
}

/// Whether a statement may change the names.
pub(crate) fn changes_names(sql: &str) -> bool {
    begins_with(sql, &["CREATE", "DROP", "ALTER", "ROLLBACK"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_completed_by_what_stands_before_them() {
        let pairs = [("flights", "carrier"), ("flights", "dest"), ("Planes", "tailnum")];
        let names = Names(pairs.map(|(a, b)| (a.to_owned(), b.to_owned())).to_vec());
        for (line, start, expected) in [
            (".po", 0, vec![".position"]),
            ("SEL", 0, vec!["SELECT"]),
            ("sel", 0, vec!["select"]),
            ("select * from fl", 14, vec!["flights"]),
            ("SELECT pl", 7, vec!["Planes"]),
            ("SELECT flights.", 15, vec!["carrier", "dest"]),
            ("SELECT FLIGHTS.d", 15, vec!["dest"]),
            ("SELECT größe.x", 15, vec![]),
            ("SELECT ", 7, vec![]),
            (".mode x", 6, vec![]),
        ] {
            let (at, found) = names.complete(line, line.len());
            let found: Vec<&str> = found.iter().map(String::as_str).collect();
            assert_eq!((at, found), (start, expected), "{line}");
        }
    }

    #[test]
    fn only_some_statements_change_names() {
        assert!(changes_names(" create table t (x)"));
        assert!(!changes_names("SELECT 'create'"));
    }
}
