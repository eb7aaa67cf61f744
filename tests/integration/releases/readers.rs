//! Data directories of a writer, with its backing file, and of a reader with a copy on disk.
//!
//! A restore was decided before they stopped, so that something is held. Files are copied before they are opened:
//! other inodes, other folders, other addresses, and years between the leases in them and today.
//!
//! Left out: what a killed process leaves. With a write-ahead log beside it, a file under another inode
//! counts as a restore, and is meant to.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{
    assert_recorded, assert_verified, copy_data, expected, fixture_to_write, fixtures, listed,
    operate, save,
};
use crate::support::process::{Node, execute, request};
use crate::support::program::previous_version;
use crate::support::wait_until;

const WRITER: &str = "backing = \"sqlite:main.db\"\n";

fn reader(writer: &Node) -> String {
    let backing = writer.folder().join("main.db");
    format!(
        "role = \"reader\"\nworking_copy = \"disk\"\nbacking = \"sqlite:{}\"\n",
        backing.display()
    )
}

/// A writer and its reader in `dir`, running.
fn writer_and_reader(dir: &Path, settings: &str, program: Option<OsString>) -> (Node, Node) {
    let mut first = Node::new(dir, "writer", settings);
    first.program = program.clone();
    first.start();
    first.wait_ready();
    let mut second = Node::new(dir, "reader", &reader(&first));
    second.program = program;
    second.start();
    second.wait_ready();
    (first, second)
}

/// Waits until both stand at the same place with the same rows; where that is.
fn in_step(writer: &Node, reader: &Node) -> Json {
    let mut at = Json::Null;
    wait_until("the copies are equal", || {
        at = writer.position().unwrap();
        at == reader.position().unwrap()
    });
    at
}

fn run(node: &Node, sql: &str) -> Json {
    execute(node.listen, sql, &[]).unwrap_or_else(|error| panic!("{sql}: {error}"))
}

/// Runs statements as one transaction: a small log.
fn run_together(node: &Node, statements: &[&str]) {
    let sql = format!("BEGIN; {}; COMMIT", statements.join("; "));
    let requests = json!({"requests": [{"type": "sequence", "sql": sql}, {"type": "close"}]});
    let answer = request(node.listen, "POST", "/v2/pipeline", &requests.to_string()).unwrap();
    assert!(answer.0 == 200 && !answer.1.contains("\"error\""), "{answer:?}");
}

/// Every version's directories open as if nothing had happened in between, prove the same, and go on.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn data_directories_of_every_version_open_and_go_on() {
    if let Some(fixture) = fixture_to_write("readers") {
        write_fixture(&fixture);
    }
    for version in fixtures("readers") {
        eprintln!("{}", version.display());
        opens_and_goes_on(&version);
    }
}

fn opens_and_goes_on(version: &Path) {
    let dir = tempfile::tempdir().unwrap();
    copy_data(version, dir.path());
    let expected = expected(version);
    let (writer, reader) = writer_and_reader(dir.path(), WRITER, None);

    // A new reign, the same history: version, chain and digests are as they were left.
    let at = in_step(&writer, &reader);
    for part in ["version", "digest", "tables"] {
        assert_eq!(at[part], expected["position"][part], "{part}: {}", writer.logged());
    }
    assert_eq!(run(&writer, EVERYTHING)["rows"], expected["rows"]);
    assert_recorded(&listed("held list", &reader), &expected["held"]);
    for node in [&writer, &reader] {
        assert_verified(node);
        if expected["format"] == 2 {
            assert_eq!(run(node, "SELECT rowid FROM named")["rows"][0][0]["value"], "77");
        }
    }
    let copied = reader.logged();
    assert!(!copied.contains("copying everything"), "its copy was not good enough:\n{copied}");

    // It writes on where it was, and what was held can still be brought back.
    run(&reader, "INSERT INTO notes (text) VALUES ('years later')");
    let id = listed("held list", &reader)[0]["id"].to_string();
    let script = operate("held show", &reader, &[&id, "--sql"]).unwrap();
    assert!(script.contains("VALUES") && script.contains("'undone by the restore'"), "{script}");
    operate("held replay", &reader, &[&id]).unwrap();
    run(&writer, "ALTER TABLE notes ADD COLUMN more TEXT");
    let after = in_step(&writer, &reader);
    let version = |at: &Json| at["version"].as_str().unwrap().parse::<u64>().unwrap();
    assert_eq!(version(&after), version(&at) + 3);
    let texts = "SELECT group_concat(text) FROM (SELECT text FROM notes WHERE id > 1 \
                 UNION ALL SELECT x FROM keyless WHERE y = 1)";
    let texts = &run(&reader, texts)["rows"][0][0]["value"];
    assert_eq!(texts, "after the restore,years later,undone by the restore");
    for mut node in [writer, reader] {
        node.stop();
    }
}

