//! `sites --forget --delete-rows`.

use std::path::Path;
use std::process::Stdio;

use serde_json::Value as Json;
use syncline_sync::endpoint::Engine;

use super::super::gateway::{Gateway, expect};
use super::databases::{Database, assert_mentions, create};
use crate::support::program::command;
use crate::support::wait_until;

const NORTH: &str = "--site=site=north";
const TABLES: [&str; 5] = ["store", "staff", "chain", "sale", "log"];
/// A cycle of tables, a table that refers to itself, a child of both, and a table without a key.
const SHOP: &str = "PRAGMA foreign_keys = OFF;
    CREATE TABLE store (id INTEGER PRIMARY KEY, manager INT REFERENCES staff);
    CREATE TABLE staff (id INTEGER PRIMARY KEY, store INT REFERENCES store);
    CREATE TABLE chain (id INTEGER PRIMARY KEY, previous INT REFERENCES chain);
    CREATE TABLE sale (id INTEGER PRIMARY KEY, staff INT REFERENCES staff ON DELETE CASCADE, link INT REFERENCES chain);
    CREATE TABLE log (line TEXT);
    WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 250)
        INSERT INTO chain SELECT i, max(i - 1, 1) FROM n;
    INSERT INTO store SELECT id, id FROM chain; INSERT INTO staff SELECT id, id FROM chain;
    INSERT INTO sale SELECT id, id, id FROM chain; INSERT INTO log SELECT 'same' FROM chain";
const SMALL: &str =
    "CREATE TABLE t (id INTEGER PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1), (2, 2)";

fn retire(exit: i32, b: &str, options: &[&str]) -> String {
    expect(exit, &[&["sites", b, NORTH, "--forget", "--delete-rows"], options].concat(), None)
}

fn rows(b: &Database, site: &str) -> Vec<String> {
    let counts = TABLES.map(|table| format!("SELECT count(*) FROM {table} WHERE site = '{site}'"));
    b.values(&counts.join(" UNION ALL "))
}

fn state_entries(b: &Database) -> Vec<String> {
    b.values("SELECT name FROM _syncline_sync WHERE name LIKE 'site/%'")
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn only_the_sites_rows_go_and_a_later_sync_brings_them_back() {
    let a = Database::sqlite(SHOP);
    for b in Database::of_each_engine() {
        create(&a.url, &b.url, &["--site=site=North", "--constraints"]);
        let others = state_entries(&b);
        create(&a.url, &b.url, &[NORTH]);
        assert_ne!(state_entries(&b), others);
        b.run("CREATE TABLE contracts (site VARCHAR(9)); INSERT INTO contracts VALUES ('north')");
        let gateway = Gateway::start(Path::new(&b.url), &[]);

        let text = retire(4, &gateway.url, &[]);
        assert_mentions(&text, &["log", "250", "nothing was deleted", "--yes"]);
        assert!(!text.contains("seems to run"), "{text}");
        assert_eq!(rows(&b, "north"), ["250"; 5]);

        let text = retire(0, &gateway.url, &["--yes", "--json"]);
        let lines: Vec<Json> = text.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
        assert_eq!(lines[0]["rows"], 1250);
        assert_eq!(lines[lines.len() - 1]["deleted"], 1250);
        for table in ["log", "chain"] {
            assert!(lines.iter().filter(|line| line["table"] == table).count() > 1, "{text}");
        }
        assert_eq!(rows(&b, "north"), ["0"; 5]);
        assert_eq!(rows(&b, "North"), ["250"; 5]);
        assert_eq!(b.values("SELECT site FROM contracts"), ["north"]);
        assert_eq!(state_entries(&b), others);
        assert_mentions(&expect(0, &["sites", &b.url], None), &["1 site,"]);

        assert_mentions(&retire(0, &b.url, &["--yes"]), &["deleted 0 rows"]);
        create(&a.url, &b.url, &[NORTH]);
        assert_eq!(rows(&b, "north"), ["250"; 5]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_cascade_reaches_the_centres_rows_or_another_sites() {
    let a = Database::sqlite(SMALL);
    for b in Database::of_each_engine() {
        b.run("CREATE TABLE t (site VARCHAR(9) NOT NULL, id INT NOT NULL, v INT, owner VARCHAR(9), PRIMARY KEY (site, id),
                   FOREIGN KEY (owner, v) REFERENCES t (site, id));
               CREATE TABLE own (s VARCHAR(9), id INT, FOREIGN KEY (s, id) REFERENCES t (site, id))");
        create(&a.url, &b.url, &[NORTH]);
        create(&a.url, &b.url, &["--site=site=south"]);
        b.run(
            "CREATE TABLE cascading (s VARCHAR(9), id INT,
                   FOREIGN KEY (s, id) REFERENCES t (site, id) ON DELETE CASCADE)",
        );
        for (refer, undo) in [
            ("INSERT INTO own VALUES ('north', 1)", "DELETE FROM own"),
            ("INSERT INTO cascading VALUES ('north', 1)", "UPDATE cascading SET s = 'south'"),
            ("UPDATE t SET owner = 'north'", "UPDATE t SET owner = site"),
        ] {
            b.run(refer);
            assert_mentions(&retire(2, &b.url, &["--yes"]), &["CASCADE_REFUSED"]);
            assert_eq!(b.values("SELECT count(*) FROM t"), ["4"]);
            b.run(undo);
        }
        retire(0, &b.url, &["--yes"]);
        assert_eq!(b.values("SELECT site FROM t UNION ALL SELECT s FROM cascading"), ["south"; 3]);
    }
}

/// A trigger stops the retirement after the first table. The site keeps its positions in a file.
#[test]
fn after_an_interruption_the_site_can_return_or_the_command_can_be_repeated() {
    let Some(b) = Database::new(Engine::Postgres) else { return };
    let a = Database::sqlite(&format!(
        "{SMALL}; CREATE TABLE u (id INTEGER PRIMARY KEY); INSERT INTO u VALUES (1)"
    ));
    let state = format!("--state={}.state", a.url);
    let options = [NORTH, "--version-column=t=v", &state];
    create(&a.url, &b.url, &options);
    b.run(
        "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''not now''; END';
         CREATE TRIGGER fail BEFORE DELETE ON u FOR EACH ROW EXECUTE FUNCTION fail()",
    );
    assert_mentions(&retire(2, &b.url, &["--yes"]), &["not now"]);
    assert_eq!(b.values("SELECT count(*) FROM t"), ["0"]);
    assert_mentions(&expect(1, &["sites", &b.url], None), &["site=north", "released"]);
    create(&a.url, &b.url, &options);
    assert_eq!(b.values("SELECT count(*) FROM t"), ["2"]);
    retire(2, &b.url, &["--yes"]);
    b.run("DROP TRIGGER fail ON u");
    assert_mentions(&retire(0, &b.url, &["--yes"]), &["deleted 1 row from"]);
}

#[test]
fn a_running_sync_and_an_unknown_site_are_reported() {
    let a = Database::sqlite(SMALL);
    let b = Database::sqlite("");
    assert_mentions(&retire(2, &b.url, &["--yes"]), &["SITE_UNKNOWN"]);
    let mut sync = command(&["sync", &a.url, &b.url, NORTH, "--create", "--follow", "--every=1h"]);
    let mut sync = sync.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_until("a round is reported", || {
        command(&["sites", &b.url]).output().unwrap().status.success()
    });
    // The lease outlives the process.
    sync.kill().unwrap();
    sync.wait().unwrap();
    assert_mentions(&retire(4, &b.url, &[]), &["still seems to run"]);
}
