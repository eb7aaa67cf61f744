//! The commits that a `copy_file` keeps, and those that `compact` frees.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use rusqlite::{Connection, OpenFlags};
use syncline_base::change::Version;
use syncline_engine::{DatabaseOptions, Role, Subscriber};
use syncline_transport::queue::TopicKind;

use crate::support::brokers::TestBroker;
use crate::support::hosted::Hosted;
use crate::support::liar::Liar;
use crate::support::peers::{Site, equal};
use crate::support::program::exit_and_text;
use crate::support::wait_until;
use crate::support::writers::ShiftedClock;

/// Nodes without a queue, on one clock.
struct Nodes {
    queue: Liar,
    clock: Arc<ShiftedClock>,
    _broker: TestBroker,
}

impl Nodes {
    fn new() -> Nodes {
        let broker = TestBroker::start("node").unwrap();
        let queue = Liar::new(&broker.url, "main", TopicKind::Commits);
        Nodes { queue, clock: Arc::default(), _broker: broker }
    }

    fn start(&self, name: &str, leader: Option<&Hosted>, file: Option<&Path>) -> Hosted {
        Hosted::start(name, "main", &self.queue, |options: &mut DatabaseOptions| {
            options.replication.queue = None;
            options.clock = self.clock.clone();
            options.copy_file = file.map(Into::into);
            if let Some(leader) = leader {
                options.role = Role::Reader;
                options.replication.follow.push(leader.options().advertise.clone());
            }
        })
    }
}

fn oldest_in_log(file: &Path) -> Option<u64> {
    let reader = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
    let sql = "SELECT min(first) FROM _syncline_log";
    reader.query_row(sql, [], |row| row.get::<_, Option<i64>>(0)).unwrap().map(|it| it as u64)
}

/// Any program that may read the file found deleted rows in its log, for a day.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_copy_file_keeps_only_the_commits_that_somebody_lacks() {
    let (nodes, folder) = (Nodes::new(), tempfile::tempdir().unwrap());
    let file = folder.path().join("public.db");
    let a = nodes.start("a", None, None);
    a.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, note)");
    let (mut b, mut c) =
        (nodes.start("b", Some(&a), Some(&file)), nodes.start("c", Some(&a), None));
    let write = |sql: &str, copies: &[&Hosted]| {
        let receipt = a.sql(sql).unwrap();
        wait_until("the copies have it", || copies.iter().all(|it| it.position() == receipt));
        receipt.version
    };
    write("INSERT INTO t VALUES (1, 'first')", &[&b, &c]);
    let subscribed = write("INSERT INTO t VALUES (2, 'second')", &[&b, &c]);
    drop(Subscriber::new(b.shared(), None));
    let at_c = write("INSERT INTO t VALUES (3, 'third')", &[&b, &c]);
    let has_reported = || a.status().readers.iter().all(|it| it.position.version == at_c);
    wait_until("the followers have reported", has_reported);
    c.close();
    write("DELETE FROM t", &[&b]);
    b.restart();

    nodes.clock.0.store(20, SeqCst);
    let keeps_after = |version: Version| oldest_in_log(&file) == Some(version.0 + 1);
    wait_until("the log has only what the subscriber lacks", || keeps_after(subscribed));
    Subscriber::new(b.shared(), Some(subscribed)).was_given(b.position().version);
    drop(Subscriber::new(b.shared(), Some(b.position().version)));
    wait_until("the log has only what c lacks", || keeps_after(at_c));
    c.restart();
    wait_until("the log is empty", || oldest_in_log(&file).is_none());
    assert!(a.resource_usage().log_bytes > 0, "other copies keep their logs");
}

/// The log had dropped the rows, but no checkpoint followed in a quiet copy.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn deleted_rows_leave_the_bytes_of_a_copy_file_and_its_wal() {
    let (nodes, folder) = (Nodes::new(), tempfile::tempdir().unwrap());
    let file = folder.path().join("public.db");
    let a = nodes.start("a", None, None);
    a.sql("CREATE TABLE t (note)");
    a.sql("INSERT INTO t VALUES ('secret that is loaded')");
    let b = nodes.start("b", Some(&a), Some(&file));
    for sql in ["INSERT INTO t VALUES ('secret that follows')", "DELETE FROM t"] {
        let receipt = a.sql(sql).unwrap();
        wait_until("the copy has it", || b.position() == receipt);
    }
    nodes.clock.0.store(20, SeqCst);
    // Closing the file in this process would release the node's locks.
    let mut grep = std::process::Command::new("grep");
    grep.args(["-rq", "secret"]).arg(folder.path());
    wait_until("no file has the rows", || grep.status().unwrap().code() == Some(1));
}

/// VACUUM alone leaves the deleted rows in the log, and so the files as large as they were.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn compact_at_any_node_shrinks_every_copy() {
    let site = Site::new();
    let [a, b, c] = site.three();
    a.sql("INSERT INTO t VALUES (1, randomblob(2000000))");
    a.sql("DELETE FROM t");
    let log_bytes = || [&a, &b, &c].map(|node| node.status()["log_bytes"].as_u64().unwrap());
    wait_until("all logs are large", || log_bytes().iter().all(|bytes| *bytes > 4_000_000));

    let printed = exit_and_text(&["compact", &format!("http://{}", b.admin)]);
    assert_eq!(printed, (0, "main: freed 3.8 MiB of the log\n".into()));
    a.insert(2);
    assert_eq!(equal(&[&a, &b, &c]), [2]);
    assert!(log_bytes().iter().all(|bytes| *bytes < 10_000), "{:?}", log_bytes());
    for node in [&a, &b, &c] {
        let pages = node.sql("PRAGMA page_count")["rows"][0][0]["value"].take();
        assert!(pages.as_str().unwrap().parse::<u64>().unwrap() < 100, "{pages}");
    }
}

/// The leader does not know a follower's own readers, which then had to load a whole copy.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn compact_keeps_what_the_reader_of_a_follower_lacks() {
    let site = Site::new();
    let a = site.leader("acknowledge = 'disk'");
    let b = site.follower("b", &a, "");
    let mut c = site.follower("c", &b, "role = 'reader'");
    a.insert(1);
    equal(&[&a, &b, &c]);
    c.kill();
    a.sql("INSERT INTO t VALUES (2, randomblob(1000000))");
    assert_eq!(exit_and_text(&["compact", &format!("http://{}", a.admin)]).0, 0);
    a.insert(3);
    equal(&[&a, &b]);
    assert!(b.status()["log_bytes"].as_u64().unwrap() > 1_000_000, "{}", a.status());
}