/// One of each thing that a file keeps in a form of its own.
const CONTENT: &[&str] = &[
    "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)",
    "CREATE TABLE pairs (a TEXT, b INTEGER, c BLOB, PRIMARY KEY (a, b)) WITHOUT ROWID",
    "CREATE TABLE named (name TEXT PRIMARY KEY NOT NULL)",
    "INSERT INTO named (rowid, name) VALUES (77, 'hidden rowid')",
    "CREATE TABLE keyless (x, y REAL)",
    "CREATE TABLE strict (id INTEGER PRIMARY KEY, n ANY, twice INT AS (n * 2) STORED) STRICT",
    "CREATE TABLE child (id INTEGER PRIMARY KEY AUTOINCREMENT, note REFERENCES notes ON DELETE CASCADE)",
    "CREATE VIRTUAL TABLE search USING fts5(text)",
    "CREATE INDEX by_text ON notes (text)",
    "CREATE VIEW long AS SELECT * FROM notes WHERE length(text) > 5",
    "CREATE TRIGGER into_search AFTER INSERT ON notes BEGIN INSERT INTO search VALUES (new.text); END",
    "INSERT INTO notes VALUES (1, 'größer als ASCII ✓')",
    "INSERT INTO pairs VALUES ('a', 1, x'00ff'), ('b', 9223372036854775807, NULL)",
    "INSERT INTO keyless VALUES (1, -0.0), ('1', 1e300), (x'31', NULL)",
    "INSERT INTO strict (n) VALUES (21)",
    "INSERT INTO child (note) VALUES (1)",
    "DELETE FROM keyless WHERE x = 1",
    "ALTER TABLE pairs ADD COLUMN d DEFAULT 7",
    "PRAGMA user_version = 3",
];

/// What the tables hold, as one row.
const EVERYTHING: &str = "SELECT (SELECT group_concat(text) FROM notes), \
    (SELECT group_concat(a || b || d || quote(c)) FROM pairs), \
    (SELECT group_concat(quote(x) || quote(y)) FROM keyless), (SELECT twice FROM strict), \
    (SELECT count(*) FROM child), (SELECT count(*) FROM search WHERE search MATCH 'als')";

fn write_fixture(fixture: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let settings = format!("{WRITER}format_upgrade = 'now'\n");
    let (mut writer, mut reader) = writer_and_reader(dir.path(), &settings, previous_version());
    run_together(&writer, CONTENT);
    in_step(&writer, &reader);
    let (file, backup) = (writer.folder().join("main.db"), dir.path().join("backup.db"));
    copy_pages(&file, &backup);
    run(&writer, "INSERT INTO keyless VALUES ('undone by the restore', 1)");
    in_step(&writer, &reader);
    restore(&mut writer, &backup);
    run(&writer, "INSERT INTO notes (text) VALUES ('after the restore')");
    wait_until("the reader holds what it undid", || !listed("held list", &reader).is_empty());
    let position = in_step(&writer, &reader);
    let (rows, held) = (run(&writer, EVERYTHING)["rows"].clone(), listed("held list", &reader));
    let expected = json!({"format": 2, "position": position, "rows": rows, "held": held});
    reader.stop();
    writer.stop();
    save(fixture, &[writer, reader], &expected);
}

/// Puts an earlier copy in the place of the writer's file, and accepts it.
fn restore(writer: &mut Node, backup: &Path) {
    writer.stop();
    fs::rename(backup, writer.folder().join("main.db")).unwrap();
    writer.start();
    let restored = || matches!(request(writer.admin, "GET", "/v1/status", ""), Ok((200, _)));
    wait_until("the writer has found the restore", restored);
    operate("resolve", writer, &["--database", "main", "--keep", "backing"]).unwrap();
}

