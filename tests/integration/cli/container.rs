//! A node in the surroundings of a container, played by its environment.

use std::fs;

use crate::support::process::{Node, execute};
use crate::support::wait_until;

fn start(dir: &tempfile::TempDir, variable: &str, value: &str) -> Node {
    let mut node = Node::new(dir.path(), "a", "[limits]\nstatement = '1m'");
    node.start_with(&[(variable, value.into())]);
    node.wait_ready();
    node
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn without_a_temporary_directory_a_sort_spills_to_the_data_directory() {
    // An empty variable counts as unset.
    ["", "/missing"].into_iter().for_each(assert_spills_to_the_data_directory);
}

fn assert_spills_to_the_data_directory(tmpdir: &str) {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir, "TMPDIR", tmpdir);
    let sort = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40000) \
                SELECT count(*) FROM (SELECT DISTINCT randomblob(500) FROM n)";
    let has_spilled = || {
        let open = fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap();
        let mut files = open.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
        files.any(|file| {
            file.starts_with(node.folder()) && file.to_string_lossy().ends_with("(deleted)")
        })
    };
    let listen = node.listen;
    wait_until("SQLite's file is in the data directory", || {
        let sorting = std::thread::spawn(move || execute(listen, sort, &[]));
        let mut is_seen = false;
        while !is_seen && !sorting.is_finished() {
            is_seen = has_spilled();
        }
        assert_eq!(sorting.join().unwrap().unwrap()["rows"][0][0]["value"], "40000");
        is_seen
    });

    // A transaction spills from 64 MiB on.
    execute(listen, "CREATE TABLE t (v)", &[]).unwrap();
    let large = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 70) \
                 INSERT INTO t SELECT zeroblob(1 << 20) FROM n";
    execute(listen, large, &[]).unwrap();
}

#[test]
fn a_node_on_the_loopback_of_a_container_says_that_no_published_port_reaches_it() {
    let dir = tempfile::tempdir().unwrap();
    let logged = start(&dir, "container", "docker").logged();
    assert!(logged.contains("set SYNCLINE__NODE__LISTEN=0.0.0.0:"), "{logged}");
}
