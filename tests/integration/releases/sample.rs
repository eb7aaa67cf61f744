//! The statements behind the fixtures of backups, mirrors and placed databases, and what plain SQLite makes of them.
//!
//! Released versions have run [`FIRST`] and [`SECOND`] to write their fixtures, so those two never change.

use rusqlite::Connection;
use serde_json::json;

use crate::support::group::idempotency_key;
use crate::support::process::Node;
use crate::support::trio::insist;
use crate::support::{client, retry};

/// The full-text index refers to hidden rowids, which only format 2 replicates.
pub const FIRST: &[&str] = &[
    "CREATE TABLE docs (name TEXT PRIMARY KEY NOT NULL, body TEXT, extra)",
    "CREATE VIRTUAL TABLE words USING fts5(body, content = 'docs')",
    "INSERT INTO docs (rowid, name, body, extra) VALUES (7, 'a', 'größer ✓', x'00ff'), \
     (3, 'b', 'pear', 0.5), (5, 'c', 'plum', 9223372036854775807), (1, 'd', 'fig', NULL)",
    "INSERT INTO words (words) VALUES ('rebuild')",
];

pub const SECOND: &[&str] = &[
    "UPDATE docs SET rowid = 40, body = 'ripe pear' WHERE name = 'c'",
    "DELETE FROM docs WHERE name = 'd'",
    "CREATE INDEX by_body ON docs (body)",
    "INSERT INTO words (words) VALUES ('rebuild')",
];

/// What the current version writes after it has opened a fixture.
pub const LATER: &[&str] = &[
    "INSERT INTO docs (rowid, name, body) VALUES (20, 'e', 'late pear')",
    "INSERT INTO words (rowid, body) VALUES (20, 'late pear')",
];

/// All rows with their rowids, the result of a search, and the schema, as one text.
const CONTENTS: &str = "SELECT json_array(\
    (SELECT json_group_array(json_array(rowid, name, body, quote(extra)) ORDER BY name) FROM docs), \
    (SELECT json_group_array(rowid ORDER BY rowid) FROM words WHERE words MATCH 'pear'), \
    (SELECT json_group_array(sql ORDER BY name) FROM sqlite_schema WHERE tbl_name IN ('docs', 'words')))";

pub fn contents(database: &Connection) -> String {
    database.query_row(CONTENTS, [], |row| row.get(0)).unwrap()
}

/// The contents of a plain SQLite database that has run these steps.
pub fn contents_after(steps: &[&[&str]]) -> String {
    let database = Connection::open_in_memory().unwrap();
    database.execute_batch(&steps.concat().join(";")).unwrap();
    contents(&database)
}

/// Runs each statement exactly once, also while a leader is being elected.
pub fn write(node: &Node, database: &str, statements: &[&str]) {
    for sql in statements {
        // Two steps can have a statement in common, so the key also covers the step.
        let key = idempotency_key(&format!("{sql} in {statements:?}"));
        retry(sql, || client::run_on(node.listen, database, sql, &[&key]));
    }
}

/// Waits until the node serves what plain SQLite has after these steps.
#[track_caller]
pub fn wait_for(node: &Node, database: &str, steps: &[&[&str]]) {
    let expected = contents_after(steps);
    let route = format!("POST /{database}/v1/execute");
    retry(&format!("{database} has {expected}"), || {
        let answer = insist(node.listen, &route, "", &json!({"stmt": {"sql": CONTENTS}}));
        let found = &answer["result"]["rows"][0][0]["value"];
        if *found == expected { Ok(()) } else { Err(format!("{found}\n{}", node.logged())) }
    });
}
