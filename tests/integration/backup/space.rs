//! VACUUM, and the compressed log.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use serde_json::Value as Json;

use super::{exported, succeed};
use crate::support::peers::{Peer, Site};
use crate::support::process::execute;
use crate::support::{Random, sized, wait_until};

const SHORT_LOG: &str = "log = { keep_for = '1ms' }\nlease = '300ms'";

const EVERY_KIND: [&str; 12] = [
    "CREATE TABLE keyless (v, w AS (v + 1) STORED)",
    "INSERT INTO keyless (rowid, v) VALUES (5, 1), (900, 2)",
    "CREATE TABLE named (k TEXT PRIMARY KEY NOT NULL, rowid)",
    "INSERT INTO named (oid, k, rowid) VALUES (40, 'x', 1)",
    "CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE)",
    "INSERT INTO counted VALUES (3, 'a'), (70, 'b')",
    "DELETE FROM counted WHERE id = 70",
    "CREATE VIRTUAL TABLE words USING fts5(body)",
    "INSERT INTO words VALUES ('pear')",
    "CREATE TRIGGER once AFTER INSERT ON counted BEGIN INSERT INTO keyless (v) VALUES (0); END",
    "PRAGMA user_version = 8",
    "ANALYZE",
];

const HIDDEN: &str = "SELECT (SELECT group_concat(rowid) FROM keyless), (SELECT oid FROM named), \
    (SELECT seq FROM sqlite_sequence), (SELECT count(*) FROM words('pear')), user_version FROM pragma_user_version";

/// Inserts so many rows of 5 kB.
fn fill(node: &Peer, rows: u32, value: &str) {
    node.sql("CREATE TABLE IF NOT EXISTS big (v)");
    node.sql(&format!(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) INSERT INTO big SELECT {value} FROM n"
    ));
}

/// The bytes of the node's database files, with their WALs.
fn bytes_on_disk(node: &Peer) -> u64 {
    let files = std::fs::read_dir(node.folder()).unwrap().map(Result::unwrap);
    let files = files.filter(|file| file.file_name().to_string_lossy().contains(".db"));
    files.map(|file| file.metadata().map_or(0, |it| it.len())).sum()
}

fn pages(node: &Peer, what: &str) -> u64 {
    node.sql(&format!("PRAGMA {what}_count"))["rows"][0][0]["value"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap()
}

fn assert_space_comes_back(writer: &Peer, copy: &Peer) {
    for sql in EVERY_KIND {
        writer.sql(sql);
    }
    fill(writer, 1000, "randomblob(5000)");
    writer.sql("DELETE FROM big");
    wait_until("the logs are trimmed", || {
        writer.sql("INSERT INTO big VALUES (0)");
        [writer, copy].iter().all(|node| {
            node.position().is_ok() && pages(node, "page") - pages(node, "freelist") < 200
        })
    });
    assert!(pages(writer, "page") > 1000 && bytes_on_disk(writer) > 5_000_000);
    let (contents, hidden) = (exported(writer), writer.sql(HIDDEN)["rows"].take());

    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for address in [writer.listen, copy.listen] {
            let (is_done, hidden) = (&is_done, &hidden);
            scope.spawn(move || {
                while !is_done.load(SeqCst) {
                    assert_eq!(execute(address, HIDDEN, &[]).unwrap()["rows"], *hidden);
                }
            });
        }
        let vacuumed = execute(copy.listen, "VACUUM", &[]);
        is_done.store(true, SeqCst);
        vacuumed.unwrap();
    });

    for node in [writer, copy] {
        wait_until("the files shrink", || {
            pages(node, "page") < 200 && bytes_on_disk(node) < 2_000_000
        });
        assert_eq!(node.sql(HIDDEN)["rows"], hidden);
        assert_eq!(exported(node), contents);
        succeed(&format!("verify http://{}", node.admin));
    }
    writer.sql("INSERT INTO counted (v) VALUES ('c')");
    wait_until("equal copies", || writer.position() == copy.position());
    assert_eq!(copy.sql("SELECT max(rowid) FROM keyless")["rows"][0][0]["value"], "901");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn vacuum_shrinks_leader_and_follower_and_keeps_every_rowid() {
    let site = Site::new();
    let leader = site.leader(SHORT_LOG);
    let follower = site.follower("b", &leader, SHORT_LOG);
    leader.wait_counted(1);
    assert_space_comes_back(&leader, &follower);
    assert_eq!(leader.send(&["BEGIN IMMEDIATE", "VACUUM"], "").code, "SQLITE_ERROR");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn vacuum_of_a_backing_file_is_not_taken_for_a_restore() {
    let site = Site::new();
    let mut writer = site.start("a", &format!("{SHORT_LOG}\nworking_copy = 'memory'"));
    let backing = format!("sqlite:{}/main.db", writer.folder().display());
    let reader = site.start("b", &format!("role = 'reader'\nbacking = {backing:?}\n{SHORT_LOG}"));
    assert_space_comes_back(&writer, &reader);
    writer.restart();
    writer.sql("INSERT INTO big VALUES (1)");
    assert!(!reader.logged().contains("rung=\"full\""), "{}", reader.logged());
}

#[test]
fn a_node_that_is_killed_during_vacuum_has_all_its_rows() {
    let site = Site::new();
    let mut node = site.start("a", "");
    fill(&node, 1000, "randomblob(5000)");
    node.sql("DELETE FROM big WHERE rowid % 2 = 0");
    let digest = |node: &Peer| -> Json { node.position().unwrap()["digest"].take() };
    let before = digest(&node);
    let mut random = Random::new(7);
    for _ in 0..sized(2, 8, 60) {
        let address = node.listen;
        let client = std::thread::spawn(move || while execute(address, "VACUUM", &[]).is_ok() {});
        std::thread::sleep(std::time::Duration::from_millis(random.below(400)));
        node.kill();
        client.join().unwrap();
        node.restart();
        assert_eq!(digest(&node), before);
        succeed(&format!("verify http://{}", node.admin));
    }
    let names: Vec<_> =
        std::fs::read_dir(node.folder()).unwrap().map(|it| it.unwrap().file_name()).collect();
    assert!(!format!("{names:?}").contains("vacuum"), "{names:?}");
}

#[test]
fn large_commits_are_stored_compressed_and_read_back() {
    let site = Site::new();
    let text = "printf('%.5000c', 'x') || i";
    let pages_after_load = |node: &Peer| {
        for rows in [20, 100, 600] {
            fill(node, rows, text);
        }
        pages(node, "page")
    };
    let plain = pages_after_load(&site.start("never", "format_upgrade = 'never'"));
    let writer = site.start("a", "");
    writer.sql("CREATE TABLE t (v)");
    let mut follower = site.follower("b", &writer, "");
    follower.stop();
    let packed = pages_after_load(&writer);
    assert!(packed * 10 < plain * 6, "{packed} and {plain} pages");

    follower.restart();
    wait_until("equal copies", || writer.position() == follower.position());
    assert!(pages(&follower, "page") * 10 < plain * 6);
    assert!(!follower.logged().contains("rung=\"full\""), "{}", follower.logged());
}
