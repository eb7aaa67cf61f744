//! Commands at a mirror. The test's process is the application.

use std::path::Path;

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::Value;

use crate::support::peers::{LINEARIZABLE, Peer, Site};
use crate::support::process::request;
use crate::support::program::{exit_and_text, syncline};
use crate::support::wait_until;

/// Uses a function that only the application has. Its rowids and its counter have gaps.
const OWN_SCHEMA: &str = "
    CREATE TABLE parent (id INTEGER PRIMARY KEY AUTOINCREMENT, n CHECK (twice(n) > 0),
                         kept AS (twice(n)) STORED, computed AS (twice(n)));
    CREATE INDEX parent_by_n ON parent (n);
    CREATE TABLE child (parent REFERENCES parent ON DELETE CASCADE);
    CREATE INDEX child_twice ON child (twice(parent));
    CREATE TRIGGER adopt AFTER INSERT ON parent BEGIN INSERT INTO child VALUES (new.id); END;
    CREATE VIEW parents AS SELECT id FROM parent;
    CREATE TABLE \"it's\" (name TEXT NOT NULL PRIMARY KEY, n CHECK (twice(n) > 0));
    CREATE TABLE clustered (n PRIMARY KEY CHECK (twice(n) > 0)) WITHOUT ROWID;
    CREATE TABLE cache (k PRIMARY KEY, v);
    CREATE INDEX cache_by_v ON cache (v);
    INSERT INTO parent (n) VALUES (1), (2), (3);
    DELETE FROM parent WHERE id <> 2;
    INSERT INTO \"it's\" (rowid, name, n) VALUES (7, '007', 1);
    INSERT INTO clustered VALUES (5);
    INSERT INTO cache VALUES (1, 1)";

/// What an extension leaves in a file.
const UNKNOWN_MODULE: &str = "
    CREATE TABLE t (v); INSERT INTO t VALUES (1);
    CREATE TABLE vectors_chunks (id INTEGER PRIMARY KEY, data);
    PRAGMA writable_schema = ON;
    INSERT INTO sqlite_schema VALUES ('table', 'vectors', 'vectors', 0, 'CREATE VIRTUAL TABLE vectors USING own(x)');
    PRAGMA writable_schema = RESET";

const SCHEMA: &str =
    "SELECT type, name, sql FROM sqlite_schema WHERE name NOT GLOB 'sqlite_stat*' ORDER BY name";

fn application(file: &Path) -> Connection {
    let connection = Connection::open(file).unwrap();
    let flags = FunctionFlags::SQLITE_DETERMINISTIC;
    connection
        .create_scalar_function("twice", 1, flags, |call| Ok(2 * call.get::<i64>(0)?))
        .unwrap();
    connection.execute_batch("PRAGMA foreign_keys = ON").unwrap();
    connection
}

fn mirror(site: &Site, sql: &str, more: &str) -> (Connection, Peer) {
    let file = site.path("app.db");
    let application = application(&file);
    application.execute_batch(&format!("PRAGMA journal_mode = WAL; {sql}")).unwrap();
    (application, site.start("a", &format!("mirror.source = {file:?}\n{more}")))
}

fn rows(connection: &Connection, sql: &str) -> Vec<Vec<Value>> {
    let mut statement = connection.prepare(sql).unwrap();
    let columns = statement.column_count();
    let rows = statement.query_map([], |row| (0..columns).map(|at| row.get(at)).collect());
    rows.unwrap().map(Result::unwrap).collect()
}

#[track_caller]
fn run(arguments: &[&str], exit: i32) -> String {
    let (code, text) = exit_and_text(arguments);
    assert_eq!(code, exit, "{arguments:?}: {text}");
    text
}

fn admin(node: &Peer) -> String {
    format!("http://{}", node.admin)
}

