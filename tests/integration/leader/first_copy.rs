//! A database that is large enough to be copied as a file.

use crate::support::group::Group;
use crate::support::load::under_load;
use crate::support::process::Node;

const COPIED: &str = "copied the source's file";

/// A writer of the preset `readers`, with 12 MB of rows and as much log.
fn large_source() -> Group {
    let mut group = Group { nodes: Vec::new(), dir: tempfile::tempdir().unwrap() };
    group.nodes.push(Node::new(group.dir.path(), "n0", ""));
    group.nodes[0].start();
    group.write(0, "CREATE TABLE t (n INTEGER UNIQUE, bytes BLOB)");
    (1..=12)
        .for_each(|n| group.write(0, &format!("INSERT INTO t VALUES (-{n}, randomblob(1000000))")));
    group
}

#[test]
fn a_file_that_was_copied_under_load_follows_and_can_lead() {
    let mut group = large_source();
    let source = group.nodes[0].listen;
    let write = |_, turn| {
        drop(crate::support::client::run(
            source,
            &format!("INSERT INTO t VALUES ({turn}, '')"),
            &[],
        ))
    };
    under_load(1, write, || {
        group.add_follower(source);
        group.wait_all_count(0);
    });
    assert!(group.nodes[1].logged().contains(COPIED));
    group.restart(1);
    group.promote(1);
    group.write(1, "DELETE FROM t WHERE n = -1");
    group.wait_equal();
    let rows = "SELECT n + 12 + length(bytes) FROM t ORDER BY n";
    assert_eq!(group.numbers(0, rows), group.numbers(1, rows));
}

#[test]
fn a_file_whose_rows_do_not_give_its_digest_is_not_served() {
    let mut group = large_source();
    let outside = rusqlite::Connection::open(group.nodes[0].folder().join("main.db")).unwrap();
    outside.execute_batch("UPDATE t SET n = 7 WHERE n = -7").unwrap();
    group.add_follower(group.nodes[0].listen);
    group.wait_status(1, "it names the damage", |status| status["state"] == "source-damaged");
    assert!(!group.nodes[1].logged().contains(COPIED) && group.nodes[1].position().is_err());
}
