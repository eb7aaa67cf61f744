//! `export`, and what takes its file.

use rusqlite::Connection;
use serde_json::{Value as Json, json};

use super::{contents, exported, refused, succeed};
use crate::support::peers::Site;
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
