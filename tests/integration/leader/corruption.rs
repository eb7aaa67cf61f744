//! A node outside a cluster whose file has a corrupt page or index.

use std::path::{Path, PathBuf};

use crate::support::corruption::{add_orphan_page, misspell, overwrite_root};
use crate::support::group::Group;
use crate::support::peers::Site;
use crate::support::process::{Node, execute, request};
use crate::support::program::exit_and_text;
use crate::support::wait_until;

const SCHEMA: [&str; 3] = [
    "CREATE TABLE t (n INTEGER PRIMARY KEY, word TEXT)",
    "CREATE UNIQUE INDEX words ON t (word)",
    "INSERT INTO t VALUES (7, 'hello')",
];
const FREQUENT_RECOUNTS: &str = "heal = { check_every = '100ms', full_every = '100ms' }";
const LOOK_UP: &str = "SELECT n FROM t WHERE word = 'hello'";
const DAMAGES: [fn(&Path); 3] = [
    |path| misspell(path, "words", "hello"),
    |path| overwrite_root(path, "words"),
    |path| overwrite_root(path, "t"),
];

fn single_node(config: impl FnOnce(&Path) -> String) -> Group {
    let dir = tempfile::tempdir().unwrap();
    let mut group = Group { nodes: vec![Node::new(dir.path(), "n0", &config(dir.path()))], dir };
    group.nodes[0].start();
    group
}

fn fill(group: &Group) {
    SCHEMA.iter().for_each(|sql| group.write(0, sql));
    group.wait_equal();
}

fn copy_of(node: &Node) -> PathBuf {
    let folder = node.folder();
    let number = std::fs::read_to_string(folder.join("main.copy")).unwrap_or_default();
    let rebuilt = folder.join(format!("main.copy-{number}.db"));
    if rebuilt.exists() { rebuilt } else { folder.join("main.db") }
}

/// Damages the first node's copy while the node is stopped, so that no cache hides the damage.
fn restart_damaged(group: &mut Group, damage: fn(&Path)) {
    group.nodes[0].stop();
    damage(&copy_of(&group.nodes[0]));
    group.nodes[0].start();
    group.numbers(0, "SELECT 1");
}

#[track_caller]
fn assert_verify(group: &Group, flags: &[&str], code: i32, text: &str) {
    let url = format!("http://{}", group.nodes[0].admin);
    let (exit, printed) = exit_and_text(&[&["verify", &url], flags].concat());
    assert!(exit == code && printed.contains(text), "{exit}: {printed}");
}

fn state(group: &Group) -> serde_json::Value {
    let (_, body) = request(group.nodes[0].admin, "GET", "/v1/status", "").unwrap();
    body.parse::<serde_json::Value>().unwrap()["databases"][0]["state"].take()
}

