//! `export`, and what takes its file.

use std::time::{Duration, Instant};

use rusqlite::Connection;
use serde_json::{Value as Json, json};

use super::{contents, exported, refused, run, succeed};
use crate::support::brokers::TestBroker;
use crate::support::peers::Site;
use crate::support::ports::Ports;
use crate::support::relay::Forward;
use crate::support::trio::insist;
use crate::support::wait_until;

#[test]
fn an_export_is_a_plain_file_with_every_rowid_and_without_deleted_rows() {
    let site = Site::new();
    let node = site.start("a", "");
    let twin = Connection::open_in_memory().unwrap();
    for sql in [
        "CREATE TABLE pages (name TEXT NOT NULL PRIMARY KEY, body)",
        "INSERT INTO pages VALUES ('a', 'a deleted secret'), ('b', 'second'), ('c', 'third')",
        "DELETE FROM pages WHERE name = 'a'",
        "CREATE VIRTUAL TABLE search USING fts5(body, content = pages)",
        "INSERT INTO search (search) VALUES ('rebuild')",
    ] {
        node.sql(sql);
        twin.execute_batch(sql).unwrap();
    }
    insist(node.listen, "POST /v1/locks/job", "", &json!({"owner": "me"}));

    let file = node.folder().join("out.db");
    let line = format!("export {} --to {} --json", node.url(), file.display());
    let summary: Json = serde_json::from_str(&succeed(&line)).unwrap();
    assert_eq!(summary["digest"], node.position().unwrap()["digest"]);
    let copy = Connection::open(&file).unwrap();
    assert_eq!(contents(&copy), contents(&twin));
    let search = "SELECT name FROM pages WHERE rowid IN (SELECT rowid FROM search('second'))";
    assert_eq!(copy.query_row(search, [], |row| row.get::<_, String>(0)).unwrap(), "b");
    let bytes = std::fs::read(&file).unwrap();
    assert!(!bytes.windows(14).any(|it| it == b"deleted secret"));

    refused(&line, 2, "FILE_EXISTS");
    assert_eq!(std::fs::read(&file).unwrap(), bytes);
    let elsewhere = format!("export {}/other --to {}2", node.url(), file.display());
    refused(&elsewhere, 2, "DATABASE_UNKNOWN");
}

#[test]
fn a_dropped_table_comes_back_from_an_export_and_from_a_nodes_own_file() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE TABLE orders (id INTEGER PRIMARY KEY)");
    node.sql("INSERT INTO orders VALUES (1), (2), (3)");
    insist(node.listen, "POST /v1/locks/job", "", &json!({"owner": "me"}));
    let expected = exported(&node);
    let [plain, own] = ["plain.db", "own.db"].map(|name| node.folder().join(name));
    succeed(&format!("export {} --to {}", node.url(), plain.display()));
    Connection::open(node.folder().join("main.db"))
        .unwrap()
        .backup(rusqlite::MAIN_DB, &own, None::<fn(_)>)
        .unwrap();

    for line in [
        format!("restore {} --into http://{} --yes", plain.display(), node.admin),
        format!("restore {} --into http://{} --yes", own.display(), node.admin),
        format!("import {} --sqlite {}", node.url(), own.display()),
    ] {
        node.sql("DROP TABLE orders");
        succeed(&line);
        assert_eq!(exported(&node), expected, "{line}");
    }
}

#[test]
#[ignore = "it waits for a leader that is gone: ./test --ci"]
fn an_export_from_a_replica_succeeds_only_if_its_leader_vouches_for_it() {
    let site = Site::new();
    let mut leader = site.leader("acknowledge = 'disk'");
    let mut follower = site.node("b", &format!("follow = ['{}']", leader.url()));
    follower.reconfigure("forward_wait = '30s'", "forward_wait = '500ms'");
    follower.restart();
    leader.insert(1);
    assert_eq!(exported(&follower), exported(&leader));

    follower.kill();
    leader.insert(2);
    leader.kill();
    follower.start();
    wait_until("it has its copy", || follower.position().is_ok());
    let file = site.path("old.db");
    refused(&format!("export {} --to {}", follower.url(), file.display()), 5, "BACKUP_INCOMPLETE");
    assert!(file.exists(), "a repair needs it");
}

/// Such a destination knows from its queue that it is current, but not that its last commit will stand.
#[test]
#[ignore = "it waits for a leader that it cannot reach: ./test --ci"]
fn an_export_without_a_link_to_the_leader_succeeds_only_for_acknowledged_commits() {
    let (site, broker, unused) =
        (Site::new(), TestBroker::start("node").unwrap(), Ports::reserve(1));
    let nowhere = format!("http://{}", unused.address(0));
    let mut leader = site.leader("");
    let mut follower = site.follower("b", &leader, "");
    let _forward = Forward::start(&leader.url(), &broker.url);
    let settings =
        format!("preset = 'relay'\nqueue = '{}'\nfollow = ['{}']", broker.url, leader.url());
    let mut west = site.start("west", &settings);
    leader.kill();
    leader.start_with(&[("SYNCLINE__NODE__ADVERTISE", nowhere.clone())]);
    leader.wait_ready();
    west.kill();
    west.reconfigure(&leader.url(), &nowhere);
    west.reconfigure("forward_wait = '30s'", "forward_wait = '3s'");
    west.restart();
    leader.wait_counted(1);
    leader.insert(1);
    wait_until("west has the row", || west.ids() == [1]);
    let export = |name: &str| format!("export {} --to {}", west.url(), site.path(name).display());
    succeed(&export("good.db"));

    // The leader is confirmed while the export waits for it, so the copy counts as fresh.
    let (line, began) = (export("doubtful.db"), Instant::now());
    let exporting = std::thread::spawn(move || run(&line));
    while began.elapsed() < Duration::from_millis(1500) {
        leader.sql("UPDATE t SET id = id + 1");
    }
    follower.kill();
    assert_eq!(leader.write(0, "syncline-timeout: 20ms").code, "OUTCOME_UNKNOWN");
    let (exit, said) = exporting.join().unwrap();
    let file = Connection::open(site.path("doubtful.db")).unwrap();
    let lowest: i64 = file.query_row("SELECT min(id) FROM t", [], |row| row.get(0)).unwrap();
    assert!(exit == 5 || lowest > 0, "{said}");
}
