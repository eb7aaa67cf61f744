//! Format 2: the rowids behind a text key reach followers and restores.

use rusqlite::Connection;
use serde_json::{Value as Json, json};

use super::{backup_to, refused, succeed, version, wait_backed_up};
use crate::support::peers::{Peer, Site};
use crate::support::process::request;
use crate::support::wait_until;

const SCHEMA: [&str; 3] = [
    "CREATE TABLE docs (name TEXT PRIMARY KEY NOT NULL, body)",
    "CREATE INDEX docs_body ON docs (body)",
    "CREATE VIRTUAL TABLE words USING fts5(body, content = 'docs')",
];

/// A copy that chose rowids itself would number these differently.
const ROWS: [&str; 3] = [
    "INSERT INTO docs (rowid, name, body) VALUES (7, 'a', 'apple'), (1, 'b', 'pear')",
    "REPLACE INTO docs VALUES ('a', 'plum')",
    "INSERT INTO words (words) VALUES ('rebuild')",
];

const SEARCH: &str = "SELECT group_concat(name) FROM words JOIN docs ON docs.rowid = words.rowid WHERE words MATCH 'pear'";

fn run_all(node: &Peer, statements: &[&str]) {
    for sql in statements {
        node.sql(sql);
    }
}

fn found(node: &Peer) -> Json {
    node.sql(SEARCH)["rows"][0][0]["value"].take()
}

fn wait_equal(one: &Peer, other: &Peer) {
    wait_until("equal copies", || one.position() == other.position());
}

fn found_in_restore(line: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("out.db");
    succeed(&format!("{line} --to {}", file.display()));
    Connection::open(file).unwrap().query_row(SEARCH, [], |row| row.get(0)).unwrap()
}

#[test]
fn a_full_text_index_finds_the_same_row_at_every_copy_and_in_a_restore() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let leader = site.leader(&backup_to(place.path()));
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    wait_backed_up(&leader);
    run_all(&leader, &SCHEMA);
    run_all(&leader, &ROWS);
    let late = site.follower("c", &leader, "working_copy = 'memory'");
    for copy in [&follower, &late] {
        wait_equal(&leader, copy);
        assert_eq!(found(copy), "b");
    }
    let moment = wait_backed_up(&leader);
    let restore = format!("restore {} --position {moment}", place.path().display());
    assert_eq!(found_in_restore(&restore), "b");

    leader.sql("UPDATE docs SET rowid = 99 WHERE name = 'b'");
    assert_eq!(found(&leader), Json::Null);
    succeed(&format!("{restore} --into http://{} --yes", leader.admin));
    wait_equal(&leader, &follower);
    assert_eq!(found(&follower), "b");
    succeed(&format!("verify http://{}", follower.admin));

    leader.sql("DELETE FROM docs");
    leader.sql(ROWS[2]);
    succeed(&format!("{restore} --into http://{} --tables docs --yes", leader.admin));
    assert_eq!(found(&leader), "b", "the index comes back with its table");

    let other = site.start("other", "");
    refused(&format!("{restore} --into http://{} --yes", other.admin), 2, "format_upgrade");
}

#[test]
fn the_switch_mends_copies_that_differ_already_and_the_feed_shows_nothing_of_it() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let mut leader = site.leader(&format!("format_upgrade = 'never'\n{}", backup_to(place.path())));
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    wait_backed_up(&leader);
    run_all(&leader, &SCHEMA);
    run_all(&leader, &ROWS);
    wait_equal(&leader, &follower);
    assert_ne!(found(&follower), "b", "format 1 has this fault under equal digests");
    assert!(leader.logged().contains("hidden rowids are not replicated"));
    let before = leader.status()["position"].take();
    let moment = wait_backed_up(&leader);

    let config = leader.folder().join("syncline.toml");
    std::fs::write(&config, std::fs::read_to_string(&config).unwrap().replace("never", "auto"))
        .unwrap();
    leader.restart();
    wait_until("the switch", || version(&leader) == moment + 1);
    wait_equal(&leader, &follower);
    assert_eq!(found(&follower), "b");
    assert_eq!(follower.logged().matches("copying everything").count(), 1, "only its first copy");

    leader.sql("UPDATE docs SET body = 'fig' WHERE name = 'a'");
    let feed = format!("/v1/databases/main/changes?after={}", before.as_str().unwrap());
    let feed = request(leader.listen, "GET", &feed, "").unwrap().1;
    let commits: Vec<Json> = feed
        .lines()
        .filter(|line| line.starts_with('{'))
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let changes: Vec<&Json> =
        commits.iter().flat_map(|it| it["changes"].as_array().unwrap()).collect();
    assert_eq!(changes.len(), 1, "{feed}");
    assert_eq!(changes[0]["key"], json!({"name": "a"}));

    wait_backed_up(&leader);
    let place = place.path().display();
    assert_eq!(found_in_restore(&format!("restore {place}")), "b");
    let steps = succeed(&format!("backup list {place} --schema"));
    assert!(steps.contains("switch to format 2") && !steps.contains("DROP"), "{steps}");
    succeed(&format!("restore {place} --position {moment} --into http://{} --yes", leader.admin));
    assert_eq!(leader.sql("SELECT body FROM docs WHERE name = 'a'")["rows"][0][0]["value"], "plum");
}

#[test]
fn a_follower_that_is_away_gets_the_switch_when_it_returns() {
    let site = Site::new();
    let [leader, _b, mut away] = site.three();
    away.kill();
    run_all(&leader, &SCHEMA);
    run_all(&leader, &ROWS);
    wait_until("the switch", || leader.logged().contains("switched to format 2"));
    away.restart();
    wait_equal(&leader, &away);
    assert_eq!(found(&away), "b");
}

#[test]
fn a_follower_in_a_chain_lets_the_switch_happen_and_confirms_afterwards() {
    let site = Site::new();
    let leader = site.leader("");
    let middle = site.follower("b", &leader, "");
    let last = site.follower("c", &middle, "");
    leader.wait_counted(2);
    run_all(&leader, &SCHEMA);
    for sql in ROWS {
        assert_eq!(leader.send(&[sql], "syncline-acknowledge: all").code, "");
    }
    assert_eq!(found(&last), "b");
}

#[test]
fn a_reader_of_the_backing_file_gets_the_rowids() {
    let site = Site::new();
    let writer = site.start("a", "");
    run_all(&writer, &SCHEMA);
    run_all(&writer, &ROWS);
    let backing = format!("sqlite:{}/main.db", writer.folder().display());
    let reader = site.start("b", &format!("role = 'reader'\nbacking = {backing:?}"));
    wait_equal(&writer, &reader);
    assert_eq!(found(&reader), "b");
}