#[track_caller]
fn assert_sound(group: &Group) {
    assert_verify(group, &[], 0, "every row agrees");
    assert_eq!(group.numbers(0, LOOK_UP), [7]);
    wait_until("the finding has ended", || state(group) == "ok");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_hints_lead_from_a_corrupt_leader_to_sound_copies() {
    for damage in DAMAGES {
        let mut group = Group::start(1);
        fill(&group);
        restart_damaged(&mut group, damage);
        group.wait_all_count(0);
        for flags in [&[][..], &["--adopt"], &["--repair"]] {
            assert_verify(&group, flags, 1, "promote a follower");
        }
        group.wait_status(0, "it keeps the finding", |status| status["state"] == "source-damaged");

        group.promote(1);
        group.wait_all_count(1);
        assert_verify(
            &group,
            &["--repair"],
            0,
            "rebuilt the copy after this finding: the file is corrupt",
        );
        assert_sound(&group);
    }
}

#[test]
fn a_single_node_repairs_an_index_with_reindex() {
    let mut group = single_node(|_| String::new());
    fill(&group);
    restart_damaged(&mut group, |path| misspell(path, "words", "hello"));
    assert_verify(&group, &[], 1, "REINDEX");
    group.write(0, "REINDEX");
    assert_sound(&group);
}

/// A writer over `app.db`, in whose schema `unknown` has replaced `known`.
fn writer_with_unknown(known: &str, unknown: &str) -> Group {
    single_node(|dir| {
        let path = dir.join("app.db");
        let sql = format!(
            "CREATE TABLE [a b] (x); CREATE INDEX i ON [a b] (x DESC);
             CREATE VIRTUAL TABLE search USING fts5(x, tokenize = porter);
             PRAGMA writable_schema = ON;
             UPDATE sqlite_schema SET sql = replace(sql, '{known}', '{unknown}')"
        );
        rusqlite::Connection::open(&path).unwrap().execute_batch(&sql).unwrap();
        format!("backing = 'sqlite:{}'\n", path.display())
    })
}

#[test]
fn an_inconsistent_full_text_index_is_named_but_is_no_damage() {
    let group = single_node(|dir| {
        let path = dir.join("app.db");
        let sql = "CREATE VIRTUAL TABLE search USING fts5(x); INSERT INTO search VALUES ('hello');
                   UPDATE search_content SET c0 = 'other'";
        rusqlite::Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        format!("backing = 'sqlite:{}'\n", path.display())
    });
    fill(&group);
    assert_verify(&group, &[], 0, "a full-text index does not fit its rows");
    assert_eq!(state(&group), "ok");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_table_that_cannot_be_checked_is_named_and_hides_no_other_corruption() {
    let skipped = "could not check the index i of table a b";
    for (known, unknown, printed) in [
        ("x DESC", "x COLLATE custom", skipped),
        ("x DESC", "custom(x)", skipped),
        ("porter", "custom", "every row agrees"),
    ] {
        for damage in [DAMAGES[0], add_orphan_page] {
            let mut group = writer_with_unknown(known, unknown);
            fill(&group);
            assert_verify(&group, &[], 0, printed);

            group.nodes[0].stop();
            damage(&group.dir.path().join("app.db"));
            group.nodes[0].start();
            group.numbers(0, "SELECT 1");
            assert_verify(&group, &[], 1, "the file is corrupt");
        }
    }
}

/// The 200 rows give more findings about the index that cannot be checked than SQLite reports by default.
#[test]
fn an_index_that_cannot_be_checked_hides_no_corrupt_index_of_its_table() {
    for (unknown, options) in [("name COLLATE custom", ""), ("custom(name)", "WITHOUT ROWID")] {
        let mut group = single_node(|dir| {
            let path = dir.join("app.db");
            let sql = format!(
                "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT, mail TEXT) {options};
                 CREATE INDEX by_mail ON users (lower(mail));
                 CREATE UNIQUE INDEX by_name ON users (name DESC);
                 WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)
                 INSERT INTO users SELECT i, 'n' || i, iif(i = 200, 'zoe', 'a') FROM n;
                 PRAGMA writable_schema = ON;
                 UPDATE sqlite_schema SET sql = replace(sql, 'name DESC', '{unknown}')"
            );
            rusqlite::Connection::open(&path).unwrap().execute_batch(&sql).unwrap();
            format!("backing = 'sqlite:{}'\n", path.display())
        });
        group.numbers(0, "SELECT 1");
        assert_verify(&group, &[], 0, "could not check the index by_name of table users");

        group.nodes[0].stop();
        misspell(&group.dir.path().join("app.db"), "by_mail", "zoe");
        group.nodes[0].start();
        group.numbers(0, "SELECT 1");
        assert_verify(&group, &[], 1, "row 200 missing from index by_mail");
    }
}

#[test]
fn a_mirror_rebuilds_a_corrupt_copy() {
    for damage in DAMAGES {
        let group = single_node(|dir| {
            let path = dir.join("app.db");
            let sql = format!("PRAGMA journal_mode = WAL; {}", SCHEMA.join(";"));
            rusqlite::Connection::open(&path).unwrap().execute_batch(&sql).unwrap();
            format!("preset = 'mirror'\nmirror.source = 'sqlite:{}'\n", path.display())
        });
        assert_eq!(group.numbers(0, LOOK_UP), [7]);
        damage(&copy_of(&group.nodes[0]));
        assert_verify(&group, &[], 1, "--repair");
        assert_verify(
            &group,
            &["--repair"],
            0,
            "rebuilt the copy after this finding: the file is corrupt",
        );
        assert_sound(&group);
    }
}

#[test]
fn a_node_reports_the_corruption_that_its_snapshot_meets() {
    let mut group = single_node(|_| String::new());
    fill(&group);
    restart_damaged(&mut group, |path| overwrite_root(path, "t"));
    group.add_follower(group.nodes[0].listen);
    group.wait_status(1, "the snapshot fails", |it| it.to_string().contains("SQLITE_CORRUPT"));
    // Waiting would let the periodic recount find the page too.
    assert_eq!(state(&group), "source-damaged");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_goes_on_when_its_statistics_meet_corruption() {
    let mut group = Group::start(1);
    fill(&group);
    group.write(
        0,
        "WITH RECURSIVE s (n) AS (SELECT 8 UNION ALL SELECT n + 1 FROM s WHERE n < 2000) \
         INSERT INTO t SELECT n, n FROM s",
    );
    restart_damaged(&mut group, |path| {
        let outside = rusqlite::Connection::open(path).unwrap();
        outside.execute_batch("DROP TABLE IF EXISTS sqlite_stat1").unwrap();
        drop(outside);
        overwrite_root(path, "words");
    });
    wait_until("the statistics fail", || group.nodes[0].logged().contains("could not refresh"));
    group.wait_status(0, "it reports the damage", |status| status["state"] == "source-damaged");
    group.write(0, "CREATE TABLE other (n)");
}

#[test]
fn the_periodic_recount_finds_a_damaged_index() {
    let mut group = single_node(|_| FREQUENT_RECOUNTS.into());
    fill(&group);
    restart_damaged(&mut group, |path| misspell(path, "words", "hello"));
    wait_until("it is found", || state(&group) == "source-damaged");
}

#[test]
fn a_follower_rebuilds_a_damaged_index_by_itself() {
    let site = Site::new();
    let leader = site.start("a", "preset = 'leader'\nacknowledge = 'disk'");
    let mut follower = site.follower("b", &leader, FREQUENT_RECOUNTS);
    for sql in SCHEMA {
        leader.sql(sql);
    }
    let finds_row = |node: &Node| {
        execute(node.listen, LOOK_UP, &[]).is_ok_and(|found| found["rows"][0][0]["value"] == "7")
    };
    wait_until("it has the row", || finds_row(&follower));
    follower.stop();
    misspell(&copy_of(&follower), "words", "hello");
    follower.start();
    wait_until("it is rebuilt", || finds_row(&follower));
}