#[test]
fn the_sql_of_an_export_restores_what_the_copies_lack() {
    let site = Site::new();
    let (original, a) = mirror(&site, OWN_SCHEMA, "mirror.exclude = ['cache']");
    let b = site.follower("b", &a, "");
    let file = site.path("new.db");
    let output = syncline(&["export", &b.url(), "--to", file.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    let sql = String::from_utf8(output.stdout).unwrap();

    // A shell that lacks the function goes on after each error, and must not commit the dropped tables.
    let shell = Connection::open(&file).unwrap();
    let before = rows(&shell, SCHEMA);
    assert!(sql.split(";\n").filter(|step| shell.execute_batch(step).is_err()).count() > 0);
    assert_eq!(rows(&shell, SCHEMA), before, "{sql}");

    let restored = application(&file);
    restored.execute_batch(&sql).unwrap_or_else(|error| panic!("{error}\n{sql}"));
    for query in [
        SCHEMA,
        "SELECT * FROM parent",
        "SELECT rowid, * FROM child",
        "SELECT rowid, * FROM \"it's\"",
        "SELECT * FROM clustered",
        "SELECT * FROM sqlite_sequence",
        "PRAGMA journal_mode",
        "PRAGMA integrity_check",
    ] {
        assert_eq!(rows(&restored, query), rows(&original, query), "{query}\n{sql}");
    }
    assert!(rows(&restored, "SELECT * FROM cache").is_empty());
}

#[test]
fn no_command_hides_what_is_inexact() {
    let site = Site::new();
    let (_application, a) = mirror(&site, OWN_SCHEMA, "mirror.exclude = ['cache']");
    let (_, status) = exit_and_text(&["status", &admin(&a)]);
    for part in ["mirrors ", "child_twice is not mirrored exactly", "excluded: cache"] {
        assert!(status.contains(part), "{part}: {status}");
    }
    let verified = run(&["verify", &admin(&a)], 1);
    assert!(verified.contains("child_twice") && !verified.contains("every row"), "{verified}");
    let explained = run(&["explain", "-c", a.folder().to_str().unwrap()], 0);
    for part in ["of preset mirror", "asynchronous", "several transactions", "the rows of cache"] {
        assert!(explained.contains(part), "{part}: {explained}");
    }
}

/// The copy keeps a STORED column as a plain one, which must not look like a column that the file lacks.
#[test]
fn diff_and_sync_see_the_generated_columns_of_the_source() {
    let site = Site::new();
    let path = |name| site.path(name).to_str().unwrap().to_owned();
    let schema = "CREATE TABLE t (v, g AS (v * 2) STORED); INSERT INTO t VALUES (1)";
    let (original, a) = mirror(&site, schema, "");
    run(&["diff", &path("app.db"), &a.url()], 0);
    run(&["sync", &a.url(), &path("new.db"), "--create"], 0);
    let query = "SELECT sql, g FROM sqlite_schema, t WHERE name = 't'";
    assert_eq!(rows(&application(&site.path("new.db")), query), rows(&original, query));
}

#[test]
fn a_virtual_table_of_an_unknown_module_stops_no_command() {
    let site = Site::new();
    let path = |name| site.path(name).to_str().unwrap().to_owned();
    let (original, a) = mirror(&site, UNKNOWN_MODULE, "");
    let b = site.follower("b", &a, &format!("copy_file = {:?}", path("replica.db")));
    let before = a.status()["position"].as_str().unwrap().to_owned();
    run(&["backup", &a.url(), "--to", &path("backup")], 0);
    original
        .execute_batch("INSERT INTO vectors_chunks VALUES (1, 'v'); INSERT INTO t VALUES ('fed')")
        .unwrap();
    assert_eq!(a.send(&["SELECT * FROM t"], LINEARIZABLE).code, "");
    wait_until("the follower has it", || a.position() == b.position());

    run(&["backup", &a.url(), "--to", &path("backup")], 0);
    run(&["backup", "verify", &path("backup")], 0);
    run(&["restore", &path("backup"), "--to", &path("restored.db")], 0);
    run(&["export", &b.url(), "--to", &path("exported.db")], 0);
    for file in ["restored.db", "exported.db"] {
        for query in [SCHEMA, "SELECT * FROM vectors_chunks", "PRAGMA journal_mode"] {
            assert_eq!(rows(&application(&site.path(file)), query), rows(&original, query));
        }
    }
    run(&["diff", &path("app.db"), &b.url()], 0);
    run(&["status", &admin(&b)], 0);
    run(&["verify", &admin(&b)], 0);
    for route in [format!("changes?after={before}"), "snapshot".into()] {
        let (_, body) =
            request(b.listen, "GET", &format!("/v1/databases/main/{route}"), "").unwrap();
        assert!(body.contains("\"fed\"") && !body.contains("error"), "{route}: {body}");
    }
}

#[test]
fn status_names_the_command_that_accepts_an_emptied_file() {
    let site = Site::new();
    let (application, mut a) =
        mirror(&site, "CREATE TABLE t (id); INSERT INTO t VALUES (1), (2), (3)", "");
    a.stop();
    application.execute_batch("DELETE FROM t").unwrap();
    a.start();
    wait_until("it asks", || a.status()["state"] == "restored");
    let status = run(&["status", &admin(&a)], 4);
    assert!(status.contains("--keep source") && !status.contains("backing"), "{status}");
    assert_eq!(a.ids(), [1, 2, 3]);
    run(&["resolve", &admin(&a), "--keep", "source"], 0);
    wait_until("it follows the file", || a.ids().is_empty());
}

#[test]
fn a_mirror_and_its_followers_become_a_cluster_by_a_restart() {
    let site = Site::new();
    let (_application, a) =
        mirror(&site, "CREATE TABLE t (id, v); INSERT INTO t VALUES (1, 1)", "");
    let [b, c] = ["b", "c"].map(|name| site.follower(name, &a, ""));
    let members = format!("a={},b={},c={}", a.url(), b.url(), c.url());
    a.reconfigure("mirror.source", "#");
    b.reconfigure("follow", "#");
    c.reconfigure("follow", "#");
    let mut nodes = [a, b, c];
    for node in &mut nodes {
        node.stop();
    }
    for node in &mut nodes {
        node.start_with(&[("SYNCLINE__CLUSTER__MEMBERS", members.clone())]);
    }
    for node in &mut nodes {
        node.wait_ready();
    }
    let write = "INSERT INTO t SELECT 2, 2 WHERE 2 NOT IN (SELECT id FROM t)";
    wait_until("the cluster takes writes", || nodes[1].send(&[write], "").code.is_empty());
    assert_eq!(crate::support::peers::equal(&nodes.each_ref()), [1, 2]);
}

#[test]
fn an_export_does_not_undo_what_clients_did_to_a_former_mirror() {
    let site = Site::new();
    let (_application, a) = mirror(&site, OWN_SCHEMA, "mirror.exclude = ['cache']");
    let b = site.follower("b", &a, "");
    b.promote(false).unwrap();
    for change in [
        "DROP TABLE child",
        "DROP TABLE parent",
        "ALTER TABLE clustered ADD more",
        "CREATE TABLE cache (k, v)",
    ] {
        b.sql(change);
    }
    let output = syncline(&["export", &b.url(), "--to", site.path("new.db").to_str().unwrap()]);
    let sql = String::from_utf8(output.stdout).unwrap();
    assert!(sql.contains("CREATE TABLE \"it's\""), "{sql}");
    for table in ["child", "parent", "clustered", "cache"] {
        assert!(!sql.contains(table), "{sql}");
    }
}

#[test]
fn a_misspelled_exclude_is_logged() {
    let site = Site::new();
    let (_application, a) = mirror(&site, OWN_SCHEMA, "mirror.exclude = ['Cache', 'cash']");
    wait_until("the warning", || a.logged().contains("mirror.exclude names the table cash"));
    assert!(!a.logged().contains("names the table Cache"));
}