/// A copy on disk holds undone commits in its own table, and a copy in memory in the held store.
#[test]
fn held_entries_of_both_kinds_open_and_go_on() {
    if let Some(fixture) = fixture_to_write("held") {
        write_held_fixture(&fixture);
    }
    for fixture in fixtures("held") {
        eprintln!("{}", fixture.display());
        let dir = tempfile::tempdir().unwrap();
        copy_data(&fixture, dir.path());
        let (writer, on_disk) = writer_and_reader(dir.path(), WRITER, None);
        let in_memory = reader_in_memory(dir.path(), &writer, None);
        let expected = expected(&fixture);
        // An entry shows what a replay would overwrite, so both nodes are asked before the first replay.
        for (kind, node) in [("table", &on_disk), ("store", &in_memory)] {
            in_step(&writer, node);
            // Release 0.4.0 named no tables for an undone commit.
            let mut recorded = expected[kind].clone();
            recorded[0]["tables"] = json!(["notes"]);
            recorded[1]["tables"] = json!(["late"]);
            assert_recorded(&shown_entries(node), &recorded);
        }
        for (turn, node) in [&on_disk, &in_memory].into_iter().enumerate() {
            in_step(&writer, node);
            let entries = listed("held list", node);
            operate("held replay", node, &[&entries[turn]["id"].to_string()]).unwrap();
            operate("held discard", node, &[&entries[1 - turn]["id"].to_string()]).unwrap();
            assert!(listed("held list", node).is_empty());
        }
        let sql = "SELECT group_concat(id || text || quote(data) ORDER BY id), (SELECT n FROM late) FROM notes";
        let row = run(&writer, sql)["rows"][0].take();
        assert_eq!(row[0]["value"], "1changedNULL,3größer ✓X'00FF',4after the restoreNULL");
        assert_eq!(row[1]["value"], "7");
    }
}

fn reader_in_memory(dir: &Path, writer: &Node, program: Option<OsString>) -> Node {
    let mut node = Node::new(dir, "memory", &reader(writer).replace("\"disk\"", "\"memory\""));
    node.program = program;
    node.start();
    node.wait_ready();
    node
}

/// Each held entry with its changes.
fn shown_entries(node: &Node) -> Vec<Json> {
    let show = |entry: &Json| {
        let line = operate("held show", node, &[&entry["id"].to_string(), "--json"]).unwrap();
        serde_json::from_str(&line).unwrap()
    };
    listed("held list", node).iter().map(show).collect()
}

fn write_held_fixture(fixture: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let (mut writer, on_disk) = writer_and_reader(dir.path(), WRITER, previous_version());
    let in_memory = reader_in_memory(dir.path(), &writer, previous_version());
    let table = "CREATE TABLE notes (id INTEGER PRIMARY KEY, text, data)";
    run_together(&writer, &[table, "INSERT INTO notes (id, text) VALUES (1, 'a'), (2, 'b')"]);
    let backup = dir.path().join("backup.db");
    copy_pages(&writer.folder().join("main.db"), &backup);
    let rows = [
        "UPDATE notes SET text = 'changed' WHERE id = 1",
        "DELETE FROM notes WHERE id = 2",
        "INSERT INTO notes VALUES (3, 'größer ✓', x'00ff')",
    ];
    run_together(&writer, &rows);
    run_together(&writer, &["CREATE TABLE late (n)", "INSERT INTO late VALUES (7)"]);
    for node in [&on_disk, &in_memory] {
        in_step(&writer, node);
    }
    restore(&mut writer, &backup);
    run(&writer, "INSERT INTO notes (id, text) VALUES (4, 'after the restore')");
    for node in [&on_disk, &in_memory] {
        wait_until("the reader holds what it undid", || listed("held list", node).len() == 2);
        in_step(&writer, node);
    }
    assert!(in_memory.folder().join("main.held.db").exists());
    let expected = json!({"table": shown_entries(&on_disk), "store": shown_entries(&in_memory)});
    let mut nodes = [on_disk, in_memory, writer];
    nodes.iter_mut().for_each(Node::stop);
    save(fixture, &nodes, &expected);
}

/// As SQLite's own backup does it: the only safe way while a writer runs.
fn copy_pages(from: &Path, to: &Path) {
    let from = rusqlite::Connection::open(from).unwrap();
    let mut to = rusqlite::Connection::open(to).unwrap();
    let backup = rusqlite::backup::Backup::new(&from, &mut to).unwrap();
    backup.run_to_completion(1_000, Duration::ZERO, None).unwrap();
}
